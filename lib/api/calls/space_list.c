/*
 * Lists the keyspaces of a store, for kv_spaces() and dumps; see layout.h for the contract.
 */
#include "api/calls/space.h"
#include "api/check.h"
#include "engine/sstable/table.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

/* --- ordered: from their records ------------------------------------------------------------ */

/** A cursor over the names in the records, or in their copies. */
typedef struct names {
    kvi_lsm_iter *it;
    size_t skip; /* bytes of a key before the name */
    kvi_slice name;
    int err; /* KV_OK: it is at a name; KV_ENOTFOUND: at the end */
} names;

static void names_next(names *n)
{
    kvi_lsm_entry e;

    n->err = kvi_lsm_iter_next(n->it, &e);
    if (!n->err)
        n->name = kvi_slice_of(kvi_slice_bytes(e.key) + n->skip, e.key.len - n->skip);
}

static void names_open(names *n, kvi_api_store *s, uint32_t space, uint64_t seq)
{
    uint8_t from[KVI_KEYSPACE_PREFIX_MAX + 2] = {0}, to[KVI_KEYSPACE_PREFIX_MAX + 1];
    size_t len = kvi_keyspace_put_prefix(from, space);
    /* The zero after the letter leaves out the default keyspace, whose name is empty. */
    const kvi_lsm_bounds named = {{from, len + 2}, {to, len + 1}};

    memcpy(to, from, len);
    from[len] = KVI_KEYSPACE_RECORD_KEY;
    to[len] = KVI_KEYSPACE_RECORD_KEY + 1;
    n->skip = len + 1;
    n->err = kvi_lsm_iter_open(s->lsm, &named, seq, &n->it);
    if (n->err)
        n->it = NULL;
    else
        names_next(n);
}

/** Returns the error of a cursor. Damage to the copies is none, because the records are there. */
static int names_error(const names *own, const names *copies)
{
    if (own->err && own->err != KV_ENOTFOUND)
        return own->err;
    return copies->err == KV_ENOTFOUND || kvi_sst_is_damage(copies->err) ? KV_OK : copies->err;
}

static int visit_one(kvi_api_space_visit_fn *visit, void *user, kvi_slice name,
                     const kvi_api_space_record *r)
{
    kvi_api_space_info info = {.id = r->id, .policy = KV_POLICY_INIT};

    info.policy.ttl_ms = r->ttl_ms;
    if (name.len > 0)
        memcpy(info.name, name.data, name.len);
    return visit(user, &info);
}

/* A salvage may have lost a record or its copy, so the list has the names of both. Each is then
 * read as kv_space() reads it. */
int kvi_api_ordered_space_list(kvi_api_store *s, uint64_t seq, kvi_api_space_visit_fn *visit,
                               void *user)
{
    kvi_api_space_record r = {KVI_KEYSPACE_DEFAULT, s->root.ttl_ms};
    names own, copies;
    int err = visit_one(visit, user, kvi_slice_of(NULL, 0), &r);

    if (err)
        return err;
    names_open(&copies, s, KVI_KEYSPACE_COPIES, seq);
    names_open(&own, s, KVI_KEYSPACE_OWN, seq); /* last, so that the error detail is its own */
    while ((err = names_error(&own, &copies)) == KV_OK && !(own.err && copies.err)) {
        int order = own.err ? 1 : copies.err ? -1 : kvi_slice_cmp(own.name, copies.name);
        kvi_slice name = order <= 0 ? own.name : copies.name;

        err = kvi_api_space_record_read(s, name, seq, &r);
        if (!err)
            err = visit_one(visit, user, name, &r);
        else if (err == KV_ENOTFOUND) /* a salvage has restored the copy of a dropped one */
            err = KV_OK;
        if (err)
            break;
        if (order >= 0)
            names_next(&copies);
        if (order <= 0)
            names_next(&own);
    }
    if (own.it)
        kvi_lsm_iter_close(own.it);
    if (copies.it)
        kvi_lsm_iter_close(copies.it);
    return err;
}

/* --- both ----------------------------------------------------------------------------------- */

#define LIST_STOPPED 1 /* differs from every error */

