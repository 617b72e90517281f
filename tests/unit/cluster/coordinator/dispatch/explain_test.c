/*
 * Reports about a key in a small cluster, one situation at a time.
 */
#include "cluster/coordinator/dispatch/explain.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/replica/stored/key.h"
#include "support/cluster.h"
#include "support/failmem.h"
#include "system/base/error.h"

#define MS     KVI_MS_NS
#define SECOND (1000 * MS)

typedef struct question {
    kvi_explain e;
    kvt_cluster *cluster;
    unsigned dones;
    uint64_t took_ns;
    char detail[KVI_ERROR_DETAIL_MAX + 1];
} question;

static void done(kvi_explain *e)
{
    question *q = e->user;

    q->dones++;
    (void)snprintf(q->detail, sizeof q->detail, "%s", kvi_error_detail());
}

static void question_init(kvt_cluster *cl, question *q, const char *key)
{
    memset(q, 0, sizeof *q);
    q->cluster = cl;
    q->e.space = KVI_RING_SPACE_DEFAULT;
    q->e.key = kvi_slice_of(key, strlen(key));
    q->e.capacity = KVI_EXPLAIN_MAX;
    q->e.timeout_ns = 3 * SECOND;
    q->e.done = done;
    q->e.user = q;
}

static void begin(question *q, unsigned node)
{
    cr_assert_eq(kvi_explain_begin(q->cluster->nodes[node].c, &q->e), KV_OK);
    cr_assert_eq(q->dones, 0, "done was called from begin");
}

static void finish(question *q)
{
    uint64_t began_ns = q->cluster->now_ns;

    for (unsigned i = 0; q->dones == 0; i++)
        cr_assert(kvt_cluster_step(q->cluster) && i < 100000, "it never ends");
    cr_assert_eq(q->dones, 1);
    q->took_ns = q->cluster->now_ns - began_ns;
}

/* Returns the report of a node, with enough time for all answers. */
static question explain(kvt_cluster *cl, unsigned node, const char *key)
{
    question q;

    question_init(cl, &q, key);
    begin(&q, node);
    finish(&q);
    cr_assert_eq(q.e.err, KV_OK);
    kvt_cluster_run_ns(cl, SECOND);
    return q;
}

static void write_one(kvt_cluster *cl, unsigned node, cl_request *q)
{
    cr_assert_eq(kvt_cluster_call(cl, node, q), KV_OK, "%s", q->r.detail);
    cl_request_deinit(q);
    kvt_cluster_run_ns(cl, SECOND);
}

static void put(kvt_cluster *cl, unsigned node, const char *key, const char *value)
{
    cl_request q;

    cl_request_init(cl, &q, KVI_REQUEST_PUT, key, value);
    write_one(cl, node, &q);
}

/* Finds the bytes that a node stores for a key of the default keyspace; NULL: none. */
static kvi_slice stored(kvt_cluster *cl, unsigned node, const char *key, kvi_buf *physical)
{
    kvi_slice k = kvi_slice_of(key, strlen(key)), value = {NULL, 0};

    kvi_buf_clear(physical);
    cr_assert_eq(kvi_key_data(physical, KVI_RING_SPACE_DEFAULT, kvi_ring_token(cl->ring, k), k),
                 KV_OK);
    (void)kvt_effects_get(&cl->nodes[node].fx, kvi_buf_slice(physical), &value);
    return value;
}

Test(coordinator_explain, lists_primaries_then_fallback_replicas_with_their_versions)
{
    kvt_cluster *cl = kvt_cluster_new(31, 5, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX];
    kvi_buf physical;
    question q;

    kvi_buf_init(&physical, &cl->mem);
    cr_assert_eq(cl_preflist(cl, "key", 3, nodes), 5);
    put(cl, 0, "key", "value");
    for (unsigned asking = 0; asking < 5; asking++) {
        kvi_slice object = stored(cl, nodes[0], "key", &physical);

        q = explain(cl, asking, "key");
        cr_assert_eq(q.e.count, 5, "three and the two that there are");
        for (unsigned i = 0; i < 5; i++) {
            const kvi_explained *r = &q.e.replicas[i];

            cr_assert_eq(r->node, nodes[i] + 1);
            cr_assert_eq(r->primary, i < 3);
            cr_assert_eq(r->err, i < 3 ? KV_OK : KV_ENOTFOUND);
            cr_assert_eq(r->values, i < 3);
            cr_assert_eq(r->bytes, i < 3 ? object.len : 0);
            cr_assert_eq(r->digest, i < 3 ? kvi_object_digest(object) : 0);
            cr_assert_eq(r->written_ms > 0, i < 3);
        }
        cr_assert_lt(q.took_ns, SECOND);
    }
    kvi_buf_deinit(&physical);
    kvt_cluster_free(cl);
}

