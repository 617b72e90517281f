/*
 * Requests while links have long queues. The tests tell the nodes what receipts would show, and
 * drop the messages that a queue would delay.
 */
#include <criterion/criterion.h>

#include "cluster/coordinator/impl.h"
#include "cluster/jobs/admission.h"
#include "support/change.h"
#include "support/check.h"

#define OVERLOAD_TEST(name) Test(coordinator_overload, name, .init = begin, .fini = end)

#define MS KVI_MS_NS

static kvt_cluster *cl;
static unsigned nodes[16]; /* of the key, the three primaries first */
static cl_request q;

static void begin(void)
{
    cl = kvt_cluster_new(41, 4, 3, NULL);
    cl->delay_max_ns = 10000;
    cl_preflist(cl, "key", 3, nodes);
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
}

static void end(void)
{
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* Returns how long the request takes at the node. It must succeed. */
static uint64_t time_of_call(unsigned node)
{
    uint64_t begin_ns = cl->now_ns;

    cr_assert_eq(kvt_cluster_call(cl, node, &q), KV_OK, "%s", q.r.detail);
    return cl->now_ns - begin_ns;
}

static bool always(void *user, uint64_t node)
{
    (void)user, (void)node;
    return true;
}

/* Lets a node see long queues, through which all members respond. waiting: requests wait there. */
static void see_queues(kvi_cluster *c, bool waiting)
{
    c->responds = always;
    c->load.queued_until_ns = KVI_NEVER;
    c->load.waiting_until_ns = waiting ? KVI_NEVER : 0;
}

/* --- busy nodes ------------------------------------------------------------------------------- */

OVERLOAD_TEST(get_asks_for_no_second_object_for_half_of_the_time)
{
    unsigned asked;

    (void)time_of_call(nodes[0]);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cl_request_deinit(&q);
    cl_request_init(cl, &q, KVI_REQUEST_GET, "key", NULL);
    q.r.r = 1;
    see_queues(&cl->nodes[nodes[3]].fx.cluster, true);
    for (unsigned i = 0; i < 3; i++)
        cl->cut[nodes[i]][nodes[3]] = true;
    kvt_cluster_begin(cl, nodes[3], &q);
    asked = cl_run_until_sent(cl, KVI_WIRE_READ)->to;
    while (cl_step(cl, q.r.begun_ns + KVI_REQUEST_RESEND_NS - MS))
        for (const cl_parcel *p = cl->parcels; p < cl->parcels + cl->parcel_count; p++)
            cr_assert(p->sent.m.kind != KVI_WIRE_READ || p->to == asked);
    for (unsigned i = 0; i < 3; i++)
        cl->cut[nodes[i]][nodes[3]] = false;
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert(q.dones == 1 && q.r.err == KV_OK);
}

static uint64_t stale_sending_ns(void *user, uint64_t node, size_t bytes)
{
    (void)user, (void)node, (void)bytes;
    return KVI_MINUTE_NS;
}

/* A node drops a long message if it has no space for its fragments. */
OVERLOAD_TEST(dropped_request_is_sent_again_although_the_link_seems_slow)
{
    cl->nodes[nodes[0]].fx.cluster.sending_ns = stale_sending_ns;
    cl->cut[nodes[0]][nodes[1]] = cl->cut[nodes[0]][nodes[2]] = true;
    kvt_cluster_begin(cl, nodes[0], &q);
    kvt_cluster_run_ns(cl, 10 * MS);
    cl->cut[nodes[0]][nodes[1]] = cl->cut[nodes[0]][nodes[2]] = false;
    kvt_cluster_run_ns(cl, 1500 * MS);
    cr_assert(q.dones == 1 && q.r.err == KV_OK, "the request was not sent again");
}

/* --- jammed links ----------------------------------------------------------------------------- */

static uint64_t jammed_rate; /* of the link to the third primary, in bytes a second */

static uint64_t jammed_round_trip_ns(void *user, uint64_t node)
{
    (void)user;
    return node == nodes[2] + 1 ? KVI_SECOND_NS : 0;
}

static uint64_t jammed_link_ns(void *user, uint64_t node, size_t bytes)
{
    (void)user;
    return bytes * KVI_SECOND_NS / (node == nodes[2] + 1 ? jammed_rate : 100000);
}

static void jam_third_primary(uint64_t rate)
{
    kvi_cluster *c = &cl->nodes[nodes[0]].fx.cluster;

    see_queues(c, false);
    c->round_trip_ns = jammed_round_trip_ns;
    c->link_ns = jammed_link_ns;
    jammed_rate = rate;
    cl->cut[nodes[0]][nodes[2]] = true;
}

OVERLOAD_TEST(write_waits_a_while_for_a_jammed_link)
{
    uint64_t took_ns;

    jam_third_primary(100000);
    took_ns = time_of_call(nodes[0]);
    cr_assert(took_ns > 500 * MS && took_ns < 1500 * MS);
}

OVERLOAD_TEST(write_does_not_wait_for_a_narrow_link)
{
    jam_third_primary(10000);
    cr_assert_lt(time_of_call(nodes[0]), 100 * MS);
}

/* --- changes of the ring ---------------------------------------------------------------------- */

Test(coordinator_overload, writes_reach_both_lists_while_the_ring_changes)
{
    char key[16];
    kvt_change c;

    kvt_change_begin(&c, 1, 5, 3);
    for (unsigned i = 0; i < 5; i++)
        see_queues(&c.cl->nodes[i].fx.cluster, true);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    for (unsigned i = 0; i < 20; i++) {
        kvt_change_moving_key(&c, i, key);
        if (!kvt_change_owns(&c, KVT_BEFORE, key, i % 5))
            continue;
        OK(kvt_change_put(&c, i % 5, key, "value", 0, &q));
        cr_assert_geq(kvt_change_count(&c, KVT_BEFORE, key, "value"), 2);
        cr_assert_geq(kvt_change_count(&c, KVT_AFTER, key, "value"), 2);
    }
    kvt_change_end(&c);
}

/* --- waiting ---------------------------------------------------------------------------------- */

/* No request is answered, so the first ones fill the window. */
OVERLOAD_TEST(a_few_gets_pass_the_writes_that_wait)
{
    enum { PUTS = 400, GETS = 100 };
    static cl_request all[PUTS + GETS];
    const kvi_lane *lane = &cl->nodes[nodes[3]].c->jobs.lane;

    for (unsigned i = 0; i < 3; i++)
        cl->cut[nodes[3]][nodes[i]] = true;
    for (unsigned i = 0; i < PUTS + GETS; i++) {
        cl_request_init(cl, &all[i], i < PUTS ? KVI_REQUEST_PUT : KVI_REQUEST_GET, "key", "");
        kvt_cluster_begin(cl, nodes[3], &all[i]);
    }
    cr_assert(all[PUTS].r.place.lane && !all[PUTS - 1].r.place.lane);
    cr_assert_leq(lane->weights[KVI_LANE_GETS], KVI_ADMISSION_FEW_BYTES);
    kvt_cluster_run_ns(cl, 5 * KVI_SECOND_NS);
    for (unsigned i = 0; i < PUTS + GETS; i++)
        cl_request_deinit(&all[i]);
}

/* No answer arrives. That is a sign of a failure only if no link has a queue. */
OVERLOAD_TEST(slow_requests_keep_their_places_while_a_link_has_a_queue)
{
    enum { PUTS = KVI_LANE_START_BYTES / KVI_LANE_REQUEST_BYTES + 8 };
    static cl_request puts[PUTS];

    cl->nodes[nodes[3]].fx.cluster.load.queued_until_ns = cl->now_ns + 800 * MS;
    for (unsigned i = 0; i < 3; i++)
        cl->cut[nodes[3]][nodes[i]] = true;
    for (unsigned i = 0; i < PUTS; i++) {
        cl_request_init(cl, &puts[i], KVI_REQUEST_PUT, "key", "value");
        kvt_cluster_begin(cl, nodes[3], &puts[i]);
    }
    kvt_cluster_run_ns(cl, 780 * MS);
    cr_assert_null(puts[PUTS - 1].r.place.lane, "the lane doubles its load");
    kvt_cluster_run_ns(cl, 80 * MS);
    cr_assert_not_null(puts[PUTS - 1].r.place.lane);
    kvt_cluster_run_ns(cl, 2 * q.r.timeout_ns);
    for (unsigned i = 0; i < PUTS; i++)
        cl_request_deinit(&puts[i]);
}
