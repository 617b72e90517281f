/*
 * Reads from an open table; see table.h and table_read.h for the contracts.
 */
#include <inttypes.h>

#include "engine/sstable/block_cache.h"
#include "engine/sstable/block_search.h"
#include "engine/sstable/table_finder.h"
#include "engine/sstable/table_pieces.h"
#include "engine/sstable/table_readahead.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/prefetch.h"

/* While most gets find their key in a table, they do not read the table's filter from the disk.
 * Reading the filter would save no other read, and would displace a piece of the index from the
 * cache. A get that finds its key raises the table's hits by 1, up to HITS_MAX, and any other get
 * lowers `hits` by 2. Above HITS_MOST, the filter is not read. */
#define HITS_MAX  16u
#define HITS_MOST 8u

/* Building the Huffman table makes a small block slow to decompress. Only blocks up to this size
 * count as slow, because in a larger block that is a small part of the work. */
#define SMALL_BLOCK 16384u

size_t kvi_sst_table_memory(const kvi_sst_table *t)
{
    if (t->pieces)
        return sizeof *t + t->pieces->bytes + t->meta_block->charged;
    return sizeof *t + t->index_block->charged + t->index.bytes +
           (t->meta_block ? t->meta_block->charged : 0) + (t->filter ? t->filter->charged : 0);
}

bool kvi_sst_table_can_shrink(const kvi_sst_table *t)
{
    return !t->pieces && t->meta.index_pieces.len > 0;
}

void kvi_sst_table_drop_cached(const kvi_sst_table *t)
{
    if (t->pieces)
        kvi_sst_cache_drop_file(t->ctx->cache, t->file_no);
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

int kvi_sst_table_blocks_before(const kvi_sst_table *t, kvi_slice key, uint32_t *before,
                                uint32_t *all)
{
    kvi_sst_finder f;
    int err;

    kvi_sst_finder_init(&f, t, KVI_SST_READ_CACHED);
    err = kvi_sst_finder_seek(&f, key, KVI_TAG_NEWEST);
    kvi_sst_finder_release(&f);
    if (err)
        return err;
    *all = f.t->pieces ? f.t->pieces->blocks : f.t->index.count;
    *before = f.valid ? f.place.block : *all;
    return KV_OK;
}

/* Sets *at to the block that may contain key, without waiting for the disk. If key is past the last
 * block, *at is empty and lies at the end of the data. */
static int locate_at_once(const kvi_sst_table *t, kvi_slice key, kvi_sst_handle *at)
{
    kvi_sst_finder f;
    int err;

    kvi_sst_finder_init(&f, t, KVI_SST_READ_AT_ONCE);
    err = kvi_sst_finder_seek(&f, key, KVI_TAG_NEWEST);
    *at = !err && f.valid ? f.place.at : (kvi_sst_handle){.offset = t->data_end};
    kvi_sst_finder_release(&f);
    return err;
}

bool kvi_sst_table_prefetch(const kvi_sst_table *t, kvi_slice from, kvi_slice to, bool backward)
{
    kvi_sst_handle first, last;
    uint64_t start, end, len;

    if (!t->file->ops->prefetch)
        return true;
    if (locate_at_once(t, from, &first) != KV_OK || locate_at_once(t, to, &last) != KV_OK)
        return false;
    end = kvi_max_u64(last.offset + last.len, first.offset);
    len = kvi_min_u64(end - first.offset, KVI_SST_SCAN_AHEAD / 2);
    start = backward ? end - len : first.offset;
    end = start + len;
    /* Add a margin, because a scan reads ahead past its bounds. */
    if (last.offset > first.offset + first.len) {
        start -= backward ? kvi_min_u64(start, KVI_SST_SCAN_AHEAD) : 0;
        end += KVI_SST_SCAN_AHEAD;
    }
    kvi_os_prefetch(t->file, start, end);
    return true;
}

static enum kvi_sst_read reading(bool memory_only)
{
    return memory_only ? KVI_SST_READ_AT_ONCE : KVI_SST_READ_CACHED;
}

bool kvi_sst_table_filter_has(const kvi_sst_table *t, uint64_t hash, bool memory_only)
{
    bool may_have = false;

    if (!t->pieces)
        return t->filter && kvi_sst_bloom_may_have(&t->bloom, hash);
    if (t->pieces->filter_count > 0)
        (void)kvi_sst_table_report_damage(
            t, kvi_sst_pieces_ask_filter(t, hash, reading(memory_only), &may_have));
    return may_have;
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
        /* The read-ahead may have failed on bytes after this block, so read the block alone. */
        kvi_sst_readahead_set_table(ahead, t);
    }
    return kvi_sst_block_read(t->ctx, t->file, t->file_no, at, KVI_SST_DATA, KVI_BUDGET_CACHE, out);
}

