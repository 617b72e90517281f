/*
 * Backups that are opened at other addresses (identity/probation.h, backup.h): real restores of
 * some or all nodes must take effect, and drills must not. The swarm has the random cases
 * (swarm/copies.h).
 */
#define MACHINES 7 /* the cluster, its backups, and a client */

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/simulation.h"
#include "unit/api/machines.h"

#define NODES  3u
#define CLIENT 6u
#define KEYS   30u

#define PROBATION_TEST(name) Test(probation, name, .init = begin, .fini = end_cluster)

static const char *const ADDRESSES[MACHINES] = {"m0", "m1", "m2", "m3", "m4", "m5", "m6"};

/* Opens a machine whose seeds are `count` machines, starting with `first`. */
static void start(unsigned machine, uint32_t flags, unsigned first, unsigned count)
{
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "anything";
    o.flags = flags;
    o.seeds = count > 0 ? ADDRESSES + first : NULL;
    o.seed_count = count;
    OK(kv_sim_open(sim, machine, &o, &machines[machine]));
}

/* Starts the cluster. The backups have edition 1, and the cluster has edition 2. */
static void begin(void)
{
    sim = kvt_sim_new(0, MACHINES, 6);
    for (unsigned i = 0; i < NODES; i++)
        open_machine(i);
    kv_sim_run(sim, 10 * SECOND);
    put_edition(0, KEYS, 1);
    kv_sim_run(sim, SECOND);
    for (unsigned i = 0; i < NODES; i++) {
        OK(kv_checkpoint(machines[i], "backup"));
        kvt_copy_dir_to(sim, i, "backup", NODES + i, KVT_STORE_DIR);
    }
    put_edition(0, KEYS, 2);
    kv_sim_run(sim, SECOND);
}

static unsigned count_alive(unsigned machine)
{
    kv_member members[MACHINES];
    size_t count = kvt_members(machines[machine], members, MACHINES);
    unsigned alive = 0;

    for (size_t i = 0; i < count; i++)
        alive += members[i].state == KV_MEMBER_ALIVE;
    return alive;
}

static void keep_apart(void)
{
    for (unsigned i = NODES; i < MACHINES; i++)
        kvt_cut_off(sim, i, NODES);
}

/* Requires that the backups take writes, and that the cluster sees none of them. */
static void expect_apart(void)
{
    kv_sim_heal(sim);
    kv_sim_run(sim, 30 * SECOND);
    cr_assert_eq(count_edition(NODES, KEYS, 1), KEYS);
    put_edition(NODES, KEYS, 3);
    kv_sim_run(sim, 30 * SECOND);
    for (unsigned i = 0; i < NODES; i++) {
        cr_assert_eq(count_edition(i, KEYS, 2), KEYS, "the drill has reached machine %u", i);
        cr_assert_eq(count_alive(i), NODES);
    }
}

/* --- real restores ---------------------------------------------------------------------------- */

/* Restores machines 1 and 2, whose seeds are `count` machines from `first` on. */
static void expect_two_restored(unsigned first, unsigned count)
{
    close_machine(1);
    close_machine(2);
    start(NODES + 1, KV_RESTORED, first, count);
    start(NODES + 2, KV_RESTORED, first, count);
    kv_sim_run(sim, 40 * SECOND);
    cr_assert_eq(count_alive(0), NODES);
    close_machine(0);
    cr_assert_eq(count_edition(NODES + 1, KEYS, 2), KEYS);
}

PROBATION_TEST(some_nodes_are_restored_with_the_old_seeds)
{
    expect_two_restored(0, NODES);
}

PROBATION_TEST(some_nodes_are_restored_with_each_other_as_seeds)
{
    expect_two_restored(NODES + 1, 2);
}

PROBATION_TEST(some_nodes_are_restored_without_seeds)
{
    expect_two_restored(0, 0);
}

PROBATION_TEST(one_node_is_restored_at_its_address_and_two_at_others)
{
    for (unsigned i = 0; i < NODES; i++)
        close_machine(i);
    kvt_copy_dir(sim, 0, "backup", KVT_STORE_DIR);
    start(0, KV_RESTORED, 0, 0);
    start(NODES + 1, KV_RESTORED, NODES + 1, 2);
    start(NODES + 2, KV_RESTORED, NODES + 1, 2);
    kv_sim_run(sim, 15 * SECOND);
    cr_assert_eq(count_alive(0), NODES);
    cr_assert_eq(count_edition(0, KEYS, 1), KEYS);
}

