/*
 * Batches: writes collected in memory, then committed as one write of the engine or, in a placed
 * store, as one request to the coordinator.
 *
 * 1. Entries refer to their bytes by offset, because the buffer that holds the bytes moves as it
 *    grows. Slices are made at the commit.
 * 2. The buffers are charged to the store's budget as lent memory, so batches that the host
 *    application leaves idle, filled or not, do not stop writes. An empty batch keeps only small
 *    buffers.
 * 3. A failed call leaves the batch unchanged.
 * 4. In a placed store all keys have the same hash tag as the first one, and key prefixes are
 *    empty. A range delete is not atomic there, so it has a batch of its own, with two entries.
 *    Both have its prefix as the key. Their values are `from` and `to`.
 *
 * Used by one thread at a time: the caller's, or the one that has its request (object.h).
 */
#include "api/calls/delete_range.h"
#include "api/check.h"
#include "api/expiry.h"
#include "api/latency.h"
#include "api/layout.h"
#include "api/object.h"
#include "api/result.h"
#include "api/space_use.h"
#include "api/wait.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

/** Capacity in bytes above which an empty batch frees its buffers. */
#define WARM_MAX ((size_t)512 << 10)

typedef struct entry {
    enum kvi_kind kind;
    uint32_t space;
    /* key_at is an offset in `bytes`; the value follows the key. */
    size_t key_at, key_len, value_len;
    uint64_t ttl_ms; /* 0: no expiry; in a cluster node, as in kv_op.ttl_ms */
} entry;

struct kv_batch {
    kvi_api_object object;
    kv space;        /* keyspace of the next additions: a copy of its handle */
    kvi_buf bytes;   /* physical keys and values, end to end */
    kvi_buf entries; /* struct entry[] */
    /** kvi_lsm_op[], or encoded kvi_wire_op items. Kept between commits, so that a reused batch
     *  allocates nothing. */
    kvi_buf ops;
    kvi_buf uses;   /* kvi_api_space_use *[]: the keyspaces of entries that were selected before */
    size_t charged; /* bytes charged to the budget for the three buffers */
    uint64_t user_bytes, puts, deletes;
    uint32_t ranges; /* number of range deletes */
};

static size_t count_of(const kv_batch *b)
{
    return b->entries.len / sizeof(entry);
}

/** Adjusts the budget to the current capacity of the buffers. */
static void settle(kv_batch *b)
{
    size_t now = b->bytes.cap + b->entries.cap + b->ops.cap;

    kvi_budget_charge_lent(&b->object.store->budget, KVI_BUDGET_WORK, b->charged, now);
    b->charged = now;
}

/** Makes space in one of the buffers, which needs `most` bytes at most, and grows no further. The
 *  cache shrinks first, because the allocator may hold the old and the new buffer together. */
static int reserve(kv_batch *b, kvi_buf *buf, size_t more, size_t most)
{
    size_t growth = buf->cap <= WARM_MAX ? buf->cap : buf->cap / 8, cap;
    uint8_t *data;

    if (more <= buf->cap - buf->len)
        return KV_OK;
    cap = kvi_max_size(buf->len + more, kvi_min_size(buf->cap + growth, most));
    kvi_budget_make_space(&b->object.store->budget, cap);
    data = kvi_mem_resize(buf->mem, buf->data, cap);
    if (!data)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a batch", cap);
    buf->data = data;
    buf->cap = cap;
    settle(b);
    return KV_OK;
}

static void free_buffers(kv_batch *b)
{
    kvi_buf_deinit(&b->bytes);
    kvi_buf_deinit(&b->entries);
    kvi_buf_deinit(&b->ops);
    settle(b);
}

static kvi_api_space_use *use_at(const kv_batch *b, size_t offset)
{
    return *(kvi_api_space_use **)(void *)(b->uses.data + offset);
}

/** Keeps the selected keyspace in use until the batch is empty, if an entry may belong to it. */
static int keep_use(kv_batch *b)
{
    kvi_api_space_use *use = b->space.use;
    int err;

    if (!use || count_of(b) == 0)
        return KV_OK;
    for (size_t at = 0; at < b->uses.len; at += sizeof(void *))
        if (use_at(b, at) == use)
            return KV_OK;
    err = kvi_buf_append(&b->uses, (const void *)&use, sizeof(void *));
    if (!err)
        kvi_api_space_use_ref(use);
    return err;
}