/* Reads a block without waiting for the disk, or returns KVI_AGAIN. Any error also gives KVI_AGAIN,
 * so that the blocking retry reports it. */
static int read_block_at_once(const kvi_sst_table *t, kvi_sst_handle at, kvi_sst_block **out)
{
    uint8_t bytes[KVI_SST_AT_ONCE_MAX];

    if (at.len >= KVI_SST_TRAILER_LEN &&
        kvi_sst_table_read_at_once(t, at.offset, bytes, (size_t)at.len) &&
        kvi_sst_block_decode(t->ctx, t->file_no, at, KVI_SST_DATA, KVI_BUDGET_CACHE,
                             kvi_slice_of(bytes, (size_t)at.len), out) == KV_OK)
        return KV_OK;
    return KVI_AGAIN;
}

/* Returns the stored bytes of a data block in the file's memory mapping, or an empty slice if they
 * are not mapped. Prefetches all of them, because the checksum is verified next. */
static kvi_slice mapped_block(const kvi_sst_table *t, kvi_sst_handle at)
{
    const uint8_t *bytes = kvi_sst_table_mapped(t, at.offset, at.len);
    size_t len = bytes ? (size_t)at.len : 0;

    for (size_t i = 0; i < len; i += KVI_CACHE_LINE)
        KVI_PREFETCH(bytes + i);
    return kvi_slice_of(bytes, len);
}

void kvi_sst_table_count_decoding(kvi_sst_table *t, _Atomic uint64_t *bytes, uint64_t limit)
{
    t->decoded = bytes;
    t->decoded_limit = limit;
}

static void count_decoding(const kvi_sst_table *t, kvi_sst_handle at, const kvi_sst_block *b)
{
    uint64_t before;

    if (!b->huffman || b->len > SMALL_BLOCK || !t->decoded)
        return;
    before = atomic_fetch_add_explicit(t->decoded, at.len, memory_order_relaxed);
    if (before < t->decoded_limit && before + at.len >= t->decoded_limit)
        t->ctx->decoded_often(t->ctx->user);
}

/* Reads a block that the cache lacks, and offers it to the cache. `mapped` has the block's stored
 * bytes if the file is mapped, and is otherwise empty. */
static int read_and_offer(const kvi_sst_table *t, const kvi_sst_place *p, kvi_slice mapped,
                          bool memory_only, kvi_sst_readahead *ahead, kvi_sst_block **out)
{
    int err;

    if (mapped.len > 0)
        err = kvi_sst_block_decode(t->ctx, t->file_no, p->at, KVI_SST_DATA, KVI_BUDGET_CACHE,
                                   mapped, out);
    else
        err = memory_only ? read_block_at_once(t, p->at, out) : read_block(t, p->at, ahead, out);
    if (err)
        return err;
    count_decoding(t, p->at, *out);
    kvi_sst_cache_put(t->ctx->cache, t->file_no, p->at.offset, p->slot, *out);
    return KV_OK;
}

int kvi_sst_table_block(const kvi_sst_table *t, const kvi_sst_place *p, bool memory_only,
                        kvi_sst_readahead *ahead, kvi_sst_block **out)
{
    kvi_slice mapped = {NULL, 0};
    kvi_sst_block *b;
    /* Check for a damaged range before the cache: a cached block may begin at the same offset, but
     * cover only a part of the range. */
    int err = kvi_sst_table_check_gap(t, p->block);

    if (err)
        return err;
    b = kvi_sst_cache_get(t->ctx->cache, t->file_no, p->at.offset, p->slot);
    if (b) {
        *out = b;
        return KV_OK;
    }
    if (!memory_only && !ahead)
        mapped = mapped_block(t, p->at);
    return read_and_offer(t, p, mapped, memory_only, ahead, out);
}

int kvi_sst_table_block_once(const kvi_sst_table *t, const kvi_sst_place *p,
                             kvi_sst_readahead *ahead, kvi_sst_block **out)
{
    int err = kvi_sst_table_check_gap(t, p->block);

    return err ? err : read_block(t, p->at, ahead, out);
}

/* --- gets --------------------------------------------------------------------------------- */

