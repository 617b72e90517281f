/*
 * The entries and the memory of a batch; see the header for the contract.
 */
#include "api/batch.h"

#include "api/latency.h"
#include "api/layout.h"
#include "api/space_use.h"
#include "system/base/error.h"

/** Capacity in bytes above which an empty batch frees its buffers. */
#define WARM_MAX ((size_t)512 << 10)

/* The maximum overhead of a commit in a KV_SERIALIZABLE cluster, in bytes: per entry, and per
 * batch. */
#define COMMIT_ENTRY_BYTES 42u
#define COMMIT_OTHER_BYTES ((size_t)192 << 10)

void kvi_api_batch_settle(kv_batch *b)
{
    size_t now = b->bytes.cap + b->entries.cap + b->ops.cap;

    kvi_budget_charge_lent(&b->object.store->budget, KVI_BUDGET_WORK, b->charged, now);
    b->charged = now;
}

/** Makes space for `more` bytes in a buffer of the batch. Spare capacity is added only up to a
 *  total size of `most` bytes. The block cache shrinks first, because the allocator may hold the
 *  old and the new buffer together. */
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
    kvi_api_batch_settle(b);
    return KV_OK;
}

int kvi_api_batch_reserve_ops(kv_batch *b, size_t bytes)
{
    kvi_buf_clear(&b->ops);
    return reserve(b, &b->ops, bytes, SIZE_MAX);
}

static void free_buffers(kv_batch *b)
{
    kvi_buf_deinit(&b->bytes);
    kvi_buf_deinit(&b->entries);
    kvi_buf_deinit(&b->ops);
    kvi_api_batch_settle(b);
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

    if (!use || kvi_api_batch_count(b) == 0)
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

void kvi_api_batch_empty(kv_batch *b)
{
    release_uses(b);
    kvi_buf_clear(&b->bytes);
    kvi_buf_clear(&b->entries);
    if (b->charged > WARM_MAX)
        free_buffers(b);
    b->user_bytes = b->puts = b->deletes = 0;
    b->ranges = 0;
}

int kvi_api_batch_select(kv_batch *b, const kv *space)
{
    int err = keep_use(b);

    if (err)
        return err;
    kvi_api_space_use_ref(space->use);
    kvi_api_space_use_unref(b->space.use);
    b->space = *space;
    return KV_OK;
}

static int add_bytes(kv_batch *b, const kvi_api_batch_entry *e, kvi_slice user_key, kvi_slice value)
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

/** Checks that another entry still fits into one commit of a KV_SERIALIZABLE cluster. So a program
 *  that fills a batch until an entry is refused can commit it, even if its entries are tiny. */
static int check_commit_size(const kv_batch *b, size_t bytes)
{
    size_t count = kvi_api_batch_count(b);
    size_t each = COMMIT_ENTRY_BYTES + (b->space.prefix_len ? 0 : KVI_API_PREFIX_MAX);

    if (b->bytes.len + bytes + (count + 1) * each + COMMIT_OTHER_BYTES <=
        kvi_commit_bytes_max(b->object.store->value_max))
        return KV_OK;
    return kvi_error_set(KV_ETOOBIG,
                         "the batch has %zu entries, and another would exceed the limit of one "
                         "commit; commit it in parts, or raise kv_options.memory",
                         count);
}

int kvi_api_batch_add(kv_batch *b, enum kvi_kind kind, kvi_slice user_key, kvi_slice value,
                      uint64_t ttl_ms)
{
    kvi_api_batch_entry e = {
        kind, b->space.space, b->bytes.len, b->space.prefix_len + user_key.len, value.len, ttl_ms};
    size_t bytes = e.key_len + e.value_len;
    int err;

    if (bytes > b->object.store->batch_max || b->bytes.len > b->object.store->batch_max - bytes ||
        kvi_api_batch_count(b) == UINT32_MAX)
        return kvi_error_set(KV_ETOOBIG,
                             "the batch has %zu bytes, and %zu more would exceed the limit of %zu; "
                             "commit it in parts, or raise kv_options.memory: a batch may take "
                             "1/8 of it, up to 512 MiB; in a store of kv_sim_open() the limit is "
                             "fixed",
                             b->bytes.len, bytes, b->object.store->batch_max);
    err = kvi_api_has_commit_log(b->object.store) ? check_commit_size(b, bytes) : KV_OK;
    if (!err)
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

int kvi_api_batch_check_ranges(const kv_batch *b)
{
    if (b->ranges < KV_BATCH_RANGES_MAX)
        return KV_OK;
    return kvi_error_set(KV_ETOOBIG,
                         "the batch deletes %u ranges already, which is the fixed limit",
                         KV_BATCH_RANGES_MAX);
}

void kvi_api_batch_end_commit(kv_batch *b, uint64_t begin, int err)
{
    kvi_api_store *s = b->object.store;

    kvi_api_latency_end(s, KVI_API_TIME_BATCH, begin, err);
    if (err)
        return;
    kvi_api_count(&s->counters, KVI_API_BATCHES, 1);
    kvi_api_count(&s->counters, KVI_API_PUTS, b->puts);
    kvi_api_count(&s->counters, KVI_API_DELETES, b->deletes);
    kvi_api_count(&s->counters, KVI_API_USER_BYTES, b->user_bytes);
    kvi_api_batch_empty(b);
}

void kvi_api_batch_deinit(kvi_api_object *o)
{
    kv_batch *b = (void *)o;

    release_uses(b);
    kvi_buf_deinit(&b->uses);
    kvi_api_space_use_unref(b->space.use);
    free_buffers(b);
}
