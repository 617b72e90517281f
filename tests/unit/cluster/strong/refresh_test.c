/*
 * The refresh of a comparison (strong/strong.h, 12, 21, 22) makes the replicas of a key
 * equal. A promise that a failed proposer has left at one voter does not stop it.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "cluster/coordinator/impl.h"
#include "cluster/replica/stored/register.h"
#include "cluster/strong/strong.h"
#include "support/cluster.h"
#include "support/failmem.h"

#define REPLICAS 3u
#define SEEDS    4u
#define HIGH     100000u /* the counter of the promise that is left; no retry skips that far */
#define HELD     (UINT64_MAX / 2) /* when a parcel arrives that the test holds back */

/* A cluster of four nodes, three of which have a replica of "k". */
typedef struct fixture {
    kvt_cluster *cl;
    uint32_t space;
    unsigned replica[KVI_RING_LIST_MAX], writer; /* the writer has none */
    kvt_failmem fail;
} fixture;

/* behind: the last replica misses the value. */
static void begin(fixture *s, uint64_t seed, const char *value, bool behind)
{
    kvi_ring_policy policy = {.n = REPLICAS, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *ring = NULL;
    uint32_t spaces;
    cl_request q;
    kvi_mem mem;

    kvt_failmem_init(&s->fail, &mem);
    s->cl = kvt_cluster_new(seed, REPLICAS + 1, REPLICAS, &mem);
    cr_assert_eq(kvi_ring_add_space(s->cl->ring, "strong", &policy, &ring), KV_OK);
    cl_set_ring(s->cl, ring);
    (void)kvi_ring_spaces(ring, &spaces);
    s->space = kvi_ring_spaces(ring, &spaces)[spaces - 1].id;
    cr_assert_eq(cl_preflist(s->cl, "k", REPLICAS, s->replica), REPLICAS + 1);
    s->writer = s->replica[REPLICAS];

    cl_isolate(s->cl, s->replica[REPLICAS - 1], behind);
    cl_request_init(s->cl, &q, KVI_REQUEST_PUT, "k", NULL);
    q.r.space = s->space;
    q.r.value = kvi_slice_of(value, strlen(value));
    cr_assert_eq(kvt_cluster_call(s->cl, s->writer, &q), KV_OK, "%s", q.r.detail);
    cl_request_deinit(&q);
    kvt_cluster_run_ns(s->cl, KVI_STRONG_PROMISE_NS);
    cl_isolate(s->cl, s->replica[REPLICAS - 1], false);
}

/* Lets a put fail that has reached only this voter, and has asked it for a high promise. late: it
 * asks for a still higher one, and the request stays on the network. */
static void fail_put(fixture *s, unsigned voter, bool late)
{
    kvt_cluster *cl = s->cl;
    unsigned asked = 0;
    cl_request q;

    for (unsigned i = 0; i < REPLICAS; i++)
        cl->cut[s->writer][s->replica[i]] = i != voter;
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "k", "lost");
    q.r.space = s->space;
    kvt_cluster_begin(cl, s->writer, &q);
    while (q.dones == 0) {
        for (size_t i = 0; i < cl->parcel_count; i++) {
            kvi_wire_message *m = &cl->parcels[i].sent.m;

            if (m->kind == KVI_WIRE_REGISTER && m->u.reg.what == KVI_WIRE_REGISTER_PREPARE) {
                m->u.reg.counter = late ? 10 * HIGH : HIGH;
                if (late)
                    cl->parcels[i].at_ns = HELD;
                asked += cl->parcels[i].to == s->replica[voter];
            }
        }
        cr_assert(kvt_cluster_step(cl));
    }
    cr_assert(q.r.err == KV_EUNAVAILABLE && asked > 0, "%s", q.r.detail);
    cl_request_deinit(&q);
    kvt_cluster_run_ns(cl, KVI_STRONG_PROMISE_NS);
}

static void leave_promise(fixture *s, unsigned voter)
{
    fail_put(s, voter, false);
}

/* Delivers the held requests, and returns true, if a voter has just refused a first attempt. */
static bool release_at_refusal(kvt_cluster *cl)
{
    bool refused = false;

    for (size_t i = 0; i < cl->parcel_count; i++) {
        const kvi_wire_message *m = &cl->parcels[i].sent.m;

        refused = refused || (m->kind == KVI_WIRE_REGISTER_ANSWER && !m->u.reg_answer.granted &&
                              m->u.reg_answer.counter < HIGH);
    }
    for (size_t i = 0; refused && i < cl->parcel_count; i++)
        if (cl->parcels[i].at_ns == HELD)
            cl->parcels[i].at_ns = cl->now_ns;
    return refused;
}

