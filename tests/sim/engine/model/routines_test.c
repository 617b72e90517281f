/*
 * The costs of a routine: a few writes or many, then a flush, a checkpoint or a restart, hundreds
 * of times. The store begins compact, with any amount of data. An array has its contents.
 *
 * 1. The bytes written to the disk follow from the changes, and not from the size of the store.
 *    Those of abandoned compactions count too.
 * 2. The number of tables follows from the size of the data, and not from the number of rounds.
 * 3. If compactions keep up, the tables have at most about twice the data.
 * 4. kv_compact() leaves few tables, and a second one writes nothing, also after a restart.
 *
 * The sizes are in the proportions of the defaults. SEED: the first seed. SEEDS / 25 routines run
 * (sim/scale.h). LOG=1 prints each one.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "system/base/bytes.h"
#include "system/base/hash.h"

#define SEEDS 60u
#define WORTH 25u /* costs as much as this many seeds of the cluster swarm */

#define MEMTABLE     (32u << 10)
#define LEVEL_TABLES 24u
#define LEVEL0_FULL  8u
#define LEVEL0_STALL 48u
#define DATA_MAX     KVT_SCALED(8u << 20) /* of the first contents, and of the changes */
#define ROUNDS_MAX   KVT_SCALED(600u)
#define VALUE_LEAST  200u
#define VALUE_MAX    2000u
#define KEYS_MAX     (2 * DATA_MAX / VALUE_LEAST + 1)
#define KEY_LEN      16u
#define STREAMS      5u
#define HOT_KEYS     40u

#define ENTRY_FRAME    40u /* bytes that the formats add to an entry */
#define TABLE_FRAME    500u
/* Bytes that are written whatever has changed: records of the manifest, and a new one. */
#define FLUSH_BYTES    (2u << 10)
#define MANIFEST_BYTES (32u << 10)

enum pattern { SCATTERED, ASCENDING, DESCENDING, IN_STREAMS, QUEUE, OVERWRITTEN, HOT, PATTERNS };
enum ending { NOTHING, FLUSH, CHECKPOINT, RESTART, FLUSH_AND_RESTART, FLUSH_AND_KILL, ENDINGS };
enum pace { KEEPS_UP, LAGS, ONLY_IN_WAITS, PACES };

typedef struct routine {
    kvt_machine m;
    kvt_plan plan;
    kvt_rng rng;
    enum pattern pattern;
    enum ending ending;
    enum pace pace; /* of background work */
    uint32_t value_len;
    uint32_t rounds, writes, seeks; /* the last two in each round */
    uint32_t first, end;            /* the keys with first <= index < end exist */
    uint32_t editions[KEYS_MAX];
    uint64_t changed;                   /* bytes of the entries that the rounds have written */
    uint64_t written_before;            /* the rounds */
    uint64_t most_tables, most_percent; /* statistics */
    char name[200];
} routine;

#define MUST(r, call) cr_assert_eq(call, KV_OK, "%s: %s: %s", (r)->name, #call, kv_error_detail())

static void check_bound(const routine *r, const char *what, uint64_t is, uint64_t most)
{
    if (is > most)
        cr_assert_fail("%s: too many %s: %llu, not %llu", r->name, what, (unsigned long long)is,
                       (unsigned long long)most);
}

/* --- the contents ------------------------------------------------------------------------- */

static void key_of(const routine *r, uint32_t index, char key[KEY_LEN + 1])
{
    uint64_t n = kvi_mix64(index);

    if (r->pattern == ASCENDING || r->pattern == QUEUE)
        n = index;
    else if (r->pattern == DESCENDING)
        n = UINT32_MAX - index;
    else if (r->pattern == IN_STREAMS)
        n = (uint64_t)(index % STREAMS) << 32 | index;
    (void)snprintf(key, KEY_LEN + 1, "%016llx", (unsigned long long)n);
}

/** No compression shrinks these values. */
static void value_of(const routine *r, uint32_t index, uint8_t value[VALUE_MAX])
{
    for (uint64_t at = 0; at < r->value_len; at += 8)
        kvi_put_u64(value + at, kvi_mix64(at << 48 | (uint64_t)r->editions[index] << 24 | index));
}

