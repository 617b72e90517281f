/*
 * Disks that are lost for good: that of the node that created the cluster, and those of most nodes.
 * Also clusters that are created although there is one, or by several nodes at once
 * (membership/bootstrap.c, membership/force_new.c).
 */
#define MACHINES 3

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "unit/api/machines.h"

#define KEYS 50u

#define LOST_TEST(name) Test(lost, name, .init = begin_cluster, .fini = end_cluster)

static const char *const names[] = {"m0", "m1", "m2"};

static const kv_policy *policy; /* used by the next open */

static int open_with(unsigned machine, int start, uint32_t flags)
{
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "anything";
    o.start = start;
    o.flags = flags;
    o.seeds = names;
    o.seed_count = MACHINES;
    o.policy = policy;
    return kv_sim_open(sim, machine, &o, &machines[machine]);
}

static void wipe(unsigned machine)
{
    close_machine(machine);
    OK(kv_sim_wipe(sim, machine));
}

static void put_all(unsigned machine, const kv_op *op)
{
    for (unsigned i = 0; i < KEYS; i++)
        OK(kv_put(machines[machine], &i, sizeof i, "value", 5, op, NULL));
}

static unsigned count_of(unsigned machine)
{
    unsigned count = 0;

    for (unsigned i = 0; i < KEYS; i++)
        count += kv_get(machines[machine], &i, sizeof i, NULL, NULL) == KV_OK;
    return count;
}

static uint64_t node_of(unsigned machine)
{
    return machines[machine]->store->node->cluster.self;
}

static const kvi_ring *ring_of(unsigned machine)
{
    return kvi_node_ring(machines[machine]->store->node);
}

static bool same_cluster(unsigned a, unsigned b)
{
    return ring_of(a) && ring_of(b) &&
           memcmp(kvi_ring_uuid(ring_of(a)), kvi_ring_uuid(ring_of(b)), 16) == 0;
}

LOST_TEST(creator_rejoins_its_cluster)
{
    put_all(0, NULL);
    wipe(0);
    kv_sim_run(sim, 5 * SECOND);
    OK(open_with(0, KV_CREATE, 0));
    kv_sim_run(sim, 60 * SECOND);
    cr_assert(same_cluster(0, 1), "it has created another cluster");
    cr_assert_eq(count_of(0), KEYS);
}

/* The node writes as soon as it is started, and one replica would be enough for its policy. */
LOST_TEST(returning_creator_writes_to_its_cluster_at_once)
{
    kv_policy one = KV_POLICY_INIT;

    put_all(0, NULL);
    wipe(0);
    kv_sim_run(sim, 5 * SECOND);
    one.n = one.r = one.w = 1;
    policy = &one;
    OK(open_with(0, KV_CREATE, 0));
    policy = NULL;
    OK(kv_put(machines[0], "new", 3, "value", 5, NULL, NULL));
    cr_assert(same_cluster(0, 1), "it has written to another cluster");
    OK(kv_get(machines[1], "new", 3, NULL, NULL));
}

/* The node starts long before the others, and has already created a cluster when they come. */
LOST_TEST(creator_restarts_before_the_other_members)
{
    put_all(0, NULL);
    kv_sim_run(sim, 5 * SECOND);
    wipe(0);
    for (unsigned i = 1; i < MACHINES; i++)
        close_machine(i);
    OK(open_with(0, KV_CREATE, 0));
    kv_sim_run(sim, 20 * SECOND);
    cr_assert_not_null(ring_of(0));
    for (unsigned i = 1; i < MACHINES; i++)
        OK(open_with(i, KV_JOIN, 0));
    kv_sim_run(sim, 60 * SECOND);
    cr_assert(same_cluster(1, 2));
    cr_assert(same_cluster(0, 1), "it stays in a cluster of its own");
    cr_assert_eq(count_of(0), KEYS);
}

static unsigned count_clusters(void)
{
    unsigned count = 0;

    for (unsigned i = 0; i < MACHINES; i++) {
        bool is_new = ring_of(i) != NULL;

        for (unsigned k = 0; k < i; k++)
            is_new = is_new && !(ring_of(k) && same_cluster(i, k));
        count += is_new;
    }
    return count;
}

/* No node has a cluster. The one with the smallest node id creates it for all. */
LOST_TEST(only_one_of_several_creators_creates_the_cluster)
{
    for (unsigned i = 0; i < MACHINES; i++)
        wipe(i);
    for (unsigned i = 0; i < MACHINES; i++)
        OK(open_with(i, KV_CREATE, 0));
    for (unsigned ms = 0; ms < 15000; ms += 100) {
        kv_sim_run(sim, SECOND / 10);
        cr_assert_leq(count_clusters(), 1, "there are several clusters");
    }
    cr_assert(same_cluster(0, 1) && same_cluster(0, 2));
    put_all(0, NULL);
    cr_assert_eq(count_of(2), KEYS);
}

