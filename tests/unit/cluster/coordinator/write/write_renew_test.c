/*
 * Writes that are being replicated while tombstones are collected.
 */
#include <criterion/criterion.h>

#include "cluster/coordinator/impl.h"
#include "cluster/replica/key.h"
#include "support/cluster.h"

/* nodes[3] is the fallback replica for all primaries of a batch, and reaches no other node that
 * could be. When a generation begins, one key of the batch has been delivered to its primaries and
 * dropped here. The other key stays because of an earlier hint. */
static void half_delivered(kvt_cluster *cl, unsigned *nodes, cl_request *q, kvi_buf *ops)
{
    unsigned self;

    cl_preflist(cl, "{p}a", 3, nodes);
    self = nodes[3];
    for (unsigned i = 0; i < 6; i++)
        if (nodes[i] != self)
            cl_isolate(cl, nodes[i], true);
    cl_request_init(cl, q, KVI_REQUEST_PUT, "{p}b", "before");
    q->r.w = 1;
    cr_assert_eq(kvt_cluster_call(cl, self, q), KV_OK, "%s", q->r.detail);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_eq(kvi_hints_kept_for(&cl->nodes[self].r->replica.hints, 0), 3);
    cl_request_deinit(q);

    cl_isolate(cl, nodes[4], false);
    cl_isolate(cl, nodes[5], false);
    cl->cut[self][nodes[4]] = cl->cut[self][nodes[5]] = true; /* no node notices */
    cl_request_init(cl, q, KVI_REQUEST_BATCH, "", NULL);
    cl_batch_add(ops, &q->r, KVI_WIRE_PUT, 1, "{p}a", "1");
    cl_batch_add(ops, &q->r, KVI_WIRE_PUT, 1, "{p}b", "2");
    q->r.w = 2;
    q->r.timeout_ns = 10 * KVI_SECOND_NS;
    kvt_cluster_begin(cl, self, q);
    kvt_cluster_run_ns(cl, 20 * KVI_MS_NS);
    cl->cut[self][nodes[0]] = cl->cut[nodes[0]][self] = false;
    cl_set_view(&cl->nodes[self], nodes[0], true, cl->nodes[nodes[0]].fx.cluster.session_id);
    kvt_cluster_run_ns(cl, 100 * KVI_MS_NS);
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("{p}a", 4), "1"), 1);
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("{p}b", 4), "2"), 2);
    cl_set_generation(cl, self, "{p}a", 1);
}

Test(coordinator_renew, partly_renewed_write_does_not_count_as_complete)
{
    kvt_cluster *cl = kvt_cluster_new(13, 6, 3, NULL);
    unsigned nodes[16];
    kvi_buf ops;
    cl_request q;

    kvi_buf_init(&ops, &cl->mem);
    half_delivered(cl, nodes, &q, &ops);
    cl->cut[nodes[3]][nodes[4]] = cl->cut[nodes[3]][nodes[5]] = false;
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_EUNCERTAIN, "%u have confirmed what %u have", q.r.acks,
                 cl_holders(cl, 1, kvi_slice_of("{p}a", 4), "1"));
    cl_request_deinit(&q);
    kvi_buf_deinit(&ops);
    kvt_cluster_free(cl);
}

Test(coordinator_renew, partly_renewed_write_is_stored_under_no_other_key)
{
    kvt_cluster *cl = kvt_cluster_new(14, 6, 3, NULL);
    unsigned nodes[16];
    kvi_buf ops;
    cl_request q;

    kvi_buf_init(&ops, &cl->mem);
    half_delivered(cl, nodes, &q, &ops);
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    kvt_cluster_run_ns(cl, 10 * KVI_SECOND_NS);
    cr_assert_eq(cl_holders(cl, 1, kvi_slice_of("{p}a", 4), "2"), 0);
    cl_request_deinit(&q);
    kvi_buf_deinit(&ops);
    kvt_cluster_free(cl);
}

