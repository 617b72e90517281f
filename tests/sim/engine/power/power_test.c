/*
 * Power loss at every change of the disk.
 *
 * The test runs random operations. Before each change of the disk, it copies the disk as a power
 * loss would leave it: with none, all, or a random part of the unsynced data. Each copy is
 * recovered and checked (sim/engine/power.h). For some copies the recovery is interrupted in the
 * same way. Another test stops the process or fails a call in the middle of any operation
 * (power/session_fault.h).
 *
 * SEED: the first seed. SEEDS / 1,000 runs of each kind (sim/scale.h), and SEEDS runs with mishaps.
 * A failure prints the seed of its run. Use it as SEED to repeat that run first.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/engine/power/workload.h"
#include "sim/scale.h"
#include "support/tags.h"

#define OPS_FULL     2000u /* enough to roll the manifest; shorter runs under a sanitizer may not */
#define OPS          KVT_SCALED(OPS_FULL)
#define WORTH        1000u /* costs as much as this many seeds of the cluster swarm */
/* One distinct copy in this many has its recovery interrupted: at least 200 in total. */
#define NESTED_EVERY 150u

static void report(const char *name, const kvt_workload *w, double begin)
{
    const kvt_power *p = &w->power;

    fprintf(
        stderr,
        "power_loss: %s, SEED=%llu: %llu mutations, %llu points, %llu copies, %llu distinct, %llu "
        "opened; recovery cut short of %llu (%llu copies); %llu lives, %llu crashes, %llu "
        "flushes, %llu compactions, %llu renames, %llu lives with a roll, level %llu; %.1f s\n",
        name, (unsigned long long)w->seed, (unsigned long long)w->mutations,
        (unsigned long long)p->points, (unsigned long long)p->copies,
        (unsigned long long)p->distinct, (unsigned long long)p->opened,
        (unsigned long long)p->nested, (unsigned long long)p->nested_copies,
        (unsigned long long)w->lives, (unsigned long long)w->crashes,
        (unsigned long long)w->flushes, (unsigned long long)w->compactions,
        (unsigned long long)w->renames, (unsigned long long)w->rolls,
        (unsigned long long)w->deepest, kvt_seconds() - begin);
}

/** durability KV_DEFAULT: each session uses another plan. */
static void run_seed(uint64_t seed, const char *name, int compression, uint8_t durability)
{
    double begin = kvt_seconds();
    kvt_workload w;
    uint64_t rolls;
    bool good;

    kvt_workload_init(&w, seed);
    w.plan.options.durability = durability;
    w.plan.options.compression = compression;
    if (durability == KV_OS && seed % 2 == 0)
        w.plan.options.flags |= KV_MAP_FILES;
    w.changing = durability == KV_DEFAULT;
    if (w.changing)
        w.life = 80;
    w.cutting = true;
    w.power.nested_every = NESTED_EVERY;
    good = kvt_workload_run(&w, OPS);
    report(name, &w, begin);
    rolls = w.rolls;
    kvt_workload_deinit(&w);
    cr_assert(good, "%s", w.why);
    /* With other seeds, the sessions may be too short for a roll. */
    cr_assert(rolls > 0 || OPS < OPS_FULL || seed != 1, "SEED=1: power was never lost in a roll");
}

static void run(const char *name, int compression, uint8_t durability)
{
    uint64_t first = kvt_env_u64("SEED", 1), runs = kvt_seeds(WORTH, 1);

    for (uint64_t seed = first; seed < first + runs; seed++)
        run_seed(seed, name, compression, durability);
}

Test(power_loss, synced, TAGS(slow))
{
    run("synced", 1, KV_DISK);
}

Test(power_loss, unsynced, TAGS(slow))
{
    run("unsynced", KV_COMPRESS_NONE, KV_OS);
}

Test(power_loss, no_log)
{
    run("no log", 1, KV_MEMORY);
}

Test(power_loss, changing, TAGS(slow))
{
    run("changing", KV_COMPRESS_NONE, KV_DEFAULT);
}

enum extra { INGESTIONS, TRANSACTIONS, ADDITIONS };

/** Short runs with one more kind of operation. */
static void run_short(enum extra extra, const char *name)
{
    uint64_t first = kvt_env_u64("SEED", 1), runs = kvt_seeds(WORTH / 4, 1);

    for (uint64_t seed = first; seed < first + runs; seed++) {
        double begin = kvt_seconds();
        kvt_workload w;
        bool good;

        kvt_workload_init(&w, seed);
        w.changing = w.cutting = true;
        w.ingests = extra == INGESTIONS;
        w.transacts = extra == TRANSACTIONS;
        w.adds = extra == ADDITIONS;
        w.life = w.ingests ? 80 : 30;
        good = kvt_workload_run(&w, OPS_FULL / 10);
        report(name, &w, begin);
        kvt_workload_deinit(&w);
        cr_assert(good, "%s", w.why);
        cr_assert_gt(w.ingests ? w.ingested : w.adds ? w.additions : w.conflicts, 0);
    }
}

/* The engine takes only keys that it does not know, so a short run has most of the ingestions. */
Test(power_loss, ingestions)
{
    run_short(INGESTIONS, "ingestions");
}

Test(power_loss, transactions)
{
    run_short(TRANSACTIONS, "transactions");
}

Test(power_loss, additions)
{
    run_short(ADDITIONS, "additions");
}