Test(coordinator_explain, lists_as_many_fallback_replicas_as_primaries)
{
    kvt_cluster *cl = kvt_cluster_new(32, 6, 2, NULL);
    uint64_t sent;
    question q;

    q = explain(cl, 0, "key");
    cr_assert_eq(q.e.count, 4);
    question_init(cl, &q, "key");
    q.e.flags = KV_PRIMARIES_ONLY;
    begin(&q, 0);
    finish(&q);
    cr_assert_eq(q.e.count, 2);
    /* With room for no replica, only their number is reported, and no node is asked. */
    sent = cl->delivered[KVI_WIRE_READ];
    question_init(cl, &q, "key");
    q.e.capacity = 0;
    begin(&q, 0);
    finish(&q);
    cr_assert_eq(q.e.count, 4);
    cr_assert_eq(cl->delivered[KVI_WIRE_READ], sent);
    question_init(cl, &q, "key");
    q.e.capacity = 1;
    begin(&q, 5);
    finish(&q);
    cr_assert_eq(q.e.count, 4);
    cr_assert_eq(q.e.replicas[0].err, KV_ENOTFOUND);
    cr_assert_eq(q.e.replicas[1].node, 0);
    cr_assert_leq(cl->delivered[KVI_WIRE_READ], sent + 1);
    kvt_cluster_free(cl);
}

Test(coordinator_explain, shows_stale_replicas_without_repairing_them)
{
    kvt_cluster *cl = kvt_cluster_new(33, 3, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX];
    kvi_buf old, physical;
    kvi_slice value;
    question q;

    kvi_buf_init(&old, &cl->mem);
    kvi_buf_init(&physical, &cl->mem);
    cl_preflist(cl, "key", 3, nodes);
    put(cl, 0, "key", "before");
    value = stored(cl, nodes[1], "key", &physical);
    cr_assert_eq(kvi_buf_set(&old, value.data, value.len), KV_OK);
    put(cl, 0, "key", "after");
    kvt_effects_put(&cl->nodes[nodes[1]].fx, kvi_buf_slice(&physical), kvi_buf_slice(&old));
    for (unsigned asking = 0; asking < 3; asking++) {
        q = explain(cl, asking, "key");
        cr_assert_eq(q.e.replicas[0].digest, q.e.replicas[2].digest);
        cr_assert_neq(q.e.replicas[0].digest, q.e.replicas[1].digest);
        cr_assert_eq(q.e.replicas[1].values, 1);
        cr_assert_gt(q.e.replicas[0].written_ms, q.e.replicas[1].written_ms);
    }
    cr_assert_eq(cl_holders(cl, KVI_RING_SPACE_DEFAULT, q.e.key, "before"), 1, "it was repaired");
    kvi_buf_deinit(&old);
    kvi_buf_deinit(&physical);
    kvt_cluster_free(cl);
}

Test(coordinator_explain, waits_for_a_silent_node_until_the_timeout)
{
    kvt_cluster *cl = kvt_cluster_new(37, 3, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX];
    question q;

    cl_preflist(cl, "key", 3, nodes);
    put(cl, 0, "key", "value");
    cl->cut[nodes[0]][nodes[1]] = true; /* no node notices */
    question_init(cl, &q, "key");
    begin(&q, nodes[0]);
    finish(&q);
    cr_assert_eq(q.took_ns, 3 * SECOND);
    cr_assert_eq(q.e.err, KV_OK);
    cr_assert_eq(q.e.replicas[0].err, KV_OK);
    cr_assert_eq(q.e.replicas[1].err, KV_EUNAVAILABLE);
    cr_assert_eq(q.e.replicas[2].err, KV_OK);
    /* The request ends as soon as the node is known to be unreachable. */
    question_init(cl, &q, "key");
    begin(&q, nodes[0]);
    kvt_cluster_run_ns(cl, SECOND);
    cr_assert_eq(q.dones, 0);
    kvt_cluster_notice(cl, nodes[0]);
    finish(&q);
    cr_assert_eq(q.took_ns, 0);
    cr_assert_eq(q.e.replicas[1].err, KV_EUNAVAILABLE);
    cl->cut[nodes[0]][nodes[1]] = false;
    kvt_cluster_notice(cl, nodes[0]);
    kvt_cluster_free(cl);
}

