/*
 * Tombstone collection, for the leader and for other members: nothing is removed that a node could
 * bring back.
 */
#include "cluster/tombstones/gc.h"

#include "cluster/antientropy/trees.h"
#include "cluster/replica/stored/register.h"
#include "cluster/replica/stored/sum.h"
#include "unit/cluster/replica/one_replica.h"

#define COLLECT_TEST(name) Test(tombstones_gc, name, .init = begin, .fini = end)

#define NODES 5u
#define HOUR  (3600 * KVT_SECOND)

static void begin(void)
{
    kvt_replica_start(&t, 1);
    kvt_replica_close(&t);
    t.config.collects = true;
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvt_effects_run(&t.fx);
}

/* Returns the nth key of a partition whose first primary is this node. */
static kvi_slice led_key(unsigned nth, char text[16])
{
    const kvi_ring *ring = t.fx.cluster.ring;

    for (unsigned i = 0;; i++) {
        kvi_slice key;

        snprintf(text, 16, "k%u", i);
        key = kvt_text(text);
        if (kvi_ring_owner(ring, kvi_ring_partition(ring, kvt_token(&t, key))) == 1 && nth-- == 0)
            return key;
    }
}

/* Returns the object of a key that was deleted age_ms ago. */
static kvi_buf tombstone(uint64_t counter, int64_t age_ms)
{
    kvi_sibling s = {.dot = {{7, 1}, counter},
                     .flags = KVI_SIBLING_TOMBSTONE,
                     .written_ms = t.fx.cluster.wall_ms - age_ms};
    kvi_object o;
    kvi_buf b;

    kvi_object_init(&o, &t.fx.mem);
    kvi_buf_init(&b, &t.fx.mem);
    OK(kvi_object_put(&o, NULL, &s));
    OK(kvi_object_encode(&o, &b));
    kvi_object_deinit(&o);
    return b;
}

static void store(kvi_slice key, kvi_buf object)
{
    cr_assert_eq(kvt_applied(&t, key, &object, 0)->err, KV_OK);
    kvi_buf_deinit(&object);
}

/* --- the leader ------------------------------------------------------------------------------- */

static const kvi_wire_collect *asked(uint64_t node)
{
    const kvt_sent *sent = kvt_effects_last(&t.fx, node, KVI_WIRE_COLLECT);

    return sent ? &sent->m.u.collect : NULL;
}

/* Waits until the members are asked, at most this long. */
static void wait_for_question(uint64_t ns)
{
    for (uint64_t passed = 0; !asked(2); passed += KVT_SECOND) {
        cr_assert_lt(passed, ns);
        kvt_pass(&t, KVT_SECOND);
    }
}

static void answer(uint64_t node, int err, uint64_t generation, uint8_t has)
{
    const kvi_wire_collect *m = asked(node);
    uint8_t all[KVI_GC_BATCH_KEYS];
    kvi_wire_message a = {.kind = KVI_WIRE_COLLECT_ANSWER};

    cr_assert_not_null(m);
    memset(all, has, sizeof all);
    a.u.collect_answer = (kvi_wire_collect_answer){.id = m->id, .err = err};
    a.u.collect_answer.generation = generation;
    if (!err)
        a.u.collect_answer.has = kvi_slice_of(all, m->items.count);
    kvt_receive(t.r, node, &a);
    kvt_effects_run(&t.fx);
}

static void all_answer(uint8_t has)
{
    for (uint64_t node = 2; node <= NODES; node++)
        answer(node, KV_OK, 0, has);
}

COLLECT_TEST(tombstones_confirmed_by_all_are_removed)
{
    char text[16];
    kvi_slice key = led_key(0, text), found;

    store(key, tombstone(1, 0));
    kvt_pass(&t, KVI_GC_SCAN_FIRST_NS + KVI_GC_PAUSE_NS);
    cr_assert_null(asked(2)); /* the tombstone is too young */
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).waiting, 1);
    wait_for_question((uint64_t)KVI_GC_GRACE_MS * KVI_MS_NS);
    cr_assert(asked(2)->items.count == 1 && asked(2)->generation == 1 && !asked(2)->remove);
    for (uint64_t node = 2; node < NODES; node++) {
        answer(node, KV_OK, 0, KVI_WIRE_HAS_NOTHING + node % 2);
        answer(node, KV_OK, 0, KVI_WIRE_HAS_OTHER); /* a second answer is ignored */
    }
    cr_assert(kvt_stored(&t, key, &found)); /* one answer is missing */
    answer(NODES, KV_OK, 0, KVI_WIRE_HAS_NOTHING);
    cr_assert(!kvt_stored(&t, key, &found));
    cr_assert(asked(3)->remove && !asked(2)->remove); /* only members that have the key */
    answer(3, KV_OK, 0, KVI_WIRE_HAS_IT);
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).removed, 1);
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).waiting, 0);
    kvt_effects_forget_sent(&t.fx);
    kvt_pass(&t, HOUR);
    cr_assert_null(asked(2));
    cr_assert_eq(kvi_replication_deadline(t.r), UINT64_MAX); /* no garbage is left */
}

