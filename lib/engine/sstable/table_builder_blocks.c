/*
 * Stores the blocks of a table that is being built: compresses or pads them, buffers and writes
 * them, and adds them to the cache. table_builder.c decides where a block ends.
 */
#include "engine/sstable/block_cache.h"
#include "engine/sstable/block_columns.h"
#include "engine/sstable/block_stream.h"
#include "engine/sstable/codec.h"
#include "engine/sstable/table_builder_impl.h"
#include "system/base/check.h"

/* A failed attempt to compress a block costs more than all other work for it. So after
 * FAILURES_TRIED failures in a row, compression is skipped for one block. Each further failure
 * doubles the number of skipped blocks, up to 2^UNTRIED_BITS. */
#define FAILURES_TRIED 8u
#define UNTRIED_BITS   6u

/* At most 1 / WRITE_BUDGET_PART of the memory budget is buffered before a write. */
#define WRITE_BUDGET_PART 128u

static int write_on(void *builder, const uint8_t *data, size_t len)
{
    kvi_sst_builder *b = builder;
    int err = b->file->ops->write(b->file, b->written, data, len);

    if (err)
        return err;
    if (b->file->ops->write_back && !b->series)
        b->file->ops->write_back(b->file, b->written, len);
    b->written += len;
    return KV_OK;
}

int kvi_sst_builder_write_out(kvi_sst_builder *b)
{
    int err = write_on(b, b->out.data, b->out.len);

    if (!err)
        kvi_buf_clear(&b->out);
    return err;
}

/* Sets *at to the location of the block that was just appended to b->out. The block begins at
 * `offset`. */
static int end_block(kvi_sst_builder *b, uint64_t offset, kvi_sst_handle *at)
{
    size_t part = b->ctx->budget->limit / WRITE_BUDGET_PART;

    *at = (kvi_sst_handle){offset, b->written + b->out.len - offset};
    return b->out.len >= kvi_min_size(KVI_SST_WRITE_CHUNK, part) ? kvi_sst_builder_write_out(b)
                                                                 : KV_OK;
}

int kvi_sst_builder_put_block(kvi_sst_builder *b, enum kvi_sst_block_kind kind, int level,
                              kvi_slice raw, kvi_sst_handle *at)
{
    uint64_t offset = b->written + b->out.len;
    int err = kvi_sst_block_encode(b->ctx, b->options.file_no, offset, kind, level, raw,
                                   &b->scratch, &b->out);

    return err ? err : end_block(b, offset, at);
}

/* Like kvi_sst_builder_put_block(), for a data block that may be stored in columns. */
static int put_columns(kvi_sst_builder *b, int level, kvi_slice raw, size_t *plain_len)
{
    uint64_t offset = b->written + b->out.len;
    int err = kvi_sst_block_encode_columns(b->ctx, b->options.file_no, offset, level, raw,
                                           &b->scratch, &b->out, plain_len);

    return err ? err : end_block(b, offset, &b->closed);
}

/* Like kvi_sst_builder_put_block(), for a large data block that was just finished. Writes it from
 * its own buffer instead of copying it to out. */
static int put_large(kvi_sst_builder *b, int level, kvi_slice raw, kvi_sst_handle *at)
{
    uint8_t *payload = b->data.bytes.data + b->data.bytes.len - raw.len;
    size_t len = raw.len;
    bool packed = false;
    int err = KV_OK;

    KVI_ASSERT(payload == raw.data);
    if (level != KV_COMPRESS_NONE)
        err = kvi_sst_compress(b->ctx->codec, level, raw, &b->scratch, &packed);
    if (!err && packed)
        err = kvi_buf_reserve(&b->scratch, KVI_SST_TRAILER_LEN);
    if (!err && b->out.len > 0)
        err = kvi_sst_builder_write_out(b);
    if (err)
        return err;
    if (packed) {
        payload = b->scratch.data;
        len = b->scratch.len;
    }
    kvi_sst_block_put_trailer(b->ctx, b->options.file_no, b->written, KVI_SST_DATA, payload, len,
                              packed ? KVI_SST_ZSTD : KVI_SST_PLAIN, raw.len);
    *at = (kvi_sst_handle){b->written, len + KVI_SST_TRAILER_LEN};
    return write_on(b, payload, len + KVI_SST_TRAILER_LEN);
}

/* Like kvi_sst_builder_put_block(), but copies the zstd frames of an identical block of an input
 * table. */