static void note_end(kvi_refresh *refresh)
{
    refresh->done = NULL;
}

/* Returns true if another voter has refused the first attempt. */
static bool refresh_at(fixture *s, unsigned voter, bool patient)
{
    bool refused = false;
    kvi_refresh refresh = {
        .space = s->space, .key = kvi_slice_of("k", 1), .patient = patient, .done = note_end};

    cr_assert_eq(kvi_strong_refresh(&s->cl->nodes[s->replica[voter]].c->proposer, &refresh), KV_OK);
    while (refresh.done) {
        refused |= release_at_refusal(s->cl);
        cr_assert(kvt_cluster_step(s->cl));
    }
    cr_assert_eq(refresh.err, KV_OK, "at voter %u: %s", voter, kv_strerror(refresh.err));
    return refused;
}

/* Returns how many replicas have accepted a version above the promise that was left. */
static unsigned count_refreshed(const fixture *s)
{
    unsigned count = 0;

    for (unsigned i = 0; i < REPLICAS; i++) {
        kvi_register ballots;
        kvi_object o;

        kvi_object_init(&o, &s->cl->mem);
        if (cl_object(s->cl, s->replica[i], s->space, kvi_slice_of("k", 1), &o)) {
            cr_assert_eq(kvi_register_take(&o, &ballots), KV_OK);
            count += ballots.accepted.counter > HIGH;
        }
        kvi_object_deinit(&o);
    }
    return count;
}

/* Tries each voter with the promise, and each one as the proposer: first in regular comparisons,
 * then in those of kv_repair(). */
static void refresh_past_a_promise(const char *value, bool behind)
{
    for (unsigned run = 0; run < 2 * SEEDS * REPLICAS * REPLICAS; run++) {
        unsigned promiser = run % REPLICAS, proposer = run / REPLICAS % REPLICAS;
        fixture s;

        begin(&s, run + 1, value, behind);
        leave_promise(&s, promiser);
        cr_assert_eq(cl_holders(s.cl, s.space, kvi_slice_of("k", 1), value), REPLICAS - behind);
        refresh_at(&s, proposer, run < SEEDS * REPLICAS * REPLICAS);
        cr_assert_eq(count_refreshed(&s), REPLICAS,
                     "run %u: the replicas differ; voter %u has the promise, voter %u proposes",
                     run, promiser, proposer);
        cr_assert_eq(cl_holders(s.cl, s.space, kvi_slice_of("k", 1), value), REPLICAS);
        kvt_cluster_free(s.cl);
    }
}

Test(strong_refresh, a_short_version_passes_a_promise_that_is_left)
{
    refresh_past_a_promise("value", true);
    refresh_past_a_promise("value", false);
}

Test(strong_refresh, a_long_version_passes_a_promise_that_is_left)
{
    static char value[2 * KVI_STRONG_LONG_BYTES];

    memset(value, 'x', sizeof value - 1);
    refresh_past_a_promise(value, true);
    refresh_past_a_promise(value, false);
}

/* In the first attempt the voters choose the ballot, so the proposer's own node never refuses it.
 * That node gets its promise before the second one. */
Test(strong_refresh, a_second_attempt_passes_a_promise_at_its_own_node)
{
    static char value[2 * KVI_STRONG_LONG_BYTES];
    unsigned second_attempts = 0;

    memset(value, 'x', sizeof value - 1);
    for (unsigned run = 0; run < 8 * SEEDS; run++) {
        fixture s;

        begin(&s, run + 1, value, true);
        leave_promise(&s, REPLICAS - 1);
        fail_put(&s, 0, true);
        second_attempts += refresh_at(&s, 0, true);
        cr_assert_eq(count_refreshed(&s), REPLICAS, "run %u: the replicas differ", run);
        kvt_cluster_free(s.cl);
    }
    cr_assert_gt(second_attempts, 0);
}

/* Such a voter has no say in the ballot. It would compare itself with the others without end. */
Test(strong_refresh, a_voter_from_a_backup_gets_the_version_past_its_promise)
{
    for (unsigned run = 0; run < SEEDS * REPLICAS * 2; run++) {
        fixture s;

        begin(&s, run + 1, "value", true);
        leave_promise(&s, REPLICAS - 1);
        s.cl->nodes[s.replica[REPLICAS - 1]].fx.cluster.restored = true;
        refresh_at(&s, run % REPLICAS, run % 2);
        cr_assert_eq(count_refreshed(&s), REPLICAS, "run %u: the voter from a backup stays behind",
                     run);
        kvt_cluster_free(s.cl);
    }
}

