/*
 * The cursor over a table (table.h). It consists of a position in the index and a cursor over that
 * data block.
 *
 * 1. While the cursor is valid, it holds the data block of the current entry: by a reference
 *    or, with KVI_SST_BYPASS_CACHE, in its own buffers.
 * 2. `loaded` is the block that `data` iterates over. `find` is the position in the table: the same
 *    block, or temporarily the next one to load.
 * 3. The table's cursor and that of `data` are the same kvi_cursor, with the ops of this file. So
 *    nothing is copied from entry to entry.
 */
#include "engine/sstable/block_cache.h"
#include "engine/sstable/block_cursor.h"
#include "engine/sstable/block_share.h"
#include "engine/sstable/table_finder.h"
#include "engine/sstable/table_readahead.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/prefetch.h"

/* A cursor counts as KVI_CURSOR_HEAVY if its block takes more than 1 / REST_PART of the budget. */
#define REST_PART 256u

/* After ROW_MIN consecutive cache misses, the cursor reads ahead 1.5 times the bytes that it has
 * passed, up to ROW_AHEAD at once. It starts only while background work and iterators use less than
 * 1 / AHEAD_PART of the budget. A cursor with an upper bound reads nothing beyond that bound, and
 * is soon closed. So such a cursor reads ahead from its first block on, while background work and
 * iterators use less than 1 / BOUNDED_PART of the budget. */
#define ROW_MIN      2u
#define ROW_AHEAD    KVI_SST_SCAN_AHEAD
#define AHEAD_PART   32u
#define BOUNDED_PART 8u

typedef struct table_cursor {
    kvi_sst_block_cursor data;
    kvi_sst_finder find;
    enum kvi_sst_scan how;
    kvi_sst_handle loaded; /* location of the loaded block; its length is 0 if there is none */
    kvi_sst_block *block;  /* reference to the loaded block; unused with KVI_SST_BYPASS_CACHE */
    /* Number of consecutive blocks before this one that were not in the cache. */
    uint32_t row;
    bool steps_back;        /* the block that is being loaded precedes the last one */
    bool unreadable;        /* reading ahead has failed once */
    uint64_t peeked;        /* number of blocks that were in the cache */
    kvi_sst_readahead bulk; /* for KVI_SST_BYPASS_CACHE, and for reading ahead */
    kvi_buf key;            /* key of the current entry while the cursor has released its block */
} table_cursor;

static table_cursor *self(kvi_cursor *c)
{
    return KVI_CONTAINER_OF(c, table_cursor, data.c);
}

/* If err is KV_ECORRUPT, reports the loaded block as damaged. Other errors have already set the
 * thread's error detail. */
static int blame_data(const table_cursor *tc, int err)
{
    if (KVI_LIKELY(err != KV_ECORRUPT))
        return err;
    return kvi_sst_finder_report(&tc->find, kvi_sst_table_bad_data(tc->find.t, tc->loaded.offset));
}

static void unload(table_cursor *tc)
{
    int err = kvi_sst_block_cursor_set(&tc->data, kvi_slice_of(NULL, 0));

    KVI_ASSERT(err == KV_OK);
    kvi_sst_block_unref(tc->block);
    tc->block = NULL;
    tc->loaded.len = 0;
    tc->data.c.weight = KVI_CURSOR_LIGHT;
}

static bool is_cached(const table_cursor *tc)
{
    const kvi_sst_place *p = &tc->find.place;

    if (p->slot)
        return atomic_load_explicit(&p->slot->block, memory_order_relaxed) != NULL;
    return kvi_sst_cache_has(tc->find.t->ctx->cache, tc->find.t->file_no, p->at.offset);
}

static void prefetch_bytes(const void *from, size_t len)
{
    for (size_t at = 0; at < len; at += KVI_CACHE_LINE)
        KVI_PREFETCH((const uint8_t *)from + at);
}

/* Prefetches the beginning of the next block if the index caches a pointer to that block. The block
 * may have been freed, so it must not be read. */
