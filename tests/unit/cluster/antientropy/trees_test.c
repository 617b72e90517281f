/*
 * The Merkle trees of a replica are exact, whatever is written while they are built, and however
 * late they are told that a write has ended.
 */
#include "cluster/antientropy/trees.h"

#include "unit/cluster/replica/one_replica.h"

#define TREES_TEST(name) Test(antientropy_trees, name, .init = begin, .fini = end)

#define KEYS   60u
#define MINUTE (60 * KVT_SECOND)

static void begin_seed(uint64_t seed)
{
    kvt_replica_start(&t, seed);
    kvt_replica_close(&t);
    t.config.sync_period_ns = 3600 * KVT_SECOND; /* no exchange during the test */
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
}

static void begin(void)
{
    begin_seed(1);
}

static const kvi_trees *trees(void)
{
    return &t.r->trees;
}

/* Returns the sum of the stored objects in the partitions that this node shares with node 2. */
static kvi_sum sum_of_store(void)
{
    kvi_sum sum = {0, 0};

    for (unsigned i = 0; i < KEYS; i++) {
        kvi_slice key, object;
        kvi_buf physical;
        char text[16];

        snprintf(text, sizeof text, "k%u", i);
        key = kvt_text(text);
        if (!kvt_is_primary(&t, key, 1) || !kvt_is_primary(&t, key, 2) ||
            !kvt_stored(&t, key, &object))
            continue;
        kvi_buf_init(&physical, &t.fx.mem);
        OK(kvi_key_data(&physical, KVI_KEYSPACE_DEFAULT, kvt_token(&t, key), key));
        sum = kvi_sum_add(
            sum, kvi_sum_of(kvi_digests_seed(t.fx.cluster.ring), kvi_buf_slice(&physical), object));
        kvi_buf_deinit(&physical);
    }
    return sum;
}

static void write_some(uint64_t counter)
{
    char text[16];
    kvi_buf object = kvt_object(&t, false, 7, counter, "value");

    snprintf(text, sizeof text, "k%u", (unsigned)kvt_rng_below(&t.fx.rng, KEYS));
    (void)kvt_apply(&t, kvt_text(text), &object, 0, 0, KV_MEMORY);
    kvi_buf_deinit(&object);
}

static void assert_exact(void)
{
    kvi_sum sum;

    cr_assert_eq(trees()->unknown, 0);
    cr_assert_eq(kvi_trees_sum(trees(), 2, 0, 0, 0, &sum), KVI_TREES_KNOWN);
    cr_assert(kvi_sum_eq(sum, sum_of_store()));
    cr_assert_eq(trees()->stats.wrong, 0);
}

TREES_TEST(unbuilt_tree_is_unknown)
{
    kvi_sum sum;

    cr_assert_eq(kvi_trees_sum(trees(), 2, 0, 0, 0, &sum), KVI_TREES_UNKNOWN);
    kvi_replication_tick(t.r);
    cr_assert_eq(kvi_trees_sum(trees(), 2, 0, 0, 0, &sum), KVI_TREES_UNKNOWN);
    cr_assert_gt(trees()->unknown, 0);
    kvt_effects_run(&t.fx);
    kvt_pass(&t, KVT_SECOND);
    assert_exact();
}

/* Makes a pass of verification begin within a minute, instead of within a day. */
static void verify_soon(void)
{
    t.r->trees.pass_ns = 0;
}

/* Runs storage operations, writes and ticks in random order. When all have ended, the trees must
 * match the store. */
static void write_and_look(void)
{
    uint64_t counter = 0;

    for (unsigned round = 0; round < 200; round++) {
        for (unsigned i = 0; i < 60; i++) {
            switch (kvt_rng_below(&t.fx.rng, 8)) {
            case 0:
            case 1:
                write_some(++counter);
                break;
            case 2:
                t.fx.cluster.now_ns += kvt_rng_below(&t.fx.rng, MINUTE / 8);
                verify_soon();
                kvi_replication_tick(t.r);
                break;
            default:
                (void)kvt_effects_step(&t.fx);
                break;
            }
        }
        kvt_effects_run(&t.fx);
        kvt_pass(&t, KVT_SECOND);
        assert_exact();
        if (round % 50 == 49) { /* after a crash they are built again */
            kvt_replica_close(&t);
            kvt_effects_reopen(&t.fx);
            kvt_replica_open(&t);
        }
    }
}

