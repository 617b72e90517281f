/*
 * The filter of submitted writes; see the header for the contract.
 */
#include "api/write_filter.h"

#include "system/base/hash.h"

#define PROBES     3u
#define PREFIX_MAX 63u /* longest prefix, in bytes; prefix_lens has a bit for each length */

static uint16_t *slot_of(const kvi_api_write_filter *f, uint64_t hash)
{
    return &f->slots[hash & ((1u << f->bits) - 1)];
}

void kvi_api_write_filter_add(kvi_api_write_filter *f, kvi_slice key)
{
    uint64_t hash = kvi_hash64(key.data, key.len, 0);

    for (unsigned i = 0; i < PROBES; i++, hash >>= f->bits)
        *slot_of(f, hash) = (uint16_t)f->ticket;
}

void kvi_api_write_filter_add_range(kvi_api_write_filter *f, kvi_slice from, kvi_slice to)
{
    size_t len = 0, most = kvi_min_size(kvi_min_size(from.len, to.len), PREFIX_MAX);

    while (len < most && kvi_slice_bytes(from)[len] == kvi_slice_bytes(to)[len])
        len++;
    kvi_api_write_filter_add(f, kvi_slice_of(from.data, len));
    f->prefix_lens |= UINT64_C(1) << len;
    f->range_ticket = f->ticket;
}

static uint64_t find_exactly(const kvi_api_write_filter *f, const void *key, size_t len)
{
    uint64_t hash = kvi_hash64(key, len, 0), age = 0;

    for (unsigned i = 0; i < PROBES; i++, hash >>= f->bits)
        age = kvi_max_u64(age, (uint16_t)(f->ticket - *slot_of(f, hash)));
    return f->ticket - age;
}

uint64_t kvi_api_write_filter_find(kvi_api_write_filter *f, kvi_slice key, uint64_t ran)
{
    uint64_t last = find_exactly(f, key.data, key.len);

    if (f->range_ticket <= ran)
        f->prefix_lens = 0;
    for (size_t len = 0; len <= kvi_min_size(key.len, PREFIX_MAX) && f->prefix_lens >> len; len++)
        if (f->prefix_lens >> len & 1)
            last = kvi_max_u64(last, find_exactly(f, key.data, len));
    return last;
}
