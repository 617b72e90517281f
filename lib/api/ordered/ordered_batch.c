/*
 * The batches (api/batch.h) and range deletes of a standalone store, each of which is one write of
 * the engine.
 */
#include "api/batch.h"
#include "api/expiry.h"
#include "api/order.h"
#include "api/ordered/ordered.h"
#include "api/range.h"
#include "api/wait.h"
#include "system/base/error.h"

/** Deletes a range, either key by key or with a range tombstone. */
static int write_range(const kv *db, const kvi_lsm_bounds *b, const kv_op *op, uint8_t *durability)
{
    const kvi_lsm_op entry = {KVI_KIND_DELETE_RANGE, b->from, b->to, 0};
    kvi_lsm_write w = {.ops = &entry, .count = 1, .synced = *durability == KV_DISK};
    int err;

    if (db->store->traits.copies_log && !kvi_slice_eq(b->from, b->to))
        return db->store->layout->log_write(db->store, &(kvi_api_writes){.ops = &entry, .count = 1},
                                            op, durability);
    kvi_api_follow(db->store, KVI_API_WRITES);
    if (kvi_slice_eq(b->from, b->to))
        return KV_OK;
    err = kvi_api_ordered_delete_short(db->store, b, w.synced, &w.last_seq);
    if (err == KVI_AGAIN)
        err = kvi_api_write(db->store, &w);
    return !err && w.synced ? kvi_api_sync(db->store, w.last_seq) : err;
}

int kvi_api_ordered_delete_range(const kv *db, const kv_range *range, const kv_op *op,
                                 kv_result *receipt)
{
    uint8_t durability = kvi_api_durability(db->store, op);
    kvi_api_bounds b;
    int err = kvi_api_bounds_init(&b, db, range);

    if (err)
        return err;
    err = write_range(db, &b.physical, op, &durability);
    kvi_api_bounds_deinit(&b, db);
    if (!err)
        receipt->durability = durability;
    return err;
}

static int add(kv_batch *b, enum kvi_kind kind, kvi_slice key, kvi_slice value, const kv_op *op)
{
    return kvi_api_batch_add(b, kind, key, value,
                             kind == KVI_KIND_PUT ? kvi_api_ttl(&b->space, op) : 0);
}

/** Adds a range delete. Its entry holds the physical bounds, with `to` in the place of the
 *  value. */
static int add_bounds(kv_batch *b, const kvi_lsm_bounds *bounds)
{
    size_t prefix_len = b->space.prefix_len;
    kvi_slice from = {kvi_slice_bytes(bounds->from) + prefix_len, bounds->from.len - prefix_len};
    int err;

    if (kvi_slice_eq(bounds->from, bounds->to))
        return KV_OK;
    err = kvi_api_batch_check_ranges(b);
    if (!err)
        err = kvi_api_batch_add(b, KVI_KIND_DELETE_RANGE, from, bounds->to, 0);
    b->ranges += err == KV_OK;
    return err;
}

static int add_range(kv_batch *b, const kv_range *range)
{
    kvi_api_bounds bounds;
    int err = kvi_api_bounds_init(&bounds, &b->space, range);

    if (err)
        return err;
    err = add_bounds(b, &bounds.physical);
    kvi_api_bounds_deinit(&bounds, &b->space);
    return err;
}

/** Converts the entries of the batch to the operations of the engine write w. */
static int make_ops(kv_batch *b, kvi_lsm_write *w)
{
    const kvi_api_batch_entry *entries = kvi_api_batch_entries(b);
    int64_t now_ms = 0; /* the clock is read only if some value has an expiry */
    kvi_lsm_op *ops;
    int err = kvi_api_batch_reserve_ops(b, kvi_api_batch_count(b) * sizeof *ops);

    if (err)
        return err;
    w->ops = ops = (kvi_lsm_op *)(void *)b->ops.data;
    w->count = (uint32_t)kvi_api_batch_count(b);
    for (size_t i = 0; i < kvi_api_batch_count(b); i++) {
        const kvi_api_batch_entry *e = &entries[i];
        const uint8_t *key = b->bytes.data + e->key_at;

        ops[i] = (kvi_lsm_op){e->kind, {key, e->key_len}, {key + e->key_len, e->value_len}, 0};
        if (e->ttl_ms > 0 && now_ms == 0)
            now_ms = kvi_lsm_now_ms(b->object.store->lsm);
        if (e->ttl_ms > 0)
            kvi_api_set_expiry(b->object.store, &ops[i], e->ttl_ms, now_ms);
    }
    return KV_OK;
}

