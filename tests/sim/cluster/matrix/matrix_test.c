/*
 * Runs one cell of the fault matrix for each seed, and adds up the findings; see matrix.h.
 *
 * SEED: the first seed. SEEDS: their number. FAILURES: the wrong cells after which a test stops.
 * LOG=1 prints the logs of the machines and all findings, and LOG=2 also the decisions about each
 * request. Two tests share the seeds, so that they use two processors.
 */
#include "sim/cluster/matrix/matrix.h"

#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/scale.h"

#define SEEDS        KVT_SCALED(40)
#define STEP_NS      (10 * C11_MS)
#define EAGER_NS     C11_S /* after a repair, reads are more frequent for this time */
#define EAGER_READS  5u
#define REST_NS      (45 * C11_S)
#define ENOUGH_CELLS 10u /* from this number on, the minimums are checked */

/* The least number of cases that the average cell must judge. */
static const unsigned MINIMUM[C11_RULES] = {
    [C11_STALE] = 1000, [C11_WATCH] = 100,    [C11_SIBLINGS] = 1000,
    [C11_RACE] = 5,     [C11_LOST] = 40,      [C11_PHANTOM] = 1000,
    [C11_MIXED] = 4,    [C11_REFUSED] = 1000, [C11_UNREAD] = 1000,
};

typedef struct summary {
    unsigned cells[C11_FAULTS_MAX + 1], wrong[C11_FAULTS_MAX + 1]; /* by the number of faults */
    unsigned all_cells, all_wrong;
    c11_tally tally;
} summary;

static unsigned reads_per_step(const c11_run *r)
{
    for (const c11_span *s = r->spans; s < r->spans + r->cell.fault_count; s++)
        if (c11_now(r) >= s->until_ns && c11_now(r) - s->until_ns < EAGER_NS)
            return EAGER_READS;
    return 1;
}

static void play(c11_run *r)
{
    c11_form(r);
    c11_writers_init(r);
    while (c11_now(r) < r->cell.end_ns) {
        c11_step_faults(r);
        if (c11_now(r) < r->cell.pause_ns || c11_now(r) >= r->cell.resume_ns) {
            c11_step_writers(r);
            for (unsigned i = reads_per_step(r); i > 0; i--)
                c11_start_read(r);
        }
        /* Faults also begin while requests are in flight. */
        kv_sim_run(r->sim, c11_draw(&r->rng, 4) ? STEP_NS : kvt_rng_below(&r->rng, STEP_NS / 4));
    }
    c11_step_faults(r);
    kv_sim_run(r->sim, REST_NS);
    c11_read_last(r);
    c11_dissolve(r);
}

static void run_cell(uint64_t seed, summary *s)
{
    c11_run *r = calloc(1, sizeof *r);
    bool wrong = false;

    cr_assert_not_null(r);
    kvt_rng_init(&r->rng, seed);
    c11_cell_draw(&r->cell, seed, &r->rng);
    play(r);
    c11_judge(r);
    for (unsigned rule = 0; rule < C11_RULES; rule++) {
        s->tally.judged[rule] += r->tally.judged[rule];
        s->tally.excused[rule] += r->tally.excused[rule];
        s->tally.found[rule] += r->tally.found[rule];
        wrong = wrong || r->tally.found[rule] > 0;
    }
    if (wrong)
        fprintf(stderr, "  again: make test T=tests/sim/cluster/matrix SEEDS=1 SEED=%llu\n",
                (unsigned long long)seed);
    s->cells[r->cell.fault_count]++;
    s->wrong[r->cell.fault_count] += wrong;
    s->all_cells++;
    s->all_wrong += wrong;
    free(r);
}

static void print_summary(const summary *s)
{
    fprintf(stderr, "c11: %u of %u cells are wrong", s->all_wrong, s->all_cells);
    for (unsigned faults = 0; faults <= C11_FAULTS_MAX; faults++)
        fprintf(stderr, "; with %u faults %u of %u", faults, s->wrong[faults], s->cells[faults]);
    fprintf(stderr, "\nc11: %-8s %9s %9s %9s\n", "rule", "judged", "excused", "found");
    for (enum c11_rule rule = 0; rule < C11_RULES; rule++)
        fprintf(stderr, "c11: %-8s %9llu %9llu %9llu\n", c11_rule_name(rule),
                (unsigned long long)s->tally.judged[rule],
                (unsigned long long)s->tally.excused[rule],
                (unsigned long long)s->tally.found[rule]);
}

static void run_cells(uint64_t half)
{
    uint64_t first = kvt_env_u64("SEED", 1), end = first + kvt_seeds(1, SEEDS);
    uint64_t wrong_max = kvt_env_u64("FAILURES", 5);
    summary s = {};

    for (uint64_t seed = first; seed < end && s.all_wrong < wrong_max; seed++)
        if (seed % 2 == half)
            run_cell(seed, &s);
    if (s.all_cells > 0)
        print_summary(&s);
    cr_assert_eq(s.all_wrong, 0, "%u cells are wrong", s.all_wrong);
    for (enum c11_rule rule = 0; rule < C11_RULES && s.all_cells >= ENOUGH_CELLS; rule++)
        cr_assert_geq(s.tally.judged[rule],
                      s.tally.excused[rule] + (uint64_t)MINIMUM[rule] * s.all_cells,
                      "too few cases of the rule \"%s\" were judged", c11_rule_name(rule));
}

Test(c11, even)
{
    run_cells(0);
}

Test(c11, odd)
{
    run_cells(1);
}
