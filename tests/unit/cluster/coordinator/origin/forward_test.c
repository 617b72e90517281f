/*
 * Forwarded writes are executed once, whatever the network does; and the scoreboards that ensure
 * it.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/coordinator/impl.h"
#include "support/cluster.h"

Test(coordinator_forward, duplicates_are_executed_once)
{
    kvt_cluster *cl = kvt_cluster_new(31, 5, 3, NULL);
    unsigned nodes[16];
    kvi_object o;
    cl_request q;

    cl->double_ppm = 1000000;
    cl_preflist(cl, "key", 3, nodes);
    for (unsigned i = 0; i < 20; i++) {
        char value[8];

        snprintf(value, sizeof value, "v%u", i);
        cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", value);
        cl_empty_context(cl, &q);
        cr_assert_eq(kvt_cluster_call(cl, nodes[3 + i % 2], &q), KV_OK);
        cl_request_deinit(&q);
    }
    kvt_cluster_run_ns(cl, 10 * KVI_SECOND_NS);
    kvi_object_init(&o, &cl->mem);
    cr_assert(cl_object(cl, nodes[0], 1, kvi_slice_of("key", 3), &o));
    cr_assert_eq(o.count, 20, "a doubled forward was applied twice: %u siblings of 20 writes",
                 o.count);
    kvi_object_deinit(&o);
    kvt_cluster_free(cl);
}

Test(coordinator_forward, dot_dropped_by_a_fallback_replica_is_not_minted_again)
{
    kvt_cluster *cl = kvt_cluster_new(32, 4, 3, NULL);
    unsigned nodes[16];
    kvi_object o;
    cl_request q;

    cl_preflist(cl, "key", 3, nodes);
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; i < 3; i++)
            cl_isolate(cl, nodes[i], true);
        cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", round ? "b" : "a");
        cl_empty_context(cl, &q);
        q.r.w = 1;
        cr_assert_eq(kvt_cluster_call(cl, nodes[3], &q), KV_OK, "%s", q.r.detail);
        cr_assert_eq(q.r.fallbacks, 1);
        kvt_cluster_run_ns(cl, 10 * KVI_MS_NS);
        for (unsigned i = 0; i < 3; i++)
            cl_isolate(cl, nodes[i], false);
        kvt_cluster_run_ns(cl, 100 * KVI_SECOND_NS);
        cr_assert_eq(kvi_hints_kept_for(&cl->nodes[nodes[3]].r->replica.hints, 0), 0,
                     "hints do not come home: a dot was minted twice");
        cl_request_deinit(&q);
    }
    kvi_object_init(&o, &cl->mem);
    cr_assert(cl_object(cl, nodes[0], 1, kvi_slice_of("key", 3), &o));
    cr_assert_eq(o.count, 2, "a dot was minted twice: %u siblings of 2 writes", o.count);
    kvi_object_deinit(&o);
    kvt_cluster_free(cl);
}

/* All nodes refuse the write again and again, until its timeout at any moment. */
Test(coordinator_forward, write_refused_by_all_is_not_uncertain)
{
    kvt_cluster *cl = kvt_cluster_new(33, 4, 3, NULL);
    unsigned nodes[16];

    cl->delay_max_ns = 100000; /* some messages take 30 ms, less than the time that the origin
                                  reserves for an answer */
    cl_preflist(cl, "key", 3, nodes);
    cl_isolate(cl, nodes[2], true);
    for (unsigned i = 0; i < 500; i++) {
        cl_request q;

        cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
        q.r.w = KV_ALL;
        q.r.flags = KV_PRIMARIES_ONLY;
        q.r.timeout_ns = 500 * KVI_MS_NS + i * UINT64_C(100000);
        cr_assert_eq(kvt_cluster_call(cl, nodes[3], &q), KV_EUNAVAILABLE, "%u: %s", i, q.r.detail);
        cl_request_deinit(&q);
    }
    kvt_cluster_free(cl);
}

/* All sequence numbers of the first primary are in use. While the second write waits for one, that
 * node becomes unreachable. */
