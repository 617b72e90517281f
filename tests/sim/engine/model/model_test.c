/*
 * Compares a store with a sorted array: every public call of an ordered store, in random order,
 * with equal results at every step (model/model.h). Sizes lie on both sides of the numbers in the
 * engine's sources. A test fails if a public call is never made, or if a number is out of reach,
 * unless a list below says why.
 *
 * SEED: the first seed. SEEDS / 100 runs of WORK (sim/scale.h), and one sweep. FULL=1: the sweep
 * includes the largest sizes, such as values of 64 MiB.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "api/options.h"
#include "sim/engine/model/model.h"
#include "sim/scale.h"
#include "support/tags.h"

#define WORK  KVT_SCALED(100000u)
#define SEEDS 20u
#define WORTH 100u /* costs as much as this many seeds of the cluster swarm */
#define KINDS 4u

/* Calls that take no ordered store: they serve the networks of clusters. */
static const char *const network_calls[] = {
    "kv_deliver",           "kv_fail",           "kv_unreachable", "kv_close_on_fork",
    "kv_tcp_new",           "kv_tcp_transport",  "kv_tcp_stats",   "kv_tcp_free",
    "kv_loop_new",          "kv_loop_transport", "kv_loop_free",   "kv_connect_failed",
    "kv_report_credential",
};

/* Numbers that are too large for any operation of the twin. */
static const char *const out_of_reach[] = {
    /* Not sizes; puts use them as their time to live. */
    "KV_TTL_MAX",
    "KV_TTL_NONE",
    /* A date; model/clocks sets the clock to both sides of it. */
    "SET_FROM",
    /* A distance in the commit log of a serializable cluster, which no standalone store has. */
    "ERA_SPAN",
    /* Bits and initial values. */
    "KVI_JOURNAL_MARK_BIT",
    "GHOST_CLOCK_START",
    "DISK_HANGS",
    /* Limits of formats, against which readers check damaged files. */
    "KVI_SEQ_MAX",
    "KVI_VERSION_FILE_BYTES_MAX",
    "KVI_VERSION_FILE_ENTRIES_MAX",
    /* Limits that keep products from overflowing; no write is as large. */
    "KVI_MEMTABLE_MAX",
    "SPEND_MAX",
    "BYTES_MAX",
    "LOWERED_MAX",
    "RATE_MAX",
};

static bool is_listed(const char *name, const char *const *list, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(name, list[i]) == 0)
            return true;
    return false;
}

static const kvt_sources *sources(void)
{
    const kvt_sources *s = kvt_sources_read();

    cr_assert(s->why[0] == '\0', "%s", s->why);
    return s;
}

/** Prints what a run has reached. Returns a public call that it has not made, or NULL. */
static const char *report(const kvt_twin *m, double begin)
{
    const char *missing = NULL;
    size_t made = 0, all = 0;

    for (size_t i = 0; i < m->sources->call_count; i++) {
        const char *call = m->sources->calls[i];

        if (is_listed(call, network_calls, sizeof network_calls / sizeof *network_calls))
            continue;
        all++;
        if (kvt_twin_has_called(m, call))
            made++;
        else
            missing = call;
    }
    fprintf(
        stderr,
        "model: SEED=%llu: %llu operations, %zu of %zu calls, %llu writes, values up to %zu bytes, "
        "%llu checks, %llu scans, %llu failed reads, %llu reopened, %llu flushes, "
        "%llu compactions, %llu keys ingested, level %llu; %.1f s\n",
        (unsigned long long)m->seed, (unsigned long long)m->ops, made, all,
        (unsigned long long)m->h.writes, m->longest, (unsigned long long)m->checks,
        (unsigned long long)m->scans, (unsigned long long)m->failures,
        (unsigned long long)m->reopened, (unsigned long long)m->flushes,
        (unsigned long long)m->compactions, (unsigned long long)m->ingested,
        (unsigned long long)m->deepest, kvt_seconds() - begin);
    return missing;
}

/** Runs a twin and ends it. Its counters remain valid. */
static void run(kvt_twin *m, uint64_t work)
{
    double begin = kvt_seconds();
    bool good = kvt_twin_run(m, work);

    (void)report(m, begin);
    kvt_twin_deinit(m);
    cr_assert(good, "%s", m->why);
}

static void run_kind(enum kvt_twin_kind kind)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    (void)sources();
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        static kvt_twin m;

        if (seed % KINDS != (uint64_t)kind)
            continue;
        kvt_twin_init(&m, kind, seed);
        run(&m, WORK);
    }
}

Test(model, log_a)
{
    run_kind(KVT_TWIN_TINY);
}

Test(model, log_b)
{
    run_kind(KVT_TWIN_ANY_SHAPE);
}

Test(model, no_log)
{
    run_kind(KVT_TWIN_NO_LOG);
}

Test(model, in_memory)
{
    run_kind(KVT_TWIN_IN_MEMORY);
}

/* Each seed is a store of another kind, with transactions between all other operations. */
Test(model, transactions)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 2 * KINDS);

    (void)sources();
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        static kvt_twin m;

        kvt_twin_init(&m, (enum kvt_twin_kind)(seed % KINDS), seed);
        m.transacts = true;
        run(&m, WORK / 2);
        fprintf(stderr, "model: %llu commits, %llu conflicts, %llu disturbed in their middle\n",
                (unsigned long long)m.commits, (unsigned long long)m.conflicts,
                (unsigned long long)m.disturbed);
        cr_assert(m.commits > 0 && m.conflicts > 0 && m.disturbed > 0);
    }
}

