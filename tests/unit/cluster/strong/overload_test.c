/*
 * What requests to a strong keyspace cost while the ring changes, and what they give up while a
 * link has a long queue (strong/strong.h, 9, 16, 17, 20). Their origin has no replica of the key.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/coordinator/impl.h"
#include "cluster/jobs/admission.h"
#include "cluster/strong/electorate.h"
#include "support/cluster.h"

#define MS    KVI_MS_NS
#define NODES 6u

#define OVERLOAD_TEST(name) Test(strong_overload, name, .init = begin, .fini = end)

static kvt_cluster *cl;
static uint32_t space;
static unsigned old[KVI_RING_LIST_MAX]; /* the replicas of "k", then the other nodes */
static unsigned origin, newcomer;
static kvi_ring *plan;           /* the next ring, until it is adopted */
static uint64_t delay_ns[NODES]; /* of the answers of each node */
static cl_request q;

/* What the origin has sent and received. */
static struct {
    unsigned reads, versions; /* READ requests, and those of them that ask for the version */
    unsigned promises, proposals, refusals;
    unsigned guards, guarded; /* requests for a guard, and a bit for each node that got one */
} seen;

static void count(const cl_parcel *p)
{
    const kvi_wire_register *r = &p->sent.m.u.reg;

    if (p->sent.m.kind == KVI_WIRE_REGISTER_ANSWER)
        seen.refusals += !p->sent.m.u.reg_answer.err && !p->sent.m.u.reg_answer.granted;
    if (p->sent.m.kind != KVI_WIRE_REGISTER)
        return;
    seen.reads += r->what == KVI_WIRE_REGISTER_READ;
    seen.versions += r->what == KVI_WIRE_REGISTER_READ && !(r->flags & KVI_WIRE_REGISTER_BRIEF);
    seen.guards += (r->flags & KVI_WIRE_REGISTER_GUARD) != 0;
    seen.guarded |= r->flags & KVI_WIRE_REGISTER_GUARD ? 1u << p->to : 0;
    seen.promises += r->what == KVI_WIRE_REGISTER_PREPARE;
    seen.proposals += r->what == KVI_WIRE_REGISTER_ACCEPT;
}

/* Runs one event. Then counts the new messages, and gives them their delay. A message that was
 * counted names no session. */
static void step(void)
{
    cr_assert(kvt_cluster_step(cl));
    for (size_t i = 0; i < cl->parcel_count; i++) {
        cl_parcel *p = &cl->parcels[i];

        if (p->to_session_id == 0)
            continue;
        p->to_session_id = 0;
        p->at_ns = cl->now_ns + MS / 10 + delay_ns[p->from];
        count(p);
    }
}

static void start(cl_request *r, enum kvi_request_call call, const char *key)
{
    cl_request_init(cl, r, call, key, "value");
    r->r.space = space;
    kvt_cluster_begin(cl, origin, r);
}

static int finish(cl_request *r)
{
    while (r->dones == 0)
        step();
    cl_request_deinit(r);
    return r->r.err;
}

static int call(enum kvi_request_call what, const char *key)
{
    memset(&seen, 0, sizeof seen);
    start(&q, what, key);
    return finish(&q);
}

/* Writes a key, and waits until all replicas have it and the origin uses its promise no more. */
static void store(const char *key)
{
    cr_assert_eq(call(KVI_REQUEST_PUT, key), KV_OK);
    kvt_cluster_run_ns(cl, KVI_STRONG_PROMISE_NS);
    memset(&seen, 0, sizeof seen);
}

