/*
 * The recent writes of a sequencer; see the header for the contract.
 */
#include "cluster/commits/recent.h"

void kvi_recent_init(kvi_recent_writes *r, const kvi_mem *mem, kvi_budget *budget, size_t bytes)
{
    kvi_key_pool_init(&r->pool, mem, budget, bytes);
    kvi_recent_clear(r, 0);
}

void kvi_recent_deinit(kvi_recent_writes *r)
{
    kvi_key_pool_deinit(&r->pool);
}

void kvi_recent_clear(kvi_recent_writes *r, uint64_t since)
{
    kvi_key_pool_clear(&r->pool);
    kvi_key_map_init(&r->keys, &r->pool);
    r->range_count = 0;
    r->since = since;
    r->full = false;
}

static bool add_range(kvi_recent_writes *r, const kvi_commit_op *op, uint64_t offset)
{
    size_t len = op->key.len + op->value.len;
    uint8_t *bytes;

    if (r->range_count == KVI_RECENT_RANGES_MAX || kvi_key_pool_take(&r->pool, len, len, &bytes))
        return false;
    r->ranges[r->range_count++] = (struct kvi_recent_range){
        {memcpy(bytes, op->key.data, op->key.len), op->key.len},
        {memcpy(bytes + op->key.len, op->value.data, op->value.len), op->value.len},
        offset};
    return true;
}

void kvi_recent_add(kvi_recent_writes *r, const kvi_commit_op *op, uint64_t offset)
{
    const kvi_slice expiry = {&op->number, op->kind == KVI_OP_PUT ? sizeof op->number : 0};

    if (r->full || r->pool.taken > r->pool.limit)
        r->full = true;
    else if (op->kind == KVI_OP_DELETE_RANGE)
        r->full = !add_range(r, op, offset);
    else
        r->full = kvi_key_map_put(&r->keys, op->key, expiry, (int64_t)offset) != KV_OK;
}

static uint64_t last_range_delete(const kvi_recent_writes *r, kvi_slice key)
{
    for (unsigned i = r->range_count; i-- > 0;)
        if (kvi_slice_cmp(r->ranges[i].from, key) <= 0 && kvi_slice_cmp(key, r->ranges[i].to) < 0)
            return r->ranges[i].offset;
    return 0;
}

uint64_t kvi_recent_last_write(const kvi_recent_writes *r, kvi_slice key)
{
    const kvi_key_node *n = kvi_key_map_find(&r->keys, key);

    return kvi_max_u64(n ? (uint64_t)n->note : 0, last_range_delete(r, key));
}

static bool has_value(const kvi_recent_writes *r, const kvi_key_node *n, int64_t now_ms)
{
    int64_t expires_ms;

    if (n->value.len == 0 || last_range_delete(r, n->key) > (uint64_t)n->note)
        return false;
    memcpy(&expires_ms, n->value.data, sizeof expires_ms);
    return expires_ms == 0 || expires_ms > now_ms;
}

enum kvi_recent_found kvi_recent_find_change(const kvi_recent_writes *r, kvi_slice from,
                                             kvi_slice to, uint64_t offset, int64_t now_ms,
                                             kvi_slice *key)
{
    enum kvi_recent_found found = KVI_RECENT_UNCHANGED;

    for (const kvi_key_node *n = kvi_key_map_from(&r->keys, from);
         n && kvi_slice_cmp(n->key, to) < 0; n = kvi_key_node_next(n)) {
        if ((uint64_t)n->note < offset)
            continue;
        *key = n->key;
        if (has_value(r, n, now_ms))
            return KVI_RECENT_CHANGED;
        found = KVI_RECENT_DELETED;
    }
    for (unsigned i = r->range_count; i-- > 0 && r->ranges[i].offset >= offset && !found;) {
        if (kvi_slice_cmp(r->ranges[i].from, to) >= 0 || kvi_slice_cmp(from, r->ranges[i].to) >= 0)
            continue;
        *key = kvi_slice_cmp(from, r->ranges[i].from) > 0 ? from : r->ranges[i].from;
        found = KVI_RECENT_DELETED;
    }
    return found;
}
