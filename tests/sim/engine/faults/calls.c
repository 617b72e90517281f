/*
 * See calls.h.
 */
#include "sim/engine/faults/calls_many.h"

#include <string.h>

#include "api/store.h"
#include "system/base/check.h"

#define COPY_PATH "copy"
#define NEW_PATH  "new"

/* An address that no call returns. */
static char untouched;

#define NOTHING ((void *)&untouched)

static int wrong(kvt_stage *g, const char *what)
{
    (void)kvt_stage_fail(g, "%s was changed by a call that failed", what);
    return KVT_DEED_WRONG;
}

static void must(int result)
{
    KVI_ASSERT(result == KV_OK);
}

static kvi_slice key_of(const kvt_stage *g, size_t key)
{
    return g->sample->h.keys[key];
}

/** Checks a call that returns an object through *out, and returns its result. After a failure *out
 *  must be unchanged. */
static int given(kvt_stage *g, int r, void *out, const char *what)
{
    void *now, *none = NULL;

    memcpy(&now, out, sizeof now);
    if (r == KV_OK)
        return now == NOTHING ? wrong(g, what) : r;
    memcpy(out, &none, sizeof none);
    return now == NOTHING ? r : wrong(g, what);
}

int kvt_deed_answered(kvt_stage *g, int r)
{
    const kv_result *result = &g->result;

    if (r == KV_OK || (result->count == 0 && !result->values && result->durability == 0))
        return r;
    (void)kvt_stage_fail(g, "a result of a call that failed has something");
    return KVT_DEED_WRONG;
}

/* --- opening and closing ------------------------------------------------------------------ */

static int open_store(kvt_stage *g)
{
    g->m.db = NOTHING;
    return given(g,
                 kvi_api_open(KVT_STORE_PATH, &g->sample->plan.options, &g->m.env.os,
                              &g->sample->plan.shape, &g->m.db),
                 &g->m.db, "the handle of a store");
}

/* Opens a second, read-only handle, which replays the log into memory. */
static int open_reader(kvt_stage *g, uint32_t flag)
{
    kv_options options = g->sample->plan.options;
    kv *db = NOTHING;
    int r;

    options.flags |= flag;
    r = given(g, kvi_api_open(KVT_STORE_PATH, &options, &g->m.env.os, &g->sample->plan.shape, &db),
              &db, "the handle of a store that is only read");
    return r == KV_OK ? kv_close(db) : r;
}

static int open_read_only(kvt_stage *g)
{
    return open_reader(g, KV_READ_ONLY);
}

static int open_frozen(kvt_stage *g)
{
    return open_reader(g, KV_FROZEN);
}

static int create_store(kvt_stage *g)
{
    kv *db = NOTHING;
    int r = given(
        g,
        kvi_api_open(NEW_PATH, &g->sample->plan.options, &g->m.env.os, &g->sample->plan.shape, &db),
        &db, "the handle of a new store");

    return r == KV_OK ? kv_close(db) : r;
}

static int close_store(kvt_stage *g)
{
    return kvt_stage_close(g);
}

static int space_known(kvt_stage *g)
{
    g->extra = NOTHING;
    return given(g, kv_space(g->m.db, KVT_SAMPLE_OTHER, NULL, &g->extra), &g->extra, "a space");
}

static int space_new(kvt_stage *g)
{
    /* The store's own records of the new space. */
    kvt_history_begin(&g->sample->h, KVT_SEQ_NEW_SPACE);
    g->extra = NOTHING;
    return given(g, kv_space(g->m.db, "new", NULL, &g->extra), &g->extra, "a new space");
}

/* --- keys --------------------------------------------------------------------------------- */

static int get(kvt_stage *g, size_t key, const kv_op *op)
{
    kvi_slice k = key_of(g, key);

    return kvt_deed_answered(g, kv_get(g->m.db, k.data, k.len, op, &g->result));
}

static int get_large(kvt_stage *g)
{
    return get(g, KVT_SAMPLE_KEY_LARGE, NULL);
}

static int get_missing(kvt_stage *g)
{
    return get(g, KVT_SAMPLE_KEY_MISSING, NULL);
}

static int get_any(kvt_stage *g)
{
    int r = KV_OK;

    for (size_t key = KVT_SAMPLE_KEY_LOGGED; r == KV_OK && key < g->sample->h.key_count; key++)
        r = get(g, key, NULL);
    return r;
}

static void take_snapshot(kvt_stage *g)
{
    must(kv_snapshot(g->m.db, &g->snap));
}