static uint64_t entry_bytes(const routine *r)
{
    return ENTRY_FRAME + KEY_LEN + r->value_len;
}

static void put(routine *r, uint32_t index)
{
    uint8_t value[VALUE_MAX];
    char key[KEY_LEN + 1];

    r->editions[index]++;
    key_of(r, index, key);
    value_of(r, index, value);
    MUST(r, kv_put(r->m.db, key, KEY_LEN, value, r->value_len, NULL, NULL));
}

static void change(routine *r)
{
    uint64_t among = r->pattern == HOT ? kvi_min_u64(HOT_KEYS, r->end) : r->end;
    char key[KEY_LEN + 1];

    put(r, r->pattern >= OVERWRITTEN ? (uint32_t)kvt_rng_below(&r->rng, among) : r->end++);
    r->changed += entry_bytes(r);
    if (r->pattern != QUEUE)
        return;
    key_of(r, r->first++, key);
    MUST(r, kv_delete(r->m.db, key, KEY_LEN, NULL, NULL));
    r->changed += entry_bytes(r);
}

static void check_key(routine *r, kv_iter *it, uint32_t index)
{
    uint8_t value[VALUE_MAX];
    char key[KEY_LEN + 1];
    kv_entry e = KV_ENTRY_INIT;

    key_of(r, index, key);
    value_of(r, index, value);
    MUST(r, kv_iter_seek(it, key, KEY_LEN));
    MUST(r, kv_iter_next(it, &e));
    cr_assert(e.value.len == r->value_len && memcmp(e.value.data, value, e.value.len) == 0,
              "%s: key %u has a wrong value", r->name, index);
}

static void seek_some(routine *r)
{
    kv_iter *it;

    MUST(r, kv_iter_open(r->m.db, NULL, &it));
    for (uint32_t i = 0; i < r->seeks; i++)
        check_key(r, it, r->first + (uint32_t)kvt_rng_below(&r->rng, r->end - r->first));
    kv_iter_close(it);
}

static void check_contents(routine *r)
{
    uint32_t count = 0;
    kv_iter *it;

    MUST(r, kv_iter_open(r->m.db, NULL, &it));
    while (kv_iter_next(it, NULL) == KV_OK)
        count++;
    cr_assert_eq(count, r->end - r->first, "%s: %u keys exist", r->name, count);
    for (uint32_t index = r->first; index < r->end; index++)
        check_key(r, it, index);
    kv_iter_close(it);
}

/* --- the costs ---------------------------------------------------------------------------- */

typedef struct tables {
    uint64_t level0, count, bytes;
} tables;

static tables tables_of(routine *r)
{
    kv_statistics s = KV_STATISTICS_INIT;
    tables t = {0, 0, 0};

    MUST(r, kv_stats(r->m.db, &s));
    t.level0 = s.table_files[0];
    for (size_t level = 0; level < KV_LEVELS; level++) {
        t.count += s.table_files[level];
        t.bytes += s.table_bytes[level];
    }
    return t;
}

static uint64_t log2_of(uint64_t n)
{
    return n > 1 ? 1 + log2_of(n / 2) : 0;
}

/** Returns the bound of the bytes that this many rounds write. A byte goes to the log, to level 0,
 *  out of it, and to the last level. It is rewritten once more each time that its run doubles. */
static uint64_t bytes_allowed(const routine *r, uint64_t rounds)
{
    uint64_t flushes = r->changed / MEMTABLE + (r->ending == NOTHING ? 0 : rounds);
    uint64_t data = r->changed + flushes * TABLE_FRAME, bytes = data * (4 + log2_of(flushes));

    if (r->ending >= RESTART) /* each compaction may be abandoned once */
        bytes *= 2;
    if (r->seeks > 0) /* they have a run merged with one of 32 times its size, and that again */
        bytes += 2 * 32 * data;
    return bytes + flushes * FLUSH_BYTES +
           (r->ending >= CHECKPOINT ? rounds + 1 : 1) * MANIFEST_BYTES;
}

