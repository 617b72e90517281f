/*
 * Generations: objects from before a tombstone collection are refused, whichever node sends them
 * and however late. A sender that does not know the generation is told.
 */
#include "unit/cluster/replica/one_replica.h"

#define GENERATIONS_TEST(name) Test(replica_generations, name, .init = begin_default, .fini = end)

static uint32_t range_of(kvi_slice key)
{
    return kvi_ring_range(t.fx.cluster.ring, kvt_token(&t, key));
}

static uint64_t own(kvi_slice key)
{
    return kvi_generations_own(&t.r->replica.generations, kvt_token(&t, key));
}

/* Receives a GENERATION message from node 2. */
static void hear(kvi_slice key, uint64_t generation)
{
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION, .u.generation = {0, generation}};

    m.u.generation.range = range_of(key);
    kvt_receive(t.r, 2, &m);
}

/* Receives an APPLY of this generation from node 2. Returns the error of the answer. */
static int apply_at(kvi_slice key, const kvi_buf *object, uint64_t generation, uint64_t hint_for)
{
    kvi_wire_object item = {KVI_KEYSPACE_DEFAULT, key, kvi_buf_slice(object)};
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};
    const kvi_wire_apply_ack *ack;
    kvi_buf items;

    kvi_buf_init(&items, &t.fx.mem);
    OK(kvi_wire_objects_put(&items, &item));
    m.u.apply = (kvi_wire_apply){.id = t.next_id++,
                                 .space = KVI_KEYSPACE_DEFAULT,
                                 .token = kvt_token(&t, key),
                                 .durability = KV_DISK,
                                 .hint_for = hint_for,
                                 .generation = generation,
                                 .items = {1, kvi_buf_slice(&items)}};
    kvt_receive(t.r, 2, &m);
    kvt_effects_run(&t.fx);
    kvi_buf_deinit(&items);
    ack = kvt_ack(&t, m.u.apply.id);
    cr_assert_not_null(ack);
    return ack->err;
}

GENERATIONS_TEST(older_generation_is_refused)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text), found;
    kvi_buf object = kvt_object(&t, false, 7, 1, "value");

    cr_assert_eq(own(key), 0);
    hear(key, 5);
    kvt_effects_run(&t.fx);
    cr_assert_eq(own(key), 5);
    cr_assert_eq(apply_at(key, &object, 0, 0), KV_EBUSY);
    cr_assert_eq(apply_at(key, &object, 4, 0), KV_EBUSY);
    cr_assert_eq(apply_at(key, &object, 4, 3), KV_EBUSY);
    cr_assert(!kvt_stored(&t, key, &found) && !kvt_hinted(&t, key, 3));
    cr_assert_eq(apply_at(key, &object, 5, 0), KV_OK);
    cr_assert(kvt_holds(&t, key, &object));
    hear(key, 3); /* neither number decreases */
    kvt_effects_run(&t.fx);
    cr_assert_eq(own(key), 5);
    cr_assert_eq(apply_at(key, &object, 4, 0), KV_EBUSY);
    kvi_buf_deinit(&object);
}

/* Not at once: the collection itself is distributing the generation. */
GENERATIONS_TEST(refused_sender_is_sent_the_floor)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text);
    kvi_buf object = kvt_object(&t, false, 7, 1, "value");
    const kvt_sent *announced;

    hear(key, 5);
    kvt_effects_run(&t.fx);
    cr_assert_eq(apply_at(key, &object, 0, 0), KV_EBUSY);
    cr_assert_null(kvt_effects_last(&t.fx, 2, KVI_WIRE_GENERATION));
    t.fx.cluster.now_ns += KVI_GENERATION_SEND_AFTER_NS;
    cr_assert_eq(apply_at(key, &object, 0, 0), KV_EBUSY);
    announced = kvt_effects_last(&t.fx, 2, KVI_WIRE_GENERATION);
    cr_assert_not_null(announced);
    cr_assert_eq(announced->m.u.generation.generation, 5);
    cr_assert_eq(announced->m.u.generation.range, range_of(key));
    kvi_buf_deinit(&object);
}

GENERATIONS_TEST(it_is_used_when_it_is_durable)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text), value;
    kvi_buf object = kvt_object(&t, false, 7, 1, "value"), record;

    hear(key, 5);
    cr_assert_eq(own(key), 0); /* but older objects are refused already */
    cr_assert_eq(apply_at(key, &object, 4, 0), KV_EBUSY);
    kvt_effects_run(&t.fx);
    cr_assert_eq(own(key), 5);
    kvt_replica_close(&t);
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvi_buf_init(&record, &t.fx.mem);
    OK(kvi_key_generation(&record, range_of(key)));
    cr_assert(kvt_effects_get(&t.fx, kvi_buf_slice(&record), &value));
    OK(kvi_generations_restore(&t.r->replica.generations, kvi_buf_slice(&record), value));
    cr_assert_eq(own(key), 5);
    cr_assert_eq(apply_at(key, &object, 4, 0), KV_EBUSY);
    cr_assert_eq(kvi_generations_restore(&t.r->replica.generations, kvi_buf_slice(&record), key),
                 KV_ECORRUPT);
    cr_assert_eq(kvi_generations_restore(&t.r->replica.generations, key, value), KV_ECORRUPT);
    kvi_buf_deinit(&record);
    kvi_buf_deinit(&object);
}

