/*
 * Data blocks in columns; see the header for the contract.
 */
#include "engine/sstable/block_columns.h"

#include <string.h>

#include "engine/sstable/block_entry.h"
#include "engine/sstable/tag.h"
#include "system/base/check.h"

enum { SHARED, REST_LEN, VALUE_LEN, SEQUENCE, REST, KIND, VALUE, COLUMNS };

/* Offsets in the header. It has the number of entries, the length of the prefix that all keys
 * share, and the lengths of all columns that precede the column KIND. */
enum { AT_SKIP = 2, AT_LENGTHS = 4, HEAD_LEN = AT_LENGTHS + 2 * KIND };

#define ENTRIES_MAX (KVI_SST_COLUMNS_MAX / (KVI_SST_SLOT_LEN + KVI_SST_ENTRY_MIN))
#define STEP        ((size_t)KVI_SST_COLUMNS_SLACK)

/* Returns whether the part of a key after the shared prefix is stored as its difference from the
 * previous key. Keys that end in a counter or a time then have equal differences, which compress
 * well. */
static inline bool is_difference(size_t shared, size_t rest, size_t previous_len)
{
    return rest <= KVI_SST_DIFFERENCE_MAX && shared + rest == previous_len;
}

/* --- encoding ----------------------------------------------------------------------------- */

static uint64_t sequence_step(uint64_t previous_tag, uint64_t tag)
{
    uint64_t difference = kvi_tag_seq(tag) - kvi_tag_seq(previous_tag);

    return difference << 1 ^ (0 - (difference >> 63));
}

static inline kvi_sst_entry entry_of(const kvi_sst_layout *l, uint32_t i)
{
    kvi_sst_entry e;
    bool intact = kvi_sst_layout_entry(l, i, &e);

    KVI_ASSERT(intact);
    return e;
}

/* Adds the lengths of the columns to len. Sets the length of each key's shared prefix. */
static void measure(const kvi_sst_layout *l, uint16_t *shared, size_t len[COLUMNS])
{
    kvi_sst_entry previous = {.tag = 0};

    for (uint32_t i = 0; i < l->count; i++) {
        kvi_sst_entry e = entry_of(l, i);

        shared[i] = (uint16_t)kvi_sst_common_prefix(previous.key.data, e.key.data,
                                                    kvi_min_size(previous.key.len, e.key.len));
        len[SHARED] += kvi_varint_len(shared[i]);
        len[REST_LEN] += kvi_varint_len(e.key.len - shared[i]);
        len[VALUE_LEN] += kvi_varint_len(e.value.len);
        len[SEQUENCE] += kvi_varint_len(sequence_step(previous.tag, e.tag));
        len[REST] += e.key.len - shared[i];
        len[VALUE] += e.value.len;
        previous = e;
    }
    len[KIND] = l->count;
}

static void fill(const kvi_sst_layout *l, const uint16_t *shared, uint8_t *p[COLUMNS])
{
    kvi_sst_entry previous = {.tag = 0};

    for (uint32_t i = 0; i < l->count; i++) {
        kvi_sst_entry e = entry_of(l, i);
        const uint8_t *key = e.key.data, *before = previous.key.data;
        size_t rest = e.key.len - shared[i];

        p[SHARED] = kvi_put_varint(p[SHARED], shared[i]);
        p[REST_LEN] = kvi_put_varint(p[REST_LEN], rest);
        p[VALUE_LEN] = kvi_put_varint(p[VALUE_LEN], e.value.len);
        p[SEQUENCE] = kvi_put_varint(p[SEQUENCE], sequence_step(previous.tag, e.tag));
        *p[KIND]++ = (uint8_t)kvi_tag_kind(e.tag);
        if (is_difference(shared[i], rest, previous.key.len))
            for (size_t k = shared[i]; k < previous.key.len; k++)
                p[REST][k - shared[i]] = (uint8_t)(key[k] - before[k]);
        else
            memcpy(p[REST], key + shared[i], rest);
        memcpy(p[VALUE], e.value.data, e.value.len);
        p[REST] += rest;
        p[VALUE] += e.value.len;
        previous = e;
    }
}

size_t kvi_sst_columns_encode(kvi_slice raw, uint8_t *out)
{
    uint16_t shared[ENTRIES_MAX];
    size_t len[COLUMNS] = {0}, total = HEAD_LEN;
    uint8_t *p[COLUMNS];
    kvi_sst_layout l;
    bool intact = raw.len <= KVI_SST_COLUMNS_MAX && kvi_sst_layout_open(raw, &l);

    KVI_ASSERT(intact && l.count >= KVI_SST_COLUMNS_ENTRIES);
    measure(&l, shared, len);
    for (size_t c = 0; c < COLUMNS; c++)
        total += len[c];
    /* In columns, each entry is at least two bytes shorter than in the plain block. */
    KVI_ASSERT(total <= raw.len);
    kvi_put_u16(out, (uint16_t)l.count);
    kvi_put_u16(out + AT_SKIP, (uint16_t)l.skip);
    for (size_t c = 0; c < COLUMNS; c++) {
        p[c] = c == 0 ? out + HEAD_LEN : p[c - 1] + len[c - 1];
        if (c < KIND)
            kvi_put_u16(out + AT_LENGTHS + 2 * c, (uint16_t)len[c]);
    }
    fill(&l, shared, p);
    return total;
}

