/*
 * Which registers of other replicas a newcomer takes (replica/register_copy.h), and the promises
 * that it inherits (rebalance/donor_floors.h). Node 1 gains partitions by a plan.
 */
#include "cluster/replica/acceptor/ballot_floor.h"
#include "cluster/replica/answers/vote.h"
#include "cluster/replica/register_copy.h"
#include "unit/cluster/replica/one_replica.h"

#define COPY_TEST(name) Test(replica_register_copy, name, .init = begin, .fini = end)

static uint32_t strong;
static char text[16];
static kvi_slice key; /* one that node 1 gains */

static void begin(void)
{
    const kvi_ring_policy policy = {.n = 3, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *target = NULL, *next = NULL;
    unsigned nth = 0;

    kvt_replica_start(&t, 1);
    strong = kvi_ring_next_space_id(t.fx.cluster.ring);
    OK(kvi_ring_add_space(t.fx.cluster.ring, "strong", &policy, &next));
    kvt_adopt(&t, next);
    OK(kvi_ring_reweight(t.fx.cluster.ring, 1, 3, &target));
    OK(kvi_ring_begin(t.fx.cluster.ring, target, NULL, 0, &next));
    kvi_ring_free(target);
    kvt_adopt(&t, next);
    do
        key = kvt_key_where(&t, false, 2, nth++, text);
    while (!kvi_register_is_incoming(&t.fx.cluster, strong, kvt_token(&t, key)));
}

/* --- copies ----------------------------------------------------------------------------------- */

typedef struct offer {
    kvi_object theirs;
    int err;
} offer;

static int decide(kvi_update *u)
{
    offer *o = u->user;

    return kvi_register_copy(&t.r->replica, u->token, &u->items[0], &o->theirs);
}

static void done(kvi_update *u, int err)
{
    ((offer *)u->user)->err = err;
}

/* Offers the register of a replica that has accepted a version of node 3, with these ballots. */
static int copy_with(uint64_t written, uint64_t accepted, uint64_t promised)
{
    const kvi_sibling s = {.dot = {{3, KVI_REGISTER_WRITE}, written}, .value = kvt_text("value")};
    const kvi_register ballots = {{accepted, 3}, {promised, 3}};
    offer o = {.err = 1};
    kvi_update u;

    kvi_object_init(&o.theirs, &t.mem);
    OK(kvi_register_write(&o.theirs, &s));
    OK(kvi_register_put(&o.theirs, &ballots));
    OK(kvi_update_init(&u, &t.mem, 1));
    u.token = kvt_token(&t, key);
    u.items[0].space = strong;
    u.items[0].key = key;
    u.decide = decide;
    u.done = done;
    u.user = &o;
    kvi_update_begin(t.r->replica.updates, &u);
    kvt_effects_run(&t.fx);
    kvi_update_release(&u, &t.mem);
    kvi_object_deinit(&o.theirs);
    return o.err;
}

static void copy(uint64_t counter)
{
    OK(copy_with(counter, counter, counter + 1));
}

static const kvi_wire_register_answer *ask_with(uint8_t what, uint64_t counter, kvi_slice version)
{
    kvi_wire_message m = {.kind = KVI_WIRE_REGISTER};

    m.u.reg = (kvi_wire_register){.id = t.next_id++,
                                  .epoch = kvi_ring_epoch(t.fx.cluster.ring),
                                  .space = strong,
                                  .token = kvt_token(&t, key),
                                  .what = what,
                                  .counter = counter,
                                  .node = counter ? 4 : 0,
                                  .key = key,
                                  .version = version};
    kvt_receive(t.r, 4, &m);
    kvt_effects_run(&t.fx);
    return &kvt_effects_last(&t.fx, 4, KVI_WIRE_REGISTER_ANSWER)->m.u.reg_answer;
}

static const kvi_wire_register_answer *ask(uint8_t what, uint64_t counter)
{
    return ask_with(what, counter, kvi_slice_of(NULL, 0));
}

static bool accepts(uint64_t counter)
{
    const kvi_sibling s = {.dot = {{4, KVI_REGISTER_WRITE}, counter}, .value = kvt_text("value")};
    kvi_object o;
    kvi_buf version;
    bool granted;

    kvi_object_init(&o, &t.mem);
    kvi_buf_init(&version, &t.mem);
    OK(kvi_register_write(&o, &s));
    OK(kvi_object_encode(&o, &version));
    granted = ask_with(KVI_WIRE_REGISTER_ACCEPT, counter, kvi_buf_slice(&version))->granted;
    kvi_buf_deinit(&version);
    kvi_object_deinit(&o);
    return granted;
}

static uint64_t accepted(void)
{
    return ask(KVI_WIRE_REGISTER_READ, 0)->seen_counter;
}

static bool promises(uint64_t counter)
{
    return ask(KVI_WIRE_REGISTER_PREPARE, counter)->granted;
}

COPY_TEST(the_newest_version_stays)
{
    copy(5);
    copy(9);
    copy(7);
    cr_assert_eq(accepted(), 9);
}

COPY_TEST(stored_promises_are_copied)
{
    OK(copy_with(5, 6, 20));
    cr_assert_eq(accepted(), 6);
    cr_assert_not(promises(19));
}

COPY_TEST(floors_refuse_no_copy)
{
    kvi_ballot_floor_raise(&t.fx.cluster, 1000);
    copy(5);
    cr_assert_eq(accepted(), 5);
    cr_assert_not(promises(999));
}

/* A promise in memory would be gone after the restart, and a copy ignores the floor. */
COPY_TEST(a_promise_refuses_a_copy_after_a_restart)
{
    t.fx.cluster.ballots.bound = KVI_BALLOT_FLOOR_STEP;
    cr_assert(promises(9));
    kvt_replica_close(&t);
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvi_ballot_floor_raise(&t.fx.cluster, KVI_BALLOT_FLOOR_STEP);
    copy(5);
    cr_assert_eq(accepted(), 0, "a promise is broken");
    copy(10);
    cr_assert_eq(accepted(), 10);
}

COPY_TEST(nothing_is_copied_after_the_plan_has_turned)
{
    kvi_ring *next = NULL;

    OK(kvi_ring_turn(t.fx.cluster.ring, &next));
    kvt_adopt(&t, next);
    copy(5);
    cr_assert_eq(accepted(), 0);
}

COPY_TEST(an_old_owner_copies_only_while_it_is_restored)
{
    key = kvt_key_where(&t, true, 2, 0, text);
    copy(5);
    cr_assert_eq(accepted(), 0);
    t.r->replica.restoring = true;
    copy(5);
    cr_assert_eq(accepted(), 5);
}

/* An ingestion reads nothing, so the promises in memory have to be checked before it. */
COPY_TEST(no_register_is_ingested_against_a_promise)
{
    const kvi_sibling s = {.dot = {{3, KVI_REGISTER_WRITE}, 5}, .value = kvt_text("value")};
    kvi_wire_entry entry;
    kvi_object o;

    key = kvt_key_where(&t, true, 2, 0, text);
    entry = (kvi_wire_entry){.token = kvt_token(&t, key), .key = key};
    kvi_object_init(&o, &t.mem);
    OK(kvi_register_write(&o, &s));
    cr_assert_not(kvi_register_may_ingest(&t.r->replica, strong, &entry, &o));
    t.r->replica.restoring = true;
    cr_assert(kvi_register_may_ingest(&t.r->replica, strong, &entry, &o));
    t.fx.cluster.ballots.bound = KVI_BALLOT_FLOOR_STEP;
    cr_assert(promises(9));
    cr_assert_not(kvi_register_may_ingest(&t.r->replica, strong, &entry, &o));
    kvi_object_deinit(&o);
}

COPY_TEST(impossible_ballots_are_refused)
{
    cr_assert_eq(copy_with(5, 4, 6), KV_ECORRUPT);
    cr_assert_eq(copy_with(5, 7, 6), KV_ECORRUPT);
    cr_assert_eq(copy_with(5, 5, KVI_WIRE_COUNTER_MAX + 1), KV_ECORRUPT);
    cr_assert_eq(accepted(), 0);
}

/* --- floors ----------------------------------------------------------------------------------- */

static void answer_floor(uint64_t node, uint32_t floor, bool restored)
{
    const kvt_sent *asked = kvt_effects_last(&t.fx, node, KVI_WIRE_REGISTER);
    kvi_wire_register_answer a = {.floor = floor, .granted = true, .restored = restored};

    cr_assert_not_null(asked);
    cr_assert(kvt_is_primary(&t, asked->m.u.reg.key, node));
    a.id = asked->m.u.reg.id;
    kvi_donor_floors_answered(&t.r->donor_floors, node, &a);
    kvt_pass(&t, 10 * KVI_SECOND_NS);
}

static bool is_awaited(void)
{
    uint64_t silent;

    return kvi_donor_floors_are_awaited(&t.r->donor_floors, &silent);
}

static void start_floors(void)
{
    cr_assert(is_awaited());
    kvi_donor_floors_start(&t.r->donor_floors);
    kvt_pass(&t, KVI_MS_NS);
}

COPY_TEST(the_promises_of_a_majority_are_inherited)
{
    start_floors();
    answer_floor(2, 1000, false);
    answer_floor(3, 0, false);
    cr_assert(is_awaited());
    answer_floor(4, 0, false);
    cr_assert_not(is_awaited());
    cr_assert_not(promises(1000 + KVI_BALLOT_FLOOR_STEP - 1), "a promise of a donor is lost");
}

/* The donors vote on these proposals themselves. */
COPY_TEST(an_inherited_floor_spares_the_proposals_in_flight)
{
    kvi_ring *next = NULL;

    kvi_ballot_floor_raise(&t.fx.cluster, 10);
    start_floors();
    for (uint64_t node = 2; node <= 4; node++)
        answer_floor(node, 1000, false);
    cr_assert_not(accepts(9), "an own promise is lost");
    cr_assert(accepts(11), "a write in flight is refused");
    OK(kvi_ring_turn(t.fx.cluster.ring, &next));
    kvt_adopt(&t, next);
    cr_assert_not(accepts(20), "a promise of a donor is lost");
}

COPY_TEST(a_restored_donor_counts_only_with_all_others)
{
    start_floors();
    answer_floor(2, 0, true);
    answer_floor(3, 0, false);
    answer_floor(4, 0, false);
    cr_assert(is_awaited());
    answer_floor(5, 0, false);
    cr_assert_not(is_awaited());
}

static void ignore_bound(void *user, uint32_t bound)
{
    (void)user;
    (void)bound;
}

COPY_TEST(the_plan_waits_until_the_floor_is_durable)
{
    t.fx.cluster.raise_ballot_bound = ignore_bound;
    start_floors();
    for (uint64_t node = 2; node <= 4; node++)
        answer_floor(node, 0, false);
    cr_assert(is_awaited());
    t.fx.cluster.ballots.bound = t.fx.cluster.ballots.own;
    kvt_pass(&t, KVI_SECOND_NS);
    cr_assert_not(is_awaited());
}

/* --- fences (repair/table_repair_registers.h, 4) ---------------------------------------------- */

static void fenced(kvi_generations_write *w)
{
    OK(w->err);
}

/* Begins a new generation in the partition of this token, and returns it. */
static uint64_t fence(uint64_t token)
{
    kvi_generations_write w = {.done = fenced};

    OK(kvi_generations_begin_new(&t.r->replica.generations, &w, token, token, 0));
    kvt_effects_run(&t.fx);
    return w.generation;
}

COPY_TEST(a_fence_is_above_the_votes_of_this_session)
{
    cr_assert(promises(kvi_register_first_of(100) + 5));
    cr_assert_gt(fence(kvt_token(&t, key)), 100, "a lost promise is not covered");
}

/* Each member fences a partition that has had no generation yet. */
COPY_TEST(no_two_members_choose_the_same_fence)
{
    uint64_t fences[4];

    for (uint32_t i = 0; i < 4; i++) {
        t.fx.cluster.self = i + 1;
        fences[i] = fence(kvi_ring_first_token(t.fx.cluster.ring, i));
        for (uint32_t k = 0; k < i; k++)
            cr_assert_neq(fences[k], fences[i], "two members choose the same fence");
    }
    t.fx.cluster.self = 1;
}

/* --- a voter that stays while n changes ------------------------------------------------------- */

static void begin_to_drop_a_replica(void)
{
    const kvi_ring_step step = {
        .what = KVI_RING_STEP_POLICY,
        .space = kvt_text("strong"),
        .policy = {.n = 2, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG}};
    kvi_ring *next = NULL;
    unsigned nth = 0;

    OK(kvi_ring_abort(t.fx.cluster.ring, &next));
    kvt_adopt(&t, next);
    OK(kvi_ring_plan(t.fx.cluster.ring, 1, &step, 1, &next));
    kvt_adopt(&t, next);
    do
        key = kvt_key_where(&t, true, 2, nth++, text);
    while (!kvi_ring_is_primary(next, kvi_ring_partition(next, kvt_token(&t, key)), 2, 1));
}

COPY_TEST(a_voter_that_stays_copies_nothing)
{
    begin_to_drop_a_replica();
    copy(5);
    cr_assert_eq(accepted(), 0);
}

COPY_TEST(a_voter_that_stays_inherits_the_promises)
{
    begin_to_drop_a_replica();
    start_floors();
    cr_assert(is_awaited());
    for (uint64_t node = 2; node <= 5; node++)
        answer_floor(node, 1000, false);
    cr_assert_not(is_awaited());
    cr_assert_not(promises(1000 + KVI_BALLOT_FLOOR_STEP - 1), "a promise of a donor is lost");
}