static int get_then(kvt_stage *g)
{
    kv_op op = KV_OP_INIT;

    op.snapshot = g->snap;
    return get(g, KVT_SAMPLE_KEYS - 1, &op);
}

static int put(kvt_stage *g)
{
    return kvt_deed_answered(g, kvt_stage_put(g, 9, 50, NULL));
}

static int put_on_disk(kvt_stage *g)
{
    kv_op op = KV_OP_INIT;

    op.durability = KV_DISK;
    return kvt_deed_answered(g, kvt_stage_put(g, 10, 50, &op));
}

/* Needs more space than the log segment and the memtable have left. */
static int put_large(kvt_stage *g)
{
    return kvt_deed_answered(g, kvt_stage_put(g, 11, KVT_SAMPLE_LARGE, NULL));
}

static int put_absent(kvt_stage *g)
{
    kv_op op = KV_OP_INIT;

    op.condition = KV_IF_ABSENT;
    return kvt_deed_answered(g, kvt_stage_put(g, KVT_SAMPLE_KEY_MISSING, 50, &op));
}

static int put_seen(kvt_stage *g)
{
    uint8_t context[64];
    kv_op op = KV_OP_INIT;

    op.context = (kv_slice){context, g->result.context.len};
    KVI_ASSERT(op.context.len > 0 && op.context.len <= sizeof context);
    memcpy(context, g->result.context.data, op.context.len);
    return kvt_deed_answered(g, kvt_stage_put(g, 12, 50, &op));
}

static void look(kvt_stage *g)
{
    must(get(g, 12, NULL));
}

static int delete_key(kvt_stage *g)
{
    return kvt_deed_answered(g, kvt_stage_delete(g, 13, NULL));
}

/* --- batches ------------------------------------------------------------------------------ */

static int batch_new(kvt_stage *g)
{
    g->batch = NOTHING;
    return given(g, kv_batch_new(g->m.db, &g->batch), &g->batch, "a batch");
}

/* Adds a put to the batch. The write that the batch will be has one put from before the call and
 * these. */
static int batch_put(kvt_stage *g, size_t key, uint32_t len)
{
    uint8_t value[KVT_SAMPLE_LARGE];
    kvi_slice k = key_of(g, key);

    kvt_value_fill(value, g->acked + 1, key, len);
    return kv_batch_put(g->batch, k.data, k.len, value, len, NULL);
}

static int batch_delete(kvt_stage *g, size_t key)
{
    kvi_slice k = key_of(g, key);

    return kv_batch_delete(g->batch, k.data, k.len);
}

static void begin_batch(kvt_stage *g)
{
    must(kv_batch_new(g->m.db, &g->batch));
    must(batch_put(g, 20, 100));
}

static void fill_batch(kvt_stage *g)
{
    begin_batch(g);
    must(batch_put(g, 21, KVT_SAMPLE_LARGE));
    must(batch_delete(g, 22));
}

/* Commits the batch. A failure must leave it unchanged, so that it can be committed again. */
static int commit(kvt_stage *g)
{
    kvt_history *h = &g->sample->h;
    int r;

    kvt_history_begin(h, 3);
    kvt_history_put(h, 0, 20, 100, 0);
    kvt_history_put(h, 0, 21, KVT_SAMPLE_LARGE, 0);
    kvt_history_delete(h, 0, 22);
    r = kvt_deed_answered(g, kv_batch_commit(g->batch, NULL, &g->result));
    return r == KV_ENOMEM ? kvt_deed_answered(g, kv_batch_commit(g->batch, NULL, &g->result)) : r;
}

/* Adds to the batch while memory fails. Entries that failed are not in it, and later ones are. */
static int batch_add(kvt_stage *g)
{
    kvt_history *h = &g->sample->h;
    bool large = batch_put(g, 21, KVT_SAMPLE_LARGE) == KV_OK;
    bool small = batch_put(g, 23, 30) == KV_OK;
    bool deleted = batch_delete(g, 22) == KV_OK;

    kvt_history_begin(h, 1u + large + small + deleted);
    kvt_history_put(h, 0, 20, 100, 0);
    if (large)
        kvt_history_put(h, 0, 21, KVT_SAMPLE_LARGE, 0);
    if (small)
        kvt_history_put(h, 0, 23, 30, 0);
    if (deleted)
        kvt_history_delete(h, 0, 22);
    return kvt_deed_answered(g, kv_batch_commit(g->batch, NULL, &g->result));
}

