/*
 * lib/cluster/decisions/gone_members.c: a member without data is removed if it ends without
 * kv_leave(). A member that was only disconnected may join again.
 */
#include "unit/cluster/membership/plans.h"

/* Opens a node as a member without data, like a client of a version without client sessions
 * (client_session.h). */
static void open_member(unsigned i)
{
    OK(nodes_open_as(n, i, 0));
    n->m[i].node->client.pending = n->m[i].node->peers.is_client = false;
}

/* Forms a cluster of three nodes with data and one client, node 3. Nodes after it stay closed. */
static void begin_with_client(unsigned count)
{
    begin(count);
    open_member(3);
    run(3000);
    cr_assert(has(0, 3));
}

Test(decisions_gone_members, crashed_client_is_removed_and_blocks_no_newcomer)
{
    begin_with_client(5);
    crash(3);
    run(25000);
    cr_assert(has(0, 3), "it may come back");
    nodes_open(n, 4);
    n->m[4].node->decisions.mover = &mover;
    run(25000);
    for (unsigned i = 0; i < 3; i++)
        cr_assert_not(has(i, 3), "node %u waits for a client that is gone", i);
    cr_assert_eq(kvi_ring_weighted(n->m[0].node->cluster.ring), 4, "the newcomer has no data");
    end();
}

Test(decisions_gone_members, a_newcomer_that_waits_for_data_stays)
{
    begin(4);
    crash(2); /* the plan that would move data to the newcomer waits for this node */
    open_node(3);
    run(3000);
    cr_assert(has(0, 3) && !kvi_ring_target(n->m[0].node->cluster.ring));
    crash(3);
    run(60000);
    cr_assert(has(0, 3), "a newcomer was taken for a client");
    end();
}

Test(decisions_gone_members, another_at_the_address_takes_the_place)
{
    uint32_t members;

    begin_with_client(4);
    crash(3);
    kvi_sim_env_deinit(&n->m[3].env);
    OK(kvi_sim_env_init(&n->m[3].env, &n->mem, 99));
    open_member(3);
    run(15000);
    cr_assert(has(0, 3));
    (void)kvi_ring_members(n->m[0].node->cluster.ring, &members);
    cr_assert_eq(members, 4, "the former one is still a member");
    end();
}

Test(decisions_gone_members, partitioned_client_is_admitted_again)
{
    begin_with_client(4);
    cut_node(3, true);
    run(50000);
    cr_assert_not(has(0, 3));
    cut_node(3, false);
    run(10000);
    cr_assert(has(0, 3), "a client that was cut off did not come back");
    cr_assert_not(kvi_local_is_out(&n->m[3].node->local));
    cr_assert_eq(nodes_epoch(n, 3), nodes_epoch(n, 0));
    cr_assert(asks_for_space(3, "space"));
    end();
}

/* While the client is disconnected, all members that it knows leave the ring. New nodes start at
 * the addresses of two of them. */
Test(decisions_gone_members, client_that_knows_no_current_member_is_admitted_again)
{
    begin_with_client(5);
    cut_node(3, true);
    run(50000);
    cr_assert_not(has(0, 3));
    open_node(4);
    run(20000);
    n->seeds[0] = "m4";
    for (unsigned i = 0; i < 3; i++) {
        const kvi_wire_step step = removal(i, false);
        planning p;

        plan(&p, 4, &step);
        OK(wait_for(&p));
        run(15000);
        crash(i);
        if (i == 0) /* a new node 0 would create a cluster of its own */
            continue;
        kvi_sim_env_deinit(&n->m[i].env);
        OK(kvi_sim_env_init(&n->m[i].env, &n->mem, 100 + i));
        open_node(i);
        run(20000);
        cr_assert(has(4, i));
    }
    crash(3);
    cut_node(3, false);
    open_member(3);
    run(60000);
    cr_assert(has(4, 3), "a client that knows no member did not come back");
    cr_assert_eq(nodes_epoch(n, 3), nodes_epoch(n, 4));
    end();
}

/* All voters are disconnected from each other and from the client. Without a majority, no voter may
 * remove the client. */
Test(decisions_gone_members, minority_removes_no_client)
{
    uint64_t epoch;

    begin_with_client(4);
    epoch = nodes_epoch(n, 0);
    for (unsigned i = 0; i < 3; i++)
        cut_node(i, true);
    run(60000);
    for (unsigned i = 0; i < 3; i++)
        cr_assert(has(i, 3));
    for (unsigned i = 0; i < 3; i++)
        cut_node(i, false);
    cut_node(3, true); /* the voters have a majority again before they hear the client */
    run(8000);
    cut_node(3, false);
    run(12000);
    cr_assert(has(0, 3) && nodes_epoch(n, 0) == epoch, "a client was removed that is there");
    end();
}

/* The node has data. Some of those keys may have been deleted meanwhile, and their tombstones
 * collected, so its old versions must not return. */
Test(decisions_gone_members, one_that_has_data_does_not_return)
{
    static const uint8_t key[] = {KVI_KEYSPACE_DEFAULT, 1, 2, 3};

    begin_with_client(4);
    cut_node(3, true);
    run(50000);
    nodes_put(&n->m[3], kvi_slice_of(key, sizeof key), kvi_slice_of("value", 5));
    cut_node(3, false);
    run(10000);
    cr_assert_not(has(0, 3), "a node with data of before has returned");
    cr_assert(kvi_local_is_out(&n->m[3].node->local));
    end();
}

Test(decisions_gone_members, one_that_leaves_is_out)
{
    kvi_wire_step self;
    planning p;

    begin_with_client(4);
    self = removal(3, false);
    cut_node(3, true);
    run(50000);
    step_of(&p, &self);
    p.ask.plan.what = KVI_WIRE_PLAN_BEGIN;
    ask_begin(&p, 3, KVI_PLAN_REQUEST_LEAVE, 20000);
    run(1000);
    cut_node(3, false);
    OK(wait_for(&p));
    cr_assert(kvi_local_is_out(&n->m[3].node->local));
    run(5000);
    cr_assert_not(has(0, 3), "it has left, and is let in again");
    end();
}

/* Opens a node whose store is in memory: it has a new identity each time. */
static void open_in_memory(unsigned i)
{
    machine *m = &n->m[i];
    kvi_node_config config;

    kvi_sim_env_deinit(&m->env);
    OK(kvi_sim_env_init(&m->env, &n->mem, 100 + i + n->world.now_ns));
    nodes_open_engine(m);
    nodes_identify(m);
    config = nodes_config(n, i);
    config.ephemeral = true;
    OK(kvi_node_open(&config, &m->node));
    m->node->decisions.mover = &mover;
}

/* Node 4 restarts while a plan still moves data to node 3, which has restarted before. */
Test(decisions_gone_members, one_in_memory_that_restarts_during_a_plan_does_not_block_it)
{
    uint32_t members;

    begin(5);
    for (unsigned i = 3; i < 5; i++) {
        open_in_memory(i);
        run(10000);
    }
    moving.stuck = true;
    for (unsigned i = 3; i < 5; i++) {
        cr_assert_eq(weight_of(0, i), 100);
        crash(i);
        run(1000);
        open_in_memory(i);
        run(10000);
    }
    moving.stuck = false;
    run(60000);
    cr_assert(weight_of(0, 3) == 100 && weight_of(0, 4) == 100, "the plan waits for a dead node");
    (void)kvi_ring_members(n->m[0].node->cluster.ring, &members);
    cr_assert_eq(members, 5, "a node that cannot return is still a member");
    end();
}
