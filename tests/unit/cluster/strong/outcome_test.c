/*
 * The outcome that a write to a strong keyspace reports (strong/strong.h) is what has become
 * of it: a write that succeeds has taken effect, and one that fails with KV_ECONFLICT never will.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "cluster/coordinator/impl.h"
#include "cluster/strong/strong.h"
#include "cluster/tombstones/gc_scan.h"
#include "support/cluster.h"
#include "support/failmem.h"

#define MS    KVI_MS_NS
#define SEEDS 60u

/* Starts a cluster with a strong keyspace, and returns the id of that. mem: as for
 * kvt_cluster_new(). */
static uint32_t start(kvt_cluster **cl, uint64_t seed, unsigned count, uint8_t n,
                      const kvi_mem *mem)
{
    kvi_ring_policy policy = {.n = n, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *ring = NULL;
    uint32_t spaces;

    *cl = kvt_cluster_new(seed, count, n, mem);
    cr_assert_eq(kvi_ring_add_space((*cl)->ring, "strong", &policy, &ring), KV_OK);
    cl_set_ring(*cl, ring);
    (void)kvi_ring_spaces(ring, &spaces);
    return kvi_ring_spaces(ring, &spaces)[spaces - 1].id;
}

static void ask(kvt_cluster *cl, cl_request *q, uint32_t space, enum kvi_request_call call,
                const char *value)
{
    cl_request_init(cl, q, call, "k", value);
    q->r.space = space;
}

/* Returns true if a get at this node finds this value. */
static bool finds(kvt_cluster *cl, unsigned node, uint32_t space, const char *value)
{
    cl_request q;
    kvi_object o;
    bool same = false;

    ask(cl, &q, space, KVI_REQUEST_GET, NULL);
    kvi_object_init(&o, &cl->mem);
    if (kvt_cluster_call(cl, node, &q) == KV_OK) {
        cr_assert_eq(kvi_object_decode(&o, kvi_buf_slice(&q.r.object)), KV_OK);
        same = cl_copies(&o, value) > 0;
    }
    kvi_object_deinit(&o);
    cl_request_deinit(&q);
    return same;
}

/* A get of an expired value decides a tombstone, in competition with a put of the same node. */
Test(strong_outcome, a_tombstone_for_an_expired_value_is_not_taken_for_the_own_write)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        kvt_cluster *cl;
        uint32_t space = start(&cl, seed, 3, 3, NULL);
        cl_request old, put, get;

        ask(cl, &old, space, KVI_REQUEST_PUT, "old");
        old.r.ttl_ms = 20;
        cr_assert_eq(kvt_cluster_call(cl, 1, &old), KV_OK, "%s", old.r.detail);
        kvt_cluster_run_ns(cl, 200 * MS);
        ask(cl, &put, space, KVI_REQUEST_PUT, "new");
        ask(cl, &get, space, KVI_REQUEST_GET, NULL);
        kvt_cluster_begin(cl, 0, &get);
        kvt_cluster_run_ns(cl, seed % 10 * MS / 2);
        kvt_cluster_begin(cl, 0, &put);
        while (put.dones == 0 || get.dones == 0)
            cr_assert(kvt_cluster_step(cl));
        cr_assert_eq(put.r.err, KV_OK, "%s", put.r.detail);
        cr_assert(finds(cl, 2, space, "new"), "seed %llu: a successful put is lost",
                  (unsigned long long)seed);
        cl_request_deinit(&old);
        cl_request_deinit(&put);
        cl_request_deinit(&get);
        kvt_cluster_free(cl);
    }
}

/* --- writes that were refused ----------------------------------------------------------------- */

#define ALL 0x1fu /* replicas */

/* A cluster of six nodes, of which five have replicas of "k". */
typedef struct fixture {
    kvt_cluster *cl;
    uint32_t space;
    unsigned replica[5], writer; /* the writer has none */
} fixture;

static void begin(fixture *s, uint64_t seed)
{
    unsigned nodes[KVI_RING_LIST_MAX];

    s->space = start(&s->cl, seed, 6, 5, NULL);
    cr_assert_eq(cl_preflist(s->cl, "k", 5, nodes), 6);
    memcpy(s->replica, nodes, sizeof s->replica);
    s->writer = nodes[5];
}

/* Connects all nodes except these replicas, given as a bit for each. */
static void cut_off(fixture *s, unsigned replicas)
{
    for (unsigned i = 0; i < 5; i++)
        cl_isolate(s->cl, s->replica[i], false);
    for (unsigned i = 0; i < 5; i++)
        if (replicas >> i & 1)
            cl_isolate(s->cl, s->replica[i], true);
}

