/*
 * Runs the phases of each seed, and reports the violations; see recovery.h.
 *
 * SEED: the first seed. SEEDS: their number. Two tests share the seeds, so that they use two
 * processors.
 */
#include "sim/cluster/recovery/recovery.h"

#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/scale.h"

#define SEEDS          KVT_SCALED(5 * RECOVERY_ACTS)
#define WARM_UP_NS     (5 * RECOVERY_S)
#define MINUTE_NS      (60 * RECOVERY_S)
/* time to drain; plus BACKLOG_FACTOR * recovery_catch_up_ns() */
#define BACKLOG_NS     (90 * RECOVERY_S)
#define BACKLOG_FACTOR 20u
#define REPAIRS_NS     (30 * RECOVERY_S) /* three periods of the comparisons */

static const char *const RULES[RECOVERY_RULES] = {
    [RECOVERY_RULE_CALLS] = "calls",     [RECOVERY_RULE_SICK] = "sick",
    [RECOVERY_RULE_HANG] = "hang",       [RECOVERY_RULE_CATCH_UP] = "catch-up",
    [RECOVERY_RULE_BACKLOG] = "backlog", [RECOVERY_RULE_ERRORS] = "errors",
    [RECOVERY_RULE_TIME] = "time",       [RECOVERY_RULE_EVENTS] = "events",
    [RECOVERY_RULE_SENT] = "sent",       [RECOVERY_RULE_WRITTEN] = "written",
    [RECOVERY_RULE_HEALTH] = "health",   [RECOVERY_RULE_ONCE] = "once",
};

/* --- one seed --------------------------------------------------------------------------------- */

static bool is_moving(recovery_run *r)
{
    unsigned newcomer = r->plan.faults[0].machine, asker = (newcomer + 1) % r->plan.nodes;
    kv_ring_status status = KV_RING_STATUS_INIT;

    if (r->lost && recovery_member_at(r, asker, newcomer) &&
        kv_ring_progress(r->db[asker][RECOVERY_AVAILABLE], NULL, &status) == KV_OK &&
        status.stage == KV_RING_SETTLED)
        r->lost = 0;
    return r->lost != 0;
}

/* Returns the kind of backlog that the nodes have; NULL: none. *repaired: the keys that they had
 * repaired at the last call. Repairs count only until repairs_end_ns, because a comparison also
 * repairs a key whose write is in flight. */
static const char *find_backlog(recovery_run *r, uint64_t *repaired, uint64_t repairs_end_ns)
{
    uint64_t hints = 0, earlier = *repaired;

    *repaired = 0;
    for (unsigned i = 0; i < r->plan.nodes; i++) {
        kv_statistics s = KV_STATISTICS_INIT;

        (void)recovery_succeeds(r, kv_stats(r->db[i][RECOVERY_AVAILABLE], &s), "kv_stats()");
        hints += s.hints;
        *repaired += s.sync_received + s.sync_sent;
    }
    if (hints == 0 && r->hinted > 0)
        recovery_judge_hinted(r);
    if (*repaired != earlier && recovery_now(r) < repairs_end_ns)
        return "repairs";
    return is_moving(r) ? "moves" : hints > 0 ? "hints" : NULL;
}

/* A node counts the keys of a comparison only at its end, which may be minutes away. So the node
 * that lacks data is asked. A key that one repair has failed on is left to the next. */
static bool await_repair(recovery_run *r, uint64_t end_ns)
{
    kv_op op = KV_OP_INIT;
    int err;

    recovery_finish(r);
    op.timeout_ms = MINUTE_NS / RECOVERY_MS;
    do {
        kv_sim_run(r->sim, RECOVERY_S);
        err = kv_repair(r->db[r->plan.faults[0].machine][RECOVERY_AVAILABLE], &op, NULL);
    } while (err && recovery_now(r) < end_ns);
    return recovery_judge(r, RECOVERY_RULE_BACKLOG, err == KV_OK, "the repair fails: %s",
                          kv_error_detail());
}

/* Runs until the nodes have had no backlog for a minute. Meanwhile the nodes that have restarted
 * open what the faults have kept them from. */
