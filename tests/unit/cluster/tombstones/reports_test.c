/*
 * Reports: a node reports only when it has nothing of the partitions that do not list it, and
 * cannot get anything of them again.
 */
#include "cluster/tombstones/reports.h"

#include "cluster/node/replication.h"
#include "system/base/check.h"
#include "unit/cluster/tombstones/bounded.h"

#define REPORTS_TEST(name) Test(tombstones_reports, name, .init = begin_unbounded, .fini = end)

static const kvi_holders *holders(void)
{
    return &t.r->gc.reports.holders;
}

static bool has_reported(void)
{
    return kvi_holders_has_reported(holders(), 1);
}

static bool is_unlisted_with_2(uint32_t partition)
{
    return is_unlisted(partition) && kvi_preference_names(ring(), partition, 2);
}

static bool is_listed_without_2(uint32_t partition)
{
    return is_listed(partition) && !kvi_preference_names(ring(), partition, 2);
}

/* Delivers the hint that this node keeps for node 2. Its object is dropped without a sync. */
static void deliver_hint(void)
{
    const kvi_wire_apply *sent = kvt_replayed(&t, 2);

    KVI_ASSERT(sent);
    kvt_answer(&t, 2, sent->id, KV_OK, KV_DISK);
    kvt_effects_run(&t.fx);
}

REPORTS_TEST(nothing_happens_while_the_lists_are_not_bounded)
{
    kvt_pass(&t, 10 * KVT_SECOND);
    hear_reports(UINT16_MAX, 0);
    cr_assert_eq(t.fx.sent_count, 0);
    cr_assert_eq(t.fx.entry_count, 0);
}

REPORTS_TEST(only_listed_nodes_store_a_key)
{
    char text[16];
    kvi_slice key = key_with(is_unlisted, text), stored;

    adopt(kvi_ring_split);
    cr_assert_eq(apply_value(key, 2), KV_EBUSY, "a node stores a key whose list does not name it");
    cr_assert_not(kvt_stored(&t, key, &stored) || kvt_hinted(&t, key, 2));
    cr_assert_eq(apply_value(key_with(is_listed, text), 2), KV_OK);
}

/* Its owner would refuse it until it is too old, and the value would block the removal of its
 * tombstone for that time. */
REPORTS_TEST(a_hint_for_a_node_that_is_not_listed_is_discarded)
{
    char text[16];
    kvi_slice key = key_with(is_listed_without_2, text), stored;

    adopt(kvi_ring_split);
    cr_assert_eq(apply_value(key, 2), KV_OK);
    kvt_pass(&t, KVT_SECOND);
    cr_assert_not(kvt_hinted(&t, key, 2) || kvt_replayed(&t, 2));
    cr_assert(kvt_stored(&t, key, &stored));
}

REPORTS_TEST(objects_of_listed_partitions_prevent_no_report)
{
    kvi_wire_message announced = {.kind = KVI_WIRE_GENERATION, .u.generation = {3, 17}};
    char text[16];

    for (unsigned i = 0; i < 200; i++) {
        (void)snprintf(text, sizeof text, "k%u", i);
        if (is_listed(partition_of(kvt_text(text))))
            cr_assert_eq(apply_value(kvt_text(text), 0), KV_OK);
    }
    kvt_receive(t.r, 2, &announced);
    adopt(kvi_ring_split);
    kvt_pass(&t, KVT_SECOND);
    cr_assert(has_reported());
    cr_assert_eq(holders()->generation, 17);
}

REPORTS_TEST(the_report_waits_until_the_last_object_is_durably_gone)
{
    char text[16];
    kvi_slice key = key_with(is_unlisted_with_2, text);

    cr_assert_eq(apply_value(key, 2), KV_OK);
    cr_assert_eq(apply_value(key_with(is_listed, text), 0), KV_OK);
    adopt(kvi_ring_split);
    kvt_pass(&t, KVT_SECOND);
    cr_assert_not(has_reported(), "a node reports although it has an object");
    deliver_hint();
    cr_assert_lt(t.fx.durable, t.fx.seq);
    kvt_pass(&t, KVI_REPORTS_RESCAN_NS);
    cr_assert(has_reported());
    cr_assert_eq(t.fx.durable, t.fx.seq, "a crash may bring back an object after the report");
}