static void release_uses(kv_batch *b)
{
    for (size_t at = 0; at < b->uses.len; at += sizeof(void *))
        kvi_api_space_use_unref(use_at(b, at));
    kvi_buf_clear(&b->uses);
}

static void empty(kv_batch *b)
{
    release_uses(b);
    kvi_buf_clear(&b->bytes);
    kvi_buf_clear(&b->entries);
    if (b->charged > WARM_MAX)
        free_buffers(b);
    b->user_bytes = b->puts = b->deletes = 0;
    b->ranges = 0;
}

static int check_batch(const kv_batch *b)
{
    int err = kvi_api_check_not_null(b, "batch");

    if (!err)
        err = kvi_api_check_store(b->object.store);
    return err ? err : kvi_api_object_check_idle(&b->object);
}

int kv_batch_use(kv_batch *batch, kv *space)
{
    int err = check_batch(batch);

    if (!err)
        err = kvi_api_check_not_null(space, "space");
    if (err)
        return err;
    if (space->store != batch->object.store)
        return kvi_error_set(KV_EINVAL, "space belongs to another store than the batch");
    err = keep_use(batch);
    if (err)
        return err;
    kvi_api_space_use_ref(space->use);
    kvi_api_space_use_unref(batch->space.use);
    batch->space = *space;
    return KV_OK;
}

static int add_bytes(kv_batch *b, const entry *e, kvi_slice user_key, kvi_slice value)
{
    int err = kvi_buf_append(&b->bytes, b->space.prefix, b->space.prefix_len);

    if (!err)
        err = kvi_buf_append(&b->bytes, user_key.data, user_key.len);
    if (!err)
        err = kvi_buf_append(&b->bytes, value.data, value.len);
    if (!err)
        err = kvi_buf_append(&b->entries, e, sizeof *e);
    return err;
}

/** Checks that user_key has the same hash tag as the first key: in a placed store, all keys of a
 *  batch have the same replicas. */
static int check_part(const kv_batch *b, kvi_slice user_key)
{
    const kvi_api_store *s = b->object.store;
    const entry *first = (const entry *)(const void *)b->entries.data;
    kvi_slice first_key, key_shown = {user_key.data, kvi_min_size(user_key.len, 64)};

    if (!s->placed || count_of(b) == 0)
        return KV_OK;
    first_key = kvi_slice_of(b->bytes.data + first->key_at, first->key_len);
    if (kvi_slice_cmp(s->layout->hash_tag(first_key), s->layout->hash_tag(user_key)) == 0)
        return KV_OK;
    return kvi_error_set(KV_EINVAL,
                         "key \"%.*s\" has another hash tag than the batch's first key, \"%.*s\": "
                         "keys with different hash tags may be on different nodes",
                         (int)key_shown.len, (const char *)key_shown.data,
                         (int)kvi_min_size(first_key.len, 64), (const char *)first_key.data);
}

static int mixed_error(void)
{
    return kvi_error_set(KV_ENOTSUP, "a range delete in a cluster is not atomic, so it must be the "
                                     "only operation of its batch");
}

static int add(kv_batch *b, enum kvi_kind kind, kvi_slice user_key, kvi_slice value,
               uint64_t ttl_ms)
{
    entry e = {kind,      b->space.space, b->bytes.len, b->space.prefix_len + user_key.len,
               value.len, ttl_ms};
    size_t bytes = e.key_len + e.value_len;
    int err = b->object.store->placed && b->ranges > 0 ? mixed_error() : check_part(b, user_key);

    if (err)
        return err;
    if (bytes > b->object.store->batch_max || b->bytes.len > b->object.store->batch_max - bytes ||
        count_of(b) == UINT32_MAX)
        return kvi_error_set(KV_ETOOBIG,
                             "the batch has %zu bytes, and %zu more would exceed the limit of %zu",
                             b->bytes.len, bytes, b->object.store->batch_max);
    err = reserve(b, &b->bytes, bytes, b->object.store->batch_max);
    if (!err)
        err = reserve(b, &b->entries, sizeof e, SIZE_MAX);
    if (!err)
        err = add_bytes(b, &e, user_key, value);
    if (err) {
        b->bytes.len = e.key_at;
        return err;
    }
    b->user_bytes += (uint64_t)user_key.len + value.len;
    return KV_OK;
}

