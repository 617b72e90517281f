/*
 * APPLY (replica/answers/apply.c): objects are merged, repetitions do no harm, each message is
 * answered once. A refused message has written nothing.
 */
#include "cluster/vclock/hlc.h"
#include "unit/cluster/replica/one_replica.h"

#define APPLY_TEST(name) Test(replica_apply, name, .init = begin_default, .fini = end)

static const kvi_slice K = {"key", 3};

APPLY_TEST(it_is_answered_when_it_is_durable)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, "x");
    uint64_t id = kvt_apply(&t, K, &a, 0, 0, KV_DISK);

    while (!kvt_ack(&t, id)) {
        cr_assert(kvt_effects_step(&t.fx));
        cr_assert(!kvt_ack(&t, id) || (t.fx.durable == t.fx.seq && t.fx.seq > 0));
    }
    cr_assert(kvt_ack(&t, id)->err == KV_OK && kvt_ack(&t, id)->durability == KV_DISK);
    cr_assert(kvt_holds(&t, K, &a));
    id = kvt_apply(&t, K, &a, 0, 0, KV_OS);
    kvt_effects_run(&t.fx);
    cr_assert(kvt_ack(&t, id)->err == KV_OK && kvt_ack(&t, id)->durability == KV_OS);
    kvi_buf_deinit(&a);
}

APPLY_TEST(store_without_a_log_reports_its_durability)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, "x");

    t.fx.cluster.logged = false;
    cr_assert_eq(kvt_applied(&t, K, &a, 0)->durability, KV_MEMORY);
    kvi_buf_deinit(&a);
}

APPLY_TEST(concurrent_versions_become_siblings_in_any_order)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, "x"), b = kvt_object(&t, false, 8, 1, "y");
    uint64_t seq;

    kvt_apply(&t, K, &a, 0, 0, KV_DISK);
    kvt_apply(&t, K, &b, 0, 0, KV_DISK);
    kvt_apply(&t, K, &a, 0, 0, KV_DISK);
    kvt_effects_run(&t.fx);
    cr_assert_eq(t.fx.sent_count, 3);
    seq = t.fx.seq;
    cr_assert_eq(kvt_applied(&t, K, &b, 0)->err, KV_OK);
    cr_assert_eq(t.fx.seq, seq, "a doubled one was written again");
    kvt_merge(&t, &a, b);
    cr_assert(kvt_holds(&t, K, &a));
    kvi_buf_deinit(&a);
}

APPLY_TEST(newer_stamp_is_reported_and_kept)
{
    uint64_t now = (uint64_t)t.fx.cluster.wall_ms << KVI_HLC_LOGICAL_BITS;
    kvi_buf old = kvt_object(&t, true, 9, now, "old");
    kvi_buf new = kvt_object(&t, true, 8, now + 1, "new");
    const kvi_wire_apply_ack *ack;
    uint64_t id;

    cr_assert_eq(kvt_applied(&t, K, &new, 0)->err, KV_OK);
    ack = kvt_applied(&t, K, &old, 3);
    cr_assert_eq(ack->err, KV_ECONFLICT);
    cr_assert(kvi_slice_eq(ack->newer, kvi_buf_slice(&new)));
    cr_assert(!kvt_hinted(&t, K, 3) && kvt_holds(&t, K, &new));
    ack = kvt_applied(&t, K, &new, 0);
    cr_assert(ack->err == KV_OK && ack->newer.len == 0, "the same again");
    id = kvt_apply(&t, K, &old, 0, KVI_WIRE_APPLY_HANDOFF, KV_DISK);
    kvt_effects_run(&t.fx);
    cr_assert_eq(kvt_ack(&t, id)->err, KV_OK, "a hint's object has been outdone");
    kvi_buf_deinit(&old);
    kvi_buf_deinit(&new);
}

/* A write after an accepted stamp gets a later one. So a stamp far ahead is accepted as long as a
 * later one is possible. */
