/*
 * The votes of a replica on the registers of a strong keyspace (replica/answers/vote.h), requested
 * by the messages of two proposers, nodes 3 and 4.
 */
#include "cluster/replica/acceptor/ballot_floor.h"
#include "cluster/replica/answers/vote.h"
#include "unit/cluster/replica/one_replica.h"

#define VOTE_TEST(name) Test(replica_vote, name, .init = begin, .fini = end)

#define SEEDS 40u

static uint32_t strong, other; /* keyspaces; the other one is not strong */
static char text[16];
static kvi_slice key;

static uint32_t add_space(const char *name, uint8_t mode)
{
    const kvi_ring_policy policy = {.n = 3, .r = KV_QUORUM, .w = KV_QUORUM, .mode = mode};
    uint32_t id = kvi_ring_next_space_id(t.fx.cluster.ring);
    kvi_ring *next = NULL;

    OK(kvi_ring_add_space(t.fx.cluster.ring, name, &policy, &next));
    kvt_effects_set_ring(&t.fx, next);
    return id;
}

static void begin_with(uint64_t seed)
{
    kvt_replica_start(&t, seed);
    strong = add_space("strong", KV_STRONG);
    other = add_space("other", KV_AP);
    key = kvt_key_where(&t, true, 2, 0, text);
}

static void begin(void)
{
    begin_with(1);
}

static kvi_wire_register request(uint8_t what, uint64_t counter, uint64_t node)
{
    return (kvi_wire_register){.id = t.next_id++,
                               .epoch = kvi_ring_epoch(t.fx.cluster.ring),
                               .space = strong,
                               .token = kvt_token(&t, key),
                               .what = what,
                               .counter = counter,
                               .node = node,
                               .key = key};
}

/* Delivers a request, from this node itself if it regains the register. An ACCEPT is for a version
 * with this value. */
static void pass(kvi_wire_register r, const char *value, bool regains)
{
    const kvi_sibling s = {.dot = {{r.node, KVI_REGISTER_WRITE}, r.counter},
                           .value = kvt_text(value)};
    kvi_wire_message m = {.kind = KVI_WIRE_REGISTER};
    kvi_object o;
    kvi_buf version;

    kvi_object_init(&o, &t.fx.mem);
    kvi_buf_init(&version, &t.fx.mem);
    if (r.what == KVI_WIRE_REGISTER_ACCEPT) {
        OK(kvi_register_write(&o, &s));
        OK(kvi_object_encode(&o, &version));
    }
    m.u.reg = r;
    m.u.reg.version = kvi_buf_slice(&version);
    if (regains)
        OK(kvi_vote_request(&t.r->replica, &m.u.reg, true));
    else
        kvt_receive(t.r, r.node == 4 ? 4 : 3, &m);
    kvi_object_deinit(&o);
    kvi_buf_deinit(&version);
}

static void deliver(kvi_wire_register r, const char *value)
{
    pass(r, value, false);
}

/* Returns the answer to this request; NULL: there is none yet. */
static const kvi_wire_register_answer *answer_to(uint64_t id)
{
    for (size_t i = 0; i < t.fx.sent_count; i++) {
        const kvi_wire_message *m = &kvt_effects_sent(&t.fx, i)->m;

        if (m->kind == KVI_WIRE_REGISTER_ANSWER && m->u.reg_answer.id == id)
            return &m->u.reg_answer;
    }
    return NULL;
}

/* Delivers a request, completes all effects, and returns the answer. */
static const kvi_wire_register_answer *ask_as(kvi_wire_register r, const char *value)
{
    const kvi_wire_register_answer *a;

    deliver(r, value);
    kvt_effects_run(&t.fx);
    a = answer_to(r.id);
    cr_assert_not_null(a);
    return a;
}

static const kvi_wire_register_answer *prepare(uint64_t counter, uint64_t node)
{
    return ask_as(request(KVI_WIRE_REGISTER_PREPARE, counter, node), "");
}

static const kvi_wire_register_answer *propose(uint64_t counter, uint64_t node, const char *value)
{
    return ask_as(request(KVI_WIRE_REGISTER_ACCEPT, counter, node), value);
}

