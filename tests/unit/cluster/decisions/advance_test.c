/*
 * lib/cluster/decisions/advance.c: the stages of a plan, the members that hold it up, and how it
 * continues after a member was lost.
 */
#include "cluster/ring/spare.h"
#include "unit/cluster/membership/plans.h"

/* --- joining ---------------------------------------------------------------------------------- */

Test(decisions_advance, a_newcomer_gets_its_share_by_itself)
{
    begin(4);
    open_node(3);
    run(5000);
    for (unsigned i = 0; i < 4; i++) {
        cr_assert_eq(weight_of(i, 3), 100, "node %u", i);
        cr_assert_null(kvi_ring_target(n->m[i].node->cluster.ring));
        cr_assert(moving.now[i]);
    }
    end();
}

/* No message reaches the joining node. It does not become a member, so the cluster does not wait
 * for it. */
Test(decisions_advance, node_that_receives_nothing_is_not_admitted)
{
    uint64_t epoch;

    begin(4);
    epoch = nodes_epoch(n, 0);
    for (unsigned i = 0; i < 3; i++)
        n->net.cuts[i * 4 + 3] = true;
    open_node(3);
    run(3000);
    cr_assert_eq(nodes_epoch(n, 0), epoch);
    memset(n->net.cuts, 0, sizeof *n->net.cuts * 16);
    run(10000);
    cr_assert_eq(weight_of(0, 3), 100);
    end();
}

Test(decisions_advance, a_newcomer_that_dies_is_removed)
{
    kvi_wire_step gone;
    planning p;

    begin(4);
    moving.stuck = true;
    open_node(3);
    while (!kvi_ring_target(n->m[0].node->cluster.ring))
        run(1);
    crash(3);
    run(5000);
    cr_assert_not_null(kvi_ring_target(n->m[0].node->cluster.ring), "it is waited for");
    moving.stuck = false;
    run(3000);
    cr_assert_not(kvi_ring_is_turned(n->m[0].node->cluster.ring));
    OK(abort_plan(1));
    run(3000);
    cr_assert_null(kvi_ring_target(n->m[0].node->cluster.ring), "it does not begin anew");
    gone = removal(3, true);
    plan(&p, 2, &gone);
    OK(wait_for(&p));
    run(1000);
    for (unsigned i = 0; i < 3; i++)
        cr_assert_not(has(i, 3));
    end();
}

/* --- members that hold up a plan -------------------------------------------------------------- */

Test(decisions_advance, offline_member_blocks_the_plan_and_is_named)
{
    kvi_wire_step more;
    kvi_plan_state state;
    planning p;

    begin_four();
    more = weight(0, 200);
    crash(2);
    run(5000);
    plan(&p, 0, &more);
    cr_assert_eq(wait_for(&p), KV_EUNAVAILABLE);
    cr_assert(strstr(p.ask.detail, "at m2 cannot be reached"), "%s", p.ask.detail);
    open_node(2);
    run(5000);
    moving.stuck = true;
    plan(&p, 0, &more);
    OK(wait_for(&p));
    run(2000);
    step_of(&p, NULL);
    ask_begin(&p, 1, KVI_PLAN_REQUEST_PROGRESS, 2000);
    OK(wait_for(&p));
    kvi_node_plan_state(n->m[1].node, &state);
    cr_assert_eq(state.blockers, 4);
    cr_assert(state.bytes == 4000 && state.bytes_done == 1600);
    cr_assert(strstr(state.why, "4 of 10 partitions"), "%s", state.why);
    moving.stuck = false;
    run(2000);
    cr_assert_eq(weight_of(2, 0), 200);
    step_of(&p, NULL);
    ask_begin(&p, 1, KVI_PLAN_REQUEST_PROGRESS, 2000);
    OK(wait_for(&p));
    kvi_node_plan_state(n->m[1].node, &state);
    cr_assert_eq(state.blockers, 0, "%s", state.why);
    end();
}

/* Returns a member that is not a voter. Such a member is never the first to learn of a new
 * stage. */
static unsigned bystander(void)
{
    unsigned i = 0;

    while (kvi_ring_is_voter(n->m[0].node->cluster.ring, n->m[i].identity.node_id))
        i++;
    return i;
}

static void reach(unsigned stage)
{
    for (;;) {
        for (unsigned i = 0; i < n->count; i++)
            if (n->m[i].node && phase(n->m[i].node->cluster.ring) >= stage)
                return;
        run(1);
    }
}

static bool has_id(const void *id, const kvi_ring_member *member)
{
    return member->node_id == *(const uint64_t *)id;
}

/* A member goes down for good, once in each stage. The plan continues when that member is declared
 * lost, unless it has yet to move keys to it. */
