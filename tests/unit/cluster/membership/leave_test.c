/* lib/cluster/membership/leave.c: a node that leaves or is removed learns of it, and stops
 * serving. */
#include "unit/cluster/membership/plans.h"

static int leave(unsigned i)
{
    const kvi_wire_step self = removal(i, false);
    planning p;

    step_of(&p, &self);
    p.ask.plan.what = KVI_WIRE_PLAN_BEGIN;
    ask_begin(&p, i, KVI_PLAN_REQUEST_LEAVE, 20000);
    return wait_for(&p);
}

static void refused(kvi_request *q)
{
    q->user = NULL;
}

/* Each node can leave, including the voter that drives or decides the plan. */
Test(membership_leave, leaving_member_is_removed_when_its_data_has_moved)
{
    for (unsigned i = 0; i < 3; i++) {
        kvi_request q = {.call = KVI_REQUEST_GET, .done = refused, .user = &q};

        begin(3);
        OK(leave(i));
        run(1000);
        for (unsigned k = 0; k < 3; k++)
            if (k != i)
                cr_assert(!has(k, i) && phase(n->m[k].node->cluster.ring) == 0);
        kvi_node_begin(n->m[i].node, &q);
        cr_assert(q.user == NULL && q.err == KV_EUNAVAILABLE);
        cr_assert(strstr(q.detail, "was removed from the cluster"), "%s", q.detail);
        crash(i);
        open_node(i);
        cr_assert(kvi_local_is_out(&n->m[i].node->local), "it stays so");
        run(1000);
        end();
    }
}

/* Nodes leave until one is left, which cannot leave. */
Test(membership_leave, the_last_one_stays)
{
    begin(3);
    OK(leave(0));
    OK(leave(1));
    cr_assert_eq(leave(2), KV_EINVAL);
    cr_assert_not(kvi_local_is_out(&n->m[2].node->local));
    end();
}

/* The node is cut off while it is removed. When it can send again, the other nodes tell it. */
Test(membership_leave, member_removed_while_offline_is_notified_later)
{
    kvi_wire_step gone;
    planning p;

    begin_four();
    for (unsigned i = 0; i < 3; i++)
        n->net.cuts[i * 4 + 3] = n->net.cuts[3 * 4 + i] = true;
    run(5000);
    gone = removal(3, true);
    plan(&p, 0, &gone);
    OK(wait_for(&p));
    run(3000);
    cr_assert_not(has(0, 3));
    cr_assert_not(kvi_local_is_out(&n->m[3].node->local));
    memset(n->net.cuts, 0, sizeof *n->net.cuts * 16);
    run(20000);
    cr_assert(kvi_local_is_out(&n->m[3].node->local));
    end();
}

/* A farewell tells a node that it was removed, and names the session that is meant. Another node at
 * that address must ignore it. */
Test(membership_leave, a_farewell_is_for_one_session)
{
    uint64_t session_id;
    asking a;

    begin(3);
    session_id = n->m[2].identity.session_id;
    for (unsigned i = 0; i < 2; i++)
        n->net.cuts[i * 3 + 2] = true;
    nodes_ask(n, 0, &a, "space", NULL);
    run(500);
    cr_assert_gt(nodes_epoch(n, 0), nodes_epoch(n, 2));
    memset(n->net.cuts, 0, sizeof *n->net.cuts * 9);
    kvi_leave_notify(&n->m[0].node->membership, n->m[2].identity.node_id, "m2", session_id + 1);
    run(1);
    cr_assert_not(kvi_local_is_out(&n->m[2].node->local));
    kvi_leave_notify(&n->m[0].node->membership, n->m[2].identity.node_id, "m2", session_id);
    run(1);
    cr_assert(kvi_local_is_out(&n->m[2].node->local), "it is one, if it is meant");
    end();
}