static const kvi_wire_register_answer *look(void)
{
    return ask_as(request(KVI_WIRE_REGISTER_READ, 0, 0), "");
}

/* Requires a granted answer that shows the version accepted with this ballot. */
static void shows(const kvi_wire_register_answer *a, uint64_t counter, const char *value)
{
    kvi_object o;

    cr_assert_eq(a->err, KV_OK);
    cr_assert(a->granted);
    cr_assert_eq(a->seen_counter, counter);
    kvi_object_init(&o, &t.fx.mem);
    if (a->version.len > 0)
        OK(kvi_object_decode(&o, a->version));
    cr_assert_eq(o.count, value != NULL);
    cr_assert(!value || kvi_slice_eq(o.siblings[0].value, kvt_text(value)));
    kvi_object_deinit(&o);
}

/* --- ballots ---------------------------------------------------------------------------------- */

VOTE_TEST(it_accepts_nothing_below_its_promise)
{
    const kvi_wire_register_answer *a;

    shows(prepare(5, 3), 0, NULL);
    a = prepare(5, 3);
    cr_assert(!a->granted && a->seen_counter == 5 && a->seen_node == 3, "each promise once");
    cr_assert_not(prepare(4, 4)->granted);
    cr_assert_not(propose(4, 4, "late")->granted);
    cr_assert(propose(5, 3, "first")->granted);
    shows(prepare(9, 4), 5, "first");
    cr_assert_not(propose(6, 3, "late")->granted);
    shows(look(), 5, "first");
    cr_assert(propose(9, 4, "second")->granted);
    shows(look(), 9, "second");
}

/* So a node that keeps writing a key needs one round trip for each write. */
VOTE_TEST(by_accepting_it_promises_the_next_ballot_to_the_writer)
{
    cr_assert(propose(5, 4, "first")->granted);
    cr_assert_not(prepare(6, 3)->granted, "a lower node");
    cr_assert(propose(6, 4, "second")->granted);
    cr_assert_eq(prepare(0, 3)->counter, 8, "it chooses one above its promise");
    cr_assert_not(propose(7, 4, "third")->granted);
    shows(look(), 6, "second");
}

VOTE_TEST(a_brief_answer_has_no_version)
{
    kvi_wire_register r = request(KVI_WIRE_REGISTER_READ, 0, 0);
    const kvi_wire_register_answer *a;

    cr_assert(propose(5, 3, "first")->granted);
    r.flags = KVI_WIRE_REGISTER_BRIEF;
    a = ask_as(r, "");
    cr_assert(a->granted && a->seen_counter == 5 && a->seen_node == 3);
    cr_assert_eq(a->version.len, 0);
}

/* --- durability ------------------------------------------------------------------------------- */

/* Completes the effects one by one. Whenever an answer appears, all writes so far are durable. */
static void step_to_answers(const uint64_t *ids, unsigned count)
{
    unsigned answered = 0;

    do {
        unsigned now = 0;

        for (unsigned i = 0; i < count; i++)
            now += answer_to(ids[i]) != NULL;
        cr_assert(now == answered || t.fx.durable == t.fx.seq, "answered before the sync");
        answered = now;
    } while (kvt_effects_step(&t.fx));
    cr_assert_eq(answered, count);
}

VOTE_TEST(votes_are_durable_before_they_are_answered)
{
    for (uint64_t counter = 1; counter < 50; counter += 2) {
        kvi_wire_register r = request(KVI_WIRE_REGISTER_PREPARE, counter, 3);

        deliver(r, "");
        step_to_answers(&r.id, 1);
        r = request(KVI_WIRE_REGISTER_ACCEPT, counter, 3);
        deliver(r, "value");
        step_to_answers(&r.id, 1);
    }
}

VOTE_TEST(read_shows_only_durable_state)
{
    for (uint64_t counter = 1; counter < 50; counter++) {
        kvi_wire_register r = request(KVI_WIRE_REGISTER_ACCEPT, counter, 3);
        uint64_t ids[2] = {r.id};

        deliver(r, "value");
        for (uint64_t steps = counter % 4; steps > 0; steps--)
            (void)kvt_effects_step(&t.fx);
        r = request(KVI_WIRE_REGISTER_READ, 0, 0);
        ids[1] = r.id;
        deliver(r, "");
        step_to_answers(ids, 2);
        shows(answer_to(ids[1]), counter, "value");
    }
}