/* Two nodes that could not reach each other have each created a cluster. */
LOST_TEST(of_two_empty_clusters_one_stays)
{
    for (unsigned i = 0; i < MACHINES; i++)
        wipe(i);
    kvt_cut_link(sim, 0, 1, true);
    for (unsigned i = 0; i < 2; i++)
        OK(open_with(i, KV_CREATE, 0));
    kv_sim_run(sim, 10 * SECOND);
    cr_assert(ring_of(0) && ring_of(1) && !same_cluster(0, 1));
    kv_sim_heal(sim);
    OK(open_with(2, KV_JOIN, 0));
    kv_sim_run(sim, 20 * SECOND);
    cr_assert(same_cluster(0, 1) && same_cluster(0, 2), "there are several clusters");
    put_all(2, NULL);
}

/* Declares the others lost. No majority can decide that. */
static void lose_others(unsigned survivor, const uint64_t *nodes, unsigned count)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 500;
    for (unsigned i = 0; i < count; i++) {
        cr_assert_eq(kv_ring_lose(machines[survivor], nodes[i], &op), KV_EUNAVAILABLE);
        cr_assert(strstr(kv_error_detail(), "KV_RESTORED"), "%s", kv_error_detail());
    }
}

LOST_TEST(the_survivor_of_a_lost_majority_goes_on)
{
    uint64_t lost[2] = {node_of(0), node_of(1)}, self = node_of(2);
    kv_op all = KV_OP_INIT;

    all.w = KV_ALL;
    put_all(0, &all);
    wipe(0);
    wipe(1);
    kv_sim_run(sim, 30 * SECOND);
    lose_others(2, lost, 2);
    close_machine(2);
    OK(open_with(2, KV_JOIN, KV_RESTORED));
    kv_sim_run(sim, 10 * SECOND);
    cr_assert_eq(node_of(2), self);
    cr_assert_eq(count_of(2), KEYS, "alone it reads %u keys", count_of(2));
    put_all(2, NULL);
    close_machine(2);
    OK(open_with(2, KV_JOIN, 0));
    OK(open_with(0, KV_JOIN, 0));
    OK(open_with(1, KV_CREATE, 0));
    kv_sim_run(sim, 60 * SECOND);
    cr_assert(same_cluster(0, 2) && same_cluster(1, 2));
    close_machine(2); /* the others have all data by now */
    kv_sim_run(sim, 10 * SECOND);
    cr_assert_eq(count_of(1), KEYS);
}

/* The operator was wrong: the others are alive. The two clusters stay separate, each with its
 * data. */
LOST_TEST(a_majority_that_was_alive_is_another_cluster)
{
    uint64_t others[2] = {node_of(0), node_of(1)};

    put_all(0, NULL);
    kv_sim_run(sim, 5 * SECOND);
    kvt_cut_off(sim, 2, 2);
    kv_sim_run(sim, 30 * SECOND);
    lose_others(2, others, 2);
    close_machine(2);
    OK(open_with(2, KV_JOIN, KV_RESTORED));
    kv_sim_run(sim, 10 * SECOND);
    kvt_put(machines[0], "early", "majority"); /* leaves a write that machine 2 has missed */
    kvt_put(machines[2], "alone", "survivor");
    kv_sim_heal(sim);
    kvt_put(machines[1], "both", "majority");
    kvt_put(machines[2], "both", "survivor");
    kv_sim_run(sim, 30 * SECOND);
    cr_assert(same_cluster(0, 1) && !same_cluster(0, 2));
    cr_assert(kvt_has(machines[2], "early", NULL) && kvt_has(machines[0], "alone", NULL));
    cr_assert(kvt_has(machines[2], "both", "survivor") && kvt_has(machines[0], "both", "majority"));
    cr_assert_eq(count_of(0), KEYS);
    cr_assert_eq(count_of(2), KEYS);
}

/* Members that were declared lost while they could not be reached are members again once they
 * can. */
LOST_TEST(a_majority_that_is_back_decides)
{
    uint64_t one = node_of(0);

    for (unsigned i = 0; i < 2; i++)
        close_machine(i);
    kv_sim_run(sim, 30 * SECOND);
    lose_others(2, &one, 1);
    close_machine(2);
    OK(open_with(2, KV_JOIN, KV_RESTORED));
    for (unsigned i = 0; i < 2; i++)
        OK(open_with(i, KV_JOIN, 0));
    kv_sim_run(sim, 10 * SECOND);
    cr_assert(same_cluster(0, 1) && same_cluster(0, 2));
}
