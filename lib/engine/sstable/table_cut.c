/*
 * Cuts an index and a filter into pieces; see the header for the contract.
 */
#include "engine/sstable/table_cut.h"

#include "engine/sstable/block_entry.h"
#include "engine/sstable/bloom.h"
#include "engine/sstable/codec.h"
#include "system/base/check.h"

#define INDEX_PIECES_PER_BLOCK  2u
#define FILTER_PIECES_PER_BLOCK 4u
#define PIECE_KEYS              16u /* a piece of the index is at least as long as this many keys */

void kvi_sst_cut_init(kvi_sst_cut *c, const kvi_sst_env *ctx, const kvi_mem *mem, uint64_t file_no,
                      uint32_t block_size)
{
    c->ctx = ctx;
    c->file_no = file_no;
    c->block_size = block_size;
    kvi_sst_block_builder_init(&c->index, mem);
    kvi_buf_init(&c->filter, mem);
}

void kvi_sst_cut_deinit(kvi_sst_cut *c)
{
    kvi_sst_block_builder_deinit(&c->index);
    kvi_buf_deinit(&c->filter);
}

int kvi_sst_cut_filter(kvi_sst_cut *c, uint64_t offset, kvi_slice payload)
{
    uint32_t lines =
        (uint32_t)kvi_max_u64(1, c->block_size / FILTER_PIECES_PER_BLOCK / KVI_SST_FILTER_LINE);
    uint8_t head[KVI_SST_FILTER_PIECES_HEAD];
    kvi_sst_bloom bloom;
    int err = kvi_sst_bloom_open(payload, &bloom);

    KVI_ASSERT(err == KV_OK);
    kvi_put_u32(head + KVI_SST_FILTER_PIECES_LINES, bloom.line_count);
    kvi_put_u32(head + KVI_SST_FILTER_PIECES_PROBES, bloom.probes);
    kvi_put_u32(head + KVI_SST_FILTER_PIECES_EACH, lines);
    err = kvi_buf_set(&c->filter, head, sizeof head);
    for (uint32_t line = 0; !err && line < bloom.line_count; line += lines) {
        size_t at = (size_t)line * KVI_SST_FILTER_LINE;
        size_t len = kvi_min_size(lines, bloom.line_count - line) * KVI_SST_FILTER_LINE;
        uint8_t sum[sizeof(uint64_t)];

        kvi_put_u64(sum, kvi_sst_block_sum(c->ctx, c->file_no, offset + at, KVI_SST_FILTER,
                                           kvi_slice_of(bloom.lines + at, len)));
        err = kvi_buf_append(&c->filter, sum, sizeof sum);
    }
    return err;
}

/* The state of cutting the index block into pieces, while that block is appended to a buffer. */
typedef struct cutting {
    kvi_sst_cut *c;
    kvi_sst_layout index;
    uint64_t offset; /* offset of the block in the file */
    int level;
    kvi_buf *out;
    size_t start; /* offset of the block in out */
} cutting;

/* Returns the offset of entry i in the payload. For i = count, returns the payload's length. */
static uint32_t entry_at(const kvi_sst_layout *index, uint32_t i)
{
    return i < index->count ? (uint32_t)kvi_sst_layout_slot(index, i) : index->len;
}

/* Appends the bytes [from, to) of the payload. */
static int store(cutting *k, uint32_t from, uint32_t to)
{
    kvi_slice raw = kvi_slice_of(k->index.base + from, to - from);

    if (k->level == KV_COMPRESS_NONE)
        return kvi_buf_append(k->out, raw.data, raw.len);
    return kvi_sst_compress_frame(k->c->ctx->codec, k->level, raw, k->out);
}

/* Appends one piece of the index, with the index entries [first, end), and adds it to the directory
 * of pieces. */
static int put_piece(cutting *k, uint32_t first, uint32_t end, const kvi_sst_entry *last)
{
    uint32_t from = entry_at(&k->index, first), to = entry_at(&k->index, end);
    size_t at = k->out->len - k->start;
    uint8_t value[KVI_SST_PIECE_LEN];
    kvi_slice stored;
    int err = store(k, from, to);

    if (err)
        return err;
    stored = kvi_slice_of(k->out->data + k->start + at, k->out->len - k->start - at);
    kvi_put_u32(value + KVI_SST_PIECE_END_BLOCK, end);
    kvi_put_u32(value + KVI_SST_PIECE_OFFSET, (uint32_t)at);
    kvi_put_u32(value + KVI_SST_PIECE_PACKED_LEN,
                k->level == KV_COMPRESS_NONE ? 0 : (uint32_t)stored.len);
    kvi_put_u32(value + KVI_SST_PIECE_RAW_LEN, to - from);
    kvi_put_u64(value + KVI_SST_PIECE_CHECKSUM,
                kvi_sst_block_sum(k->c->ctx, k->c->file_no, k->offset + at, KVI_SST_INDEX, stored));
    return kvi_sst_block_builder_add(&k->c->index, last->key, last->tag,
                                     kvi_slice_of(value, sizeof value));
}

static int put_pieces(cutting *k)
{
    uint32_t first = 0;
    int err = store(k, 0, entry_at(&k->index, 0));

    for (uint32_t end = 1; !err && end <= k->index.count; end++) {
        uint32_t len = entry_at(&k->index, end) - entry_at(&k->index, first);
        kvi_sst_entry last;
        bool valid = kvi_sst_layout_entry(&k->index, end - 1, &last);

        KVI_ASSERT(valid);
        if (end < k->index.count &&
            (len < k->c->block_size / INDEX_PIECES_PER_BLOCK || len / PIECE_KEYS < last.key.len))
            continue;
        err = put_piece(k, first, end, &last);
        first = end;
    }
    return err;
}

int kvi_sst_cut_index(kvi_sst_cut *c, uint64_t offset, int level, kvi_slice raw, kvi_buf *out)
{
    cutting k = {.c = c, .offset = offset, .level = level, .out = out, .start = out->len};
    bool valid = kvi_sst_layout_open(raw, &k.index);
    int err;

    KVI_ASSERT(valid && k.index.count > 0);
    err = put_pieces(&k);
    if (!err && level != KV_COMPRESS_NONE && out->len - k.start >= raw.len) {
        out->len = k.start;
        k.level = KV_COMPRESS_NONE;
        kvi_sst_block_builder_reset(&c->index);
        err = put_pieces(&k);
    }
    if (!err)
        err = kvi_buf_reserve(out, KVI_SST_TRAILER_LEN);
    if (err)
        return err;
    kvi_sst_block_put_trailer(c->ctx, c->file_no, offset, KVI_SST_INDEX, out->data + k.start,
                              out->len - k.start,
                              k.level == KV_COMPRESS_NONE ? KVI_SST_PLAIN : KVI_SST_ZSTD, raw.len);
    out->len += KVI_SST_TRAILER_LEN;
    return KV_OK;
}