/* --- decoding ----------------------------------------------------------------------------- */

/* Sets start[c] to the beginning of column c, and start[COLUMNS] to the end of the last one. */
static bool find_columns(kvi_slice columns, size_t count, const uint8_t *start[COLUMNS + 1])
{
    const uint8_t *in = columns.data;
    size_t at = HEAD_LEN;

    for (size_t c = 0; c < COLUMNS; c++) {
        if (at > columns.len)
            return false;
        start[c] = in + at;
        at += c < KIND ? kvi_get_u16(in + AT_LENGTHS + 2 * c) : count;
    }
    start[COLUMNS] = in + columns.len;
    return true;
}

/* Reads a varint of one or two bytes. If the varint is longer, the result exceeds the length of any
 * block, so the caller rejects it. */
static inline size_t take_len(const uint8_t **p)
{
    size_t n = *(*p)++;

    return KVI_LIKELY(n < 0x80) ? n : (n & 0x7f) | (size_t) * (*p)++ << 7;
}

/* Copies n bytes. If slack is set, it may copy up to STEP bytes more, because copies of a fixed
 * size are faster than a call of memcpy(). */
static inline void copy(uint8_t *to, const uint8_t *from, size_t n, bool slack)
{
    uint8_t step[STEP];

    if (KVI_UNLIKELY(!slack) || n > 2 * STEP) {
        memcpy(to, from, n);
        return;
    }
    memcpy(to, memcpy(step, from, STEP), STEP);
    if (n > STEP)
        memcpy(to + STEP, memcpy(step, from + STEP, STEP), STEP);
}

/* Rebuilds the slots and the entries of a payload from its columns. In the loop, reads are checked
 * only against the end of the last column. The end of each column is checked afterwards. */
static bool restore(const uint8_t *const start[COLUMNS + 1], size_t count, size_t skip,
                    uint8_t *raw, size_t raw_len)
{
    const uint8_t *p[COLUMNS], *end = start[COLUMNS], *key = start[REST];
    size_t at = KVI_SST_PAYLOAD_HEAD + count * KVI_SST_SLOT_LEN, key_len = 0;
    uint64_t sequence = 0, step = 0;

    memcpy(p, start, sizeof p);
    for (size_t i = 0; i < count; i++) {
        size_t shared, rest, value_len, next;
        bool slack, difference;
        uint8_t *to;

        if (p[SHARED] >= end || p[REST_LEN] >= end || p[VALUE_LEN] >= end)
            return false;
        shared = take_len(&p[SHARED]);
        rest = take_len(&p[REST_LEN]);
        value_len = take_len(&p[VALUE_LEN]);
        p[SEQUENCE] = kvi_get_varint64(p[SEQUENCE], end, &step);
        if (!p[SEQUENCE] || shared > key_len || rest > (size_t)(end - p[REST]) ||
            value_len > (size_t)(end - p[VALUE]))
            return false;
        difference = is_difference(shared, rest, key_len);
        key_len = shared + rest;
        next = at + KVI_SST_ENTRY_MIN + (key_len >= 0x80) + key_len + value_len;
        if (next > raw_len)
            return false;
        slack = next + STEP <= raw_len;
        sequence += step >> 1 ^ (0 - (step & 1));
        to = kvi_put_varint(raw + at, key_len);
        kvi_put_u64(to, sequence << 8 | *p[KIND]++);
        to += sizeof(uint64_t);
        copy(to, key, shared, slack);
        copy(to + shared, p[REST], rest, slack);
        for (size_t k = shared; difference && k < key_len; k++)
            to[k] = (uint8_t)(to[k] + key[k]);
        copy(to + key_len, p[VALUE], value_len, slack);
        key = to;
        p[REST] += rest;
        p[VALUE] += value_len;
        kvi_put_u64(raw + KVI_SST_PAYLOAD_HEAD + i * KVI_SST_SLOT_LEN,
                    (uint64_t)kvi_sst_head(kvi_slice_of(key, key_len), skip) << 32 | at);
        at = next;
    }
    return at == raw_len && memcmp(p, start + 1, sizeof p) == 0;
}

bool kvi_sst_columns_decode(kvi_slice columns, uint8_t *raw, size_t raw_len)
{
    const uint8_t *in = columns.data, *start[COLUMNS + 1];
    uint32_t count, skip;

    if (columns.len < HEAD_LEN || raw_len > KVI_SST_COLUMNS_MAX)
        return false;
    count = kvi_get_u16(in);
    skip = kvi_get_u16(in + AT_SKIP);
    if (!find_columns(columns, count, start) || !restore(start, count, skip, raw, raw_len))
        return false;
    kvi_put_u32(raw, count);
    kvi_put_u32(raw + sizeof count, skip);
    return true;
}
