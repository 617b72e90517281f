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
#define STEP_NS      (10 * MATRIX_MS)
#define EAGER_NS     MATRIX_S /* after a repair, reads are more frequent for this time */
#define EAGER_READS  5u
#define REST_NS      (45 * MATRIX_S)
#define ENOUGH_CELLS 10u /* from this number on, the minimums are checked */

/* The least number of cases that the average cell must judge. */
static const unsigned MINIMUM[MATRIX_RULES] = {
    [MATRIX_STALE] = 1000, [MATRIX_WATCH] = 100,    [MATRIX_SIBLINGS] = 1000,
    [MATRIX_RACE] = 5,     [MATRIX_LOST] = 40,      [MATRIX_PHANTOM] = 1000,
    [MATRIX_MIXED] = 4,    [MATRIX_REFUSED] = 1000, [MATRIX_UNREAD] = 1000,
};

typedef struct summary {
    unsigned cells[MATRIX_FAULTS_MAX + 1],
        wrong[MATRIX_FAULTS_MAX + 1]; /* by the number of faults */
    unsigned all_cells, all_wrong;
    matrix_tally tally;
} summary;

static unsigned reads_per_step(const matrix_run *r)
{
    for (const matrix_span *s = r->spans; s < r->spans + r->cell.fault_count; s++)
        if (matrix_now(r) >= s->until_ns && matrix_now(r) - s->until_ns < EAGER_NS)
            return EAGER_READS;
    return 1;
}

static void play(matrix_run *r)
{
    matrix_form(r);
    matrix_writers_init(r);
    while (matrix_now(r) < r->cell.end_ns) {
        matrix_step_faults(r);
        if (matrix_now(r) < r->cell.pause_ns || matrix_now(r) >= r->cell.resume_ns) {
            matrix_step_writers(r);
            for (unsigned i = reads_per_step(r); i > 0; i--)
                matrix_start_read(r);
        }
        /* Faults also begin while requests are in flight. */
        kv_sim_run(r->sim, matrix_draw(&r->rng, 4) ? STEP_NS : kvt_rng_below(&r->rng, STEP_NS / 4));
    }
    matrix_step_faults(r);
    kv_sim_run(r->sim, REST_NS);
    matrix_read_last(r);
    matrix_dissolve(r);
}

static void run_cell(uint64_t seed, summary *s)
{
    matrix_run *r = calloc(1, sizeof *r);
    bool wrong = false;

    cr_assert_not_null(r);
    kvt_rng_init(&r->rng, seed);
    matrix_cell_draw(&r->cell, seed, &r->rng);
    play(r);
    matrix_judge(r);
    for (unsigned rule = 0; rule < MATRIX_RULES; rule++) {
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
    fprintf(stderr, "fault_matrix: %u of %u cells are wrong", s->all_wrong, s->all_cells);
    for (unsigned faults = 0; faults <= MATRIX_FAULTS_MAX; faults++)
        fprintf(stderr, "; with %u faults %u of %u", faults, s->wrong[faults], s->cells[faults]);
    fprintf(stderr, "\nfault_matrix: %-8s %9s %9s %9s\n", "rule", "judged", "excused", "found");
    for (enum matrix_rule rule = 0; rule < MATRIX_RULES; rule++)
        fprintf(stderr, "fault_matrix: %-8s %9llu %9llu %9llu\n", matrix_rule_name(rule),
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
    for (enum matrix_rule rule = 0; rule < MATRIX_RULES && s.all_cells >= ENOUGH_CELLS; rule++)
        cr_assert_geq(s.tally.judged[rule],
                      s.tally.excused[rule] + (uint64_t)MINIMUM[rule] * s.all_cells,
                      "too few cases of the rule \"%s\" were judged", matrix_rule_name(rule));
}

Test(fault_matrix, even)
{
    run_cells(0);
}

Test(fault_matrix, odd)
{
    run_cells(1);
}
