/* lib/cluster/membership/plans.c: the requests for plans, and which of them the voters refuse. */
#include "unit/cluster/membership/plans.h"

Test(membership_plans, one_at_a_time_and_of_this_epoch)
{
    kvi_wire_step more, less;
    planning p, q;

    begin_four();
    more = weight(0, 200);
    less = weight(1, 50);
    moving.stuck = true;
    plan(&p, 0, &more);
    plan(&q, 1, &less);
    cr_assert_neq(wait_for(&p) == KV_OK, wait_for(&q) == KV_OK);
    plan(&p, 2, &more);
    cr_assert_eq(wait_for(&p), KV_EBUSY);
    OK(abort_plan(0));
    step_of(&p, &more);
    p.ask.plan.what = KVI_WIRE_PLAN_BEGIN;
    p.ask.plan.plan = 77;
    p.ask.plan.epoch = nodes_epoch(n, 0) - 1;
    ask_begin(&p, 0, KVI_PLAN_REQUEST_CHANGE, 2000);
    cr_assert_eq(wait_for(&p), KV_ECONFLICT);
    end();
}

/* The abort races with the turn of the plan. Either may win, but all nodes must agree, and the
 * requester must get the true result. */
Test(membership_plans, an_abort_comes_in_time_or_not)
{
    unsigned aborted = 0, late = 0;

    for (unsigned ms = 0; ms < 200; ms += 10) {
        kvi_wire_step more;
        planning p;
        int err;

        begin_four();
        more = weight(0, 200);
        plan(&p, 0, &more);
        OK(wait_for(&p));
        run(ms);
        err = abort_plan((driver() + 1) % 4);
        cr_assert(err == KV_OK || err == KV_EBUSY, "%d: %s", err, kvi_error_detail());
        run(3000);
        for (unsigned i = 0; i < 4; i++) {
            cr_assert_eq(phase(n->m[i].node->cluster.ring), 0);
            cr_assert_eq(weight_of(i, 0), err ? 200 : 100, "after %u ms, node %u", ms, i);
        }
        aborted += !err;
        late += err != KV_OK;
        end();
    }
    cr_assert(aborted > 0 && late > 0, "%u %u", aborted, late);
}

Test(membership_plans, node_that_cannot_move_data_refuses_a_plan)
{
    kvi_wire_step more;
    planning p;

    begin_four();
    for (unsigned i = 0; i < 4; i++)
        n->m[i].node->decisions.mover = NULL;
    more = weight(0, 200);
    plan(&p, 0, &more);
    cr_assert_eq(wait_for(&p), KV_ENOTSUP, "%d: %s", p.ask.err, p.ask.detail);
    end();
}

/* Like requests of clients, a request to change the ring fails at once if it cannot succeed. */
Test(membership_plans, without_a_majority_the_answer_comes_at_once)
{
    kvi_wire_step more;
    planning p;
    asking a;
    uint64_t asked_ns;

    begin_four();
    for (unsigned i = 1; i < 4; i++)
        crash(i);
    for (unsigned i = 1; i < 4; i++)
        for (unsigned s = 0;
             s < 120 && !kvi_node_dead_member(n->m[0].node, n->m[i].identity.node_id); s++)
            run(1000);
    asked_ns = n->m[0].node->cluster.now_ns;
    more = weight(0, 200);
    plan(&p, 0, &more);
    cr_assert_eq(wait_for(&p), KV_EUNAVAILABLE);
    cr_assert(strstr(p.ask.detail, "of 4 are dead") || strstr(p.ask.detail, "of 3 are dead"), "%s",
              p.ask.detail);
    nodes_ask(n, 0, &a, "new", NULL);
    run(1);
    cr_assert_eq(a.ended, 1);
    cr_assert_eq(a.ask.err, KV_EUNAVAILABLE);
    cr_assert(n->m[0].node->cluster.now_ns - asked_ns < 100 * MS, "it took %llu ms",
              (unsigned long long)((n->m[0].node->cluster.now_ns - asked_ns) / MS));
    end();
}

/* The answer says that the lost node is noted, so the note must be durable before. */
Test(membership_plans, a_lost_node_is_noted_before_the_answer)
{
    kvi_wire_step step;
    planning p;

    begin_four();
    for (unsigned i = 1; i < 4; i++)
        crash(i);
    for (unsigned i = 1; i < 4; i++)
        for (unsigned s = 0;
             s < 120 && !kvi_node_dead_member(n->m[0].node, n->m[i].identity.node_id); s++)
            run(1000);
    step = removal(1, true);
    step_of(&p, &step);
    p.ask.plan.what = KVI_WIRE_PLAN_LOSE;
    ask_begin(&p, 0, KVI_PLAN_REQUEST_CHANGE, 2000);
    cr_assert_not(p.ended, "it was answered before it was written");
    cr_assert_eq(wait_for(&p), KV_EUNAVAILABLE);
    cr_assert(strstr(p.ask.detail, "has recorded the declaration"), "%s", p.ask.detail);
    cr_assert_eq(n->m[0].node->membership.lost.written, 1);
    end();
}
