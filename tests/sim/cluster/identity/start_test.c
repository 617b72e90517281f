/*
 * What a starting node waits for, and that it says so (lib/cluster/IDENTITY.md). A start among
 * healthy members is in swarm/restarts_test.c.
 */
#define MACHINES 4

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "unit/api/machines.h"

static void begin_machines(void)
{
    sim = kvt_sim_new(5, MACHINES, 6);
}

/* Opens a node whose seeds are the first three machines. */
static void start_as(unsigned machine, uint8_t how, uint8_t replicas, uint32_t flags)
{
    static const char *const seeds[] = {"m0", "m1", "m2"};
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    policy.n = replicas;
    o.flags = flags;
    o.listen = "anything";
    o.start = how;
    o.policy = &policy;
    o.seeds = seeds;
    o.seed_count = 3;
    OK(kv_sim_open(sim, machine, &o, &machines[machine]));
}

static void start(unsigned machine, uint8_t replicas, uint32_t flags)
{
    start_as(machine, machine == 0 ? KV_CREATE : KV_JOIN, replicas, flags);
}

static uint64_t waits_for(unsigned machine)
{
    return kvt_stats(machines[machine]).waits_for;
}

static void start_three(void)
{
    for (unsigned i = 0; i < 3; i++)
        start(i, 3, 0);
    kv_sim_run(sim, 20 * SECOND);
    OK(kv_put(machines[0], "key", 3, "old", 3, NULL, NULL));
}

Test(start, statistics_and_errors_say_what_a_node_waits_for, .init = begin_machines,
     .fini = end_cluster)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;
    uint64_t seen[8] = {0}, last = 0;
    unsigned count = 0;
    kv_op brief = KV_OP_INIT;

    start(3, 3, 0);
    cr_assert_eq(waits_for(3), KV_WAITS_FOR_SEED);
    OK(kv_close(machines[3]));
    machines[3] = NULL;
    start_three();
    network.delay_min_ns = network.delay_max_ns = SECOND / 20;
    OK(kv_sim_set_network(sim, &network));
    OK(kv_close(machines[2]));
    start(2, 3, 0);
    for (unsigned ms = 0; ms < 1000; ms++, kv_sim_run(sim, SECOND / 1000)) {
        if (waits_for(2) == last)
            continue;
        seen[count++] = last = waits_for(2);
        cr_assert_lt(count, 8);
        if (last != KV_WAITS_FOR_PEERS)
            continue;
        brief.timeout_ms = 10;
        cr_assert_eq(kv_put(machines[2], "key", 3, "new", 3, &brief, NULL), KV_EUNAVAILABLE);
        cr_assert_not_null(strstr(kv_error_detail(), "not yet heard"), "%s", kv_error_detail());
    }
    cr_assert(count == 3 && seen[0] == KV_WAITS_FOR_CHECK && seen[1] == KV_WAITS_FOR_PEERS &&
              seen[2] == 0);
}

Test(start, health_names_a_member_that_meets_the_others, .init = begin_machines,
     .fini = end_cluster)
{
    kv_health health = KV_HEALTH_INIT;

    start_three();
    OK(kv_close(machines[2]));
    kv_sim_run(sim, SECOND);
    start(2, 3, 0);
    while (waits_for(2) != KV_WAITS_FOR_PEERS)
        kv_sim_run(sim, SECOND / 100000);
    kv_sim_pause(sim, 1, 1); /* node 1 has confirmed the directory, so node 2 waits for it */
    kv_sim_run(sim, SECOND / 20);
    OK(kv_cluster_health(machines[0], &(kv_op){.size = sizeof(kv_op), .timeout_ms = 300}, &health,
                         NULL, NULL));
    cr_assert(health.problems & KV_HEALTH_STARTING, "%s", health.why);
    cr_assert_not_null(strstr(health.why, "has not yet heard"), "%s", health.why);
    kv_sim_run(sim, SECOND);
    cr_assert_eq(waits_for(2), 0, "the wait is bounded");
    kv_sim_pause(sim, 1, 0);
}

enum { REPORTS = 1, RESTORED = 2, MOVED = 4, RESTARTS = 8, SNAPSHOT = 16, VARIANTS = 32 };

/* The simulator reports unreachable nodes only to a node with KV_CREATE. A snapshot is not known to
 * be old, and KV_RESTORED holds for one session, so these wait only as an ordinary start does. */
