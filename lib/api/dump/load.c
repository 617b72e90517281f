/*
 * kv_load() and kv_load_missing(): write the entries of a dump (dump_stream.h) to the store.
 * kv_dump_policy() tells the application beforehand with which policy to create that store.
 *
 * 1. A chunk is verified as a whole before any of its entries is written.
 * 2. Standalone: each chunk of entries is one write of the engine, and all of them share one sync
 *    at the end. After a crash the store holds a prefix of the dump. Cluster: the entries of a
 *    chunk are written as concurrent puts.
 * 3. A keyspace that exists keeps its policy, and a policy that differs from the dump's never ends
 *    a load early. Each entry has its own expiry, so only siblings depend on the policy. A strong
 *    keyspace cannot hold siblings, so keys with siblings are skipped there, and the load fails at
 *    its end.
 * 4. kv_load_missing() leaves the entries to load_missing.h. Only the siblings of a missing key are
 *    written in this file.
 */
#include <inttypes.h>
#include <stdio.h>

#include "api/calls/space.h"
#include "api/check.h"
#include "api/dump/load_entry.h"
#include "api/dump/load_missing.h"
#include "api/order.h"
#include "api/policy.h"
#include "api/result.h"
#include "api/wait.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/key_text.h"
#include "system/os/cancel.h"

typedef struct load {
    kv *db;
    kvi_dump_stream in;
    kv_policy own; /* the policy of this store's default keyspace */
    /* The keyspace being loaded: the root handle, or one that must be closed; NULL before the
     * first. */
    kv *space;
    kvi_buf entries; /* kvi_dump_entry[]: the entries of the current chunk */
    kvi_buf keys;    /* only in a standalone store: the entries' physical keys, concatenated */
    kvi_buf ops;     /* standalone: kvi_lsm_op[] */
    uint64_t last_seq;
    /* `loaded` counts the keys that were written, were present already, or had expired. */
    uint64_t spaces, loaded;
    char name[KVI_API_NAME_MAX + 1]; /* the name of `space` */
    kv_policy policy;                /* the policy of `space` */
    bool keeps;                      /* the call is kv_load_missing() */
    kvi_load_missing missing;
    /* Keys that were skipped because they have siblings, which a strong keyspace cannot hold. */
    struct {
        uint64_t count, loaded_before;
        char first[KVI_KEY_TEXT_MAX];
    } skipped;
} load;

static size_t count_of(const load *l)
{
    return l->entries.len / sizeof(kvi_dump_entry);
}

static const kvi_dump_entry *entry_at(const load *l, size_t i)
{
    return (const kvi_dump_entry *)(const void *)l->entries.data + i;
}

/* Decodes and checks all entries of a chunk. Fails if any of them is invalid, before anything is
 * written. */
