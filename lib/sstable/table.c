/*
 * Reads from an open table; see table.h and table_read.h for the contracts.
 */
#include <inttypes.h>

#include "base/check.h"
#include "base/error.h"
#include "sstable/block_cache.h"
#include "sstable/block_search.h"
#include "sstable/table_readahead.h"

/* Longest stored block that is read for a caller that must not wait. A longer one takes too long to
 * verify and decompress. */
#define AT_ONCE_MAX 8192u

size_t kvi_sst_table_memory(const kvi_sst_table *t)
{
    return sizeof *t + t->index_block->charged + t->index.bytes +
           (t->meta_block ? t->meta_block->charged : 0) + (t->filter ? t->filter->charged : 0);
}

void kvi_sst_table_drop_cached(const kvi_sst_table *t)
{
    for (uint32_t i = 0; i < t->index.count; i++)
        kvi_sst_cache_drop(t->ctx->cache, t->file_no, t->index.places[i].offset);
    (void)kvi_epoch_poll(t->ctx->epoch);
}

const kvi_sst_meta *kvi_sst_table_meta(const kvi_sst_table *t)
{
    return &t->meta;
}

bool kvi_sst_table_has_missing_ranges(const kvi_sst_table *t)
{
    for (uint32_t i = 0; t->gaps && i < t->index.count; i++)
        if (t->gaps[i] != KVI_SST_NO_GAP)
            return true;
    return t->index.incomplete;
}

uint32_t kvi_sst_table_blocks_before(const kvi_sst_table *t, kvi_slice key, uint32_t *all)
{
    *all = t->index.count;
    return kvi_sst_index_search(&t->index, key, KVI_TAG_NEWEST);
}

bool kvi_sst_table_filter_has(const kvi_sst_table *t, uint64_t hash)
{
    return t->filter && kvi_sst_bloom_may_have(&t->bloom, hash);
}

int kvi_sst_table_check_gap(const kvi_sst_table *t, uint32_t block)
{
    if (KVI_LIKELY(!t->gaps) || t->gaps[block] == KVI_SST_NO_GAP)
        return KV_OK;
    if (t->gaps[block] == KVI_SST_GAP_UNREAD)
        return kvi_error_set(KV_EIO,
                             "table %06" PRIu64
                             ".sst: the disk failed to read it from offset %" PRIu64 " on",
                             t->file_no, t->index.places[block].offset);
    return kvi_sst_block_corrupt(
        t->file_no, t->index.places[block].offset, KVI_SST_DATA,
        "it cannot be located, because the footer or the index is damaged too");
}

/* Reads a block from disk, or from the read-ahead buffer. */
static int read_block(const kvi_sst_table *t, kvi_sst_handle at, kvi_sst_readahead *ahead,
                      kvi_sst_block **out)
{
    kvi_slice bytes;
    int err;

    if (ahead) {
        err = kvi_sst_readahead_stored_block(ahead, at, &bytes);
        if (!err)
            err = kvi_sst_block_decode(t->ctx, t->file_no, at, KVI_SST_DATA, KVI_BUDGET_CACHE,
                                       bytes, out);
        if (!err)
            return KV_OK;
        /* The failure may concern bytes after this block, so read the block alone. */
        kvi_sst_readahead_set_table(ahead, t);
    }
    return kvi_sst_block_read(t->ctx, t->file, t->file_no, at, KVI_SST_DATA, KVI_BUDGET_CACHE, out);
}

/* Reads a block from the system's page cache. That costs less than to hand the read to another
 * thread. KVI_AGAIN: the disk was asked for it instead. The read that follows reports any error. */