/* The other replicas refuse the coordinator's object until the new generation is on its disk. */
Test(coordinator_renew, does_not_wait_long_for_a_generation_that_begins)
{
    const uint64_t disk_ns = 5 * KVI_MS_NS;
    kvt_cluster *cl = kvt_cluster_new(15, 3, 3, NULL);
    uint64_t begun_ns;
    cl_request q;

    kvt_effects_fail(&cl->nodes[0].fx, KVT_SYNC, 0, 1, KV_EIO); /* the first attempt fails */
    for (unsigned node = 0; node < 3; node++)
        cl_set_generation(cl, node, "key", 1);
    kvt_cluster_run_ns(cl, KVI_MS_NS);
    begun_ns = cl->now_ns;
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    kvt_cluster_begin(cl, 0, &q);
    kvt_cluster_run_ns(cl, disk_ns);
    cr_assert_eq(q.dones, 0);
    cl_set_generation(cl, 0, "key", 1);
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    cr_assert_lt(cl->now_ns - begun_ns, 4 * disk_ns);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* Returns three nodes. A generation is rising at node 0, and node 2 is away. */
static kvt_cluster *rising_without_a_replica(void)
{
    kvt_cluster *cl = kvt_cluster_new(16, 3, 3, NULL);

    kvt_effects_fail(&cl->nodes[0].fx, KVT_SYNC, 0, 1, KV_EIO); /* the first attempt fails */
    cl_set_generation(cl, 0, "key", 1);
    kvt_cluster_run_ns(cl, KVI_MS_NS);
    cl_isolate(cl, 2, true);
    return cl;
}

/* A hint is written although a generation is just beginning. */
Test(coordinator_renew, keeps_a_hint_while_a_generation_begins)
{
    kvt_cluster *cl = rising_without_a_replica();
    cl_request q;

    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    kvt_cluster_begin(cl, 0, &q);
    kvt_cluster_run_ns(cl, 5 * KVI_MS_NS);
    cl_set_generation(cl, 0, "key", 1);
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_eq(kvi_hints_kept_for(&cl->nodes[0].r->replica.hints, 3), 1);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* The write is acknowledged, and its third replica is away. rising_s: until the generation is on
 * the coordinator's disk. Returns the number of hints. */
static uint64_t hints_after_a_slow_generation(uint64_t rising_s)
{
    kvt_cluster *cl = rising_without_a_replica();
    uint64_t hints;
    cl_request q;

    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_OK, "%s", q.r.detail);
    kvt_cluster_run_ns(cl, rising_s * KVI_SECOND_NS);
    cl_set_generation(cl, 0, "key", 1);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    hints = kvi_hints_kept_for(&cl->nodes[0].r->replica.hints, 3);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
    return hints;
}

Test(coordinator_renew, hint_waits_for_a_slow_generation_but_not_for_ever)
{
    cr_assert_eq(hints_after_a_slow_generation(30), 1, "the hint is given up too early");
    cr_assert_eq(hints_after_a_slow_generation(120), 0);
}

/* --- offers to witnesses ---------------------------------------------------------------------- */

#define MS KVI_MS_NS

/* Starts a write of a client at nodes[3], which nodes[0] coordinates. The other two primaries are
 * witnesses. */
static kvt_cluster *begin_forwarded(uint64_t seed, unsigned *nodes, cl_request *q)
{
    kvt_cluster *cl = kvt_cluster_new(seed, 5, 3, NULL);

    cl_preflist(cl, "key", 3, nodes);
    cl_request_init(cl, q, KVI_REQUEST_PUT, "key", "value");
    return cl;
}

/* Checks that the origin did not have to ask the witnesses. */
static void check_forwarded(kvt_cluster *cl, const cl_request *q, uint64_t limit_ms)
{
    while (q->dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q->r.err, KV_OK, "%s", q->r.detail);
    cr_assert_lt(cl->now_ns - q->r.begun_ns, limit_ms * MS);
    cr_assert_eq(cl->delivered[KVI_WIRE_FINISH], 0);
    kvt_cluster_run_ns(cl, 5000 * MS);
    cr_assert_eq(cl_holders(cl, 1, q->r.key, "value"), 3);
}

/* The witnesses have reached a generation before the coordinator has. */
Test(coordinator_renew, witnesses_take_it_when_its_coordinator_has_the_generation)
{
    unsigned nodes[16];
    cl_request q;
    kvt_cluster *cl = begin_forwarded(17, nodes, &q);

    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_SYNC, 0, 1, KV_EIO); /* the first attempt fails */
    for (unsigned i = 0; i < 3; i++)
        cl_set_generation(cl, nodes[i], "key", 1);
    kvt_cluster_run_ns(cl, MS);
    kvt_cluster_begin(cl, nodes[3], &q);
    kvt_cluster_run_ns(cl, 5 * MS);
    cr_assert_eq(q.dones, 0);
    cl_set_generation(cl, nodes[0], "key", 1);
    check_forwarded(cl, &q, 20);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

/* The witnesses have taken the version, but it is not in the coordinator's store yet. */
Test(coordinator_renew, witnessed_write_is_stored_in_the_next_generation)
{
    for (unsigned steps = 1; steps < 40; steps++) {
        unsigned nodes[16];
        cl_request q;
        kvt_cluster *cl = begin_forwarded(100 + steps, nodes, &q);

        cl->delay_max_ns = MS / 100; /* so that even a late message arrives within the limit */
        kvt_cluster_begin(cl, nodes[3], &q);
        for (unsigned i = 0; i < steps && q.dones == 0; i++)
            kvt_cluster_step(cl);
        for (unsigned i = 0; i < 3; i++)
            cl_set_generation(cl, nodes[i], "key", 1);
        check_forwarded(cl, &q, 40);
        cl_request_deinit(&q);
        kvt_cluster_free(cl);
    }
}

/* The coordinator's disk is full. */
Test(coordinator_renew, write_taken_by_one_witness_continues_in_the_next_generation)
{
    unsigned nodes[16];
    cl_request q;
    kvt_cluster *cl = begin_forwarded(19, nodes, &q);

    q.r.space = CL_LWW; /* so that the write has witnesses */
    q.r.flags = KV_PRIMARIES_ONLY;
    cr_assert_eq(kvt_cluster_call(cl, nodes[0], &q), KV_OK);
    kvt_cluster_run_ns(cl, 1000 * MS);
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_WRITE, 0, 2, KV_ENOSPC); /* the write and a
                                                                              hint */
    cl->cut[nodes[0]][nodes[2]] = true;
    kvt_cluster_begin(cl, nodes[0], &q);
    kvt_cluster_run_ns(cl, 1000 * MS);
    cr_assert_eq(q.dones, 0);
    for (unsigned i = 0; i < 3; i++)
        cl_set_generation(cl, nodes[i], "key", 1);
    cl->cut[nodes[0]][nodes[2]] = false;
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

#define MANY 150u

/* Begins a generation this number of events after both witnesses have got the offer. */
static void begin_generation_after(unsigned steps)
{
    static cl_request many[MANY];
    unsigned nodes[16];
    cl_request before;
    kvt_cluster *cl = begin_forwarded(18, nodes, &before);
    kvi_jobs *origin = &cl->nodes[nodes[3]].c->jobs;
    kvi_object o;

    cl_isolate(cl, nodes[0], true);
    cr_assert_eq(kvt_cluster_call(cl, nodes[1], &before), KV_OK);
    cl_isolate(cl, nodes[0], false);
    cl->delay_max_ns = MS / 100;
    /* All writes are admitted at once, so more of them wait than one offer can have. */
    origin->lane.window = UINT32_MAX;
    kvi_recent_note_greatest(&origin->lane.used, UINT32_MAX, origin->cluster->now_ns);
    for (unsigned i = 0; i < MANY; i++) {
        cl_request_init(cl, &many[i], KVI_REQUEST_PUT, "key", "after");
        kvt_cluster_begin(cl, nodes[3], &many[i]);
    }
    while (cl->delivered[KVI_WIRE_OFFER] < 2)
        cr_assert(kvt_cluster_step(cl));
    for (unsigned i = 0; i < steps; i++)
        cr_assert(kvt_cluster_step(cl));
    for (unsigned i = 0; i < 3; i++)
        cl_set_generation(cl, nodes[i], "key", 1);
    kvt_cluster_run_ns(cl, 5000 * MS);
    for (unsigned i = 0; i < MANY; i++) {
        cr_assert_eq(many[i].r.err, KV_OK, "%u: %s", i, many[i].r.detail);
        cl_request_deinit(&many[i]);
    }
    cr_assert_eq(kvi_coordinator_statistics(cl->nodes[nodes[0]].c)->forwards_served, MANY);
    cr_assert_eq(kvi_coordinator_statistics(cl->nodes[nodes[1]].c)->forwards_served, 0,
                 "after %u steps", steps);
    kvi_object_init(&o, &cl->mem);
    cr_assert(cl_object(cl, nodes[0], 1, before.r.key, &o));
    cr_assert_eq(o.count, 1, "%u siblings after %u steps", o.count, steps);
    kvi_object_deinit(&o);
    cl_request_deinit(&before);
    kvt_cluster_free(cl);
}

/* The coordinator was isolated while the key was written. The witnesses' objects are being sent to
 * it when a generation begins, and many writes wait. */
Test(coordinator_renew, objects_of_witnesses_are_requested_again_in_a_new_generation)
{
    for (unsigned steps = 0; steps < 40; steps++)
        begin_generation_after(steps);
}
