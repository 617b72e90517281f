/* See reseal.h. */
#include "support/reseal.h"

#include "engine/journal/journal.h"
#include "engine/journal/journal_check.h"
#include "engine/sstable/block_cursor.h"
#include "system/base/bytes.h"
#include "system/base/hash.h"

#define CHECKSUM_LEN 8u

typedef struct subject {
    const kvi_sst_env *ctx;
    uint64_t file_no;
    uint8_t *file;
    size_t len;
} subject;

static bool lies_within(const subject *s, kvi_sst_handle at)
{
    return at.offset <= s->len && at.len >= KVI_SST_TRAILER_LEN && at.len <= s->len - at.offset;
}

static void reseal_block(const subject *s, kvi_sst_handle at, enum kvi_sst_block_kind kind)
{
    uint64_t seed = kvi_sst_block_seed(s->ctx->store_seed, s->file_no, at.offset, kind);
    uint8_t *block;
    size_t len;

    if (!lies_within(s, at))
        return;
    block = s->file + at.offset;
    len = (size_t)at.len - CHECKSUM_LEN;
    block[at.len - KVI_SST_TRAILER_LEN + 1] = (uint8_t)kind;
    kvi_put_u64(block + len, kvi_hash64(block, len, seed));
}

/* Reseals the data blocks that a plain index names. The handles of any other index are not
 * found. */
static void reseal_data(const subject *s, kvi_sst_handle index)
{
    kvi_sst_block_cursor c = {.at = 0};
    int err;

    if (!lies_within(s, index))
        return;
    err = kvi_sst_block_cursor_set(
        &c, kvi_slice_of(s->file + index.offset, (size_t)index.len - KVI_SST_TRAILER_LEN));
    if (!err)
        err = kvi_sst_block_cursor_first(&c);
    while (!err && c.c.valid) {
        const uint8_t *p = c.c.value.data;
        const uint8_t *end = p + c.c.value.len;
        kvi_sst_handle at;

        p = kvi_get_varint64(p, end, &at.offset);
        if (p)
            p = kvi_get_varint64(p, end, &at.len);
        /* Skips handles into the index itself, which is being read. */
        if (p && at.offset <= index.offset && at.len <= index.offset - at.offset)
            reseal_block(s, at, KVI_SST_DATA);
        err = kvi_sst_block_cursor_next(&c);
    }
}

/* Returns the directory of the index's pieces. It is empty if the meta block has none. */
static kvi_slice find_directory(const subject *s, kvi_sst_handle meta)
{
    const uint8_t *p = s->file + meta.offset, *end = p + meta.len - KVI_SST_TRAILER_LEN;
    uint32_t id, len;

    for (; (p = kvi_get_varint32(p, end, &id)) && (p = kvi_get_varint32(p, end, &len)) &&
           len <= (size_t)(end - p);
         p += len)
        if (id == KVI_SST_META_INDEX_PIECES)
            return kvi_slice_of(p, len);
    return kvi_slice_of(NULL, 0);
}

static void reseal_pieces(const subject *s, uint64_t index_at, kvi_sst_handle meta)
{
    kvi_sst_layout directory;
    kvi_sst_entry e;

    if (!lies_within(s, meta) || !kvi_sst_layout_open(find_directory(s, meta), &directory))
        return;
    for (uint32_t i = 0; i < directory.count && kvi_sst_layout_entry(&directory, i, &e) &&
                         e.value.len == KVI_SST_PIECE_LEN;
         i++) {
        uint8_t *value = s->file + ((const uint8_t *)e.value.data - s->file);
        uint64_t at = index_at + kvi_get_u32(value + KVI_SST_PIECE_OFFSET);
        uint32_t len = kvi_get_u32(value + KVI_SST_PIECE_PACKED_LEN);

        len = len > 0 ? len : kvi_get_u32(value + KVI_SST_PIECE_RAW_LEN);
        if (at <= s->len && len <= s->len - at)
            kvi_put_u64(value + KVI_SST_PIECE_CHECKSUM,
                        kvi_sst_block_sum(s->ctx, s->file_no, at, KVI_SST_INDEX,
                                          kvi_slice_of(s->file + at, len)));
    }
}

void kvt_reseal(const kvi_sst_env *ctx, uint64_t file_no, uint8_t *file, size_t len, unsigned what)
{
    static const enum kvi_sst_block_kind kinds[] = {KVI_SST_INDEX, KVI_SST_FILTER, KVI_SST_META};
    subject s = {ctx, file_no, file, len};
    uint64_t footer_at;
    uint8_t *footer;

    if (len < KVI_SST_FOOTER_LEN)
        return;
    footer_at = len - KVI_SST_FOOTER_LEN;
    footer = file + footer_at;
    for (size_t i = 0; i < 3; i++) {
        kvi_sst_handle at = {kvi_get_u64(footer + i * 16), kvi_get_u64(footer + i * 16 + 8)};

        if (i == 0 && (what & KVT_RESEAL_DATA))
            reseal_data(&s, at);
        if (i == 2 && (what & KVT_RESEAL_PIECES))
            reseal_pieces(&s, kvi_get_u64(footer), at);
        if (what & KVT_RESEAL_PARTS)
            reseal_block(&s, at, kinds[i]);
    }
    if (what & KVT_RESEAL_FOOTER) {
        size_t sealed = KVI_SST_FOOTER_LEN - CHECKSUM_LEN;

        kvi_put_u64(footer + sealed, kvi_hash64(footer, sealed,
                                                kvi_sst_block_seed(ctx->store_seed, file_no,
                                                                   footer_at, KVI_SST_FOOTER)));
    }
}

/* --- journals ----------------------------------------------------------------------------- */

size_t kvt_reseal_records(uint64_t seed, uint8_t *file, size_t len)
{
    size_t at = KVI_JOURNAL_HEADER_LEN;

    while (at < len && len - at >= KVI_JOURNAL_RECORD_HEADER) {
        uint8_t *record = file + at;
        uint32_t payload_len = kvi_get_u32(record + KVI_JOURNAL_RECORD_AT_LEN);
        uint32_t count = kvi_get_u32(record + KVI_JOURNAL_RECORD_AT_COUNT);
        size_t left = len - at, record_len;

        if (payload_len == 0 || payload_len > left)
            break;
        record_len = kvi_journal_record_len(payload_len);
        if (record_len > left)
            break;
        kvi_put_u64(record + KVI_JOURNAL_RECORD_AT_CHECKSUM,
                    kvi_journal_record_sum(seed, at, record + KVI_JOURNAL_RECORD_HEADER,
                                           payload_len, count));
        at += record_len;
    }
    return kvi_min_size(at, len);
}

void kvt_reseal_journal(enum kvi_journal_kind kind, const uint8_t store_id[16], uint64_t file_no,
                        uint8_t *file, size_t len)
{
    static const uint32_t slots[] = {KVI_JOURNAL_SLOT_A, KVI_JOURNAL_SLOT_B};
    uint64_t seed = kvi_journal_seed(kind, store_id, file_no);

    if (len < KVI_JOURNAL_HEADER_LEN)
        return;
    kvi_put_u64(file + KVI_JOURNAL_AT_CHECKSUM, kvi_journal_header_sum(file));
    for (size_t i = 0; i < sizeof slots / sizeof slots[0]; i++)
        if (kvi_get_u64(file + slots[i]) > 0)
            kvi_put_u64(file + slots[i] + KVI_JOURNAL_SLOT_AT_CHECKSUM,
                        kvi_journal_slot_sum(seed, slots[i], file + slots[i]));
    (void)kvt_reseal_records(seed, file, len);
}