Test(coordinator_forward, one_that_waits_for_a_sequence_number_goes_to_another_node)
{
    kvt_cluster *cl = kvt_cluster_new(34, 5, 3, NULL);
    unsigned nodes[16];
    cl_request first, q;

    cl_preflist(cl, "key", 3, nodes);
    cl_request_init(cl, &first, KVI_REQUEST_PUT, "key", "first");
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    cl->cut[nodes[3]][nodes[0]] = true;
    kvt_cluster_begin(cl, nodes[3], &first);
    kvt_cluster_run_ns(cl, KVI_MS_NS);
    kvi_jobs_peer_of(&cl->nodes[nodes[3]].c->jobs, nodes[0] + 1)->next_seq += KVI_DEDUP_NUMBERS;
    kvt_cluster_begin(cl, nodes[3], &q);
    kvt_cluster_run_ns(cl, 5 * KVI_MS_NS);
    cr_assert_eq(q.dones, 0);
    cl_isolate(cl, nodes[0], true);
    while (first.dones == 0 || q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(first.r.err, KV_OK, "%s", first.r.detail);
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    cl_request_deinit(&first);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

Test(coordinator_forward, scoreboard_knows_each_sequence_once)
{
    kvi_dedup *r = NULL;
    kvi_slice kept;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    cr_assert_eq(kvi_dedup_new(&mem, &r), KV_OK);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 5, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 5, 0), KVI_DEDUP_SEEN);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 3, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 11, 5, 0), KVI_DEDUP_NEW, "another opening");
    cr_assert_eq(kvi_dedup_check(r, 2, 10, 5, 0), KVI_DEDUP_NEW, "another origin");
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 5 + KVI_DEDUP_NUMBERS - 1, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 5, 0), KVI_DEDUP_SEEN);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 6, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 4, 0), KVI_DEDUP_BELOW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, 3, 0), KVI_DEDUP_BELOW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, UINT64_C(1) << 40, 0), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1, 10, (UINT64_C(1) << 40) - 7, 0), KVI_DEDUP_NEW);
    cr_assert_not(kvi_dedup_find_answer(r, 1, 10, 5, &kept));
    kvi_dedup_keep_answer(r, 1, 10, 5, kvi_slice_of("answer", 6));
    cr_assert(kvi_dedup_find_answer(r, 1, 10, 5, &kept));
    cr_assert(kvi_slice_eq(kept, kvi_slice_of("answer", 6)));
    for (unsigned i = 0; i < KVI_DEDUP_ANSWERS; i++)
        kvi_dedup_keep_answer(r, 2, 10, i, kvi_slice_of("other", 5));
    cr_assert_not(kvi_dedup_find_answer(r, 1, 10, 5, &kept), "the oldest goes first");
    kvi_dedup_free(r);
}

Test(coordinator_forward, scoreboards_are_bounded_and_forgotten_only_when_quiet)
{
    kvi_dedup *r = NULL;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    cr_assert_eq(kvi_dedup_new(&mem, &r), KV_OK);
    for (uint64_t i = 0; i < KVI_DEDUP_ORIGINS; i++)
        cr_assert_eq(kvi_dedup_check(r, i + 1, 10, 1, i), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 1u << 30, 10, 1, KVI_DEDUP_QUIET_NS - 1), KVI_DEDUP_BELOW);
    cr_assert_eq(kvi_dedup_check(r, 1u << 30, 10, 1, KVI_DEDUP_QUIET_NS), KVI_DEDUP_NEW);
    cr_assert_eq(kvi_dedup_check(r, 2, 10, 1, KVI_DEDUP_QUIET_NS), KVI_DEDUP_SEEN);
    kvi_dedup_free(r);
}

/* The only replica is the origin, so no other node can coordinate. The counts stand for writes that
 * wait for its disk. */
Test(coordinator_forward, piled_up_writes_give_way_while_the_budget_is_used_up)
{
    enum { BUDGET = 4 << 20, QUARTER = BUDGET / 4 / KVI_JOBS_REQUEST_BYTES };
    kvt_cluster *cl = kvt_cluster_new(36, 1, 1, NULL);
    kvi_coordinator *c = cl->nodes[0].c;
    kvi_budget *budget = &cl->nodes[0].budget;

    budget->limit = BUDGET;
    for (unsigned i = 0; i < 4; i++) {
        bool scarce = i % 2, many = i / 2;
        cl_request q;

        kvi_budget_charge(budget, KVI_BUDGET_TABLE, scarce ? BUDGET : 0);
        c->writers += many ? 3 * QUARTER : QUARTER;
        cr_assert_eq(kvi_coordinator_is_overfull(c), scarce || many, "the share stays the same");
        cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
        cr_assert_eq(kvt_cluster_call(cl, 0, &q), scarce && many ? KV_EBUSY : KV_OK,
                     "the node piles up its own writes");
        cl_request_deinit(&q);
        c->writers -= many ? 3 * QUARTER : QUARTER;
        kvi_budget_release(budget, KVI_BUDGET_TABLE, scarce ? BUDGET : 0);
    }
    kvt_cluster_free(cl);
}