static int put_reused(kvi_sst_builder *b, kvi_sst_handle *at)
{
    kvi_slice frames = b->reusable.frames;
    size_t start = b->out.len;
    int err = kvi_buf_reserve(&b->out, frames.len + KVI_SST_TRAILER_LEN);

    if (err)
        return err;
    kvi_sst_block_put_trailer(b->ctx, b->options.file_no, b->written + start, KVI_SST_DATA,
                              memcpy(b->out.data + start, frames.data, frames.len), frames.len,
                              KVI_SST_ZSTD, b->reusable.raw.len);
    b->out.len += frames.len + KVI_SST_TRAILER_LEN;
    return end_block(b, b->written + start, at);
}

/* Adds the data block that was just finished (b->closed) to the block cache if there is space. */
static void keep_block(kvi_sst_builder *b, kvi_slice raw)
{
    const kvi_sst_env *ctx = b->ctx;
    size_t used = atomic_load_explicit(&ctx->budget->used, memory_order_relaxed);
    kvi_sst_block *block;

    if (used + raw.len + sizeof *block > ctx->budget->limit ||
        kvi_sst_block_from_payload(ctx, KVI_BUDGET_CACHE, raw, &block) != KV_OK)
        return;
    kvi_sst_cache_put(ctx->cache, b->options.file_no, b->closed.offset, NULL, block);
    kvi_sst_block_unref(block);
    b->kept = true;
}

/* Decides how many of the next data blocks skip compression. That depends on whether zstd has
 * shrunk the last finished block, b->closed. plain_len is the length of that block's payload
 * without zstd. */
static void note_compression(kvi_sst_builder *b, size_t plain_len)
{
    if (b->untried > 0) {
        b->untried--;
        return;
    }
    b->incompressible = b->closed.len < plain_len + KVI_SST_TRAILER_LEN ? 0 : b->incompressible + 1;
    if (b->series)
        *b->series = b->incompressible;
    if (b->incompressible >= FAILURES_TRIED)
        b->untried = 1u << kvi_min_u64(b->incompressible - FAILURES_TRIED, UNTRIED_BITS);
}

/* Writes the data block uncompressed, and padded so that it ends at a page boundary. */
static int put_padded(kvi_sst_builder *b, kvi_slice raw, kvi_sst_handle *at)
{
    int err = kvi_sst_block_pad(raw, kvi_sst_builder_left_in_page(b), &b->scratch);

    return err ? err
               : kvi_sst_builder_put_block(b, KVI_SST_DATA, KV_COMPRESS_NONE,
                                           kvi_buf_slice(&b->scratch), at);
}

/* Returns whether to store the block in columns. While compression is paused to save CPU time,
 * columns are not used either. */
static bool gets_columns(const kvi_sst_builder *b, kvi_slice raw)
{
    return b->ctx->columns && b->options.compression != KV_COMPRESS_NONE &&
           b->untried <= 1u << UNTRIED_BITS && b->data.count >= KVI_SST_COLUMNS_ENTRIES &&
           raw.len <= KVI_SST_COLUMNS_MAX;
}

int kvi_sst_builder_close_block(kvi_sst_builder *b, bool aligned)
{
    kvi_slice raw = kvi_sst_block_builder_finish(&b->data);
    int level = b->untried > 0 ? KV_COMPRESS_NONE : b->options.compression;
    bool pads = aligned || (b->ctx->crypt && b->group && b->group != b->next_group);
    bool reuses = b->reusable.frames.len > 0 && kvi_slice_eq(raw, b->reusable.raw);
    size_t plain_len = raw.len;
    int err;

    KVI_ASSERT(b->closed.len == 0);
    err = pads                   ? put_padded(b, raw, &b->closed)
          : reuses               ? put_reused(b, &b->closed)
          : gets_columns(b, raw) ? put_columns(b, level, raw, &plain_len)
          : raw.len >= KVI_SST_WRITE_CHUNK
              ? put_large(b, level, raw, &b->closed)
              : kvi_sst_builder_put_block(b, KVI_SST_DATA, level, raw, &b->closed);
    if (err)
        return err;
    note_compression(b, plain_len);
    if (b->keep)
        keep_block(b, raw);
    b->keep = false;
    kvi_sst_block_builder_reset(&b->data);
    return KV_OK;
}

int kvi_sst_builder_close_with(kvi_sst_builder *b, kvi_slice value)
{
    kvi_slice head = kvi_sst_block_builder_finish(&b->data);
    int level = b->untried > 0 ? KV_COMPRESS_NONE : b->options.compression;
    int err = b->out.len > 0 ? kvi_sst_builder_write_out(b) : KV_OK;
    uint64_t offset = b->written;

    if (!err)
        err = kvi_sst_block_stream(b->ctx, b->options.file_no, offset, level, head, value,
                                   (kvi_sst_sink){write_on, b});
    b->closed = (kvi_sst_handle){offset, b->written - offset};
    note_compression(b, head.len + value.len);
    b->keep = false;
    kvi_sst_block_builder_reset(&b->data);
    return err;
}