static void prefetch_next(const table_cursor *tc)
{
    const kvi_sst_index *index = &tc->find.t->index;
    uint32_t next = tc->find.place.block + 1;
    const kvi_sst_block *b = NULL;

    if (next < index->count)
        b = atomic_load_explicit(&index->places[next].slot.block, memory_order_relaxed);
    if (b)
        prefetch_bytes(b, sizeof *b + KVI_SST_PREFETCH_BYTES);
}

/* Returns whether to read the current block, which is not in the cache, together with those after
 * it. */
static bool reads_ahead(const table_cursor *tc)
{
    const kvi_budget *budget = tc->find.t->ctx->budget;
    bool bounded = tc->data.c.until.len > 0 && !tc->unreadable;
    size_t budget_part = bounded ? BOUNDED_PART : AHEAD_PART;

    if ((!bounded && tc->row < ROW_MIN) || tc->find.place.at.len > tc->bulk.ahead / 2)
        return false;
    return tc->bulk.charged > 0 ||
           kvi_budget_held(budget, KVI_BUDGET_WORK) < budget->limit / budget_part;
}

/* Limits the next read of a forward scan that may soon end. After two sequential reads the kernel
 * assumes a long scan and reads far ahead, unless exactly these bytes were prefetched. */
static void limit_read(table_cursor *tc, bool ahead)
{
    const kvi_sst_handle at = tc->find.place.at;
    uint64_t passed = tc->row * at.len, len = ahead ? passed + passed / 2 : at.len;

    tc->bulk.until = UINT64_MAX;
    if (tc->row == 0 || len >= ROW_AHEAD || tc->steps_back || kvi_sst_readahead_has(&tc->bulk, at))
        return;
    tc->bulk.until = at.offset + len;
    if (ahead || !kvi_sst_table_mapped(tc->find.t, at.offset, at.len))
        kvi_os_prefetch(tc->find.t->file, at.offset, at.offset + len);
}

/* Reads the current block after a cache miss, together with the next ones if that is worthwhile. */
static int read_on(table_cursor *tc, kvi_sst_block **out)
{
    const kvi_sst_finder *f = &tc->find;
    bool ahead = reads_ahead(tc);
    kvi_sst_readahead *bulk = ahead ? &tc->bulk : NULL;
    int err;

    kvi_sst_readahead_note(&tc->bulk, f->place.at, tc->steps_back);
    if (tc->data.c.until.len == 0)
        limit_read(tc, ahead);
    else if (ahead && bulk->until == UINT64_MAX)
        bulk->until = kvi_sst_finder_end_of(f, tc->data.c.until);
    err = tc->how == KVI_SST_ONE_PASS ? kvi_sst_table_block_once(f->t, &f->place, bulk, out)
                                      : kvi_sst_table_block(f->t, &f->place, false, bulk, out);
    /* If reading ahead has failed, do not try it again for each of the next blocks. */
    tc->row = ahead && tc->bulk.chunk.len == 0 ? 0 : tc->row + 1;
    tc->unreadable = tc->unreadable || tc->row == 0;
    return err;
}

/* Returns the current block with a reference if it is in the cache. Takes no lock if the table's
 * index has a slot that can point directly to the cached block. */
static kvi_sst_block *from_cache(const table_cursor *tc)
{
    const kvi_sst_table *t = tc->find.t;
    kvi_epoch_section section;
    kvi_sst_block *b;

    if (!tc->find.place.slot)
        return kvi_sst_cache_find(t->ctx->cache, t->file_no, tc->find.place.at.offset, NULL);
    section = kvi_epoch_enter(t->ctx->epoch);
    b = kvi_sst_cache_peek(tc->find.place.slot);
    if (b) {
        kvi_sst_block_prefetch(b);
        kvi_sst_block_ref(b);
    }
    kvi_epoch_leave(t->ctx->epoch, section);
    return b;
}

