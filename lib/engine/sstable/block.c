/*
 * Blocks in memory and their stored form; see the header for the contract.
 */
#include "engine/sstable/block.h"

#include <inttypes.h>
#include <string.h>

#include "engine/sstable/block_allocator.h"
#include "engine/sstable/block_columns.h"
#include "engine/sstable/codec.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

/* Offsets in a block's trailer. The checksum covers all bytes that precede the checksum field. */
enum { TRAILER_COMPRESSION = 0, TRAILER_KIND = 1, TRAILER_ZERO = 2, TRAILER_RAW_LEN = 4 };
#define TRAILER_CHECKSUM 8u

/* Before a block of at least this size is allocated, the cache evicts others to make space for
 * it. */
#define LARGE ((size_t)64 << 10)

/* zstd is applied to a block's columns only if that saves 1 / ZSTD_SAVES_PART of their size. A
 * smaller saving is not worth the time that a get needs to decompress them. */
#define ZSTD_SAVES_PART 16u

static_assert(TRAILER_CHECKSUM + sizeof(uint64_t) == KVI_SST_TRAILER_LEN, "the trailer's bytes");

uint64_t kvi_sst_block_seed(uint64_t store_seed, uint64_t file_no, uint64_t offset,
                            enum kvi_sst_block_kind kind)
{
    uint8_t place[3 * sizeof(uint64_t)];

    kvi_put_u64(place, file_no);
    kvi_put_u64(place + 8, offset);
    kvi_put_u64(place + 16, (uint64_t)kind);
    return kvi_hash64(place, sizeof place, store_seed);
}

uint64_t kvi_sst_block_sum(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                           enum kvi_sst_block_kind kind, kvi_slice bytes)
{
    return kvi_hash64(bytes.data, bytes.len,
                      kvi_sst_block_seed(kvi_sst_store_seed(ctx, file_no), file_no, offset, kind));
}

static const char *kind_name(enum kvi_sst_block_kind kind)
{
    static const char *const names[] = {
        [KVI_SST_DATA] = "data", [KVI_SST_INDEX] = "index",   [KVI_SST_FILTER] = "filter",
        [KVI_SST_META] = "meta", [KVI_SST_FOOTER] = "footer", [KVI_SST_LOST] = "lost",
    };

    KVI_ASSERT(kind >= KVI_SST_DATA && kind <= KVI_SST_LOST);
    return names[kind];
}

int kvi_sst_block_corrupt(uint64_t file_no, uint64_t offset, enum kvi_sst_block_kind kind,
                          const char *why)
{
    return kvi_error_set(KV_ECORRUPT,
                         "table %06" PRIu64 ".sst: block at offset %" PRIu64 " (%s): %s", file_no,
                         offset, kind_name(kind), why);
}

/* --- in memory ---------------------------------------------------------------------------- */

/* Allocates a block with space for cap bytes of payload, charges it, and gives it one reference.
 * If out of memory, sets the thread's error detail and returns NULL. */
static kvi_sst_block *block_new(const kvi_sst_env *ctx, size_t cap,
                                enum kvi_budget_consumer consumer)
{
    size_t bytes = sizeof(kvi_sst_block) + cap, taken = bytes < LARGE ? 0 : bytes;
    kvi_sst_chunk *chunk = NULL;
    kvi_sst_block *b;

    if (KVI_UNLIKELY(taken > 0)) /* makes the cache evict other blocks before the allocation */
        kvi_budget_charge_reclaiming(ctx->budget, consumer, taken);
    b = ctx->arena ? kvi_sst_block_allocator_alloc(ctx->arena, &bytes, &chunk)
                   : kvi_mem_alloc(ctx->mem, bytes);
    if (!b) {
        kvi_budget_release(ctx->budget, consumer, taken);
        (void)kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a block of a table", bytes);
        return NULL;
    }
    memset(b, 0, sizeof *b);
    atomic_init(&b->refs, 1);
    b->chunk = chunk;
    b->charged = bytes;
    b->consumer = consumer;
    b->ctx = ctx;
    kvi_list_init(&b->node.queue);
    kvi_budget_charge(ctx->budget, consumer, bytes - taken);
    return b;
}