/* A tree also does not count as wrong if it was verified before the end of an update was
 * reported. */
TREES_TEST(trees_are_exact_despite_concurrent_writes)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        end();
        begin_seed(seed);
        write_and_look();
    }
}

TREES_TEST(wrong_tree_is_replaced)
{
    kvi_trees_slot *slot;

    for (uint64_t i = 1; i < 50; i++)
        write_some(i);
    kvt_effects_run(&t.fx);
    kvt_pass(&t, KVT_SECOND);
    assert_exact();
    slot = &trees()->spaces[0].slots[3];
    slot->tree.root.low++;
    verify_soon();
    kvt_pass(&t, 4 * MINUTE);
    cr_assert_eq(trees()->stats.wrong, 1);
    cr_assert_eq(t.fx.logged, 1);
    t.r->trees.stats.wrong = 0;
    assert_exact();
}

TREES_TEST(a_store_that_cannot_be_read_leaves_them_unknown)
{
    kvt_effects_fail(&t.fx, KVT_SCAN, 0, 3, KV_EIO);
    kvt_pass(&t, KVT_SECOND / 2);
    cr_assert_gt(trees()->unknown, 0);
    kvt_pass(&t, MINUTE);
    assert_exact();
}

TREES_TEST(an_update_that_ends_in_doubt_leaves_its_tree_unknown)
{
    kvt_pass(&t, KVT_SECOND);
    assert_exact();
    for (uint64_t i = 1; trees()->unknown == 0; i++) {
        cr_assert_lt(i, 100);
        kvt_effects_fail(&t.fx, KVT_WRITE, 0, 1, KV_EIO);
        write_some(i);
        kvt_effects_run(&t.fx);
    }
    kvt_pass(&t, KVT_SECOND);
    assert_exact();
}

static void put_kept(kvi_slice key, kvi_slice value, uint32_t incarnation)
{
    kvi_trees_restore(&t.r->trees, key, value, incarnation, t.fx.seq);
}

/* Saved by incarnation 5: only incarnation 6 may use them, and only if no byte is missing. */
TREES_TEST(trees_saved_at_close_serve_only_the_next_session)
{
    kvi_trees_position at = {0, 0};
    kvi_buf keys[128], values[128];
    unsigned count = 0;

    for (uint64_t i = 1; i < 200; i++)
        write_some(i);
    kvt_effects_run(&t.fx);
    kvt_pass(&t, KVT_SECOND);
    for (;; count++) {
        cr_assert_lt(count, 128);
        kvi_buf_init(&keys[count], &t.fx.mem);
        kvi_buf_init(&values[count], &t.fx.mem);
        if (kvi_trees_save(trees(), &at, 5, &keys[count], &values[count]))
            break;
    }
    cr_assert_eq(count, trees()->spaces[0].count);
    kvt_replica_close(&t);
    t.fx.durable = t.fx.seq;
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    for (unsigned i = 0; i < count; i++) {
        kvi_slice key = kvi_buf_slice(&keys[i]), value = kvi_buf_slice(&values[i]);

        put_kept(key, value, 5);
        put_kept(key, value, 7);
        put_kept(key, kvi_slice_of(value.data, value.len - 1), 6);
        put_kept(key, kvi_slice_of(value.data, 3), 6);
        put_kept(kvi_slice_of(key.data, key.len - 1), value, 6);
        cr_assert_eq(trees()->unknown, count - i);
        put_kept(key, value, 6);
        put_kept(key, value, 6);
        cr_assert_eq(trees()->unknown, count - i - 1);
    }
    assert_exact();
    write_some(1000);
    kvt_effects_run(&t.fx);
    assert_exact();
    for (unsigned i = 0; i <= count; i++) {
        kvi_buf_deinit(&keys[i]);
        kvi_buf_deinit(&values[i]);
    }
}

