/*
 * The cursor over a table (table.h). It consists of the index of a data block and a cursor over
 * that block.
 *
 * 1. While the cursor is valid, it holds the data block of the current entry: by a reference
 *    or, with KVI_SST_BYPASS_CACHE, in its own buffers.
 * 2. `loaded` is the block that `data` iterates over. `at` is the position in the table: the same
 *    block, or temporarily the next one to load.
 * 3. The table's cursor and that of `data` are the same kvi_cursor, with the ops of this file. So
 *    nothing is copied from entry to entry.
 */
#include "base/check.h"
#include "base/error.h"
#include "sstable/block_cache.h"
#include "sstable/block_cursor.h"
#include "sstable/table_readahead.h"

#define REST_PART 256u /* a cursor is heavy if it holds more than 1 / REST_PART of the budget */

#define NO_BLOCK UINT32_MAX /* before the first block, after the last one, or none loaded */

/* After ROW_MIN consecutive blocks that were not in the cache, the cursor reads ahead, ROW_AHEAD
 * bytes at once. It begins to do so only while background work and iterators use less than 1 /
 * AHEAD_PART of the budget. A cursor that knows its end wastes nothing and is soon closed, so it
 * reads ahead from its first block on, up to 1 / BOUNDED_PART of the budget. */
#define ROW_MIN      2u
#define ROW_AHEAD    (64u << 10)
#define AHEAD_PART   32u
#define BOUNDED_PART 8u

typedef struct table_cursor {
    kvi_sst_block_cursor data;
    const kvi_sst_table *t;
    enum kvi_sst_scan how;
    uint32_t at;
    uint32_t loaded;
    kvi_sst_block *block; /* reference to the loaded block; unused with KVI_SST_BYPASS_CACHE */
    /* Number of consecutive blocks before this one that were not in the cache. */
    uint32_t row;
    bool unreadable;        /* reading ahead has failed once */
    uint64_t peeked;        /* number of blocks that were in the cache */
    kvi_sst_readahead bulk; /* for KVI_SST_BYPASS_CACHE, and for reading ahead */
    kvi_buf key;            /* key of the current entry while the cursor rests */
} table_cursor;

static table_cursor *self(kvi_cursor *c)
{
    return KVI_CONTAINER_OF(c, table_cursor, data.c);
}

/* If err is KV_ECORRUPT, reports the loaded block as damaged. Other errors have a detail
 * already. */
static int blame_data(const table_cursor *tc, int err)
{
    if (KVI_LIKELY(err != KV_ECORRUPT))
        return err;
    return kvi_sst_table_report_block(
        tc->t, tc->loaded, kvi_sst_table_bad_data(tc->t, tc->t->index.places[tc->loaded].offset));
}

static void unload(table_cursor *tc)
{
    int err = kvi_sst_block_cursor_set(&tc->data, kvi_slice_of(NULL, 0));

    KVI_ASSERT(err == KV_OK);
    kvi_sst_block_unref(tc->block);
    tc->block = NULL;
    tc->loaded = NO_BLOCK;
    tc->data.c.weight = KVI_CURSOR_LIGHT;
}

/* Returns the block's copy in the cache, or NULL. The block may have been freed, so it must not be
 * read. */
static const kvi_sst_block *cached(const table_cursor *tc, uint32_t at)
{
    return atomic_load_explicit(&tc->t->index.places[at].slot.block, memory_order_relaxed);
}

/* Prefetches the beginning of a block if it is in the cache. */
static void prefetch(const table_cursor *tc, uint32_t at)
{
    const kvi_sst_block *b = cached(tc, at);

    if (b)
        kvi_sst_block_prefetch(b);
}

/* Returns whether to read the current block, which is not in the cache, together with those after
 * it. */
static bool reads_ahead(const table_cursor *tc)
{
    const kvi_budget *budget = tc->t->ctx->budget;
    bool bounded = tc->data.c.until.len > 0 && !tc->unreadable;
    size_t budget_part = bounded ? BOUNDED_PART : AHEAD_PART;

    if ((!bounded && tc->row < ROW_MIN) ||
        kvi_sst_index_handle(&tc->t->index, tc->at).len > tc->bulk.ahead / 2)
        return false;
    return tc->bulk.charged > 0 ||
           kvi_budget_held(budget, KVI_BUDGET_WORK) < budget->limit / budget_part;
}

