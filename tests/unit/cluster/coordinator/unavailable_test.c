/*
 * Each kind of request names the reason why the ring does not serve. In a simulation, the first
 * request ends that state.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "support/cluster.h"

#define SECOND KVI_SECOND_NS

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