/* Returns true if the writer has sent a proposal that has not arrived yet. */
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

/* Starts a request of the writer. Its proposal reaches only one replica, then all are cut
 * off. */
static void propose_to_one(fixture *s, cl_request *q, unsigned away, unsigned replica)
{
    cut_off(s, away);
    kvt_cluster_begin(s->cl, s->writer, q);
    while (!is_proposing(s))
        cr_assert(kvt_cluster_step(s->cl) && q->dones == 0);
    cut_off(s, ALL & ~(1u << replica));
    kvt_cluster_run_ns(s->cl, 50 * MS);
    cr_assert_eq(q->dones, 0);
    cut_off(s, ALL);
}

/* A writer finds a delete in progress, and proposes a value for the absent key. The delete never
 * completes, so the key is not absent after all. */
Test(strong_outcome, a_write_that_was_refused_never_takes_effect)
{
    fixture s;
    cl_request old, del, put, other;

    begin(&s, 5);
    ask(s.cl, &old, s.space, KVI_REQUEST_PUT, "old");
    cr_assert_eq(kvt_cluster_call(s.cl, s.writer, &old), KV_OK);
    kvt_cluster_run_ns(s.cl, 100 * MS);
    ask(s.cl, &del, s.space, KVI_REQUEST_DELETE, NULL);
    del.r.timeout_ns = 300 * MS;
    propose_to_one(&s, &del, 0, 2);
    kvt_cluster_run_ns(s.cl, 300 * MS);
    cr_assert_eq(del.r.err, KV_EUNCERTAIN);
    ask(s.cl, &put, s.space, KVI_REQUEST_PUT, "new");
    put.r.timeout_ns = 5000 * MS;
    put.r.condition = KV_IF_ABSENT;
    propose_to_one(&s, &put, 1u << 3 | 1u << 4, 0);
    cut_off(&s, 1u << 0 | 1u << 2);
    cl_isolate(s.cl, s.writer, true);
    ask(s.cl, &other, s.space, KVI_REQUEST_PUT, "other");
    other.r.condition = KV_IF_ABSENT;
    cr_assert_eq(kvt_cluster_call(s.cl, s.replica[3], &other), KV_ECONFLICT);
    cl_isolate(s.cl, s.writer, false);
    cut_off(&s, 1u << 0 | 1u << 2);
    while (put.dones == 0)
        cr_assert(kvt_cluster_step(s.cl));
    cr_assert_eq(put.r.err, KV_ECONFLICT, "%d %s", put.r.err, put.r.detail);
    cut_off(&s, 0);
    cr_assert(finds(s.cl, s.replica[0], s.space, "old"));
    cl_request_deinit(&old);
    cl_request_deinit(&del);
    cl_request_deinit(&put);
    cl_request_deinit(&other);
    kvt_cluster_free(s.cl);
}

/* The clocks of two nodes differ, and only one of them takes the value for expired. */
Test(strong_outcome, a_condition_that_an_expired_value_fails_ends_the_value)
{
    kvt_cluster *cl;
    uint32_t space = start(&cl, 1, 3, 3, NULL);
    cl_request old, put;

    cl->ahead_ms[2] = 3600000;
    ask(cl, &old, space, KVI_REQUEST_PUT, "old");
    old.r.ttl_ms = 60000;
    cr_assert_eq(kvt_cluster_call(cl, 0, &old), KV_OK);
    ask(cl, &put, space, KVI_REQUEST_PUT, "new");
    put.r.condition = KV_IF_PRESENT;
    cr_assert_eq(kvt_cluster_call(cl, 2, &put), KV_ECONFLICT);
    cr_assert_not(finds(cl, 0, space, "old"));
    cl_request_deinit(&old);
    cl_request_deinit(&put);
    kvt_cluster_free(cl);
}

/* Memory runs out at any moment, until the put has ended. */
Test(strong_outcome, a_put_without_memory_has_written_nothing_or_is_uncertain)
{
    unsigned refused = 0, uncertain = 0;

    for (size_t n = 0, failed = 1; failed; n++) {
        kvt_failmem fail;
        kvi_mem mem;
        kvt_cluster *cl;
        uint32_t space;
        cl_request put;

        kvt_failmem_init(&fail, &mem);
        space = start(&cl, 1, 4, 3, &mem);
        ask(cl, &put, space, KVI_REQUEST_PUT, "new");
        kvt_failmem_arm(&fail, n, true);
        (void)kvt_cluster_call(cl, 0, &put);
        failed = kvt_failmem_disarm(&fail);
        uncertain += put.r.err == KV_EUNCERTAIN;
        if (put.r.err && put.r.err != KV_EUNCERTAIN) {
            refused++;
            cr_assert_not(finds(cl, 1, space, "new"), "allocation %zu: %s", n, put.r.detail);
        }
        cl_request_deinit(&put);
        kvt_cluster_free(cl);
    }
    cr_assert(refused > 0 && uncertain > 0);
}

