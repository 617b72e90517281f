/*
 * Choosing a compaction: the level, its tables, and the overlapping tables below.
 */
#include "engine/lsm/pick.h"
#include "engine/lsm/retention.h"

#include "support/check.h"
#include "unit/engine/manifest/versions.h"

/* Target sizes: 100 000 bytes in level 1, then 400 000, 1 600 000 … */
static const kvi_lsm_sizes shape = {
    .level1_bytes = 100000,
    .level_ratio = 4,
    .level0_compact = 4,
    .level0_stall = 12,
};

typedef struct world {
    kvi_mem mem;
    owner owner;
    kvi_version_edit edit;
    kvi_version *base, *version;
    uint64_t next_number;
} world;

static world w;

static void setup(void)
{
    memset(&w, 0, sizeof w);
    kvi_mem_init(&w.mem, NULL);
    w.owner.mem = &w.mem;
    w.next_number = 1;
    kvi_version_edit_init(&w.edit, &w.mem);
    OK(kvi_version_new(&w.mem, &w.base));
}

static void teardown(void)
{
    kvi_version_edit_deinit(&w.edit);
    kvi_version_unref(w.version);
    kvi_version_unref(w.base);
    cr_assert_eq(w.owner.obsolete, w.next_number - 1);
}

/* Adds a table of ten entries. Numbers ascend, and in level 0 higher numbers are newer. */
static uint64_t add_with(uint32_t level, uint64_t from, uint64_t to, uint64_t size,
                         uint64_t deletes)
{
    const kvi_version_file_info info = {
        .number = w.next_number,
        .size = size,
        .entries = 10,
        .deletes = deletes,
        .seq_min = 100 * w.next_number,
        .seq_max = 100 * w.next_number + 50,
        .smallest = key_of(from),
        .largest = key_of(to),
    };
    kvi_version_file *f = kvi_version_file_new(&w.mem, &info, owner_obsolete, &w.owner);

    cr_assert_not_null(f);
    OK(kvi_version_edit_add(&w.edit, level, f));
    return w.next_number++;
}

static uint64_t add(uint32_t level, uint64_t from, uint64_t to, uint64_t size)
{
    return add_with(level, from, to, size, 0);
}

static kvi_lsm_pick pick_as(bool rewrite)
{
    kvi_lsm_pick p;

    kvi_version_unref(w.version);
    w.version = NULL;
    OK(kvi_version_apply(w.base, &w.edit, &w.version));
    kvi_lsm_pick_compaction(w.version, &shape, rewrite, UINT64_MAX, &p);
    return p;
}

static kvi_lsm_pick pick(void)
{
    return pick_as(false);
}

/** Returns the number of the only table that was picked. */
static uint64_t pick_one(void)
{
    kvi_lsm_pick p = pick();

    cr_assert_eq(p.run[p.level].count, 1);
    return p.run[p.level].files[0]->number;
}

Test(lsm_pick, nothing_to_do, .init = setup, .fini = teardown)
{
    cr_assert_eq(pick().level, KVI_LSM_PICK_NONE);
    for (unsigned i = 0; i < 3; i++)
        (void)add(0, 0, 100, 1 << 30); /* level 0 counts tables, not bytes */
    (void)add(1, 0, 10, 50000);
    (void)add(1, 20, 30, 50000);
    (void)add(KVI_LSM_LEVELS - 1, 0, 100, UINT64_C(1) << 41); /* there is no level below */
    cr_assert_eq(pick().level, KVI_LSM_PICK_NONE);
    cr_assert_eq(kvi_lsm_level_score(w.version, &shape, 0), 75);
    cr_assert_lt(kvi_lsm_level_score(w.version, &shape, 1), 100);
}

/* Marks this many of the last table's ten entries as replacing older ones. */
static void replaces(uint64_t entries)
{
    w.edit.adds[w.edit.add_count - 1].file->replaced = entries;
}

