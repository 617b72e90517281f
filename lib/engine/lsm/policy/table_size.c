/*
 * The size of tables; see the header for the contract.
 */
#include "engine/lsm/policy/table_size.h"

#include "engine/lsm/keyspace.h"

#define GROWTH_MAX  16u /* tables grow to at most this many times shape.table_bytes */
/* The table size grows only while the spare disk space holds this many tables. */
#define DISK_TABLES 32u
/* Level 0 counts as full when its tables' metadata takes 1 / this of shape.description_bytes. */
#define LEVEL0_PART 4u
/* A table whose data was split this many times is not joined with others again, except in the last
 * level. */
#define SPLITS_MAX  2u
/* After a join of small tables has written several tables instead of one, joins resume once the
 * number of tables has grown by 1 / this. */
#define RETRY_PART  8u

#define TINY_PART    4u /* a tiny table is smaller than shape.table_bytes divided by this */
/* Tiny tables may waste 1 / WASTE_PART of all bytes, and WASTE_BLOCKS blocks more. */
#define WASTE_PART   8u
#define WASTE_BLOCKS UINT64_C(4)

uint32_t kvi_lsm_table_count(const kvi_version *v)
{
    uint32_t count = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        count += v->level[level].count;
    return count;
}

static uint64_t description_bytes(const kvi_version *v, uint32_t first_level)
{
    uint64_t bytes = 0;

    for (uint32_t level = first_level; level < KVI_LSM_LEVELS; level++)
        bytes += kvi_version_description_bytes(v, level);
    return bytes;
}

/** Returns the table size at which the metadata of all tables, with their first and last keys,
 *  takes half of shape.description_bytes. */
static uint64_t size_for_descriptions(const kvi_version *v, const kvi_lsm_sizes *shape)
{
    uint64_t each = description_bytes(v, 0) / kvi_max_u64(kvi_lsm_table_count(v), 1);

    return kvi_version_bytes(v) / kvi_max_u64(shape->description_bytes / 2 / (each + 1), 1);
}

bool kvi_lsm_descriptions_fill_level0(const kvi_version *v, const kvi_lsm_sizes *shape)
{
    return kvi_version_description_bytes(v, 0) > shape->description_bytes / LEVEL0_PART;
}

/** Returns whether tiny tables waste much disk space, because each takes whole blocks. */
static bool blocks_are_wasted(const kvi_version *v, const kvi_lsm_sizes *shape)
{
    uint64_t bytes = 0, wasted = 0;

    for (uint32_t level = 1; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            uint64_t size = v->level[level].files[i]->size;

            bytes += size;
            if (size < shape->table_bytes / TINY_PART)
                wasted += kvi_align_up(size, KVI_LSM_DISK_BLOCK) - size;
        }
    return wasted > bytes / WASTE_PART + WASTE_BLOCKS * KVI_LSM_DISK_BLOCK;
}

bool kvi_lsm_tables_are_many(const kvi_version *v, const kvi_lsm_sizes *shape)
{
    return kvi_lsm_table_count(v) - v->level[0].count > 2 * (uint64_t)shape->level_tables ||
           description_bytes(v, 1) > shape->description_bytes || blocks_are_wasted(v, shape);
}

kvi_lsm_table_size kvi_lsm_table_size_of(const kvi_version *v, const kvi_lsm_sizes *shape,
                                         uint64_t spare, uint32_t level)
{
    uint64_t bytes =
        kvi_min_u64(kvi_version_bytes(v) / shape->level_tables, GROWTH_MAX * shape->table_bytes);

    if (level < KVI_LSM_LAST_LEVEL)
        bytes /= 2;
    bytes = kvi_max_u64(bytes, size_for_descriptions(v, shape));
    bytes = kvi_min_u64(bytes, spare / DISK_TABLES);
    return (kvi_lsm_table_size){kvi_max_u64(bytes, shape->table_bytes), shape->table_entries};
}

