/*
 * Writes of a key whose first two primaries run 0.5.0 (coordinator/upgrade/forward.c). Messages to
 * these nodes are lost, and the tests answer in their place.
 */
#include <criterion/criterion.h>

#include "support/check.h"
#include "support/cluster.h"

#define FORWARD_TEST(name) Test(upgrade_forward, name, .init = begin, .fini = end)

static kvt_cluster *cl;
static unsigned nodes[16]; /* the three primaries, and then the origin */
static cl_request q;

static bool has(void *user, uint64_t node, uint64_t features)
{
    (void)user;
    return !(features & KVI_FEATURE_AFTER_0_5) || (node != nodes[0] + 1 && node != nodes[1] + 1);
}

static void begin(void)
{
    cl = kvt_cluster_new(1, 4, 3, NULL);
    cl->delay_max_ns = 10000;
    cl_preflist(cl, "key", 3, nodes);
    cl->nodes[nodes[3]].fx.cluster.has = has;
    cl->cut[nodes[3]][nodes[0]] = cl->cut[nodes[3]][nodes[1]] = true;
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    kvt_cluster_begin(cl, nodes[3], &q);
}

static void end(void)
{
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* Requires that the next FORWARD goes to this primary. Returns its sequence number. */
static uint64_t forwarded_to(unsigned primary)
{
    const cl_parcel *p = cl_run_until_sent(cl, KVI_WIRE_FORWARD);
    uint64_t seq = p->sent.m.u.forward.seq;

    cr_assert_eq(p->to, nodes[primary]);
    cr_assert(kvi_slice_eq(p->sent.m.u.forward.value, q.r.value));
    kvt_cluster_run_ns(cl, 10 * KVI_MS_NS);
    return seq;
}

static void answer(unsigned primary, uint64_t seq, int err)
{
    const kvi_cluster *from = &cl->nodes[nodes[primary]].fx.cluster;
    kvi_wire_message m = {.kind = KVI_WIRE_FORWARD_ANSWER};

    m.u.forward_answer = (kvi_wire_forward_answer){
        .seq = seq, .err = err, .definitive = err && err != KV_EUNCERTAIN, .acks = err ? 0 : 2};
    kvi_coordinator_receive(cl->nodes[nodes[3]].c, from->self, from->session_id, &m);
    cl_post(cl, nodes[3]);
}

/* Requires this result, and that no other node has got the write. */
static void ends_with(int err)
{
    cr_assert_eq(cl_await(cl, &q), err, "%s", q.r.detail);
    kvt_cluster_run_ns(cl, KVI_MINUTE_NS);
    cr_assert_eq(cl_holders(cl, q.r.space, q.r.key, "value"), 0);
}

FORWARD_TEST(a_write_is_repeated_to_the_first_old_primary_until_it_answers)
{
    uint64_t seq = forwarded_to(0);

    cr_assert_eq(forwarded_to(0), seq);
    answer(1, seq, KV_EINVAL);
    answer(0, seq + 1, KV_EINVAL);
    answer(0, seq, KV_OK);
    ends_with(KV_OK);
    cr_assert_eq(q.r.acks, 2);
}

FORWARD_TEST(a_refusal_leads_to_the_next_node_and_at_last_to_the_origin)
{
    answer(0, forwarded_to(0), KV_EUNAVAILABLE);
    answer(1, forwarded_to(1), KV_EIO);
    OK(cl_await(cl, &q));
    cr_assert_eq(cl_holders(cl, q.r.space, q.r.key, "value"), 2);
}

FORWARD_TEST(a_refusal_that_any_node_would_give_is_the_result)
{
    answer(0, forwarded_to(0), KV_ESIBLINGS);
    ends_with(KV_ESIBLINGS);
}

FORWARD_TEST(an_uncertain_write_goes_to_no_other_node)
{
    answer(0, forwarded_to(0), KV_EUNCERTAIN);
    ends_with(KV_EUNCERTAIN);
}

FORWARD_TEST(a_restart_of_the_primary_makes_the_write_uncertain_at_once)
{
    (void)forwarded_to(0);
    kvt_cluster_crash(cl, nodes[0]);
    kvt_cluster_reopen(cl, nodes[0]);
    cl->cut[nodes[3]][nodes[0]] = false;
    kvt_cluster_notice(cl, nodes[3]);
    kvt_cluster_run_ns(cl, KVI_MS_NS);
    cr_assert_eq(q.dones, 1);
    ends_with(KV_EUNCERTAIN);
}

FORWARD_TEST(a_silent_primary_makes_the_write_uncertain)
{
    ends_with(KV_EUNCERTAIN);
}
