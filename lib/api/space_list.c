/*
 * Lists the keyspaces of a store, for kv_spaces() and dumps; see space.h for the contract.
 */
#include "api/check.h"
#include "api/placed.h"
#include "api/space.h"
#include "base/bytes.h"
#include "base/error.h"
#include "base/sort.h"
#include "os/cancel.h"

static int add(kvi_buf *out, uint32_t id, kvi_slice name, const kv_policy *policy)
{
    kvi_api_space_info info = {.id = id, .policy = *policy};

    if (name.len >= sizeof info.name)
        return kvi_error_set(
            KV_ECORRUPT, "the record of a keyspace is corrupt: its name has %zu bytes", name.len);
    if (name.len > 0)
        memcpy(info.name, name.data, name.len);
    return kvi_buf_append(out, &info, sizeof info);
}

/* --- ordered: from their records ------------------------------------------------------------ */

static const uint8_t first_record[] = {KVI_KEYSPACE_OWN, KVI_KEYSPACE_RECORD_KEY};
static const uint8_t after_records[] = {KVI_KEYSPACE_OWN, KVI_KEYSPACE_RECORD_KEY + 1};
static const kvi_lsm_bounds records = {{first_record, sizeof first_record},
                                       {after_records, sizeof after_records}};

int kvi_api_space_count(const kvi_api_store *s, uint32_t *named)
{
    uint32_t count = 0;
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = kvi_lsm_iter_open(s->lsm, &records, KVI_LSM_SEQ_LATEST, &it);

    if (err)
        return err;
    while ((err = kvi_lsm_iter_next(it, &e)) == KV_OK)
        count += e.key.len > sizeof first_record;
    kvi_lsm_iter_close(it);
    if (err != KV_ENOTFOUND)
        return err;
    *named = count;
    return KV_OK;
}

static int list_ordered(const kvi_api_store *s, uint64_t seq, kvi_buf *out)
{
    kv_policy policy = KV_POLICY_INIT;
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err;

    policy.ttl_ms = s->root.ttl_ms;
    err = add(out, KVI_KEYSPACE_DEFAULT, kvi_slice_of(NULL, 0), &policy);
    if (!err)
        err = kvi_lsm_iter_open(s->lsm, &records, seq, &it);
    if (err)
        return err;
    while (!err && (err = kvi_lsm_iter_next(it, &e)) == KV_OK) {
        kvi_slice name = kvi_slice_of(kvi_slice_bytes(e.key) + sizeof first_record,
                                      e.key.len - sizeof first_record);

        if (name.len == 0)
            continue; /* the default one is already in the list */
        if (e.value.len != KVI_KEYSPACE_RECORD_LEN)
            err = kvi_error_set(
                KV_ECORRUPT, "the record of a keyspace is corrupt: it has %zu bytes", e.value.len);
        else
            policy.ttl_ms = kvi_get_u64(kvi_slice_bytes(e.value) + KVI_KEYSPACE_TTL_AT);
        if (!err)
            err =
                add(out, kvi_get_u32(kvi_slice_bytes(e.value) + KVI_KEYSPACE_ID_AT), name, &policy);
    }
    kvi_lsm_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/* --- placed: from the ring document --------------------------------------------------------- */

typedef struct listing {
    kvi_api_owner_call owner_call;
    kvi_buf *out;
    int err;
} listing;

static void list_ring(kvi_post *post, kvi_node *n)
{
    listing *l =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), listing, owner_call);
    const kvi_ring *ring = kvi_node_ring(n);
    const kvi_ring_space *spaces = NULL;
    uint32_t count = 0;

    if (ring)
        spaces = kvi_ring_spaces(ring, &count);
    l->err = ring ? KV_OK : KV_EUNAVAILABLE;
    for (uint32_t i = 0; !l->err && i < count; i++) {
        const kvi_ring_policy *p = &spaces[i].policy;
        kv_policy policy = KV_POLICY_INIT;

        policy.ttl_ms = p->ttl_ms;
        policy.n = p->n;
        policy.r = p->r;
        policy.w = p->w;
        policy.mode = p->mode;
        policy.conflict = p->conflict;
        l->err = add(l->out, spaces[i].id, kvi_slice_of(spaces[i].name, strlen(spaces[i].name)),
                     &policy);
    }
    kvi_api_owner_call_end(&l->owner_call);
}

int kvi_api_space_list(kvi_api_store *s, uint64_t seq, kvi_buf *out)
{
    listing l = {.out = out};
    kv root;
    int err;

    if (!s->placed)
        return list_ordered(s, seq, out);
    err = kvi_api_placed_space(&root, s, "", NULL); /* waits until there is a ring */
    if (err)
        return err;
    kvi_api_owner_call_run(s, &l.owner_call, list_ring);
    if (l.err == KV_ENOMEM)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a list of keyspaces");
    return l.err ? kvi_error_set(l.err, "this node is not a member of a cluster yet") : KV_OK;
}

kv kvi_api_space_reader(kvi_api_store *s, const kvi_api_space_info *info)
{
    kv db = {.store = s, .space = info->id};

    if (!s->placed)
        db.prefix_len = (uint8_t)kvi_keyspace_put_prefix(db.prefix, info->id);
    return db;
}

/* --- kv_spaces() ---------------------------------------------------------------------------- */

typedef struct listed {
    const kvi_api_space_info *info;
} listed;

static int by_name(const void *a, const void *b)
{
    return strcmp(((const listed *)a)->info->name, ((const listed *)b)->info->name);
}

static void show(const kvi_api_space_info *info, kv_space_info *out)
{
    kv_space_info shown = KV_SPACE_INFO_INIT;

    memcpy(shown.name, info->name, sizeof shown.name);
    shown.ttl_ms = info->policy.ttl_ms;
    shown.n = info->policy.n;
    shown.r = info->policy.r;
    shown.w = info->policy.w;
    shown.mode = info->policy.mode;
    shown.conflict = info->policy.conflict;
    kvi_struct_copy_out(out, &shown);
}

static int show_named(const kvi_buf *list, kv_space_info *spaces, size_t *count)
{
    const kvi_api_space_info *all = (const kvi_api_space_info *)(const void *)list->data;
    size_t named = list->len / sizeof *all - 1;
    listed *order = kvi_mem_zalloc(list->mem, named + 1, sizeof *order);

    if (!order)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a list of keyspaces");
    for (size_t i = 0; i < named; i++)
        order[i].info = &all[i + 1];
    kvi_sort(order, named, sizeof *order, by_name);
    for (size_t i = 0; spaces && i < named && i < *count; i++)
        show(order[i].info, kvi_struct_array_at(spaces, i));
    kvi_mem_free(list->mem, order);
    *count = named;
    return KV_OK;
}

int kv_spaces(kv *db, kv_space_info *spaces, size_t *count)
{
    kvi_buf list;
    int err = kvi_api_check_may_block(db);

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_not_null(count, "count");
    if (!err && spaces)
        err = kvi_api_check_array("kv_space_info", spaces, *count, sizeof *spaces);
    if (err)
        return err;
    kvi_buf_init(&list, db->store->env.mem);
    err = kvi_api_space_list(db->store, KVI_LSM_SEQ_LATEST, &list);
    if (!err)
        err = show_named(&list, spaces, count);
    kvi_buf_deinit(&list);
    return err;
}