PROBATION_TEST(a_majority_serves_clients_although_the_others_never_return)
{
    for (unsigned i = 0; i < NODES; i++)
        close_machine(i);
    start(NODES, KV_RESTORED, NODES, 2);
    start(NODES + 1, KV_RESTORED, NODES, 2);
    start(CLIENT, KV_CLIENT, NODES, 2);
    kv_sim_run(sim, 25 * SECOND);
    cr_assert_eq(count_edition(CLIENT, KEYS, 1), KEYS);
}

static const kvi_probation *probation_of(unsigned machine)
{
    return &machines[machine]->store->node->identity.probation;
}

/* Returns true if a backup knows the last one, and that its last seed leads there. */
static bool has_met_the_last(unsigned machine)
{
    return count_alive(machine) == NODES && probation_of(machine)->copy_seeds >> (NODES - 1);
}

/* Starts two backups, and much later the third. Returns before the addresses are recorded. */
static void start_all(void)
{
    start(NODES, KV_RESTORED, NODES, NODES);
    start(NODES + 1, KV_RESTORED, NODES, NODES);
    kv_sim_run(sim, 15 * SECOND);
    start(NODES + 2, KV_RESTORED, NODES, NODES);
    for (unsigned i = 0; !has_met_the_last(NODES) || !has_met_the_last(NODES + 1); i++) {
        cr_assert_lt(i, 500, "the backups do not meet");
        kv_sim_run(sim, SECOND / 100);
    }
}

static void start_all_and_stop_the_last(void)
{
    uint64_t last;

    start_all();
    last = kvi_node_id(machines[NODES + 2]->store->node);
    close_machine(NODES + 2);
    for (unsigned i = NODES; i < NODES + 2; i++) { /* as if its connections were reset */
        kvi_node *n = machines[i]->store->node;

        kvi_timers_invalidate(&n->cluster);
        kvi_gossip_suspect(n->local.gossip, n->cluster.now_ns, last, n->local.gossip_port);
    }
}

PROBATION_TEST(a_majority_serves_clients_although_a_backup_fails_for_good)
{
    for (unsigned i = 0; i < NODES; i++)
        close_machine(i);
    start_all_and_stop_the_last();
    start(CLIENT, KV_CLIENT, NODES, 2);
    kv_sim_run(sim, 75 * SECOND);
    cr_assert_eq(count_edition(CLIENT, KEYS, 1), KEYS);
}

static kv_health health_of(unsigned machine)
{
    kv_health health = KV_HEALTH_INIT;

    OK(kv_cluster_health(machines[machine], NULL, &health, NULL, NULL));
    return health;
}

static void change_ring(unsigned machine, unsigned times)
{
    while (times-- > 0) {
        kv *space;

        OK(kv_space(machines[machine], "other", NULL, &space));
        OK(kv_close(space));
        OK(kv_space_drop(machines[machine], "other"));
    }
    kv_sim_run(sim, SECOND);
}

PROBATION_TEST(older_backups_wait_while_further_ones_keep_starting)
{
    change_ring(0, 1);
    OK(kv_checkpoint(machines[2], "newer"));
    OK(kv_sim_restore(sim, 2, "newer", NODES + 2));
    for (unsigned i = 0; i < NODES; i++)
        close_machine(i);
    for (unsigned i = 0; i < NODES; i++) {
        start(NODES + i, KV_RESTORED, NODES, NODES);
        kv_sim_run(sim, 50 * SECOND);
    }
    cr_assert_eq(health_of(NODES).problems, 0, "%s", health_of(NODES).why);
    cr_assert_eq(count_edition(NODES, KEYS, 2), KEYS);
}

/* Both would count for quorums, each with other data. */
Test(probation, of_two_nodes_from_one_backup_only_one_serves)
{
    for (unsigned delay = 0; delay < 8; delay++) {
        unsigned idle;

        begin();
        OK(kv_sim_restore(sim, 0, "backup", CLIENT));
        for (unsigned i = 0; i < NODES; i++)
            close_machine(i);
        for (unsigned i = NODES; i < MACHINES; i++) {
            start(i, KV_RESTORED, NODES, NODES + 1);
            kv_sim_run(sim, delay * SECOND / 50);
        }
        kv_sim_run(sim, 15 * SECOND);
        idle = count_edition(NODES, 1, 1) == 0 ? NODES : CLIENT;
        for (unsigned i = NODES; i < MACHINES; i++)
            cr_assert_eq(count_edition(i, KEYS, 1), i == idle ? 0 : KEYS, "machine %u", i);
        cr_assert_eq(health_of(NODES + 1).problems, 0, "%s", health_of(NODES + 1).why);
        end_cluster();
    }
}