Test(lsm_pick, garbage_has_level_0_compacted, .init = setup, .fini = teardown)
{
    kvi_lsm_sizes s = shape;

    s.overwrite_percent = 75;
    s.memtable_bytes = 4000;
    (void)add(1, 0, 100, 8000);
    (void)add(0, 0, 100, 4000);
    replaces(10);
    (void)pick();
    cr_assert_eq(kvi_lsm_level_score(w.version, &s, 0), 66, "4000 bytes of 12000");
    (void)add(0, 0, 100, 4000);
    replaces(5);
    (void)pick();
    cr_assert_geq(kvi_lsm_level_score(w.version, &s, 0), 75);
    cr_assert_lt(kvi_lsm_level_score(w.version, &s, 0), 100, "6000 bytes of 16000");
    (void)add(0, 0, 100, 1000);
    replaces(10);
    (void)pick();
    cr_assert_geq(kvi_lsm_level_score(w.version, &s, 0), 90, "7000 bytes of 17000");
    (void)add(1, 200, 300, 90000); /* nothing above overlaps it */
    (void)pick();
    cr_assert_geq(kvi_lsm_level_score(w.version, &s, 0), 90);
    s.memtable_bytes = 40000;
    cr_assert_eq(kvi_lsm_level_score(w.version, &s, 0), 75,
                 "so little is left alone: three tables");
}

Test(lsm_pick, table_is_rewritten_in_its_level, .init = setup, .fini = teardown)
{
    kvi_lsm_pick p;

    (void)add(0, 0, 5, 10);
    (void)add(0, 50, 55, 10);
    (void)add(1, 3, 20, 10);
    (void)add(1, 30, 40, 10);
    (void)add(2, 0, 100, 10);
    cr_assert_eq(pick().level, KVI_LSM_PICK_NONE);
    kvi_lsm_pick_rewrite(w.version, 1, 1, &p);
    cr_assert(p.level == 1 && p.to == 1 && !p.trivial);
    cr_assert_eq(p.run[1].count, 1);
    cr_assert_eq(p.run[1].files[0], w.version->level[1].files[1]);
    kvi_lsm_pick_rewrite(w.version, 0, 1, &p); /* all of level 0 goes together */
    cr_assert(p.level == 0 && p.to == 1 && !p.trivial);
    cr_assert(p.run[p.level].count == 2 && p.run[p.to].count == 2);
}

Test(lsm_pick, level_0_goes_by_count_and_takes_all, .init = setup, .fini = teardown)
{
    static const uint64_t ranges[][2] = {{50, 60}, {40, 45}, {44, 70}, {52, 55}};
    kvi_lsm_pick p;
    uint64_t under[2];

    (void)add(1, 0, 39, 10);
    under[0] = add(1, 39 + 1, 40, 10);
    under[1] = add(1, 70, 80, 10);
    (void)add(1, 81, 90, 10);
    for (unsigned i = 0; i < 4; i++)
        (void)add(0, ranges[i][0], ranges[i][1], 10);
    p = pick();
    cr_assert_eq(p.level, 0);
    cr_assert_eq(kvi_lsm_level_score(w.version, &shape, 0), 100);
    cr_assert_eq(p.run[p.level].count, 4);
    for (uint32_t i = 1; i < 4; i++)
        cr_assert_gt(p.run[p.level].files[i - 1]->seq_max, p.run[p.level].files[i]->seq_max,
                     "newest first");
    cr_assert_eq(p.run[p.to].count, 2);
    cr_assert_eq(p.run[p.to].files[0]->number, under[0]);
    cr_assert_eq(p.run[p.to].files[1]->number, under[1]);
    cr_assert(!p.trivial);
}

Test(lsm_pick, deeper_levels_go_by_size, .init = setup, .fini = teardown)
{
    for (uint32_t level = 1; level + 1 < KVI_LSM_LEVELS; level++) {
        uint64_t target = 100000;

        for (uint32_t i = 1; i < level; i++)
            target *= 4;
        teardown();
        setup();
        (void)add(level, 0, 10, target * 99 / 100);
        cr_assert_eq(pick().level, KVI_LSM_PICK_NONE, "level %u", level);
        (void)add(level, 20, 30, target * 2 / 100);
        cr_assert_eq(pick().level, level);
    }
}

Test(lsm_pick, the_highest_score_goes_first, .init = setup, .fini = teardown)
{
    for (unsigned i = 0; i < 8; i++)
        (void)add(0, 0, 100, 10); /* level 0 at 200 % */
    (void)add(1, 0, 10, 150000);
    cr_assert_eq(pick().level, 0);
    (void)add(2, 0, 10, 1000000); /* level 2 at 250 % */
    cr_assert_eq(pick().level, 2);
    (void)add(1, 20, 30, 150000); /* level 1 at 300 % */
    cr_assert_eq(pick().level, 1);
    for (unsigned i = 0; i < 8; i++)
        (void)add(0, 0, 100, 10); /* level 0 at 400 % */
    cr_assert_eq(pick().level, 0);
}

