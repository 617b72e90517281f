/*
 * Stores whose live data have a constant size for days while all of them are replaced: sessions and
 * samples that expire, a queue, and old ranges that are deleted.
 *
 * 1. All live entries are found with their values, and no others.
 * 2. On average, the files are not larger at the end than at the beginning. At no time do they take
 *    twice that space, although a compaction has its input and its output on the disk at once.
 * 3. Finding the first live key reads only a few blocks, however many dead entries precede it.
 *    It may also read the entries of a queue that were deleted since the last search, and the
 *    sessions that have expired since then. Their table may stay until all of it has expired
 *    (sstable/expiry.h, 3). The first search of a queue after the store was opened may read all
 *    deleted entries that are not compacted yet (lsm/iter/deleted_runs.h, 4).
 * 4. An idle store does nothing, once its values have expired and its garbage is freed.
 *
 * SEED: the seed.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/engine/machine.h"
#include "support/rng.h"
#include "system/base/hash.h"

#define MINUTE_NS    KVI_MINUTE_NS
#define MINUTE_MS    UINT64_C(60000)
#define PER_MINUTE   40u /* keys per minute */
#define LIVE         50u /* lifetime in minutes */
#define EARLY        200u
#define PERIOD       100u /* minutes of an average: those before EARLY, and the last ones */
#define MINUTES      1500u
#define VALUE_LEN    100u
#define SEARCH_EVERY 7u   /* minutes */
#define BLOCKS_MAX   150u /* of a search; the live values fill 1,000 */
/* Blocks of the entries that die between two searches. A block has two values, or eight deletes. */
#define BLOCKS_PUTS  (SEARCH_EVERY * PER_MINUTE / 2)
#define BLOCKS_DELS  (SEARCH_EVERY * PER_MINUTE / 8)

/** What the store must have for a key. */
typedef struct expected {
    uint64_t value_hash;
    uint64_t dead_from; /* the first minute without a value; 0: deleted, or not put yet */
} expected;

typedef struct steady {
    kvt_machine m;
    kvt_plan plan;
    kvt_rng rng;
    const char *name;
    uint64_t early, late;  /* average disk usage in bytes, in the two periods */
    uint64_t peak;         /* largest disk usage in bytes */
    uint64_t blocks;       /* most blocks read to find the first key */
    uint64_t blocks_again; /* the same for a search that follows another at once */
    expected keys[MINUTES][PER_MINUTE];
} steady;

/** Writes the data of one minute. */
typedef void minute_fn(steady *s, uint32_t minute);

static void key_text(uint32_t minute, uint32_t i, char out[20])
{
    (void)snprintf(out, 20, "%08u-%04u", minute, i);
}

static void put(steady *s, uint32_t minute, uint32_t i, uint64_t ttl_ms)
{
    char key[20], value[VALUE_LEN];
    kv_op op = KV_OP_INIT;

    key_text(minute, i, key);
    for (size_t k = 0; k < sizeof value; k++)
        value[k] = (char)kvt_rng_below(&s->rng, 256);
    op.ttl_ms = ttl_ms;
    s->keys[minute][i].value_hash = kvi_hash64(value, sizeof value, 0);
    s->keys[minute][i].dead_from = ttl_ms ? minute + ttl_ms / MINUTE_MS : UINT64_MAX;
    cr_assert_eq(kv_put(s->m.db, key, 13, value, sizeof value, &op, NULL), KV_OK, "%s",
                 kv_error_detail());
}

static void sessions(steady *s, uint32_t minute)
{
    for (uint32_t i = 0; i < PER_MINUTE; i++)
        put(s, minute, i, LIVE * MINUTE_MS);
}

/* Most values expire early, so tables die gradually. */
static void mixed(steady *s, uint32_t minute)
{
    for (uint32_t i = 0; i < PER_MINUTE; i++)
        put(s, minute, i,
            i % 8 ? (1 + kvt_rng_below(&s->rng, LIVE / 2)) * MINUTE_MS : LIVE * MINUTE_MS);
}

static void queue(steady *s, uint32_t minute)
{
    for (uint32_t i = 0; i < PER_MINUTE; i++) {
        char key[20];

        put(s, minute, i, 0);
        if (minute < LIVE)
            continue;
        key_text(minute - LIVE, i, key);
        cr_assert_eq(kv_delete(s->m.db, key, 13, NULL, NULL), KV_OK);
        s->keys[minute - LIVE][i].dead_from = 0;
    }
}

static void ranges(steady *s, uint32_t minute)
{
    kv_range old = KV_RANGE_INIT;
    char end[20];

    for (uint32_t i = 0; i < PER_MINUTE; i++)
        put(s, minute, i, 0);
    if (minute < LIVE || minute % 10 > 0)
        return;
    key_text(minute - LIVE, 0, end);
    old.to = (kv_slice){end, 13};
    cr_assert_eq(kv_delete_range(s->m.db, &old, NULL, NULL), KV_OK, "%s", kv_error_detail());
    memset(s->keys, 0, (minute - LIVE) * sizeof s->keys[0]);
}