/* --- a replica that loses the register -------------------------------------------------------- */

/* Delays the messages in flight between two nodes. */
static void delay(kvt_cluster *cl, unsigned from, unsigned to, uint64_t ns)
{
    for (size_t i = 0; i < cl->parcel_count; i++)
        if (cl->parcels[i].from == from && cl->parcels[i].to == to)
            cl->parcels[i].at_ns = cl->now_ns + ns;
}

/* A put is accepted by two replicas, whose answers are late. The next put is accepted by one of
 * them and by the third, which then loses the register, and says so to the first writer. */
Test(strong_outcome, a_late_majority_does_not_restore_an_older_version)
{
    kvt_cluster *cl;
    uint32_t space = start(&cl, 3, 4, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX], writer;
    cl_request one, two, three;

    cr_assert_eq(cl_preflist(cl, "k", 3, nodes), 4);
    writer = nodes[3];
    ask(cl, &one, space, KVI_REQUEST_PUT, "one");
    cr_assert_eq(kvt_cluster_call(cl, writer, &one), KV_OK);
    kvt_cluster_run_ns(cl, 100 * MS);
    ask(cl, &two, space, KVI_REQUEST_PUT, "two");
    kvt_cluster_begin(cl, writer, &two);
    while (cl->parcel_count == 0)
        cr_assert(kvt_cluster_step(cl));
    delay(cl, writer, nodes[0], 60 * MS);
    while (cl_holders(cl, space, two.r.key, "two") < 2)
        cr_assert(kvt_cluster_step(cl));
    kvt_effects_run(&cl->nodes[nodes[1]].fx);
    kvt_effects_run(&cl->nodes[nodes[2]].fx);
    cl_post(cl, nodes[1]);
    cl_post(cl, nodes[2]);
    delay(cl, nodes[1], writer, 100 * MS);
    delay(cl, nodes[2], writer, 100 * MS);
    cl->cut[nodes[1]][nodes[2]] = true;
    kvt_cluster_notice(cl, nodes[1]);
    ask(cl, &three, space, KVI_REQUEST_PUT, "three");
    cr_assert_eq(kvt_cluster_call(cl, nodes[1], &three), KV_OK);
    cr_assert_eq(two.dones, 0);
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_READ, 0, SIZE_MAX, KV_ECORRUPT);
    kvt_cluster_run_ns(cl, 150 * MS);
    cr_assert_eq(two.r.err, KV_OK);
    kvt_effects_fail(&cl->nodes[nodes[0]].fx, KVT_READ, 0, 0, KV_OK);
    cl_isolate(cl, nodes[1], true);
    cr_assert(finds(cl, nodes[2], space, "three"));
    cl_request_deinit(&one);
    cl_request_deinit(&two);
    cl_request_deinit(&three);
    kvt_cluster_free(cl);
}

/* --- a replica that does not answer ----------------------------------------------------------- */

/* Of three replicas, one has missed a write. Another one has just stopped, which no node has
 * noticed yet. The ballots of the two that are left differ. */
Test(strong_outcome, requests_do_not_wait_for_the_failure_detector)
{
    static const enum kvi_request_call calls[] = {KVI_REQUEST_GET, KVI_REQUEST_PUT,
                                                  KVI_REQUEST_DELETE};

    for (unsigned i = 0; i < 3; i++) {
        kvt_cluster *cl;
        uint32_t space = start(&cl, i + 1, 3, 3, NULL);
        cl_request old, q;
        uint64_t begun;

        cl_isolate(cl, 2, true);
        ask(cl, &old, space, KVI_REQUEST_PUT, "old");
        cr_assert_eq(kvt_cluster_call(cl, 1, &old), KV_OK);
        kvt_cluster_run_ns(cl, 100 * MS);
        cl_isolate(cl, 2, false);
        for (unsigned node = 0; node < 3; node++)
            cl->cut[node][1] = cl->cut[1][node] = true;
        begun = cl->now_ns;
        ask(cl, &q, space, calls[i], "new");
        cr_assert_eq(kvt_cluster_call(cl, 0, &q), KV_OK, "call %u: %s", i, q.r.detail);
        cr_assert(cl->now_ns - begun < 500 * MS, "call %u took %llu ms", i,
                  (unsigned long long)((cl->now_ns - begun) / MS));
        cl_request_deinit(&old);
        cl_request_deinit(&q);
        kvt_cluster_free(cl);
    }
}