static int take_first_policy(void *policy, const kvi_api_space_info *info)
{
    *(kv_policy *)policy = info->policy;
    return LIST_STOPPED;
}

int kvi_api_space_default_policy(kvi_api_store *s, kv_policy *out)
{
    int err = s->layout->space_list(s, KVI_LSM_SEQ_LATEST, take_first_policy, out);

    return err == LIST_STOPPED ? KV_OK : err;
}

kv kvi_api_space_reader(kvi_api_store *s, const kvi_api_space_info *info)
{
    kv db = {.store = s, .space = info->id};

    if (!s->placed)
        db.prefix_len = (uint8_t)kvi_keyspace_put_prefix(db.prefix, info->id);
    return db;
}

/* --- kv_spaces() ---------------------------------------------------------------------------- */

/* A failed call must not change its output, so the entries wait here until the list is complete. */
typedef struct showing {
    size_t capacity; /* entries that fit into the caller's array */
    size_t named;    /* keyspaces so far */
    kvi_buf staged;  /* for each entry a kv_policy, then the name with its NUL */
} showing;

static int stage(void *user, const kvi_api_space_info *info)
{
    showing *w = user;
    int err;

    if (!*info->name || w->named++ >= w->capacity)
        return KV_OK;
    err = kvi_buf_append(&w->staged, &info->policy, sizeof info->policy);
    return err ? err : kvi_buf_append(&w->staged, info->name, strlen(info->name) + 1);
}

/** Returns the bytes of the staged entry. */
static size_t show(const uint8_t *staged, kv_space_info *out)
{
    kv_space_info shown = KV_SPACE_INFO_INIT;
    const char *name = (const char *)staged + sizeof(kv_policy);
    size_t name_bytes = strlen(name) + 1;
    kv_policy policy;

    memcpy(&policy, staged, sizeof policy);
    memcpy(shown.name, name, name_bytes);
    shown.ttl_ms = policy.ttl_ms;
    shown.n = policy.n;
    shown.r = policy.r;
    shown.w = policy.w;
    shown.mode = policy.mode;
    shown.conflict = policy.conflict;
    kvi_struct_copy_out(out, &shown);
    return sizeof policy + name_bytes;
}

int kv_spaces(kv *db, kv_space_info *spaces, size_t *count)
{
    showing w = {.named = 0};
    int err = kvi_api_check_may_block(db);

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_not_null(count, "count");
    if (!err && spaces)
        err = kvi_api_check_array("kv_space_info", spaces, *count, sizeof *spaces);
    if (err)
        return err;
    w.capacity = spaces ? *count : 0;
    kvi_buf_init(&w.staged, db->store->env.mem);
    err = db->store->layout->space_list(db->store, KVI_LSM_SEQ_LATEST, stage, &w);
    for (size_t i = 0, at = 0; !err && spaces && at < w.staged.len; i++)
        at += show(w.staged.data + at, kvi_struct_array_at(spaces, i));
    if (!err)
        *count = w.named;
    kvi_buf_deinit(&w.staged);
    return err;
}

/* --- kv_space_policy() ---------------------------------------------------------------------- */

static int copy_if_same_id(void *user, const kvi_api_space_info *info)
{
    kvi_api_space_info *wanted = user;

    if (info->id == wanted->id)
        wanted->policy = info->policy;
    return KV_OK;
}

int kv_space_policy(kv *db, kv_policy *given)
{
    kv_policy own, *policy = KVI_CURRENT_STRUCT(given, &own);
    kvi_api_space_info found = {0};
    int err = kvi_api_check_may_block(db);

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_not_null(policy, "policy");
    if (!err)
        err = kvi_api_check_struct("kv_policy", policy->size, sizeof *policy, policy->flags, 0);
    if (err)
        return err;
    found.id = db->space;
    err = db->store->layout->space_list(db->store, KVI_LSM_SEQ_LATEST, copy_if_same_id, &found);
    if (!err && found.policy.size == 0)
        err = kvi_error_set(KV_ENOENT, "the keyspace was dropped");
    if (!err)
        kvi_struct_copy_out(given, &found.policy);
    return err;
}