TREES_TEST(trees_are_charged_to_the_budget)
{
    kvi_budget budget;
    size_t held;

    kvt_replica_close(&t);
    kvi_budget_init(&budget, 64 << 10);
    t.config.budget = &budget;
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvt_pass(&t, KVT_SECOND);
    held = kvi_budget_held(&budget, KVI_BUDGET_TREE);
    cr_assert(trees()->spaces[0].summarized && held == 0);
    assert_exact();
    kvt_replica_close(&t);
    cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_TREE), 0);
    kvi_budget_init(&budget, 4 << 20);
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvt_pass(&t, KVT_SECOND);
    assert_exact();
    cr_assert_gt(kvi_budget_held(&budget, KVI_BUDGET_TREE), 0);
    kvt_replica_close(&t);
    cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_TREE), 0);
    t.config.budget = NULL;
}

static void reopen_with(kvi_budget *budget, size_t limit)
{
    kvt_replica_close(&t);
    kvi_budget_init(budget, limit);
    t.config.budget = budget;
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
}

TREES_TEST(first_trees_leave_memory_for_the_others)
{
    static kvi_budget budget;
    const kvi_trees_space *space;

    reopen_with(&budget, 4 << 20);
    kvt_pass(&t, KVT_SECOND);
    space = trees()->spaces;
    for (uint32_t i = 0; i < space->count; i++) {
        uint64_t token = kvi_ring_first_token(t.fx.cluster.ring, space->slots[i].partition);

        kvi_trees_expect(&t.r->trees, space->space, token, 1000000);
        cr_assert_gt(space->slots[i].tree.depth, 4);
    }
}

TREES_TEST(summary_is_exact_despite_concurrent_writes)
{
    static kvi_budget budget;

    for (uint64_t seed = 1; seed <= 5; seed++) {
        end();
        begin_seed(seed);
        reopen_with(&budget, 16 << 10);
        write_and_look();
        kvt_pass(&t, KVT_SECOND);
        cr_assert(trees()->spaces[0].summarized);
        cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_TREE), trees()->share_bytes);
    }
}

TREES_TEST(a_summary_without_memory_is_coarse_until_there_is_some)
{
    static kvi_budget budget;
    kvi_sum sum;

    reopen_with(&budget, KVI_TREES_BUDGET_DIVISOR * sizeof(kvi_trees_share));
    kvt_pass(&t, KVT_SECOND);
    for (uint64_t i = 1; i < 50; i++)
        write_some(i);
    kvt_effects_run(&t.fx);
    cr_assert_eq(trees()->unknown, 0);
    cr_assert_eq(kvi_trees_sum(trees(), 2, 0, 0, 0, &sum), KVI_TREES_COARSE);
    cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_TREE), 0);
    budget.limit = 16 << 10;
    kvt_pass(&t, 2 * MINUTE);
    assert_exact();
}

TREES_TEST(a_summary_that_is_wrong_is_replaced)
{
    static kvi_budget budget;

    reopen_with(&budget, 16 << 10);
    write_some(1);
    kvt_pass(&t, KVT_SECOND);
    trees()->spaces[0].whole.tree.root.low++;
    verify_soon();
    kvt_pass(&t, 2 * MINUTE);
    cr_assert_eq(trees()->stats.wrong, 1);
}

static void split(void)
{
    kvi_ring *next = NULL;

    OK(kvi_ring_split(t.fx.cluster.ring, &next));
    kvt_adopt(&t, next);
    kvi_replication_tick(t.r);
}

TREES_TEST(they_stay_exact_when_partitions_are_split)
{
    for (uint64_t counter = 1; counter <= 600; counter++) {
        write_some(counter);
        if (counter % 200 == 0)
            split();
        if (counter % 50 == 0)
            kvt_pass(&t, KVT_SECOND / 100);
    }
    kvt_pass(&t, 5 * KVT_SECOND);
    assert_exact();
}

/* The deletion of a partition may end after its split. */
TREES_TEST(all_parts_of_a_split_partition_are_invalidated)
{
    const kvi_trees_slot *slot;
    uint64_t first, last;

    kvt_pass(&t, KVT_SECOND);
    slot = trees()->spaces[0].slots;
    first = kvi_ring_range_tokens(t.fx.cluster.ring, slot->partition, &last);
    split();
    split();
    cr_assert_eq(trees()->unknown, 0, "the parts of an empty tree are known");
    kvi_trees_invalidate_between(&t.r->trees, KVI_KEYSPACE_DEFAULT, first, last);
    cr_assert_eq(trees()->unknown, 4);
}