/* Each seed is a store of another kind. Watches follow all operations, in half of the seeds also
 * transactions. */
Test(model, watches)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 2 * KINDS), currents = 0;

    (void)sources();
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        static kvt_twin m;

        kvt_twin_init(&m, (enum kvt_twin_kind)(seed % KINDS), seed);
        m.watches = true;
        m.transacts = seed / KINDS % 2 == 1;
        run(&m, WORK / 2);
        fprintf(stderr, "model: %llu events, %llu of them KV_EVENT_CURRENT\n",
                (unsigned long long)m.events, (unsigned long long)m.currents);
        currents += m.currents;
    }
    cr_assert_gt(currents, 0);
}

/* Each seed is a store of another kind, which is mostly used by submitted requests. */
Test(model, requests)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 2 * KINDS);

    (void)sources();
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        static kvt_twin m;

        kvt_twin_init(&m, (enum kvt_twin_kind)(seed % KINDS), seed);
        m.submits = true;
        m.counts = m.watches = seed / KINDS % 2 == 1;
        run(&m, WORK / 2);
    }
}

/* Each seed is a store of another kind. In half of the seeds, transactions and watches meet the
 * counters. */
Test(model, additions)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 2 * KINDS);

    (void)sources();
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        static kvt_twin m;

        kvt_twin_init(&m, (enum kvt_twin_kind)(seed % KINDS), seed);
        m.counts = true;
        m.transacts = m.watches = seed / KINDS % 2 == 1;
        run(&m, WORK / 4);
        fprintf(stderr,
                "model: %llu sums, %llu KV_ERANGE, %llu conflicts with the current version\n",
                (unsigned long long)m.sums, (unsigned long long)m.out_of_range,
                (unsigned long long)m.returned);
        cr_assert(m.sums > 0 && m.out_of_range > 0 && m.returned > 0);
    }
}

/* The sizes are those of a host, and follow a quota that each session draws. Half of the seeds have
 * the least budget. */
Test(model, small_rooms)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 2 * KINDS);

    (void)sources();
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        static kvt_twin m;

        kvt_twin_init(&m, KVT_TWIN_ANY_SHAPE, seed);
        m.fitted_memory = seed % 2 ? KVI_API_MEMORY_MIN_ALONE : KVI_API_MEMORY_DEFAULT;
        m.transacts = seed % 4 == 0; /* the twin's longest keys exceed those of the least budget */
        run(&m, WORK / 2);
    }
}

Test(model, clocks)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, 2 * KINDS);

    (void)sources();
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        static kvt_twin m;

        kvt_twin_init(&m, (enum kvt_twin_kind)(seed % KVT_TWIN_SWEEP), seed);
        m.sets_clock = true;
        m.transacts = seed % 3 == 0;
        m.watches = seed % 3 == 1;
        run(&m, WORK / 2);
        cr_assert_gt(m.clock.count, 0);
    }
}

/* Each seed is a store of another kind, except in memory. */
Test(model, frozen_views, TAGS(clock))
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(20 * WORTH, 2 * KINDS);

    (void)sources();
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        static kvt_twin m;
        bool good;

        kvt_twin_init(&m, (enum kvt_twin_kind)(seed % KVT_TWIN_IN_MEMORY), seed);
        m.freezes = true;
        good = kvt_twin_run(&m, WORK / 4);
        fprintf(stderr,
                "model: SEED=%llu: %llu frozen views, %llu spoiled attempts, %llu reopened\n",
                (unsigned long long)seed, (unsigned long long)m.views,
                (unsigned long long)m.spoiled, (unsigned long long)m.reopened);
        kvt_twin_deinit(&m);
        cr_assert(good, "%s", m.why);
        cr_assert_gt(m.views, 0);
    }
}

Test(model, sweep_makes_every_call_with_every_size, TAGS(slow))
{
    double begin = kvt_seconds();
    const char *missing;
    static kvt_twin m;
    bool good;

    cr_assert_gt(sources()->call_count, 0);
    kvt_twin_init(&m, KVT_TWIN_SWEEP, kvt_env_u64("SEED", 1));
    good = kvt_twin_sweep(&m, kvt_env_u64("FULL", 0) != 0);
    missing = report(&m, begin);
    kvt_twin_deinit(&m);
    cr_assert(good, "%s", m.why);
    cr_assert(!missing, "the twin never calls %s", missing);
    cr_assert_gt(m.ingested, 0, "the engine has taken no key of any ingestion");
}

Test(model, every_number_is_within_reach)
{
    const kvt_sources *s = sources();
    size_t reached = 0;

    for (const kvt_number *n = s->numbers; n < s->numbers + s->number_count; n++) {
        reached += kvt_twin_reaches(n);
        cr_assert(kvt_twin_reaches(n) ||
                      is_listed(n->name, out_of_reach, sizeof out_of_reach / sizeof *out_of_reach),
                  "no operation of the twin reaches %s of %s", n->name, n->file);
    }
    fprintf(stderr, "model: %zu of the %zu numbers in the sources are within reach\n", reached,
            s->number_count);
    cr_assert_gt(reached, 0);
}
