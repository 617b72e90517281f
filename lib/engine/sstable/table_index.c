/*
 * The index of an open table; see the header for the contract.
 */
#include "engine/sstable/table_index.h"

#include <string.h>

#include "engine/sstable/tag.h"
#include "system/base/check.h"
#include "system/base/error.h"

bool kvi_sst_index_value(kvi_slice value, uint64_t data_end, kvi_sst_handle *out)
{
    const uint8_t *p = value.data;
    const uint8_t *end = p + value.len;
    kvi_sst_handle at;

    p = kvi_get_varint64(p, end, &at.offset);
    if (p)
        p = kvi_get_varint64(p, end, &at.len);
    if (!p || p != end || at.offset > data_end || at.len > data_end - at.offset ||
        at.len < KVI_SST_TRAILER_LEN)
        return false;
    *out = at;
    return true;
}

/* Returns the eight bytes of key after the first `skip` as a big-endian number, padded with zeros.
 * Of two keys with the same first `skip` bytes, the smaller key never gives the greater number. */
static uint64_t head_of(kvi_slice key, size_t skip)
{
    const uint8_t *p = key.data;
    uint64_t head = 0;

    if (key.len >= skip + sizeof head)
        return kvi_get_be64(p + skip);
    for (size_t i = skip; i < key.len; i++)
        head |= (uint64_t)p[i] << (56 - 8 * (i - skip));
    return head;
}

/* --- building ----------------------------------------------------------------------------- */

/* Returns key i of the index, and its tag. */
static kvi_slice key_at(const kvi_sst_index *x, uint32_t i, uint64_t *tag)
{
    kvi_sst_entry e;
    bool whole = kvi_sst_layout_entry(&x->layout, i, &e);

    KVI_ASSERT(whole);
    *tag = e.tag;
    return e.key;
}

/* Adds index entry i. Returns false if it is malformed. */
static bool take_entry(kvi_sst_index *x, uint32_t i, uint64_t data_end)
{
    kvi_sst_handle block;
    kvi_sst_entry e;
    kvi_slice before;
    uint64_t tag;

    if (!kvi_sst_layout_entry(&x->layout, i, &e) ||
        !kvi_sst_index_value(e.value, data_end, &block) || block.offset != x->places[i].offset)
        return false;
    x->places[i + 1].offset = block.offset + block.len;
    x->incomplete = x->incomplete || block.len == KVI_SST_LOST_LEN;
    atomic_init(&x->places[i].slot.block, NULL);
    if (i == 0)
        return true;
    before = key_at(x, i - 1, &tag);
    return kvi_entry_cmp(before, tag, e.key, e.tag) < 0;
}

static bool take_entries(kvi_sst_index *x, uint64_t data_end)
{
    x->places[0].offset = 0;
    for (uint32_t i = 0; i < x->count; i++)
        if (!take_entry(x, i, data_end))
            return false;
    return x->places[x->count].offset == data_end;
}

/* Returns the index of the first key that must have the keys' common prefix. If there are more than
 * two keys, key 0 need not have it. */
static uint32_t first_with_prefix(const kvi_sst_index *x)
{
    return x->count > 2 ? 1 : 0;
}

/* Stores each key's head: its eight bytes after the common prefix. Keys are sorted, so a common
 * prefix of two keys is common to all keys between them. If the first key lacks the prefix, it
 * sorts before all keys that have the prefix, so it gets the least head. */
static void fill_heads(kvi_sst_index *x)
{
    uint64_t tag;
    kvi_slice first = key_at(x, first_with_prefix(x), &tag);
    kvi_slice last = key_at(x, x->count - 1, &tag);

    x->skip =
        (uint32_t)kvi_sst_common_prefix(first.data, last.data, kvi_min_size(first.len, last.len));
    x->prefix = first.data;
    for (uint32_t i = 0; i < x->count; i++) {
        kvi_slice key = key_at(x, i, &tag);
        bool has_prefix = i > 0 || (key.len >= x->skip &&
                                    kvi_sst_common_prefix(key.data, x->prefix, x->skip) == x->skip);

        x->heads[i] = has_prefix ? head_of(key, x->skip) : 0;
        KVI_ASSERT(i == 0 || x->heads[i - 1] <= x->heads[i]);
    }
}

int kvi_sst_index_init(kvi_sst_index *x, const kvi_sst_env *ctx, kvi_slice raw, uint64_t data_end)
{
    kvi_sst_index index = {0};

    if (!kvi_sst_layout_open(raw, &index.layout) || index.layout.count == 0)
        return KV_ECORRUPT;
    index.count = index.layout.count;
    index.bytes = (index.count + 1) * sizeof *index.places + index.count * sizeof *index.heads;
    index.places = kvi_mem_alloc(ctx->mem, index.bytes);
    if (!index.places)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a table's index",
                             index.bytes);
    index.heads = (uint64_t *)(void *)(index.places + index.count + 1);
    if (!take_entries(&index, data_end)) {
        kvi_mem_free(ctx->mem, index.places);
        return KV_ECORRUPT;
    }
    fill_heads(&index);
    kvi_budget_charge(ctx->budget, KVI_BUDGET_TABLE, index.bytes);
    *x = index;
    return KV_OK;
}

void kvi_sst_index_deinit(kvi_sst_index *x, const kvi_sst_env *ctx)
{
    kvi_budget_release(ctx->budget, KVI_BUDGET_TABLE, x->bytes);
    kvi_mem_free(ctx->mem, x->places);
    *x = (kvi_sst_index){0};
}

/* --- searching ---------------------------------------------------------------------------- */

/* Searches x->heads (eight bytes of each key, as a number) from index `from` on. Returns the index
 * of the first one that is >= head. */
static uint32_t first_head(const kvi_sst_index *x, uint32_t from, uint64_t head)
{
    const uint64_t *base = x->heads + from;
    uint32_t n = x->count - from;

    if (n == 0)
        return x->count;
    while (n > 1) { /* branch-free, because the branch would be unpredictable */
        uint32_t half = n / 2;

        base += base[half - 1] < head ? half : 0;
        n -= half;
    }
    return (uint32_t)(base - x->heads) + (*base < head);
}

/* Searches the entries [low, high), which have the same head (see head_of()) as `key`, for the
 * first one at or after (key, tag). Returns high if there is none. */
static uint32_t first_key(const kvi_sst_index *x, uint32_t low, uint32_t high, kvi_slice key,
                          uint64_t tag)
{
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        uint64_t middle_tag;
        kvi_slice middle_key = key_at(x, middle, &middle_tag);

        if (kvi_entry_cmp(middle_key, middle_tag, key, tag) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint32_t kvi_sst_index_search(const kvi_sst_index *x, kvi_slice key, uint64_t tag)
{
    size_t begin = kvi_min_size(x->skip, key.len);
    int order = begin > 0 ? memcmp(key.data, x->prefix, begin) : 0;
    uint64_t head;
    uint32_t low;

    KVI_ASSERT(x->count > 0);
    /* The key sorts before or after all index keys that have the shared prefix. */
    if (order != 0 || begin < x->skip)
        return order > 0 ? x->count : first_key(x, 0, first_with_prefix(x), key, tag);
    head = head_of(key, x->skip);
    low = first_head(x, 0, head);
    if (low == x->count || x->heads[low] != head)
        return low;
    return first_key(x, low, head < UINT64_MAX ? first_head(x, low, head + 1) : x->count, key, tag);
}