static int take_entries(load *l, kvi_slice payload)
{
    kvi_dump_entry e;
    int err;

    kvi_buf_clear(&l->entries);
    if (!l->space)
        return kvi_dump_corrupt_error(&l->in, "entries come before their keyspace");
    while ((err = kvi_dump_next_entry(&l->in, &payload, &e)) == KV_OK) {
        err = kvi_api_check_key(e.key);
        if (!err)
            err = kvi_api_check_value(l->db->store, e.value);
        if (!err)
            err = kvi_buf_append(&l->entries, &e, sizeof e);
        if (err)
            return err;
    }
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/* --- spaces ------------------------------------------------------------------------------- */

static void leave_space(load *l)
{
    if (l->space && l->space != &l->db->store->root)
        (void)kv_close(l->space); /* closing a space handle cannot fail */
    l->space = NULL;
}

/* Returns the policy for a keyspace that the load creates. */
static kv_policy new_policy(const load *l, const kv_policy *dumped)
{
    const kv_policy standalone = {.size = sizeof standalone, .ttl_ms = dumped->ttl_ms};

    return kvi_api_hashes_keys(l->db->store) && dumped->n > 0 ? *dumped : standalone;
}

static int open_space(load *l, const kv_policy *dumped, const char *name)
{
    kv_policy policy = new_policy(l, dumped);
    int err;

    if (!*name) {
        l->space = &l->db->store->root;
        return KV_OK;
    }
    err = kv_space(l->db, name, &policy, &l->space);
    return err == KV_ECONFLICT ? kv_space(l->db, name, NULL, &l->space) : err;
}

static int load_space(load *l, kvi_slice payload)
{
    kv_policy dumped;
    int err = kvi_dump_decode_space(&l->in, payload, &dumped, l->name, sizeof l->name);

    leave_space(l);
    if (!err)
        err = open_space(l, &dumped, l->name);
    if (err)
        return err;
    KVI_ASSERT(l->space);
    l->policy = l->own;
    /* Outside a sharded cluster, take the policy from the handle, because kv_space_policy() would
     * read the records of all keyspaces. */
    if (!kvi_api_hashes_keys(l->db->store))
        l->policy.ttl_ms = kvi_api_prefixed(l->space).ttl_ms;
    else if (*l->name)
        err = kv_space_policy(l->space, &l->policy);
    if (err)
        return err;
    kvi_api_policy_log_kept(&l->db->store->env, l->name, &dumped, &l->policy);
    l->missing.space = l->space;
    l->spaces++;
    return KV_OK;
}

/* --- entries of a standalone store -------------------------------------------------------- */

static int make_ops(load *l)
{
    const kv prefixed = kvi_api_prefixed(l->space), *space = &prefixed;
    size_t at = 0;
    int err = KV_OK;

    kvi_buf_clear(&l->keys);
    kvi_buf_clear(&l->ops);
    for (size_t i = 0; !err && i < count_of(l); i++) {
        err = kvi_buf_append(&l->keys, space->prefix, space->prefix_len);
        if (!err)
            err = kvi_buf_append(&l->keys, entry_at(l, i)->key.data, entry_at(l, i)->key.len);
    }
    /* The operations are made in a second pass, because appending to `keys` may move the keys. */
    for (size_t i = 0; !err && i < count_of(l); i++) {
        const kvi_dump_entry *e = entry_at(l, i);
        size_t len = space->prefix_len + e->key.len;
        kvi_lsm_op op = kvi_load_lsm_op(space->store, e, kvi_slice_of(l->keys.data + at, len));

        at += len;
        err = kvi_buf_append(&l->ops, &op, sizeof op);
    }
    return err;
}

static int load_ordered(load *l)
{
    kvi_api_store *s = l->db->store;
    kvi_lsm_write w = {.count = (uint32_t)count_of(l)};
    int err = make_ops(l);

    if (err || w.count == 0)
        return err;
    w.ops = (const kvi_lsm_op *)(const void *)l->ops.data;
    err =
        kvi_api_has_commit_log(s)
            ? s->layout->log_write(s, &(kvi_api_writes){.ops = w.ops, .count = w.count}, NULL, NULL)
            : kvi_api_write(s, &w);
    if (err)
        return err;
    l->last_seq = w.last_seq;
    l->loaded += w.count;
    for (size_t i = 0; i < w.count; i++)
        kvi_load_count_put(l->db->store, entry_at(l, i));
    return KV_OK;
}

/* --- entries of a cluster node ------------------------------------------------------------ */

/* Concurrent puts of consecutive entries. */
typedef struct window {
    kvi_api_many puts;
    const load *l;
    size_t first;
} window;

static bool begin_put(kvi_api_many *puts, size_t i, kvi_api_key_op *ask, kv_op *op)
{
    const window *w = KVI_CONTAINER_OF(puts, window, puts);
    const kvi_dump_entry *e = entry_at(w->l, w->first + i);
    bool live = kvi_load_put_op(w->l->db->store, e, op);

    op->flags = KV_OVERWRITE;
    *ask = (kvi_api_key_op){KV_REQUEST_PUT, e->key, e->value, op};
    return live;
}

static int load_placed(load *l)
{
    window w = {{.call = KV_REQUEST_PUT, .window = KVI_LOAD_WINDOW, .begin = begin_put}, l, 0};
    int err = KV_OK;

    for (; !err && w.first < count_of(l); w.first += KVI_LOAD_WINDOW) {
        w.puts.count = kvi_min_size(count_of(l) - w.first, KVI_LOAD_WINDOW);
        err = l->db->store->layout->run_many(l->space, &w.puts);
        for (size_t i = 0; !err && i < w.puts.count; i++, l->loaded++)
            kvi_load_count_put(l->db->store, entry_at(l, w.first + i));
    }
    return err;
}

/* --- kv_load_missing() -------------------------------------------------------------------- */

static int load_missing(load *l)
{
    int err = count_of(l) > 0 ? kvi_load_missing_entries(&l->missing, entry_at(l, 0), count_of(l))
                              : KV_OK;

    l->loaded += count_of(l);
    return err;
}

/* --- siblings ----------------------------------------------------------------------------- */

KVI_NOINLINE static int siblings_error(kvi_slice key, size_t count)
{
    char text[KVI_KEY_TEXT_MAX];

    return kvi_error_set(KV_ESIBLINGS,
                         "the key %s has %zu values, but a standalone store keeps only "
                         "one: make the dump with kv_options.merge set",
                         kvi_name_text(key, text, sizeof text), count);
}

static void skip_key(load *l, kvi_slice key)
{
    if (l->skipped.count++ > 0)
        return;
    l->skipped.loaded_before = l->loaded;
    (void)kvi_name_text(key, l->skipped.first, sizeof l->skipped.first);
}

/* Drops the siblings that have expired since the dump was made. If all of them have expired, the
 * first one stays, and is loaded like any expired entry. */
static void drop_expired_siblings(load *l)
{
    kvi_dump_entry *e = (kvi_dump_entry *)(void *)l->entries.data;
    int64_t now_ms = kvi_load_now_ms(l->db->store);
    size_t live = 0;

    for (size_t i = 0; i < count_of(l); i++)
        if (!kvi_load_has_expired(&e[i], now_ms))
            e[live++] = e[i];
    l->entries.len = kvi_max_size(live, 1) * sizeof *e;
}

/* Writes all siblings of a key. Each put carries the context of the old value, so it replaces that
 * value and not the other siblings. `before` receives the old value, unless kv_load_missing() has
 * already read that value into `before`. */
static int put_siblings(load *l, kv_result *before)
{
    kvi_slice key = entry_at(l, 0)->key;
    int err;

    if (!kvi_api_hashes_keys(l->db->store) && count_of(l) > 1)
        return siblings_error(key, count_of(l));
    if (!kvi_api_hashes_keys(l->db->store))
        return load_ordered(l);
    if (l->policy.mode == KV_STRONG && count_of(l) > 1) {
        skip_key(l, key);
        return KV_OK;
    }
    err = l->keeps ? KV_OK : kv_get(l->space, key.data, key.len, NULL, before);
    if (err == KV_ENOTFOUND || err == KV_ESIBLINGS)
        err = KV_OK;
    for (size_t i = 0; !err && i < count_of(l); i++) {
        const kvi_dump_entry *e = entry_at(l, i);
        kv_op op;

        if (!kvi_load_put_op(l->db->store, e, &op))
            continue;
        op.context = before->context;
        err = kv_put(l->space, key.data, key.len, e->value.data, e->value.len, &op, NULL);
    }
    l->loaded += !err;
    l->missing.written += !err;
    return err;
}

static int load_siblings(load *l)
{
    kv_result before = KV_RESULT_INIT;
    bool kept = false;
    int err = KV_OK;

    if (count_of(l) == 0)
        return kvi_dump_corrupt_error(&l->in, "a key has siblings but no value");
    drop_expired_siblings(l);
    if (l->keeps && count_of(l) == 1)
        return load_missing(l);
    if (l->keeps)
        err = kvi_load_missing_find(&l->missing, entry_at(l, 0), count_of(l), &before, &kept);
    l->loaded += kept;
    if (!err && !kept)
        err = put_siblings(l, &before);
    kv_result_free(&before);
    return err;
}

/* --- chunks and the call ------------------------------------------------------------------ */

static int load_end(load *l, kvi_slice payload)
{
    kvi_api_store *s = l->db->store;
    const uint8_t *p = kvi_slice_bytes(payload);
    uint64_t last_seq = l->keeps ? l->missing.last_seq : l->last_seq;

    if (payload.len != KVI_DUMP_END_LEN || kvi_get_u64(p) != l->spaces ||
        kvi_get_u64(p + 8) != l->loaded + l->skipped.count)
        return kvi_dump_corrupt_error(
            &l->in, "the numbers of keyspaces and entries differ from those at its end");
    if (l->skipped.count > 0)
        return kvi_error_set(
            KV_ESIBLINGS,
            "cannot load keys with siblings into a strong keyspace: skipped %" PRIu64
            ", first %s, and loaded all other keys; resolve the siblings at the source, and "
            "dump it again",
            l->skipped.count, l->skipped.first);
    if (s->traits.in_cluster || last_seq == 0 || s->memory_files.mem)
        return KV_OK;
    return kvi_api_logged(s) ? kvi_api_sync(s, last_seq) : kvi_api_flush(s);
}

static int load_chunk(load *l, uint32_t kind, kvi_slice payload)
{
    int err;

    if (kind == KVI_DUMP_SPACE)
        return load_space(l, payload);
    if (kind == KVI_DUMP_END)
        return load_end(l, payload);
    if (kind != KVI_DUMP_ENTRIES && kind != KVI_DUMP_SIBLINGS)
        return kvi_dump_corrupt_error(&l->in, "a chunk has an unknown kind");
    err = take_entries(l, payload);
    if (err)
        return err;
    if (kind == KVI_DUMP_SIBLINGS)
        return load_siblings(l);
    if (l->keeps)
        return load_missing(l);
    return kvi_api_hashes_keys(l->db->store) ? load_placed(l) : load_ordered(l);
}

static int load_all(load *l)
{
    uint32_t kind = 0;
    kvi_slice payload;
    int err = kvi_dump_open(&l->in);

    if (!err)
        err = kvi_api_space_default_policy(l->db->store, &l->own);
    while (!err && kind != KVI_DUMP_END) {
        err = kvi_dump_next(&l->in, &kind, &payload);
        if (!err)
            err = load_chunk(l, kind, payload);
    }
    return err;
}

int kvi_api_check_dump_args(const kv *db, bool given, const char *function,
                            const kv_dump_report *report)
{
    int err = kvi_api_check_may_block(db);

    if (!err && report)
        err =
            kvi_api_check_struct("kv_dump_report", report->size, sizeof *report, report->flags, 0);
    return err || given ? err : kvi_error_set(KV_EINVAL, "%s is NULL", function);
}

/* Does the work of kv_load() or, if `keeps` is set, of kv_load_missing(). */
static int load_dump(kv *db, kv_read_fn *read, bool keeps, kv_differs_fn *differs, void *user,
                     kv_dump_report *given)
{
    kv_dump_report own, *report = KVI_CURRENT_STRUCT(given, &own);
    load l = {.keeps = keeps};
    int err = kvi_api_check_dump_args(db, read != NULL, "read", report), cancel;
    kvi_api_store *s;

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_writable(db->store);
    if (err)
        return err;
    s = db->store;
    kvi_api_follow(s, KVI_API_WRITES);
    l.db = &s->root; /* not `db`, because the callback may close that handle */
    kvi_dump_stream_init(&l.in, s->env.mem, &s->budget, user);
    l.in.read = read;
    l.missing =
        (kvi_load_missing){.in = &l.in, .differs = differs, .name = l.name, .policy = &l.policy};
    kvi_buf_init(&l.entries, db->store->env.mem);
    kvi_buf_init(&l.keys, db->store->env.mem);
    kvi_buf_init(&l.ops, db->store->env.mem);
    kvi_api_borrow(s, KVI_API_LIVE_CALLS);
    /* Defer thread cancellation, which must interrupt neither the application's callbacks nor the
     * store calls between them. */
    cancel = kvi_os_cancel_defer();
    err = load_all(&l);
    leave_space(&l);
    kvi_os_cancel_restore(cancel);
    kvi_api_end_borrow(s, KVI_API_LIVE_CALLS);
    if (report) {
        report->spaces = l.spaces;
        report->entries = l.skipped.count > 0 ? l.skipped.loaded_before : l.loaded;
        if (keeps)
            report->entries = l.missing.written;
        report->bytes = l.in.bytes;
        report->kept = l.missing.kept;
        report->differing = l.missing.differing;
        kvi_struct_copy_out(given, report);
    }
    kvi_buf_deinit(&l.ops);
    kvi_buf_deinit(&l.keys);
    kvi_buf_deinit(&l.entries);
    kvi_dump_stream_deinit(&l.in);
    return err;
}

int kv_load(kv *db, kv_read_fn *read, void *user, kv_dump_report *report)
{
    return load_dump(db, read, false, NULL, user, report);
}

int kv_load_missing(kv *db, kv_read_fn *read, kv_differs_fn *differs, void *user,
                    kv_dump_report *report)
{
    return load_dump(db, read, true, differs, user, report);
}

static int read_slice(void *user, void *out, size_t capacity, size_t *len)
{
    kvi_slice *rest = user;

    *len = kvi_min_size(capacity, rest->len);
    if (*len == 0)
        return KV_OK;
    memcpy(out, rest->data, *len);
    *rest = kvi_slice_of(kvi_slice_bytes(*rest) + *len, rest->len - *len);
    return KV_OK;
}

static int read_default_policy(kvi_dump_stream *in, kv_policy *policy)
{
    uint32_t kind = 0;
    kvi_slice payload;
    char name[1];
    int err = kvi_dump_open(in);

    if (!err)
        err = kvi_dump_next(in, &kind, &payload);
    if (err == KV_ETOOBIG || (!err && kind != KVI_DUMP_SPACE))
        return kvi_dump_corrupt_error(in, "it does not begin with the default keyspace");
    return err ? err : kvi_dump_decode_space(in, payload, policy, name, sizeof name);
}

int kv_dump_policy(const void *head, size_t len, kv_policy *given)
{
    kv_policy own, *policy = KVI_CURRENT_STRUCT(given, &own);
    kvi_slice rest = {head, len};
    kvi_dump_stream in;
    kvi_budget budget;
    kvi_mem mem;
    int err = kvi_api_check_not_null(policy, "policy");

    if (!err)
        err = kvi_api_check_struct("kv_policy", policy->size, sizeof *policy, policy->flags, 0);
    if (!err && len > 0)
        err = kvi_api_check_not_null(head, "head");
    if (err)
        return err;
    kvi_mem_init(&mem, NULL);
    kvi_budget_init(&budget, KV_DUMP_HEAD);
    kvi_dump_stream_init(&in, &mem, &budget, &rest);
    in.read = read_slice;
    err = read_default_policy(&in, policy);
    kvi_dump_stream_deinit(&in);
    if (!err)
        kvi_struct_copy_out(given, policy);
    return err;
}
