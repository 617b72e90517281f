/*
 * The errors of requests that cannot be served, which come at once if too many replicas are dead.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "support/cluster.h"

#define SECOND KVI_SECOND_NS
#define SOON   (SECOND / 20) /* limit for "at once", including a round trip to the coordinator */

static const enum kvi_request_call calls[] = {KVI_REQUEST_GET, KVI_REQUEST_PUT, KVI_REQUEST_DELETE,
                                              KVI_REQUEST_BATCH, KVI_REQUEST_SCAN};

#define CALLS (sizeof calls / sizeof *calls)

static void ask(kvt_cluster *cl, cl_request *q, enum kvi_request_call call, kvi_buf *ops)
{
    cl_request_init(cl, q, call, call == KVI_REQUEST_SCAN ? "" : "key",
                    call == KVI_REQUEST_PUT ? "value" : NULL);
    q->r.timeout_ns = 5 * SECOND;
    if (call == KVI_REQUEST_BATCH) {
        kvi_buf_clear(ops);
        cl_batch_add(ops, &q->r, KVI_WIRE_PUT, 1, "key", "value");
        cl_batch_add(ops, &q->r, KVI_WIRE_DELETE, 1, "{key}", "");
    }
    q->r.scan.limit = 10;
    q->r.scan.bytes = 1000;
}

static void lose(kvt_cluster *cl, unsigned node)
{
    cl_isolate(cl, node, true);
    cl_declare_dead(cl, node, true);
}

Test(coordinator_unavailable, too_few_living_replicas_are_refused_at_once)
{
    kvt_cluster *cl = kvt_cluster_new(61, 3, 3, NULL);
    kvi_buf ops;

    kvi_buf_init(&ops, &cl->mem);
    lose(cl, 1);
    lose(cl, 2);
    for (unsigned i = 0; i < CALLS; i++) {
        uint64_t begun = cl->now_ns;
        cl_request q;

        ask(cl, &q, calls[i], &ops);
        cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_EUNAVAILABLE, "%u: %s", i, q.r.detail);
        cr_assert(cl->now_ns - begun < SOON, "call %u took its time", i);
        cr_assert(strstr(q.r.detail, "2 of 3 are dead"), "%s", q.r.detail);
        cl_request_deinit(&q);
    }
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("key", 3), "value"), 0);
    cr_assert(cl->nodes[0].wanted[1] > 0 && cl->nodes[0].wanted[2] > 0, "nobody looks for them");
    kvi_buf_deinit(&ops);
    kvt_cluster_free(cl);
}

/* A node that is only suspected may respond again soon. */
Test(coordinator_unavailable, a_request_waits_until_the_verdict)
{
    kvt_cluster *cl = kvt_cluster_new(62, 3, 3, NULL);
    kvi_buf ops;

    kvi_buf_init(&ops, &cl->mem);
    for (unsigned i = 0; i < CALLS; i++) {
        cl_request q;

        cl_isolate(cl, 1, true);
        cl_isolate(cl, 2, true);
        ask(cl, &q, calls[i], &ops);
        kvt_cluster_begin(cl, 0, &q);
        kvt_cluster_run_ns(cl, 2 * SECOND);
        cr_assert_eq(q.dones, 0, "call %u did not wait for a suspect: %s", i, q.r.detail);
        lose(cl, 1);
        lose(cl, 2);
        kvt_cluster_run_ns(cl, SOON);
        cr_assert(q.dones == 1 && q.r.err == KV_EUNAVAILABLE, "call %u: %s", i, q.r.detail);
        cl_request_deinit(&q);
        for (unsigned node = 1; node < 3; node++) {
            cl_declare_dead(cl, node, false);
            cl_isolate(cl, node, false);
        }
        ask(cl, &q, calls[i], &ops);
        (void)kvt_cluster_call(cl, 0, &q);
        cr_assert(q.r.err == KV_OK || q.r.err == KV_ENOTFOUND, "call %u: %s", i, q.r.detail);
        cl_request_deinit(&q);
    }
    kvi_buf_deinit(&ops);
    kvt_cluster_free(cl);
}

Test(coordinator_unavailable, dead_primaries_have_fallback_replicas)
{
    kvt_cluster *cl = kvt_cluster_new(63, 5, 3, NULL);
    unsigned nodes[16];
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    lose(cl, nodes[0]);
    lose(cl, nodes[1]);
    ask(cl, &q, KVI_REQUEST_PUT, NULL);
    cr_assert_eq(kvt_cluster_call(cl, nodes[4], &q), KV_OK, "%s", q.r.detail);
    cl_request_deinit(&q);
    ask(cl, &q, KVI_REQUEST_PUT, NULL);
    q.r.flags = KV_PRIMARIES_ONLY;
    cr_assert_eq(kvt_cluster_call(cl, nodes[4], &q), KV_EUNAVAILABLE);
    cr_assert(strstr(q.r.detail, "w is 2") && strstr(q.r.detail, "2 of 3"), "%s", q.r.detail);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* A delete without a context reads r replicas, even if w is 1. */
Test(coordinator_unavailable, a_delete_needs_living_replicas_to_read)
{
    kvt_cluster *cl = kvt_cluster_new(64, 3, 3, NULL);
    uint64_t begun;
    cl_request q;

    lose(cl, 2);
    ask(cl, &q, KVI_REQUEST_DELETE, NULL);
    q.r.r = 3;
    q.r.w = 1;
    begun = cl->now_ns;
    cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_EUNAVAILABLE);
    cr_assert(cl->now_ns - begun < SOON, "it took its time");
    cr_assert(strstr(q.r.detail, "r is 3"), "%s", q.r.detail);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

Test(coordinator_unavailable, a_cluster_that_forms_is_named_as_the_reason)
{
    kvt_cluster *cl = kvt_cluster_new(65, 1, 3, NULL);
    kvi_buf ops;

    kvi_buf_init(&ops, &cl->mem);
    cl_set_ring(cl, cl_ring(cl, 3, false));
    for (unsigned i = 0; i < CALLS; i++) {
        cl_request q;

        ask(cl, &q, calls[i], &ops);
        cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_EUNAVAILABLE);
        cr_assert(strstr(q.r.detail, "does not serve yet: it is only a test"), "call %u: %s", i,
                  q.r.detail);
        cl_request_deinit(&q);
    }
    kvi_buf_deinit(&ops);
    kvt_cluster_free(cl);
}
