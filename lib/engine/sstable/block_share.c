/*
 * Finds the entry at a fraction of a block's stored bytes; see the header for the contract.
 */
#include "engine/sstable/block_share.h"

#include "engine/sstable/codec.h"

#define ENTRY_STORED 6u  /* bytes that the slot and the tag of an entry take after compression */
#define ENTRY_PLAIN  16u /* bytes of an entry's slot and tag without compression */
#define LEVEL        1   /* the fastest level of zstd that has entropy coding */
/* For the estimate, only this many bytes of each key and value are compressed. The rest is assumed
 * to shrink at the ratio of the whole block. */
#define PART_MAX     (UINT32_C(16) << 10)

/** The state for estimating the stored size of the first entries of a block. */
typedef struct scales {
    const kvi_sst_env *ctx;
    kvi_sst_block_cursor *bc;
    double ratio; /* stored bytes of the block for each byte of its entries; 1: not compressed */
    kvi_buf raw, packed;
} scales;

static int gather(scales *s, kvi_slice part, uint64_t *rest)
{
    size_t len = s->ratio < 1 ? kvi_min_size(part.len, PART_MAX) : 0;

    *rest += part.len - len;
    return len > 0 ? kvi_buf_append(&s->raw, part.data, len) : KV_OK;
}

/** Sets *bytes to the size on disk of the block's first `count` entries, and moves the cursor to
 *  the last of these entries. */
static int weigh(scales *s, uint32_t count, double *bytes)
{
    const kvi_cursor *c = &s->bc->c;
    uint64_t rest = 0;
    int err = KV_OK;

    kvi_buf_clear(&s->raw);
    kvi_buf_clear(&s->packed);
    for (uint32_t i = 0; !err && i < count; i++) {
        err = i == 0 ? kvi_sst_block_cursor_first(s->bc) : kvi_sst_block_cursor_next(s->bc);
        if (!err)
            err = gather(s, c->key, &rest);
        if (!err)
            err = gather(s, c->value, &rest);
    }
    if (!err && s->raw.len > 0)
        err = kvi_sst_compress_frame(s->ctx->codec, LEVEL, kvi_buf_slice(&s->raw), &s->packed);
    *bytes = (double)s->packed.len + (double)rest * s->ratio +
             (double)count * (s->ratio < 1 ? ENTRY_STORED : ENTRY_PLAIN);
    return err;
}

/** Moves by binary search to the entry that lies at the fraction `share` of the stored bytes of
 *  `count` entries: the first entry that ends after that point. */
static int search(scales *s, uint32_t count, double share, double *end)
{
    uint32_t before = 0, upto = count;
    double all, bytes;
    int err = weigh(s, count, &all);

    *end = 1;
    while (!err && upto - before > 1) {
        uint32_t middle = before + (upto - before) / 2;

        err = weigh(s, middle, &bytes);
        if (bytes / all > share) {
            upto = middle;
            *end = bytes < all ? bytes / all : 1;
        } else {
            before = middle;
        }
    }
    s->ratio = 1; /* so that weigh() only moves to the entry, and compresses nothing */
    return err ? err : weigh(s, upto, &bytes);
}

int kvi_sst_block_seek_share(const kvi_sst_env *ctx, kvi_sst_block_cursor *bc, uint64_t stored_len,
                             double share, double *end)
{
    scales s = {.ctx = ctx, .bc = bc, .ratio = 1};
    uint64_t bytes = 0;
    uint32_t count = 0;
    int err;

    for (err = kvi_sst_block_cursor_first(bc); !err && bc->c.valid;
         err = kvi_sst_block_cursor_next(bc)) {
        bytes += bc->c.key.len + bc->c.value.len;
        count++;
    }
    if (err || count == 0)
        return err;
    if (count > 1 && stored_len < bytes)
        s.ratio = (double)stored_len / (double)bytes;
    kvi_buf_init(&s.raw, ctx->mem);
    kvi_buf_init(&s.packed, ctx->mem);
    err = search(&s, count, share, end);
    kvi_buf_deinit(&s.raw);
    kvi_buf_deinit(&s.packed);
    return err;
}
