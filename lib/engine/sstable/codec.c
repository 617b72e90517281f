/*
 * The only file that uses zstd; see the header for the contract.
 */
#define ZSTD_STATIC_LINKING_ONLY /* for contexts with a custom allocator */

#include "engine/sstable/codec.h"

#include <zstd.h>
#include <zstd_errors.h>

#include "engine/sstable/block_columns.h"
#include "system/base/budget_mem.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* The level of KV_COMPRESS_FAST. At negative levels zstd stores literals without Huffman codes,
 * whose tables take most of the time to decompress a small block. The format is the same. */
#define LEVEL_FAST (-1)

/* When a huge value is compressed as a stream, the zstd window is about 1 / LOOKBACK_DIVISOR of the
 * budget. The zstd context takes up to eight times as much at the usual levels. */
#define LOOKBACK_DIVISOR 128u
#define LOOKBACK_LOG_MIN 15
#define LOOKBACK_LOG_MAX 23

typedef struct unpacker {
    ZSTD_DCtx *zstd;
    const kvi_mem *mem; /* the allocator of this struct */
    /* This buffer is not on the stack, because the stack belongs to the application's thread and
     * may be small. */
    uint8_t columns[KVI_SST_COLUMNS_MAX + KVI_SST_COLUMNS_SLACK];
} unpacker;

struct kvi_sst_codec {
    kvi_mem mem;
    /* Charges zstd contexts to the budget; if zeroed, they are not charged. */
    kvi_budget_mem charged;
    kvi_os_mutex lock;
    ZSTD_CCtx *packers[KVI_SST_CODEC_POOL]; /* idle zstd compression contexts */
    unpacker *unpackers[KVI_SST_CODEC_POOL];
    unsigned packer_count, unpacker_count;
};

static void *codec_alloc(void *mem, size_t bytes)
{
    return kvi_mem_alloc(mem, bytes);
}

static void codec_free(void *mem, void *ptr)
{
    kvi_mem_free(mem, ptr);
}

static ZSTD_customMem custom_mem(kvi_sst_codec *c)
{
    return (ZSTD_customMem){codec_alloc, codec_free, c->charged.budget ? &c->charged.mem : &c->mem};
}

static void free_unpacker(unpacker *u)
{
    ZSTD_freeDCtx(u->zstd);
    kvi_mem_free(u->mem, u);
}

static unpacker *new_unpacker(kvi_sst_codec *c)
{
    ZSTD_customMem mem = custom_mem(c);
    unpacker *u = kvi_mem_alloc(mem.opaque, sizeof *u);

    if (!u)
        return NULL;
    u->mem = mem.opaque;
    u->zstd = ZSTD_createDCtx_advanced(mem);
    if (u->zstd)
        return u;
    free_unpacker(u);
    return NULL;
}

int kvi_sst_codec_new(const kvi_mem *mem, kvi_os_jitter *jitter, kvi_sst_codec **out)
{
    kvi_sst_codec *c = kvi_mem_zalloc(mem, 1, sizeof *c);

    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for the codec", sizeof *c);
    c->mem = *mem;
    kvi_os_mutex_init(&c->lock, KVI_RANK_CODEC, jitter);
    *out = c;
    return KV_OK;
}

void kvi_sst_codec_charge(kvi_sst_codec *c, kvi_budget *budget)
{
    /* A flush would not free a zstd context. */
    kvi_budget_mem_init(&c->charged, &c->mem, budget, true);
}

void kvi_sst_codec_free(kvi_sst_codec *c)
{
    kvi_mem mem;

    if (!c)
        return;
    while (c->packer_count > 0)
        ZSTD_freeCCtx(c->packers[--c->packer_count]);
    while (c->unpacker_count > 0)
        free_unpacker(c->unpackers[--c->unpacker_count]);
    kvi_os_mutex_deinit(&c->lock);
    mem = c->mem;
    kvi_mem_free(&mem, c);
}

/* Creates a compression context. Its frames omit size and checksum, which the block's trailer
 * has. */
static ZSTD_CCtx *new_packer(kvi_sst_codec *c)
{
    ZSTD_CCtx *packer = ZSTD_createCCtx_advanced(custom_mem(c));

    if (!packer)
        return NULL;
    if (ZSTD_isError(ZSTD_CCtx_setParameter(packer, ZSTD_c_contentSizeFlag, 0)) ||
        ZSTD_isError(ZSTD_CCtx_setParameter(packer, ZSTD_c_checksumFlag, 0)) ||
        ZSTD_isError(ZSTD_CCtx_setParameter(packer, ZSTD_c_dictIDFlag, 0))) {
        ZSTD_freeCCtx(packer);
        return NULL;
    }
    return packer;
}