GENERATIONS_TEST(one_that_could_not_be_stored_is_heard_of_again)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text);

    kvt_effects_fail(&t.fx, KVT_WRITE, 0, 1, KV_ENOSPC);
    hear(key, 5);
    kvt_effects_run(&t.fx);
    cr_assert_eq(own(key), 0);
    hear(key, 5);
    hear(key, 7);
    hear(key, 6);
    kvt_effects_run(&t.fx);
    cr_assert_eq(own(key), 7);
}

/* An object that was read earlier is sent with its old generation. */
GENERATIONS_TEST(answers_say_how_old_they_may_be)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text);
    kvi_wire_message ask = {.kind = KVI_WIRE_READ};
    const kvt_sent *sent;

    ask.u.read = (kvi_wire_read){
        .id = 1, .space = KVI_KEYSPACE_DEFAULT, .token = kvt_token(&t, key), .key = key};
    hear(key, 5);
    kvt_receive(t.r, 2, &ask);
    kvt_effects_run(&t.fx);
    sent = kvt_effects_last(&t.fx, 2, KVI_WIRE_READ_ANSWER);
    cr_assert_eq(sent->m.u.read_answer.generation, 0);
    ask.u.read.id = 2;
    kvt_receive(t.r, 2, &ask);
    kvt_effects_run(&t.fx);
    sent = kvt_effects_last(&t.fx, 2, KVI_WIRE_READ_ANSWER);
    cr_assert_eq(sent->m.u.read_answer.generation, 5);
}

/* Splits the partitions. Each half has the generation of the whole, and then one of its own. */
GENERATIONS_TEST(it_never_falls_when_partitions_are_split)
{
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text), value;
    uint32_t whole = range_of(key);
    kvi_ring *split = NULL;
    kvi_buf record;

    hear(key, 5);
    kvt_effects_run(&t.fx);
    OK(kvi_ring_split(t.fx.cluster.ring, &split));
    kvt_adopt(&t, split);
    cr_assert_neq(range_of(key), whole);
    cr_assert_eq(own(key), 5);
    hear(key, 4);
    kvt_effects_run(&t.fx);
    cr_assert_eq(own(key), 5);
    hear(key, 6);
    kvt_effects_run(&t.fx);
    cr_assert_eq(own(key), 6);
    kvt_replica_close(&t);
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvi_buf_init(&record, &t.fx.mem);
    for (unsigned i = 0; i < 2; i++) {
        OK(kvi_key_generation(&record, i == 0 ? range_of(key) : whole));
        cr_assert(kvt_effects_get(&t.fx, kvi_buf_slice(&record), &value));
        OK(kvi_generations_restore(&t.r->replica.generations, kvi_buf_slice(&record), value));
        cr_assert_eq(own(key), 6);
    }
    kvi_buf_deinit(&record);
}

/* A node that has not split a partition yet scans both halves at once. */
GENERATIONS_TEST(a_scan_of_both_halves_has_the_lower_one)
{
    kvi_wire_message lower = {.kind = KVI_WIRE_GENERATION, .u.generation = {0, 5}};
    kvi_wire_message scan = {.kind = KVI_WIRE_SCAN};
    kvi_ring *split = NULL;

    scan.u.scan = (kvi_wire_scan){.id = 1,
                                  .space = KVI_KEYSPACE_DEFAULT,
                                  .token_to = kvi_ring_first_token(t.fx.cluster.ring, 1) - 1,
                                  .limit = 1,
                                  .bytes = 100};
    kvt_receive(t.r, 2, &lower);
    OK(kvi_ring_split(t.fx.cluster.ring, &split));
    kvt_adopt(&t, split);
    lower.u.generation = (kvi_wire_generation){kvi_ring_range(split, 0), 9};
    kvt_receive(t.r, 2, &lower);
    kvt_effects_run(&t.fx);
    cr_assert_eq(kvi_generations_own(&t.r->replica.generations, 0), 9);
    kvt_receive(t.r, 2, &scan);
    kvt_effects_run(&t.fx);
    cr_assert_eq(kvt_effects_last(&t.fx, 2, KVI_WIRE_SCAN_ANSWER)->m.u.scan_answer.generation, 5);
}