static void begin(void)
{
    const kvi_ring_policy policy = {.n = 3, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *next = NULL;

    cl = kvt_cluster_new(1, NODES, 3, NULL);
    space = kvi_ring_next_space_id(cl->ring);
    cr_assert_eq(kvi_ring_add_space(cl->ring, "strong", &policy, &next), KV_OK);
    cl_set_ring(cl, next);
    cr_assert_eq(cl_preflist(cl, "k", 3, old), NODES);
    origin = old[NODES - 1];
    memset(delay_ns, 0, sizeof delay_ns);
}

static void end(void)
{
    kvt_cluster_free(cl);
}

/* Prepares a plan by which the first replicas of "k" leave, and chooses another origin if the plan
 * gives it the key. Then writes the key. */
static void prepare_plan(unsigned leavers)
{
    kvi_cluster view = cl->nodes[0].fx.cluster;
    uint64_t token = kvi_ring_token(cl->ring, kvi_slice_of("k", 1));
    kvi_ring *target = NULL;
    kvi_electorate voters;
    unsigned taken = 0;

    for (unsigned i = 0; i < leavers; i++) {
        kvi_ring *before = target;

        cr_assert_eq(kvi_ring_leave(before ? before : cl->ring, old[i] + 1, &target), KV_OK);
        kvi_ring_free(before);
    }
    cr_assert_eq(kvi_ring_begin(cl->ring, target, NULL, 0, &plan), KV_OK);
    kvi_ring_free(target);
    view.ring = plan;
    cr_assert_eq(kvi_electorate_find(&view, space, token, &voters), KV_OK);
    cr_assert_eq(voters.count, 3 + leavers);
    newcomer = (unsigned)voters.nodes[3] - 1;
    for (unsigned i = 0; i < voters.count; i++)
        taken |= 1u << (voters.nodes[i] - 1);
    for (origin = 0; taken >> origin & 1;)
        origin++;
    store("k");
}

static bool is_queued(void *user, uint64_t node, uint64_t sent_ns)
{
    (void)user;
    return cl->now_ns <= sent_ns + delay_ns[node - 1] + MS;
}

/* Tells the origin that the delays are those of long queues. */
static void report_queues(void)
{
    cl->nodes[origin].fx.cluster.load.queued_until_ns = KVI_NEVER;
    cl->nodes[origin].fx.cluster.queued = is_queued;
}

static void delay_all(uint64_t ns)
{
    for (unsigned i = 0; i < NODES; i++)
        delay_ns[i] = i == origin ? 0 : ns;
}

/* --- the cost of a plan ----------------------------------------------------------------------- */

OVERLOAD_TEST(a_get_asks_the_voters_that_keep_the_key)
{
    prepare_plan(1);
    cl_set_ring(cl, plan);
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_OK);
    cr_assert_eq(seen.reads, 2, "the get asks %u voters", seen.reads);
}

OVERLOAD_TEST(a_get_that_meets_a_new_ring_asks_for_one_version)
{
    prepare_plan(1);
    start(&q, KVI_REQUEST_GET, "k");
    while (seen.reads == 0)
        step();
    cl_set_ring(cl, plan);
    cr_assert_eq(finish(&q), KV_OK);
    cr_assert_eq(seen.versions, 2, "the get asks for %u versions", seen.versions);
}

OVERLOAD_TEST(a_voter_that_is_asked_again_sends_no_known_version)
{
    store("k");
    delay_ns[old[1]] = delay_ns[old[2]] = 2 * KVI_REQUEST_RESEND_NS;
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_OK);
    cr_assert_gt(seen.reads, 3);
    cr_assert_eq(seen.versions, 1, "the get asks for %u versions", seen.versions);
}

OVERLOAD_TEST(a_write_that_meets_a_new_ring_loses_no_round)
{
    prepare_plan(1);
    delay_all(MS);
    start(&q, KVI_REQUEST_PUT, "fresh{k}");
    while (cl_holders(cl, space, q.r.key, "value") < 3)
        step();
    cl_set_ring(cl, plan);
    cr_assert_eq(finish(&q), KV_OK);
    cr_assert_eq(seen.refusals, 0, "the write asks for a ballot that it has used up");
}

OVERLOAD_TEST(a_get_reads_once_if_only_newcomers_are_behind)
{
    prepare_plan(2);
    cl_set_ring(cl, plan);
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_OK);
    cr_assert_gt(seen.proposals, 0);
    cr_assert_leq(seen.reads, 5, "the get reads again");
}

OVERLOAD_TEST(a_get_waits_for_an_answer_in_a_queue)
{
    prepare_plan(1);
    cl_set_ring(cl, plan);
    report_queues();
    delay_ns[old[2]] = 100 * MS;
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_OK);
    cr_assert_eq(seen.promises, 0, "the get proposes the version again");
}

OVERLOAD_TEST(a_get_waits_for_a_version_in_a_queue)
{
    store("k");
    report_queues();
    delay_ns[old[0]] = 100 * MS;
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_OK);
    cr_assert_eq(seen.versions, 1, "the get asks for %u versions", seen.versions);
}