/* --- requests before the ring is known -------------------------------------------------------- */

/* Only the ring tells whether a keyspace is strong, so that r has no meaning. */
Test(strong_outcome, the_options_are_checked_when_the_keyspace_is_known)
{
    kvt_cluster *cl;
    uint32_t strong = start(&cl, 1, 3, 3, NULL);
    const uint32_t spaces[] = {KVI_RING_SPACE_DEFAULT, strong};
    const int results[] = {KV_ENOTFOUND, KV_EINVAL};

    for (unsigned i = 0; i < 2; i++) {
        cl_request q;

        cl->nodes[0].fx.cluster.ring = NULL;
        ask(cl, &q, spaces[i], KVI_REQUEST_GET, NULL);
        q.r.r = 1;
        kvt_cluster_begin(cl, 0, &q);
        kvt_cluster_run_ns(cl, 100 * MS);
        cr_assert_eq(q.dones, 0, "%s", q.r.detail);
        cl->nodes[0].fx.cluster.ring = cl->ring;
        kvi_coordinator_ring_changed(cl->nodes[0].c);
        kvt_cluster_run_ns(cl, 100 * MS);
        cr_assert(q.dones == 1 && q.r.err == results[i], "%d: %s", q.r.err, q.r.detail);
        cl_request_deinit(&q);
    }
    kvt_cluster_free(cl);
}

/* --- closing ---------------------------------------------------------------------------------- */

static void never(kvi_refresh *refresh)
{
    cr_assert_fail("%d", refresh->err);
}

/* Other modules may ask for a refresh until the node has closed. Nothing would cancel it, so the
 * node would never close. */
Test(strong_outcome, no_refresh_begins_while_a_node_closes)
{
    kvt_cluster *cl;
    kvi_refresh refresh = {.key = kvi_slice_of("k", 1), .done = never};

    refresh.space = start(&cl, 1, 3, 3, NULL);
    kvi_coordinator_cancel_all(cl->nodes[0].c);
    cr_assert_eq(kvi_strong_refresh(&cl->nodes[0].c->proposer, &refresh), KV_ECANCELED);
    cr_assert(kvi_coordinator_idle(cl->nodes[0].c));
    kvt_cluster_free(cl);
}

/* --- removed registers ------------------------------------------------------------------------ */

static void begin_collections(kvt_cluster *cl)
{
    cl->collects = true;
    for (unsigned i = 0; i < cl->count; i++) {
        kvt_cluster_crash(cl, i);
        kvt_cluster_reopen(cl, i);
    }
    for (unsigned i = 0; i < cl->count; i++)
        kvt_cluster_notice(cl, i);
}

/* Runs one event. After node 0 has proposed a version, no vote of another node reaches it. */
static void step_without_votes(kvt_cluster *cl, bool *proposed)
{
    for (size_t i = 0; i < cl->parcel_count; i++) {
        cl_parcel *p = &cl->parcels[i];

        if (p->sent.m.kind == KVI_WIRE_REGISTER && p->sent.m.u.reg.what == KVI_WIRE_REGISTER_ACCEPT)
            *proposed = true;
        if (*proposed && p->to == 0 && p->sent.m.kind == KVI_WIRE_REGISTER_ANSWER)
            p->at_ns = KVI_NEVER / 2;
    }
    cr_assert(kvt_cluster_step(cl));
}

