/*
 * The operations of a twin, and the two ways to choose them: at random, or by a sweep over their
 * sizes. See model.h.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/check.h"
#include "api/options.h"
#include "sim/engine/model/impl.h"

#define TRIM_EVERY      20000u
#define SWEEP_BETWEEN   4u /* random operations after each size */
#define SWEEP_RANGES    64u
#define RUN_LITTERS     2u /* kinds of garbage at the end of a run; a sweep has all */
#define MINUTE_NS       (60000 * KVT_NS_PER_MS)
#define INGEST_MEMTABLE (64u << 10)

enum {
    ALWAYS = 1u << 0, /* no run or session leaves it out */
    TIME = 1u << 1,   /* its size is a time */
    RANGES = 1u << 2, /* it deletes ranges; these operations are left out together */
    BYTES = 1u << 3,  /* its size needs a budget of eight times as much */
    SLOW = 1u << 4,   /* only a full sweep goes beyond its usual sizes */
    UNSEEN = 1u << 5  /* the array lacks the states within it, so no frozen view may see them */
};

typedef struct operation {
    const char *sizes; /* the meaning of its size; NULL: a sweep does not vary it */
    bool (*run)(kvt_twin *m, uint64_t n);
    unsigned weight, flags;
    uint64_t least; /* size */
    uint64_t usual; /* limit of its size among random operations */
    uint64_t most;  /* limit of its size in a sweep */
} operation;

static const operation operations[] = {
    {NULL, kvt_twin_put, 2800, ALWAYS, 0, 0, 0},
    {NULL, kvt_twin_delete, 800, 0, 0, 0, 0},
    {NULL, kvt_twin_conditional, 800, 0, 0, 0, 0},
    {NULL, kvt_twin_batch, 400, 0, 1, 10, 0},
    {NULL, kvt_twin_delete_ranges, 30, RANGES, 1, 0, 0},
    {NULL, kvt_twin_batch_ranges, 20, RANGES, 1, 2, 0},
    {NULL, kvt_twin_submit, 60, 0, 1, 16, 0},
    {NULL, kvt_twin_get, 1500, 0, 0, 0, 0},
    {NULL, kvt_twin_lend, 200, 0, 0, 0, 0},
    {NULL, kvt_twin_walk, 2500, ALWAYS, 0, 0, 0},
    {NULL, kvt_twin_walk_on, 80, ALWAYS, 1, 64, 0},
    {NULL, kvt_twin_interrupt, 10, 0, 0, 0, 0},
    {NULL, kvt_twin_scan, 12, ALWAYS, 0, 0, 0},
    {NULL, kvt_twin_snapshot, 100, 0, 0, 0, 0},
    {NULL, kvt_twin_expire, 30, 0, 0, 0, 0},
    {NULL, kvt_twin_run_jobs, 260, 0, 0, 0, 0},
    {NULL, kvt_twin_flush, 5, 0, 0, 0, 0},
    {NULL, kvt_twin_compact, 2, 0, 0, 0, 0},
    {NULL, kvt_twin_rest, 2, 0, 0, 0, 0},
    {NULL, kvt_twin_sync, 30, 0, 0, 0, 0},
    {NULL, kvt_twin_inspect, 20, 0, 0, 0, 0},
    {NULL, kvt_twin_refusals, 2, 0, 0, 0, 0},
    {NULL, kvt_twin_verify, 2, 0, 0, 0, 0},
    {NULL, kvt_twin_checkpoint, 2, 0, 0, 0, 0},
    {NULL, kvt_twin_dump, 1, 0, 0, 0, 0},
    {NULL, kvt_twin_restart, 8, ALWAYS, 0, 0, 0},
    {NULL, kvt_twin_recreate, 2, RANGES | UNSEEN, 1, 2, 0},
    {"keys in a batch", kvt_twin_batch, 3, 0, 1, 1024, 4096},
    {"keys in one get", kvt_twin_get_many, 30, 0, 1, 256, KV_GET_MANY_MAX},
    {"submitted requests", kvt_twin_submit, 2, SLOW, 1, 256, 4096},
    {"versions of a key", kvt_twin_overwrite, 10, 0, 1, 128, 1024},
    {"deleted keys in a row", kvt_twin_delete_row, 10, 0, 1, 256, 1024},
    {"deleted ranges", kvt_twin_delete_ranges, 1, RANGES | SLOW, 1, 256, 1024},
    {"ranges in a batch", kvt_twin_batch_ranges, 1, RANGES, 1, 256, KV_BATCH_RANGES_MAX},
    {"ingested keys", kvt_twin_ingest, 10, UNSEEN, 2, 128, 128},
    {"times", kvt_twin_pass_time, 10, TIME, 1, 1000 * KVT_NS_PER_MS, 60 * MINUTE_NS},
    {"lengths of keys", kvt_twin_put_key, 20, 0, 1, 4096, KVT_KEY_MAX},
    {"budgets", kvt_twin_restart, 0, 0, KVI_API_MEMORY_MIN + 1, 0, UINT64_C(1) << 30},
    {"lengths of values", kvt_twin_put_value, 20, BYTES | SLOW, 1, 512 << 10, KVI_API_VALUE_MAX},
    {"bytes in a batch", kvt_twin_batch_bytes, 4, BYTES, 256, 1 << 20, 1 << 20},
};