kvi_lsm_table_size kvi_lsm_table_size_within(const kvi_version *v, const kvi_lsm_sizes *shape,
                                             const kvi_lsm_pick_limits *limits, uint32_t level)
{
    kvi_lsm_table_size size = kvi_lsm_table_size_of(v, shape, limits->spare_bytes, level);

    size.bytes = kvi_max_u64(size.bytes, limits->table_bytes);
    return size;
}

uint64_t kvi_lsm_step_bytes(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t spare)
{
    return shape->merge_tables * kvi_lsm_table_size_of(v, shape, spare, KVI_LSM_LAST_LEVEL).bytes;
}

uint8_t kvi_lsm_splits_after(const kvi_lsm_pick *pick)
{
    const kvi_lsm_run *run = &pick->run[pick->level];
    uint64_t most = 0;

    for (uint32_t i = 0; pick->to == pick->level && i < run->count; i++)
        most = kvi_max_u64(most, run->files[i]->splits);
    return (uint8_t)kvi_min_u64(most + (pick->cover > 0), SPLITS_MAX);
}

/* Returns whether f may be merged into one table with the adjacent tables that begin at `first`. */
static bool may_join(const kvi_version_file *first, const kvi_version_file *f, uint32_t level)
{
    return !atomic_load_explicit(&f->incomplete, memory_order_relaxed) &&
           (f->splits < SPLITS_MAX || level == KVI_LSM_LAST_LEVEL) &&
           kvi_keyspace_is_copy(f->largest) == kvi_keyspace_is_copy(first->smallest);
}

/* Returns the longest run of tables at the beginning of `among` that may be joined into one table.
 * The run's total size must be within `aim`, and no single table may have more than two thirds of
 * the run's bytes. The run is empty if there is none. */
static kvi_lsm_run gather(kvi_lsm_run among, uint32_t level, kvi_lsm_table_size aim)
{
    kvi_lsm_run run = {among.files, 0};
    kvi_lsm_table_size sum = {0, 0};
    uint64_t largest = 0;

    for (uint32_t i = 0; i < among.count && may_join(among.files[0], among.files[i], level); i++) {
        sum.bytes += among.files[i]->size;
        sum.entries += among.files[i]->entries;
        if (sum.bytes > aim.bytes || sum.entries > aim.entries)
            break;
        largest = kvi_max_u64(largest, among.files[i]->size);
        if (3 * largest <= 2 * sum.bytes)
            run.count = i + 1;
    }
    return run;
}

bool kvi_lsm_pick_join(const kvi_version *v, const kvi_lsm_sizes *shape,
                       const kvi_lsm_pick_limits *limits, uint32_t level, kvi_lsm_run among,
                       kvi_lsm_pick *out)
{
    kvi_lsm_table_size aim = kvi_lsm_table_size_within(v, shape, limits, level);
    uint64_t step = kvi_min_u64(
        kvi_max_u64(kvi_lsm_step_bytes(v, shape, limits->spare_bytes), limits->table_bytes),
        limits->usual_bytes);
    uint64_t least = UINT64_MAX; /* the lowest cost so far, in bytes written per table saved */
    kvi_lsm_run run;

    for (uint32_t at = 0;
         limits->may_join && at<among.count; at += run.count> 2 ? run.count / 2 : 1) {
        kvi_lsm_pick down;

        run = gather((kvi_lsm_run){among.files + at, among.count - at}, level, aim);
        if (run.count < 2 || kvi_lsm_run_bytes(&run) / (run.count - 1) >= least)
            continue;
        /* Does not join these tables if they overlap much data or a damaged table in the next
         * level, because the joined table would be split again. */
        kvi_lsm_pick_merge(v, level, run, level + 1, &down);
        if (kvi_lsm_pick_bytes(&down) > step / 2 || kvi_lsm_pick_has_missing_ranges(&down))
            continue;
        least = kvi_lsm_run_bytes(&run) / (run.count - 1);
        kvi_lsm_pick_rewrite(level, run, out);
        out->join = true;
    }
    return least < UINT64_MAX;
}

uint32_t kvi_lsm_join_postponed(const kvi_version *v)
{
    uint32_t count = kvi_lsm_table_count(v);

    return count + count / RETRY_PART + 1;
}