/* A put takes effect, but its node does not learn that before the key is deleted and removed. */
Test(strong_outcome, a_write_is_not_repeated_after_its_register_was_removed)
{
    kvt_cluster *cl;
    uint32_t space = start(&cl, 1, 3, 3, NULL);
    uint64_t end_ns = cl->now_ns + 3 * KVI_GC_GRACE_MS * MS, removed = 0;
    bool proposed = false;
    cl_request put, removal;

    begin_collections(cl);
    ask(cl, &put, space, KVI_REQUEST_PUT, "once");
    put.r.timeout_ns = 6 * KVI_GC_GRACE_MS * MS;
    kvt_cluster_begin(cl, 0, &put);
    while (cl_holders(cl, space, put.r.key, "once") < 3)
        step_without_votes(cl, &proposed);
    ask(cl, &removal, space, KVI_REQUEST_DELETE, NULL);
    kvt_cluster_begin(cl, 1, &removal);
    while (cl->now_ns < end_ns)
        step_without_votes(cl, &proposed);
    for (unsigned i = 0; i < cl->count; i++)
        removed += kvi_gc_statistics(&cl->nodes[i].r->gc).removed;
    cr_assert(removal.r.err == KV_OK && removed == 1 && put.dones == 0);
    while (put.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_not(finds(cl, 2, space, "once"), "the put was applied twice");
    cr_assert_eq(put.r.err, KV_EUNCERTAIN);
    cl_request_deinit(&removal);
    cl_request_deinit(&put);
    kvt_cluster_free(cl);
}

/* The proposals of a new key are lost until another key of its partition was removed. The voters
 * then show no history, as they would if the key itself had been written and removed. */
Test(strong_outcome, the_removal_of_another_key_makes_no_write_uncertain)
{
    kvt_cluster *cl;
    uint32_t space = start(&cl, 1, 4, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX];
    uint64_t removed = 0;
    cl_request put, removal;

    begin_collections(cl);
    cr_assert_eq(cl_preflist(cl, "k", 3, nodes), 4);
    cl_request_init(cl, &removal, KVI_REQUEST_DELETE, "other{k}", NULL);
    removal.r.space = space;
    cr_assert_eq(kvt_cluster_call(cl, nodes[3], &removal), KV_OK);
    ask(cl, &put, space, KVI_REQUEST_PUT, "new");
    put.r.timeout_ns = 6 * KVI_GC_GRACE_MS * MS;
    kvt_cluster_begin(cl, nodes[3], &put);
    while (removed == 0) {
        cr_assert(kvt_cluster_step(cl) && put.dones == 0);
        for (cl_parcel *p = cl->parcels; p < cl->parcels + cl->parcel_count; p++)
            if (p->sent.m.kind == KVI_WIRE_REGISTER && p->sent.m.u.reg.key.len == 1 &&
                p->sent.m.u.reg.what == KVI_WIRE_REGISTER_ACCEPT)
                p->at_ns = KVI_NEVER / 2;
        for (unsigned i = 0; i < cl->count; i++)
            removed += kvi_gc_statistics(&cl->nodes[i].r->gc).removed;
    }
    while (put.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(put.r.err, KV_OK, "the collection ends the put: %s", put.r.detail);
    cr_assert(finds(cl, nodes[0], space, "new"));
    cl_request_deinit(&removal);
    cl_request_deinit(&put);
    kvt_cluster_free(cl);
}

/* One voter shows the value with its promise. The others promise after the key was deleted and
 * removed, so they show no version at all. */
Test(strong_outcome, a_promise_from_before_a_removal_brings_no_value_back)
{
    kvt_cluster *cl;
    uint32_t space = start(&cl, 1, 4, 3, NULL);
    unsigned nodes[KVI_RING_LIST_MAX], writer;
    cl_request old, put, removal;
    bool collected = false;

    begin_collections(cl);
    cr_assert_eq(cl_preflist(cl, "k", 3, nodes), 4);
    writer = nodes[3];
    ask(cl, &old, space, KVI_REQUEST_PUT, "old");
    cr_assert_eq(kvt_cluster_call(cl, nodes[0], &old), KV_OK);
    kvt_cluster_run_ns(cl, 1000 * MS);
    cl->cut[writer][nodes[1]] = cl->cut[writer][nodes[2]] = true;
    ask(cl, &put, space, KVI_REQUEST_PUT, "new");
    put.r.condition = KV_IF_PRESENT;
    put.r.timeout_ns = 6 * KVI_GC_GRACE_MS * MS;
    kvt_cluster_begin(cl, writer, &put);
    kvt_cluster_run_ns(cl, 1000 * MS);
    ask(cl, &removal, space, KVI_REQUEST_DELETE, NULL);
    cr_assert_eq(kvt_cluster_call(cl, nodes[1], &removal), KV_OK);
    while (!collected) { /* nodes[0] leads the collection */
        cr_assert(kvt_cluster_step(cl) && put.dones == 0);
        collected = kvi_gc_statistics(&cl->nodes[nodes[0]].r->gc).removed > 0;
    }
    kvt_cluster_run_ns(cl, 1000 * MS);
    cl->cut[writer][nodes[1]] = cl->cut[writer][nodes[2]] = false;
    while (put.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(put.r.err, KV_ECONFLICT, "a deleted value has come back");
    cl_request_deinit(&old);
    cl_request_deinit(&removal);
    cl_request_deinit(&put);
    kvt_cluster_free(cl);
}
