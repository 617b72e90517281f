/*
 * The search for orphaned data while a member is away or fails. Whole changes of the ring:
 * incoming_test.c.
 */
#include "cluster/rebalance/orphans.h"

#include <criterion/criterion.h>

#include "unit/cluster/rebalance/plant.h"

Test(rebalance_orphans, waiting_for_a_member_costs_no_scans)
{
    unsigned donor = 0, away;
    uint64_t read_ns;
    kvt_change c;

    kvt_change_begin(&c, 5, 4, 2);
    while (kvt_change_owns(&c, KVT_AFTER, "key1", donor))
        donor++;
    away = (donor + 1) % 4;
    plant(&c, "key1", 1u << donor);
    kvt_cluster_crash(c.cl, away);
    kvt_cluster_notice(c.cl, donor);
    for (unsigned i = 0; i < 4; i++)
        if (i != away)
            kvt_change_adopt(&c, i, KVT_AFTER);
    kvt_cluster_run_ns(c.cl, 5 * SECOND);
    read_ns = c.cl->nodes[donor].r->orphans.read_began_ns;
    kvt_cluster_run_ns(c.cl, 20 * SECOND);
    cr_assert(has_key(&c, donor, "key1"));
    cr_assert_eq(c.cl->nodes[donor].r->orphans.read_began_ns, read_ns, "the scan has begun again");
    kvt_change_end(&c);
}

/* A node's scans for orphaned data are so slow that it would pause for many periods. It gets a key
 * of other nodes, either in that pause or just before the scan ends. */
static void expect_late_data_moves(bool during_scan)
{
    unsigned donor = 0;
    kvi_orphans *s;
    kvt_change c;

    kvt_change_begin(&c, 5, 4, 2);
    while (kvt_change_owns(&c, KVT_AFTER, "key1", donor))
        donor++;
    s = &c.cl->nodes[donor].r->orphans;
    kvt_change_adopt_all(&c, KVT_AFTER);
    kvt_cluster_run_ns(c.cl, KVI_ORPHANS_PERIOD_NS / 2);
    cr_assert_eq(s->state, KVI_ORPHANS_PAUSED);
    s->state = KVI_ORPHANS_SCANNING; /* at the end of the last keyspace */
    s->spent_ns = s->spent_before_ns = KVI_ORPHANS_PERIOD_NS;
    if (during_scan)
        plant(&c, "key1", 1u << donor);
    s->resume_ns = 0;
    kvi_timers_invalidate(s->replica->cluster);
    kvt_cluster_run_ns(c.cl, SECOND);
    cr_assert_eq(s->state, KVI_ORPHANS_PAUSED);
    if (!during_scan)
        plant(&c, "key1", 1u << donor);
    cr_assert(has_key(&c, donor, "key1"));
    kvt_cluster_run_ns(c.cl, 2 * KVI_ORPHANS_PERIOD_NS);
    cr_assert(!has_key(&c, donor, "key1"));
    kvt_change_end(&c);
}

Test(rebalance_orphans, late_data_does_not_wait_for_the_long_pause_of_a_slow_disk)
{
    expect_late_data_moves(false);
}

Test(rebalance_orphans, data_that_a_slow_scan_has_missed_does_not_wait_for_its_long_pause)
{
    expect_late_data_moves(true);
}

/* An owner fails to store the only copy of a key. err decides whether the exchange goes on. */
static void expect_refused_data_stays(int err)
{
    unsigned donor = 0, owner = 0;
    kvt_change c;

    kvt_change_begin(&c, 5, 4, 2);
    while (kvt_change_owns(&c, KVT_AFTER, "key1", donor))
        donor++;
    while (!kvt_change_owns(&c, KVT_AFTER, "key1", owner))
        owner++;
    kvt_change_adopt_all(&c, KVT_AFTER);
    plant(&c, "key1", 1u << donor);
    kvt_effects_fail(&c.cl->nodes[owner].fx, KVT_WRITE, 0, SIZE_MAX, err);
    kvt_cluster_run_ns(c.cl, 2 * KVI_ORPHANS_PERIOD_NS);
    cr_assert(has_key(&c, donor, "key1"), "data was deleted that an owner lacks");
    kvt_effects_fail(&c.cl->nodes[owner].fx, KVT_WRITE, 0, 0, KV_OK);
    kvt_cluster_run_ns(c.cl, 2 * KVI_ORPHANS_PERIOD_NS);
    cr_assert(!has_key(&c, donor, "key1") && has_key(&c, owner, "key1"));
    kvt_change_end(&c);
}