#define OPERATIONS (sizeof operations / sizeof *operations)

static_assert(OPERATIONS < 64, "each operation has a bit, and the ranges have the last");

/* --- setting up --------------------------------------------------------------------------- */

void kvt_twin_init(kvt_twin *m, enum kvt_twin_kind kind, uint64_t seed)
{
    memset(m, 0, sizeof *m);
    m->kind = kind;
    m->seed = seed;
    m->sources = kvt_sources_read();
    kvt_rng_init(&m->rng, seed);
    m->result = (kv_result)KV_RESULT_INIT;
    for (size_t i = 0; i < KVT_LENT; i++)
        m->lent[i].result = (kv_result)KV_RESULT_INIT;
    kvi_buf_init(&m->value, kvt_machine_mem());
    for (size_t i = 0; i < 3; i++) {
        m->bounds[i] = malloc(KVT_KEY_MAX);
        KVI_ASSERT(m->bounds[i]);
    }
    kvt_twin_draw_keys(m);
    kvt_twin_draw_session(m, 0);
    if (kind != KVT_TWIN_SWEEP && kvt_twin_one_in(m, 2))
        m->left_out = m->habits.left_out | UINT64_C(1) << 63;
}

void kvt_twin_deinit(kvt_twin *m)
{
    kvt_twin_free_txns(m);
    kvt_twin_free_watches(m);
    kvt_history_deinit(&m->h);
    kvi_buf_deinit(&m->value);
    for (size_t i = 0; i < 3; i++)
        free(m->bounds[i]);
}

static bool begin(kvt_twin *m)
{
    if (m->kind != KVT_TWIN_IN_MEMORY)
        kvt_machine_begin_secrecy(m->seed, &m->h);
    kvt_table_formats_begin(&m->formats, m->seed);
    kvt_machine_init(&m->m, &m->plan, m->seed);
    return kvt_twin_open(m) && (m->fitted_memory == 0 || kvt_twin_restart(m, 0));
}

static bool end(kvt_twin *m, bool good)
{
    unsigned litters = m->kind == KVT_TWIN_SWEEP ? KVT_LITTERS : RUN_LITTERS;

    good = good && kvt_twin_rest(m, 0) &&
           kvt_twin_check_copy(m, "the last scan", m->m.db, kvt_machine_now_ms(&m->m));
    for (unsigned i = 0; good && i < litters; i++)
        good = kvt_twin_litter(m, litters == KVT_LITTERS ? i : kvt_twin_draw(m, KVT_LITTERS));
    if (m->m.db)
        good = kvt_twin_close(m, false) && good;
    kvt_machine_deinit(&m->m);
    kvt_secrecy_end();
    return good;
}

/* --- random operations -------------------------------------------------------------------- */

/** Removes versions that no snapshot and no iterator shows. */
static void trim(kvt_twin *m)
{
    uint64_t oldest = kvi_min_u64(kvt_twin_oldest_txn(m), kvt_twin_oldest_watched(m));

    for (size_t i = 0; i < KVT_SNAPS; i++)
        if (m->snaps[i].snap && m->snaps[i].state < oldest)
            oldest = m->snaps[i].state;
    for (size_t i = 0; i < KVT_WALKS; i++)
        if (m->walks[i].it && m->walks[i].state < oldest)
            oldest = m->walks[i].state;
    kvt_history_trim(&m->h, oldest);
}

static bool run(kvt_twin *m, const operation *o, uint64_t n)
{
    m->work++;
    if ((++m->ops % TRIM_EVERY == 0 || (o->flags & UNSEEN)) && !kvt_twin_close_views(m))
        return false;
    if (m->ops % TRIM_EVERY == 0)
        trim(m);
    return o->run(m, n);
}

bool kvt_twin_deletes_ranges(const kvt_twin *m)
{
    return !((m->left_out | m->habits.left_out) >> 63);
}

static const operation *draw_operation(kvt_twin *m)
{
    uint64_t left_out = m->left_out | m->habits.left_out, all = 0;

    for (size_t i = 0; i < OPERATIONS; i++)
        all += operations[i].weight;
    for (;;) {
        uint64_t dice = kvt_twin_draw(m, all);
        const operation *o = operations;

        for (; dice >= o->weight; o++)
            dice -= o->weight;
        if ((o->flags & ALWAYS) || !(left_out >> (o->flags & RANGES ? 63 : o - operations) & 1))
            return o;
    }
}

