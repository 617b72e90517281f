/*
 * Additions that share a proposal (strong/bundle.h) take effect once, and each returns the number
 * directly after it. Each test plays a schedule that breaks a simpler protocol.
 */
#include <criterion/criterion.h>

#include "cluster/strong/bundle.h"
#include "support/cluster.h"
#include "support/failmem.h"

#define MS       KVI_MS_NS
#define REPLICAS 5u
#define ALL      0x1fu /* replicas, a bit for each */
#define ASKED    8u

/* A cluster of six nodes, of which five have replicas of "k". */
typedef struct fixture {
    kvt_cluster *cl;
    uint32_t space;
    unsigned replica[REPLICAS], writer; /* the writer has none */
    cl_request asked[ASKED];            /* at the writer */
    unsigned count;
} fixture;

static void begin(fixture *s, const kvi_mem *mem)
{
    kvi_ring_policy policy = {.n = REPLICAS, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    unsigned nodes[KVI_RING_LIST_MAX];
    kvi_ring *ring = NULL;
    uint32_t spaces;

    s->count = 0;
    s->cl = kvt_cluster_new(1, REPLICAS + 1, REPLICAS, mem);
    cr_assert_eq(kvi_ring_add_space(s->cl->ring, "strong", &policy, &ring), KV_OK);
    cl_set_ring(s->cl, ring);
    (void)kvi_ring_spaces(ring, &spaces);
    s->space = kvi_ring_spaces(ring, &spaces)[spaces - 1].id;
    cr_assert_eq(cl_preflist(s->cl, "k", REPLICAS, nodes), REPLICAS + 1);
    memcpy(s->replica, nodes, sizeof s->replica);
    s->writer = nodes[REPLICAS];
}

static void end(fixture *s)
{
    for (unsigned i = 0; i < s->count; i++)
        cl_request_deinit(&s->asked[i]);
    kvt_cluster_free(s->cl);
}

/* Prepares the next request of the writer: a put, or without a value an addition. */
static kvi_request *prepare(fixture *s, const char *value, int64_t delta)
{
    cl_request *q = &s->asked[s->count++];

    if (value)
        cl_request_init(s->cl, q, KVI_REQUEST_PUT, "k", value);
    else
        cl_addition_init(s->cl, q, "k", delta);
    q->r.space = s->space;
    q->r.timeout_ns = 10000 * MS;
    return &q->r;
}

static void start(fixture *s, unsigned from)
{
    for (unsigned i = from; i < s->count; i++)
        kvt_cluster_begin(s->cl, s->writer, &s->asked[i]);
}

/* Starts additions of 1, 10 and 100. */
static void start_three(fixture *s)
{
    for (int64_t delta = 1; delta <= 100; delta *= 10)
        (void)prepare(s, NULL, delta);
    start(s, s->count - 3);
}

/* Connects the writer to these replicas only. */
static void reach(fixture *s, unsigned replicas)
{
    for (unsigned i = 0; i < REPLICAS; i++)
        s->cl->cut[s->writer][s->replica[i]] = !(replicas >> i & 1);
}

static bool is_proposing(const fixture *s)
{
    for (size_t i = 0; i < s->cl->parcel_count; i++) {
        const cl_parcel *p = &s->cl->parcels[i];

        if (p->from == s->writer && p->sent.m.kind == KVI_WIRE_REGISTER &&
            p->sent.m.u.reg.what == KVI_WIRE_REGISTER_ACCEPT)
            return true;
    }
    return false;
}

/* Delivers or drops the messages in flight. */
static void flush(fixture *s)
{
    for (size_t i = 0; i < s->cl->parcel_count; i++)
        s->cl->parcels[i].at_ns = s->cl->now_ns;
    kvt_cluster_run_ns(s->cl, 1);
}

/* The writer gets its promises from some replicas, and its proposal reaches only others. Then it
 * reaches none. */
static void propose(fixture *s, unsigned promising, unsigned accepting)
{
    reach(s, promising);
    while (!is_proposing(s))
        cr_assert(kvt_cluster_step(s->cl));
    reach(s, accepting);
    flush(s);
    reach(s, 0);
    kvt_cluster_run_ns(s->cl, 20 * MS);
    flush(s);
}

/* Makes the writer begin another attempt (strong.h, 11). */
static void interrupt(fixture *s)
{
    s->cl->nodes[s->writer].fx.cluster.restarts++;
    kvi_coordinator_ring_changed(s->cl->nodes[s->writer].c);
}

/* Adds at replica 0, which asks the first three replicas. Returns the sum. */
static int64_t add_at_replica(fixture *s, int64_t delta)
{
    cl_request q;

    cl_addition_init(s->cl, &q, "k", delta);
    q.r.space = s->space;
    s->cl->cut[s->replica[0]][s->replica[3]] = s->cl->cut[s->replica[0]][s->replica[4]] = true;
    cr_assert_eq(kvt_cluster_call(s->cl, s->replica[0], &q), KV_OK, "%s", q.r.detail);
    cl_request_deinit(&q);
    return q.r.sum;
}

static void finish(fixture *s, unsigned replicas)
{
    reach(s, replicas);
    for (unsigned i = 0; i < s->count; i++)
        while (s->asked[i].dones == 0)
            cr_assert(kvt_cluster_step(s->cl));
}

static void expect_sum(const fixture *s, unsigned i, int64_t sum)
{
    const kvi_request *r = &s->asked[i].r;

    cr_assert_eq(r->err, KV_OK, "addition %u: %s", i, r->detail);
    cr_assert_eq(r->sum, sum, "addition %u returns %lld, not %lld", i, (long long)r->sum,
                 (long long)sum);
}

static void expect_number(fixture *s, int64_t number)
{
    int64_t found = add_at_replica(s, 0);

    cr_assert_eq(found, number, "the key has %lld, not %lld", (long long)found, (long long)number);
}

/* The proposal of three additions reaches one replica. Another node completes it, and adds 1000. */
static void begin_completed_by_another(fixture *s)
{
    begin(s, NULL);
    start_three(s);
    propose(s, ALL, 1u << 0);
    cr_assert_eq(add_at_replica(s, 1000), 1111);
}

Test(strong_bundle, a_proposal_that_another_node_completes_is_not_applied_again)
{
    fixture s;

    begin_completed_by_another(&s);
    finish(&s, ALL);
    expect_number(&s, 1111);
    expect_sum(&s, 0, 1);
    expect_sum(&s, 1, 11);
    expect_sum(&s, 2, 111);
    end(&s);
}

Test(strong_bundle, the_end_of_the_leader_ends_no_other_member)
{
    for (unsigned canceled = 0; canceled < 2; canceled++) {
        fixture s;

        begin(&s, NULL);
        prepare(&s, NULL, 1)->timeout_ns = 1000 * MS;
        (void)prepare(&s, NULL, 10);
        (void)prepare(&s, NULL, 100);
        start(&s, 0);
        propose(&s, ALL, 1u << 0);
        if (canceled)
            kvi_coordinator_cancel(s.cl->nodes[s.writer].c, &s.asked[0].r);
        kvt_cluster_run_ns(s.cl, (canceled ? 1 : 1000) * MS);
        cr_assert(s.asked[0].dones == 1 && s.asked[0].r.err == KV_EUNCERTAIN);
        cr_assert_eq(add_at_replica(&s, 1000), 1111);
        finish(&s, ALL);
        expect_number(&s, 1111);
        expect_sum(&s, 1, 11);
        expect_sum(&s, 2, 111);
        end(&s);
    }
}

Test(strong_bundle, a_member_that_has_ended_is_not_proposed_again)
{
    fixture s;

    begin(&s, NULL);
    start_three(&s);
    propose(&s, ALL, 0);
    kvi_coordinator_cancel(s.cl->nodes[s.writer].c, &s.asked[1].r);
    interrupt(&s);
    finish(&s, ALL);
    cr_assert_eq(s.asked[1].r.err, KV_EUNCERTAIN);
    expect_sum(&s, 2, 101);
    end(&s);
}

/* An addition of 1000 has reached only replica 1. The first proposal does not see it, the second
 * one does, and the third attempt finds the first proposal. */
Test(strong_bundle, the_sums_are_those_of_the_proposal_that_has_taken_effect)
{
    fixture s;

    begin(&s, NULL);
    prepare(&s, NULL, 1000)->timeout_ns = 1000 * MS;
    start(&s, 0);
    propose(&s, ALL, 1u << 1);
    finish(&s, 0);
    start_three(&s);
    propose(&s, 1u << 0 | 1u << 2 | 1u << 3, 1u << 0);
    interrupt(&s);
    propose(&s, 1u << 1 | 1u << 2 | 1u << 3, 0);
    interrupt(&s);
    finish(&s, 1u << 0 | 1u << 2 | 1u << 3);
    expect_number(&s, 111);
    expect_sum(&s, 1, 1);
    expect_sum(&s, 3, 111);
    end(&s);
}

/* The first proposal reaches one replica, the second none. The third attempt finds the first. */
Test(strong_bundle, no_request_joins_a_pending_proposal)
{
    fixture s;

    begin(&s, NULL);
    start_three(&s);
    propose(&s, ALL, 1u << 0);
    (void)prepare(&s, NULL, 1000);
    start(&s, 3);
    kvt_cluster_run_ns(s.cl, MS);
    interrupt(&s);
    propose(&s, ALL & ~(1u << 0), 0);
    interrupt(&s);
    finish(&s, 1u << 0 | 1u << 1 | 1u << 2);
    expect_number(&s, 1111);
    expect_sum(&s, 3, 1111);
    end(&s);
}

Test(strong_bundle, the_remembered_number_refuses_no_addition)
{
    fixture s;

    begin(&s, NULL);
    (void)prepare(&s, NULL, INT64_MAX);
    start(&s, 0);
    finish(&s, ALL);
    cr_assert_eq(add_at_replica(&s, -INT64_MAX), 0);
    (void)prepare(&s, NULL, 1);
    start(&s, 1);
    finish(&s, ALL);
    expect_sum(&s, 1, 1);
    end(&s);
}

static int put_with_context_of(fixture *s, unsigned i)
{
    prepare(s, "0", 0)->context = kvi_buf_slice(&s->asked[i].r.sealed);
    return kvt_cluster_call(s->cl, s->writer, &s->asked[s->count - 1]);
}

Test(strong_bundle, puts_and_refusals_take_their_place_in_one_proposal)
{
    fixture s;

    begin(&s, NULL);
    (void)prepare(&s, NULL, 1);
    prepare(&s, NULL, 10)->condition = KV_IF_ABSENT;
    (void)prepare(&s, "text", 0);
    (void)prepare(&s, NULL, 100);
    (void)prepare(&s, "5", 0);
    (void)prepare(&s, NULL, 1000);
    start(&s, 0);
    while (s.asked[0].dones == 0)
        cr_assert(kvt_cluster_step(s.cl));
    cr_assert_eq(s.asked[5].dones, 1, "the last member needs another round");
    expect_sum(&s, 0, 1);
    cr_assert_eq(s.asked[1].r.err, KV_ECONFLICT);
    cr_assert_eq(s.asked[2].r.err, KV_OK);
    cr_assert_eq(s.asked[3].r.err, KV_ERANGE);
    expect_sum(&s, 5, 1005);
    cr_assert_eq(put_with_context_of(&s, 0), KV_ECONFLICT);
    cr_assert_eq(put_with_context_of(&s, 5), KV_OK);
    end(&s);
}

/* The first proposal has reached one replica, which the later attempts miss. */
Test(strong_bundle, answers_that_are_not_kept_are_uncertain)
{
    for (unsigned more = KVI_STRONG_PROPOSALS_MAX - 1; more <= KVI_STRONG_PROPOSALS_MAX; more++) {
        fixture s;

        begin(&s, NULL);
        prepare(&s, NULL, 1)->timeout_ns = 600000 * MS;
        prepare(&s, NULL, 10)->timeout_ns = 600000 * MS;
        start(&s, 0);
        propose(&s, ALL, 1u << 0);
        for (unsigned i = 0; i < more; i++) {
            interrupt(&s);
            propose(&s, ALL & ~(1u << 0), 0);
        }
        interrupt(&s);
        finish(&s, 1u << 0 | 1u << 1 | 1u << 2);
        cr_assert_eq(s.asked[1].r.err, more < KVI_STRONG_PROPOSALS_MAX ? KV_OK : KV_EUNCERTAIN);
        expect_number(&s, 11);
        end(&s);
    }
}

Test(strong_bundle, additions_without_memory_take_effect_as_they_say)
{
    for (size_t n = 0, failed = 1; failed; n++) {
        kvt_failmem fail;
        kvi_mem mem;
        int64_t number;
        fixture s;

        kvt_failmem_init(&fail, &mem);
        begin(&s, &mem);
        kvt_failmem_arm(&fail, n, false);
        start_three(&s);
        finish(&s, ALL);
        failed = kvt_failmem_disarm(&fail);
        number = add_at_replica(&s, 0);
        for (unsigned i = 0; i < s.count; i++, number /= 10) {
            int err = s.asked[i].r.err;

            cr_assert(number % 10 == (err == KV_OK) || (err == KV_EUNCERTAIN && number % 10 == 1),
                      "allocation %zu, addition %u: %d", n, i, err);
        }
        end(&s);
    }
}