/* Returns the current block with a reference. */
static int fetch(table_cursor *tc, kvi_sst_block **out)
{
    kvi_sst_block *b = from_cache(tc);

    if (!b)
        return tc->how == KVI_SST_CACHE_ONLY ? KVI_AGAIN : read_on(tc, out);
    tc->row = 0;
    tc->peeked++;
    *out = b;
    return KV_OK;
}

/* Returns whether the cursor holds a block that takes a large part of the budget. A read-ahead
 * buffer of up to twice the usual size does not count. Merges use buffers of that size, and a
 * cursor that released the buffer would have to refill it for each entry. */
static bool is_heavy(const table_cursor *tc)
{
    size_t holds = tc->bulk.charged + (tc->block ? tc->block->charged : 0);

    if (tc->find.piece && tc->find.piece->len > KVI_SST_AT_ONCE_MAX) /* it has long keys */
        holds += tc->find.piece->charged;
    if (tc->bulk.chunk.cap < 2 * (size_t)tc->bulk.ahead)
        holds -= tc->bulk.chunk.cap;
    return holds > tc->find.t->ctx->budget->limit / REST_PART;
}

/* Loads the current block unless it is loaded already. With KVI_SST_SKIP_DAMAGED a damaged block is
 * skipped: it is not loaded, and `data` has no entries. */
static int load(table_cursor *tc)
{
    const kvi_sst_handle at = tc->find.place.at;
    kvi_slice raw;
    int err;

    if (at.offset == tc->loaded.offset && at.len == tc->loaded.len)
        return KV_OK;
    unload(tc);
    if (KVI_UNLIKELY(tc->bulk.t != tc->find.t)) /* after damage, the finder uses a rebuilt index */
        kvi_sst_readahead_set_table(&tc->bulk, tc->find.t);
    if (tc->how == KVI_SST_BYPASS_CACHE) {
        tc->data.c.cached = is_cached(tc);
        err = kvi_sst_readahead_block(&tc->bulk, at, &raw);
    } else {
        err = fetch(tc, &tc->block);
        KVI_ASSERT(err || tc->block);
        if (!err)
            raw = kvi_sst_block_raw(tc->block);
    }
    if (err) {
        err = kvi_sst_finder_report(&tc->find, err);
        return err == KV_ECORRUPT && tc->how == KVI_SST_SKIP_DAMAGED ? KV_OK : err;
    }
    tc->loaded = at;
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
        err = kvi_sst_finder_step(&tc->find, forward);
        if (err || !tc->find.valid)
            break;
        tc->steps_back = !forward;
        err = load(tc);
        tc->steps_back = false;
        if (forward && (tc->how == KVI_SST_CACHED || tc->how == KVI_SST_CACHE_ONLY))
            prefetch_next(tc);
        if (!err)
            err = blame_data(tc, forward ? kvi_sst_block_cursor_first(&tc->data)
                                         : kvi_sst_block_cursor_last(&tc->data));
    }
    return err;
}

/* Moves to the first or the last entry of the table. */
static int to_end(table_cursor *tc, bool first)
{
    int err = kvi_sst_finder_to_end(&tc->find, first);

    tc->row = 0;
    tc->data.c.valid = false;
    if (!err)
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
    int err = kvi_sst_finder_seek(&tc->find, key, tag);

    if (!tc->find.valid) {
        unload(tc);
        return err;
    }
    tc->row = 0;
    err = load(tc);
    if (!err)
        err = blame_data(tc, kvi_sst_block_cursor_seek(&tc->data, key, tag));
    if (c->valid)
        prefetch_bytes(c->key.data, KVI_SST_PREFETCH_BYTES);
    return err ? err : cross(tc, true);
}

static int op_next(kvi_cursor *c)
{
    table_cursor *tc = self(c);
    int err;

    KVI_ASSERT(c->valid);
    kvi_sst_block_cursor_prefetch(&tc->data);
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
    kvi_sst_finder_release(&tc->find);
    kvi_sst_readahead_deinit(&tc->bulk);
    kvi_sst_readahead_init(&tc->bulk, tc->find.t, most_ahead(tc->how));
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
    /* With KVI_SST_SKIP_DAMAGED, a block that was damaged while the cursor had released it is
     * skipped. */
    if (!err && tc->loaded.len == 0)
        return cross(tc, forward);
    /* An intact block has the same entry as before. */
    KVI_ASSERT(err || (c->valid && c->tag == tag));
    return err;
}

