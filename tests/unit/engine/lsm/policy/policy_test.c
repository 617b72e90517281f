/*
 * Each reason for a compaction, on both sides of the point at which its gain is worth its bytes.
 */
#include "engine/lsm/policy/policy.h"
#include "engine/lsm/policy/retention.h"

#include "unit/engine/lsm/made_version.h"

#define MEMTABLE UINT64_C(10000)
#define FULL     4u
#define NOW_MS   1000

static const kvi_lsm_sizes shape = {
    .memtable_bytes = MEMTABLE,
    .table_bytes = MEMTABLE,
    .level_tables = 100,
    .description_bytes = UINT64_MAX,
    .overwrite_percent = 75,
};

static kvi_lsm_policy policy;
static uint64_t snapshots[2], read_due;

static void begin(void)
{
    static const kvi_lsm_retention readers = {
        .snapshots = {.data = (uint8_t *)snapshots, .len = sizeof snapshots},
        .kept_from = UINT64_MAX,
        .now_ms = NOW_MS};

    setup();
    snapshots[0] = snapshots[1] = KVI_SEQ_MAX;
    policy = (kvi_lsm_policy){
        .shape = &shape,
        .readers = &readers,
        .limits = {.usual_bytes = UINT64_MAX, .max_bytes = UINT64_MAX, .inputs = UINT32_MAX},
        .free_bytes = UINT64_MAX,
        .level0_full = FULL,
        .compression = KV_COMPRESS_NONE,
    };
}

static kvi_lsm_pick pick(void)
{
    kvi_lsm_pick p;

    read_due = kvi_lsm_policy_pick(&policy, version(), &p);
    return p;
}

static bool rests(void)
{
    return pick().level == KVI_LSM_PICK_NONE;
}

/** Adds a table over all keys. */
static uint64_t add_run(uint32_t level, uint64_t memtables)
{
    return add(level, 0, 100, memtables * MEMTABLE);
}

static void fill_level0(uint64_t bytes)
{
    for (unsigned i = 0; i < FULL; i++)
        add(0, 0, 100, bytes);
}

Test(lsm_policy, three_similar_runs_are_merged, .init = begin, .fini = teardown)
{
    add_run(LAST, 1000);
    add_run(5, 10);
    add_run(4, 10);
    cr_assert(rests());
    add_run(3, 10);
    ASSERT_PICK(pick(), 3, 5, "0001110");
}

Test(lsm_policy, ingested_runs_wait_until_level_0_finds_no_free_level, .init = begin,
     .fini = teardown)
{
    for (uint32_t level = 1; level <= LAST; level++)
        table(add_run(level, 1000))->new_keys = 10;
    cr_assert(rests() && read_due < UINT64_MAX);
    fill_level0(MEMTABLE);
    cr_assert_eq(pick().to, LAST);
}

Test(lsm_policy, full_level_0_takes_only_similar_runs_along, .init = begin, .fini = teardown)
{
    add_run(LAST, 1000);
    add_run(5, 50);
    fill_level0(MEMTABLE);
    ASSERT_PICK(pick(), 0, 4, "4000000");
    add_run(4, FULL);
    ASSERT_PICK(pick(), 0, 4, "4000100");
    policy.level0_full++;
    cr_assert(rests());
}

Test(lsm_policy, best_merge_frees_a_level_for_level_0, .init = begin, .fini = teardown)
{
    static const uint64_t memtables[] = {0, 40, 1000, 30000, 30000, 400000, 8000000};

    for (uint32_t level = 1; level <= LAST; level++)
        add_run(level, memtables[level]);
    policy.limits.usual_bytes = 60000 * MEMTABLE;
    cr_assert(rests());
    fill_level0(MEMTABLE);
    ASSERT_PICK(pick(), 3, 4, "0001100");
    fill_level0(2 * MEMTABLE); /* writers begin to wait */
    ASSERT_PICK(pick(), 0, 1, "8100000");
}

Test(lsm_policy, small_tables_are_merged_within_level_0, .init = begin, .fini = teardown)
{
    add_run(LAST, 10);
    add(0, 0, 100, 3000);
    fill_level0(200);
    ASSERT_PICK(pick(), 0, 0, "4000000");
    add(0, 0, 100, 4000);
    ASSERT_PICK(pick(), 0, 5, "6000000");
}

Test(lsm_policy, level_0_moves_only_as_it_is, .init = begin, .fini = teardown)
{
    for (uint64_t i = 0; i < FULL; i++)
        add(0, 10 * i, 10 * i + 9, MEMTABLE);
    cr_assert(pick().trivial);
    policy.compression = 1;
    cr_assert_not(pick().trivial);
    policy.compression = KV_COMPRESS_NONE;
    add(0, 9, 10, MEMTABLE);
    cr_assert_not(pick().trivial);
}

