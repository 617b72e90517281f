/*
 * Writes in a small cluster, one situation at a time.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/replica/stored/key.h"
#include "cluster/vclock/context.h"
#include "cluster/vclock/hlc.h"
#include "support/cluster.h"

static void put(kvt_cluster *cl, cl_request *q, const char *key, const char *value)
{
    cl_request_init(cl, q, KVI_REQUEST_PUT, key, value);
}

Test(coordinator_write, from_a_node_without_a_log_is_as_durable_as_those_that_keep_it_make_it)
{
    static const uint8_t asked[] = {KV_DEFAULT, KV_OS, KV_DISK};
    kvt_cluster *cl = kvt_cluster_new(1, 5, 3, NULL);
    unsigned nodes[16];
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    cl->nodes[nodes[4]].fx.cluster.logged = false;
    cl->nodes[nodes[4]].fx.cluster.durability = KV_MEMORY;
    for (unsigned i = 0; i < sizeof asked; i++) {
        put(cl, &q, "key", "value");
        q.r.durability = asked[i];
        cr_assert_eq(kvt_cluster_call(cl, nodes[4], &q), KV_OK, "%s", q.r.detail);
        cr_assert_eq(q.r.reached, asked[i] ? asked[i] : KV_DISK, "asked for %u, reached %u",
                     asked[i], q.r.reached);
        cl_request_deinit(&q);
    }
    kvt_cluster_free(cl);
}

Test(coordinator_write, is_unavailable_and_stores_nothing_if_w_is_unreachable)
{
    kvt_cluster *cl = kvt_cluster_new(3, 5, 3, NULL);
    unsigned nodes[16];
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    cl_isolate(cl, nodes[0], true);
    put(cl, &q, "key", "value");
    q.r.w = 3;
    q.r.flags = KV_PRIMARIES_ONLY;
    cr_assert_eq(kvt_cluster_call(cl, nodes[1], &q), KV_EUNAVAILABLE);
    cr_assert_eq(cl_holders(cl, 1, q.r.key, "value"), 0);
    cl_request_deinit(&q);
    put(cl, &q, "key", "value");
    q.r.w = 2;
    cr_assert_eq(kvt_cluster_call(cl, nodes[0], &q), KV_EUNAVAILABLE);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_eq(cl_holders(cl, 1, q.r.key, "value"), 0);
    cl_request_deinit(&q);
    put(cl, &q, "key", "value");
    q.r.w = 4;
    cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_EINVAL);
    cl_request_deinit(&q);
    put(cl, &q, "key", "value");
    q.r.space = 99;
    cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_ENOENT);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

Test(coordinator_write, is_uncertain_if_fewer_than_w_confirm)
{
    kvt_cluster *cl = kvt_cluster_new(4, 3, 3, NULL);
    unsigned nodes[16];
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    put(cl, &q, "key", "value");
    kvt_cluster_begin(cl, nodes[0], &q);
    cl_run_until_sent(cl, KVI_WIRE_APPLY);
    cl->cut[nodes[0]][nodes[1]] = cl->cut[nodes[0]][nodes[2]] = true; /* no node notices */
    cr_assert_eq(cl_await(cl, &q), KV_EUNCERTAIN);
    cr_assert_eq(q.r.acks, 1);
    cr_assert_eq(q.r.primaries, 1);
    cl->cut[nodes[0]][nodes[1]] = cl->cut[nodes[0]][nodes[2]] = false;
    kvt_cluster_run_ns(cl, KVI_MINUTE_NS);
    cr_assert_eq(cl_holders(cl, 1, q.r.key, "value"), 3, "a write goes on after its answer");
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* The origin is no primary, and cannot reach the third one. Returns the hints that it keeps. */
static uint64_t miss_a_primary(bool cut_off)
{
    kvt_cluster *cl = kvt_cluster_new(4, 5, 3, NULL);
    unsigned nodes[16], origin;
    uint64_t hints;
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    origin = nodes[4];
    cl->cut[origin][nodes[2]] = true;
    put(cl, &q, "key", "value");
    q.r.flags = KV_PRIMARIES_ONLY;
    cr_assert_eq(kvt_cluster_call(cl, origin, &q), KV_OK, "%s", q.r.detail);
    cl_isolate(cl, origin, cut_off);
    cl->cut[origin][nodes[2]] = true;
    kvt_cluster_run_ns(cl, KVI_MINUTE_NS);
    hints = kvi_hints_kept_for(&cl->nodes[origin].r->replica.hints, nodes[2] + 1);
    cl_isolate(cl, origin, false);
    kvt_cluster_run_ns(cl, KVI_MINUTE_NS);
    cr_assert_eq(cl_holders(cl, 1, q.r.key, "value"), 3);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
    return hints;
}

Test(coordinator_write, to_primaries_only_leaves_a_hint_at_its_origin_if_no_primary_can_keep_it)
{
    cr_assert_eq(miss_a_primary(false), 0);
    cr_assert_eq(miss_a_primary(true), 1);
}