/* Members read all objects of a batch at once. */
COLLECT_TEST(large_values_that_have_expired_go_a_few_at_a_time)
{
    enum { BYTES = 1 << 20, COUNT = 6 };
    char text[16], *value = calloc(BYTES, 1);
    kvi_sibling s = {.dot = {{7, 1}, 1}, .expires_ms = 1, .value = {value, BYTES}};
    kvi_slice found;

    cr_assert_not_null(value);
    for (unsigned i = 0; i < COUNT; i++) {
        kvi_object o;
        kvi_buf b;

        kvi_object_init(&o, &t.fx.mem);
        kvi_buf_init(&b, &t.fx.mem);
        OK(kvi_object_put(&o, NULL, &s));
        OK(kvi_object_encode(&o, &b));
        kvi_object_deinit(&o);
        store(led_key(i, text), b);
    }
    free(value);
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    cr_assert_eq(asked(2)->items.count, KVI_GC_BATCH_OBJECT_BYTES / BYTES);
    all_answer(KVI_WIRE_HAS_NOTHING);
    kvt_pass(&t, KVT_SECOND);
    all_answer(KVI_WIRE_HAS_NOTHING);
    for (unsigned i = 0; i < COUNT; i++)
        cr_assert(!kvt_stored(&t, led_key(i, text), &found));
}

COLLECT_TEST(member_with_another_version_blocks_collection)
{
    char a[16], b[16];
    kvi_slice key = led_key(0, a), live = led_key(1, b), found;

    store(key, tombstone(1, 2 * KVI_GC_GRACE_MS));
    store(live, kvt_object(&t, false, 7, 1, "value"));
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    answer(2, KV_OK, 0, KVI_WIRE_HAS_IT);
    answer(3, KV_OK, 0, KVI_WIRE_HAS_OTHER);
    answer(4, KV_OK, 0, KVI_WIRE_HAS_NOTHING);
    answer(5, KV_OK, 0, KVI_WIRE_HAS_NOTHING);
    cr_assert(kvt_stored(&t, key, &found));
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).blocked_by, 3);
    kvt_effects_forget_sent(&t.fx);
    wait_for_question(3 * KVI_GC_PAUSE_NS);
    cr_assert(asked(2)->items.count == 1 && asked(2)->generation > 1); /* the next attempt */
    all_answer(KVI_WIRE_HAS_NOTHING);
    cr_assert(!kvt_stored(&t, key, &found) && kvt_stored(&t, live, &found));
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).blocked_by, 0);
}

/* Like a member that was away and is still catching up. */
COLLECT_TEST(member_that_differs_in_many_keys_is_asked_with_back_off)
{
    const uint64_t took_ns = 20 * KVI_MS_NS;
    char text[16];

    for (unsigned i = 0; i <= KVI_GC_BATCH_KEYS; i++)
        store(led_key(i, text), tombstone(1, 2 * KVI_GC_GRACE_MS));
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    cr_assert_eq(asked(2)->items.count, KVI_GC_BATCH_KEYS);
    kvt_pass(&t, took_ns);
    all_answer(KVI_WIRE_HAS_OTHER);
    kvt_effects_forget_sent(&t.fx);
    kvt_pass(&t, (KVI_GC_FUTILE_PAUSE_FACTOR - 1) * took_ns);
    cr_assert_null(asked(2));
    wait_for_question(KVI_GC_RETRY_NS + 2 * KVT_SECOND);
    cr_assert_eq(asked(2)->items.count, 1);
}

#define TRIP_NS (100 * KVI_MS_NS)