/* Returns the end of the last block that the owner of the cursor may need. */
static uint64_t needed_end(const table_cursor *tc)
{
    const kvi_sst_index *index = &tc->t->index;
    uint32_t last = kvi_sst_index_search(index, tc->data.c.until, KVI_TAG_NEWEST);
    kvi_sst_handle at = kvi_sst_index_handle(index, last < index->count ? last : last - 1);

    return at.offset + at.len;
}

/* Reads the current block from disk. */
static int read_on(table_cursor *tc, kvi_sst_block **out)
{
    bool ahead = reads_ahead(tc);
    kvi_sst_readahead *bulk = ahead ? &tc->bulk : NULL;
    int err;

    if (ahead && tc->data.c.until.len > 0 && bulk->until == UINT64_MAX)
        bulk->until = needed_end(tc);
    err = tc->how == KVI_SST_ONE_PASS ? kvi_sst_table_block_once(tc->t, tc->at, bulk, out)
                                      : kvi_sst_table_block(tc->t, tc->at, false, bulk, out);
    /* If reading ahead has failed, do not try it again for each of the next blocks. */
    tc->row = ahead && tc->bulk.window.len == 0 ? 0 : tc->row + 1;
    tc->unreadable = tc->unreadable || tc->row == 0;
    return err;
}

/* Returns the current block with a reference. If it is in the cache, takes no lock. */
static int fetch(table_cursor *tc, kvi_sst_block **out)
{
    kvi_epoch *epoch = tc->t->ctx->epoch;
    kvi_epoch_guard guard = kvi_epoch_enter(epoch);
    kvi_sst_block *b = kvi_sst_cache_peek(&tc->t->index.places[tc->at].slot);

    if (b) {
        kvi_sst_block_prefetch(b);
        kvi_sst_block_ref(b);
    }
    kvi_epoch_leave(epoch, guard);
    if (!b)
        return read_on(tc, out);
    tc->row = 0;
    tc->peeked++;
    *out = b;
    return KV_OK;
}

/* Returns whether the cursor holds a block that takes a large part of the budget. A read-ahead
 * window of the usual size does not count: it is sized for merges, and a cursor that rested would
 * read it again for each entry. Its buffer may have doubled once. */
static bool is_heavy(const table_cursor *tc)
{
    size_t holds = tc->bulk.charged + (tc->block ? tc->block->charged : 0);

    if (tc->bulk.window.cap < 2 * (size_t)tc->bulk.ahead)
        holds -= tc->bulk.window.cap;
    return holds > tc->t->ctx->budget->limit / REST_PART;
}

/* Loads the current block unless it is loaded already. With KVI_SST_SKIP_DAMAGED a damaged block is
 * skipped: it is not loaded, and `data` has no entries. */
static int load(table_cursor *tc)
{
    kvi_slice raw;
    int err;

    KVI_ASSERT(tc->at < tc->t->index.count);
    if (tc->at == tc->loaded)
        return KV_OK;
    unload(tc);
    if (tc->how == KVI_SST_BYPASS_CACHE) {
        tc->data.c.cached = cached(tc, tc->at) != NULL;
        err = kvi_sst_readahead_block(&tc->bulk, kvi_sst_index_handle(&tc->t->index, tc->at), &raw);
    } else {
        err = fetch(tc, &tc->block);
        if (!err)
            raw = kvi_sst_block_raw(tc->block);
    }
    if (err) {
        err = kvi_sst_table_report_block(tc->t, tc->at, err);
        return err == KV_ECORRUPT && tc->how == KVI_SST_SKIP_DAMAGED ? KV_OK : err;
    }
    tc->loaded = tc->at;
    tc->data.c.weight = is_heavy(tc) ? KVI_CURSOR_HEAVY : KVI_CURSOR_LIGHT;
    err = kvi_sst_block_cursor_set(&tc->data, raw);
    if (err) {
        err = blame_data(tc, err);
        unload(tc);
    }
    return err;
}