VOTE_TEST(a_promise_survives_a_crash)
{
    for (uint64_t counter = 10; counter < 100; counter += 10) {
        cr_assert(prepare(counter, 3)->granted);
        kvt_replica_close(&t);
        kvt_effects_reopen(&t.fx);
        kvt_replica_open(&t);
        cr_assert_not(propose(counter - 1, 4, "late")->granted);
    }
}

/* --- promises without a sync ------------------------------------------------------------------ */

#define BOUND 100u

VOTE_TEST(a_promise_below_the_bound_needs_no_disk)
{
    uint64_t seq;

    t.fx.cluster.ballots.bound = BOUND;
    cr_assert(propose(5, 3, "first")->granted);
    seq = t.fx.seq;
    kvt_effects_fail(&t.fx, KVT_WRITE | KVT_SYNC, 0, SIZE_MAX, KV_EIO);
    shows(prepare(BOUND - 1, 4), 5, "first");
    cr_assert_eq(t.fx.seq, seq);
    kvt_effects_fail(&t.fx, 0, 0, 0, KV_OK);
    cr_assert_not(prepare(BOUND - 1, 4)->granted, "each promise once");
    cr_assert_not(propose(BOUND - 2, 3, "late")->granted, "the promise is kept");
    cr_assert(propose(BOUND - 1, 4, "second")->granted);
}

VOTE_TEST(a_promise_outlasts_a_version_that_cannot_be_written)
{
    t.fx.cluster.ballots.bound = BOUND;
    cr_assert(prepare(9, 4)->granted);
    kvt_effects_fail(&t.fx, KVT_WRITE, 0, 1, KV_ENOSPC);
    cr_assert_eq(propose(9, 4, "value")->err, KV_ENOSPC);
    cr_assert_not(propose(8, 3, "late")->granted, "the promise is kept");
}

/* The node begins each session with its bound as its floor. */
VOTE_TEST(no_crash_breaks_a_promise_near_the_bound)
{
    for (uint32_t i = 0; i < 20; i++) {
        uint32_t bound = (i + 1) * BOUND, counter = bound - 2 + i % 4;

        t.fx.cluster.ballots.bound = bound;
        cr_assert(prepare(counter, 4)->granted);
        cr_assert(counter < bound || (t.fx.seq > 0 && t.fx.durable == t.fx.seq), "not synced");
        kvt_replica_close(&t);
        kvt_effects_reopen(&t.fx);
        t.fx.cluster.ballots.own = t.fx.cluster.ballots.highest = bound;
        kvt_replica_open(&t);
        cr_assert_not(propose(counter, 3, "late")->granted, "the promise is kept");
        cr_assert_not(prepare(counter, 4)->granted, "each promise once");
    }
}

VOTE_TEST(promise_shows_only_durable_state)
{
    t.fx.cluster.ballots.bound = 1000;
    for (uint64_t counter = 1; counter < 100; counter += 3) {
        kvi_wire_register r = request(KVI_WIRE_REGISTER_ACCEPT, counter, 3);

        deliver(r, "value");
        for (uint64_t steps = counter % 4; steps > 0; steps--)
            (void)kvt_effects_step(&t.fx);
        r = request(KVI_WIRE_REGISTER_PREPARE, counter + 2, 4);
        deliver(r, "");
        while (!answer_to(r.id))
            cr_assert(kvt_effects_step(&t.fx));
        cr_assert_eq(t.fx.durable, t.fx.seq, "answered before the sync");
        kvt_effects_run(&t.fx);
        shows(answer_to(r.id), counter, "value");
        cr_assert_not(propose(counter + 1, 3, "late")->granted, "the promise is broken");
        cr_assert_eq(t.fx.seq, counter / 3 + 1, "the promise is stored");
        kvt_effects_forget_sent(&t.fx);
    }
}