static uint64_t blocks_read(const steady *s)
{
    kv_statistics now = KV_STATISTICS_INIT;

    cr_assert_eq(kv_stats(s->m.db, &now), KV_OK);
    return now.cache_hits + now.cache_misses;
}

/** Compares the first entries of a scan, at most `limit`, with those alive in the minute `now`. */
static void check_entries(steady *s, uint32_t now, uint32_t limit)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    cr_assert_eq(kv_iter_open(s->m.db, NULL, &it), KV_OK);
    for (uint32_t n = 0; n < MINUTES * PER_MINUTE && limit > 0; n++) {
        const expected *k = &s->keys[n / PER_MINUTE][n % PER_MINUTE];
        char key[20];

        if (now >= k->dead_from)
            continue;
        key_text(n / PER_MINUTE, n % PER_MINUTE, key);
        cr_assert_eq(kv_iter_next(it, &e), KV_OK, "%s: minute %u lacks %s", s->name, now, key);
        cr_assert(e.key.len == 13 && memcmp(e.key.data, key, 13) == 0,
                  "%s: minute %u has %.*s in place of %s", s->name, now, (int)e.key.len,
                  (const char *)e.key.data, key);
        cr_assert_eq(kvi_hash64(e.value.data, e.value.len, 0), k->value_hash,
                     "%s: %s has another value", s->name, key);
        limit--;
    }
    if (limit > 0)
        cr_assert_eq(kv_iter_next(it, &e), KV_ENOTFOUND, "%s: minute %u has a dead key", s->name,
                     now);
    kv_iter_close(it);
}

/** Finds the first live key. Raises *most to the number of blocks read. */
static void find_first(steady *s, uint32_t now, uint64_t *most)
{
    uint64_t before = blocks_read(s);

    check_entries(s, now, 1);
    *most = kvi_max_u64(*most, blocks_read(s) - before);
}

static void leave_alone(steady *s)
{
    kvi_sim_fs_counts before;

    for (uint32_t i = 0; i < LIVE + 10; i++) {
        kvi_sim_clock_advance(&s->m.env.clock, MINUTE_NS);
        (void)kvi_sim_exec_run_all(&s->m.env.exec, 10000);
    }
    before = *kvi_sim_fs_get_counts(s->m.env.fs);
    for (uint32_t i = 0; i < 100; i++) {
        kvi_sim_clock_advance(&s->m.env.clock, MINUTE_NS);
        cr_assert_eq(kvi_sim_exec_run_all(&s->m.env.exec, 1), 0, "%s: something runs", s->name);
    }
    cr_assert_eq(memcmp(&before, kvi_sim_fs_get_counts(s->m.env.fs), sizeof before), 0,
                 "%s: the disk is used", s->name);
}

/** Returns the number of blocks that a search may read because their entries have died since the
 *  last one. */
static uint64_t blocks_dying(minute_fn *happens)
{
    if (happens == queue)
        return BLOCKS_PUTS + BLOCKS_DELS;
    return happens == sessions ? BLOCKS_PUTS : 0;
}

static void run(const char *name, minute_fn *happens)
{
    static steady s;
    uint64_t seed = kvt_env_u64("SEED", 1);
    bool searched = false; /* since the store was opened */

    memset(&s, 0, sizeof s);
    s.name = name;
    kvt_plan_tiny(&s.plan);
    s.plan.options.compression = KV_COMPRESS_NONE;
    kvt_rng_init(&s.rng, seed);
    kvt_machine_init(&s.m, &s.plan, seed);
    cr_assert_eq(kvt_machine_open(&s.m), KV_OK, "%s", kv_error_detail());
    for (uint32_t minute = 0; minute < MINUTES; minute++) {
        uint64_t used;

        happens(&s, minute);
        kvi_sim_clock_advance(&s.m.env.clock, MINUTE_NS);
        (void)kvi_sim_exec_run_all(&s.m.env.exec, 1 + (size_t)kvt_rng_below(&s.rng, 40));
        used = kvi_sim_fs_used(s.m.env.fs);
        s.peak = kvi_max_u64(s.peak, used);
        if (minute >= EARLY - PERIOD && minute < EARLY)
            s.early += used / PERIOD;
        if (minute >= MINUTES - PERIOD)
            s.late += used / PERIOD;
        if (minute > EARLY && minute % SEARCH_EVERY == 0) {
            if (happens == queue && !searched)
                check_entries(&s, minute + 1, 1);
            searched = true;
            find_first(&s, minute + 1, &s.blocks);
            find_first(&s, minute + 1, &s.blocks_again);
        }
        if (minute % 500 == 499) {
            /* A scan could make later searches cheaper, so it runs only before a restart. */
            check_entries(&s, minute + 1, UINT32_MAX);
            cr_assert_eq(kvt_machine_close(&s.m), KV_OK);
            kvi_sim_env_restart(&s.m.env);
            searched = false;
            cr_assert_eq(kvt_machine_open(&s.m), KV_OK);
        }
    }
    fprintf(stderr,
            "steady: %s: %llu KB, then %llu KB, at most %llu KB; the first key in %llu blocks, "
            "again in %llu\n",
            name, (unsigned long long)s.early >> 10, (unsigned long long)s.late >> 10,
            (unsigned long long)s.peak >> 10, (unsigned long long)s.blocks,
            (unsigned long long)s.blocks_again);
    check_entries(&s, MINUTES, UINT32_MAX);
    cr_assert_leq(s.late, s.early + s.early / 10);
    cr_assert_lt(s.peak, 2 * s.early);
    cr_assert_leq(s.blocks, BLOCKS_MAX + blocks_dying(happens));
    cr_assert_leq(s.blocks_again, BLOCKS_MAX);
    leave_alone(&s);
    check_entries(&s, MINUTES + LIVE, UINT32_MAX);
    cr_assert_eq(kvt_machine_close(&s.m), KV_OK);
    kvt_machine_deinit(&s.m);
}

