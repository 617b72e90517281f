/*
 * Writes a block in pieces; see the header for the contract.
 */
#include "engine/sstable/block_stream.h"

#include "engine/sstable/block.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "system/base/hash_parts.h"

typedef struct hashing_sink {
    kvi_hasher *hasher;
    kvi_sst_sink out;
} hashing_sink;

static int hash_and_write(void *user, const uint8_t *data, size_t len)
{
    const hashing_sink *s = user;

    kvi_hasher_add(s->hasher, data, len);
    return s->out.write(s->out.user, data, len);
}

int kvi_sst_block_stream(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset, int level,
                         kvi_slice head, kvi_slice value, kvi_sst_sink out)
{
    const kvi_slice parts[2] = {head, value};
    uint8_t trailer[KVI_SST_TRAILER_LEN];
    size_t hashed = sizeof trailer - sizeof(uint64_t);
    hashing_sink s = {NULL, out};
    bool packed = false;
    int err = KV_OK;

    if (value.len > KVI_SST_BLOCK_MAX - head.len)
        return kvi_error_set(
            KV_ETOOBIG, "a block of %zu bytes has no space for a value of %zu; its limit is fixed",
            head.len, value.len);
    s.hasher = kvi_hasher_new(ctx->mem, kvi_sst_block_seed(kvi_sst_store_seed(ctx, file_no),
                                                           file_no, offset, KVI_SST_DATA));
    if (!s.hasher)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the checksum of a block");
    if (level != KV_COMPRESS_NONE)
        err =
            kvi_sst_compress_stream(ctx, level, parts, (kvi_sst_sink){hash_and_write, &s}, &packed);
    for (size_t i = 0; !err && !packed && i < 2; i++)
        err = hash_and_write(&s, parts[i].data, parts[i].len);
    kvi_sst_block_begin_trailer(trailer, KVI_SST_DATA, packed ? KVI_SST_ZSTD : KVI_SST_PLAIN,
                                head.len + value.len);
    kvi_hasher_add(s.hasher, trailer, hashed);
    kvi_put_u64(trailer + hashed, kvi_hasher_sum(s.hasher));
    kvi_mem_free_aligned(ctx->mem, s.hasher);
    return err ? err : out.write(out.user, trailer, sizeof trailer);
}