/** Returns the time to live to store in the entry. In a placed store the coordinator applies the
 *  space's default. */
static uint64_t ttl_of(const kv_batch *b, const kv_op *op)
{
    if (b->object.store->placed)
        return op ? op->ttl_ms : 0;
    return kvi_api_ttl(&b->space, op);
}

int kv_batch_put(kv_batch *batch, const void *key, size_t key_len, const void *value,
                 size_t value_len, const kv_op *op)
{
    kvi_slice user_key = kvi_slice_of(key, key_len), v = kvi_slice_of(value, value_len);
    int err = check_batch(batch);
    kv_op own;

    op = KVI_CURRENT_STRUCT(op, &own);
    if (!err)
        err = kvi_api_check_key(user_key);
    if (!err)
        err = kvi_api_check_value(batch->object.store, v);
    if (!err)
        err = kvi_api_check_op(&batch->space, op, KVI_API_OP_TTL);
    if (!err)
        err = add(batch, KVI_KIND_PUT, user_key, v, ttl_of(batch, op));
    if (!err)
        batch->puts++;
    return err;
}

int kv_batch_delete(kv_batch *batch, const void *key, size_t key_len)
{
    kvi_slice user_key = kvi_slice_of(key, key_len);
    int err = check_batch(batch);

    if (!err)
        err = kvi_api_check_key(user_key);
    if (!err)
        err = add(batch, KVI_KIND_DELETE, user_key, kvi_slice_of(NULL, 0), 0);
    if (!err)
        batch->deletes++;
    return err;
}

/** Adds a range delete. Its entry holds the physical bounds, with `to` in the place of the
 *  value. */
static int add_range(kv_batch *b, const kvi_lsm_bounds *bounds)
{
    size_t prefix_len = b->space.prefix_len;
    kvi_slice from = {kvi_slice_bytes(bounds->from) + prefix_len, bounds->from.len - prefix_len};
    int err;

    if (kvi_slice_eq(bounds->from, bounds->to))
        return KV_OK;
    if (b->ranges == KV_BATCH_RANGES_MAX)
        return kvi_error_set(KV_ETOOBIG, "the batch deletes %u ranges already, which is the limit",
                             KV_BATCH_RANGES_MAX);
    err = add(b, KVI_KIND_DELETE_RANGE, from, bounds->to, 0);
    b->ranges += err == KV_OK;
    return err;
}

static int add_placed_range(kv_batch *b, const kv_range *range)
{
    int err = count_of(b) > 0 ? mixed_error()
                              : add(b, KVI_KIND_DELETE_RANGE, range->prefix, range->from, 0);

    if (!err && (err = add(b, KVI_KIND_DELETE_RANGE, range->prefix, range->to, 0)) != KV_OK)
        empty(b);
    b->ranges += err == KV_OK;
    return err;
}

/** Returns the range that the batch of a placed store deletes (4). */
static kvi_api_tag_range placed_range(const kv_batch *b)
{
    const entry *e = (const entry *)(const void *)b->entries.data;
    const uint8_t *at = b->bytes.data + e->key_len;

    return (kvi_api_tag_range){.space = e->space,
                               .prefix = {b->bytes.data, e->key_len},
                               .from = {at, e[0].value_len},
                               .to = {at + e[1].key_at, e[1].value_len}};
}

int kv_batch_delete_range(kv_batch *batch, const kv_range *range)
{
    kvi_api_bounds b;
    int err = check_batch(batch);
    kv_range own;

    range = KVI_CURRENT_STRUCT(range, &own);
    if (!err)
        err = kvi_api_check_delete_range(batch->object.store, range);
    if (!err && batch->object.store->placed) {
        err = add_placed_range(batch, range);
    } else if (!err && (err = kvi_api_bounds_init(&b, &batch->space, range)) == KV_OK) {
        err = add_range(batch, &b.physical);
        kvi_api_bounds_deinit(&b, &batch->space);
    }
    if (!err)
        batch->deletes++;
    return err;
}