static kvi_sst_block *op_hold(kvi_cursor *c)
{
    table_cursor *tc = self(c);

    KVI_ASSERT(c->valid && tc->block); /* a KVI_SST_BYPASS_CACHE cursor never gets here */
    kvi_sst_block_ref(tc->block);
    return tc->block;
}

static void op_close(kvi_cursor *c)
{
    table_cursor *tc = self(c);

    unload(tc);
    kvi_buf_deinit(&tc->key);
    kvi_sst_cache_count_peeks(tc->find.t->ctx->cache, tc->peeked);
    kvi_sst_finder_release(&tc->find);
    kvi_sst_readahead_deinit(&tc->bulk);
    kvi_mem_free(tc->find.t->ctx->mem, tc);
}

int kvi_sst_table_cursor_seek_share(kvi_cursor *c, double share, double *end)
{
    table_cursor *tc = self(c);
    uint64_t data_end = tc->find.t->data_end;
    double bytes = (double)data_end, within = 1;
    int err =
        kvi_sst_finder_seek_offset(&tc->find, kvi_min_u64((uint64_t)(share * bytes), data_end - 1));
    kvi_sst_handle at;

    if (err) {
        unload(tc);
        return err;
    }
    at = tc->find.place.at;
    tc->row = 0;
    err = load(tc);
    if (!err)
        err = blame_data(tc, kvi_sst_block_seek_share(
                                 tc->find.t->ctx, &tc->data, at.len,
                                 (share * bytes - (double)at.offset) / (double)at.len, &within));
    if (!err)
        *end = ((double)at.offset + within * (double)at.len) / bytes;
    return err;
}

kvi_sst_packed kvi_sst_table_cursor_packed(kvi_sst_block_cursor *block)
{
    const table_cursor *tc = KVI_CONTAINER_OF(block, table_cursor, data);

    KVI_ASSERT(tc->how == KVI_SST_BYPASS_CACHE && tc->loaded.len > 0);
    return (kvi_sst_packed){kvi_buf_slice(&tc->bulk.unpacked), tc->bulk.packed};
}

void kvi_sst_table_cursor_set_table(kvi_cursor *c, const kvi_sst_table *t)
{
    table_cursor *tc = self(c);

    KVI_ASSERT(t->ctx == tc->find.t->ctx);
    unload(tc);
    kvi_sst_readahead_set_table(&tc->bulk, t);
    kvi_sst_finder_release(&tc->find);
    kvi_sst_finder_init(&tc->find, t, tc->find.how);
}

int kvi_sst_table_cursor(kvi_sst_table *t, enum kvi_sst_scan how, kvi_cursor **out)
{
    static const struct kvi_cursor_ops ops = {
        op_first, op_last, op_seek, op_next, op_prev, op_close, op_rest, op_wake, op_hold,
    };
    const kvi_mem *mem = t->ctx->mem;
    bool once = how == KVI_SST_BYPASS_CACHE || how == KVI_SST_ONE_PASS;
    enum kvi_sst_read reads = once ? KVI_SST_READ_UNCACHED : KVI_SST_READ_CACHED;
    table_cursor *tc = kvi_mem_zalloc(mem, 1, sizeof *tc);

    if (!tc)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a cursor", sizeof *tc);
    kvi_sst_finder_init(&tc->find, t, how == KVI_SST_CACHE_ONLY ? KVI_SST_READ_NOTHING : reads);
    tc->how = how;
    tc->data.c.ops = &ops;
    tc->data.c.block = &tc->data;
    kvi_sst_readahead_init(&tc->bulk, t, most_ahead(how));
    kvi_buf_init(&tc->key, mem);
    *out = &tc->data.c;
    return KV_OK;
}