static bool step(kvt_twin *m)
{
    const operation *o = draw_operation(m);

    if (o->usual == 0)
        return run(m, o, o->least);
    return run(m, o,
               o->sizes ? kvt_twin_draw_number(m, o->flags & TIME, o->least, o->usual)
                        : o->least + kvt_twin_draw(m, o->usual));
}

bool kvt_twin_run(kvt_twin *m, uint64_t work)
{
    bool good = begin(m);

    while (good && m->work < work)
        good = step(m) && (!m->counts || kvt_twin_count(m)) &&
               (!m->transacts || kvt_twin_transact(m)) && (!m->watches || kvt_twin_watch(m)) &&
               (!m->freezes || kvt_twin_freeze(m)) && (!m->sets_clock || kvt_twin_set_clock(m)) &&
               (!m->submits || kvt_twin_submit(m, 1 + kvt_twin_draw(m, 16)));
    return end(m, kvt_twin_close_views(m) && good);
}

/* --- the sweep ---------------------------------------------------------------------------- */

bool kvt_twin_reaches(const kvt_number *n)
{
    for (const operation *o = operations; o < operations + OPERATIONS; o++)
        if (n->is_time == ((o->flags & TIME) != 0) && n->value <= o->most)
            return true;
    return false;
}

/** Returns whether the session can run the operation. With large memtables, the engine ingests no
 *  run of keys as short as the twin's. */
static bool suits(const kvt_twin *m, const operation *o)
{
    if (o->run == kvt_twin_ingest)
        return m->plan.shape.memtable_bytes > 0 && m->plan.shape.memtable_bytes <= INGEST_MEMTABLE;
    return true;
}

/** Restarts until the session can run the operation with size n. */
static bool prepare(kvt_twin *m, const operation *o, uint64_t n)
{
    uint64_t memory = o->flags & BYTES ? 8 * n : o->run == kvt_twin_submit ? 32768 * n : 0;
    bool good = true;

    while (good && (m->plan.options.memory < memory || !suits(m, o)))
        good = kvt_twin_restart(m, kvi_max_u64(memory, KVI_API_MEMORY_MIN));
    return good;
}

static bool sweep_operation(kvt_twin *m, const operation *o, uint64_t most)
{
    uint64_t numbers[KVT_SOURCES_NUMBERS_MAX], next = 0;
    size_t count = kvt_twin_numbers(m, o->flags & TIME, o->least, most, numbers), sizes = 0;
    bool good = true;

    for (size_t i = 0; good && i < count; i++) {
        for (next = kvi_max_u64(next, numbers[i] - 1); good && next <= numbers[i] + 1; next++) {
            good = prepare(m, o, next) && run(m, o, next);
            for (unsigned k = 0; good && k < SWEEP_BETWEEN; k++)
                good = step(m);
            /* Snapshots and iterators keep deleted ranges, and each one slows down compactions. */
            if (good && (o->flags & RANGES) && next > SWEEP_RANGES)
                good = kvt_twin_restart(m, 0);
            sizes++;
        }
    }
    /* Whether the engine takes a key depends on the session and on the drawn keys. */
    for (unsigned i = 0; good && o->run == kvt_twin_ingest && m->ingested == 0 && i < 100; i++)
        good = kvt_twin_restart(m, 0) && prepare(m, o, most) && run(m, o, most);
    fprintf(stderr, "model: %s: %zu sizes around %zu numbers, up to %llu\n", o->sizes, sizes, count,
            (unsigned long long)next - 1);
    return good;
}

/* Transactions have no size, and a test of their own. A sweep only has to make their calls. */
static bool sweep_transactions(kvt_twin *m)
{
    bool good = true;

    while (good && (m->commits == 0 || !kvt_twin_has_called(m, "kv_txn_commit")))
        good = kvt_twin_transact(m);
    kvt_twin_release_txns(m);
    return good;
}

/* Runs watches until one is current, so that the sweep has made their calls. */
static bool sweep_watches(kvt_twin *m)
{
    bool good = true;

    while (good && (m->currents == 0 || !kvt_twin_has_called(m, "kv_watch_next")))
        good = kvt_twin_watch(m);
    return kvt_twin_close_watches(m) && good;
}

/* Writes counters until the sweep has called kv_add() and kv_touch(). */
static bool sweep_counters(kvt_twin *m)
{
    bool good = true;

    while (good && !(kvt_twin_has_called(m, "kv_add") && kvt_twin_has_called(m, "kv_touch")))
        good = kvt_twin_count(m);
    return good;
}

bool kvt_twin_sweep(kvt_twin *m, bool full)
{
    bool good = begin(m) && kvt_twin_recreate(m, UINT8_MAX + 2);

    for (const operation *o = operations; good && o < operations + OPERATIONS; o++) {
        if (o->sizes)
            good = sweep_operation(m, o, (o->flags & SLOW) && !full ? o->usual : o->most);
        else
            good = run(m, o, o->least);
    }
    return end(m, good && kvt_twin_dump(m, 1) && sweep_transactions(m) && sweep_watches(m) &&
                      sweep_counters(m));
}