static void note_end(kvi_refresh *refresh)
{
    refresh->done = NULL;
}

OVERLOAD_TEST(a_newcomer_that_is_behind_gets_a_copy)
{
    kvi_refresh refresh = {.key = kvi_slice_of("k", 1), .moves = true, .done = note_end};
    kvi_object o;
    kvi_buf copy;

    prepare_plan(1);
    cl_set_ring(cl, plan);
    kvi_buf_init(&copy, &cl->mem);
    refresh.space = space;
    refresh.copy = &copy;
    cr_assert_eq(kvi_strong_refresh(&cl->nodes[newcomer].c->proposer, &refresh), KV_OK);
    while (refresh.done)
        step();
    cr_assert(refresh.err == KV_OK && seen.promises == 0);
    cr_assert_gt(copy.len, 0, "the newcomer stays behind");
    kvi_object_init(&o, &cl->mem);
    cr_assert_eq(kvi_object_decode(&o, kvi_buf_slice(&copy)), KV_OK);
    cr_assert_eq(cl_copies(&o, "value"), 1);
    kvi_object_deinit(&o);
    kvi_buf_deinit(&copy);
}

/* One voter refuses the first ballot at once, while the promise of another one is slow. */
OVERLOAD_TEST(a_refresh_asks_once_for_a_long_version)
{
    static const char VALUE[20000];
    kvi_refresh refresh = {.space = space, .key = kvi_slice_of("k", 1), .done = note_end};

    cl_request_init(cl, &q, KVI_REQUEST_PUT, "k", NULL);
    q.r.space = space;
    q.r.value = kvi_slice_of(VALUE, sizeof VALUE);
    kvt_cluster_begin(cl, origin, &q);
    cr_assert_eq(finish(&q), KV_OK);
    kvt_cluster_run_ns(cl, KVI_STRONG_PROMISE_NS);
    memset(&seen, 0, sizeof seen);
    cr_assert_eq(kvi_strong_refresh(&cl->nodes[old[0]].c->proposer, &refresh), KV_OK);
    while (seen.promises == 0)
        step();
    delay_ns[old[2]] = 100 * MS;
    for (bool refused = false; refresh.done; step())
        for (size_t i = 0; i < cl->parcel_count && !refused; i++) {
            kvi_wire_message *m = &cl->parcels[i].sent.m;

            refused = cl->parcels[i].from == old[1] && m->kind == KVI_WIRE_REGISTER_ANSWER;
            if (refused)
                m->u.reg_answer.granted = false;
        }
    cr_assert(refresh.err == KV_OK && seen.promises == 2, "%u requests", seen.promises);
}

/* --- refusals --------------------------------------------------------------------------------- */

/* The timeout of a request is three seconds. */

OVERLOAD_TEST(a_write_is_not_proposed_if_its_outcome_may_come_too_late)
{
    store("k");
    report_queues();
    delay_all(500 * MS);
    cr_assert_eq(call(KVI_REQUEST_PUT, "a{k}"), KV_OK);
    delay_all(700 * MS);
    cr_assert_eq(call(KVI_REQUEST_PUT, "b{k}"), KV_EBUSY, "the write is proposed too late");
    cr_assert_eq(seen.proposals, 0);
}

OVERLOAD_TEST(distance_alone_refuses_no_write)
{
    report_queues();
    delay_all(700 * MS);
    cl->nodes[origin].fx.cluster.load.distance_ns = 700 * MS;
    cr_assert_eq(call(KVI_REQUEST_PUT, "k"), KV_OK, "%s", q.r.detail);
}

OVERLOAD_TEST(a_write_whose_promises_come_in_its_reserve_is_refused)
{
    delay_all(2400 * MS);
    cr_assert_eq(call(KVI_REQUEST_PUT, "a"), KV_EUNAVAILABLE);
    report_queues();
    cr_assert_eq(call(KVI_REQUEST_PUT, "b"), KV_EBUSY, "overload is taken for a failure");
    cr_assert_eq(seen.proposals, 0);
}

