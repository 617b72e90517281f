/*
 * Fuzzes the decoder of data blocks in columns, and its encoder with what the decoder accepts.
 *
 *   input = raw length u16, columns
 *
 * There must be no access outside of the two buffers. A payload that is accepted has only
 * well-formed entries, does not depend on other bytes than the columns, and survives another
 * encoding and decoding.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/sstable/block_columns.h"
#include "engine/sstable/block_entry.h"
#include "system/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns the payload, or NULL if the columns are refused. Both buffers are exact allocations, so
 * that a sanitizer sees each access past their ends. filler is in all of their other bytes. */
static uint8_t *decode(kvi_slice columns, size_t raw_len, int filler)
{
    uint8_t *in = malloc(columns.len + KVI_SST_COLUMNS_SLACK), *raw = malloc(raw_len + !raw_len);
    bool accepted;

    KVI_ASSERT(in && raw);
    memcpy(in, columns.data, columns.len);
    memset(in + columns.len, filler, KVI_SST_COLUMNS_SLACK);
    memset(raw, filler, raw_len);
    accepted = kvi_sst_columns_decode(kvi_slice_of(in, columns.len), raw, raw_len);
    free(in);
    if (accepted)
        return raw;
    free(raw);
    return NULL;
}

static void check_payload(kvi_slice raw)
{
    uint8_t *columns, *again;
    kvi_sst_layout l;
    kvi_sst_entry e;

    if (!kvi_sst_layout_open(raw, &l)) {
        KVI_ASSERT(kvi_get_u32(kvi_slice_bytes(raw) + sizeof l.count) > raw.len); /* skip field */
        return;
    }
    for (uint32_t i = 0; i < l.count; i++)
        KVI_ASSERT(kvi_sst_layout_entry(&l, i, &e));
    if (l.count < KVI_SST_COLUMNS_ENTRIES)
        return;
    columns = malloc(raw.len);
    KVI_ASSERT(columns);
    again = decode(kvi_slice_of(columns, kvi_sst_columns_encode(raw, columns)), raw.len, 0);
    KVI_ASSERT(again && memcmp(again, raw.data, raw.len) == 0);
    free(again);
    free(columns);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *raw, *other;
    kvi_slice columns;
    size_t raw_len;

    if (size < sizeof(uint16_t))
        return 0;
    raw_len = kvi_get_u16(data);
    columns = kvi_slice_of(data + sizeof(uint16_t), size - sizeof(uint16_t));
    raw = decode(columns, raw_len, 0);
    other = decode(columns, raw_len, 0xff);
    KVI_ASSERT(!raw == !other);
    if (raw) {
        KVI_ASSERT(memcmp(raw, other, raw_len) == 0);
        check_payload(kvi_slice_of(raw, raw_len));
    }
    free(raw);
    free(other);
    return 0;
}