Test(coordinator_explain, asks_a_node_that_returns_meanwhile)
{
    kvt_cluster *cl = kvt_cluster_new(38, 3, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX];
    question q;

    cl_preflist(cl, "key", 3, nodes);
    put(cl, 0, "key", "value");
    cl->cut[nodes[0]][nodes[1]] = true; /* keeps the request waiting */
    kvt_cluster_crash(cl, nodes[2]);
    kvt_cluster_notice(cl, nodes[0]);
    cl_set_view(&cl->nodes[nodes[0]], nodes[1], true, cl->nodes[nodes[1]].fx.cluster.session_id);
    question_init(cl, &q, "key");
    begin(&q, nodes[0]);
    kvt_cluster_run_ns(cl, SECOND);
    cr_assert_eq(q.dones, 0);
    kvt_cluster_reopen(cl, nodes[2]);
    cl_set_view(&cl->nodes[nodes[0]], nodes[2], true, cl->nodes[nodes[2]].fx.cluster.session_id);
    finish(&q);
    cr_assert_eq(q.e.replicas[1].err, KV_EUNAVAILABLE);
    cr_assert_eq(q.e.replicas[2].err, KV_OK);
    cl->cut[nodes[0]][nodes[1]] = false;
    kvt_cluster_free(cl);
}

Test(coordinator_explain, reports_an_error_as_an_error)
{
    kvt_cluster *cl = kvt_cluster_new(39, 3, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX];
    kvi_buf physical;
    question q;

    kvi_buf_init(&physical, &cl->mem);
    cl_preflist(cl, "key", 3, nodes);
    put(cl, 0, "key", "value");
    for (unsigned asking = 0; asking < 2; asking++) { /* the node itself, and another one */
        kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_READ, 0, 1, KV_EIO);
        q = explain(cl, nodes[asking], "key");
        cr_assert_eq(q.e.replicas[0].err, KV_EIO);
        cr_assert_eq(q.e.replicas[0].values, 0);
        cr_assert_eq(q.e.replicas[1].err, KV_OK);
    }
    /* After an error that may be temporary, the node is asked again. */
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_READ, 0, 1, KV_EBUSY);
    q = explain(cl, nodes[1], "key");
    cr_assert_eq(q.e.replicas[0].err, KV_OK);
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_READ, 0, KVI_EXPLAIN_SENDS, KV_EBUSY);
    q = explain(cl, nodes[1], "key");
    cr_assert_eq(q.e.replicas[0].err, KV_EBUSY);
    cr_assert_lt(q.took_ns, 3 * SECOND);
    /* The stored bytes are not an object. */
    (void)stored(cl, nodes[0], "key", &physical);
    kvt_effects_put(&cl->nodes[nodes[0]].fx, kvi_buf_slice(&physical), kvi_slice_of("\xff??", 3));
    for (unsigned asking = 0; asking < 2; asking++) {
        q = explain(cl, nodes[asking], "key");
        cr_assert_eq(q.e.replicas[0].err, KV_ECORRUPT);
        cr_assert_eq(q.e.replicas[0].bytes, 0);
    }
    kvi_buf_deinit(&physical);
    kvt_cluster_free(cl);
}

Test(coordinator_explain, survives_a_network_that_loses_and_doubles)
{
    for (uint64_t seed = 100; seed < 130; seed++) {
        kvt_cluster *cl = kvt_cluster_new(seed, 5, 3, NULL);
        question q;

        put(cl, 0, "key", "value");
        cl->loss_ppm = 200000;
        cl->double_ppm = 200000;
        cl->delay_max_ns = 300 * MS;
        question_init(cl, &q, "key");
        q.e.timeout_ns = 10 * SECOND;
        begin(&q, (unsigned)(seed % 5));
        finish(&q);
        cr_assert_eq(q.e.count, 5);
        for (unsigned i = 0; i < 5; i++) {
            const kvi_explained *r = &q.e.replicas[i];

            cr_assert(r->err == (i < 3 ? KV_OK : KV_ENOTFOUND) ||
                          (r->err == KV_EUNAVAILABLE && q.took_ns == 10 * SECOND),
                      "seed %u: node %u: %d", (unsigned)seed, i, r->err);
        }
        kvt_cluster_free(cl);
    }
}

