/*
 * Expired values of a strong keyspace (KV_STRONG) leave the replicas, although no request asks for
 * them, and there are more in a partition than a node ends at once.
 */
#define MACHINES 3

#include "api/store.h"
#include "cluster/node/node.h"
#include "cluster/node/replication.h"
#include "unit/api/machines.h"

#define KEYS (5 * KVI_EXPIRY_REFRESHES_MAX)

static size_t name_key(char key[16], unsigned i)
{
    return (size_t)snprintf(key, 16, "{tag}%u", i);
}

static void age(int64_t ms)
{
    for (unsigned i = 0; i < MACHINES; i++)
        kv_sim_clock_jump(sim, i, ms);
}

/* The scan outruns the requests that it starts, because the nodes are far apart. */
static void begin(void)
{
    kv_sim_network far = KV_SIM_NETWORK_INIT;
    kv_op op = KV_OP_INIT;
    char key[16];

    machines_mode = KV_STRONG;
    begin_cluster();
    op.ttl_ms = 10000;
    for (unsigned i = 0; i < KEYS; i++)
        OK(kv_put(machines[0], key, name_key(key, i), "mine", 4, &op, NULL));
    far.delay_min_ns = far.delay_max_ns = 40 * KVI_MS_NS;
    OK(kv_sim_set_network(sim, &far));
    age(2 * KVI_GC_GRACE_MS);
}

static void run_until_values_are_ended(void)
{
    for (unsigned steps = 0;; steps++) {
        cr_assert_lt(steps, 1000, "no scan finds the values");
        kv_sim_run(sim, 100 * KVI_MS_NS);
        for (unsigned i = 0; i < MACHINES; i++)
            if (kvi_node_replication(machines[i]->store->node)->gc.garbage.expiry.refreshes > 0)
                return;
    }
}

/* Gives the nodes the time for two scans, then for the removal of the tombstones. */
static void check_all_gone(void)
{
    kv_sim_network near = KV_SIM_NETWORK_INIT;
    char key[16];

    kv_sim_run(sim, 3 * KVI_GC_PAUSE_NS);
    OK(kv_sim_set_network(sim, &near));
    age(2 * KVI_GC_GRACE_MS);
    kv_sim_run(sim, 3 * KVI_GC_PAUSE_NS);
    for (unsigned i = 0; i < KEYS; i++) {
        kv_replica first = KV_REPLICA_INIT;
        size_t count = 1;

        OK(kv_explain(machines[0], key, name_key(key, i), NULL, &first, &count));
        cr_assert_eq(first.answer, KV_ENOTFOUND, "%s is still stored", key);
    }
}

Test(strong_expiry, one_scan_ends_all_values, .init = begin, .fini = end_cluster)
{
    run_until_values_are_ended();
    check_all_gone();
}

Test(strong_expiry, values_are_found_again_after_a_failure, .init = begin, .fini = end_cluster)
{
    run_until_values_are_ended();
    for (unsigned from = 0; from < MACHINES; from++)
        for (unsigned to = 0; to < MACHINES; to++)
            kv_sim_cut(sim, from, to, from != to);
    kv_sim_run(sim, 30 * SECOND);
    kv_sim_heal(sim);
    check_all_gone();
}

Test(strong_expiry, a_node_closes_while_values_wait, .init = begin, .fini = end_cluster)
{
    run_until_values_are_ended();
}