static uint64_t far_away(void *user, uint64_t node)
{
    (void)user, (void)node;
    return TRIP_NS;
}

/* Ends a batch, and returns how many round trips pass until the next one. */
static unsigned trips_after_batch(bool interrupts)
{
    uint64_t id = asked(2)->id;
    unsigned trips = 0;

    kvt_pass(&t, TRIP_NS);
    t.r->replica.interrupted_ns = interrupts ? t.fx.cluster.now_ns : 0;
    all_answer(KVI_WIRE_HAS_NOTHING);
    for (; asked(2)->id == id && trips < 2 * KVI_GC_YIELD_TRIPS; trips++)
        kvt_pass(&t, TRIP_NS);
    return trips;
}

COLLECT_TEST(batch_that_interrupts_a_strong_write_leaves_it_time)
{
    char text[16];

    t.fx.cluster.round_trip_ns = far_away;
    for (unsigned i = 0; i <= 2 * KVI_GC_BATCH_KEYS; i++)
        store(led_key(i, text), tombstone(1, 2 * KVI_GC_GRACE_MS));
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    cr_assert_geq(trips_after_batch(true), KVI_GC_YIELD_TRIPS, "the write is interrupted again");
    cr_assert_leq(trips_after_batch(false), 2);
}

COLLECT_TEST(offline_member_blocks_collection)
{
    char text[16];
    kvi_slice key = led_key(0, text), found;

    store(key, tombstone(1, 2 * KVI_GC_GRACE_MS));
    kvt_turn(&t, 4, false);
    kvt_pass(&t, HOUR);
    cr_assert_null(asked(2));
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).blocked_by, 4);
    kvt_turn(&t, 4, true);
    wait_for_question(KVI_GC_PAUSE_NS);
    for (uint64_t node = 2; node < 4; node++)
        answer(node, KV_OK, 0, KVI_WIRE_HAS_IT);
    answer(5, KV_OK, 0, KVI_WIRE_HAS_IT);
    kvt_pass(&t, 15 * KVT_SECOND); /* node 4 does not answer */
    cr_assert(kvt_stored(&t, key, &found));
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).blocked_by, 4);
}

COLLECT_TEST(generation_already_known_to_a_member_collects_nothing)
{
    char text[16];
    kvi_slice key = led_key(0, text), found;

    store(key, tombstone(1, 2 * KVI_GC_GRACE_MS));
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    answer(2, KV_OK, 0, KVI_WIRE_HAS_IT);
    answer(3, KV_ECONFLICT, 9, 0);
    cr_assert_eq(asked(2)->generation, 10);
    for (uint64_t node = 3; node <= NODES; node++)
        answer(node, KV_OK, 0, KVI_WIRE_HAS_IT);
    cr_assert(kvt_stored(&t, key, &found)); /* node 2 is asked again */
    answer(2, KV_OK, 0, KVI_WIRE_HAS_IT);
    cr_assert(!kvt_stored(&t, key, &found));
}

/* A later generation would have no ballots for the registers of strong keyspaces. */
COLLECT_TEST(the_last_generation_collects_nothing)
{
    char text[16];

    store(led_key(0, text), tombstone(1, 2 * KVI_GC_GRACE_MS));
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    answer(3, KV_ECONFLICT, KVI_REGISTER_GENERATION_MAX, 0);
    cr_assert_eq(asked(2)->generation, 1, "it must not be asked again");
    cr_assert_leq(kvi_register_first_of(KVI_REGISTER_GENERATION_MAX), KVI_WIRE_COUNTER_MAX);
    cr_assert_gt(KVI_REGISTER_GENERATION_MAX, UINT64_C(10) * 365 * 86400 * 100);
}

/* --- pruning version vectors ------------------------------------------------------------------ */

/* Returns an object whose value was written by this many actors before the last one, one after the
 * other. */
static kvi_buf rewritten(unsigned actors, int64_t age_ms)
{
    kvi_object o;
    kvi_buf b;

    kvi_object_init(&o, &t.fx.mem);
    kvi_buf_init(&b, &t.fx.mem);
    for (unsigned i = 0; i <= actors; i++) {
        kvi_sibling s = {.dot = {{7 + i, 1}, 1},
                         .value = kvt_text("value"),
                         .written_ms = t.fx.cluster.wall_ms - age_ms};

        OK(kvi_object_put(&o, &o.seen, &s));
    }
    OK(kvi_object_encode(&o, &b));
    kvi_object_deinit(&o);
    return b;
}