void kvi_sst_block_ref(kvi_sst_block *b)
{
    uint32_t before = atomic_fetch_add_explicit(&b->refs, 1, memory_order_relaxed);

    KVI_ASSERT(before > 0 && before < UINT32_MAX);
}

void kvi_sst_block_unref(kvi_sst_block *b)
{
    uint32_t before;

    if (!b)
        return;
    before = atomic_fetch_sub_explicit(&b->refs, 1, memory_order_acq_rel);
    KVI_ASSERT(before > 0);
    if (before > 1)
        return;
    KVI_ASSERT(kvi_list_empty(&b->node.queue));
    if (!b->node.budget_released)
        kvi_budget_release(b->ctx->budget, b->consumer, b->charged);
    if (b->ctx->arena)
        kvi_sst_block_allocator_release(b->ctx->arena, b, b->charged, b->chunk);
    else
        kvi_mem_free(b->ctx->mem, b);
}

/* Reads the stored bytes of a block into a new block. KV_ECORRUPT if the file is too short. */
static int read_stored(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                       kvi_sst_handle at, enum kvi_sst_block_kind kind,
                       enum kvi_budget_consumer consumer, kvi_sst_block **out)
{
    size_t len = (size_t)at.len, got = 0;
    kvi_sst_block *b;
    int err;

    if (at.len < KVI_SST_TRAILER_LEN || at.len > (uint64_t)KVI_SST_BLOCK_MAX + KVI_SST_TRAILER_LEN)
        return kvi_sst_block_corrupt(file_no, at.offset, kind, "its length is out of range");
    b = block_new(ctx, len, consumer);
    if (!b)
        return KV_ENOMEM;
    err = file->ops->read(file, at.offset, b->data, len, &got);
    if (!err && got < len)
        err = kvi_sst_block_corrupt(file_no, at.offset, kind, "the file ends within it");
    if (err) {
        kvi_sst_block_unref(b);
        return err;
    }
    *out = b;
    return KV_OK;
}

int kvi_sst_block_alloc(const kvi_sst_env *ctx, enum kvi_budget_consumer consumer, size_t len,
                        kvi_sst_block **out)
{
    kvi_sst_block *b = block_new(ctx, len, consumer);

    if (!b)
        return KV_ENOMEM;
    b->len = (uint32_t)len;
    *out = b;
    return KV_OK;
}

int kvi_sst_block_from_payload(const kvi_sst_env *ctx, enum kvi_budget_consumer consumer,
                               kvi_slice raw, kvi_sst_block **out)
{
    int err = kvi_sst_block_alloc(ctx, consumer, raw.len, out);

    if (!err)
        memcpy((*out)->data, raw.data, raw.len);
    return err;
}

int kvi_sst_block_restore(const kvi_sst_env *ctx, const kvi_sst_stored *form, uint8_t *raw)
{
    return form->compression == KVI_SST_COLUMNS
               ? kvi_sst_decompress_columns(ctx->codec, form->payload, raw, form->raw_len)
               : kvi_sst_decompress(ctx->codec, form->payload, raw, form->raw_len);
}

int kvi_sst_block_unpack(const kvi_sst_env *ctx, uint64_t file_no, kvi_sst_handle at,
                         enum kvi_sst_block_kind kind, enum kvi_budget_consumer consumer,
                         const kvi_sst_stored *form, kvi_sst_block **out)
{
    kvi_sst_block *b;
    int err;

    if (form->compression == KVI_SST_PLAIN)
        return kvi_sst_block_from_payload(ctx, consumer, form->payload, out);
    b = block_new(ctx, form->raw_len, consumer);
    if (!b)
        return KV_ENOMEM;
    err = kvi_sst_block_restore(ctx, form, b->data);
    if (err == KV_ECORRUPT)
        err = kvi_sst_block_corrupt(file_no, at.offset, kind, "it cannot be decompressed");
    if (err) {
        kvi_sst_block_unref(b);
        return err;
    }
    b->len = form->raw_len;
    b->huffman = kvi_sst_has_huffman_codes(form->payload);
    *out = b;
    return KV_OK;
}

