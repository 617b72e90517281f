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
 *    empty.
 *
 * Used by one thread at a time, the caller's.
 */
#include "api/calls/delete_range.h"
#include "api/check.h"
#include "api/expiry.h"
#include "api/latency.h"
#include "api/placed.h"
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
    size_t key_at, key_len, value_len; /* offset in bytes; the value follows the key */
    uint64_t ttl_ms;                   /* 0: no expiry. Placed: as in kv_op.ttl_ms */
} entry;

struct kv_batch {
    kvi_api_store *store;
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

    if (now > b->charged) {
        kvi_budget_charge_reclaiming(&b->store->budget, KVI_BUDGET_WORK, now - b->charged);
        kvi_budget_lend(&b->store->budget, now - b->charged);
    } else if (now < b->charged) {
        kvi_budget_end_lend(&b->store->budget, b->charged - now);
        kvi_budget_release(&b->store->budget, KVI_BUDGET_WORK, b->charged - now);
    }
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
    kvi_budget_make_space(&b->store->budget, cap);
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

int kv_batch_new(kv *db, kv_batch **out)
{
    const kvi_mem *mem;
    kv_batch *b;
    int err = kvi_api_check_may_block(db);

    if (!err)
        err = kvi_api_check_not_null(out, "out");
    if (err)
        return err;
    mem = db->store->env.mem;
    b = kvi_mem_zalloc(mem, 1, sizeof *b);
    if (!b)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a batch", sizeof *b);
    b->store = db->store;
    b->space = *db;
    kvi_buf_init(&b->bytes, mem);
    kvi_buf_init(&b->entries, mem);
    kvi_buf_init(&b->ops, mem);
    kvi_buf_init(&b->uses, mem);
    kvi_api_space_use_ref(db->use);
    kvi_api_borrow(b->store, KVI_API_LIVE_BATCHES);
    *out = b;
    return KV_OK;
}

static int check_batch(const kv_batch *b)
{
    int err = kvi_api_check_not_null(b, "batch");

    return err ? err : kvi_api_check_store(b->store);
}

int kv_batch_use(kv_batch *batch, kv *space)
{
    int err = check_batch(batch);

    if (!err)
        err = kvi_api_check_not_null(space, "space");
    if (err)
        return err;
    if (space->store != batch->store)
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
    const entry *first = (const entry *)(const void *)b->entries.data;
    kvi_slice first_key, key_shown = {user_key.data, kvi_min_size(user_key.len, 64)};

    if (!b->store->placed || count_of(b) == 0)
        return KV_OK;
    first_key = kvi_slice_of(b->bytes.data + first->key_at, first->key_len);
    if (kvi_slice_cmp(kvi_ring_hash_tag(first_key), kvi_ring_hash_tag(user_key)) == 0)
        return KV_OK;
    return kvi_error_set(KV_EINVAL,
                         "key \"%.*s\" has another hash tag than the batch's first key, \"%.*s\": "
                         "keys with different hash tags may be on different nodes",
                         (int)key_shown.len, (const char *)key_shown.data,
                         (int)kvi_min_size(first_key.len, 64), (const char *)first_key.data);
}

static int add(kv_batch *b, enum kvi_kind kind, kvi_slice user_key, kvi_slice value,
               uint64_t ttl_ms)
{
    entry e = {kind,      b->space.space, b->bytes.len, b->space.prefix_len + user_key.len,
               value.len, ttl_ms};
    size_t bytes = e.key_len + e.value_len;
    int err = check_part(b, user_key);

    if (err)
        return err;
    if (bytes > b->store->batch_max || b->bytes.len > b->store->batch_max - bytes ||
        count_of(b) == UINT32_MAX)
        return kvi_error_set(KV_ETOOBIG,
                             "the batch has %zu bytes, and %zu more would exceed the limit of %zu",
                             b->bytes.len, bytes, b->store->batch_max);
    err = reserve(b, &b->bytes, bytes, b->store->batch_max);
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
    if (b->store->placed)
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
        err = kvi_api_check_value(batch->store, v);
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

int kv_batch_delete_range(kv_batch *batch, const kv_range *range)
{
    kvi_api_bounds b;
    int err = check_batch(batch);
    kv_range own;

    range = KVI_CURRENT_STRUCT(range, &own);
    if (!err)
        err = kvi_api_check_delete_range(batch->store, range);
    if (!err)
        err = kvi_api_bounds_init(&b, &batch->space, range);
    if (err)
        return err;
    err = add_range(batch, &b.physical);
    kvi_api_bounds_deinit(&b, &batch->space);
    if (err)
        return err;
    batch->deletes++;
    return KV_OK;
}

/** Converts the entries to operations of the engine. */
static int make_ops(kv_batch *b)
{
    const entry *entries = (const entry *)(const void *)b->entries.data;
    int64_t now_ms = kvi_os_wall_ms(b->store->env.clock);
    kvi_lsm_op *ops;
    int err;

    kvi_buf_clear(&b->ops);
    err = reserve(b, &b->ops, count_of(b) * sizeof *ops, SIZE_MAX);
    if (err)
        return err;
    ops = (kvi_lsm_op *)(void *)b->ops.data;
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
static int make_wire_ops(kv_batch *b)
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

        err = kvi_wire_ops_put(&b->ops, &op);
    }
    return err;
}

static int commit_placed(kv_batch *b, const kv_op *op, kv_result *result)
{
    kvi_wire_items items;
    int err = make_wire_ops(b);

    if (err)
        return err;
    items = (kvi_wire_items){(uint32_t)count_of(b), kvi_buf_slice(&b->ops)};
    return kvi_api_placed_batch(&b->space, items, op, result);
}

static int commit_ordered(kv_batch *b, const kv_op *op, kv_result *result)
{
    uint8_t durability = op && op->durability ? op->durability : b->store->durability;
    kvi_lsm_write w = {0};
    int err = make_ops(b);

    if (err)
        return err;
    w.ops = (const kvi_lsm_op *)(const void *)b->ops.data;
    w.count = (uint32_t)count_of(b);
    w.synced = durability == KV_DISK;
    err = kvi_api_write(b->store, &w);
    if (!err && durability == KV_DISK)
        err = kvi_api_sync(b->store, w.last_seq);
    if (!err && result)
        result->durability = durability;
    return err;
}

/** Commits a batch with at least one entry. result has been cleared. */
static int commit(kv_batch *b, const kv_op *op, kv_result *result)
{
    uint64_t begin =
        kvi_api_latency_begin(b->store, kvi_api_own_shard(&b->store->counters), KVI_API_TIME_BATCH);
    int err = b->store->placed ? commit_placed(b, op, result) : commit_ordered(b, op, result);

    settle(b); /* ops may have grown */
    kvi_api_latency_end(b->store, KVI_API_TIME_BATCH, begin, err);
    if (err)
        return err;
    kvi_api_count(&b->store->counters, KVI_API_BATCHES, 1);
    kvi_api_count(&b->store->counters, KVI_API_PUTS, b->puts);
    kvi_api_count(&b->store->counters, KVI_API_DELETES, b->deletes);
    kvi_api_count(&b->store->counters, KVI_API_USER_BYTES, b->user_bytes);
    empty(b);
    return KV_OK;
}

static int commit_today(kv_batch *batch, const kv_op *op, kv_result *result)
{
    int err = kvi_api_result_check(result);

    if (err)
        return err;
    err = check_batch(batch);
    if (!err)
        err = kvi_api_check_not_in_callback(batch->store);
    if (!err)
        err = kvi_api_check_writable(batch->store);
    if (!err)
        err = kvi_api_check_op(&batch->space, op, KVI_API_OP_OF_BATCH);
    kvi_api_result_clear(result);
    if (err)
        return err;
    if (count_of(batch) > 0)
        return commit(batch, op, result);
    if (result)
        result->durability = op && op->durability ? op->durability : batch->store->durability;
    return KV_OK;
}

int kv_batch_commit(kv_batch *batch, const kv_op *op, kv_result *result)
{
    kv_result own_result, *r = kvi_api_result_current(result, &own_result);
    kv_op own_op;
    int err;

    kvi_os_cancel_point();
    err = commit_today(batch, KVI_CURRENT_STRUCT(op, &own_op), r);
    kvi_struct_copy_out(result, r);
    return err;
}

void kv_batch_free(kv_batch *batch)
{
    kvi_api_store *s;

    if (!batch || kvi_os_forked(&batch->store->fork))
        return;
    s = batch->store;
    release_uses(batch);
    kvi_buf_deinit(&batch->uses);
    kvi_api_space_use_unref(batch->space.use);
    free_buffers(batch);
    kvi_mem_free(s->env.mem, batch);
    kvi_api_end_borrow(s, KVI_API_LIVE_BATCHES);
}