Test(lsm_pick, the_least_overlap_goes_first, .init = setup, .fini = teardown)
{
    uint64_t cheap;
    kvi_lsm_pick p;

    (void)add(1, 0, 10, 50000);
    cheap = add(1, 20, 30, 50000);
    (void)add(1, 40, 50, 50000);
    (void)add(2, 0, 9, 80000);
    (void)add(2, 10, 19, 10); /* overlaps the first table too */
    (void)add(2, 25, 26, 70000);
    (void)add(2, 27, 39, 1000);
    (void)add(2, 45, 49, 200000);
    p = pick();
    cr_assert_eq(p.level, 1);
    cr_assert_eq(p.run[p.level].count, 1);
    cr_assert_eq(p.run[p.level].files[0]->number, cheap);
    cr_assert_eq(p.run[p.to].count, 2);
    cr_assert(!p.trivial);
}

Test(lsm_pick, overlap_counts_by_the_byte_brought_down, .init = setup, .fini = teardown)
{
    uint64_t large;

    (void)add(1, 0, 10, 10000);
    large = add(1, 20, 30, 100000);
    (void)add(2, 0, 10, 20000);
    (void)add(2, 20, 30, 100000);
    cr_assert_eq(pick_one(), large);
}

Test(lsm_pick, deletes_count, .init = setup, .fini = teardown)
{
    uint64_t full;

    (void)add_with(1, 0, 10, 60000, 0);
    full = add_with(1, 20, 30, 60000, 9);
    (void)add_with(1, 40, 50, 60000, 3);
    (void)add(2, 0, 10, 50000);
    (void)add(2, 20, 30, 60000);
    (void)add(2, 40, 50, 50000);
    cr_assert_eq(pick_one(), full);
}

Test(lsm_pick, table_without_overlap_is_moved_not_rewritten, .init = setup, .fini = teardown)
{
    uint64_t alone;
    kvi_lsm_pick p;

    (void)add(1, 0, 10, 60000);
    alone = add(1, 20, 30, 60000);
    (void)add(2, 5, 19, 1000);
    (void)add(2, 31, 40, 10);
    for (unsigned rewrite = 0; rewrite < 2; rewrite++) {
        p = pick_as(rewrite);
        cr_assert_eq(p.run[p.level].files[0]->number, alone);
        cr_assert_eq(p.run[p.to].count, 0);
        cr_assert(p.trivial);
    }
}

Test(lsm_pick, level_0_moves_only_as_it_is, .init = setup, .fini = teardown)
{
    static const kvi_lsm_sizes one = {
        .level1_bytes = 100000, .level_ratio = 4, .level0_compact = 1, .level0_stall = 12};
    kvi_lsm_pick p;

    (void)add(0, 20, 30, 10);
    (void)add(1, 0, 19, 10);
    (void)pick();
    kvi_lsm_pick_compaction(w.version, &one, false, UINT64_MAX, &p);
    cr_assert(p.level == 0 && p.trivial && p.run[p.level].count == 1);
    kvi_lsm_pick_compaction(w.version, &one, true, UINT64_MAX, &p);
    cr_assert(p.level == 0 && !p.trivial, "it is to be compressed");
    (void)add(0, 40, 50, 10);
    (void)pick();
    kvi_lsm_pick_compaction(w.version, &one, false, UINT64_MAX, &p);
    cr_assert(p.run[0].count == 2 && p.run[1].count == 0 && p.trivial, "side by side");
    (void)add(0, 30, 40, 10);
    (void)pick();
    kvi_lsm_pick_compaction(w.version, &one, false, UINT64_MAX, &p);
    cr_assert(p.run[0].count == 3 && p.run[1].count == 0 && !p.trivial, "on top of each other");
}

static void add_level0(unsigned count, uint64_t size)
{
    for (unsigned i = 0; i < count; i++)
        (void)add(0, 0, 100, size);
}

/* A compaction of level 0 includes the next levels if they are not much larger than level 0,
 * several at once. */