VOTE_TEST(it_chooses_ballots_above_the_floors_of_others)
{
    kvi_wire_register r = request(KVI_WIRE_REGISTER_PREPARE, 0, 3);

    cr_assert(propose(5, 3, "first")->granted);
    r.floor = 70;
    cr_assert_eq(ask_as(r, "")->counter, 71);
    cr_assert_eq(look()->floor, 70);
}

/* Promises that no version follows fill the table twice. */
VOTE_TEST(promises_are_kept_if_they_are_too_many_for_memory)
{
    enum { KEYS = 2 * KVI_PROMISES_MAX + 100 };

    t.fx.cluster.ballots.bound = 1000;
    for (unsigned pass = 0; pass < 2; pass++)
        for (unsigned i = 0; i < KEYS; i++) {
            uint64_t counter = i <= KVI_PROMISES_MAX ? 10 + i % 7 : 20;
            char name[32];

            (void)snprintf(name, sizeof name, "{%s}%u", text, i);
            key = kvt_text(name);
            if (pass == 0)
                cr_assert(prepare(counter, 4)->granted);
            else
                cr_assert_not(propose(counter, 3, "late")->granted, "the promise is kept");
            kvt_effects_forget_sent(&t.fx);
        }
    cr_assert_eq(t.fx.cluster.ballots.own, 17, "the table was emptied once");
    cr_assert_eq(t.fx.seq, 100);
}

/* --- whose requests, and which keys ----------------------------------------------------------- */

VOTE_TEST(a_proposer_with_an_older_ring_is_refused)
{
    kvi_wire_register r = request(KVI_WIRE_REGISTER_PREPARE, 5, 3);
    const kvi_wire_register_answer *a;

    r.epoch--;
    a = ask_as(r, "");
    cr_assert_eq(a->err, KV_EBUSY);
    cr_assert_eq(a->epoch, r.epoch + 1, "it learns the newer one");
    r = request(KVI_WIRE_REGISTER_PREPARE, 5, 3);
    r.epoch++;
    cr_assert(ask_as(r, "")->granted, "a newer ring");
}

VOTE_TEST(it_votes_only_on_its_keys)
{
    kvi_wire_register r = request(KVI_WIRE_REGISTER_PREPARE, 5, 3);

    r.token++;
    cr_assert_eq(ask_as(r, "")->err, KV_EINVAL);
    r = request(KVI_WIRE_REGISTER_PREPARE, 5, 3);
    r.space = other;
    cr_assert_eq(ask_as(r, "")->err, KV_EINVAL, "not a strong keyspace");
    r.space = other + 1;
    r.id = t.next_id++;
    cr_assert_eq(ask_as(r, "")->err, KV_EUNAVAILABLE, "an unknown keyspace");
    key = kvt_key_where(&t, false, 2, 0, text);
    cr_assert_eq(prepare(5, 3)->err, KV_EUNAVAILABLE, "this node has no replica of the key");
}

/* --- guards ----------------------------------------------------------------------------------- */

#define HOLD_MS 100u

static const kvi_wire_register_answer *guard(uint64_t counter, uint64_t node, uint64_t rank,
                                             uint32_t hold_ms)
{
    kvi_wire_register r = request(KVI_WIRE_REGISTER_PREPARE, counter, node);

    r.flags = KVI_WIRE_REGISTER_GUARD;
    r.rank = rank;
    r.hold_ms = hold_ms;
    return ask_as(r, "");
}

VOTE_TEST(a_guard_keeps_other_promises_out_until_its_proposal)
{
    const kvi_wire_register_answer *a;

    cr_assert(guard(5, 3, 10, HOLD_MS)->granted);
    a = prepare(9, 4);
    cr_assert(!a->err && !a->granted && a->seen_counter == 5, "the guard lets a promise pass");
    cr_assert_not(propose(4, 4, "late")->granted);
    cr_assert_not(prepare(0, 4)->granted, "the guard lets a promise pass");
    shows(look(), 0, NULL);
    cr_assert(propose(5, 3, "first")->granted);
    shows(prepare(9, 4), 5, "first");
}