static ZSTD_CCtx *take_packer(kvi_sst_codec *c)
{
    ZSTD_CCtx *packer = NULL;

    kvi_os_mutex_lock(&c->lock);
    if (c->packer_count > 0)
        packer = c->packers[--c->packer_count];
    kvi_os_mutex_unlock(&c->lock);
    return packer ? packer : new_packer(c);
}

static bool may_keep(const kvi_sst_codec *c, size_t bytes)
{
    return bytes <= KVI_SST_CODEC_KEEP_MAX &&
           (!c->charged.budget || bytes <= c->charged.budget->limit / KVI_SST_CODEC_BUDGET_DIVISOR);
}

static void give_packer(kvi_sst_codec *c, ZSTD_CCtx *packer)
{
    bool keep = may_keep(c, ZSTD_sizeof_CCtx(packer));

    kvi_os_mutex_lock(&c->lock);
    keep = keep && c->packer_count < KVI_SST_CODEC_POOL;
    if (keep)
        c->packers[c->packer_count++] = packer;
    kvi_os_mutex_unlock(&c->lock);
    if (!keep)
        ZSTD_freeCCtx(packer);
}

static unpacker *take_unpacker(kvi_sst_codec *c)
{
    unpacker *u = NULL;

    kvi_os_mutex_lock(&c->lock);
    if (c->unpacker_count > 0)
        u = c->unpackers[--c->unpacker_count];
    kvi_os_mutex_unlock(&c->lock);
    return u ? u : new_unpacker(c);
}

static void give_unpacker(kvi_sst_codec *c, unpacker *u)
{
    bool keep = may_keep(c, ZSTD_sizeof_DCtx(u->zstd) + sizeof *u);

    kvi_os_mutex_lock(&c->lock);
    keep = keep && c->unpacker_count < KVI_SST_CODEC_POOL;
    if (keep)
        c->unpackers[c->unpacker_count++] = u;
    kvi_os_mutex_unlock(&c->lock);
    if (!keep)
        free_unpacker(u);
}

static int out_of_memory(void)
{
    return kvi_error_set(KV_ENOMEM, "cannot allocate memory for zstd");
}

/* Compresses raw into a zstd frame, and appends the frame to out if it has at most `limit`
 * bytes. */
static int append_frame(kvi_sst_codec *c, int level, kvi_slice raw, size_t limit, kvi_buf *out)
{
    ZSTD_CCtx *packer;
    size_t n;
    int err;

    KVI_ASSERT((level >= 1 || level == KV_COMPRESS_FAST) && raw.len > 0);
    err = kvi_buf_reserve(out, limit);
    if (err)
        return err;
    packer = take_packer(c);
    if (!packer)
        return out_of_memory();
    n = ZSTD_CCtx_setParameter(packer, ZSTD_c_compressionLevel,
                               level == KV_COMPRESS_FAST ? LEVEL_FAST : level);
    if (!ZSTD_isError(n))
        n = ZSTD_compress2(packer, out->data + out->len, limit, raw.data, raw.len);
    if (ZSTD_isError(n))
        err = ZSTD_getErrorCode(n) == ZSTD_error_memory_allocation ? out_of_memory() : KV_OK;
    if (err) {
        ZSTD_freeCCtx(packer);
        return err;
    }
    give_packer(c, packer);
    out->len += ZSTD_isError(n) ? 0 : n;
    return KV_OK;
}

int kvi_sst_compress(kvi_sst_codec *c, int level, kvi_slice raw, kvi_buf *out, bool *smaller)
{
    int err;

    kvi_buf_clear(out);
    err = append_frame(c, level, raw, raw.len - raw.len / 8, out);
    if (!err)
        *smaller = out->len > 0;
    return err;
}

int kvi_sst_compress_frame(kvi_sst_codec *c, int level, kvi_slice raw, kvi_buf *out)
{
    size_t before = out->len;
    int err = append_frame(c, level, raw, ZSTD_compressBound(raw.len), out);

    KVI_ASSERT(err || out->len > before); /* every frame fits into ZSTD_compressBound() */
    return err;
}

int kvi_sst_store_frame(kvi_slice raw, kvi_buf *out)
{
    /* The magic number, a window of 8 KiB, and the header of a last, raw block (RFC 8878). */
    uint8_t head[KVI_SST_FRAME_HEAD] = {0x28, 0xb5, 0x2f, 0xfd, 0, 3 << 3};
    int err;

    KVI_ASSERT(raw.len <= KVI_SST_COLUMNS_MAX);
    head[6] = (uint8_t)(raw.len << 3 | 1);
    kvi_put_u16(head + 7, (uint16_t)(raw.len >> 5));
    err = kvi_buf_append(out, head, sizeof head);
    return err ? err : kvi_buf_append(out, raw.data, raw.len);
}

typedef struct frame_stream {
    ZSTD_CCtx *packer;
    const kvi_slice *parts;
    size_t piece_len; /* bytes that are compressed at a time */
    kvi_buf packed;   /* has space for one compressed piece */
    bool smaller;
} frame_stream;

