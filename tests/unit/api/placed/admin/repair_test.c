/*
 * kv_repair(): its arguments, on a single node, and its report, in a cluster of simulated machines.
 * tests/sim/cluster/repair/heal_test.c checks that replicas are equal afterwards.
 */
#define MACHINES 3

#include "support/tags.h"
#include "unit/api/machines.h"
#include "unit/api/placed_fixture.h"

#define REPAIR_TEST(...) Test(api_repair, __VA_ARGS__, .init = begin, .fini = end)

#define KEYS 200u

static kv_repair_report report = KV_REPAIR_REPORT_INIT;

REPAIR_TEST(single_node_compares_with_no_peer)
{
    FAILS(kv_repair(t.db, NULL, &report), KV_EUNAVAILABLE, "not a member");
    OK(put("key", "value"));
    FAILS(kv_repair(t.db, NULL, &report), KV_EUNAVAILABLE, "without a network");
    cr_assert_eq(report.nodes, 0);
}

REPAIR_TEST(invalid_arguments_are_refused_by_name, TAGS(clock))
{
    kv *ordered;

    FAILS(kv_repair(NULL, NULL, NULL), KV_EINVAL, "handle is NULL");
    op.r = 1;
    FAILS(kv_repair(t.db, &op, NULL), KV_EINVAL, "kv_op.r has no meaning");
    op = (kv_op)KV_OP_INIT;
    op.flags = KV_PRIMARIES_ONLY;
    FAILS(kv_repair(t.db, &op, NULL), KV_EINVAL, "kv_op.flags");
    report.flags = 1;
    FAILS(kv_repair(t.db, NULL, &report), KV_EINVAL, "kv_repair_report.flags");
    report = (kv_repair_report)KV_REPAIR_REPORT_INIT;
    OK(kv_open(NULL, NULL, &ordered));
    FAILS(kv_repair(ordered, NULL, &report), KV_ENOTSUP, "standalone");
    OK(kv_close(ordered));
}

/* --- a cluster -------------------------------------------------------------------------------- */

#define CLUSTER_TEST(name) Test(api_repair, name, .init = begin_cluster, .fini = end_cluster)

/* Puts the keys whose coordinator can be reached. */
static void put_all(unsigned machine)
{
    kv_op how = KV_OP_INIT;
    unsigned written = 0;
    char key[16];

    how.w = 1;
    how.flags = KV_PRIMARIES_ONLY;
    how.timeout_ms = 50;
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%u", i);
        written += kv_put(machines[machine], key, strlen(key), "value", 5, &how, NULL) == KV_OK;
    }
    cr_assert_gt(written, KEYS / 2);
}

CLUSTER_TEST(report_counts_the_comparisons)
{
    FAILS(kv_repair(machines[0], NULL, NULL), KV_EUNAVAILABLE, "does not serve yet");
    put_all(0);
    OK(kv_repair(machines[1], NULL, &report));
    cr_assert(report.nodes == 2 && report.nodes_compared == 2);
    cr_assert(report.keys_different == 0 && report.keys_failed == 0);
    OK(kv_close(machines[2]));
    machines[2] = NULL;
    kv_sim_run(sim, 20 * SECOND);
    FAILS(kv_repair(machines[0], NULL, &report), KV_EUNAVAILABLE, "1 of the nodes");
    cr_assert(report.nodes == 2 && report.nodes_compared == 1);
}

/* kv_repair() runs before the hints are delivered. */
CLUSTER_TEST(report_counts_the_repairs)
{
    put_all(0);
    for (unsigned i = 0; i < 2; i++) {
        kv_sim_cut(sim, i, 2, 1);
        kv_sim_cut(sim, 2, i, 1);
    }
    put_all(0);
    kv_sim_heal(sim);
    OK(kv_repair(machines[2], NULL, &report));
    cr_assert(report.nodes_compared == 2 && report.keys_failed == 0);
    cr_assert(report.keys_received > 0 && report.keys_different >= report.keys_received);
    OK(kv_repair(machines[2], NULL, &report));
    cr_assert(report.nodes_compared == 2 && report.keys_different == 0);
}

CLUSTER_TEST(equal_nodes_have_equal_roots)
{
    uint64_t root;

    put_all(0);
    OK(kv_repair(machines[0], NULL, &report));
    root = report.root;
    cr_assert_neq(root, 0);
    for (unsigned i = 1; i < 3; i++) {
        OK(kv_repair(machines[i], NULL, &report));
        cr_assert_eq(report.root, root);
    }
    OK(kv_put(machines[1], "another", 7, "value", 5, NULL, NULL));
    OK(kv_repair(machines[0], NULL, &report));
    cr_assert_neq(report.root, root);
}

CLUSTER_TEST(a_client_refuses)
{
    static const char *const seeds[] = {"m0"};
    kv_options o = KV_OPTIONS_INIT;

    put_all(0);
    OK(kv_close(machines[2]));
    OK(kv_sim_wipe(sim, 2));
    OK(kv_sim_move(sim, 2, "laptop"));
    o.flags = KV_CLIENT;
    o.listen = "laptop";
    o.seeds = seeds;
    o.seed_count = 1;
    OK(kv_sim_open(sim, 2, &o, &machines[2]));
    OK(kv_put(machines[2], "key", 3, "value", 5, NULL, NULL));
    FAILS(kv_repair(machines[2], NULL, &report), KV_ENOTSUP, "kv_node_repair()");
}

static uint64_t unknown_trees(unsigned machine)
{
    static kv_statistics stats;

    stats = (kv_statistics)KV_STATISTICS_INIT;
    OK(kv_stats(machines[machine], &stats));
    return stats.trees_unknown;
}

/* Merkle trees that were saved by a normal close need not be rebuilt. */
CLUSTER_TEST(hash_trees_outlive_a_close_but_no_crash)
{
    put_all(0);
    OK(kv_repair(machines[2], NULL, &report));
    cr_assert_eq(unknown_trees(2), 0);
    OK(kv_close(machines[2]));
    open_machine(2);
    cr_assert_eq(unknown_trees(2), 0);
    kv_sim_run(sim, 2 * SECOND);
    OK(kv_sim_crash(sim, 2, KV_SIM_POWER_LOSS));
    open_machine(2);
    cr_assert_gt(unknown_trees(2), 0);
    kv_sim_run(sim, 2 * SECOND);
    cr_assert_eq(unknown_trees(2), 0);
    OK(kv_repair(machines[2], NULL, &report));
    cr_assert_eq(report.keys_different, 0);
}
