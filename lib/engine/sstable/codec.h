/*
 * Block compression with zstd. Contexts are pooled, because creating one costs more than
 * compressing a block. Any thread.
 *
 * 1. At most KVI_SST_CODEC_POOL idle contexts of each kind are kept, each of at most
 *    KVI_SST_CODEC_KEEP_MAX bytes and a small part of the budget. Additional ones are created on
 *    demand and freed after use.
 * 2. Their memory comes from the store's allocator, and may be charged to a budget.
 */
#ifndef KVI_SSTABLE_CODEC_H
#define KVI_SSTABLE_CODEC_H

#include "engine/sstable/table_env.h"
#include "system/base/buf.h"

#define KVI_SST_CODEC_POOL           4
#define KVI_SST_CODEC_KEEP_MAX       (UINT32_C(4) << 20)
#define KVI_SST_CODEC_BUDGET_DIVISOR 16u

int kvi_sst_codec_new(const kvi_mem *mem, kvi_os_jitter *jitter, kvi_sst_codec **out) KVI_NODISCARD;
/** Charges the zstd contexts that are created from now on as KVI_BUDGET_WORK. budget is borrowed.
 *  No other thread may use the codec during this call. */
void kvi_sst_codec_charge(kvi_sst_codec *c, kvi_budget *budget);
/** No thread may use the codec any more. NULL is allowed. */
void kvi_sst_codec_free(kvi_sst_codec *c);

/** Compresses raw at a zstd level or with KV_COMPRESS_FAST, and replaces the content of out. KV_OK,
 *  KV_ENOMEM. Sets *smaller to whether this saved at least an eighth; otherwise ignore out. */
int kvi_sst_compress(kvi_sst_codec *c, int level, kvi_slice raw, kvi_buf *out, bool *smaller)
    KVI_NODISCARD;

/** Appends raw to out as one frame, even if that saves nothing. kvi_sst_decompress() reads a series
 *  of frames like one. KV_OK, KV_ENOMEM. */
int kvi_sst_compress_frame(kvi_sst_codec *c, int level, kvi_slice raw, kvi_buf *out) KVI_NODISCARD;

#define KVI_SST_FRAME_HEAD 9u /* bytes that kvi_sst_store_frame() adds */

/** Appends raw, of at most KVI_SST_COLUMNS_MAX bytes, to out as a frame without compression. If the
 *  table is damaged, the search for its blocks finds this frame like a compressed one. KV_OK,
 *  KV_ENOMEM. */
int kvi_sst_store_frame(kvi_slice raw, kvi_buf *out) KVI_NODISCARD;

/** The destination of a stream of bytes. */
typedef struct kvi_sst_sink {
    int (*write)(void *user, const uint8_t *data, size_t len);
    void *user;
} kvi_sst_sink;

/** Like kvi_sst_compress(), for the concatenation of two parts, neither of them empty. Streams
 *  them, so it needs only a small part of the budget. The frame is passed to `out` only if
 *  compression saves at least an eighth, which *smaller reports. Also returns the errors of
 *  `out`. */
int kvi_sst_compress_stream(const kvi_sst_env *ctx, int level, const kvi_slice parts[2],
                            kvi_sst_sink out, bool *smaller) KVI_NODISCARD;

/** Returns an upper bound for the decompressed size of packed_len bytes: a zstd block takes at
 *  least 4 bytes and contains at most 128 KiB. So a few corrupt bytes cannot cause a large
 *  allocation. */
static inline uint64_t kvi_sst_unpacked_max(size_t packed_len)
{
    return ((uint64_t)packed_len / 4 + 1) * ((uint64_t)128 << 10);
}

/** Returns whether a frame begins with Huffman codes, which KV_COMPRESS_FAST does not write.
 *  Decoding the Huffman table takes much of the time to decompress a small block. */
bool kvi_sst_has_huffman_codes(kvi_slice packed);

/** Decompresses packed to exactly raw_len bytes. KV_ECORRUPT: the data is malformed or has another
 *  length; the caller, which knows the file, sets the thread's error detail. KV_ENOMEM. */
int kvi_sst_decompress(kvi_sst_codec *c, kvi_slice packed, uint8_t *raw, size_t raw_len)
    KVI_NODISCARD;

/** Like kvi_sst_decompress(), for a block that was compressed in columns (block_columns.h). Also
 *  converts the columns back to the block's payload. */
int kvi_sst_decompress_columns(kvi_sst_codec *c, kvi_slice packed, uint8_t *raw, size_t raw_len)
    KVI_NODISCARD;

#endif