/* If the current block has no further entry in this direction, moves to the next block that has
 * one. */
static int cross(table_cursor *tc, bool forward)
{
    int err = KV_OK;

    while (!err && !tc->data.c.valid) {
        uint32_t next = forward ? tc->at + 1 : tc->at - 1; /* 0 - 1 is NO_BLOCK */

        if (next >= tc->t->index.count)
            break;
        tc->at = next;
        err = load(tc);
        if (forward && tc->how == KVI_SST_CACHED && next + 1 < tc->t->index.count)
            prefetch(tc, next + 1);
        if (!err)
            err = blame_data(tc, forward ? kvi_sst_block_cursor_first(&tc->data)
                                         : kvi_sst_block_cursor_last(&tc->data));
    }
    return err;
}

/* Moves to the first or the last entry of the table. */
static int to_end(table_cursor *tc, bool first)
{
    int err;

    tc->at = first ? 0 : tc->t->index.count - 1;
    tc->row = 0;
    err = load(tc);
    if (!err)
        err = blame_data(tc, first ? kvi_sst_block_cursor_first(&tc->data)
                                   : kvi_sst_block_cursor_last(&tc->data));
    return err ? err : cross(tc, first);
}

static int op_first(kvi_cursor *c)
{
    return to_end(self(c), true);
}

static int op_last(kvi_cursor *c)
{
    return to_end(self(c), false);
}

static int op_seek(kvi_cursor *c, kvi_slice key, uint64_t tag)
{
    table_cursor *tc = self(c);
    uint32_t block = kvi_sst_index_search(&tc->t->index, key, tag);
    int err;

    if (block == tc->t->index.count) {
        unload(tc);
        return KV_OK;
    }
    tc->at = block;
    tc->row = 0;
    err = load(tc);
    if (!err)
        err = blame_data(tc, kvi_sst_block_cursor_seek(&tc->data, key, tag));
    return err ? err : cross(tc, true);
}

static int op_next(kvi_cursor *c)
{
    table_cursor *tc = self(c);
    int err;

    KVI_ASSERT(c->valid);
    err = kvi_sst_block_cursor_next(&tc->data);
    if (KVI_LIKELY(!err && c->valid))
        return KV_OK;
    return err ? blame_data(tc, err) : cross(tc, true);
}

static int op_prev(kvi_cursor *c)
{
    table_cursor *tc = self(c);
    int err;

    KVI_ASSERT(c->valid);
    err = kvi_sst_block_cursor_prev(&tc->data);
    return err ? blame_data(tc, err) : cross(tc, false);
}

static uint32_t most_ahead(enum kvi_sst_scan how)
{
    return how == KVI_SST_BYPASS_CACHE ? UINT32_MAX : ROW_AHEAD;
}

static void op_rest(kvi_cursor *c)
{
    table_cursor *tc = self(c);
    kvi_slice value = c->value;
    uint64_t tag = c->tag;
    bool valid = c->valid;

    if (c->weight != KVI_CURSOR_HEAVY ||
        (valid && kvi_buf_set(&tc->key, c->key.data, c->key.len) != KV_OK))
        return;
    unload(tc);
    kvi_sst_readahead_deinit(&tc->bulk);
    kvi_sst_readahead_init(&tc->bulk, tc->t, most_ahead(tc->how));
    c->weight = KVI_CURSOR_RESTING;
    c->valid = valid;
    c->key = kvi_buf_slice(&tc->key);
    c->tag = tag;
    c->value = kvi_slice_of(NULL, value.len);
}

static int op_wake(kvi_cursor *c, bool forward)
{
    table_cursor *tc = self(c);
    uint64_t tag = c->tag;
    int err;

    KVI_ASSERT(c->valid && c->weight == KVI_CURSOR_RESTING);
    err = load(tc);
    if (!err)
        err = blame_data(tc, kvi_sst_block_cursor_seek(&tc->data, kvi_buf_slice(&tc->key), tag));
    /* With KVI_SST_SKIP_DAMAGED the block may have been damaged since. */
    if (!err && tc->loaded == NO_BLOCK)
        return cross(tc, forward);
    KVI_ASSERT(err || (c->valid && c->tag == tag)); /* the checksum was correct both times */
    return err;
}

