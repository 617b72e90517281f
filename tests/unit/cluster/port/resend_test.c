/*
 * When a request to a member is sent again: after the round trip, and not while it is in transit.
 */
#include "cluster/port/resend.h"

#include <criterion/criterion.h>

enum { SELF = 1, NEAR, FAR, ROUND_TRIP = 300, ID = 77 };

static const kvi_backoff BACKOFF = {.first_ns = 10, .max_ns = 40};
static uint64_t id_in_transit;
static kvi_cluster cluster;

static uint64_t round_trip_ns(void *user, uint64_t node)
{
    (void)user;
    return node == FAR ? ROUND_TRIP : 0;
}

static bool in_transit(void *user, uint64_t node, uint64_t id)
{
    (void)user;
    return node != NEAR && id == id_in_transit;
}

static void set_up(void)
{
    id_in_transit = 0;
    cluster = (kvi_cluster){
        .self = SELF, .now_ns = 1000, .round_trip_ns = round_trip_ns, .in_transit = in_transit};
}

Test(resend, pause_begins_after_the_round_trip, .init = set_up)
{
    kvi_retry near = {0}, far = {0};

    kvi_retry_sent(&near, BACKOFF, &cluster, NEAR);
    kvi_retry_sent(&far, BACKOFF, &cluster, FAR);
    cluster.now_ns += 10;
    cr_assert(kvi_retry_is_overdue(&near, &cluster, NEAR, ID));
    cluster.now_ns += ROUND_TRIP - 1;
    cr_assert_not(kvi_retry_is_overdue(&far, &cluster, FAR, ID));
    cluster.now_ns++;
    cr_assert(kvi_retry_is_overdue(&far, &cluster, FAR, ID));
    kvi_retry_sent(&far, BACKOFF, &cluster, FAR);
    cr_assert_eq(far.due_ns, cluster.now_ns + ROUND_TRIP + 20); /* the round trip is not doubled */
}

Test(resend, request_in_transit_is_never_overdue, .init = set_up)
{
    kvi_retry r = {0};

    kvi_retry_sent(&r, BACKOFF, &cluster, FAR);
    id_in_transit = ID;
    for (unsigned i = 0; i < 5; i++) {
        cluster.now_ns = r.due_ns;
        cr_assert_not(kvi_retry_is_overdue(&r, &cluster, FAR, ID));
        cr_assert_eq(r.due_ns, cluster.now_ns + ROUND_TRIP + 10);
    }
    cr_assert_eq(r.tries, 1);
    id_in_transit = ID + 1;
    cluster.now_ns = r.due_ns;
    cr_assert(kvi_retry_is_overdue(&r, &cluster, FAR, ID));
}

static bool queued(void *user, uint64_t node, uint64_t sent_ns)
{
    (void)user;
    (void)node;
    return sent_ns == 1000 && cluster.now_ns < KVI_SECOND_NS;
}

Test(resend, request_in_a_queue_is_not_overdue_but_may_go_elsewhere, .init = set_up)
{
    kvi_retry r = {0};

    cluster.queued = queued;
    kvi_retry_sent(&r, BACKOFF, &cluster, FAR);
    cr_assert_not(kvi_retry_awaits_transit(&r, &cluster, FAR, ID));
    do
        cluster.now_ns = r.due_ns;
    while (!kvi_retry_is_overdue(&r, &cluster, FAR, ID));
    cr_assert_geq(cluster.now_ns, KVI_SECOND_NS);
    cr_assert_eq(r.tries, 1);
}

Test(resend, request_to_several_members_waits_for_each_round_trip, .init = set_up)
{
    kvi_retry r = {0};

    cr_assert_not(kvi_retry_awaits_answer(&r, &cluster, FAR, ID), "nothing was sent");
    kvi_retry_tried(&r, BACKOFF, cluster.now_ns);
    cluster.now_ns = r.due_ns;
    cr_assert_not(kvi_retry_awaits_answer(&r, &cluster, NEAR, ID));
    cr_assert(kvi_retry_awaits_answer(&r, &cluster, FAR, ID));
    cr_assert_eq(r.due_ns, cluster.now_ns + ROUND_TRIP);
    cluster.now_ns = r.due_ns;
    cr_assert_not(kvi_retry_awaits_answer(&r, &cluster, FAR, ID));
}

Test(resend, request_to_this_node_is_never_in_transit, .init = set_up)
{
    kvi_retry r = {0};

    id_in_transit = ID;
    cr_assert(kvi_retry_is_overdue(&r, &cluster, SELF, ID));
}
