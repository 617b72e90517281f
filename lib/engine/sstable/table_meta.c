/*
 * Encodes the meta block and the footer; see the header for the contract.
 */
#include "engine/sstable/table_meta.h"

#include "engine/sstable/table_builder.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/hash.h"

static int put_property(kvi_buf *out, enum kvi_sst_meta_id id, const void *data, size_t len)
{
    uint8_t head[2 * KVI_VARINT64_MAX];
    uint8_t *end = kvi_put_varint(kvi_put_varint(head, (uint64_t)id), len);
    int err = kvi_buf_append(out, head, (size_t)(end - head));

    return err ? err : kvi_buf_append(out, data, len);
}

static int put_number(kvi_buf *out, enum kvi_sst_meta_id id, uint64_t number)
{
    uint8_t bytes[sizeof number];

    kvi_put_u64(bytes, number);
    return put_property(out, id, bytes, sizeof bytes);
}

static int put_directories(kvi_sst_cut *cut, kvi_buf *out)
{
    kvi_slice index = kvi_sst_block_builder_finish(&cut->index);
    int err = put_property(out, KVI_SST_META_INDEX_PIECES, index.data, index.len);

    return err ? err
               : put_property(out, KVI_SST_META_FILTER_PIECES, cut->filter.data, cut->filter.len);
}

int kvi_sst_encode_meta(const kvi_sst_built *built, kvi_sst_cut *cut, kvi_buf *out)
{
    const struct {
        enum kvi_sst_meta_id id;
        uint64_t number;
    } numbers[] = {
        {KVI_SST_META_ENTRIES, built->entries},     {KVI_SST_META_DELETES, built->deletes},
        {KVI_SST_META_SEQ_MIN, built->seq_min},     {KVI_SST_META_SEQ_MAX, built->seq_max},
        {KVI_SST_META_RAW_BYTES, built->raw_bytes},
    };
    int err = KV_OK;

    kvi_buf_clear(out);
    for (size_t i = 0; !err && i < sizeof numbers / sizeof numbers[0]; i++)
        err = put_number(out, numbers[i].id, numbers[i].number);
    if (!err)
        err = put_property(out, KVI_SST_META_SMALLEST, built->smallest.data, built->smallest.len);
    if (!err)
        err = put_property(out, KVI_SST_META_LARGEST, built->largest.data, built->largest.len);
    if (!err)
        err = put_number(out, KVI_SST_META_STALE_MS, (uint64_t)built->expiry.stale_ms);
    if (!err)
        err = put_number(out, KVI_SST_META_DEAD_MS, (uint64_t)built->expiry.dead_ms);
    if (!err && cut)
        err = put_directories(cut, out);
    return err || !built->loose ? err : put_property(out, KVI_SST_META_LOOSE, "", 0);
}

static uint8_t *put_handle(uint8_t *p, kvi_sst_handle at)
{
    kvi_put_u64(p, at.offset);
    kvi_put_u64(p + sizeof(uint64_t), at.len);
    return p + 2 * sizeof(uint64_t);
}

int kvi_sst_encode_footer(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                          kvi_sst_handle index, kvi_sst_handle filter, kvi_sst_handle meta,
                          kvi_buf *out)
{
    uint8_t footer[KVI_SST_FOOTER_LEN];
    uint8_t *p = put_handle(put_handle(put_handle(footer, index), filter), meta);
    uint64_t seed =
        kvi_sst_block_seed(kvi_sst_store_seed(ctx, file_no), file_no, offset, KVI_SST_FOOTER);

    kvi_put_u32(p, ctx->columns ? KVI_SST_FORMAT : 1);
    kvi_put_u32(p + sizeof(uint32_t), KVI_SST_MAGIC);
    p += 2 * sizeof(uint32_t);
    kvi_put_u64(p, kvi_hash64(footer, (size_t)(p - footer), seed));
    KVI_ASSERT(p + sizeof(uint64_t) == footer + sizeof footer);
    return kvi_buf_append(out, footer, sizeof footer);
}