/** Compresses the parts to `out`. If out is NULL, this is a trial: it writes nothing, and stops as
 *  soon as compression has saved an eighth of the size. */
static int stream_frame(frame_stream *s, const kvi_sst_sink *out)
{
    size_t first = s->parts[0].len, len = first + s->parts[1].len, made = 0;
    int err = KV_OK;

    (void)ZSTD_CCtx_reset(s->packer, ZSTD_reset_session_only);
    (void)ZSTD_CCtx_setPledgedSrcSize(s->packer, len);
    for (size_t at = 0; !err && at < len && (out || !s->smaller);) {
        kvi_slice part = s->parts[at >= first];
        size_t from = at >= first ? at - first : at, left;
        ZSTD_inBuffer raw = {part.data, kvi_min_size(from + s->piece_len, part.len), from};
        ZSTD_outBuffer packed = {s->packed.data, s->packed.cap, 0};

        at += raw.size - from;
        left = ZSTD_compressStream2(s->packer, &packed, &raw, at < len ? ZSTD_e_flush : ZSTD_e_end);
        if (ZSTD_isError(left))
            return out_of_memory();
        KVI_ASSERT(left == 0 && raw.pos == raw.size);
        made += packed.pos;
        s->smaller = s->smaller || made + len / 8 <= at;
        if (out)
            err = out->write(out->user, s->packed.data, packed.pos);
    }
    return err;
}

int kvi_sst_compress_stream(const kvi_sst_env *ctx, int level, const kvi_slice parts[2],
                            kvi_sst_sink out, bool *smaller)
{
    frame_stream s = {.packer = new_packer(ctx->codec), .parts = parts};
    int lookback_log = LOOKBACK_LOG_MAX, err;

    if (!s.packer)
        return out_of_memory();
    while (lookback_log > LOOKBACK_LOG_MIN &&
           (ctx->budget->limit / LOOKBACK_DIVISOR) >> lookback_log == 0)
        lookback_log--;
    (void)ZSTD_CCtx_setParameter(s.packer, ZSTD_c_windowLog, lookback_log);
    (void)ZSTD_CCtx_setParameter(s.packer, ZSTD_c_compressionLevel,
                                 level == KV_COMPRESS_FAST ? LEVEL_FAST : level);
    s.piece_len = kvi_min_size((size_t)1 << lookback_log, ZSTD_BLOCKSIZE_MAX);
    kvi_buf_init(&s.packed, ctx->mem);
    err = kvi_buf_reserve(&s.packed, ZSTD_compressBound(s.piece_len));
    if (!err)
        err = stream_frame(&s, NULL);
    if (!err && s.smaller)
        err = stream_frame(&s, &out);
    if (!err)
        *smaller = s.smaller;
    kvi_buf_deinit(&s.packed);
    ZSTD_freeCCtx(s.packer);
    return err;
}

bool kvi_sst_has_huffman_codes(kvi_slice packed)
{
    /* RFC 8878: COMPRESSED is the type code both of a block and of its literals. */
    enum { BLOCK_HEAD = 3, COMPRESSED = 2 };
    size_t at = ZSTD_frameHeaderSize(packed.data, packed.len);
    const uint8_t *bytes = packed.data;

    return !ZSTD_isError(at) && at + BLOCK_HEAD < packed.len &&
           (bytes[at] >> 1 & 3) == COMPRESSED && (bytes[at + BLOCK_HEAD] & 3) == COMPRESSED;
}

/* Decompresses packed to at most *len bytes, and sets *len to their number. */
static int unpack(unpacker *u, kvi_slice packed, uint8_t *out, size_t *len)
{
    *len = ZSTD_decompressDCtx(u->zstd, out, *len, packed.data, packed.len);
    if (!ZSTD_isError(*len))
        return KV_OK;
    return ZSTD_getErrorCode(*len) == ZSTD_error_memory_allocation ? out_of_memory() : KV_ECORRUPT;
}

int kvi_sst_decompress(kvi_sst_codec *c, kvi_slice packed, uint8_t *raw, size_t raw_len)
{
    unpacker *u = take_unpacker(c);
    size_t len = raw_len;
    int err;

    if (!u)
        return out_of_memory();
    err = unpack(u, packed, raw, &len);
    give_unpacker(c, u);
    return err || len == raw_len ? err : KV_ECORRUPT;
}

int kvi_sst_decompress_columns(kvi_sst_codec *c, kvi_slice packed, uint8_t *raw, size_t raw_len)
{
    unpacker *u = take_unpacker(c);
    size_t len = KVI_SST_COLUMNS_MAX;
    int err;

    if (!u)
        return out_of_memory();
    err = unpack(u, packed, u->columns, &len);
    if (!err && !kvi_sst_columns_decode(kvi_slice_of(u->columns, len), raw, raw_len))
        err = KV_ECORRUPT;
    give_unpacker(c, u);
    return err;
}