OVERLOAD_TEST(a_request_that_times_out_in_a_queue_is_refused)
{
    delay_all(4000 * MS);
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_EUNAVAILABLE);
    report_queues();
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_EBUSY, "overload is taken for a failure");
    cr_assert_eq(call(KVI_REQUEST_PUT, "k"), KV_EBUSY, "overload is taken for a failure");
    cl_isolate(cl, old[0], true);
    cl_isolate(cl, old[1], true);
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_EUNAVAILABLE, "a failure is taken for overload");
}

/* --- sharing a narrow link -------------------------------------------------------------------- */

static bool responds(void *user, uint64_t node)
{
    (void)user, (void)node;
    return true;
}

/* The voter's answer waits behind other long answers, which no receipt shows. */
OVERLOAD_TEST(a_get_waits_for_a_busy_voter_unless_it_hangs)
{
    store("k");
    report_queues();
    cl->nodes[origin].fx.cluster.queued = NULL;
    cl->nodes[origin].fx.cluster.responds = responds;
    delay_ns[old[0]] = 80 * MS;
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_OK);
    cr_assert_eq(seen.versions, 1, "the get asks for %u versions", seen.versions);
    delay_ns[old[0]] = 5000 * MS;
    cr_assert_eq(call(KVI_REQUEST_GET, "k"), KV_OK, "the get waits for one voter");
}

/* --- jammed links ----------------------------------------------------------------------------- */

static size_t backlog_bytes(void *user, uint64_t node)
{
    (void)user;
    return node == old[2] + 1 ? 10000000 : 0;
}

static uint64_t equal_link_ns(void *user, uint64_t node, size_t bytes)
{
    (void)user, (void)node;
    return bytes * 1000;
}

static uint64_t time_of(enum kvi_request_call what)
{
    uint64_t begun_ns = cl->now_ns;

    cr_assert_eq(call(what, "k"), KV_OK, "%s", q.r.detail);
    return cl->now_ns - begun_ns;
}

OVERLOAD_TEST(a_write_waits_a_while_for_long_messages_to_one_voter)
{
    kvi_cluster *c = &cl->nodes[origin].fx.cluster;
    uint64_t took_ns;

    report_queues();
    c->link_ns = equal_link_ns;
    c->backlog_bytes = backlog_bytes;
    cr_assert_lt(time_of(KVI_REQUEST_PUT), 100 * MS, "the write waits for a silent voter");
    c->responds = responds;
    cr_assert_lt(time_of(KVI_REQUEST_GET), 100 * MS, "a get waits for a jammed link");
    took_ns = time_of(KVI_REQUEST_PUT);
    cr_assert(took_ns > 500 * MS && took_ns < 1000 * MS, "the write does not wait a while");
}

/* --- guards ----------------------------------------------------------------------------------- */

static uint64_t far_away(void *user, uint64_t node)
{
    (void)user, (void)node;
    return 2 * KVI_STRONG_FAR_NS;
}

/* Starts a put, whose proposal arrives after a put of another node. */
static void start_interrupted(void)
{
    cl_request other;

    memset(&seen, 0, sizeof seen);
    start(&q, KVI_REQUEST_PUT, "k");
    while (seen.proposals == 0)
        step();
    for (size_t i = 0; i < cl->parcel_count; i++)
        cl->parcels[i].at_ns += 30 * MS;
    cl_request_init(cl, &other, KVI_REQUEST_PUT, "k", "other");
    other.r.space = space;
    kvt_cluster_begin(cl, old[0], &other);
    cr_assert_eq(finish(&other), KV_OK);
}

OVERLOAD_TEST(an_interrupted_write_asks_distant_voters_for_a_guard_once)
{
    start_interrupted();
    cr_assert_eq(finish(&q), KV_OK);
    cr_assert_eq(seen.guards, 0, "near voters are asked for a guard");
    kvt_cluster_run_ns(cl, KVI_STRONG_PROMISE_NS);
    cl->nodes[origin].fx.cluster.round_trip_ns = far_away;
    start_interrupted();
    while (seen.guards == 0)
        step();
    delay_all(3 * KVI_REQUEST_RESEND_NS);
    cr_assert_eq(finish(&q), KV_OK);
    cr_assert_eq(seen.guarded, 1u << old[0] | 1u << old[1] | 1u << old[2],
                 "the voters with the bits %x are asked for a guard", seen.guarded);
    cr_assert_eq(seen.guards, 3, "a resend renews the guard");
}