static unsigned actors_of(kvi_slice key)
{
    kvi_slice found;
    kvi_object o;
    unsigned actors;

    cr_assert(kvt_stored(&t, key, &found));
    kvi_object_init(&o, &t.fx.mem);
    OK(kvi_object_decode(&o, found));
    cr_assert_eq(kvi_object_values(&o, 0), 1);
    actors = o.seen.count;
    kvi_object_deinit(&o);
    return actors;
}

COLLECT_TEST(old_actors_go_when_all_have_the_same)
{
    char a[16], b[16];
    kvi_slice many = led_key(0, a), few = led_key(1, b);

    store(many, rewritten(KVI_GC_PRUNE_ACTORS, 0));
    store(few, rewritten(KVI_GC_PRUNE_ACTORS - 1, 0));
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    cr_assert_eq(asked(2)->items.count, 1);
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).waiting, 0); /* it is not a deleted key */
    all_answer(KVI_WIRE_HAS_OTHER);
    cr_assert_eq(actors_of(many), KVI_GC_PRUNE_ACTORS + 1);
    kvt_effects_forget_sent(&t.fx);
    wait_for_question(3 * KVI_GC_PAUSE_NS);
    all_answer(KVI_WIRE_HAS_IT);
    cr_assert_eq(actors_of(many), 1);
    cr_assert(asked(2)->remove);
    all_answer(KVI_WIRE_HAS_IT);
    cr_assert_eq(actors_of(few), KVI_GC_PRUNE_ACTORS);
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).pruned, 1);
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).removed, 0);
}

/* --- while the ring changes ------------------------------------------------------------------- */

/* Node 5 takes the place of node 4, which is missed from then on. */
static void replace_node_4(void)
{
    kvi_ring *idle = NULL, *next = NULL;

    OK(kvi_ring_reweight(t.fx.cluster.ring, 5, 0, &idle));
    kvt_adopt(&t, idle);
    OK(kvi_ring_replace_missed(t.fx.cluster.ring, 4, 5, &next));
    kvt_adopt(&t, next);
}

COLLECT_TEST(missed_member_blocks_collection_until_it_returns)
{
    char text[16];
    kvi_slice key, found;
    kvi_ring *next = NULL;
    size_t said;

    replace_node_4();
    key = led_key(0, text);
    store(key, tombstone(1, 2 * KVI_GC_GRACE_MS));
    kvt_pass(&t, HOUR); /* node 4 can be reached, but may have an older ring */
    cr_assert_null(asked(2));
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).blocked_by, 4);
    said = t.fx.logged;
    cr_assert_gt(said, 0);
    kvt_pass(&t, 3 * HOUR);
    cr_assert(t.fx.logged >= said + 2 && t.fx.logged <= said + 4, "logged %zu times", t.fx.logged);
    OK(kvi_ring_end_missed(t.fx.cluster.ring, 4, &next));
    kvt_adopt(&t, next);
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    for (uint64_t node = 2; node <= NODES; node++)
        if (node != 4)
            answer(node, KV_OK, 0, KVI_WIRE_HAS_NOTHING);
    cr_assert(kvt_stored(&t, key, &found), "it has to agree, too");
    answer(4, KV_OK, 0, KVI_WIRE_HAS_NOTHING);
    cr_assert_not(kvt_stored(&t, key, &found));
}

COLLECT_TEST(a_member_that_is_missed_and_declared_lost_is_not_waited_for)
{
    char text[16];
    kvi_slice key;
    kvi_ring *next = NULL;

    replace_node_4();
    key = led_key(0, text);
    store(key, tombstone(1, 2 * KVI_GC_GRACE_MS));
    kvt_turn(&t, 4, false);
    kvt_pass(&t, HOUR);
    cr_assert_null(asked(2));
    OK(kvi_ring_mark_lost(t.fx.cluster.ring, 4, &next));
    kvt_adopt(&t, next);
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
}

