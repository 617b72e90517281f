/*
 * The members that may hold keys of a partition: what follows from reports, and which members the
 * leader of a collection asks.
 */
#include "cluster/tombstones/holders.h"

#include "unit/cluster/tombstones/bounded.h"

#define HOLDERS_TEST(name) Test(tombstones_holders, name, .init = begin_known, .fini = end_known)
#define LEADER_TEST(name)  Test(tombstones_holders, name, .init = begin, .fini = end)

#define ALL_NODES UINT16_MAX

static kvi_holders h;

static void follow(int (*change)(const kvi_ring *ring, kvi_ring **out))
{
    adopt(change);
    cr_assert(kvi_holders_follow(&h));
}

/* Starts with the knowledge that all nodes have reported. */
static void begin_known(void)
{
    const uint8_t all[] = {0xff, 0xff};

    begin();
    kvi_holders_init(&h, &t.mem, &t.fx.cluster);
    cr_assert(kvi_holders_follow(&h));
    cr_assert(kvi_holders_merge(&h, &(kvi_wire_holders){.epoch = h.epoch, .known = {all, 2}}));
}

static void end_known(void)
{
    kvi_holders_deinit(&h);
    end();
}

static unsigned count_unknown(const kvi_holders *of)
{
    uint32_t members, count = 0;

    (void)kvi_ring_members(ring(), &members);
    for (uint32_t i = 0; i < members; i++)
        count += kvi_holders_is_unknown(of, i);
    return count;
}

/* For each partition of the first document: a bit for each node of which the plan changes whether
 * the list names it. */
static uint16_t changed[512];

static void follow_plan(void)
{
    begin_plan(5, 0);
    for (uint32_t p = 0; p < 512; p++) {
        changed[p] = 0;
        for (unsigned i = 0; i < NODES; i++)
            if (kvi_preference_names(ring(), p, i + 1) !=
                kvi_preference_names(kvi_ring_target(ring()), p, i + 1))
                changed[p] |= (uint16_t)(1u << i);
    }
    cr_assert(kvi_holders_follow(&h));
}

static void expect_changed(const kvi_holders *of)
{
    unsigned bits = kvi_ring_bits(ring());

    for (uint32_t p = 0; p < UINT32_C(1) << bits; p++)
        for (unsigned i = 0; i < NODES; i++)
            cr_assert_eq(kvi_holders_may_hold(of, i, p), changed[p >> (bits - 9)] >> i & 1,
                         "wrong whether node %u may hold partition %u", i + 1, (unsigned)p);
}

/* --- documents -------------------------------------------------------------------------------- */

HOLDERS_TEST(a_completed_plan_leaves_former_partitions)
{
    follow_plan();
    follow(kvi_ring_turn);
    follow(kvi_ring_commit);
    cr_assert_not(kvi_holders_has_reported(&h, 5));
    expect_changed(&h);
}

HOLDERS_TEST(an_aborted_plan_leaves_former_partitions)
{
    follow_plan();
    follow(kvi_ring_abort);
    expect_changed(&h);
}

HOLDERS_TEST(former_partitions_are_split_with_the_ring)
{
    follow_plan();
    follow(kvi_ring_split);
    follow(add_space);
    follow(kvi_ring_abort);
    follow(kvi_ring_split);
    expect_changed(&h);
}

HOLDERS_TEST(a_skipped_document_voids_all_reports)
{
    begin_plan(5, 0);
    follow(kvi_ring_abort);
    cr_assert_eq(count_unknown(&h), NODES, "reports have outlived a plan that was not seen");
}

static int admit_newcomer(const kvi_ring *before, kvi_ring **out)
{
    return kvi_ring_join(before, &(kvi_ring_member){.node_id = 99, .zone = "", .address = "99"},
                         out);
}

HOLDERS_TEST(a_new_member_may_hold_any_key)
{
    follow(admit_newcomer);
    cr_assert_eq(count_unknown(&h), 1);
    cr_assert(kvi_holders_may_hold(&h, NODES, 0));
}

/* With one replica, a new zone changes no primary, but it changes the lists. */
HOLDERS_TEST(bounded_lists_change_only_by_a_plan)
{
    const kvi_ring_step step = {.what = KVI_RING_STEP_ZONE, .node_id = 16, .zone = "b"};
    kvi_ring *next = NULL;

    kvt_effects_ring(&t.fx, NODES, 8, 1);
    OK(kvi_ring_plan(ring(), 1, &step, 1, &next));
    cr_assert_null(kvi_ring_target(next));
    kvi_ring_free(next);
    adopt(kvi_ring_split);
    OK(kvi_ring_plan(ring(), 1, &step, 1, &next));
    cr_assert_not_null(kvi_ring_target(next), "a list has changed without a plan");
    kvi_ring_free(next);
}

/* --- other nodes ------------------------------------------------------------------------------ */

HOLDERS_TEST(former_partitions_of_offline_members_are_reported)
{
    kvi_wire_holders announced;
    kvi_holders other;
    kvi_buf bytes;

    follow_plan();
    follow(kvi_ring_abort);
    kvi_holders_report(&h, 70);
    kvt_effects_reachable(&t.fx, 5, false);
    kvi_buf_init(&bytes, &t.mem);
    kvi_holders_init(&other, &t.mem, &t.fx.cluster);
    cr_assert(kvi_holders_follow(&other));
    OK(kvi_holders_describe(&h, KVI_WIRE_FORMER_MAX, true, &bytes, &announced));
    cr_assert(kvi_holders_merge(&other, &announced));
    cr_assert_eq(other.generation, 70);
    cr_assert(kvi_holders_has_reported(&other, 1));
    for (uint32_t p = 0; p < 512; p++)
        for (unsigned i = 1; i < NODES; i++)
            cr_assert_eq(kvi_holders_may_hold(&other, i, p),
                         (changed[p] >> i & 1) || (i != 4 && !kvi_holders_has_reported(&h, i + 1)));
    kvi_holders_deinit(&other);
    kvi_buf_deinit(&bytes);
}