int kvi_sst_block_decode(const kvi_sst_env *ctx, uint64_t file_no, kvi_sst_handle at,
                         enum kvi_sst_block_kind kind, enum kvi_budget_consumer consumer,
                         kvi_slice bytes, kvi_sst_block **out)
{
    kvi_sst_stored form;
    int err = kvi_sst_block_check(ctx, file_no, at.offset, kind, bytes, &form);

    return err ? err : kvi_sst_block_unpack(ctx, file_no, at, kind, consumer, &form, out);
}

int kvi_sst_block_read(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                       kvi_sst_handle at, enum kvi_sst_block_kind kind,
                       enum kvi_budget_consumer consumer, kvi_sst_block **out)
{
    kvi_sst_block *stored = NULL;
    kvi_sst_stored form;
    int err = read_stored(ctx, file, file_no, at, kind, consumer, &stored);

    if (err)
        return err;
    err = kvi_sst_block_check(ctx, file_no, at.offset, kind,
                              kvi_slice_of(stored->data, (size_t)at.len), &form);
    if (!err && form.compression == KVI_SST_PLAIN) {
        stored->len = form.raw_len;
        *out = stored;
        return KV_OK;
    }
    if (!err)
        err = kvi_sst_block_unpack(ctx, file_no, at, kind, consumer, &form, out);
    kvi_sst_block_unref(stored);
    return err;
}

/* --- stored form -------------------------------------------------------------------------- */

int kvi_sst_block_check(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                        enum kvi_sst_block_kind kind, kvi_slice bytes, kvi_sst_stored *out)
{
    const uint8_t *data = bytes.data;
    const uint8_t *trailer;
    size_t payload_len;
    uint32_t raw_len;

    KVI_ASSERT(bytes.len >= KVI_SST_TRAILER_LEN);
    payload_len = bytes.len - KVI_SST_TRAILER_LEN;
    trailer = data + payload_len;
    if (kvi_get_u64(trailer + TRAILER_CHECKSUM) !=
        kvi_hash64(data, payload_len + TRAILER_CHECKSUM,
                   kvi_sst_block_seed(kvi_sst_store_seed(ctx, file_no), file_no, offset, kind)))
        return kvi_sst_block_corrupt(file_no, offset, kind,
                                     trailer[TRAILER_KIND] == KVI_SST_LOST
                                         ? "its entries were lost in earlier damage"
                                         : "the checksum does not match");
    raw_len = kvi_get_u32(trailer + TRAILER_RAW_LEN);
    if (trailer[TRAILER_KIND] != (uint8_t)kind)
        return kvi_sst_block_corrupt(file_no, offset, kind, "it is a block of another kind");
    if (trailer[TRAILER_COMPRESSION] > (kind == KVI_SST_DATA ? KVI_SST_COLUMNS : KVI_SST_ZSTD) ||
        kvi_get_u16(trailer + TRAILER_ZERO) != 0)
        return kvi_sst_block_corrupt(file_no, offset, kind, "its trailer is malformed");
    if (raw_len == 0 || raw_len > KVI_SST_BLOCK_MAX ||
        (trailer[TRAILER_COMPRESSION] == KVI_SST_PLAIN
             ? raw_len != payload_len
             : raw_len > kvi_sst_unpacked_max(payload_len)))
        return kvi_sst_block_corrupt(file_no, offset, kind,
                                     "its uncompressed length is out of range");
    out->payload = kvi_slice_of(data, payload_len);
    out->compression = (enum kvi_sst_compression)trailer[TRAILER_COMPRESSION];
    out->raw_len = raw_len;
    return KV_OK;
}