/** Waits for the earlier requests that have a key of the batch. */
static void follow_keys(const kv_batch *b)
{
    kvi_api_store *s = b->object.store;
    const kvi_api_batch_entry *e = kvi_api_batch_entries(b);

    if (b->ranges > 0)
        kvi_api_follow(s, KVI_API_WRITES);
    for (size_t i = 0; i < kvi_api_batch_count(b) && kvi_api_has_earlier(s, KVI_API_WRITES); i++)
        kvi_api_follow_key(s, kvi_slice_of(b->bytes.data + e[i].key_at, e[i].key_len),
                           KVI_API_WRITES);
}

static int commit(kv_batch *b, const kv_op *op, kv_result *result)
{
    kvi_api_store *s = b->object.store;
    uint8_t durability = kvi_api_durability(s, op);
    kvi_lsm_write w = {.synced = durability == KV_DISK};
    int err;

    if (s->traits.copies_log) {
        err = make_ops(b, &w);
        if (!err)
            err = s->layout->log_write(s, &(kvi_api_writes){.ops = w.ops, .count = w.count}, op,
                                       &durability);
    } else {
        follow_keys(b);
        err = make_ops(b, &w);
        if (!err)
            err = kvi_api_write(s, &w);
        if (!err && durability == KV_DISK)
            err = kvi_api_sync(s, w.last_seq);
    }
    if (!err && result)
        result->durability = durability;
    return err;
}

static int batch_run(kvi_api_submitted *call, kvi_api_deferred_write *later)
{
    kv_batch *b = (void *)kvi_api_object_of(call);
    kvi_lsm_write *w = &later->write;
    int err;

    if (kvi_api_batch_count(b) == 0)
        return KV_OK;
    w->synced_later = kvi_api_durability(b->object.store, &call->op) == KV_DISK;
    err = make_ops(b, w);
    if (!err)
        err = kvi_api_try_write(b->object.store, later);
    if (!err && w->synced_later)
        call->ordered.sync_seq = w->last_seq;
    return err;
}

static void batch_list_writes(const kvi_api_object *o, kvi_api_write_filter *f)
{
    const kv_batch *b = (const void *)o;
    const kvi_api_batch_entry *e = kvi_api_batch_entries(b);

    if (kvi_api_batch_count(b) > KVI_API_WRITE_FILTER_KEYS_MAX) {
        kvi_api_write_filter_add_range(f, kvi_slice_of("", 0), kvi_slice_of("", 0));
        return;
    }
    for (size_t i = 0; i < kvi_api_batch_count(b); i++) {
        const uint8_t *key = b->bytes.data + e[i].key_at;

        if (e[i].kind == KVI_KIND_DELETE_RANGE)
            kvi_api_write_filter_add_range(f, kvi_slice_of(key, e[i].key_len),
                                           kvi_slice_of(key + e[i].key_len, e[i].value_len));
        else
            kvi_api_write_filter_add(f, kvi_slice_of(key, e[i].key_len));
    }
}

static void batch_end(kvi_api_submitted *call, int err)
{
    kv_batch *b = (void *)kvi_api_object_of(call);

    if (!err)
        kvi_api_object_call_of(call)->result.durability =
            kvi_api_durability(b->object.store, &call->op);
    if (kvi_api_batch_count(b) > 0)
        kvi_api_batch_end_commit(b, call->begin, err);
}

static int batch_prepare(kvi_api_submitted *call)
{
    kv_batch *b = (void *)kvi_api_object_of(call);
    const kvi_api_layout *layout = b->object.store->layout;
    kvi_lsm_write w = {.count = 0};
    int err;

    kvi_api_object_call_of(call)->batch_bytes = b->bytes.len + b->entries.len;
    if (!layout->log_prepare)
        return KV_OK;
    err = make_ops(b, &w);
    return err ? err : layout->log_prepare(call, &(kvi_api_writes){.ops = w.ops, .count = w.count});
}

const kvi_api_batch_ops kvi_api_ordered_batches = {
    .object =
        {
            .name = "batch",
            .prepare = batch_prepare,
            .run = batch_run,
            .list_writes = batch_list_writes,
            .end = batch_end,
            .deinit = kvi_api_batch_deinit,
        },
    .add = add,
    .add_range = add_range,
    .commit = commit,
};