static bool recover(recovery_run *r)
{
    uint64_t limit_ns = BACKLOG_NS + BACKLOG_FACTOR * recovery_catch_up_ns(&r->plan);
    uint64_t healed_ns = recovery_now(r), drained_ns, repaired = 0;
    int err = KV_OK;

    if (r->plan.faults[0].kind == RECOVERY_REPAIR && !await_repair(r, healed_ns + limit_ns))
        return false;
    drained_ns = recovery_now(r);
    while (recovery_now(r) < drained_ns + MINUTE_NS) {
        const char *backlog = find_backlog(r, &repaired, healed_ns + REPAIRS_NS);

        drained_ns = backlog ? recovery_now(r) : drained_ns;
        if (!recovery_judge(r, RECOVERY_RULE_BACKLOG, drained_ns <= healed_ns + limit_ns,
                            "there are still %s after %u s", backlog ? backlog : "repairs",
                            (unsigned)(limit_ns / RECOVERY_S)))
            return false;
        err = KV_OK;
        for (unsigned i = 0; !err && i < r->plan.nodes; i++)
            err = recovery_attach(r, i);
        if (r->plan.rests)
            kv_sim_run(r->sim, RECOVERY_S);
        else
            recovery_work(r, RECOVERY_S);
    }
    return recovery_succeeds(r, err, "kv_space() or kv_watch_open() after the faults");
}

static void play(recovery_run *r)
{
    if (!recovery_form(r))
        return;
    recovery_preload(r);
    recovery_work(r, WARM_UP_NS + 20 * recovery_trip_ns(&r->plan));
    recovery_measure(r, &r->before);
    recovery_judge_errors(r, RECOVERY_RULE_CALLS, &r->before);
    if (!recovery_inflict(r))
        return;
    if (recover(r)) {
        recovery_measure(r, &r->after);
        recovery_judge_errors(r, RECOVERY_RULE_ERRORS, &r->after);
        recovery_judge_costs(r);
        recovery_judge_health(r, RECOVERY_RULE_HEALTH);
    }
    recovery_judge_during(r);
}

/* Returns true if the seed has no violation. */
static bool report(const recovery_run *r)
{
    unsigned long long seed = r->plan.seed;
    bool good = true;

    for (unsigned rule = 0; rule < RECOVERY_RULES; rule++) {
        if (!r->why[rule][0])
            continue;
        if (good)
            recovery_plan_print(&r->plan);
        good = false;
        fprintf(stderr, "recovery: SEED=%llu %s: %s\n", seed, RULES[rule], r->why[rule]);
    }
    if (!good || getenv("LOG")) {
        recovery_measurement_print(&r->before, "before");
        recovery_measurement_print(&r->after, "after");
    }
    if (!good)
        fprintf(stderr,
                "recovery: again: make test T=tests/sim/cluster/recovery SEEDS=1 SEED=%llu\n",
                seed);
    return good;
}

static bool run_seed(uint64_t seed, uint64_t judged[RECOVERY_RULES])
{
    recovery_run *r = calloc(1, sizeof *r);
    bool good;

    cr_assert_not_null(r);
    recovery_plan_draw(&r->plan, seed);
    kvt_rng_init(&r->rng, kvi_mix64(seed));
    play(r);
    recovery_dissolve(r);
    good = report(r);
    for (unsigned rule = 0; rule < RECOVERY_RULES; rule++)
        judged[rule] += r->judged[rule] > 0;
    free(r);
    return good;
}

/* --- all seeds -------------------------------------------------------------------------------- */

static void run_seeds(uint64_t half)
{
    uint64_t first = kvt_env_u64("SEED", 1), end = first + kvt_seeds(1, SEEDS);
    uint64_t failed = 0, failed_max = kvt_env_u64("FAILURES", 5), seeds = 0;
    uint64_t judged[RECOVERY_RULES] = {0};

    for (uint64_t seed = first; seed < end && failed < failed_max; seed++)
        if (seed % 2 == half) {
            failed += !run_seed(seed, judged);
            seeds++;
        }
    fprintf(stderr,
            "recovery: %llu seeds; those that judged each rule:", (unsigned long long)seeds);
    for (unsigned rule = 0; rule < RECOVERY_RULES; rule++)
        fprintf(stderr, " %s %llu", RULES[rule], (unsigned long long)judged[rule]);
    fprintf(stderr, "\n");
    cr_assert_eq(failed, 0, "%llu seeds failed", (unsigned long long)failed);
    /* Only a third of the nodes that catch up have hints. */
    for (unsigned rule = 0; rule < RECOVERY_RULES && seeds >= RECOVERY_ACTS / 2; rule++)
        cr_assert(judged[rule] > 0 || rule == RECOVERY_RULE_ONCE,
                  "no seed has judged the rule \"%s\"", RULES[rule]);
}

Test(recovery, even)
{
    run_seeds(0);
}

Test(recovery, odd)
{
    run_seeds(1);
}