static int read_block_at_once(const kvi_sst_table *t, kvi_sst_handle at, kvi_sst_block **out)
{
    const struct kvi_os_file_ops *ops = t->file->ops;
    uint8_t bytes[AT_ONCE_MAX];

    if (ops->read_cached && at.len >= KVI_SST_TRAILER_LEN && at.len <= sizeof bytes &&
        ops->read_cached(t->file, at.offset, bytes, (size_t)at.len) &&
        kvi_sst_block_decode(t->ctx, t->file_no, at, KVI_SST_DATA, KVI_BUDGET_CACHE,
                             kvi_slice_of(bytes, (size_t)at.len), out) == KV_OK)
        return KV_OK;
    if (ops->prefetch)
        ops->prefetch(t->file, at.offset, (size_t)at.len);
    return KVI_AGAIN;
}

int kvi_sst_table_block(const kvi_sst_table *t, uint32_t block, bool memory_only,
                        kvi_sst_readahead *ahead, kvi_sst_block **out)
{
    kvi_sst_block_location *place = &t->index.places[block];
    kvi_sst_cache *cache = t->ctx->cache;
    kvi_sst_block *b;
    int err;

    KVI_ASSERT(block < t->index.count);
    b = kvi_sst_cache_get(cache, t->file_no, place->offset, &place->slot);
    if (!b) {
        kvi_sst_handle at = kvi_sst_index_handle(&t->index, block);

        err = kvi_sst_table_check_gap(t, block);
        if (err)
            return err;
        err = memory_only ? read_block_at_once(t, at, &b) : read_block(t, at, ahead, &b);
        if (err)
            return err;
        kvi_sst_cache_put(cache, t->file_no, place->offset, &place->slot, b);
    }
    *out = b;
    return KV_OK;
}

int kvi_sst_table_block_once(const kvi_sst_table *t, uint32_t block, kvi_sst_readahead *ahead,
                             kvi_sst_block **out)
{
    int err = kvi_sst_table_check_gap(t, block);

    return err ? err : read_block(t, kvi_sst_index_handle(&t->index, block), ahead, out);
}

/* Searches one data block for the newest entry of key with tag <= max_tag. */
static int search_block(const kvi_sst_table *t, uint32_t block, kvi_slice key, uint64_t max_tag,
                        bool memory_only, kvi_sst_found *out)
{
    kvi_sst_slot *slot = &t->index.places[block].slot;

    out->block = kvi_sst_cache_peek(slot);
    if (KVI_LIKELY(out->block)) {
        kvi_sst_block_prefetch(out->block);
    } else {
        int err = kvi_sst_table_block(t, block, memory_only, NULL, &out->block);

        if (err)
            return err;
        out->owned = true;
    }
    if (kvi_sst_block_get(kvi_sst_block_raw(out->block), key, max_tag, &out->found, &out->tag,
                          &out->value) == KV_OK)
        return KV_OK;
    if (out->owned)
        kvi_sst_block_unref(out->block);
    return kvi_sst_table_bad_data(t, t->index.places[block].offset);
}

int kvi_sst_table_get(kvi_sst_table *t, kvi_slice key, uint64_t hash, uint64_t max_tag,
                      bool memory_only, kvi_sst_found *out, kvi_sst_get_info *info)
{
    kvi_sst_found result = {.found = false};
    uint32_t block;
    int err;

    *info = (kvi_sst_get_info){.filter_asked = t->filter != NULL};
    info->filter_no = t->filter && !kvi_sst_bloom_may_have(&t->bloom, hash);
    if (info->filter_no)
        goto answer;
    block = kvi_sst_index_search(&t->index, key, max_tag);
    if (block == t->index.count)
        goto answer;
    err = search_block(t, block, key, max_tag, memory_only, &result);
    if (err)
        return kvi_sst_table_report_block(t, block, err);
    info->peeked = !result.owned;
    KVI_ASSERT(!result.found || result.tag <= max_tag);
    if (!result.found) {
        if (result.owned)
            kvi_sst_block_unref(result.block);
        result = (kvi_sst_found){.found = false};
    }
answer:
    *out = result;
    return KV_OK;
}