REPORTS_TEST(an_object_of_an_unknown_keyspace_prevents_the_report)
{
    char text[16];
    kvi_slice key = key_with(is_unlisted, text);
    kvi_buf physical;

    kvi_buf_init(&physical, &t.fx.mem);
    OK(kvi_key_data(&physical, 1000, kvt_token(&t, key), key));
    kvt_effects_put(&t.fx, kvi_buf_slice(&physical), key);
    kvi_buf_deinit(&physical);
    adopt(kvi_ring_split);
    kvt_pass(&t, 10 * KVT_SECOND);
    cr_assert_not(has_reported());
}

REPORTS_TEST(a_failed_effect_delays_the_report)
{
    const unsigned kinds[] = {KVT_SCAN, KVT_WRITE, KVT_SYNC};

    adopt(kvi_ring_split);
    for (unsigned i = 0; i < 3; i++) {
        kvt_effects_fail(&t.fx, kinds[i], 0, 1000, KV_EIO);
        kvt_pass(&t, 5 * KVT_SECOND);
        cr_assert_not(has_reported(), "%u", i);
    }
    kvt_effects_fail(&t.fx, 0, 0, 0, KV_OK);
    kvt_pass(&t, KVI_REPORTS_RESCAN_NS);
    cr_assert(has_reported());
}

REPORTS_TEST(no_report_is_made_during_a_plan)
{
    adopt(kvi_ring_split);
    begin_plan(5, 0);
    kvt_pass(&t, 10 * KVT_SECOND);
    cr_assert_not(has_reported());
    adopt(kvi_ring_abort);
    kvt_pass(&t, KVI_REPORTS_RESCAN_NS);
    cr_assert(has_reported());
}

REPORTS_TEST(the_knowledge_survives_a_restart_with_the_same_document)
{
    adopt(kvi_ring_split);
    hear_reports(0x0ff0, 9);
    kvt_pass(&t, 2 * KVI_REPORTS_SAVE_NS);
    restart();
    kvt_pass(&t, KVT_SECOND);
    for (unsigned i = 1; i < NODES; i++)
        cr_assert_eq(kvi_holders_has_reported(holders(), i + 1), 0x0ff0 >> i & 1);
    cr_assert_eq(holders()->generation, 9);
    adopt(add_space);
    restart();
    kvt_pass(&t, KVT_SECOND);
    cr_assert_not(kvi_holders_has_reported(holders(), 5));
}

REPORTS_TEST(a_record_of_another_length_is_ignored)
{
    const uint8_t key[] = {KVI_KEYSPACE_HOLDERS};
    uint8_t record[KVI_REPORTS_HEAD_LEN + 5] = {KVI_REPORTS_FORMAT};

    adopt(kvi_ring_split);
    kvi_put_u64(record + 1, kvi_ring_epoch(ring()));
    record[KVI_REPORTS_HEAD_LEN] = 2;
    for (size_t len = 1; len <= sizeof record; len++) {
        kvt_effects_put(&t.fx, kvi_slice_of(key, 1), kvi_slice_of(record, len));
        t.fx.durable = t.fx.seq;
        restart();
        kvt_pass(&t, KVT_SECOND);
        cr_assert_eq(kvi_holders_has_reported(holders(), 2), len == KVI_REPORTS_HEAD_LEN + 2);
    }
}

REPORTS_TEST(an_idle_node_tells_its_neighbours_rarely)
{
    unsigned count = 0;

    adopt(kvi_ring_split);
    kvt_pass(&t, 100 * KVT_SECOND);
    kvt_effects_forget_sent(&t.fx);
    kvt_pass(&t, 10 * KVI_REPORTS_PAUSE_MAX_NS);
    for (size_t i = 0; i < t.fx.sent_count; i++)
        count += t.fx.sent[i].m.kind == KVI_WIRE_HOLDERS;
    cr_assert_eq(count, 10);
}