Test(coordinator_write, batch_is_of_one_part_and_the_last_write_to_a_key_counts)
{
    kvt_cluster *cl = kvt_cluster_new(7, 5, 3, NULL);
    kvi_buf ops;
    cl_request q;

    kvi_buf_init(&ops, &cl->mem);
    put(cl, &q, "{p}d", "gone");
    cr_assert_eq(kvt_cluster_call(cl, 2, &q), KV_OK);
    cl_request_deinit(&q);
    cl_request_init(cl, &q, KVI_REQUEST_BATCH, "", NULL);
    cl_batch_add(&ops, &q.r, KVI_WIRE_PUT, 1, "{p}a", "1");
    cl_batch_add(&ops, &q.r, KVI_WIRE_PUT, 1, "{p}b", "2");
    cl_batch_add(&ops, &q.r, KVI_WIRE_PUT, 1, "{p}a", "3");
    cl_batch_add(&ops, &q.r, KVI_WIRE_DELETE, 1, "{p}d", "");
    cl_batch_add(&ops, &q.r, KVI_WIRE_DELETE, 1, "{p}absent", "");
    cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_OK, "%s", q.r.detail);
    cr_assert_eq(q.r.acks, 2);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("{p}a", 4), "3"), 3);
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("{p}a", 4), "1"), 0);
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("{p}b", 4), "2"), 3);
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("{p}d", 4), "gone"), 0);
    cl_batch_add(&ops, &q.r, KVI_WIRE_PUT, 1, "{q}a", "1");
    cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_EINVAL);
    cl_request_deinit(&q);
    kvi_buf_deinit(&ops);
    kvt_cluster_free(cl);
}

Test(coordinator_write, waits_for_the_ring_to_serve)
{
    kvt_cluster *cl = kvt_cluster_new(8, 3, 3, NULL);
    cl_request q;

    cl_set_ring(cl, cl_ring(cl, 3, false));
    put(cl, &q, "key", "value");
    kvt_cluster_begin(cl, 0, &q);
    kvt_cluster_run_ns(cl, 100 * KVI_MS_NS);
    cr_assert_eq(q.dones, 0);
    cr_assert_gt(cl->wanted, 0);
    cl_set_ring(cl, cl_ring(cl, 3, true));
    kvt_cluster_run_ns(cl, 100 * KVI_MS_NS);
    cr_assert_eq(q.dones, 1);
    cr_assert_eq(q.r.err, KV_OK);
    cl_set_ring(cl, cl_ring(cl, 3, false));
    cr_assert_eq(kvt_cluster_call(cl, 1, &q), KV_EUNAVAILABLE);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

Test(coordinator_write, canceled_before_it_was_begun_leaves_nothing_and_later_is_uncertain)
{
    kvt_cluster *cl = kvt_cluster_new(10, 5, 3, NULL);
    unsigned nodes[16];
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    put(cl, &q, "key", "value");
    kvt_cluster_begin(cl, nodes[0], &q);
    kvi_coordinator_cancel(cl->nodes[nodes[0]].c, &q.r);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_eq(q.dones, 1);
    cr_assert_eq(q.r.err, KV_ECANCELED);
    cr_assert_eq(cl_holders(cl, 1, q.r.key, "value"), 0);
    kvi_coordinator_cancel(cl->nodes[nodes[0]].c, &q.r);
    kvt_cluster_begin(cl, nodes[4], &q);
    cl_run_until_sent(cl, KVI_WIRE_APPLY);
    kvi_coordinator_cancel(cl->nodes[nodes[4]].c, &q.r);
    kvi_coordinator_tick(cl->nodes[nodes[4]].c);
    cr_assert_eq(q.dones, 1);
    cr_assert_eq(q.r.err, KV_EUNCERTAIN);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

Test(coordinator_write, last_write_wins_stamps_above_the_versions_of_replicas)
{
    kvt_cluster *cl = kvt_cluster_new(11, 3, 3, NULL);
    unsigned nodes[16];
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    /* The other replicas get a stamp from a clock that is ahead, which the first primary does not
     * receive. */
    cl_isolate(cl, nodes[0], true);
    put(cl, &q, "key", "ahead");
    q.r.space = CL_LWW;
    kvt_cluster_begin(cl, nodes[1], &q);
    cl->nodes[nodes[1]].fx.cluster.wall_ms += 20000;
    kvi_coordinator_tick(cl->nodes[nodes[1]].c);
    while (q.dones == 0) {
        cl->nodes[nodes[1]].fx.cluster.wall_ms = 1000020000 + (int64_t)(cl->now_ns / KVI_MS_NS);
        kvt_cluster_step(cl);
    }
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    cl_request_deinit(&q);
    kvt_cluster_run_ns(cl, 100 * KVI_MS_NS);
    cl_isolate(cl, nodes[0], false);
    put(cl, &q, "key", "later");
    q.r.space = CL_LWW;
    cr_assert_eq(kvt_cluster_call(cl, nodes[0], &q), KV_OK, "%s", q.r.detail);
    cr_assert(cl_holders(cl, CL_LWW, q.r.key, "later") >= 2);
    kvt_cluster_run_ns(cl, KVI_MINUTE_NS);
    cr_assert_eq(cl_holders(cl, CL_LWW, q.r.key, "later"), 3);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}