typedef struct wanted {
    kvi_slice key;
    uint64_t hash, max_tag;
    enum kvi_sst_wait wait;
} wanted;

/* Returns whether the get may wait for a disk read of `part`, which is the index or the data
 * block. */
static bool waits_for(const wanted *w, enum kvi_sst_wait part)
{
    return w->wait == KVI_SST_WAIT_ALWAYS || w->wait >= part;
}

/* Lets the caller of a get leave its epoch (read-side critical section). Called before the get does
 * anything that may block: using the file, or reporting damage to the application's log. */
static void begin_io(kvi_sst_get_info *info)
{
    if (!info->outside && info->before_io)
        info->before_io(info);
}

/* Reads a block of a mapped table. An uncompressed block that the cache does not admit is not
 * copied: then *out stays NULL, and *raw is its verified payload in the mapping. */
static int block_in_place(const kvi_sst_table *t, const kvi_sst_place *p, kvi_sst_block **out,
                          kvi_slice *raw)
{
    const kvi_sst_env *ctx = t->ctx;
    kvi_sst_stored stored;
    kvi_slice mapped = mapped_block(t, p->at);
    int err;

    if (mapped.len == 0 || (!ctx->always_in_place &&
                            kvi_sst_cache_wants(ctx->cache, t->file_no, p->at.offset, mapped.len)))
        return read_and_offer(t, p, mapped, false, NULL, out);
    err = kvi_sst_block_check(ctx, t->file_no, p->at.offset, KVI_SST_DATA, mapped, &stored);
    if (err)
        return err;
    if (stored.compression == KVI_SST_PLAIN) {
        *raw = stored.payload;
        return KV_OK;
    }
    err =
        kvi_sst_block_unpack(ctx, t->file_no, p->at, KVI_SST_DATA, KVI_BUDGET_CACHE, &stored, out);
    if (!err)
        count_decoding(t, p->at, *out);
    return err;
}

/* Like kvi_sst_table_block(), for a get. If the block is read in place from the file's memory
 * mapping, *out stays NULL and *raw is its payload. */
static int get_block(const kvi_sst_table *t, const kvi_sst_place *p, const wanted *w,
                     kvi_sst_get_info *info, kvi_sst_block **out, kvi_slice *raw)
{
    bool waits = waits_for(w, KVI_SST_WAIT_DATA);
    int err = kvi_sst_table_check_gap(t, p->block);

    *out = err ? NULL : kvi_sst_cache_get(t->ctx->cache, t->file_no, p->at.offset, p->slot);
    if (*out)
        return KV_OK;
    info->missing = KVI_SST_WAIT_DATA;
    if (w->wait == KVI_SST_WAIT_NO_FILE)
        return KVI_AGAIN;
    begin_io(info);
    if (err)
        return err;
    if (waits && t->mapping)
        return block_in_place(t, p, out, raw);
    err = read_and_offer(t, p, kvi_slice_of(NULL, 0), !waits, NULL, out);
    /* read_and_offer() has prefetched only the beginning of a large block. */
    if (err == KVI_AGAIN && w->wait != KVI_SST_WAIT_NEVER)
        kvi_os_prefetch(t->file, p->at.offset + KVI_OS_PREFETCH_STEP,
                        p->at.offset + kvi_min_u64(p->at.len, KVI_SST_PREFETCH_MAX));
    return err;
}

/* Searches one data block for the newest entry of the key with tag <= max_tag. Sets *out only if
 * there is one. */
static inline int search_block(const kvi_sst_table *t, const kvi_sst_place *p, const wanted *w,
                               kvi_sst_found *out, kvi_sst_get_info *info)
{
    kvi_sst_found r = {.block = p->slot && !info->outside ? kvi_sst_cache_peek(p->slot) : NULL};
    kvi_slice raw = {NULL, 0};
    bool peeked = r.block != NULL;
    int err;

    if (KVI_LIKELY(peeked)) {
        kvi_sst_block_prefetch(r.block);
    } else {
        err = get_block(t, p, w, info, &r.block, &raw);
        if (err)
            return err;
        r.owned = r.block != NULL;
    }
    if (KVI_LIKELY(r.block))
        raw = kvi_sst_block_raw(r.block);
    err = kvi_sst_block_get(raw, w->key, w->max_tag, &r.found, &r.tag, &r.value);
    info->peeked = !err && peeked;
    if (!err && r.found) {
        KVI_ASSERT(r.tag <= w->max_tag);
        *out = r;
    } else if (r.owned) {
        kvi_sst_block_unref(r.block);
    }
    if (KVI_LIKELY(!err))
        return KV_OK;
    begin_io(info);
    return kvi_sst_table_bad_data(t, p->at.offset);
}