static uint64_t bytes_written(const routine *r)
{
    return kvi_sim_fs_get_counts(r->m.env.fs)->written_bytes - r->written_before;
}

static void check_costs(routine *r, uint64_t rounds)
{
    uint64_t live = (r->end - r->first) * entry_bytes(r);
    uint64_t level0 = r->pace == KEEPS_UP ? LEVEL0_FULL : LEVEL0_STALL;
    tables t = tables_of(r);

    /* Two full memtables may still follow, and those of a replayed log. */
    check_bound(r, "tables in level 0", t.level0, level0 + 4);
    /* Joins may be behind. But a table that leaves level 0 has an eighth of a memtable. */
    check_bound(r, "tables", t.count - t.level0,
                4 * LEVEL_TABLES + (r->pace == KEEPS_UP ? 0 : 8 * t.bytes / MEMTABLE));
    if (r->pace == KEEPS_UP)
        check_bound(r, "bytes in tables", t.bytes, 2 * live + LEVEL0_FULL * MEMTABLE);
    if (r->ending != FLUSH_AND_KILL || r->pace == KEEPS_UP) /* a kill wastes any work in progress */
        check_bound(r, "bytes written", bytes_written(r), bytes_allowed(r, rounds));
    r->most_tables = kvi_max_u64(r->most_tables, t.count);
    r->most_percent =
        kvi_max_u64(r->most_percent, bytes_written(r) * 100 / bytes_allowed(r, rounds));
}

/* --- the rounds --------------------------------------------------------------------------- */

static void restart(routine *r, bool kill)
{
    if (kill) {
        kvt_machine_kill(&r->m);
    } else {
        MUST(r, kvt_machine_close(&r->m));
        kvi_sim_env_restart(&r->m.env);
    }
    MUST(r, kvt_machine_open(&r->m));
}

static void run_jobs(routine *r)
{
    if (r->pace == KEEPS_UP)
        (void)kvi_sim_exec_run_all(&r->m.env.exec, SIZE_MAX);
    else if (r->pace == LAGS && kvt_rng_below(&r->rng, r->writes) < 2)
        (void)kvi_sim_exec_run_all(&r->m.env.exec, 1);
}

static void run_round(routine *r)
{
    const kvi_os_env *os = &r->m.env.os;

    for (uint32_t i = 0; i < r->writes; i++) {
        change(r);
        run_jobs(r);
    }
    if (r->ending == CHECKPOINT) {
        MUST(r, kv_checkpoint(r->m.db, "copy"));
        MUST(r, kvi_lsm_remove(os->fs, os->mem, "copy"));
    } else if (r->ending != NOTHING && r->ending != RESTART) {
        MUST(r, kv_flush(r->m.db));
    }
    seek_some(r);
    run_jobs(r);
    if (r->ending >= RESTART)
        restart(r, r->ending == FLUSH_AND_KILL);
    kvi_sim_clock_advance(&r->m.env.clock, kvt_rng_below(&r->rng, 2 * KVI_SECOND_NS));
}

static void check_compact(routine *r)
{
    kv_compact_report report = KV_COMPACT_REPORT_INIT;
    tables t;

    MUST(r, kv_compact(r->m.db, NULL, NULL, NULL, NULL));
    t = tables_of(r);
    check_bound(r, "tables after kv_compact()", t.count,
                4 + 3 * kvi_min_u64(t.bytes / MEMTABLE, LEVEL_TABLES));
    if (r->pattern == ASCENDING && t.bytes < DATA_MAX / 2) {
        for (unsigned i = 0; i < 16; i++) { /* each makes a table of one entry */
            change(r);
            MUST(r, kv_compact(r->m.db, NULL, NULL, NULL, NULL));
        }
        check_bound(r, "tables after kv_compact() of single puts", tables_of(r).count, t.count + 6);
    }
    if (kvt_rng_below(&r->rng, 2))
        restart(r, false);
    MUST(r, kv_compact(r->m.db, NULL, NULL, NULL, &report));
    check_bound(r, "bytes of a second kv_compact()", report.bytes_written, 0);
}