Test(rebalance_orphans, data_stays_that_an_owner_has_refused)
{
    expect_refused_data_stays(KV_ENOMEM);
    expect_refused_data_stays(KV_ENOSPC);
}

/* The owner has written its copy, so a comparison finds no difference. */
Test(rebalance_orphans, copy_with_a_hint_stays_while_its_owner_cannot_sync)
{
    kvt_cluster *cl = kvt_cluster_new(1, 4, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX];
    cl_request q;

    cl->compares = true;
    cl_preflist(cl, "key", 3, nodes);
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_SYNC, 0, SIZE_MAX, KV_EIO);
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    q.r.w = KV_ALL;
    OK(kvt_cluster_call(cl, nodes[1], &q));
    cl_isolate(cl, nodes[0], true); /* so that a scan begins in spite of the hint */
    kvt_cluster_run_ns(cl, 2 * KVI_ORPHANS_PERIOD_NS);
    cl_isolate(cl, nodes[0], false);
    kvt_cluster_run_ns(cl, 3 * KVI_ORPHANS_PERIOD_NS);
    cr_assert_eq(cl_holders(cl, 1, q.r.key, "value"), 4);
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_SYNC, 0, 0, KV_OK);
    kvt_cluster_run_ns(cl, 2 * KVI_ORPHANS_PERIOD_NS);
    cr_assert_eq(cl_holders(cl, 1, q.r.key, "value"), 3);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* Lets node 0 refuse one of this many reads, for a minute at most. Returns whether the leaving node
 * has sent all its data by then. */
static bool leaves_although_refused(kvt_change *c, size_t one_in)
{
    kvt_effects *fx = &c->cl->nodes[0].fx;

    kvt_change_adopt_all(c, KVT_BEGUN);
    kvt_change_adopt_all(c, KVT_TURNED); /* no exchange brings the node new versions any more */
    for (unsigned ms = 0; ms < 60000; ms++) {
        if (kvi_orphans_all_sent(&c->cl->nodes[c->newcomer].r->orphans))
            return true;
        if (fx->fail_times == 0)
            kvt_effects_fail(fx, KVT_READ, one_in - 1, one_in > 1 ? 1 : SIZE_MAX, KV_EBUSY);
        kvt_cluster_run_ns(c->cl, KVI_MS_NS);
    }
    return false;
}

/* An old version differs from the owner's however often it is sent. So a pass over all of them
 * would meet a refusal each time. */
Test(rebalance_orphans, a_leaving_node_repeats_only_what_was_refused)
{
    const kvi_sibling newer = {.dot = {{77, 1}, 2}, .value = {"newer", 5}};
    kvt_change c;

    kvt_change_begin_leave(&c, 1, 3, 3);
    for (unsigned i = 0; i < 100; i++) {
        char key[16];

        snprintf(key, sizeof key, "key%u", i);
        plant(&c, key, 7u);
        plant_sibling(&c, key, 7u & ~(1u << c.newcomer), &newer, 0);
    }
    cr_assert(leaves_although_refused(&c, 30), "the node does not get to leave");
    kvt_change_end(&c);
}

Test(rebalance_orphans, a_leaving_node_waits_while_an_owner_refuses_its_only_copy)
{
    kvt_change c;

    kvt_change_begin_leave(&c, 1, 3, 3);
    plant(&c, "key1", 1u << c.newcomer);
    for (unsigned i = 0; i < 20; i++) {
        char key[16];

        snprintf(key, sizeof key, "everywhere%u", i);
        plant(&c, key, 7u);
    }
    cr_assert(!leaves_although_refused(&c, 1), "the node leaves with data that an owner lacks");
    kvt_effects_fail(&c.cl->nodes[0].fx, KVT_READ, 0, 0, KV_OK);
    kvt_cluster_run_ns(c.cl, 5 * SECOND);
    cr_assert(kvi_orphans_all_sent(&c.cl->nodes[c.newcomer].r->orphans) && has_key(&c, 0, "key1"));
    kvt_change_end(&c);
}
