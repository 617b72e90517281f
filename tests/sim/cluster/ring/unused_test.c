/*
 * Plans in a cluster that is still forming, because it has had no request.
 *
 * A seed draws 2 to 5 members, a keyspace that is strong or none, and a plan: it removes a member,
 * takes its weight, changes its zone, or changes the policy. During the plan a member may restart,
 * a node may join, and the first puts may arrive, so that the cluster begins to serve. When
 * the plan begins, one member may not know yet that it was admitted.
 *
 * 1. The plan ends, with its result.
 * 2. With enough members the cluster then serves, and has each put that it has acknowledged.
 *
 * SEED: the first seed. SEEDS / 4 seeds run (sim/scale.h).
 */
#include <string.h>

#include "sim/cluster/ring/plan_cluster.h"
#include "sim/scale.h"

#define SEEDS   KVT_SCALED(60u)
#define WORTH   4u
#define KEYS    20u
#define NEW_N   2u
#define JOINERS 2u /* that have joined at the end */

/* Begins a plan at machine 0 for the member of another machine. Returns what it changes. A policy
 * changes only if all members are reachable. */
static uint8_t begin_plan(plan_cluster *w, unsigned machine, bool all_reachable)
{
    static const uint8_t WHAT[] = {KV_RING_REMOVE, KV_RING_REMOVE, KV_RING_WEIGHT, KV_RING_ZONE,
                                   KV_RING_POLICY};
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv_plan plan = KV_PLAN_INIT;

    change.what = WHAT[plan_draw(w, (unsigned)sizeof WHAT - !all_reachable)];
    if (change.what == KV_RING_POLICY) {
        policy.n = NEW_N;
        change.space = "";
        change.policy = &policy;
    } else {
        change.node = w->node[machine];
        change.zone = change.what == KV_RING_ZONE ? "other" : NULL;
    }
    plan.changes = &change;
    plan.change_count = 1;
    PLAN_OK(w, kv_ring_plan(w->db[0][0], &plan, NULL));
    PLAN_OK(w, kv_ring_commit(w->db[0][0], &plan, NULL));
    return change.what;
}

/* Lets a node join that receives no message, so that it does not learn of its admission. */
static void admit_unawares(plan_cluster *w, unsigned machine)
{
    for (unsigned i = 0; i < machine; i++)
        kv_sim_cut(w->sim, i, machine, 1);
    plan_open(w, machine, 0);
    kv_sim_run(w->sim, 5 * KVI_SECOND_NS);
}

static bool put(plan_cluster *w, unsigned key)
{
    return kv_put(w->db[0][0], &key, sizeof key, "value", 5, NULL, NULL) == KV_OK;
}

static void check_result(plan_cluster *w, unsigned machine, uint8_t what)
{
    const kvi_ring_member *m = kvi_ring_member_of(plan_ring(w, 0), w->node[machine]);

    if (what == KV_RING_REMOVE)
        PLAN_MUST(w, !m, "the member was not removed");
    else if (what == KV_RING_WEIGHT)
        PLAN_MUST(w, m && m->weight == 0, "the member has kept its weight");
    else if (what == KV_RING_ZONE)
        PLAN_MUST(w, m && strcmp(m->zone, "other") == 0, "the member has kept its zone");
    else
        PLAN_MUST(w, kvi_ring_space_of(plan_ring(w, 0), KVI_RING_SPACE_DEFAULT)->policy.n == NEW_N,
                  "the keyspace has kept its policy");
}

static void run_seed(plan_cluster *w, uint64_t seed)
{
    unsigned members, machine, early = 0;
    uint8_t what;

    plan_init(w, seed);
    members = 2 + plan_draw(w, 4);
    for (unsigned i = 0; i < members; i++)
        plan_open(w, i, 0);
    kv_sim_run(w->sim, 5 * KVI_SECOND_NS);
    if (plan_draw(w, 3) == 0)
        (void)plan_space(w, 0, 1);
    if (plan_draw(w, 2) == 0)
        admit_unawares(w, members);
    machine = 1 + plan_draw(w, members - 1);
    what = begin_plan(w, machine, !w->db[members][0]);
    kv_sim_heal(w->sim);
    kv_sim_run(w->sim, plan_draw(w, 2) * plan_draw(w, 500) * KVI_MS_NS);
    if (machine != 1 && plan_draw(w, 3) == 0) {
        plan_crash(w, 1);
        plan_open(w, 1, 0);
    }
    if (!w->db[members][0] && plan_draw(w, 3) == 0)
        plan_open(w, members, 0);
    if (plan_draw(w, 3) == 0)
        while (early < KEYS && put(w, early))
            early++;
    plan_settle(w, 60);
    check_result(w, machine, what);

    for (unsigned i = members; i < members + JOINERS; i++)
        if (!w->db[i][0])
            plan_open(w, i, 0);
    kv_sim_run(w->sim, 10 * KVI_SECOND_NS);
    plan_settle(w, 60);
    PLAN_MUST(w, put(w, KEYS), "the cluster does not serve: %s", kv_error_detail());
    for (unsigned key = 0; key < early; key++) {
        kv_result result = KV_RESULT_INIT;

        PLAN_OK(w, kv_get(w->db[0][0], &key, sizeof key, NULL, &result));
        kv_result_free(&result);
    }
    plan_deinit(w);
}

Test(unused, plan_before_the_first_request_ends)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static plan_cluster w;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run_seed(&w, seed);
}