VOTE_TEST(a_guard_goes_to_the_lowest_rank)
{
    cr_assert(guard(5, 4, 10, HOLD_MS)->granted);
    cr_assert_not(guard(6, 3, 11, HOLD_MS)->granted);
    cr_assert(guard(7, 3, 10, HOLD_MS)->granted, "equal ranks have no order");
    cr_assert_not(guard(8, 4, 10, HOLD_MS)->granted);
    cr_assert(guard(9, 4, 9, HOLD_MS)->granted, "the first guard stays");
    cr_assert_not(propose(7, 3, "late")->granted);
}

VOTE_TEST(a_guard_grants_no_ballot_that_is_too_low)
{
    cr_assert(prepare(9, 4)->granted);
    cr_assert_not(guard(5, 3, 10, HOLD_MS)->granted);
    cr_assert_not(prepare(0, 4)->granted, "the refused proposer has no guard");
    cr_assert(propose(9, 4, "promised")->granted);
    cr_assert_not(propose(5, 3, "late")->granted);
    shows(guard(11, 3, 10, HOLD_MS), 9, "promised");
}

VOTE_TEST(a_guard_of_a_silent_proposer_ends)
{
    cr_assert(guard(5, 3, 10, HOLD_MS)->granted);
    kvt_pass(&t, HOLD_MS * KVI_MS_NS);
    cr_assert(prepare(6, 4)->granted);
    cr_assert(guard(7, 3, 10, UINT32_MAX)->granted);
    kvt_pass(&t, KVI_GUARD_MAX_NS);
    cr_assert(prepare(8, 4)->granted, "a proposer blocks the key for as long as it likes");
}

VOTE_TEST(promises_go_on_if_all_guards_are_in_use)
{
    for (unsigned i = 0; i <= KVI_GUARDS_MAX; i++) {
        key = kvt_key_where(&t, true, 2, i, text);
        cr_assert(guard(5, 3, 10, HOLD_MS)->granted);
        cr_assert_eq(prepare(6, 4)->granted, i == KVI_GUARDS_MAX);
    }
}

/* --- lost registers --------------------------------------------------------------------------- */

/* The replica may have forgotten a promise. */
VOTE_TEST(an_unreadable_register_has_no_vote)
{
    cr_assert(propose(5, 3, "first")->granted);
    kvt_effects_fail(&t.fx, KVT_READ, 0, 3, KV_ECORRUPT);
    cr_assert_eq(look()->err, KV_ECORRUPT);
    cr_assert_eq(prepare(9, 3)->err, KV_ECORRUPT);
    cr_assert_eq(propose(9, 3, "second")->err, KV_ECORRUPT);
}

/* Tombstones are removed when a generation begins, and the promises with them. */
VOTE_TEST(ballots_of_earlier_generations_are_refused)
{
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION};
    uint64_t first = kvi_register_first_of(2);

    m.u.generation.range = kvi_ring_range(t.fx.cluster.ring, kvt_token(&t, key));
    m.u.generation.generation = 2;
    cr_assert(prepare(5, 3)->granted);
    kvt_receive(t.r, 2, &m);
    kvt_effects_run(&t.fx);
    cr_assert_eq(t.r->replica.interrupted_ns, 0);
    cr_assert_not(propose(5, 3, "late")->granted);
    cr_assert_eq(t.r->replica.interrupted_ns, t.fx.cluster.now_ns, "no collection would pause");
    cr_assert_not(propose(first - 1, 3, "late")->granted);
    cr_assert_eq(prepare(first - 1, 3)->seen_counter, first, "the proposer learns the least one");
    shows(look(), 0, NULL);
    cr_assert_eq(prepare(0, 3)->counter, first + 1);
    cr_assert(propose(first + 1, 3, "value")->granted);
}

/* --- lost registers --------------------------------------------------------------------------- */

static void voted(void *user, const kvi_wire_message *answer)
{
    *(bool *)user = answer->u.reg_answer.granted;
}

/* The disk loses the promise of ballot 9. The proposer of this node regains the register after a
 * new generation has begun. */
