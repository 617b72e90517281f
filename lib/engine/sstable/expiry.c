/*
 * Expiry times of a table; see the header for the contract.
 */
#include "engine/sstable/expiry.h"

#include "engine/sstable/table_salvage.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/histogram.h"

#define STALE_PART 2u /* a table is stale once 1 / STALE_PART of its bytes has expired */
/* A stale table is not rewritten if it becomes stale only in the last 1 / SOON_PART of its life,
 * because it can soon be dropped as a whole. */
#define SOON_PART  4u

/* --- counting ----------------------------------------------------------------------------- */

void kvi_sst_expiry_begin(kvi_sst_expiry_count *c, int64_t now_ms)
{
    *c = (kvi_sst_expiry_count){.begin_ms = now_ms > 0 ? now_ms : 1, .last_ms = 1};
}

void kvi_sst_expiry_add(kvi_sst_expiry_count *c, kvi_slice key, uint64_t tag, kvi_slice value)
{
    uint64_t bytes = key.len + value.len;
    int64_t expires_ms;

    c->entries++;
    c->bytes += bytes;
    if (kvi_tag_kind(tag) == KVI_KIND_DELETE)
        return;
    if (kvi_tag_kind(tag) != KVI_KIND_PUT_EXPIRING || value.len < KVI_EXPIRES_LEN) {
        c->lasting = true;
        return;
    }
    expires_ms = (int64_t)kvi_get_u64(value.data);
    if (expires_ms > c->last_ms)
        c->last_ms = expires_ms;
    if (expires_ms > c->begin_ms)
        c->expiring[kvi_histogram_bucket((uint64_t)(expires_ms - c->begin_ms))] += bytes;
    else
        c->expired += bytes;
}

/* Returns the time by which half of the bytes will have expired. The result may be too late by up
 * to an eighth of the time remaining until then. */
static int64_t half_expired_ms(const kvi_sst_expiry_count *c)
{
    uint64_t expired = c->expired, enough = c->bytes / STALE_PART + 1;

    if (expired >= enough)
        return c->begin_ms;
    for (unsigned i = 0; i + 1 < KV_LATENCY_BUCKETS; i++) {
        expired += c->expiring[i];
        if (expired >= enough)
            return c->begin_ms + (int64_t)kvi_histogram_bound(i + 1);
    }
    return KVI_SST_EXPIRY_NEVER;
}

kvi_sst_expiry kvi_sst_expiry_end(const kvi_sst_expiry_count *c, uint64_t entries)
{
    kvi_sst_expiry e = {half_expired_ms(c), KVI_SST_EXPIRY_NEVER};

    KVI_ASSERT(c->entries <= entries);
    if (c->lasting || c->entries < entries)
        return e;
    e.dead_ms = c->last_ms;
    if (e.stale_ms < KVI_SST_EXPIRY_NEVER &&
        e.stale_ms >= e.dead_ms - (e.dead_ms - c->begin_ms) / (int64_t)SOON_PART)
        e.stale_ms = e.dead_ms;
    return e;
}

/* --- reading ------------------------------------------------------------------------------ */

static void count_block(kvi_sst_table_salvage *s, uint32_t block, kvi_sst_expiry_count *c)
{
    kvi_sst_block_cursor *entries = &s->entries;
    int err = kvi_sst_table_salvage_read(s, block);

    while (!err && entries->c.valid) {
        kvi_sst_expiry_add(c, entries->c.key, entries->c.tag, entries->c.value);
        err = kvi_sst_block_cursor_next(entries);
    }
}

/* Damaged blocks are ignored, because other code finds and reports them. */
int kvi_sst_expiry_sample(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                          const kvi_sst_built *recorded, int64_t now_ms, kvi_sst_expiry *out)
{
    kvi_sst_expiry_count *c = kvi_mem_zalloc(ctx->mem, 1, sizeof *c);
    kvi_sst_table_salvage s;
    uint32_t blocks, most;
    int err;

    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to sample a table");
    kvi_sst_expiry_begin(c, now_ms);
    err = kvi_sst_table_salvage_open(&s, ctx, file, file_no, recorded);
    if (!err) {
        blocks = kvi_sst_table_salvage_blocks(&s);
        most = blocks < KVI_SST_EXPIRY_SAMPLE ? blocks : KVI_SST_EXPIRY_SAMPLE;
        for (uint32_t i = 0; i < most; i++)
            count_block(&s, (uint32_t)((uint64_t)i * blocks / most), c);
        kvi_sst_table_salvage_close(&s);
        /* Some entries outside the sample may have no expiry, so pass an unlimited entry count. */
        *out = kvi_sst_expiry_end(c, UINT64_MAX);
    }
    kvi_mem_free(ctx->mem, c);
    return err;
}
