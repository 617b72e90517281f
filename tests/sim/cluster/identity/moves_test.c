/*
 * Members that return at other addresses, as containers do. Each one continues as the same node
 * with all its data, because an address says where a node is, not which node it is
 * (decisions/addresses.c).
 */
#define MACHINES 3

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "unit/api/machines.h"

#define KEYS 50u

#define MOVES_TEST(name) Test(moves, name, .init = begin_cluster, .fini = end_cluster)

/* seeds: the current addresses of other machines. */
static void open_at(unsigned machine, const char *address, const char *const *seeds, size_t count)
{
    kv_options o = KV_OPTIONS_INIT;

    OK(kv_sim_move(sim, machine, address));
    o.listen = "anything";
    o.seeds = seeds;
    o.seed_count = count;
    OK(kv_sim_open(sim, machine, &o, &machines[machine]));
}

static uint64_t node_of(unsigned machine)
{
    return machines[machine]->store->node->cluster.self;
}

/* Requires that machine 0 lists each node as alive, with its old id and this address. */
static void expect_members(const uint64_t *nodes, const char *const *addresses)
{
    kv_member members[MACHINES + 1];
    size_t count = kvt_members(machines[0], members, MACHINES + 1);

    cr_assert_eq(count, MACHINES);
    for (unsigned i = 0; i < MACHINES; i++) {
        size_t k = 0;

        while (k < count && members[k].node != nodes[i])
            k++;
        cr_assert_lt(k, count, "machine %u is another node than it was", i);
        cr_assert_eq(members[k].state, KV_MEMBER_ALIVE, "machine %u is not alive", i);
        cr_assert_str_eq(members[k].address, addresses[i]);
    }
}

MOVES_TEST(all_nodes_move_at_once_and_keep_their_identities)
{
    static const char *const there[] = {"n0", "n1", "n2"}, *const back[] = {"m0", "m1", "m2"};
    uint64_t nodes[MACHINES];

    put_edition(0, KEYS, 1);
    for (unsigned i = 0; i < MACHINES; i++)
        nodes[i] = node_of(i);
    for (unsigned turn = 0; turn < 2; turn++) {
        const char *const *where = turn == 0 ? there : back;

        for (unsigned i = 0; i < MACHINES; i++)
            close_machine(i);
        for (unsigned i = 0; i < MACHINES; i++)
            open_at(i, where[i], where, MACHINES);
        kv_sim_run(sim, 6 * SECOND);
        for (unsigned i = 0; i < MACHINES; i++)
            cr_assert_eq(count_edition(i, KEYS, 1 + turn), KEYS, "machine %u reads %u keys", i,
                         count_edition(i, KEYS, 1 + turn));
        put_edition(2, KEYS, 2 + turn);
        kv_sim_run(sim, 15 * SECOND);
        expect_members(nodes, where);
    }
}

/* One after the other, each node returns at the former address of another, so no address means the
 * same node as before. */
MOVES_TEST(nodes_move_one_by_one_and_swap_addresses)
{
    static const char *const there[] = {"spare", "m0", "m1"};
    uint64_t nodes[MACHINES];

    put_edition(0, KEYS, 1);
    for (unsigned i = 0; i < MACHINES; i++)
        nodes[i] = node_of(i);
    for (unsigned i = 0; i < MACHINES; i++) {
        close_machine(i);
        kv_sim_run(sim, 5 * SECOND); /* until the others have noticed */
        put_edition((i + 1) % MACHINES, KEYS, 2 + i);
        /* The other nodes have their old addresses, or have announced the new ones. */
        open_at(i, there[i], NULL, 0);
        kv_sim_run(sim, 5 * SECOND);
        cr_assert_eq(count_edition(i, KEYS, 2 + i), KEYS);
    }
    kv_sim_run(sim, 10 * SECOND);
    expect_members(nodes, there);
}

/* The removed node knows the others only at their former addresses, and they do not ping it. */
MOVES_TEST(a_node_learns_of_its_removal_after_all_others_have_moved)
{
    static const char *const there[] = {"n0", "n1", "n2"};
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;

    put_edition(0, KEYS, 1);
    change.what = KV_RING_REMOVE;
    change.node = node_of(2);
    plan.changes = &change;
    plan.change_count = 1;
    close_machine(2);
    kv_sim_run(sim, 20 * SECOND);
    OK(kv_ring_lose(machines[0], change.node, NULL));
    OK(kv_ring_plan(machines[0], &plan, NULL));
    OK(kv_ring_commit(machines[0], &plan, NULL));
    kv_sim_run(sim, 10 * SECOND);
    for (unsigned i = 0; i < MACHINES; i++) {
        if (machines[i])
            close_machine(i);
        open_at(i, there[i], there, 2);
        kv_sim_run(sim, 10 * SECOND);
    }
    cr_assert(kvi_local_is_out(&machines[2]->store->node->local),
              "it has not learned of its removal");
    close_machine(2);
    open_at(2, there[2], there, 2);
    kv_sim_run(sim, 20 * SECOND);
    cr_assert_neq(node_of(2), change.node);
    cr_assert_eq(count_edition(2, KEYS, 1), KEYS);
}