static void restore_beside_slow_seeds(unsigned variant)
{
    uint8_t how = variant & REPORTS ? KV_CREATE : KV_JOIN;
    bool is_known = variant & RESTORED ? !(variant & RESTARTS) : !(variant & SNAPSHOT);
    kv_op brief = KV_OP_INIT;

    start(0, 1, 0);
    kv_sim_run(sim, 10 * SECOND);
    OK(kv_put(machines[0], "key", 3, "old", 3, NULL, NULL));
    OK(kv_checkpoint(machines[0], "backup"));
    OK(kv_sim_copy_disk(sim, 0, 3));
    for (unsigned i = 1; i < 3; i++) {
        start(i, 1, 0);
        kv_sim_run(sim, 20 * SECOND);
    }
    OK(kv_sim_crash(sim, 0, KV_SIM_POWER_LOSS));
    OK(variant & SNAPSHOT ? kv_sim_copy_disk(sim, 3, 0) : kv_sim_restore(sim, 0, "backup", 0));
    OK(kv_sim_move(sim, 0, variant & MOVED ? "elsewhere" : NULL));
    for (unsigned i = 1; i < 3; i++)
        kv_sim_pause(sim, i, 1);
    start_as(0, how, 1, variant & RESTORED ? KV_RESTORED : 0);
    if (variant & RESTARTS) {
        kv_sim_run(sim, 2 * SECOND);
        OK(kv_sim_crash(sim, 0, KV_SIM_PROCESS_END));
        start_as(0, how, 1, 0);
    }
    kv_sim_run(sim, 3 * SECOND);
    if (is_known && variant & REPORTS) { /* TCP gives a silent peer up after five seconds */
        OK(kv_unreachable(&machines[0]->store->node->mailbox.base, "m1"));
        OK(kv_unreachable(&machines[0]->store->node->mailbox.base, "m2"));
        kv_sim_run(sim, 17 * SECOND);
    }
    brief.timeout_ms = 250;
    cr_assert_eq(kv_get(machines[0], "key", 3, &brief, NULL), KV_EUNAVAILABLE, "%u", variant);
    cr_assert_not_null(strstr(kv_error_detail(), "seeds"), "%u: %s", variant, kv_error_detail());
    cr_assert_eq(waits_for(0), KV_WAITS_FOR_CHECK, "%u", variant);
    for (unsigned i = 1; i < 3; i++)
        kv_sim_pause(sim, i, 0);
    kv_sim_run(sim, 2 * SECOND);
    cr_assert_eq(waits_for(0), KV_WAITS_FOR_OPERATOR, "%u", variant);
}

Test(start, an_only_member_waits_for_seeds_that_are_slow)
{
    for (unsigned variant = 0; variant < VARIANTS; variant++) {
        begin_machines();
        restore_beside_slow_seeds(variant);
        end_cluster();
    }
}

Test(start, a_seed_that_never_answers_is_given_up, .init = begin_machines, .fini = end_cluster)
{
    start(0, 1, 0);
    kv_sim_run(sim, 10 * SECOND);
    OK(kv_put(machines[0], "key", 3, "old", 3, NULL, NULL));
    OK(kv_close(machines[0]));
    start(1, 1, 0);
    kv_sim_pause(sim, 1, 1);
    start(0, 1, 0);
    OK(kv_get(machines[0], "key", 3, NULL, NULL));
    OK(kv_close(machines[0]));
    start(0, 1, KV_RESTORED);
    kv_sim_run(sim, 32 * SECOND);
    cr_assert_eq(waits_for(0), 0);
    kv_sim_pause(sim, 1, 0);
}

Test(start, a_forming_cluster_admits_no_copy_of_another, .init = begin_machines,
     .fini = end_cluster)
{
    size_t members = 0;

    start_three();
    OK(kv_checkpoint(machines[2], "backup"));
    for (unsigned i = 0; i < 3; i++)
        OK(kv_close(machines[i]));
    OK(kv_sim_restore(sim, 2, "backup", 2));
    for (unsigned i = 0; i < 2; i++) {
        OK(kv_sim_wipe(sim, i));
        start(i, 3, 0);
    }
    kv_sim_run(sim, 20 * SECOND);
    start(2, 3, 0);
    kv_sim_run(sim, 60 * SECOND);
    cr_assert_eq(kv_get(machines[0], "key", 3, NULL, NULL), KV_EUNAVAILABLE);
    OK(kv_members(machines[0], NULL, &members));
    cr_assert_eq(members, 2);
    cr_assert_eq(waits_for(2), KV_WAITS_FOR_SEED);
}