/** Converts the entries to the operations of w. */
static int make_ops(kv_batch *b, kvi_lsm_write *w)
{
    const entry *entries = (const entry *)(const void *)b->entries.data;
    int64_t now_ms = kvi_os_wall_ms(b->object.store->env.clock);
    kvi_lsm_op *ops;
    int err;

    kvi_buf_clear(&b->ops);
    err = reserve(b, &b->ops, count_of(b) * sizeof *ops, SIZE_MAX);
    if (err)
        return err;
    w->ops = ops = (kvi_lsm_op *)(void *)b->ops.data;
    w->count = (uint32_t)count_of(b);
    for (size_t i = 0; i < count_of(b); i++) {
        const entry *e = &entries[i];
        const uint8_t *key = b->bytes.data + e->key_at;

        ops[i] = (kvi_lsm_op){e->kind, {key, e->key_len}, {key + e->key_len, e->value_len}, 0};
        if (e->ttl_ms > 0)
            kvi_api_set_expiry(&ops[i], e->ttl_ms, now_ms);
    }
    return KV_OK;
}

/** Encodes the entries for the coordinator. */
static int make_wire_ops(kv_batch *b, kvi_wire_items *out)
{
    const entry *entries = (const entry *)(const void *)b->entries.data;
    int err = KV_OK;

    kvi_buf_clear(&b->ops);
    for (size_t i = 0; i < count_of(b) && !err; i++) {
        const entry *e = &entries[i];
        const uint8_t *key = b->bytes.data + e->key_at;
        kvi_wire_op op = {e->kind == KVI_KIND_DELETE ? KVI_WIRE_DELETE : KVI_WIRE_PUT,
                          e->space,
                          e->ttl_ms,
                          {key, e->key_len},
                          {key + e->key_len, e->value_len}};

        err = b->object.store->layout->batch_encode(&b->ops, &op);
    }
    settle(b);
    *out = (kvi_wire_items){(uint32_t)count_of(b), kvi_buf_slice(&b->ops)};
    return err;
}

static int commit_placed(kv_batch *b, const kv_op *op, kv_result *result)
{
    kvi_wire_items items;
    int err;

    if (b->ranges > 0)
        return b->object.store->layout->delete_range(&b->space, placed_range(b), op, result);
    err = make_wire_ops(b, &items);
    return err ? err : b->object.store->layout->batch_commit(&b->space, items, op, result);
}

static int commit_ordered(kv_batch *b, const kv_op *op, kv_result *result)
{
    uint8_t durability = kvi_api_durability(b->object.store, op);
    kvi_lsm_write w = {.synced = durability == KV_DISK};
    int err = make_ops(b, &w);

    if (!err)
        err = kvi_api_write(b->object.store, &w);
    if (!err && durability == KV_DISK)
        err = kvi_api_sync(b->object.store, w.last_seq);
    if (!err && result)
        result->durability = durability;
    return err;
}

/** Counts the commit of a batch with entries, and empties the batch if it has succeeded. */
static void end_commit(kv_batch *b, uint64_t begin, int err)
{
    kvi_api_store *s = b->object.store;

    kvi_api_latency_end(s, KVI_API_TIME_BATCH, begin, err);
    if (err)
        return;
    kvi_api_count(&s->counters, KVI_API_BATCHES, 1);
    kvi_api_count(&s->counters, KVI_API_PUTS, b->puts);
    kvi_api_count(&s->counters, KVI_API_DELETES, b->deletes);
    kvi_api_count(&s->counters, KVI_API_USER_BYTES, b->user_bytes);
    empty(b);
}

/** Commits a batch with at least one entry. result has been cleared. */
static int commit(kv_batch *b, const kv_op *op, kv_result *result)
{
    kvi_api_store *s = b->object.store;
    uint64_t begin = kvi_api_latency_begin(s, kvi_api_own_shard(&s->counters), KVI_API_TIME_BATCH);
    int err = s->placed ? commit_placed(b, op, result) : commit_ordered(b, op, result);

    end_commit(b, begin, err);
    return err;
}