Test(lsm_pick, level_0_takes_small_levels_along, .init = setup, .fini = teardown)
{
    kvi_lsm_pick p;

    add_level0(4, 10000);
    (void)add(1, 0, 50, 30000);
    (void)add(3, 40, 120, 100000);
    (void)add(3, 130, 140, 100000);
    (void)add(5, 0, 140, 1000000);
    p = pick();
    cr_assert(p.level == 0 && p.to == 3 && !p.trivial);
    cr_assert(p.run[0].count == 4 && p.run[1].count == 1 && p.run[2].count == 0);
    cr_assert_eq(p.run[3].count, 1, "the other one lies beside it");
    cr_assert_eq(p.run[5].count, 0, "too large");
    cr_assert_eq(kvi_lsm_pick_bytes(&p), 170000);
    kvi_lsm_pick_compaction(w.version, &shape, false, 100000, &p);
    cr_assert(p.to == 1 && p.run[3].count == 0, "for want of room");
}

/* A compaction of level 0 skips a full level if none of its tables overlap. */
Test(lsm_pick, level_0_skips_a_full_level_without_overlap, .init = setup, .fini = teardown)
{
    kvi_lsm_pick p;

    add_level0(4, 10000);
    (void)add(1, 200, 300, 60000);
    p = pick();
    cr_assert(p.to == 1 && p.run[1].count == 0);
    (void)add(1, 301, 302, 1000);
    p = pick();
    cr_assert(p.to == 2 && p.run[1].count == 0 && !p.trivial);
}

/* Neighbouring tables move together, until the level has its target size. */
Test(lsm_pick, neighbours_move_together, .init = setup, .fini = teardown)
{
    kvi_lsm_pick p;

    for (uint64_t i = 0; i < 8; i++)
        (void)add(1, 10 * i, 10 * i + 5, 20000);
    p = pick();
    cr_assert(p.level == 1 && p.to == 2 && p.trivial);
    cr_assert_eq(p.run[1].count, 3);
    (void)add(2, 11, 12, 10);
    p = pick();
    cr_assert(p.trivial);
    cr_assert_eq(p.run[1].count, 1, "the next one lies over something");
}

/* --- low disk space ----------------------------------------------------------------------- */

static kvi_lsm_pick reclaim(uint64_t left)
{
    uint64_t latest = UINT64_MAX;
    kvi_lsm_retention readers = {.snapshots = {.data = (uint8_t *)&latest, .len = sizeof latest}};
    kvi_lsm_sizes tables = shape;
    kvi_lsm_pick p;

    tables.table_bytes = 10000; /* limit of a part: it overlaps 40 000 bytes, or one table */
    kvi_version_unref(w.version);
    w.version = NULL;
    OK(kvi_version_apply(w.base, &w.edit, &w.version));
    kvi_lsm_pick_reclaim(w.version, &tables, &readers, left, left, &p);
    return p;
}

Test(lsm_pick, table_with_too_much_overlap_is_split, .init = setup, .fini = teardown)
{
    kvi_lsm_pick p;

    (void)add_with(1, 10, 99, 1000, 10);
    for (uint64_t i = 1; i < 6; i++)
        (void)add(2, 10 * i, 10 * i + 9, 10000);
    p = reclaim(51000);
    cr_assert(p.level == 1 && p.to == 2 && p.run[2].count == 5);
    p = reclaim(50999);
    cr_assert(p.level == 1 && p.to == 1 && p.cover == 50999 / 2, "its parts lie over less");
    (void)add(2, 60, 69, 10000);
    p = reclaim(61000);
    cr_assert(p.level == 1 && p.to == 2);
    p = reclaim(60999);
    cr_assert(p.level == 1 && p.to == 1 && p.run[1].count == 1 && p.run[2].count == 0);
    p = reclaim(999);
    cr_assert_eq(p.level, KVI_LSM_PICK_NONE);
}

static kvi_lsm_pick pick_deleted_if(bool quiet, uint64_t left)
{
    kvi_lsm_pick p;

    kvi_version_unref(w.version);
    w.version = NULL;
    OK(kvi_version_apply(w.base, &w.edit, &w.version));
    kvi_lsm_pick_deleted(w.version, quiet, left, UINT64_MAX, &p);
    return p;
}

static kvi_lsm_pick pick_deleted(uint64_t left)
{
    return pick_deleted_if(true, left);
}

