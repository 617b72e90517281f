/*
 * kv_dump(): writes the entries of all keyspaces as chunks (dump_stream.h).
 *
 * A standalone store or a KV_SERIALIZABLE cluster is read at one snapshot, including the list of
 * keyspaces. In a sharded cluster, an iterator over each keyspace returns the keys, with all their
 * siblings.
 */
#include "api/calls/space.h"
#include "api/check.h"
#include "api/dump/dump_stream.h"
#include "api/order.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

typedef struct dump {
    kv *db;
    kv_snap *snap; /* NULL in a sharded cluster, which has no snapshots */
    kvi_dump_stream out;
    uint64_t spaces, entries;
    uint64_t pending; /* entries in the current chunk */
} dump;

static int end_entries(dump *d)
{
    int err = KV_OK;

    if (d->pending > 0)
        err = kvi_dump_end_chunk(&d->out, KVI_DUMP_ENTRIES);
    if (!err)
        d->entries += d->pending;
    d->pending = 0;
    return err;
}

static int add_entry(dump *d, const kv_entry *e)
{
    kvi_dump_entry entry = {e->key, {e->value.data, e->value.len}, e->value.expires_ms};
    size_t len = KVI_DUMP_ENTRY_LEN + e->key.len + e->value.len;
    int err = KV_OK;

    if (kvi_dump_pending(&d->out) + len > KVI_DUMP_CHUNK)
        err = end_entries(d);
    if (!err)
        err = kvi_dump_add_entry(&d->out, &entry);
    d->pending += !err;
    return err;
}

/* Adds one of a key's concurrent values (siblings) to the dump. The siblings of a key get a chunk
 * of their own. */
static int add_sibling(dump *d, const kv_entry *e)
{
    kvi_dump_entry entry = {e->key, {e->value.data, e->value.len}, e->value.expires_ms};
    int err = end_entries(d);

    if (!err)
        err = kvi_dump_add_entry(&d->out, &entry);
    if (err || (e->flags & KV_ENTRY_MORE_SIBLINGS))
        return err;
    err = kvi_dump_end_chunk(&d->out, KVI_DUMP_SIBLINGS);
    d->entries += !err;
    return err;
}

static int dump_entries(dump *d, kv *space)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;
    int err;

    range.snapshot = d->snap;
    err = kv_iter_open(space, &range, &it);
    if (err)
        return err;
    while (!err && (err = kv_iter_next(it, &e)) == KV_OK)
        err = e.flags & KV_ENTRY_SIBLINGS ? add_sibling(d, &e) : add_entry(d, &e);
    kv_iter_close(it);
    return err == KV_ENOTFOUND ? end_entries(d) : err;
}

static int begin_space(dump *d, const kvi_api_space_info *info)
{
    const kv_policy *p = &info->policy;
    uint8_t head[KVI_DUMP_SPACE_LEN] = {0};
    int err;

    kvi_put_u64(head, p->ttl_ms == KV_TTL_NONE ? 0 : p->ttl_ms);
    /* No snapshot means a sharded cluster, and only such a cluster dumps its replication policy. */
    if (!d->snap) {
        head[8] = p->n;
        head[9] = p->r;
        head[10] = p->w;
        head[11] = p->mode;
        head[12] = p->conflict;
    }
    err = kvi_dump_add(&d->out, head, sizeof head);
    if (!err)
        err = kvi_dump_add(&d->out, info->name, strlen(info->name));
    if (!err)
        err = kvi_dump_end_chunk(&d->out, KVI_DUMP_SPACE);
    d->spaces += !err;
    return err;
}

static int dump_space(void *user, const kvi_api_space_info *info)
{
    dump *d = user;
    /* Do not use kv_space(), because it would recreate a keyspace that was dropped meanwhile. */
    kv space = kvi_api_space_reader(d->db->store, info);
    /* The dump's header is written only now. So if a node cannot list its keyspaces, nothing is
     * written. */
    int err = d->spaces == 0 ? kvi_dump_begin(&d->out) : KV_OK;

    if (!err)
        err = begin_space(d, info);
    return err ? err : dump_entries(d, &space);
}

static int end_dump(dump *d)
{
    uint8_t end[KVI_DUMP_END_LEN];
    int err;

    kvi_put_u64(end, d->spaces);
    kvi_put_u64(end + 8, d->entries);
    err = kvi_dump_add(&d->out, end, sizeof end);
    return err ? err : kvi_dump_end_chunk(&d->out, KVI_DUMP_END);
}

static int dump_all(dump *d)
{
    kvi_api_store *s = d->db->store;
    int err = kvi_api_learn_mode(s, NULL);

    if (!err && !kvi_api_hashes_keys(s))
        err = kv_snapshot(d->db, &d->snap);
    if (!err && d->snap)
        err = kvi_api_snap_outcome(d->snap, true);
    if (!err)
        err = s->layout->space_list(s, d->snap, dump_space, d);
    if (!err)
        err = end_dump(d);
    kv_snapshot_free(d->snap);
    return err;
}

int kv_dump(kv *db, kv_write_fn *write, void *user, kv_dump_report *given)
{
    kv_dump_report own, *report = KVI_CURRENT_STRUCT(given, &own);
    dump d = {.db = NULL};
    int err = kvi_api_check_dump_args(db, write != NULL, "write", report), cancel;
    kvi_api_store *s;

    kvi_os_cancel_point();
    if (err)
        return err;
    s = db->store;
    kvi_api_follow(s, KVI_API_READS);
    d.db = &s->root; /* not `db`, because the callback may close that handle */
    kvi_dump_stream_init(&d.out, s->env.mem, &s->budget, user);
    d.out.write = write;
    kvi_api_borrow(s, KVI_API_LIVE_CALLS);
    /* Defer thread cancellation, both in the callback `write` and in the reads of pages between its
     * calls. */
    cancel = kvi_os_cancel_defer();
    err = dump_all(&d);
    kvi_os_cancel_restore(cancel);
    kvi_api_end_borrow(s, KVI_API_LIVE_CALLS);
    if (report) {
        report->spaces = d.spaces;
        report->entries = d.entries;
        report->bytes = d.out.bytes;
        report->kept = report->differing = 0;
        kvi_struct_copy_out(given, report);
    }
    kvi_dump_stream_deinit(&d.out);
    return err;
}