static int commit_current(kv_batch *batch, const kv_op *op, kv_result *result)
{
    int err = kvi_api_result_check(result);

    if (err)
        return err;
    err = check_batch(batch);
    if (!err)
        err = kvi_api_check_not_in_callback(batch->object.store);
    if (!err)
        err = kvi_api_check_writable(batch->object.store);
    if (!err)
        err = kvi_api_check_op(&batch->space, op, KVI_API_OP_OF_BATCH);
    kvi_api_result_clear(result);
    if (err)
        return err;
    kvi_api_follow_begun(batch->object.store, KVI_API_WRITES);
    if (count_of(batch) > 0)
        return commit(batch, op, result);
    if (result)
        result->durability = kvi_api_durability(batch->object.store, op);
    return KV_OK;
}

int kv_batch_commit(kv_batch *batch, const kv_op *op, kv_result *result)
{
    kv_result own_result, *r = kvi_api_result_current(result, &own_result);
    kv_op own_op;
    int err;

    kvi_os_cancel_point();
    err = commit_current(batch, KVI_CURRENT_STRUCT(op, &own_op), r);
    kvi_struct_copy_out(result, r);
    return err;
}

/* --- as an object of submitted requests --------------------------------------------------- */

static int batch_prepare(kvi_api_submitted *call)
{
    kv_batch *b = (void *)kvi_api_object_of(call);
    kvi_wire_items items;
    int err;

    kvi_api_object_call_of(call)->batch_bytes = b->bytes.len + b->entries.len;
    if (!b->object.store->placed)
        return KV_OK;
    if (b->ranges > 0) {
        b->object.store->layout->delete_range_prepare(call, placed_range(b));
        return KV_OK;
    }
    err = make_wire_ops(b, &items);
    if (!err)
        b->object.store->layout->batch_prepare(call, items);
    return err;
}

static int batch_run(kvi_api_submitted *call, kvi_api_deferred_write *later)
{
    kv_batch *b = (void *)kvi_api_object_of(call);
    kvi_lsm_write *w = &later->write;
    int err;

    if (count_of(b) == 0)
        return KV_OK;
    err = make_ops(b, w);
    if (!err)
        err = kvi_api_try_write(b->object.store, later);
    if (!err && kvi_api_durability(b->object.store, &call->op) == KV_DISK)
        call->ordered.sync_seq = w->last_seq;
    return err;
}

static void batch_list_writes(const kvi_api_object *o, kvi_api_write_filter *f)
{
    const kv_batch *b = (const void *)o;
    const entry *e = (const entry *)(const void *)b->entries.data;

    if (count_of(b) > KVI_API_WRITE_FILTER_KEYS_MAX) {
        kvi_api_write_filter_add_range(f, kvi_slice_of("", 0), kvi_slice_of("", 0));
        return;
    }
    for (size_t i = 0; i < count_of(b); i++) {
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
    kv_result *result = &kvi_api_object_call_of(call)->result;

    if (b->object.store->placed && count_of(b) > 0)
        b->object.store->layout->fill_acks(&call->placed.request, result);
    else if (!err)
        result->durability = kvi_api_durability(b->object.store, &call->op);
    if (count_of(b) > 0)
        end_commit(b, call->begin, err);
}

static void batch_deinit(kvi_api_object *o)
{
    kv_batch *b = (void *)o;

    release_uses(b);
    kvi_buf_deinit(&b->uses);
    kvi_api_space_use_unref(b->space.use);
    free_buffers(b);
}

int kv_batch_new(kv *db, kv_batch **out)
{
    static const kvi_api_object_ops ops = {
        .name = "batch",
        .prepare = batch_prepare,
        .run = batch_run,
        .list_writes = batch_list_writes,
        .end = batch_end,
        .deinit = batch_deinit,
    };
    const kvi_mem *mem;
    kv_batch *b;
    void *block;
    int err = kvi_api_check_handle(db);

    if (!err)
        err = kvi_api_check_not_null(out, "out");
    if (!err)
        err = kvi_api_object_new(db->store, &ops, KVI_API_LIVE_BATCHES, sizeof *b, &block);
    if (err)
        return err;
    mem = db->store->env.mem;
    *out = b = block;
    b->space = *db;
    kvi_buf_init(&b->bytes, mem);
    kvi_buf_init(&b->entries, mem);
    kvi_buf_init(&b->ops, mem);
    kvi_buf_init(&b->uses, mem);
    kvi_api_space_use_ref(db->use);
    return KV_OK;
}

void kv_batch_free(kv_batch *batch)
{
    kvi_api_object_release((void *)batch, KVI_API_LIVE_BATCHES);
}