/* All members refuse the request then, so none of them blocks the collection. */
COLLECT_TEST(a_plan_that_begins_ends_the_batch)
{
    char text[16];

    store(led_key(0, text), tombstone(1, KVI_GC_GRACE_MS));
    wait_for_question(KVI_GC_SCAN_FIRST_NS + KVI_GC_PAUSE_NS);
    kvt_begin_plan(&t);
    kvt_effects_forget_sent(&t.fx);
    kvt_pass(&t, 20 * KVT_SECOND);
    cr_assert_null(asked(2), "the request is repeated");
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).blocked_by, 0);
}

COLLECT_TEST(nothing_is_collected_while_partitions_move)
{
    char text[16];
    kvi_slice key = led_key(0, text), found;

    store(key, tombstone(1, 2 * KVI_GC_GRACE_MS));
    kvt_begin_plan(&t);
    kvt_pass(&t, HOUR);
    cr_assert_null(asked(2));
    kvt_abort_plan(&t);
    wait_for_question(2 * KVI_GC_SCAN_FIRST_NS);
    for (uint64_t node = 2; node < NODES; node++)
        answer(node, KV_OK, 0, KVI_WIRE_HAS_IT);
    kvt_begin_plan(&t);
    answer(NODES, KV_OK, 0, KVI_WIRE_HAS_IT); /* for the old ring: this node refuses */
    cr_assert(kvt_stored(&t, key, &found));
}

/* --- the other members ------------------------------------------------------------------------ */

/* Node 2 asks about one key, for which it has this object. */
static void send_question(uint64_t id, uint64_t generation, bool remove, kvi_slice key,
                          const kvi_buf *object)
{
    const kvi_ring *ring = t.fx.cluster.ring;
    kvi_wire_digest item = {.key = key, .bytes = object->len};
    kvi_wire_message m = {.kind = KVI_WIRE_COLLECT};
    kvi_buf physical, items;

    kvi_buf_init(&physical, &t.fx.mem);
    kvi_buf_init(&items, &t.fx.mem);
    OK(kvi_key_data(&physical, KVI_KEYSPACE_DEFAULT, kvt_token(&t, key), key));
    item.digest =
        kvi_sum_of(kvi_digests_seed(ring), kvi_buf_slice(&physical), kvi_buf_slice(object)).low;
    OK(kvi_wire_digests_put(&items, &item));
    m.u.collect = (kvi_wire_collect){.id = id,
                                     .epoch = kvi_ring_epoch(ring),
                                     .generation = generation,
                                     .space = KVI_KEYSPACE_DEFAULT,
                                     .remove = remove,
                                     .items = {1, kvi_buf_slice(&items)}};
    kvt_effects_forget_sent(&t.fx);
    kvt_receive(t.r, 2, &m);
    kvi_buf_deinit(&items);
    kvi_buf_deinit(&physical);
}

/* Sends the request. Returns the member's answer for the key, or its error. */
static int ask_about(uint64_t id, uint64_t generation, bool remove, kvi_slice key,
                     const kvi_buf *object)
{
    const kvi_wire_collect_answer *a;

    send_question(id, generation, remove, key, object);
    kvt_effects_run(&t.fx);
    a = &kvt_effects_last(&t.fx, 2, KVI_WIRE_COLLECT_ANSWER)->m.u.collect_answer;
    cr_assert_eq(a->id, id);
    return a->err ? a->err : ((const uint8_t *)a->has.data)[0];
}

COLLECT_TEST(member_reports_its_versions)
{
    char a[16], b[16], c[16];
    kvi_slice nothing = kvt_key_where(&t, true, 2, 0, a), old = kvt_key_where(&t, true, 2, 1, b);
    kvi_slice young = kvt_key_where(&t, true, 2, 2, c), found;
    kvi_buf dead = tombstone(1, 2 * KVI_GC_GRACE_MS), fresh = tombstone(1, 1000);
    kvi_buf other = tombstone(2, 2 * KVI_GC_GRACE_MS);

    OK(kvt_applied(&t, old, &dead, 0)->err);
    OK(kvt_applied(&t, young, &fresh, 0)->err);
    cr_assert_eq(ask_about(1, 1, false, nothing, &dead), KVI_WIRE_HAS_NOTHING);
    cr_assert_eq(ask_about(2, 2, false, old, &other), KVI_WIRE_HAS_OTHER);
    cr_assert_eq(ask_about(3, 3, false, young, &fresh), KVI_WIRE_HAS_OTHER);
    cr_assert_eq(ask_about(4, 4, false, old, &dead), KVI_WIRE_HAS_IT);
    cr_assert_eq(ask_about(4, 4, false, old, &dead), KVI_WIRE_HAS_IT); /* a repetition */
    cr_assert_eq(ask_about(5, 4, false, old, &dead), KV_ECONFLICT);
    cr_assert_eq(kvi_generations_own(&t.r->replica.generations, kvt_token(&t, old)), 4);
    cr_assert_eq(kvt_applied(&t, old, &other, 0)->err, KV_EBUSY); /* from before the generation */
    cr_assert_eq(ask_about(6, 5, true, old, &dead), KV_EINVAL);   /* it has not reached 5 */
    cr_assert(kvt_stored(&t, old, &found));
    cr_assert_eq(ask_about(7, 4, true, old, &other), KVI_WIRE_HAS_OTHER);
    cr_assert(kvt_stored(&t, old, &found));
    cr_assert_eq(ask_about(8, 4, true, old, &dead), KVI_WIRE_HAS_IT);
    cr_assert(!kvt_stored(&t, old, &found));
    kvi_buf_deinit(&dead);
    kvi_buf_deinit(&fresh);
    kvi_buf_deinit(&other);
}