/* --- submitted requests ------------------------------------------------------------------- */

static void note_end(void *user, uint64_t ticket, int err, const kv_result *result)
{
    int *ended = user;

    KVI_ASSERT(ticket > 0 && result && *ended == KVT_DEED_WRONG);
    *ended = err;
}

/* Submits a request, which is refused or ends exactly once. A step that fails must not end a
 * request for good. */
static int submit(kvt_stage *g)
{
    kv_request request = KV_REQUEST_INIT;
    kvi_slice k = key_of(g, 14);
    uint8_t value[60];
    int ended = KVT_DEED_WRONG, r;

    kvt_history_begin(&g->sample->h, 1);
    kvt_history_put(&g->sample->h, 0, 14, sizeof value, 0);
    kvt_value_fill(value, g->sample->h.writes, 14, sizeof value);
    request.call = KV_REQUEST_PUT;
    request.key = (kv_slice){k.data, k.len};
    request.value = (kv_slice){value, sizeof value};
    r = kv_submit(g->m.db, &request, note_end, &ended, NULL);
    if (r < 0)
        return r;
    for (unsigned steps = 0; ended == KVT_DEED_WRONG && steps < 100; steps++)
        (void)kv_step(g->m.db, 0);
    if (ended == KVT_DEED_WRONG)
        (void)kvt_stage_fail(g, "a submitted request did not end");
    return ended;
}

/* --- snapshots and iterators -------------------------------------------------------------- */

static int snapshot(kvt_stage *g)
{
    g->snap = NOTHING;
    return given(g, kv_snapshot(g->m.db, &g->snap), &g->snap, "a snapshot");
}

static int iter_open(kvt_stage *g)
{
    kv_range range = KV_RANGE_INIT;
    kvi_slice from = key_of(g, 2), to = key_of(g, KVT_SAMPLE_KEYS - 1);

    range.from = (kv_slice){from.data, from.len};
    range.to = (kv_slice){to.data, to.len};
    g->iter = NOTHING;
    return given(g, kv_iter_open(g->m.db, &range, &g->iter), &g->iter, "an iterator");
}

static void begin_walk(kvt_stage *g)
{
    must(kv_iter_open(g->m.db, NULL, &g->iter));
}

/** Moves an iterator over all keys. A move that failed is repeated, and must then return what it
 *  would have returned. */
static int walk(kvt_stage *g, bool back)
{
    const kvt_history *h = &g->sample->h;
    int failed = KV_OK, r = KV_OK;

    for (size_t i = 0; i < h->key_count; i++) {
        size_t key = back ? h->key_count - 1 - i : i;
        const kvt_version *v = kvt_history_get(h, 0, key, h->writes, kvt_machine_now_ms(&g->m));
        kv_entry e = KV_ENTRY_INIT, before;

        if (!v)
            continue;
        before = e;
        r = back ? kv_iter_prev(g->iter, &e) : kv_iter_next(g->iter, &e);
        if (r < 0 && memcmp(&e, &before, sizeof e) != 0)
            return wrong(g, "an entry");
        if (r < 0 && failed < 0)
            return r; /* the failure is permanent */
        if (r < 0) {
            failed = r;
            r = back ? kv_iter_prev(g->iter, &e) : kv_iter_next(g->iter, &e);
            if (r < 0)
                return r;
        }
        if (!kvi_slice_eq(kvi_slice_of(e.key.data, e.key.len), h->keys[key]) ||
            !kvt_value_is(kvi_slice_of(e.value.data, e.value.len), v, key)) {
            (void)kvt_stage_fail(g, "a walk that had failed went on with another entry than %zu",
                                 key);
            return KVT_DEED_WRONG;
        }
    }
    return failed;
}

static int walk_up(kvt_stage *g)
{
    return walk(g, false);
}

static int walk_down(kvt_stage *g)
{
    return walk(g, true);
}

static int seek(kvt_stage *g)
{
    kvi_slice k = key_of(g, KVT_SAMPLE_KEYS / 2);

    return kv_iter_seek(g->iter, k.data, k.len);
}

static void begin_walk_then_write(kvt_stage *g)
{
    begin_walk(g);
    must(kv_iter_next(g->iter, NULL));
    kvt_stage_settle(g, kvt_stage_put(g, 30, 20, NULL));
}

static int renew(kvt_stage *g)
{
    kv_range range = KV_RANGE_INIT;
    kvi_slice from = key_of(g, 5);

    range.from = (kv_slice){from.data, from.len};
    return kv_iter_renew(g->iter, &range);
}

