/*
 * Searches within a block; see the header for the contract.
 *
 * A binary search over the slots, which are plain numbers, comes first. Each slot has its key's
 * *head*: the four bytes after the block's common prefix. Then only entries with the same head as
 * the requested key are compared, usually one. So a search usually reads only the cache lines of
 * the slots and of that one entry.
 */
#include "engine/sstable/block_search.h"

/* Searches the block's slots from index `from` on. Returns the index of the first one that is not
 * less than `slot`. */
static uint32_t first_slot(const kvi_sst_layout *l, uint32_t from, uint64_t slot)
{
    uint32_t n = l->count - from;

    if (n == 0)
        return l->count;
    while (n > 1) { /* branch-free, because the branch would be unpredictable */
        uint32_t half = n / 2;

        from += kvi_sst_layout_slot(l, from + half - 1) < slot ? half : 0;
        n -= half;
    }
    return from + (kvi_sst_layout_slot(l, from) < slot);
}

/* Reads entry i into out. Sets *order to how it sorts relative to (key, tag), <0 if before, and
 * *alike to the length of the common prefix of both keys. */
static int compare_at(const kvi_sst_layout *l, uint32_t i, kvi_slice key, uint64_t tag,
                      kvi_sst_position *out, int *order, size_t *alike)
{
    kvi_sst_entry *e = &out->entry;
    const uint8_t *a, *b = key.data;
    size_t n;

    if (!kvi_sst_layout_entry(l, i, e))
        return KV_ECORRUPT;
    a = e->key.data;
    n = kvi_min_size(e->key.len, key.len);
    *alike = kvi_sst_common_prefix(a, b, n);
    if (*alike < n)
        *order = a[*alike] < b[*alike] ? -1 : 1;
    else if (e->key.len != key.len)
        *order = e->key.len < key.len ? -1 : 1;
    else
        *order = (e->tag < tag) - (e->tag > tag);
    out->at = i;
    out->same_key = *alike == key.len && *alike == e->key.len;
    return KV_OK;
}

/* Finds the first entry in [low, high) at or after (key, tag). If there is none, the result is the
 * entry at high. */
static int first_entry(const kvi_sst_layout *l, uint32_t low, uint32_t high, kvi_slice key,
                       uint64_t tag, kvi_sst_position *out)
{
    size_t alike;
    int order, err = KV_OK;

    while (!err && low < high) {
        uint32_t middle = low + (high - low) / 2;

        err = compare_at(l, middle, key, tag, out, &order, &alike);
        if (!err && order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    if (!err && low < l->count)
        return compare_at(l, low, key, tag, out, &order, &alike);
    out->at = l->count;
    return err;
}

int kvi_sst_layout_search(const kvi_sst_layout *l, kvi_slice key, uint64_t tag,
                          kvi_sst_position *out)
{
    uint32_t head, low, high;
    size_t alike;
    int order, err;

    out->at = l->count;
    if (l->count == 0)
        return KV_OK;
    if (key.len == 0)
        key.data = l->base; /* avoids pointer arithmetic on NULL */
    head = kvi_sst_head(key, l->skip);
    low = first_slot(l, 0, (uint64_t)head << 32);
    err = compare_at(l, low < l->count ? low : low - 1, key, tag, out, &order, &alike);
    if (err)
        return err;
    /* The key does not share the common prefix, so the key bytes in the slots (heads) cannot be
     * compared: the key sorts before or after all entries. */
    if (KVI_UNLIKELY(alike < l->skip))
        return first_entry(l, order < 0 ? l->count : 0, 0, key, tag, out);
    /* Entries in earlier slots have smaller heads (the key bytes stored in a slot). */
    if (KVI_LIKELY(order >= 0))
        return KV_OK;
    high = head < UINT32_MAX && low < l->count ? first_slot(l, low, ((uint64_t)head + 1) << 32)
                                               : l->count;
    return first_entry(l, low + 1, high, key, tag, out);
}

int kvi_sst_block_get(kvi_slice raw, kvi_slice key, uint64_t max_tag, bool *found, uint64_t *tag,
                      kvi_slice *value)
{
    kvi_sst_layout l;
    kvi_sst_position p;
    int err;

    if (!kvi_sst_layout_open(raw, &l))
        return KV_ECORRUPT;
    err = kvi_sst_layout_search(&l, key, max_tag, &p);
    if (err)
        return err;
    *found = p.at < l.count && p.same_key;
    if (*found) {
        *tag = p.entry.tag;
        *value = p.entry.value;
    }
    return KV_OK;
}