/* Short sessions, so that the power fails at each step of many key changes. */
Test(power_loss, key_changes)
{
    uint64_t first = kvt_env_u64("SEED", 1), runs = kvt_seeds(WORTH / 4, 2);

    for (uint64_t i = 0; i < runs; i++) {
        kvt_workload w;
        bool good;

        kvt_workload_init(&w, kvt_secrecy_seed(first + 2 * i));
        w.changing = w.cutting = true;
        w.life = 8;
        w.power.nested_every = NESTED_EVERY;
        good = kvt_workload_run(&w, OPS_FULL / 40);
        kvt_workload_deinit(&w);
        cr_assert(good, "%s", w.why);
    }
}

/* Short sessions, so that the power fails at each step of upgrades to table format 2, and of the
 * recoveries after them. Half of these stores have keys. */
Test(power_loss, upgrades)
{
    uint64_t seed = kvt_env_u64("SEED", 1), runs = kvt_seeds(WORTH / 20, 4), upgraded = 0;

    for (uint64_t i = 0; i < runs; seed++) {
        kvt_table_formats formats;
        kvt_workload w;
        bool good;

        kvt_table_formats_begin(&formats, seed);
        if (!formats.upgrades)
            continue;
        kvt_workload_init(&w, seed);
        w.changing = w.cutting = true;
        w.life = 8;
        w.power.nested_every = NESTED_EVERY / 4;
        good = kvt_workload_run(&w, OPS_FULL / 40);
        upgraded += w.plan.formats.least == 2;
        kvt_workload_deinit(&w);
        cr_assert(good, "%s", w.why);
        i++;
    }
    cr_assert(upgraded > 0 || runs < 4, "no store was upgraded");
}

/* The sizes are those of a host. They change with the disk space, and the log shrinks at rest and
 * at a close. In most seeds, mishaps take the place of the cuts, which are slow. */
Test(power_loss, small_disks)
{
    uint64_t first = kvt_env_u64("SEED", 1), runs = kvt_seeds(WORTH / 100, KVT_SCALED(40u));

    for (uint64_t seed = first; seed < first + runs; seed++) {
        kvt_workload w;
        bool good;

        kvt_workload_init(&w, seed);
        kvt_workload_fit(&w);
        w.changing = true;
        w.cutting = seed % 21 == 1;
        w.mishaps = !w.cutting;
        w.life = 100;
        w.large_every = 8;
        good = kvt_workload_run(&w, w.cutting ? OPS_FULL / 5 : OPS_FULL / 2);
        kvt_workload_deinit(&w);
        cr_assert(good, "%s", w.why);
    }
}

/* --- many short sessions ---------------------------------------------------------------------- */

#define SHORT_OPS  200u
#define SHORT_RUNS KVT_SCALED(1000u)

/* A session inherits what the previous one has left in the page cache, and builds on it. The loss
 * shows only after a later power loss. So this test has many sessions, which end anywhere. */
static void run_mishaps(bool ingests, bool transacts, uint64_t runs)
{
    static const uint32_t lives[] = {3, 8, 20, 100}, large[] = {2, 6, 50};
    uint64_t first = kvt_env_u64("SEED", 1), all = 0, met = 0;

    for (uint64_t seed = first; seed < first + runs; seed++) {
        kvt_workload w;
        bool good;

        kvt_workload_init(&w, seed);
        w.changing = w.mishaps = true;
        w.ingests = ingests;
        w.transacts = transacts;
        w.life = lives[seed / 2 % 4];
        w.large_every = large[seed % 3];
        good = kvt_workload_run(&w, SHORT_OPS);
        all += w.lives;
        met += w.mishaps_met;
        kvt_workload_deinit(&w);
        cr_assert(good, "%s", w.why);
    }
    fprintf(stderr,
            "power_loss: mishaps, SEED=%llu: %llu runs, %llu sessions, %llu with a mishap\n",
            (unsigned long long)first, (unsigned long long)runs, (unsigned long long)all,
            (unsigned long long)met);
    cr_assert(runs < 20 || met > all / 5, "too few sessions have met their mishap");
}

Test(power_loss, mishaps)
{
    run_mishaps(false, false, kvt_seeds(1, SHORT_RUNS));
}

Test(power_loss, mishaps_in_ingestions)
{
    run_mishaps(true, false, kvt_seeds(10, SHORT_RUNS / 10));
}

Test(power_loss, mishaps_in_transactions)
{
    run_mishaps(false, true, kvt_seeds(10, SHORT_RUNS / 10));
}

/* --- repeatable runs, on which all simulations depend ----------------------------------------- */

static uint64_t trace_of(uint64_t seed)
{
    kvt_workload w;
    uint64_t trace;
    bool good;

    kvt_workload_init(&w, seed);
    w.tracing = true;
    good = kvt_workload_run(&w, OPS);
    trace = w.trace;
    kvt_workload_deinit(&w);
    cr_assert(good, "%s", w.why);
    return trace;
}

/* Runs the same seed twice and compares a hash of the whole disk before every change, and of every
 * result. Other allocations in between make sure that addresses differ. */
static void check_traces(void)
{
    uint64_t seed = kvt_env_u64("SEED", 1), trace = trace_of(seed);
    void *in_the_way[64];

    for (size_t i = 0; i < 64; i++)
        in_the_way[i] = malloc(1 + i * 211 % 5000);
    cr_assert_eq(trace, trace_of(seed), "SEED=%llu gave two traces", (unsigned long long)seed);
    cr_assert_neq(trace, trace_of(seed + 1), "the trace does not depend on the seed");
    for (size_t i = 0; i < 64; i++)
        free(in_the_way[i]);
}

Test(power_loss, same_seed_same_trace)
{
    check_traces();
}