/** Returns a number from 1 to most. Each order of magnitude is as likely as the others. */
static uint32_t draw_scale(routine *r, uint32_t most)
{
    return 1 + (uint32_t)kvt_rng_below(&r->rng, most >> kvt_rng_below(&r->rng, log2_of(most) + 1));
}

/** queue: only queues whose compactions keep up. */
static void draw(routine *r, uint64_t seed, bool queue)
{
    uint32_t entries;

    memset(r, 0, sizeof *r);
    kvt_rng_init(&r->rng, seed);
    r->pattern = (enum pattern)kvt_rng_below(&r->rng, PATTERNS);
    r->ending = (enum ending)kvt_rng_below(&r->rng, ENDINGS);
    r->pace = (enum pace)kvt_rng_below(&r->rng, PACES);
    if (queue) {
        r->pattern = QUEUE;
        r->pace = KEEPS_UP;
    }
    r->value_len = VALUE_LEAST + (uint32_t)kvt_rng_below(&r->rng, VALUE_MAX - VALUE_LEAST);
    entries = DATA_MAX / r->value_len;
    r->end =
        kvt_rng_below(&r->rng, 2) ? entries >> kvt_rng_below(&r->rng, 5) : draw_scale(r, entries);
    r->writes = draw_scale(r, 8 * MEMTABLE / r->value_len);
    r->rounds = (uint32_t)kvi_min_u64(ROUNDS_MAX, entries / r->writes);
    r->seeks = kvt_rng_below(&r->rng, 4) ? 0 : (uint32_t)kvt_rng_below(&r->rng, 128);
    kvt_plan_tiny(&r->plan);
    r->plan.shape = (kvi_lsm_sizes){
        .memtable_bytes = MEMTABLE, .table_bytes = MEMTABLE, .level_tables = LEVEL_TABLES};
    r->plan.options.durability = kvt_rng_below(&r->rng, 2) ? KV_OS : KV_MEMORY;
    r->plan.options.compression = kvt_rng_below(&r->rng, 4) ? KV_COMPRESS_NONE : KV_COMPRESS_FAST;
    (void)snprintf(r->name, sizeof r->name,
                   "SEED=%llu: %u keys of %u bytes, pattern %d; %u rounds of %u writes and %u "
                   "seeks, ending %d, pace %d",
                   (unsigned long long)seed, r->end, r->value_len, r->pattern, r->rounds, r->writes,
                   r->seeks, r->ending, r->pace);
}

static void run(routine *r, uint64_t seed, bool queue)
{
    draw(r, seed, queue);
    kvt_machine_init(&r->m, &r->plan, seed);
    MUST(r, kvt_machine_open(&r->m));
    for (uint32_t index = 0; index < r->end; index++)
        put(r, index);
    MUST(r, kv_compact(r->m.db, NULL, NULL, NULL, NULL));
    (void)kvi_sim_exec_run_all(&r->m.env.exec, SIZE_MAX);
    r->written_before = bytes_written(r);
    for (uint32_t round = 1; round <= r->rounds; round++) {
        run_round(r);
        check_costs(r, round);
    }
    if (kvt_env_u64("LOG", 0))
        fprintf(stderr, "%s: %.1f bytes for each, up to %llu %% of the bound; %llu tables\n",
                r->name, (double)bytes_written(r) / (double)r->changed,
                (unsigned long long)r->most_percent, (unsigned long long)r->most_tables);
    check_contents(r);
    check_compact(r);
    check_contents(r);
    MUST(r, kvt_machine_close(&r->m));
    kvt_machine_deinit(&r->m);
}

Test(model, routines)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static routine r;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run(&r, seed, false);
}

/* Queues come closest to bound 3, because their small deletes hide large values. */
Test(model, routines_of_queues)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(10 * WORTH, SEEDS / 20);
    static routine r;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run(&r, seed, true);
}
