/*
 * Parses the uncompressed payload of a data or index block (table_format.h), for searches and
 * iteration. Inline, because reads spend most of their time here. No side effects.
 *
 * All lengths are checked, so malformed input cannot cause an out-of-bounds read. The order of
 * entries is not checked.
 */
#ifndef KVI_SSTABLE_BLOCK_ENTRY_H
#define KVI_SSTABLE_BLOCK_ENTRY_H

#include "engine/sstable/table_format.h"
#include "system/base/bytes.h"
#include "system/base/slice.h"

#define KVI_SST_PAYLOAD_HEAD 8u /* bytes of the entry count and the prefix length */
#define KVI_SST_SLOT_LEN     8u
#define KVI_SST_ENTRY_MIN    9u /* bytes of the shortest entry: a one-byte varint and the tag */

/** A parsed payload header. Borrows the payload. */
typedef struct kvi_sst_layout {
    const uint8_t *base;
    uint32_t len, count;
    uint32_t skip; /* length of the prefix that all keys share */
} kvi_sst_layout;

/** Key and value point into the payload. The value directly follows the key. */
typedef struct kvi_sst_entry {
    kvi_slice key, value;
    uint64_t tag;
} kvi_sst_entry;

/** Parses the header. Returns false if it is malformed. */
static inline bool kvi_sst_layout_open(kvi_slice raw, kvi_sst_layout *out)
{
    const uint8_t *base = raw.data;
    uint32_t count, skip;

    if (raw.len < KVI_SST_PAYLOAD_HEAD || raw.len > KVI_SST_BLOCK_MAX)
        return false;
    count = kvi_get_u32(base);
    skip = kvi_get_u32(base + sizeof count);
    if (count > (raw.len - KVI_SST_PAYLOAD_HEAD) / (KVI_SST_SLOT_LEN + KVI_SST_ENTRY_MIN) ||
        skip > raw.len)
        return false;
    out->base = base;
    out->len = (uint32_t)raw.len;
    out->count = count;
    out->skip = skip;
    return true;
}

static inline uint64_t kvi_sst_layout_slot(const kvi_sst_layout *l, uint32_t i)
{
    return kvi_get_u64(l->base + KVI_SST_PAYLOAD_HEAD + (size_t)i * KVI_SST_SLOT_LEN);
}

/** Returns the kvi_sst_head() of entry i < count. */
static inline uint32_t kvi_sst_layout_head(const kvi_sst_layout *l, uint32_t i)
{
    return (uint32_t)(kvi_sst_layout_slot(l, i) >> 32);
}

/** Reads entry i < count. Returns false if it is malformed. */
static inline bool kvi_sst_layout_entry(const kvi_sst_layout *l, uint32_t i, kvi_sst_entry *e)
{
    uint32_t at = (uint32_t)kvi_sst_layout_slot(l, i);
    uint32_t end = i + 1 < l->count ? (uint32_t)kvi_sst_layout_slot(l, i + 1) : l->len;
    const uint8_t *p, *stop;
    uint32_t key_len;

    if (at < KVI_SST_PAYLOAD_HEAD || end > l->len || end < at || end - at < KVI_SST_ENTRY_MIN)
        return false;
    p = l->base + at;
    stop = l->base + end;
    if (KVI_LIKELY(*p < 0x80)) {
        key_len = *p++;
    } else {
        p = kvi_get_varint32(p, stop, &key_len);
        if (!p || (size_t)(stop - p) < sizeof e->tag)
            return false;
    }
    e->tag = kvi_get_u64(p);
    p += sizeof e->tag;
    if (key_len > (size_t)(stop - p))
        return false;
    e->key = kvi_slice_of(p, key_len);
    e->value = kvi_slice_of(p + key_len, (size_t)(stop - p) - key_len);
    return true;
}

/** Returns the key's head: the four bytes that follow its first `skip` bytes, as a big-endian
 *  number, padded with zeros. Of two keys with the same first `skip` bytes, the smaller never has
 *  the greater head. */
static inline uint32_t kvi_sst_head(kvi_slice key, size_t skip)
{
    const uint8_t *p = key.data;
    uint32_t head = 0;

    if (KVI_LIKELY(key.len >= skip + sizeof head))
        return kvi_get_be32(p + skip);
    for (size_t i = skip; i < key.len; i++)
        head |= (uint32_t)p[i] << (24 - 8 * (i - skip));
    return head;
}

/** Returns the length of the common prefix of a and b, up to n. */
static inline size_t kvi_sst_common_prefix(const uint8_t *a, const uint8_t *b, size_t n)
{
    size_t i = 0;

    for (uint64_t x, y; n - i >= sizeof x; i += sizeof x) {
        memcpy(&x, a + i, sizeof x);
        memcpy(&y, b + i, sizeof y);
        if (x != y)
            break;
    }
    while (i < n && a[i] == b[i])
        i++;
    return i;
}

#endif