VOTE_TEST(a_regained_register_accepts_nothing_that_it_may_have_promised)
{
    uint64_t later = kvi_register_first_of(1) + 5;
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION, .u.generation = {0, 1}};
    bool granted = false;
    const kvi_replica_proposer proposer = {.answered = voted, .user = &granted};

    shows(prepare(9, 4), 0, NULL);
    kvt_effects_fail(&t.fx, KVT_READ, 0, 2, KV_ECORRUPT);
    cr_assert_eq(propose(5, 3, "value")->err, KV_ECORRUPT);
    m.u.generation.range = kvi_ring_range(t.fx.cluster.ring, kvt_token(&t, key));
    kvt_receive(t.r, 2, &m);
    kvt_effects_run(&t.fx);
    t.r->replica.proposer = proposer;
    pass(request(KVI_WIRE_REGISTER_ACCEPT, later, 3), "value", true);
    kvt_effects_run(&t.fx);
    cr_assert(granted);
    cr_assert_not(propose(9, 4, "late")->granted);
    shows(prepare(later + 2, 4), later, "value");
}

/* --- votes that wait for the disk ------------------------------------------------------------- */

VOTE_TEST(a_read_shows_no_vote_that_began_after_it)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        kvi_wire_register read;

        end();
        begin_with(seed);
        cr_assert(propose(5, 3, "first")->granted);
        read = request(KVI_WIRE_REGISTER_READ, 0, 0);
        deliver(read, "");
        deliver(request(KVI_WIRE_REGISTER_ACCEPT, 6, 3), "second");
        while (!answer_to(read.id))
            cr_assert(kvt_effects_step(&t.fx));
        cr_assert(answer_to(read.id)->seen_counter == 5 || t.fx.durable == t.fx.seq,
                  "seed %llu: the version may be lost again", (unsigned long long)seed);
        kvt_effects_run(&t.fx);
    }
}

VOTE_TEST(a_proposer_gets_no_vote_if_the_ring_changes_meanwhile)
{
    const kvi_wire_register requests[] = {request(KVI_WIRE_REGISTER_READ, 0, 0),
                                          request(KVI_WIRE_REGISTER_PREPARE, 5, 3),
                                          request(KVI_WIRE_REGISTER_ACCEPT, 5, 3)};

    for (unsigned i = 0; i < 3; i++)
        deliver(requests[i], "value");
    (void)add_space("another", KV_AP);
    kvt_effects_run(&t.fx);
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(answer_to(requests[i].id)->err, KV_EBUSY);
}

#define BUDGET 1600000u

/* Returns the memory of the votes that are not refused. No vote completes while the requests
 * arrive. Each holds its version three times. */
static size_t flood(void)
{
    enum { SENT = 40, LEN = BUDGET / 80 };
    static char value[LEN + 1];
    size_t held = 0;

    memset(value, 'v', LEN);
    t.r->replica.budget = BUDGET;
    for (unsigned i = 1; i <= SENT; i++) {
        kvi_wire_register r = request(KVI_WIRE_REGISTER_ACCEPT, i, 3);

        deliver(r, value);
        cr_assert(!answer_to(r.id) || answer_to(r.id)->err == KV_EBUSY);
        held += answer_to(r.id) ? 0 : 3 * LEN;
    }
    kvt_effects_run(&t.fx);
    cr_assert_eq(ask_as(request(KVI_WIRE_REGISTER_ACCEPT, SENT + 1, 3), "v")->err, KV_OK);
    return held;
}

VOTE_TEST(votes_beyond_their_share_of_the_memory_are_refused)
{
    size_t held = flood();

    cr_assert(held > BUDGET / 4 && held < BUDGET / 2, "the votes hold %zu bytes", held);
}

VOTE_TEST(votes_take_less_if_other_memory_than_the_cache_fills_the_budget)
{
    kvi_budget memory;
    size_t held;

    kvi_budget_init(&memory, BUDGET);
    t.r->replica.memory = &memory;
    kvi_budget_charge(&memory, KVI_BUDGET_CACHE, BUDGET);
    cr_assert_gt(flood(), BUDGET / 4);
    kvi_budget_release(&memory, KVI_BUDGET_CACHE, BUDGET);
    kvi_budget_charge(&memory, KVI_BUDGET_TABLE, BUDGET);
    held = flood();
    t.r->replica.memory = NULL;
    cr_assert(held > 0 && held < BUDGET / 8, "the votes hold %zu bytes", held);
}
