/*
 * The marks of nodes that are in trouble (jobs/peer.h): what sets them, and what ends them.
 */
#include "cluster/jobs/peer.h"

#include <criterion/criterion.h>

#include "cluster/coordinator/impl.h"
#include "support/cluster.h"

#define PEER_TEST(name) Test(jobs_peer, name, .init = begin, .fini = end)

enum { PEER = 2 };

static kvt_cluster *cl;
static kvi_jobs *jobs;

static void begin(void)
{
    cl = kvt_cluster_new(1, 3, 3, NULL);
    jobs = &cl->nodes[0].c->jobs;
}

static void end(void)
{
    kvt_cluster_free(cl);
}

static unsigned marks(void)
{
    return kvi_jobs_peer_marks(jobs, PEER);
}

/* Delivers an answer whose request has ended. Returns the marks after it. */
static unsigned hear(kvi_wire_message m)
{
    kvi_coordinator_receive(cl->nodes[0].c, PEER, &m);
    return marks();
}

static unsigned hear_prepared(uint64_t counter, int refusal, bool behind)
{
    return hear((kvi_wire_message){
        .kind = KVI_WIRE_PREPARED,
        .u.prepared = {.counter = counter, .refusal = refusal, .behind = behind}});
}

static unsigned hear_ack(int err)
{
    return hear((kvi_wire_message){.kind = KVI_WIRE_APPLY_ACK, .u.apply_ack.err = err});
}

PEER_TEST(an_answer_ends_only_the_marks_that_it_refutes)
{
    kvi_jobs_peer_mark(jobs, PEER, KVI_PEER_LATE | KVI_PEER_SILENT);
    kvi_jobs_peer_mark(jobs, PEER, KVI_PEER_STUCK);
    cr_assert_eq(kvi_jobs_peer_marks(jobs, PEER + 1), 0);
    cr_assert_eq(hear_prepared(0, KV_OK, false), KVI_PEER_LATE | KVI_PEER_SILENT | KVI_PEER_STUCK,
                 "a busy node has issued no dot");
    cr_assert_eq(hear((kvi_wire_message){.kind = KVI_WIRE_READ_ANSWER}),
                 KVI_PEER_LATE | KVI_PEER_STUCK);
    cr_assert_eq(hear_prepared(2, KV_OK, false), KVI_PEER_STUCK);
    cr_assert_eq(hear_ack(KV_OK), 0);
    cr_assert_eq(jobs->marked, 0);
}

PEER_TEST(a_full_node_stays_marked_although_it_takes_deletes)
{
    cr_assert_eq(hear_prepared(2, KV_ENOSPC, true), KVI_PEER_FULL);
    cr_assert_eq(hear_prepared(2, KV_OK, true), KVI_PEER_FULL);
    cr_assert_eq(hear_ack(KV_OK), KVI_PEER_FULL);
    cr_assert_eq(hear_prepared(2, KV_OK, false), 0);
}

PEER_TEST(a_bad_disk_marks_a_node_but_load_does_not)
{
    cr_assert_eq(hear_ack(KV_EBUSY), 0);
    cr_assert_eq(hear_ack(KV_EIO), KVI_PEER_REFUSES);
    cr_assert_eq(hear_ack(KV_OK), 0);
    cr_assert_eq(hear_prepared(2, KV_EUNAVAILABLE, true), KVI_PEER_REFUSES);
    cr_assert_eq(hear_prepared(2, KV_OK, true), 0);
}

PEER_TEST(marks_end_when_the_node_restarts)
{
    kvi_jobs_peer_mark(jobs, PEER, KVI_PEER_SILENT);
    kvt_cluster_crash(cl, PEER - 1);
    kvt_cluster_reopen(cl, PEER - 1);
    kvt_cluster_notice(cl, 0);
    cr_assert_eq(marks(), 0);
    cr_assert_eq(jobs->marked, 0);
}

PEER_TEST(marks_end_when_this_node_returns)
{
    kvi_jobs_peer_mark(jobs, PEER, KVI_PEER_SILENT);
    cl->nodes[0].fx.cluster.returned_ns = cl->now_ns;
    cr_assert_eq(marks(), 0);
}

PEER_TEST(marks_expire_only_if_the_node_is_reachable_and_not_asked)
{
    kvi_jobs_peer_mark(jobs, PEER, KVI_PEER_STUCK);
    for (unsigned i = 0; i < 10; i++) {
        kvt_cluster_run_ns(cl, KVI_SECOND_NS);
        kvi_jobs_peer_probed(jobs, PEER);
    }
    cr_assert_eq(marks(), KVI_PEER_STUCK);
    cl_isolate(cl, PEER - 1, true);
    kvt_cluster_run_ns(cl, 10 * KVI_SECOND_NS);
    cr_assert_eq(marks(), KVI_PEER_STUCK);
    cl_isolate(cl, PEER - 1, false);
    cr_assert_eq(marks(), 0);
}