static int get_from_whole(const kvi_sst_table *t, const wanted *w, kvi_sst_found *out,
                          kvi_sst_get_info *info)
{
    kvi_sst_place place;
    uint32_t block;
    int err;

    info->filter_asked = t->filter != NULL;
    info->filter_no = t->filter && !kvi_sst_bloom_may_have(&t->bloom, w->hash);
    if (info->filter_no)
        return KV_OK;
    block = kvi_sst_index_search(&t->index, w->key, w->max_tag);
    if (block == t->index.count)
        return KV_OK;
    place = kvi_sst_table_place(t, block);
    err = search_block(t, &place, w, out, info);
    return err ? kvi_sst_table_report_block(t, block, err) : KV_OK;
}

static enum kvi_sst_read filter_reading(const wanted *w, bool mostly_found)
{
    if (w->wait == KVI_SST_WAIT_FILTER)
        return KVI_SST_READ_CACHED;
    if (w->wait > KVI_SST_WAIT_FILTER || w->wait == KVI_SST_WAIT_NO_FILE || mostly_found)
        return KVI_SST_READ_NOTHING;
    return reading(w->wait != KVI_SST_WAIT_ALWAYS);
}

/* Checks the key against a Bloom filter that is read on demand, in pieces. The get continues
 * without the filter if the piece is damaged, or if the piece is not cached and filter_reading()
 * forbids a read. */
static int ask_piece(const kvi_sst_table *t, const wanted *w, bool mostly_found,
                     kvi_sst_get_info *info)
{
    enum kvi_sst_read how = filter_reading(w, mostly_found);
    bool may_have = true;
    int err;

    if (t->pieces->filter_count == 0)
        return KV_OK;
    info->missing = KVI_SST_WAIT_FILTER;
    err = kvi_sst_pieces_ask_filter(t, w->hash, KVI_SST_READ_NOTHING, &may_have);
    if (err && how != KVI_SST_READ_NOTHING) {
        begin_io(info);
        err = kvi_sst_pieces_ask_filter(t, w->hash, how, &may_have);
    }
    info->filter_asked = err == KV_OK;
    info->filter_no = !may_have;
    if (how == KVI_SST_READ_NOTHING || kvi_sst_is_damage(kvi_sst_table_report_damage(t, err)))
        return KV_OK;
    return err;
}

static int get_from_pieces(const kvi_sst_table *t, const wanted *w, kvi_sst_found *out,
                           kvi_sst_get_info *info)
{
    unsigned hits = atomic_load_explicit(&t->pieces->hits, memory_order_relaxed), now;
    int err = ask_piece(t, w, hits > HITS_MOST, info);

    if (!err && !info->filter_no) {
        kvi_sst_finder f;

        info->missing = KVI_SST_WAIT_INDEX;
        kvi_sst_finder_init(&f, t, KVI_SST_READ_NOTHING);
        err = kvi_sst_finder_seek(&f, w->key, w->max_tag);
        if (err && w->wait != KVI_SST_WAIT_NO_FILE) {
            begin_io(info);
            f.how = reading(!waits_for(w, KVI_SST_WAIT_INDEX));
            err = kvi_sst_finder_seek(&f, w->key, w->max_tag);
        }
        if (!err && f.valid && (err = search_block(f.t, &f.place, w, out, info)) != KV_OK)
            err = kvi_sst_finder_report(&f, err);
        kvi_sst_finder_release(&f);
    }
    now = out->found ? hits + (hits < HITS_MAX) : hits - (hits < 2 ? hits : 2);
    if (!err && now != hits) /* concurrent gets may lose an update */
        atomic_store_explicit(&t->pieces->hits, (uint8_t)now, memory_order_relaxed);
    return err;
}

int kvi_sst_table_get(kvi_sst_table *t, kvi_slice key, uint64_t hash, uint64_t max_tag,
                      enum kvi_sst_wait wait, kvi_sst_found *out, kvi_sst_get_info *info)
{
    const wanted w = {key, hash, max_tag, wait};
    kvi_sst_found result = {.found = false};
    int err;

    info->filter_asked = info->filter_no = info->peeked = false;
    err = t->pieces ? get_from_pieces(t, &w, &result, info) : get_from_whole(t, &w, &result, info);
    if (!err)
        *out = result;
    return err;
}