static kvi_sst_block *op_hold(kvi_cursor *c)
{
    table_cursor *tc = self(c);

    KVI_ASSERT(c->valid && tc->block); /* never called with KVI_SST_BYPASS_CACHE */
    kvi_sst_block_ref(tc->block);
    return tc->block;
}

static void op_close(kvi_cursor *c)
{
    table_cursor *tc = self(c);

    unload(tc);
    kvi_buf_deinit(&tc->key);
    kvi_sst_cache_count_peeks(tc->t->ctx->cache, tc->peeked);
    kvi_sst_readahead_deinit(&tc->bulk);
    kvi_mem_free(tc->t->ctx->mem, tc);
}

/* Moves to the entry at a share of the bytes of the loaded block. Sets *end to its end. */
static int seek_share_of_block(table_cursor *tc, double share, double *end)
{
    const size_t overhead = 16; /* slot and tag */
    const kvi_cursor *c = &tc->data.c;
    size_t all = 0, upto = 0;
    int err;

    for (err = kvi_sst_block_cursor_first(&tc->data); !err && c->valid;
         err = kvi_sst_block_cursor_next(&tc->data))
        all += overhead + c->key.len + c->value.len;
    if (!err)
        err = kvi_sst_block_cursor_first(&tc->data);
    for (; !err && c->valid; err = kvi_sst_block_cursor_next(&tc->data)) {
        upto += overhead + c->key.len + c->value.len;
        *end = (double)upto / (double)all;
        if (*end > share || upto == all)
            break;
    }
    return blame_data(tc, err);
}

int kvi_sst_table_cursor_seek_share(kvi_cursor *c, double share, double *end)
{
    table_cursor *tc = self(c);
    const kvi_sst_index *index = &tc->t->index;
    kvi_sst_handle at = kvi_sst_index_handle(index, index->count - 1);
    double bytes = (double)(at.offset + at.len), within = 1;
    uint32_t high = index->count - 1;
    int err;

    for (tc->at = 0; tc->at < high;) {
        uint32_t middle = high - (high - tc->at) / 2;

        if ((double)kvi_sst_index_handle(index, middle).offset <= share * bytes)
            tc->at = middle;
        else
            high = middle - 1;
    }
    at = kvi_sst_index_handle(index, tc->at);
    tc->row = 0;
    err = load(tc);
    if (!err)
        err =
            seek_share_of_block(tc, (share * bytes - (double)at.offset) / (double)at.len, &within);
    if (!err)
        *end = ((double)at.offset + within * (double)at.len) / bytes;
    return err;
}

void kvi_sst_table_cursor_set_table(kvi_cursor *c, const kvi_sst_table *t)
{
    table_cursor *tc = self(c);

    KVI_ASSERT(t->ctx == tc->t->ctx);
    unload(tc);
    kvi_sst_readahead_set_table(&tc->bulk, t);
    tc->t = t;
}

int kvi_sst_table_cursor(kvi_sst_table *t, enum kvi_sst_scan how, kvi_cursor **out)
{
    static const struct kvi_cursor_ops ops = {
        op_first, op_last, op_seek, op_next, op_prev, op_close, op_rest, op_wake, op_hold,
    };
    const kvi_mem *mem = t->ctx->mem;
    table_cursor *tc = kvi_mem_zalloc(mem, 1, sizeof *tc);

    if (!tc)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a cursor", sizeof *tc);
    tc->t = t;
    tc->how = how;
    tc->loaded = NO_BLOCK;
    tc->data.c.ops = &ops;
    kvi_sst_readahead_init(&tc->bulk, t, most_ahead(how));
    kvi_buf_init(&tc->key, mem);
    *out = &tc->data.c;
    return KV_OK;
}