void kvi_sst_block_begin_trailer(uint8_t *trailer, enum kvi_sst_block_kind kind,
                                 enum kvi_sst_compression compression, size_t raw_len)
{
    memset(trailer, 0, KVI_SST_TRAILER_LEN);
    trailer[TRAILER_COMPRESSION] = (uint8_t)compression;
    trailer[TRAILER_KIND] = (uint8_t)kind;
    kvi_put_u32(trailer + TRAILER_RAW_LEN, (uint32_t)raw_len);
}

void kvi_sst_block_put_trailer(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                               enum kvi_sst_block_kind kind, uint8_t *payload, size_t len,
                               enum kvi_sst_compression compression, size_t raw_len)
{
    uint8_t *trailer = payload + len;

    kvi_sst_block_begin_trailer(trailer, kind, compression, raw_len);
    kvi_put_u64(
        trailer + TRAILER_CHECKSUM,
        kvi_hash64(payload, len + TRAILER_CHECKSUM,
                   kvi_sst_block_seed(kvi_sst_store_seed(ctx, file_no), file_no, offset, kind)));
}

int kvi_sst_block_encode(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                         enum kvi_sst_block_kind kind, int level, kvi_slice raw, kvi_buf *scratch,
                         kvi_buf *out)
{
    kvi_slice payload = raw;
    bool packed = false;
    uint8_t *start;
    int err = KV_OK;

    KVI_ASSERT(raw.len > 0 && raw.len <= KVI_SST_BLOCK_MAX);
    if (level != KV_COMPRESS_NONE)
        err = kvi_sst_compress(ctx->codec, level, raw, scratch, &packed);
    if (err)
        return err;
    if (packed)
        payload = kvi_buf_slice(scratch);
    err = kvi_buf_reserve(out, payload.len + KVI_SST_TRAILER_LEN);
    if (err)
        return err;
    start = out->data + out->len;
    memcpy(start, payload.data, payload.len);
    kvi_sst_block_put_trailer(ctx, file_no, offset, kind, start, payload.len,
                              packed ? KVI_SST_ZSTD : KVI_SST_PLAIN, raw.len);
    out->len += payload.len + KVI_SST_TRAILER_LEN;
    return KV_OK;
}

int kvi_sst_block_encode_columns(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                                 int level, kvi_slice raw, kvi_buf *scratch, kvi_buf *out,
                                 size_t *plain_len)
{
    size_t start = out->len, most = raw.len - raw.len / 8, framed;
    int err;

    kvi_buf_clear(scratch);
    err = kvi_buf_reserve(scratch, raw.len);
    if (err)
        return err;
    scratch->len = kvi_sst_columns_encode(raw, scratch->data);
    framed = scratch->len + KVI_SST_FRAME_HEAD;
    *plain_len = framed <= most ? framed : raw.len;
    if (level != KV_COMPRESS_NONE)
        err = kvi_sst_compress_frame(ctx->codec, level, kvi_buf_slice(scratch), out);
    if (out->len - start > kvi_min_size(most, framed - framed / ZSTD_SAVES_PART))
        out->len = start;
    if (!err && out->len == start && framed > most)
        return kvi_sst_block_encode(ctx, file_no, offset, KVI_SST_DATA, KV_COMPRESS_NONE, raw,
                                    scratch, out);
    if (!err && out->len == start)
        err = kvi_sst_store_frame(kvi_buf_slice(scratch), out);
    if (!err)
        err = kvi_buf_reserve(out, KVI_SST_TRAILER_LEN);
    if (err)
        return err;
    kvi_sst_block_put_trailer(ctx, file_no, offset, KVI_SST_DATA, out->data + start,
                              out->len - start, KVI_SST_COLUMNS, raw.len);
    out->len += KVI_SST_TRAILER_LEN;
    return KV_OK;
}