/* --- maintenance -------------------------------------------------------------------------- */

static void write_some(kvt_stage *g)
{
    for (size_t key = 30; key < 50; key++)
        kvt_stage_settle(g, kvt_stage_put(g, key, 100, NULL));
}

static int sync_log(kvt_stage *g)
{
    return kv_sync(g->m.db);
}

static int flush(kvt_stage *g)
{
    return kv_flush(g->m.db);
}

static int compact(kvt_stage *g)
{
    return kv_compact(g->m.db, NULL, NULL, NULL, NULL);
}

static void flush_some(kvt_stage *g)
{
    for (int i = 0; i < 2; i++) {
        write_some(g);
        must(kv_flush(g->m.db));
    }
}

/* Runs compactions and other background tasks. Their errors are not reported to a caller. */
static int work(kvt_stage *g)
{
    (void)kvi_sim_exec_run_all(&g->m.env.exec, 1000);
    return KV_OK;
}

static int checkpoint(kvt_stage *g)
{
    return kv_checkpoint(g->m.db, COPY_PATH);
}

static int verify(kvt_stage *g)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT, before;
    int r;

    report.blocks = 77;
    before = report;
    r = kv_verify(g->m.db, &report);
    return r < 0 && r != KV_ECORRUPT && memcmp(&report, &before, sizeof report) != 0
               ? wrong(g, "a report")
               : r;
}

static int statistics(kvt_stage *g)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    return kv_stats(g->m.db, &stats);
}

const kvt_deed kvt_deeds[] = {
    {.name = "open", .act = open_store, .opens = true, .durable = true},
    {.name = "open to read", .act = open_read_only, .opens = true},
    {.name = "open frozen", .act = open_frozen, .opens = true},
    {.name = "create", .act = create_store, .opens = true},
    {.name = "close", .before = write_some, .act = close_store, .durable = true},
    {.name = "a space", .act = space_known},
    {.name = "a new space", .act = space_new},
    {.name = "list spaces", .act = kvt_deed_list_spaces},
    {.name = "drop a space",
     .before = kvt_deed_make_space,
     .act = kvt_deed_drop_space,
     .durable = true},
    {.name = "estimate a range", .act = kvt_deed_range_size},
    {.name = "get each", .act = get_any},
    {.name = "get a large value", .act = get_large},
    {.name = "get nothing", .act = get_missing, .expected = KV_ENOTFOUND},
    {.name = "get from a snapshot", .before = take_snapshot, .act = get_then},
    {.name = "put", .act = put},
    {.name = "put on disk", .act = put_on_disk, .durable = true},
    {.name = "put a large value", .act = put_large},
    {.name = "put if absent", .act = put_absent},
    {.name = "put with a context", .before = look, .act = put_seen},
    {.name = "delete", .act = delete_key},
    {.name = "a new batch", .act = batch_new},
    {.name = "add to a batch", .before = begin_batch, .act = batch_add},
    {.name = "commit", .before = fill_batch, .act = commit},
    {.name = "get many", .act = kvt_deed_get_many},
    {.name = "delete a range", .act = kvt_deed_delete_range},
    {.name = "commit a range", .before = kvt_deed_begin_batch, .act = kvt_deed_commit_range},
    {.name = "dump", .before = kvt_deed_keep_dump, .act = kvt_deed_dump},
    {.name = "load", .before = kvt_deed_keep_dump, .act = kvt_deed_load, .durable = true},
    {.name = "submit", .act = submit},
    {.name = "snapshot", .act = snapshot},
    {.name = "open an iterator", .act = iter_open},
    {.name = "walk up", .before = begin_walk, .act = walk_up},
    {.name = "walk down", .before = begin_walk, .act = walk_down},
    {.name = "seek", .before = begin_walk, .act = seek},
    {.name = "renew an iterator", .before = begin_walk_then_write, .act = renew},
    {.name = "sync", .before = write_some, .act = sync_log, .durable = true},
    {.name = "flush", .before = write_some, .act = flush, .durable = true},
    {.name = "background work", .before = flush_some, .act = work},
    {.name = "compact", .before = write_some, .act = compact, .durable = true},
    {.name = "checkpoint", .before = write_some, .act = checkpoint, .durable = true},
    {.name = "verify", .act = verify, .judges = true},
    {.name = "stats", .act = statistics},
};

const size_t kvt_deed_count = sizeof kvt_deeds / sizeof kvt_deeds[0];
