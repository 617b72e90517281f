/*
 * The check of convergence (equal_replicas.h) beside a tombstone collection. The replicas of a key
 * remove its tombstone one after the other, which is no failure to converge. But a removal that
 * never arrives is one.
 */
#include <criterion/criterion.h>

#include "cluster/tombstones/gc.h"
#include "cluster/vclock/hlc.h"
#include "sim/cluster/equal_replicas.h"

#define STEP_NS (400 * KVI_US_NS) /* shorter than the delay of a message */

/* Deletes a key, and runs until the first replica has removed its tombstone. */
static void begin_removal(swarm_cluster *c, swarm_plan *plan)
{
    uint64_t end_ns;

    swarm_plan_draw(plan, 1);
    plan->machines = plan->n = 3;
    plan->durability = KV_DISK;
    cr_assert(swarm_cluster_init(c, plan) && swarm_cluster_form(c), "%s", c->why);
    cr_assert_eq(kv_put(c->machines[0].db, "key", 3, "value", 5, NULL, NULL), KV_OK);
    cr_assert_eq(kv_delete(c->machines[0].db, "key", 3, NULL, NULL), KV_OK);
    kv_sim_run(c->sim, KVI_GC_SCAN_FIRST_NS + REPAIR_ROUNDS_NS);
    cr_assert_eq(replicas_count_differences(c), 0);
    for (unsigned i = 0; i < plan->machines; i++)
        kv_sim_clock_jump(c->sim, i, KVI_GC_GRACE_MS + KVI_HLC_DRIFT_MAX_MS);
    end_ns = kv_sim_now(c->sim) + 2 * KVI_GC_PAUSE_NS;
    while (replicas_count_differences(c) == 0) {
        cr_assert_lt(kv_sim_now(c->sim), end_ns, "nothing was collected");
        kv_sim_run(c->sim, STEP_NS);
    }
}

Test(equal_replicas, removal_in_flight_is_no_difference)
{
    static swarm_cluster c;
    swarm_plan plan;
    char why[256];

    begin_removal(&c, &plan);
    cr_assert(replicas_are_equal(&c, why, sizeof why), "%s", why);
    swarm_cluster_deinit(&c);
}

Test(equal_replicas, removal_that_never_arrives_is_a_difference)
{
    static swarm_cluster c;
    swarm_plan plan;
    char why[256];

    begin_removal(&c, &plan);
    for (unsigned a = 0; a < plan.machines; a++)
        for (unsigned b = 0; b < plan.machines; b++)
            kv_sim_cut(c.sim, a, b, a != b);
    cr_assert_not(replicas_are_equal(&c, why, sizeof why));
    cr_assert_not_null(strstr(why, "have differently"), "%s", why);
    swarm_cluster_deinit(&c);
}