Test(lsm_policy, level_0_rewrites_only_tables_without_their_compression, .init = begin,
     .fini = teardown)
{
    policy.compression = 1;
    for (uint64_t i = 0; i < FULL; i++)
        table(add(0, 10 * i, 10 * i + 9, MEMTABLE))->has_compression = true;
    ASSERT_PICK(pick(), 0, LAST, "4000000");
    cr_assert(pick().trivial);
    table(3)->has_compression = false;
    ASSERT_PICK(pick(), 0, LAST, "2000000");
    cr_assert(pick().trivial && pick().run[0].files[0]->number == 2);
    table(1)->has_compression = false;
    ASSERT_PICK(pick(), 0, LAST, "1000000");
    cr_assert(!pick().trivial && pick().run[0].files[0]->number == 1);
}

Test(lsm_policy, upper_runs_count_as_garbage_unless_their_keys_are_new, .init = begin,
     .fini = teardown)
{
    uint64_t top;

    add_run(LAST, 100);
    add_run(5, 70);
    cr_assert(rests());
    top = add_run(4, 6);
    ASSERT_PICK(pick(), 4, LAST, "0000111");
    table(top)->new_keys = 10;
    cr_assert(rests());
    policy.free_bytes = 100 * MEMTABLE;
    ASSERT_PICK(pick(), 5, LAST, "0000011");
}

Test(lsm_policy, deletes_go_to_the_last_level_if_they_are_many, .init = begin, .fini = teardown)
{
    uint64_t deleting = add_with(5, 0, 100, 1000, 3);

    add(LAST, 0, 20, 1000);
    add(LAST, 21, 40, 1000);
    cr_assert(rests(), "3 deletes are too few to rewrite 30 entries");
    policy.low_space = true;
    ASSERT_PICK(pick(), 5, LAST, "0000012");
    policy.low_space = false;
    table(deleting)->deletes = 4;
    ASSERT_PICK(pick(), 5, LAST, "0000012");
    snapshots[0] = 1;
    cr_assert(rests());
}

Test(lsm_policy, deletes_do_not_pay_by_the_size_of_other_entries, .init = begin, .fini = teardown)
{
    add_with(5, 0, 100, 100, 10);
    add(LAST, 0, 20, 1000);
    cr_assert(rests());
}

Test(lsm_policy, stale_table_is_rewritten_in_its_level, .init = begin, .fini = teardown)
{
    kvi_version_file *f = table(add_run(5, 1));

    add_run(LAST, 10);
    atomic_store(&f->stale_ms, NOW_MS + 1);
    cr_assert(rests());
    atomic_store(&f->stale_ms, NOW_MS);
    ASSERT_PICK(pick(), 5, 5, "0000010");
}

/** Adds a table over all keys that expires as a whole after life_ms. */
static kvi_version_file *add_expiring(uint32_t level, uint64_t memtables, int64_t life_ms)
{
    kvi_version_file *f = table(add_run(level, memtables));

    f->stale_ms = f->dead_ms = NOW_MS + life_ms;
    return f;
}

Test(lsm_policy, runs_are_merged_only_if_they_expire_together, .init = begin, .fini = teardown)
{
    kvi_version_file *oldest;

    add_run(LAST, 1000);
    oldest = add_expiring(5, 10, 500);
    add_expiring(4, 10, 1000);
    add_expiring(3, 10, 1000);
    cr_assert(rests());
    oldest->dead_ms = INT64_MAX; /* a few entries stay */
    cr_assert(rests());
    oldest->stale_ms = oldest->dead_ms = NOW_MS + 1000;
    ASSERT_PICK(pick(), 3, 5, "0001110");
}

Test(lsm_policy, half_expired_table_is_rewritten_without_the_newer_runs, .init = begin,
     .fini = teardown)
{
    add_expiring(LAST, 10, 0)->dead_ms = INT64_MAX; /* a few entries stay */
    add_expiring(5, 10, 250);
    add_expiring(4, 10, 500);
    add_expiring(3, 10, 1000);
    policy.few_replaced = true;
    ASSERT_PICK(pick(), LAST, LAST, "0000001");
}

Test(lsm_policy, expiring_run_is_spared_only_if_little_is_replaced, .init = begin, .fini = teardown)
{
    add_expiring(LAST, 100, 500);
    add_expiring(5, 100, 1000);
    ASSERT_PICK(pick(), 5, LAST, "0000011");
    policy.few_replaced = true;
    cr_assert(rests());
}

Test(lsm_policy, readers_pay_for_a_merge_but_not_for_any, .init = begin, .fini = teardown)
{
    add_run(LAST, 1000);
    add_run(5, 10);
    cr_assert(rests() && read_due == UINT64_MAX);
    add_run(4, 1);
    cr_assert(rests() && read_due / MEMTABLE == 11);
    policy.read_cost = read_due;
    ASSERT_PICK(pick(), 4, 5, "0000110");
}

Test(lsm_policy, incomplete_table_blocks_only_the_tables_above, .init = begin, .fini = teardown)
{
    lose(add(LAST, 50, 51, MEMTABLE));
    add(5, 50, 51, MEMTABLE);
    cr_assert(rests());
    add(5, 70, 80, MEMTABLE);
    add(LAST, 70, 90, MEMTABLE);
    ASSERT_PICK(pick(), 5, LAST, "0000011");
}