/* --- read-only workloads ---------------------------------------------------------------------- */

/** Reads a key that has expired. */
typedef void read_fn(kv *db, kv_slice key);

static void by_get(kv *db, kv_slice key)
{
    cr_assert_eq(kv_get(db, key.data, key.len, NULL, NULL), KV_ENOTFOUND);
}

static void by_get_many(kv *db, kv_slice key)
{
    int code = KV_OK;

    cr_assert_eq(kv_get_many(db, &key, 1, NULL, NULL, &code), KV_OK);
    cr_assert_eq(code, KV_ENOTFOUND);
}

static void by_iterator(kv *db, kv_slice key)
{
    kv_iter *it;

    (void)key;
    cr_assert_eq(kv_iter_open(db, NULL, &it), KV_OK);
    cr_assert_eq(kv_iter_next(it, NULL), KV_ENOTFOUND);
    kv_iter_close(it);
}

/* The wall clock is never set here, so it also measures a suspension. */
static uint64_t since_boot_ns(kvi_os_clock *c)
{
    return (uint64_t)(kvi_os_wall_ms(c) - KVI_SIM_EPOCH_MS) * KVI_MS_NS;
}

/* There are no writes, and no calls for statistics. The machine is suspended, so no timer is due.
 */
static void only_read(read_fn *read)
{
    static steady s;
    uint64_t full;
    char key[20];

    memset(&s, 0, sizeof s);
    s.name = "only read";
    kvt_plan_tiny(&s.plan);
    s.plan.options.compression = KV_COMPRESS_NONE;
    kvt_rng_init(&s.rng, 1);
    kvt_machine_init(&s.m, &s.plan, 1);
    cr_assert_eq(kvt_machine_open(&s.m), KV_OK, "%s", kv_error_detail());
    for (uint32_t minute = 0; minute < EARLY; minute++)
        sessions(&s, minute);
    cr_assert_eq(kv_flush(s.m.db), KV_OK);
    (void)kvi_sim_exec_run_all(&s.m.env.exec, SIZE_MAX);
    full = kvi_sim_fs_used(s.m.env.fs);
    s.m.env.clock.base.boot_ns = since_boot_ns;
    kvi_sim_clock_jump(&s.m.env.clock, (int64_t)(2 * LIVE * MINUTE_NS / KVI_MS_NS));
    (void)kvi_sim_exec_run_all(&s.m.env.exec, SIZE_MAX);
    cr_assert_eq(kvi_sim_fs_used(s.m.env.fs), full, "the space was freed before the read");
    key_text(EARLY / 2, 0, key);
    read(s.m.db, (kv_slice){key, 13});
    (void)kvi_sim_exec_run_all(&s.m.env.exec, SIZE_MAX);
    cr_assert_lt(kvi_sim_fs_used(s.m.env.fs), full / 4, "of %llu bytes", (unsigned long long)full);
    cr_assert_eq(kvt_machine_close(&s.m), KV_OK);
    kvt_machine_deinit(&s.m);
}

Test(steady, a_read_of_an_expired_key_frees_the_space_of_all)
{
    only_read(by_get);
    only_read(by_get_many);
    only_read(by_iterator);
}

Test(steady, sessions)
{
    run("sessions", sessions);
}

Test(steady, mixed)
{
    run("mixed", mixed);
}

Test(steady, queue)
{
    run("queue", queue);
}

Test(steady, ranges)
{
    run("ranges", ranges);
}