APPLY_TEST(a_stamp_that_no_clock_has_made_is_refused_and_counted)
{
    int64_t far_ms = KVI_HLC_MS_MAX - 1;
    kvi_buf near = kvt_object(&t, true, 9, (uint64_t)far_ms << KVI_HLC_LOGICAL_BITS, "x");
    kvi_buf far = kvt_object(&t, true, 9, (uint64_t)(far_ms + 1) << KVI_HLC_LOGICAL_BITS, "x");
    const kvi_wire_apply_ack *ack = kvt_applied(&t, K, &far, 0);
    kvi_slice found;

    cr_assert(ack->err == KV_ECONFLICT && ack->newer.len == 0);
    cr_assert(!kvt_stored(&t, K, &found));
    cr_assert_eq(t.r->replica.stats.drift_refused, 1);
    cr_assert_eq(kvt_applied(&t, K, &near, 0)->err, KV_OK);
    kvi_buf_deinit(&near);
    kvi_buf_deinit(&far);
}

static void add(kvi_buf *items, uint32_t space, const char *key, kvi_slice object)
{
    kvi_wire_object item = {space, kvt_text(key), object};

    OK(kvi_wire_objects_put(items, &item));
}

static const kvi_wire_apply_ack *batch(const kvi_buf *items, uint32_t count, uint64_t token)
{
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};

    m.u.apply.id = t.next_id++;
    m.u.apply.space = 1;
    m.u.apply.token = token;
    m.u.apply.items.count = count;
    m.u.apply.items.bytes = kvi_buf_slice(items);
    kvt_receive(t.r, 2, &m);
    kvt_effects_run(&t.fx);
    cr_assert_not_null(kvt_ack(&t, m.u.apply.id));
    return kvt_ack(&t, m.u.apply.id);
}

APPLY_TEST(one_bad_item_refuses_all)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, "x"), items;
    uint64_t token = kvt_token(&t, kvt_text("{p}1"));
    size_t good;

    kvi_buf_init(&items, &t.fx.mem);
    add(&items, 1, "{p}1", kvi_buf_slice(&a));
    good = items.len;
    add(&items, 1, "{p}2", kvt_text("garbage"));
    cr_assert_eq(batch(&items, 2, token)->err, KV_ECORRUPT);
    items.len = good;
    add(&items, 1, "{p}2", kvi_slice_of("\1\0\0\0", 4)); /* an empty object */
    cr_assert_eq(batch(&items, 2, token)->err, KV_ECORRUPT);
    items.len = good;
    add(&items, 2, "{p}2", kvi_buf_slice(&a));
    cr_assert_eq(batch(&items, 2, token)->err, KV_EINVAL, "a space of our own records");
    items.len = good;
    add(&items, 1, "{q}2", kvi_buf_slice(&a));
    cr_assert_eq(batch(&items, 2, token)->err, KV_EINVAL, "another token");
    items.len = good;
    add(&items, 1, "{p}1", kvi_buf_slice(&a));
    cr_assert_eq(batch(&items, 2, token)->err, KV_EINVAL, "a key twice");
    cr_assert_eq(t.fx.seq, 0);
    items.len = good;
    add(&items, 16, "{p}1", kvi_buf_slice(&a)); /* in another keyspace it is another key */
    add(&items, 1, "{p}2", kvi_buf_slice(&a));
    cr_assert_eq(batch(&items, 3, token)->err, KV_OK);
    cr_assert_eq(t.fx.seq, 1, "all in one write");
    cr_assert(kvt_holds(&t, kvt_text("{p}1"), &a) && kvt_holds(&t, kvt_text("{p}2"), &a));
    kvi_buf_deinit(&items);
    kvi_buf_deinit(&a);
}