Test(decisions_advance, lost_member_is_not_waited_for)
{
    for (unsigned stage = 1; stage <= 2; stage++) {
        unsigned dead, other;
        bool aborts;
        kvi_wire_step more;
        planning p;

        begin_four();
        dead = bystander();
        other = (dead + 1) % 4;
        more = weight(other, 200);
        plan(&p, other, &more);
        reach(stage);
        crash(dead);
        OK(wait_for(&p));
        run(8000);
        cr_assert_eq(phase(n->m[other].node->cluster.ring), stage);
        aborts = stage == 1 && kvi_ring_find_gainer(n->m[other].node->cluster.ring, has_id,
                                                    &n->m[dead].identity.node_id) != 0;
        OK(lose(other, dead));
        run(5000);
        cr_assert_eq(phase(n->m[other].node->cluster.ring), 0);
        cr_assert_eq(weight_of(other, other), aborts ? 100 : 200);
        cr_assert_eq(kvi_node_member_state(n->m[other].node, n->m[dead].identity.node_id),
                     KV_MEMBER_LOST);
        open_node(dead); /* it was not lost, but cannot return any more */
        run(5000);
        cr_assert(kvi_local_is_out(&n->m[dead].node->local));
        cr_assert_not(kvi_node_can_reach(n->m[other].node, n->m[dead].identity.node_id));
        end();
    }
}

Test(decisions_advance, a_dead_node_is_replaced)
{
    kvi_wire_step step;
    planning p;

    begin(4);
    crash(1);
    open_node(3);
    run(8000);
    cr_assert(has(0, 3));
    cr_assert_eq(weight_of(0, 3), 0, "its weight waits until all are there");
    step = removal(1, true);
    step.what = KVI_RING_STEP_REPLACE;
    step.newcomer = n->m[3].identity.node_id;
    plan(&p, 2, &step);
    OK(wait_for(&p));
    run(3000);
    for (unsigned i = 0; i < 4; i++)
        if (i != 1)
            cr_assert(!has(i, 1) && weight_of(i, 3) == 100, "node %u", i);
    end();
}

/* --- voters that drive a plan ----------------------------------------------------------------- */

/* The voter that drives the plan goes down, once in each stage. Another voter continues, and the
 * plan ends when the first one is back. */
Test(decisions_advance, any_voter_goes_on)
{
    for (unsigned stage = 1; stage <= 2; stage++) {
        kvi_wire_step more;
        unsigned first;
        planning p;

        begin_four();
        first = driver();
        more = weight(0, 200);
        plan(&p, 0, &more);
        OK(wait_for(&p));
        while (phase(n->m[(first + 1) % 4].node->cluster.ring) < stage)
            run(1);
        crash(first);
        run(3000);
        open_node(first);
        run(15000);
        for (unsigned i = 0; i < 4; i++)
            cr_assert(phase(n->m[i].node->cluster.ring) == 0 && weight_of(i, 0) == 200, "node %u",
                      i);
        end();
    }
}

/* The voters decide on an abort, but only its proposer learns that, and its full disk refuses the
 * sync of the document. So no member sends that document again when the disk has space. */
Test(decisions_advance, unwritten_document_blocks_no_plan_when_the_disk_works_again)
{
    const kvi_sim_fs_faults full = {
        .error = KV_ENOSPC, .copies_on_write = true, .error_ppm[KVI_SIM_CALL_SYNC] = 1000000};
    const kvi_decisions *d;
    kvi_wire_step more;
    unsigned voter;
    planning p;

    begin_four();
    voter = driver();
    d = &n->m[voter].node->decisions;
    more = weight(0, 200);
    moving.stuck = true;
    plan(&p, 0, &more);
    OK(wait_for(&p));
    run(2000);
    step_of(&p, NULL);
    p.ask.plan.what = KVI_WIRE_PLAN_ABORT;
    p.ask.plan.plan = kvi_ring_plan_id(d->cluster->ring);
    ask_begin(&p, voter, KVI_PLAN_REQUEST_CHANGE, 2000);
    for (unsigned ms = 0; !kvi_propose_is_busy(d) || !d->proposal.sent || d->votes_unsynced; ms++) {
        cr_assert_lt(ms, 2000, "the abort is not proposed");
        run(1);
    }
    kvi_sim_fs_set_faults(n->m[voter].env.fs, &full);
    run(5);
    cr_assert_eq(d->adopt_err, KV_EIO);
    for (unsigned i = 0; i < 4; i++)
        n->net.cuts[voter * 4 + i] = true;
    cr_assert_neq(wait_for(&p), KV_OK);
    run(8000);
    memset(n->net.cuts, 0, sizeof *n->net.cuts * 16);
    kvi_sim_fs_set_faults(n->m[voter].env.fs, NULL);
    moving.stuck = false;
    run(20000);
    for (unsigned i = 0; i < 4; i++)
        cr_assert(phase(n->m[i].node->cluster.ring) == 0 && weight_of(i, 0) == 100, "node %u", i);
    end();
}