/* Neither side has an address of the other in its ring document. */
PROBATION_TEST(a_fork_is_reported_if_only_a_seed_leads_there)
{
    change_ring(0, 1);
    for (unsigned i = 0; i < NODES; i++)
        close_machine(i);
    for (unsigned i = 0; i < NODES; i++)
        start(NODES + i, KV_RESTORED, NODES, NODES);
    kv_sim_run(sim, 60 * SECOND);
    start(0, 0, NODES, 1);
    kv_sim_run(sim, 300 * SECOND);
    cr_assert(health_of(0).problems & KV_HEALTH_FORK, "%s", health_of(0).why);
}

PROBATION_TEST(a_backup_older_than_the_trail_follows_the_cluster)
{
    change_ring(0, KVI_WIRE_TRAIL_MAX / KVI_WIRE_TRAIL_ENTRY_LEN / 2 + 10);
    cr_assert_eq(machines[0]->store->node->peers.trail.len, KVI_WIRE_TRAIL_MAX);
    expect_two_restored(0, NODES);
}

PROBATION_TEST(health_names_a_node_that_awaits_the_newer_document)
{
    kv_health health;

    close_machine(2);
    change_ring(0, 2);
    start(2, 0, 0, NODES);
    kv_sim_disk_pause(sim, 2, 1);
    kv_sim_run(sim, SECOND);
    health = health_of(2);
    kv_sim_disk_pause(sim, 2, 0);
    cr_assert(health.tolerated_failures < 0 && strstr(health.why, "awaits"), "%s", health.why);
    kv_sim_run(sim, 10 * SECOND);
    cr_assert_eq(health_of(2).problems, 0);
}

/* --- drills ----------------------------------------------------------------------------------- */

/* The node does not take the place of its original, because its seeds show that others follow. */
PROBATION_TEST(the_first_node_of_a_drill_waits_although_its_original_is_down)
{
    close_machine(0);
    start(NODES, KV_RESTORED, NODES, NODES);
    kv_sim_run(sim, 100 * SECOND);
    open_machine(0);
    start(NODES + 1, KV_RESTORED, NODES, NODES);
    start(NODES + 2, KV_RESTORED, NODES, NODES);
    expect_apart();
}

PROBATION_TEST(an_original_that_was_seen_is_not_replaced_when_it_stops)
{
    start(NODES, KV_RESTORED, 0, NODES);
    start(NODES + 1, KV_RESTORED, 0, 2 * NODES);
    kv_sim_run(sim, 5 * SECOND);
    close_machine(0);
    close_machine(1);
    kv_sim_run(sim, 100 * SECOND);
    open_machine(0);
    open_machine(1);
    expect_apart();
}

/* Its client would get a ring document with the address of an original. */
PROBATION_TEST(a_drill_that_is_cut_off_waits_for_its_node_that_restarts)
{
    keep_apart();
    start_all_and_stop_the_last();
    kv_sim_run(sim, 20 * SECOND);
    for (unsigned i = NODES; i < NODES + 2; i++)
        cr_assert(probation_of(i)->on, "machine %u has taken over", i);
    start(CLIENT, KV_CLIENT, NODES, NODES);
    kv_sim_heal(sim);
    kv_sim_run(sim, 5 * SECOND);
    start(NODES + 2, 0, NODES, NODES);
    kv_sim_run(sim, 15 * SECOND);
    put_edition(CLIENT, KEYS, 1);
    expect_apart();
}

/* The others have recorded the new addresses, but the last one cannot store that document. */
PROBATION_TEST(a_drill_gives_its_client_no_old_document)
{
    start_all();
    kv_sim_disk_pause(sim, NODES + 2, 1);
    kv_sim_run(sim, 20 * SECOND);
    cr_assert_not(probation_of(NODES)->on, "the addresses were not recorded");
    start(CLIENT, KV_CLIENT, NODES + 2, 1);
    kv_sim_run(sim, 10 * SECOND);
    kv_sim_disk_pause(sim, NODES + 2, 0);
    kv_sim_run(sim, 10 * SECOND);
    put_edition(CLIENT, KEYS, 1);
    expect_apart();
}

/* With KV_RESTORED nothing tells this from a real restore. */
PROBATION_TEST(new_cluster_stays_separate_from_an_unreachable_old_one)
{
    keep_apart();
    for (unsigned round = 0; round < 2; round++) /* the second time changes nothing */
        for (unsigned i = NODES; i < NODES + 2 - round; i++) {
            if (machines[i])
                close_machine(i);
            start(i, KV_NEW_CLUSTER, 0, 2 * NODES);
        }
    kv_sim_run(sim, 100 * SECOND);
    expect_apart();
    start(CLIENT, KV_CLIENT, NODES, 2);
    kv_sim_run(sim, 10 * SECOND);
    cr_assert_eq(count_edition(CLIENT, KEYS, 3), KEYS);
}