APPLY_TEST(batch_keeps_newer_items_and_reports_the_newest_conflict)
{
    uint64_t now = (uint64_t)t.fx.cluster.wall_ms << KVI_HLC_LOGICAL_BITS;
    kvi_buf one = kvt_object(&t, true, 9, now, "one"), two = kvt_object(&t, true, 9, now + 2, "2");
    kvi_buf three = kvt_object(&t, true, 9, now + 3, "3"), items;
    const kvi_wire_apply_ack *ack;

    cr_assert_eq(kvt_applied(&t, kvt_text("{p}2"), &two, 0)->err, KV_OK);
    cr_assert_eq(kvt_applied(&t, kvt_text("{p}3"), &three, 0)->err, KV_OK);
    kvi_buf_init(&items, &t.fx.mem);
    add(&items, 1, "{p}1", kvi_buf_slice(&one));
    add(&items, 1, "{p}3", kvi_buf_slice(&one));
    add(&items, 1, "{p}2", kvi_buf_slice(&one));
    ack = batch(&items, 3, kvt_token(&t, kvt_text("{p}1")));
    cr_assert(ack->err == KV_ECONFLICT && kvi_slice_eq(ack->newer, kvi_buf_slice(&three)));
    cr_assert(kvt_holds(&t, kvt_text("{p}1"), &one) && kvt_holds(&t, kvt_text("{p}2"), &two));
    kvi_buf_deinit(&items);
    kvi_buf_deinit(&one);
    kvi_buf_deinit(&two);
    kvi_buf_deinit(&three);
}

APPLY_TEST(without_a_ring_nothing_is_taken)
{
    const kvi_ring *ring = t.fx.cluster.ring;
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};

    m.u.apply.id = t.next_id++;
    m.u.apply.items.count = 1;
    t.fx.cluster.ring = NULL;
    kvt_receive(t.r, 2, &m);
    t.fx.cluster.ring = ring;
    cr_assert_eq(kvt_ack(&t, m.u.apply.id)->err, KV_EUNAVAILABLE);
}

APPLY_TEST(storage_failure_is_reported)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, "x");
    static const unsigned kinds[] = {KVT_READ, KVT_WRITE, KVT_SYNC};

    for (unsigned i = 0; i < 3; i++) {
        kvt_effects_fail(&t.fx, kinds[i], 0, 1, KV_EIO);
        cr_assert_eq(kvt_applied(&t, K, &a, 0)->err, KV_EIO);
    }
    kvi_buf_deinit(&a);
}

APPLY_TEST(survives_running_out_of_memory_anywhere)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, "x"), items;
    uint64_t token = kvt_token(&t, kvt_text("{p}1"));

    kvi_buf_init(&items, &t.fx.mem);
    add(&items, 1, "{p}1", kvi_buf_slice(&a));
    add(&items, 1, "{p}2", kvi_buf_slice(&a));
    for (size_t n = 0;; n++) {
        int err;

        kvt_failmem_arm(&t.fail, n, false);
        err = batch(&items, 2, token)->err;
        if (!kvt_failmem_disarm(&t.fail))
            break;
        cr_assert(err == KV_ENOMEM || err == KV_OK);
    }
    kvi_buf_deinit(&items);
    kvi_buf_deinit(&a);
}

/* No write completes while the objects arrive. Each is held twice. */
APPLY_TEST(objects_beyond_their_share_of_the_memory_are_refused)
{
    enum { SENT = 20, LEN = 10000 };
    static char value[LEN + 1];
    static const struct {
        size_t budget;
        unsigned taken;
    } cases[] = {{80 * LEN, 10}, {2 * LEN, 2}};
    kvi_buf a = kvt_object(&t, false, 9, 1, memset(value, 'v', LEN));

    for (size_t c = 0; c < sizeof cases / sizeof cases[0]; c++) {
        unsigned taken = 0;

        t.r->replica.budget = cases[c].budget;
        for (unsigned i = 0; i < SENT; i++) {
            const kvi_wire_apply_ack *ack = kvt_ack(&t, kvt_apply(&t, K, &a, 0, 0, KV_DISK));

            cr_assert(!ack || ack->err == KV_EBUSY);
            taken += !ack;
        }
        cr_assert_eq(taken, cases[c].taken, "the replica holds %u objects", taken);
        kvt_effects_run(&t.fx);
        cr_assert_eq(kvt_applied(&t, K, &a, 0)->err, KV_OK);
    }
    kvi_buf_deinit(&a);
}

