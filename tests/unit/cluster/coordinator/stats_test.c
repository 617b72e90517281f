/*
 * The counters of a coordinator (kvi_request_stats), one situation for each.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "cluster/replica/stored/key.h"
#include "cluster/vclock/hlc.h"
#include "support/cluster.h"

static const kvi_request_stats *of(const kvt_cluster *cl, unsigned node)
{
    return kvi_coordinator_statistics(cl->nodes[node].c);
}

static int put(kvt_cluster *cl, unsigned node, const char *value)
{
    cl_request q;
    int err;

    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", value);
    err = kvt_cluster_call(cl, node, &q);
    cl_request_deinit(&q);
    return err;
}

static int get(kvt_cluster *cl, unsigned node, uint8_t r)
{
    cl_request q;
    int err;

    cl_request_init(cl, &q, KVI_REQUEST_GET, "key", NULL);
    q.r.r = r;
    err = kvt_cluster_call(cl, node, &q);
    cl_request_deinit(&q);
    return err;
}

Test(coordinator_stats, time_outs)
{
    kvt_cluster *cl = kvt_cluster_new(42, 4, 3, NULL);
    unsigned nodes[16];

    cl_preflist(cl, "key", 3, nodes);
    cl->cut[nodes[0]][nodes[1]] = cl->cut[nodes[0]][nodes[2]] = cl->cut[nodes[0]][nodes[3]] = true;
    cr_assert_eq(put(cl, nodes[0], "a"), KV_EUNAVAILABLE, "no other replica answers");
    cr_assert_eq(of(cl, nodes[0])->timeouts, 1);
    kvt_cluster_free(cl);
}

Test(coordinator_stats, early_failure_is_no_timeout)
{
    kvt_cluster *cl = kvt_cluster_new(44, 3, 3, NULL);
    unsigned nodes[16];
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    kvt_cluster_begin(cl, nodes[0], &q);
    kvi_coordinator_cancel(cl->nodes[nodes[0]].c, &q.r);
    while (q.dones == 0)
        kvt_cluster_step(cl);
    cr_assert_eq(of(cl, nodes[0])->timeouts, 0);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

Test(coordinator_stats, read_repairs)
{
    kvt_cluster *cl = kvt_cluster_new(46, 3, 3, NULL);
    unsigned nodes[16];

    cl_preflist(cl, "key", 3, nodes);
    cl->cut[nodes[0]][nodes[2]] = true;
    cr_assert_eq(put(cl, nodes[0], "a"), KV_OK);
    cr_assert_eq(get(cl, nodes[1], 3), KV_OK);
    kvt_cluster_run_ns(cl, 10 * KVI_MS_NS);
    cr_assert_eq(of(cl, nodes[1])->read_repairs, 1);
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("key", 3), "a"), 3);
    cr_assert_eq(get(cl, nodes[1], 3), KV_OK);
    cr_assert_eq(of(cl, nodes[1])->read_repairs, 1, "all are up to date");
    kvt_cluster_free(cl);
}

/* The key has a stamp from a clock that was two minutes ahead. */
Test(coordinator_stats, stamps_from_a_wrong_clock)
{
    kvt_cluster *cl = kvt_cluster_new(47, 1, 1, NULL);
    kvi_sibling s = {.dot.actor.session_id = 9, .value = {"x", 1}};
    kvi_slice key = kvi_slice_of("key", 3);
    kvi_buf physical, bytes;
    kvi_object o;
    cl_request q;

    kvi_object_init(&o, &cl->mem);
    kvi_buf_init(&physical, &cl->mem);
    kvi_buf_init(&bytes, &cl->mem);
    o.lww = true;
    s.dot.counter = (uint64_t)(cl->nodes[0].fx.cluster.wall_ms + 2 * KVI_HLC_DRIFT_MAX_MS)
                    << KVI_HLC_LOGICAL_BITS;
    cr_assert_eq(kvi_object_put(&o, NULL, &s), KV_OK);
    cr_assert_eq(kvi_object_encode(&o, &bytes), KV_OK);
    cr_assert_eq(kvi_key_data(&physical, CL_LWW, kvi_ring_token(cl->ring, key), key), KV_OK);
    kvt_effects_put(&cl->nodes[0].fx, kvi_buf_slice(&physical), kvi_buf_slice(&bytes));
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    q.r.space = CL_LWW;
    cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_OK, "%s", q.r.detail);
    cr_assert_eq(cl_holders(cl, CL_LWW, key, "value"), 1);
    cr_assert_eq(of(cl, 0)->drift_met, 1);
    cl_request_deinit(&q);
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "other", "value");
    q.r.space = CL_LWW;
    cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_OK, "%s", q.r.detail);
    cr_assert_eq(of(cl, 0)->drift_met, 1);
    cl_request_deinit(&q);
    kvi_object_deinit(&o);
    kvi_buf_deinit(&physical);
    kvi_buf_deinit(&bytes);
    kvt_cluster_free(cl);
}
