/*
 * The handover of generations: a node that enters a preference list accepts no object from before
 * the partition's last collection.
 */
#include "cluster/tombstones/handover.h"

#include "cluster/node/replication.h"
#include "cluster/replica/placement.h"
#include "unit/cluster/tombstones/bounded.h"

#define HANDOVER_TEST(name) Test(tombstones_handover, name, .init = begin, .fini = end)

#define GENERATION 6u
#define MS         KVI_MS_NS

static bool is_entered(uint32_t partition)
{
    return !is_listed(partition) && kvi_preference_names(kvi_ring_target(ring()), partition, 1);
}

static bool awaits(void)
{
    return kvi_placement_awaits_handover(t.r->replica.updates);
}

static void deliver(uint64_t from, uint64_t epoch, bool answer, kvi_slice list)
{
    kvi_wire_message m = {.kind = KVI_WIRE_HANDOVER, .u.handover = {epoch, answer, list}};

    kvt_receive(t.r, from, &m);
}

/* Answers the last request to each node but `silent` with GENERATION, and lets a moment pass. */
static void answer_all(uint64_t epoch, uint64_t silent)
{
    kvi_buf list;

    kvi_buf_init(&list, &t.fx.mem);
    for (uint64_t node = 2; node <= NODES; node++) {
        const kvt_sent *sent = kvt_effects_last(&t.fx, node, KVI_WIRE_HANDOVER);

        if (!sent || node == silent)
            continue;
        OK(kvi_buf_set(&list, sent->m.u.handover.list.data, sent->m.u.handover.list.len));
        for (size_t at = 0; at < list.len; at += KVI_WIRE_GENERATION_LEN) {
            cr_assert(kvi_preference_names(ring(), kvi_get_u32(list.data + at), node));
            kvi_put_u64(list.data + at + 4, GENERATION);
        }
        deliver(node, epoch, true, kvi_buf_slice(&list));
    }
    kvi_buf_deinit(&list);
    kvt_pass(&t, 10 * MS);
}

static void begin_entering(void)
{
    begin_plan(1, 3);
    kvt_pass(&t, MS);
    cr_assert(awaits());
}

HANDOVER_TEST(nothing_is_stored_before_the_generation_is_durable)
{
    char text[16], other[16];
    kvi_slice key, stored;

    begin_entering();
    key = key_with(is_entered, text);
    cr_assert_eq(apply_value(key, 0), KV_EBUSY, "a node without the generation stores an object");
    cr_assert_eq(apply_value(key_with(is_listed, other), 0), KV_OK);
    kvt_effects_fail(&t.fx, KVT_SYNC, 0, 100000, KV_EIO);
    answer_all(kvi_ring_epoch(ring()), 0);
    cr_assert(awaits());
    kvt_effects_fail(&t.fx, 0, 0, 0, KV_OK);
    kvt_pass(&t, KVT_SECOND);
    cr_assert_not(awaits());
    for (uint32_t p = 0; p < 512; p++)
        cr_assert_eq(
            kvi_generations_own(&t.r->replica.generations, kvi_ring_first_token(ring(), p)),
            is_entered(p) ? GENERATION : 0);
    cr_assert(kvi_placement_allows(t.r->replica.updates, kvt_token(&t, key)));
    cr_assert_eq(apply_value(key, 0), KV_EBUSY);
    cr_assert_not(kvt_stored(&t, key, &stored));
}

/* The node only becomes a fallback replica, so it has no data to fetch. */
HANDOVER_TEST(the_plan_waits_for_the_handover)
{
    const kvi_ring_step step = {.what = KVI_RING_STEP_ZONE, .node_id = 1, .zone = "b"};
    kvi_rebalance_progress progress;
    kvi_ring *next = NULL;

    kvt_effects_ring(&t.fx, NODES, 8, 1);
    adopt(kvi_ring_split);
    OK(kvi_ring_plan(ring(), 1, &step, 1, &next));
    kvt_adopt(&t, next);
    kvi_incoming_start(&t.r->incoming);
    kvt_pass(&t, KVT_SECOND);
    kvi_replication_rebalance_progress(t.r, &progress);
    cr_assert_not(progress.complete, "the plan may turn before the handover");
    answer_all(kvi_ring_epoch(ring()), 0);
    kvi_replication_rebalance_progress(t.r, &progress);
    cr_assert(progress.complete);
}

HANDOVER_TEST(a_silent_donor_is_replaced)
{
    uint64_t silent = 2;

    begin_entering();
    while (!kvt_effects_last(&t.fx, silent, KVI_WIRE_HANDOVER))
        silent++;
    answer_all(kvi_ring_epoch(ring()), silent);
    cr_assert(awaits());
    for (unsigned i = 0; i < 3; i++) {
        kvt_pass(&t, KVI_HANDOVER_PAUSE_NS << i);
        answer_all(kvi_ring_epoch(ring()), silent);
    }
    cr_assert_not(awaits());
}

HANDOVER_TEST(an_answer_for_another_document_does_not_count)
{
    begin_entering();
    answer_all(kvi_ring_epoch(ring()) - 1, 0);
    cr_assert(awaits());
}

HANDOVER_TEST(it_lasts_for_one_plan)
{
    begin_entering();
    answer_all(kvi_ring_epoch(ring()), 0);
    for (unsigned i = 0; i < 3; i++) {
        adopt(i == 1 ? kvi_ring_split : add_space);
        cr_assert_not(awaits());
        kvi_replication_tick(t.r);
        kvt_effects_run(&t.fx);
    }
    adopt(kvi_ring_abort);
    begin_plan(1, 2);
    cr_assert(awaits());
}

HANDOVER_TEST(a_donor_answers_only_with_the_plan_and_for_its_own_lists)
{
    kvi_wire_message announced = {.kind = KVI_WIRE_GENERATION};
    uint8_t asked[3][KVI_WIRE_GENERATION_LEN] = {{0}, {0}, {0xff, 0xff}};
    char text[16];
    kvi_slice key = key_with(is_listed, text), list;

    announced.u.generation =
        (kvi_wire_generation){kvi_ring_range(ring(), kvt_token(&t, key)), GENERATION};
    kvt_receive(t.r, 3, &announced);
    kvt_effects_run(&t.fx);
    kvi_put_u32(asked[0], partition_of(key));
    kvi_put_u32(asked[1], partition_of(key_with(is_unlisted, text)));
    deliver(2, kvi_ring_epoch(ring()) + 1, false, kvi_slice_of(asked, sizeof asked));
    cr_assert_null(kvt_effects_last(&t.fx, 2, KVI_WIRE_HANDOVER),
                   "a donor answers while it may still confirm a collection");
    begin_plan(2, 3);
    deliver(2, kvi_ring_epoch(ring()), false, kvi_slice_of(asked, sizeof asked));
    list = kvt_effects_last(&t.fx, 2, KVI_WIRE_HANDOVER)->m.u.handover.list;
    kvi_put_u64(asked[0] + 4, GENERATION);
    cr_assert(kvi_slice_eq(list, kvi_slice_of(asked[0], sizeof asked[0])));
}