Test(lsm_pick, table_with_many_deletes_is_compacted, .init = setup, .fini = teardown)
{
    kvi_lsm_pick p;

    add(1, 0, 9, 1000);
    cr_assert_eq(pick_deleted(UINT64_MAX).level, KVI_LSM_PICK_NONE);
    add_with(2, 0, 49, 1000, 3);
    add(3, 0, 20, 1000);
    add(3, 21, 40, 1000);
    /* 3 deletes are too few to rewrite 30 entries */
    cr_assert_eq(pick_deleted(UINT64_MAX).level, KVI_LSM_PICK_NONE);
    add_with(2, 50, 99, 1000, 6);
    add(3, 60, 70, 1000);
    p = pick_deleted(UINT64_MAX);
    cr_assert(p.level == 2 && p.to == 3 && !p.trivial && p.run[2].count == 1 &&
              p.run[3].count == 1);
    cr_assert_eq(pick_deleted(1999).level, KVI_LSM_PICK_NONE); /* not enough disk space */
    add_with(0, 0, 9, 1000, 5);
    cr_assert_eq(pick_deleted_if(false, UINT64_MAX).level, 2);
    p = pick_deleted(UINT64_MAX);
    cr_assert(p.level == 0 && p.to == 1 && p.run[0].count == 1 && p.run[1].count == 1);
}

/* --- tables with missing ranges ------------------------------------------------------------ */

static void lose(uint64_t number)
{
    for (uint32_t i = 0; i < w.edit.add_count; i++)
        if (w.edit.adds[i].file->number == number)
            atomic_store(&w.edit.adds[i].file->incomplete, true);
}

/* The oldest overlapping table of level 0 must leave the level before the others can move down. */
Test(lsm_pick, incomplete_table_of_level_0_sinks, .init = setup, .fini = teardown)
{
    uint64_t under, oldest, incomplete;
    kvi_lsm_pick p;

    (void)add(2, 0, 100, 10);
    under = add(1, 30, 60, 10);
    oldest = add(0, 0, 100, 10);
    incomplete = add(0, 50, 51, 10);
    for (unsigned i = 0; i < 3; i++)
        (void)add(0, 0, 100, 10);
    lose(incomplete);
    p = pick();
    cr_assert(p.level == 0 && p.to == 1 && p.run[0].count == 1 && p.run[1].count == 1);
    cr_assert_eq(p.run[0].files[0]->number, oldest, "what is older goes first");

    w.edit.adds[2].level = 1; /* it has moved to a level where nothing is in its way */
    w.edit.adds[2].file->largest = key_of(20);
    cr_assert_eq(pick_one(), under, "what lies under it is next");
    w.edit.adds[1].level = 3; /* that one has moved too */
    p = pick();
    cr_assert(p.level == 0 && p.to == 1 && p.trivial && p.run[0].count == 1);
    cr_assert_eq(p.run[0].files[0]->number, incomplete);
}

/* From level 2 on a table with missing ranges blocks few others. */
Test(lsm_pick, incomplete_tables_block_the_tables_above, .init = setup, .fini = teardown)
{
    uint64_t incomplete = add(2, 50, 51, 10), free;
    kvi_lsm_pick p;

    lose(incomplete);
    (void)add(1, 40, 60, 100000);
    free = add(1, 70, 80, 100000);
    (void)add(2, 70, 90, 90000);
    cr_assert_eq(pick_one(), free);
    w.edit.adds[2].level = 3;
    cr_assert_eq(pick().level, KVI_LSM_PICK_NONE, "all that is left lies over it");
    for (unsigned i = 0; i < 4; i++)
        (void)add(0, 0, 100, 10);
    p = pick();
    cr_assert(p.level == 0 && p.to == 1 && p.run[0].count == 4, "level 0 does not care");
    kvi_lsm_pick_rewrite(w.version, 2, 0, &p);
    cr_assert_eq(p.level, KVI_LSM_PICK_NONE);
}

Test(lsm_pick, incomplete_table_sinks_from_under_level_0, .init = setup, .fini = teardown)
{
    uint64_t incomplete = add(1, 50, 51, 10), under = add(2, 0, 100, 10);
    kvi_lsm_pick p;

    lose(incomplete);
    for (unsigned i = 0; i < 4; i++)
        (void)add(0, 0, 100, 10);
    cr_assert_eq(pick_one(), under);
    lose(under); /* two, one above the other */
    p = pick();
    cr_assert(p.level == 2 && p.trivial);
    cr_assert_eq(p.run[2].files[0]->number, under);
}
