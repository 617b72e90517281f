/*
 * Tombstone runs against a model. Readers scan their snapshots in either direction while keys are
 * put, deleted and removed. No run that a reader gets may include a value of its snapshot, and a
 * sum must be that of the tombstones there.
 *
 * SEED: the first seed. SEEDS seeds run.
 */
#include "cluster/port/tombstone_runs.h"

#include <criterion/criterion.h>
#include <string.h>

#include "sim/scale.h"
#include "support/failmem.h"

#define KEYS    250u
#define READERS 3u
#define STEPS   600u

enum { NONE, VALUE, TOMBSTONE }; /* higher numbers are further versions of a tombstone */

typedef struct reader {
    kvi_run_reader r;
    bool open, reverse, sums;
    uint8_t from, to;
    uint32_t snapshot[KEYS];
} reader;

typedef struct fixture {
    kvt_rng rng;
    kvt_failmem failmem;
    kvi_mem mem;
    kvi_budget budget;
    kvi_runs runs;
    uint32_t keys[KEYS], versions;
    reader readers[READERS];
    uint64_t skips;
} fixture;

static unsigned draw(fixture *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

static void change(fixture *w)
{
    uint8_t key = (uint8_t)draw(w, KEYS), to = (uint8_t)(key + 1 + draw(w, KEYS - key));
    unsigned kind = draw(w, 100);

    if (kind == 0 && to - key < 30) {
        memset(w->keys + key, 0, (size_t)(to - key) * sizeof *w->keys);
        kvi_runs_note_range(&w->runs, kvi_slice_of(&key, 1), kvi_slice_of(&to, 1));
        return;
    }
    w->keys[key] = kind < 4 ? VALUE : kind < 20 ? NONE : TOMBSTONE + ++w->versions;
    kvi_runs_note_key(&w->runs, kvi_slice_of(&key, 1), w->keys[key] == NONE);
}

static bool includes(const kvi_run *run, uint8_t key)
{
    return kvi_slice_cmp(kvi_slice_of(&key, 1), run->from) >= 0 &&
           kvi_slice_cmp(kvi_slice_of(&key, 1), run->to) < 0;
}

static void judge(const reader *x, const kvi_run *run)
{
    uint64_t sum = 0;

    for (uint8_t key = 0; key < KEYS; key++) {
        cr_assert(!includes(run, key) || x->snapshot[key] != VALUE, "a run hides a value");
        sum += includes(run, key) ? x->snapshot[key] : 0;
    }
    cr_assert(!run->facts.summed || run->facts.sum == sum, "a run has an old sum");
}

static void scan(fixture *w, reader *x)
{
    const kvi_run *skipped = NULL;
    unsigned step = 0;

    for (; step < (unsigned)(x->to - x->from); step++) {
        uint8_t key = (uint8_t)(x->reverse ? x->to - 1 - step : x->from + step);
        const kvi_run *run;

        if (x->snapshot[key] == NONE || (skipped && includes(skipped, key)))
            continue;
        run = kvi_run_reader_find(&x->r, kvi_slice_of(&key, 1));
        if (run) {
            cr_assert(includes(run, key));
            judge(x, run);
        }
        if (run && (!x->sums || run->facts.summed)) {
            kvi_run_reader_skip(&x->r, skipped = run, x->sums);
            w->skips++;
        } else if (x->snapshot[key] == VALUE) {
            kvi_run_reader_interrupt(&x->r);
        } else {
            kvi_run_reader_pass(&x->r, kvi_slice_of(&key, 1),
                                (kvi_run_facts){.summed = x->sums, .sum = x->snapshot[key]});
        }
    }
}

static void step_reader(fixture *w, reader *x)
{
    x->open = !x->open;
    if (!x->open) {
        scan(w, x);
        kvi_run_reader_end(&x->r);
        return;
    }
    x->from = (uint8_t)(draw(w, 2) * draw(w, KEYS));
    x->to = (uint8_t)(KEYS - draw(w, 2) * draw(w, KEYS - x->from));
    x->reverse = draw(w, 2);
    memcpy(x->snapshot, w->keys, sizeof w->keys);
    kvi_run_reader_init(&x->r, &w->mem);
    kvi_run_reader_begin(&x->r, &w->runs, kvi_slice_of(&x->from, 1), kvi_slice_of(&x->to, 1),
                         x->reverse, true);
}

static uint64_t run_seed(uint64_t seed)
{
    static fixture w;

    memset(&w, 0, sizeof w);
    kvt_rng_init(&w.rng, seed);
    kvt_failmem_init(&w.failmem, &w.mem);
    kvi_budget_init(&w.budget, (size_t)KVI_RUNS_BUDGET_DIVISOR * (seed % 2 ? 300 : 30000));
    kvi_runs_init(&w.runs, &w.mem, &w.budget);
    for (unsigned key = 0; key < KEYS; key++)
        w.keys[key] = TOMBSTONE;
    for (unsigned i = 0; i < READERS; i++)
        w.readers[i].sums = i < seed % (READERS + 1);
    for (unsigned i = 0; i < STEPS; i++) {
        if (draw(&w, 10) == 0)
            kvt_failmem_arm(&w.failmem, draw(&w, 8), false);
        if (draw(&w, 2))
            change(&w);
        else
            step_reader(&w, &w.readers[draw(&w, READERS)]);
        (void)kvt_failmem_disarm(&w.failmem);
        cr_assert_leq(kvi_budget_held(&w.budget, KVI_BUDGET_WORK),
                      w.budget.limit / KVI_RUNS_BUDGET_DIVISOR);
    }
    for (unsigned i = 0; i < READERS; i++)
        if (w.readers[i].open)
            step_reader(&w, &w.readers[i]);
    kvi_runs_deinit(&w.runs);
    cr_assert(kvt_failmem_live(&w.failmem) == 0 &&
              kvi_budget_held(&w.budget, KVI_BUDGET_WORK) == 0);
    return w.skips;
}

Test(port_tombstone_runs, no_run_hides_a_value_or_has_an_old_sum)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(1, KVT_SCALED(40)), skips = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        skips += run_seed(seed);
    cr_assert_gt(skips, 0);
}