HOLDERS_TEST(knowledge_of_another_document_is_refused)
{
    const uint8_t all[] = {0xff, 0xff, 0xff};
    const uint8_t no_member[] = {NODES, 0, 0, 0}, no_partition[] = {0, 0, 0, 2};
    const uint8_t unsorted[] = {1, 0, 0, 0, 0, 0, 0, 0};
    uint64_t epoch = h.epoch + 2;
    const kvi_wire_holders wrong[] = {
        {.epoch = epoch - 1, .known = {all, 2}},
        {.epoch = epoch + 1, .known = {all, 2}},
        {.epoch = epoch, .known = {all, 1}},
        {.epoch = epoch, .known = {all, 3}},
        {.epoch = epoch, .known = {all, 2}, .former = {no_member, 4}},
        {.epoch = epoch, .known = {all, 2}, .former = {no_partition, 4}},
        {.epoch = epoch, .known = {all, 2}, .former = {unsorted, 8}},
        {.epoch = epoch, .known = {all, 2}, .former = {unsorted, 3}}};

    adopt(add_space);
    follow(add_space);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        cr_assert_not(kvi_holders_merge(&h, &wrong[i]), "%zu", i);
    cr_assert_eq(count_unknown(&h), NODES);
}

HOLDERS_TEST(a_lack_of_memory_only_widens_the_knowledge)
{
    begin_plan(5, 0);
    kvt_failmem_arm(&t.fail, 3, false);
    cr_assert(kvi_holders_follow(&h));
    cr_assert_eq(count_unknown(&h), 1);
    for (uint32_t p = 0; p < 512; p++)
        for (unsigned i = 0; i < NODES; i++)
            cr_assert(kvi_holders_may_hold(&h, i, p) ||
                      kvi_preference_names(ring(), p, i + 1) ==
                          kvi_preference_names(kvi_ring_target(ring()), p, i + 1));
}

/* --- the leader ------------------------------------------------------------------------------- */

static bool is_led_with_2(uint32_t partition)
{
    return kvi_ring_owner(ring(), partition) == 1 && kvi_preference_names(ring(), partition, 2);
}

static bool is_led_without_2(uint32_t partition)
{
    return kvi_ring_owner(ring(), partition) == 1 && !kvi_preference_names(ring(), partition, 2);
}

/* Stores an old tombstone. Returns a bit for each other node of its list. */
static uint16_t store_tombstone(bool (*test)(uint32_t partition))
{
    kvi_sibling s = {.dot = {{7, 1}, 1}, .flags = KVI_SIBLING_TOMBSTONE, .written_ms = 1};
    char text[16];
    kvi_slice key = key_with(test, text);
    uint16_t listed = 0;
    kvi_object o;
    kvi_buf b;

    kvi_object_init(&o, &t.fx.mem);
    kvi_buf_init(&b, &t.fx.mem);
    OK(kvi_object_put(&o, NULL, &s));
    OK(kvi_object_encode(&o, &b));
    cr_assert_eq(kvt_applied(&t, key, &b, 0)->err, KV_OK);
    kvi_object_deinit(&o);
    kvi_buf_deinit(&b);
    for (unsigned i = 1; i < NODES; i++)
        listed |= (uint16_t)(kvi_preference_names(ring(), partition_of(key), i + 1) << i);
    return listed;
}

/* Lets the first collections begin. Returns a bit for each node that was asked. */
static uint16_t asked_nodes(uint64_t *generation)
{
    uint16_t asked = 0;

    kvt_pass(&t, KVI_GC_SCAN_FIRST_NS + KVT_SECOND);
    for (unsigned i = 0; i < NODES; i++) {
        const kvt_sent *sent = kvt_effects_last(&t.fx, i + 1, KVI_WIRE_COLLECT);

        if (sent && generation)
            *generation = sent->m.u.collect.generation;
        asked |= (uint16_t)((sent != NULL) << i);
    }
    return asked;
}

LEADER_TEST(only_the_list_is_asked_in_a_generation_above_all_reports)
{
    uint16_t listed = store_tombstone(is_led_without_2);
    uint64_t generation = 0;

    hear_reports(ALL_NODES, 41);
    cr_assert_eq(asked_nodes(&generation), listed);
    cr_assert_eq(generation, 42, "a member that is not asked may have this generation");
}

LEADER_TEST(a_member_without_a_report_is_asked)
{
    uint16_t listed = store_tombstone(is_led_without_2);

    hear_reports(ALL_NODES & ~2u, 0);
    cr_assert_eq(asked_nodes(NULL), listed | 2u, "a member that may hold the key is not asked");
}

LEADER_TEST(an_offline_member_without_a_report_blocks_all_partitions)
{
    (void)store_tombstone(is_led_without_2);
    hear_reports(ALL_NODES & ~2u, 0);
    kvt_effects_reachable(&t.fx, 2, false);
    cr_assert_eq(asked_nodes(NULL), 0);
    cr_assert_eq(kvi_gc_statistics(&t.r->gc).blocked_by, 2);
}

LEADER_TEST(an_offline_member_with_a_report_blocks_only_its_partitions)
{
    uint16_t listed = store_tombstone(is_led_without_2);

    (void)store_tombstone(is_led_with_2);
    hear_reports(ALL_NODES, 0);
    kvt_effects_reachable(&t.fx, 2, false);
    cr_assert_eq(asked_nodes(NULL), listed);
}