/* Objects of all these lengths fit into the share at least twice. */
APPLY_TEST(backlog_of_hints_or_repairs_leaves_room_for_a_write)
{
    enum { LEN_MAX = 40000, BUDGET = 20 * LEN_MAX };
    static const uint8_t FLAGS[] = {KVI_WIRE_APPLY_HANDOFF, KVI_WIRE_APPLY_REPAIR};
    static char value[LEN_MAX + 1];

    t.r->replica.budget = BUDGET;
    for (size_t len = LEN_MAX / 10; len <= LEN_MAX; len += LEN_MAX / 10) {
        kvi_buf a = kvt_object(&t, false, 9, len, memset(value, 'v', len));

        for (size_t f = 0; f < sizeof FLAGS; f++) {
            while (!kvt_ack(&t, kvt_apply(&t, K, &a, 0, FLAGS[f], KV_DISK)))
                ;
            cr_assert_eq(kvt_applied(&t, K, &a, 0)->err, KV_OK, "values of %zu bytes", len);
        }
        kvi_buf_deinit(&a);
    }
}

/* Returns how many objects the replica takes while no write completes. */
static unsigned taken_at_once(const char *value)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, value);
    unsigned taken = 0;

    while (!kvt_ack(&t, kvt_apply(&t, K, &a, 0, 0, KV_DISK)))
        taken++;
    kvt_effects_run(&t.fx);
    kvi_buf_deinit(&a);
    return taken;
}

/* The number of requests limits small objects, and their bytes limit large ones. */
APPLY_TEST(fewer_objects_are_taken_while_the_budget_is_used_up)
{
    enum { LEN = 10000, BUDGET = 80 * LEN };
    static char large[LEN + 1];
    const char *values[] = {"small", memset(large, 'v', LEN)};
    kvi_budget memory;

    kvi_budget_init(&memory, BUDGET);
    kvi_budget_charge(&memory, KVI_BUDGET_TABLE, BUDGET);
    t.r->replica.budget = BUDGET;
    for (unsigned i = 0; i < 2; i++) {
        unsigned usual = taken_at_once(values[i]), taken;

        t.r->replica.memory = &memory;
        taken = taken_at_once(values[i]);
        t.r->replica.memory = NULL;
        cr_assert(taken > 0 && 3 * taken <= usual, "the replica takes %u of %u", taken, usual);
    }
}

/* Ring changes wait for members, but not for clients. */
APPLY_TEST(a_client_gets_no_acknowledgement_across_a_ring_change)
{
    enum { CLIENT = 99 };
    char text[16];
    kvi_slice key = kvt_key_where(&t, true, 2, 0, text);
    kvi_buf object = kvt_object(&t, false, 7, 1, "value"), items = {.mem = &t.fx.mem};
    kvi_wire_apply m = {.id = 100, .space = KVI_KEYSPACE_DEFAULT, .token = kvt_token(&t, key)};
    uint64_t of_member;

    OK(kvi_wire_objects_put(&items, &(kvi_wire_object){m.space, key, kvi_buf_slice(&object)}));
    m.items = (kvi_wire_items){1, kvi_buf_slice(&items)};
    kvi_apply_receive(&t.r->replica, CLIENT, &m);
    of_member = kvt_apply(&t, key, &object, 0, 0, KV_DISK);
    kvt_begin_plan(&t);
    kvt_effects_run(&t.fx);
    cr_assert(kvt_holds(&t, key, &object));
    OK(kvt_ack(&t, of_member)->err);
    cr_assert_eq(kvt_ack(&t, m.id)->err, KV_EBUSY);
    cr_assert_eq(kvt_ack(&t, m.id)->durability, KV_DISK, "the client must know that it is stored");
    m.id++;
    kvi_apply_receive(&t.r->replica, CLIENT, &m);
    kvt_effects_run(&t.fx);
    OK(kvt_ack(&t, m.id)->err);
    kvi_buf_deinit(&items);
    kvi_buf_deinit(&object);
}
