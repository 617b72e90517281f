/*
 * The tables of a pick, and its division for lack of space or around damaged tables.
 */
#include "unit/engine/lsm/made_version.h"

static kvi_lsm_pick merge(uint32_t level, uint32_t to)
{
    const kvi_version *v = version();
    kvi_lsm_pick p;

    kvi_lsm_pick_merge(v, level, kvi_lsm_run_of(v, level), to, &p);
    return p;
}

/** Returns the first part of the merge of a level into the last one. */
static kvi_lsm_pick part(uint32_t level, uint64_t bytes)
{
    const kvi_lsm_pick_limits limits = {.usual_bytes = bytes, .max_bytes = bytes, .inputs = 4};
    kvi_lsm_pick p = merge(level, LAST);

    if (!kvi_lsm_pick_divide(w.version, &limits, &p))
        p.level = KVI_LSM_PICK_NONE;
    return p;
}

Test(lsm_pick, merge_takes_all_that_its_tables_overlap, .init = setup, .fini = teardown)
{
    add(0, 50, 60, 10);
    add(0, 40, 45, 10);
    add(3, 0, 39, 10);
    add(3, 40, 40, 10);
    add(3, 60, 80, 10);
    add(3, 81, 90, 10);
    add(LAST, 80, 85, 10); /* only under level 3 */
    add(LAST, 86, 99, 10);
    ASSERT_PICK(merge(0, 1), 0, 2, "2000000");
    ASSERT_PICK(merge(0, 3), 0, 5, "2002000");
    ASSERT_PICK(merge(0, LAST), 0, LAST, "2002001");
}

Test(lsm_pick, table_without_overlap_is_moved_not_rewritten, .init = setup, .fini = teardown)
{
    kvi_lsm_pick p;

    add(5, 0, 10, 10);
    add(LAST, 10, 19, 10);
    cr_assert_not(kvi_lsm_pick_move(version(), &p));
    add(1, 20, 30, 10);
    add(1, 40, 50, 10);
    add(1, 60, 70, 10);
    add(LAST, 70, 80, 10);
    cr_assert(kvi_lsm_pick_move(version(), &p) && p.trivial);
    ASSERT_PICK(p, 1, LAST, "0200000");
}

Test(lsm_pick, merge_is_divided_by_tables_then_levels_then_keys, .init = setup, .fini = teardown)
{
    add(4, 0, 39, 10);
    add(4, 40, 79, 10);
    for (uint64_t i = 0; i < 8; i++) {
        add(5, 10 * i, 10 * i + 9, 100);
        add(LAST, 10 * i, 10 * i + 9, 1000);
    }
    ASSERT_PICK(part(4, 8820), 4, LAST, "0000288");
    ASSERT_PICK(part(4, 8819), 4, LAST, "0000144");
    ASSERT_PICK(part(4, 410), 4, 5, "0000140");
    ASSERT_PICK(part(4, 409), 4, 4, "0000100");
    cr_assert_eq(part(4, 409).cover, 205);
    cr_assert_eq(part(4, 9).level, KVI_LSM_PICK_NONE);
}

Test(lsm_pick, level_0_is_divided_from_its_oldest_table, .init = setup, .fini = teardown)
{
    for (unsigned i = 0; i < 6; i++)
        add(0, 0, 100, 10);
    ASSERT_PICK(part(0, 1000), 0, LAST, "4000000");
    ASSERT_PICK(part(0, 29), 0, LAST, "2000000");
    cr_assert_eq(part(0, 29).run[0].files[1]->number, 1);
    add(1, 0, 40, 20);
    add(1, 50, 90, 20);
    add(2, 0, 90, 5);
    ASSERT_PICK(part(0, 29), 1, LAST, "0110000"); /* level 1 is in the way */
}

Test(lsm_pick, incomplete_table_of_level_0_sinks, .init = setup, .fini = teardown)
{
    uint64_t oldest = add(0, 0, 100, 10), incomplete = add(0, 50, 51, 10);

    add(0, 0, 100, 10);
    add(2, 0, 100, 10);
    lose(incomplete);
    ASSERT_PICK(part(0, 1000), 0, LAST, "1010000");
    cr_assert_eq(part(0, 1000).run[0].files[0]->number, oldest, "older data goes first");
    w.edit.adds[oldest - 1].level = 1;
    ASSERT_PICK(part(0, 1000), 1, LAST, "0110000");
    w.edit.adds[oldest - 1].level = 3;
    ASSERT_PICK(part(0, 1000), 0, 1, "1000000");
    cr_assert(part(0, 1000).trivial);
}

Test(lsm_pick, incomplete_table_sinks_from_under_level_0, .init = setup, .fini = teardown)
{
    uint64_t under = add(2, 0, 100, 10);

    lose(add(1, 50, 51, 10));
    add(3, 0, 100, 10);
    add(0, 0, 100, 10);
    ASSERT_PICK(part(0, 1000), 2, LAST, "0011000");
    cr_assert_eq(part(1, 1000).level, KVI_LSM_PICK_NONE);
    lose(under); /* now one damaged table lies above another */
    ASSERT_PICK(part(0, 1000), 3, LAST, "0001000");
}

Test(lsm_pick, new_keys_get_the_deepest_gap, .init = setup, .fini = teardown)
{
    add(LAST, 0, 10, 10);
    cr_assert_eq(kvi_lsm_pick_free_level(version(), key_of(11), key_of(20), 0), LAST);
    cr_assert_eq(kvi_lsm_pick_free_level(version(), key_of(10), key_of(20), 0), 5);
    cr_assert_eq(kvi_lsm_pick_free_level(version(), key_of(10), key_of(20), 5), 4);
}