/* After a crash, the member must still know the generation and the tombstones that it has agreed
 * to. */
COLLECT_TEST(member_answers_when_the_checked_objects_are_durable)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text);
    kvi_buf dead = tombstone(1, 2 * KVI_GC_GRACE_MS);

    (void)kvt_apply(&t, key, &dead, 0, 0, KV_MEMORY);
    kvt_effects_run(&t.fx);
    cr_assert(kvt_holds(&t, key, &dead) && t.fx.durable < t.fx.seq);
    send_question(1, 1, false, key, &dead);
    while (!kvt_effects_last(&t.fx, 2, KVI_WIRE_COLLECT_ANSWER))
        cr_assert(kvt_effects_step(&t.fx), "it does not answer");
    cr_assert_eq(t.fx.durable, t.fx.seq, "it has answered before the sync");
    kvi_buf_deinit(&dead);
}

/* The member may have sent objects to a new member in the meantime, which does not know the
 * generation. */
COLLECT_TEST(member_that_learns_of_another_during_its_check_refuses)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text);
    kvi_buf dead = tombstone(1, 2 * KVI_GC_GRACE_MS);
    kvi_ring_member member = *kvi_ring_member_of(t.fx.cluster.ring, 2);
    kvi_ring *next = NULL;

    OK(kvt_applied(&t, key, &dead, 0)->err);
    send_question(1, 1, false, key, &dead);
    member.node_id = NODES + 1;
    member.weight = 0;
    OK(kvi_ring_join(t.fx.cluster.ring, &member, &next));
    kvt_adopt(&t, next);
    kvt_effects_run(&t.fx);
    cr_assert_eq(kvt_effects_last(&t.fx, 2, KVI_WIRE_COLLECT_ANSWER)->m.u.collect_answer.err,
                 KV_EBUSY);
    kvt_begin_plan(&t);
    cr_assert_eq(ask_about(2, 2, false, key, &dead), KV_EBUSY);
    kvt_abort_plan(&t);
    cr_assert_eq(ask_about(3, 3, false, key, &dead), KVI_WIRE_HAS_IT);
    kvi_buf_deinit(&dead);
}

/* An unreadable object may be a different one. */
COLLECT_TEST(a_member_that_cannot_read_agrees_to_nothing)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text);
    kvi_buf dead = tombstone(1, 2 * KVI_GC_GRACE_MS);

    OK(kvt_applied(&t, key, &dead, 0)->err);
    kvt_effects_fail(&t.fx, KVT_READ, 0, 1, KV_EIO);
    cr_assert_eq(ask_about(1, 1, false, key, &dead), KVI_WIRE_HAS_OTHER);
    kvt_effects_fail(&t.fx, KVT_WRITE, 0, 1, KV_ENOSPC);
    cr_assert_eq(ask_about(2, 2, false, key, &dead), KV_EBUSY);
    kvt_effects_fail(&t.fx, KVT_SYNC, 0, 1, KV_EIO);
    cr_assert_eq(ask_about(3, 3, false, key, &dead), KV_EBUSY);
    cr_assert_eq(kvi_generations_own(&t.r->replica.generations, kvt_token(&t, key)), 1);
    kvi_buf_deinit(&dead);
}