static bool has_accepted(const fixture *s, unsigned node, uint64_t counter)
{
    kvi_register ballots;
    kvi_object o;

    kvi_object_init(&o, &s->cl->mem);
    cr_assert(cl_object(s->cl, node, s->space, kvi_slice_of("k", 1), &o));
    cr_assert_eq(kvi_register_take(&o, &ballots), KV_OK);
    kvi_object_deinit(&o);
    return ballots.accepted.counter == counter;
}

/* Returns true for a proposal. promising: a voter was asked for a promise. */
static bool judge_long(const fixture *s, const cl_parcel *p, bool *promising)
{
    const kvi_wire_message *m = &p->sent.m;
    uint8_t what = m->kind == KVI_WIRE_REGISTER ? m->u.reg.what : 0;

    *promising = *promising || what == KVI_WIRE_REGISTER_PREPARE;
    if (m->kind == KVI_WIRE_REGISTER_ANSWER && !*promising)
        cr_assert_lt(m->u.reg_answer.version.len, KVI_STRONG_LONG_BYTES, "a read brings the value");
    if (what == KVI_WIRE_REGISTER_ACCEPT)
        cr_assert(has_accepted(s, p->from, m->u.reg.counter),
                  "the version is sent although another refresh may have outbid it");
    return what == KVI_WIRE_REGISTER_ACCEPT;
}

Test(strong_refresh, a_long_version_travels_only_when_it_is_needed)
{
    static char value[2 * KVI_STRONG_LONG_BYTES];

    memset(value, 'x', sizeof value - 1);
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        kvi_refresh refresh = {.key = kvi_slice_of("k", 1), .patient = true, .done = note_end};
        bool promising = false, proposed = false;
        fixture s;

        begin(&s, seed, value, true);
        kvt_cluster_run_ns(s.cl, KVI_STRONG_PROMISE_NS);
        refresh.space = s.space;
        cr_assert_eq(kvi_strong_refresh(&s.cl->nodes[s.replica[0]].c->proposer, &refresh), KV_OK);
        while (refresh.done) {
            cr_assert(kvt_cluster_step(s.cl));
            for (size_t i = 0; i < s.cl->parcel_count && !proposed; i++)
                proposed = judge_long(&s, &s.cl->parcels[i], &promising);
        }
        cr_assert(proposed);
        cr_assert_eq(cl_holders(s.cl, s.space, kvi_slice_of("k", 1), value), REPLICAS);
        kvt_cluster_free(s.cl);
    }
}

/* The first replica has lost the register, and the last one has missed the write. Regains the
 * register while this allocation fails, and returns false if there are fewer allocations.
 * restored: a bit for each replica that continues from a backup. */
static bool regain(const char *value, unsigned restored, size_t allocation)
{
    kvi_refresh refresh = {.key = kvi_slice_of("k", 1), .regains = true, .done = note_end};
    cl_node *damaged;
    bool failed;
    fixture s;

    begin(&s, 1, value, true);
    damaged = &s.cl->nodes[s.replica[0]];
    kvt_effects_fail(&damaged->fx, KVT_READ, 0, SIZE_MAX, KV_ECORRUPT);
    damaged->fx.cluster.ballots.highest = HIGH; /* in place of the new generation */
    for (unsigned i = 0; i < REPLICAS; i++)
        s.cl->nodes[s.replica[i]].fx.cluster.restored = restored >> i & 1;
    refresh.space = s.space;
    cr_assert_eq(kvi_strong_refresh(&damaged->c->proposer, &refresh), KV_OK);
    kvt_failmem_arm(&s.fail, allocation, false);
    while (refresh.done)
        cr_assert(kvt_cluster_step(s.cl));
    failed = kvt_failmem_disarm(&s.fail);
    cr_assert(failed || (refresh.err == KV_OK && count_refreshed(&s) == REPLICAS));
    cr_assert_geq(cl_holders(s.cl, s.space, refresh.key, value), REPLICAS - failed,
                  "restored %u, allocation %zu: an acknowledged put is lost", restored, allocation);
    kvt_cluster_free(s.cl);
    return failed;
}

Test(strong_refresh, a_lost_register_is_regained_from_the_only_voter_that_has_it)
{
    static char value[2 * KVI_STRONG_LONG_BYTES];

    memset(value, 'x', sizeof value - 1);
    for (unsigned restored = 0; restored < 1u << REPLICAS; restored++)
        for (size_t allocation = 0; regain(value, restored, allocation); allocation++)
            continue;
}