Test(coordinator_explain, ends_when_its_node_closes)
{
    kvt_cluster *cl = kvt_cluster_new(40, 3, 3, NULL);
    question q[2];

    cl->cut[0][1] = true;
    for (unsigned i = 0; i < 2; i++) {
        question_init(cl, &q[i], "key");
        begin(&q[i], 0);
        if (i == 0)
            kvt_cluster_run_ns(cl, SECOND); /* the second request has not been sent to any node
                                               yet */
    }
    kvt_cluster_crash(cl, 0);
    for (unsigned i = 0; i < 2; i++) {
        cr_assert_eq(q[i].dones, 1);
        cr_assert_eq(q[i].e.err, KV_ECANCELED);
    }
    kvt_cluster_reopen(cl, 0);
    kvi_coordinator_cancel_all(cl->nodes[0].c);
    question_init(cl, &q[0], "key");
    cr_assert_eq(kvi_explain_begin(cl->nodes[0].c, &q[0].e), KV_ECANCELED);
    kvt_cluster_free(cl);
}

Test(coordinator_explain, ends_in_time_although_the_local_disk_hangs)
{
    kvt_cluster *cl = kvt_cluster_new(41, 3, 3, NULL);
    kvi_coordinator *c = cl->nodes[0].c;
    question q;

    question_init(cl, &q, "key");
    begin(&q, 0);
    kvi_coordinator_tick(c); /* no effect completes meanwhile */
    cl->now_ns += 3 * SECOND;
    cl_time(cl);
    kvi_coordinator_tick(c);
    cr_assert_eq(q.dones, 1);
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(q.e.replicas[i].err, KV_EUNAVAILABLE);
    cr_assert(!kvi_coordinator_idle(c), "the read still points into it");
    memset(&q, 0xff, sizeof q); /* the memory of the request belongs to the caller again */
    kvt_cluster_run_ns(cl, SECOND);
    cr_assert(kvi_coordinator_idle(c));
    kvt_cluster_free(cl);
}

static void must_fail(question *q, int err, const char *why)
{
    q->dones = 0;
    begin(q, 0);
    finish(q);
    cr_assert(q->e.err == err && strstr(q->detail, why), "%s", q->detail);
}

Test(coordinator_explain, needs_a_ring_that_serves)
{
    kvt_cluster *cl = kvt_cluster_new(42, 3, 3, NULL);
    unsigned wanted = cl->wanted;
    question q;

    question_init(cl, &q, "key");
    cl_set_ring(cl, cl_ring(cl, 3, false));
    must_fail(&q, KV_EUNAVAILABLE, "does not serve yet");
    cr_assert_eq(q.took_ns, q.e.timeout_ns);
    cr_assert_eq(cl->wanted, wanted, "to ask does not end the forming");
    cl->nodes[0].fx.cluster.ring = NULL;
    cl->nodes[0].fx.cluster.why = "nobody there";
    must_fail(&q, KV_EUNAVAILABLE, "nobody there");
    cl_set_ring(cl, cl_ring(cl, 3, true));
    q.e.space = 999;
    must_fail(&q, KV_ENOENT, "keyspace");
    cr_assert(kvi_coordinator_idle(cl->nodes[0].c));
    kvt_cluster_free(cl);
}

Test(coordinator_explain, leaks_nothing_if_memory_runs_out)
{
    bool failed = true;

    for (size_t n = 0; failed; n++) {
        kvt_failmem fm;
        kvt_cluster *cl;
        kvi_mem mem;
        question q;
        int err;

        kvt_failmem_init(&fm, &mem);
        cl = kvt_cluster_new(43, 3, 3, &mem);
        put(cl, 0, "key", "value");
        question_init(cl, &q, "key");
        kvt_failmem_arm(&fm, n, false);
        err = kvi_explain_begin(cl->nodes[0].c, &q.e);
        if (!err) {
            finish(&q);
            err = q.e.err;
        }
        cr_assert(!err || err == KV_ENOMEM, "%d", err);
        failed = kvt_failmem_disarm(&fm);
        for (unsigned i = 0; i < 3 && !err; i++)
            cr_assert(q.e.replicas[i].err == KV_OK || (failed && q.e.replicas[i].err == KV_ENOMEM),
                      "allocation %zu: node %u: %d", n, i, q.e.replicas[i].err);
        cr_assert(kvi_coordinator_idle(cl->nodes[0].c));
        kvt_cluster_free(cl);
        cr_assert_eq(kvt_failmem_live(&fm), 0);
    }
}
