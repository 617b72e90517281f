/*
 * Allocation failures at every allocation of every public call of an ordered store: once, or from
 * then on.
 *
 * The call must return KV_ENOMEM or succeed. After KV_ENOMEM its outputs and the store are
 * unchanged, nothing leaks, and the same call works when there is memory again.
 *
 * SEED: the seed of the store. ALLOCATION: only this allocation of each call, from 0.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/engine/faults/calls.h"
#include "sim/scale.h"

/** One call on one stage. failed: an allocation has failed. */
typedef struct trial {
    const kvt_deed *deed;
    size_t fail_at;
    bool from_then_on;
    bool failed;
} trial;

static bool expect(kvt_stage *g, const char *what, int r, int expected)
{
    if (r == expected)
        return true;
    return r != KVT_DEED_WRONG &&
           kvt_stage_fail(g, "%s answered %d (%s), not %d", what, r, kv_error_detail(), expected);
}

static bool act(kvt_stage *g, trial *t, int *r)
{
    kvi_sim_alloc *a = &g->m.env.alloc;

    kvi_sim_alloc_reset(a, t->fail_at, t->from_then_on);
    *r = t->deed->act(g);
    t->failed = atomic_load(&a->failed) > 0;
    kvi_sim_alloc_reset(a, KVI_SIM_ALLOC_NEVER, false);
    kvt_stage_settle(g, *r == t->deed->expected ? KV_OK : *r);
    if (t->failed && *r == KV_ENOMEM)
        return true;
    return expect(g, "it", *r, t->deed->expected);
}

/** Checks the store after the call, whatever its result was, and repeats a failed call, which must
 *  work now. */
static bool go_on(kvt_stage *g, const trial *t, int r)
{
    if (!g->m.db) {
        if (!kvt_stage_is_clean(g))
            return false;
        kvi_sim_env_restart(&g->m.env);
        if (!t->deed->opens && !expect(g, "an open", kvt_stage_open(g), KV_OK))
            return false;
    }
    if (!t->deed->opens && !kvt_stage_check(g))
        return false;
    if (r == t->deed->expected)
        return true;
    kvt_stage_release(g);
    if (t->deed->before)
        t->deed->before(g);
    r = t->deed->act(g);
    kvt_stage_settle(g, r == t->deed->expected ? KV_OK : r);
    return expect(g, "the same call with memory", r, t->deed->expected);
}

/** Checks the store again after a flush and a restart. */
static bool end_well(kvt_stage *g)
{
    if (!g->m.db && !expect(g, "an open", kvt_machine_open(&g->m), KV_OK))
        return false;
    if (!g->other &&
        !expect(g, "a space", kv_space(g->m.db, KVT_SAMPLE_OTHER, NULL, &g->other), KV_OK))
        return false;
    if (!kvt_stage_check(g) || !expect(g, "a flush", kv_flush(g->m.db), KV_OK))
        return false;
    (void)kvi_sim_exec_run_all(&g->m.env.exec, SIZE_MAX);
    if (!expect(g, "a close", kvt_stage_close(g), KV_OK) || !kvt_stage_is_clean(g))
        return false;
    kvi_sim_env_restart(&g->m.env);
    return expect(g, "an open", kvt_stage_open(g), KV_OK) && kvt_stage_check(g);
}

static void run(kvt_sample *sample, trial *t)
{
    kvt_stage g;
    int r = KV_OK;
    bool good;

    kvt_stage_begin(&g, sample);
    good = t->deed->opens || expect(&g, "an open", kvt_stage_open(&g), KV_OK);
    if (good && t->deed->before)
        t->deed->before(&g);
    good = good && act(&g, t, &r) && go_on(&g, t, r) && end_well(&g);
    cr_assert(good, "allocation_failures: SEED=%llu ALLOCATION=%zu, %s of \"%s\": %s",
              (unsigned long long)sample->seed, t->fail_at,
              t->from_then_on ? "this one and all later ones" : "this one", t->deed->name, g.why);
    kvt_stage_end(&g);
}

static void run_all(bool from_then_on, bool synced)
{
    uint64_t only = kvt_env_u64("ALLOCATION", UINT64_MAX);
    size_t trials = 0;
    kvt_sample sample;

    kvt_sample_init(&sample, kvt_env_u64("SEED", 1), synced);
    for (size_t i = 0; i < kvt_deed_count; i++) {
        trial t = {&kvt_deeds[i], only == UINT64_MAX ? 0 : (size_t)only, from_then_on, true};

        for (; t.failed; t.fail_at += KVT_STRIDE, trials++) {
            run(&sample, &t);
            if (only != UINT64_MAX)
                break;
        }
    }
    kvt_sample_deinit(&sample);
    fprintf(stderr, "allocation_failures: %zu allocations failed in %zu calls\n", trials,
            kvt_deed_count);
    cr_assert(only != UINT64_MAX || trials > 10 / KVT_STRIDE * kvt_deed_count);
}

Test(allocation_failures, one_allocation_fails)
{
    run_all(false, false);
}

Test(allocation_failures, all_allocations_fail_from_one_on)
{
    run_all(true, true);
}
