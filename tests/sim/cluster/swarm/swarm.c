/*
 * Runs the seeds of the safety swarm, and prints the totals; see the header.
 */
#include "sim/cluster/swarm/swarm.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <time.h>

#include "sim/cluster/swarm/run.h"
#include "sim/scale.h"
#include "system/base/hash.h"

#define SEEDS              KVT_SCALED(20u)
#define COPIES_SEEDS       KVT_SCALED(12u)
#define TWICE_EVERY        20u
#define MODE_WORTH         2u /* cost of a seed with changes; twice that with operators */
#define COPIES_WORTH       4u
#define COMPARED_SEEDS     KVT_SCALED(10u)
#define COMPARED_WORTH     25u
#define COMPARED_SEEDS_ALL 10u /* a run of this many seeds must take each short cut */
#define FAILED_MAX         5u  /* stop after this number of failures, or after FAILURES */

static double seconds(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void print_changes(const swarm_totals *f)
{
    if (f->plans > 0)
        fprintf(
            stderr,
            "swarm: changes of the ring: %llu plans, %llu aborted; %llu nodes left, %llu died for "
            "ever, %llu joined, %llu of them in the place of one that came back\n",
            (unsigned long long)f->plans, (unsigned long long)f->aborts,
            (unsigned long long)f->leaves, (unsigned long long)f->deaths,
            (unsigned long long)f->joins, (unsigned long long)f->heirs);
}

static void print_days(const swarm_totals *f)
{
    uint64_t all = 0;

    for (unsigned i = 0; i < SWARM_DAYS; i++)
        all += f->days[i];
    if (all == 0)
        return;
    fprintf(stderr, "swarm: the operators' days:");
    for (unsigned i = 0; i < SWARM_DAYS; i++)
        if (f->days[i] > 0)
            fprintf(stderr, " %llu %s", (unsigned long long)f->days[i], swarm_day_name(i));
    fprintf(stderr,
            "; %llu clients came; %llu of %llu puts of them and of long values were KV_OK\n",
            (unsigned long long)f->guests, (unsigned long long)f->guest_good,
            (unsigned long long)f->guest_puts);
}

static void print_shortcuts(const swarm_totals *f)
{
#define NAME(name) #name,
    static const char *const names[] = {KVI_SHORTCUT_TABLE(NAME)};

    fprintf(stderr, "swarm: short cuts taken:");
    for (unsigned i = 0; i < KVI_SHORTCUTS; i++)
        fprintf(stderr, " %s %llu;", names[i], (unsigned long long)f->shortcuts[i]);
    fprintf(stderr, "\n");
}

static void print_figures(const swarm_totals *f, double spent)
{
    static const int CODES[] = {KV_OK,        KV_ENOTFOUND,    KV_ESIBLINGS, KV_EUNCERTAIN,
                                KV_ECANCELED, KV_EUNAVAILABLE, KV_EBUSY,     KV_ENOSPC};

    fprintf(
        stderr,
        "swarm: %llu seeds (%llu twice), %llu events, %.0f a second and core, %.3f s a seed; %llu "
        "messages, %llu looks, up to %u siblings\n",
        (unsigned long long)f->seeds, (unsigned long long)f->twice, (unsigned long long)f->events,
        (double)f->events / spent, spent / (double)(f->seeds ? f->seeds : 1),
        (unsigned long long)f->messages, (unsigned long long)f->looks, f->most_siblings);
    fprintf(stderr, "swarm: %llu operations, %llu batches, %llu walks:", (unsigned long long)f->ops,
            (unsigned long long)f->batches, (unsigned long long)f->walks);
    for (unsigned i = 0; i < sizeof CODES / sizeof CODES[0]; i++)
        fprintf(stderr, " %s %llu;", kv_strerror(CODES[i]),
                (unsigned long long)f->outcomes[-CODES[i]]);
    fprintf(
        stderr,
        "\nswarm: %llu cuts, %llu heals, %llu crashes, %llu pauses, %llu clocks, %llu storms, %llu "
        "sick disks, %llu flipped bits, %llu closes, %llu splits; %llu violations\n",
        (unsigned long long)f->cuts, (unsigned long long)f->heals, (unsigned long long)f->crashes,
        (unsigned long long)f->pauses, (unsigned long long)f->jumps, (unsigned long long)f->storms,
        (unsigned long long)f->disks, (unsigned long long)f->rots, (unsigned long long)f->closes,
        (unsigned long long)f->splits, (unsigned long long)f->violations);
    print_changes(f);
    print_days(f);
    print_shortcuts(f);
    fprintf(stderr, "swarm: traces %016llx\n", (unsigned long long)f->traces);
}

static bool run_seed(uint64_t seed, enum swarm_mode mode, bool twice, swarm_totals *figures)
{
    static const char *const MODES[] = {"", " with changes", " with operators", " with backups",
                                        " with copies"};
    swarm_verdict v, again;

    twice = twice || seed % TWICE_EVERY == 0;
    swarm_run(seed, mode, twice ? SWARM_WITH_SHORTCUTS : SWARM_ONLY_RUN, figures, &v);
    figures->traces = kvi_mix64(figures->traces ^ v.trace) + v.digest;
    if (v.good && twice) {
        swarm_totals unused = {0};

        swarm_run(seed, mode, SWARM_WITHOUT_SHORTCUTS, &unused, &again);
        figures->twice++;
        if (again.trace != v.trace || again.digest != v.digest || again.events != v.events ||
            again.stored != v.stored) {
            v.good = false;
            (void)snprintf(v.why, sizeof v.why,
                           "it runs differently the second time, without short cuts");
        }
    }
    if (!v.good)
        fprintf(stderr, "swarm: SEED=%llu%s: %s\nswarm: again: make sim SEEDS=1 SEED=%llu\n",
                (unsigned long long)seed, MODES[mode], v.why, (unsigned long long)seed);
    return v.good;
}

void swarm_run_seeds(uint64_t half, enum swarm_mode mode)
{
    uint64_t first = kvt_env_u64("SEED", 1);
    uint64_t seeds = kvt_env_u64("SEEDS", 0);
    uint64_t failed_max = kvt_env_u64("FAILURES", FAILED_MAX);
    double begin = seconds();
    swarm_totals figures = {0};
    unsigned failed = 0;

    if (mode == SWARM_COPIES)
        seeds = kvt_seeds(COPIES_WORTH, COPIES_SEEDS);
    else if (seeds == 0)
        seeds = SEEDS;
    else if (mode == SWARM_OPERATORS || mode == SWARM_BACKUPS)
        seeds = kvt_seeds(2 * MODE_WORTH, SEEDS);
    else if (mode != SWARM_PLAIN)
        seeds = (seeds + MODE_WORTH * mode - 1) / (MODE_WORTH * mode);
    for (uint64_t seed = first; seed < first + seeds && failed < failed_max; seed++)
        if (seed % 2 == half && !swarm_plan_is_skipped(seed, mode))
            failed += !run_seed(seed, mode, false, &figures);
    if (figures.seeds > 0)
        print_figures(&figures, seconds() - begin);
    cr_assert_eq(failed, 0, "%u seeds failed", failed);
    cr_assert_eq(swarm_tally_report(&figures.judged), 0, "the swarm has judged too little");
}

void swarm_compare_shortcuts(void)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(COMPARED_WORTH, COMPARED_SEEDS);
    swarm_totals figures = {0};
    unsigned failed = 0;

    for (uint64_t seed = first; seed < first + seeds && failed < FAILED_MAX; seed++)
        failed += !run_seed(seed, seed % 3 == 0 ? SWARM_CHANGES : SWARM_PLAIN, true, &figures);
    print_shortcuts(&figures);
    cr_assert_eq(failed, 0, "%u seeds failed", failed);
    for (unsigned i = 0; seeds >= COMPARED_SEEDS_ALL && i < KVI_SHORTCUTS; i++)
        cr_assert_gt(figures.shortcuts[i], 0, "short cut %u was never taken", i);
}
