/*
 * The size of tables; see the header for the contract.
 */
#include "lsm/table_size.h"

#include "lsm/keyspace.h"
#include "lsm/pick_impl.h"

#define FIRST_GROWING    2u  /* level */
#define GROWTH_MAX       16u /* times shape.table_bytes */
#define DISK_TABLES      32u /* tables grow while the disk has space for this many */
/* A builder keeps 8 bytes for each key, for the filter. They take 1/8 of the budget at most. */
#define MEMORY_PER_ENTRY 64u
#define RETRY_PART       8u /* after a join in vain, the number of tables must grow by this part */

static uint32_t table_count(const kvi_version *v)
{
    uint32_t count = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        count += v->level[level].count;
    return count;
}

kvi_lsm_table_size kvi_lsm_table_size_of(const kvi_version *v, const kvi_lsm_sizes *shape,
                                         kvi_lsm_table_room room, uint32_t level)
{
    uint64_t bytes = level < FIRST_GROWING ? 0 : kvi_version_bytes(v) / shape->level_tables;
    uint32_t deepest = level;

    for (uint32_t below = level + 1; below < KVI_LSM_LEVELS; below++)
        if (v->level[below].count > 0)
            deepest = below;
    bytes = kvi_min_u64(bytes, GROWTH_MAX * shape->table_bytes) >> (deepest - level);
    bytes = kvi_min_u64(bytes, room.disk_bytes / DISK_TABLES);
    return (kvi_lsm_table_size){kvi_max_u64(bytes, shape->table_bytes),
                                room.memory / MEMORY_PER_ENTRY};
}

static bool is_half(kvi_lsm_table_size have, kvi_lsm_table_size aim)
{
    return have.bytes >= aim.bytes / 2 || have.entries >= aim.entries / 2;
}

/* Returns whether f may be a part of the join that begins with first. */
static bool may_join(const kvi_version_file *first, const kvi_version_file *f,
                     kvi_lsm_table_size aim)
{
    return !is_half((kvi_lsm_table_size){f->size, f->entries}, aim) &&
           !atomic_load_explicit(&f->incomplete, memory_order_relaxed) &&
           kvi_keyspace_is_copy(f->largest) == kvi_keyspace_is_copy(first->smallest);
}

/* Sets *run to the small tables from `at` on that fit into one. Returns whether that is worth
 * it. */
static bool gather(const kvi_version *v, uint32_t level, uint32_t at, kvi_lsm_table_size aim,
                   kvi_lsm_run *run)
{
    kvi_lsm_table_size sum = {0, 0};

    *run = (kvi_lsm_run){v->level[level].files + at, 0};
    for (; at + run->count < v->level[level].count; run->count++) {
        const kvi_version_file *f = run->files[run->count];

        if (!may_join(run->files[0], f, aim) || sum.bytes + f->size > aim.bytes ||
            sum.entries + f->entries > aim.entries)
            break;
        sum.bytes += f->size;
        sum.entries += f->entries;
    }
    return is_half(sum, aim);
}

/* Returns whether the joined table could go down later at the usual cost. */
static bool has_little_under(const kvi_version *v, uint32_t level, const kvi_lsm_run *run,
                             uint64_t most)
{
    kvi_lsm_run under;

    if (level + 1 == KVI_LSM_LEVELS)
        return true;
    under = kvi_lsm_run_overlapping(v, level + 1, run->files[0]->smallest,
                                    run->files[run->count - 1]->largest);
    return kvi_lsm_run_bytes(&under) <= most;
}

void kvi_lsm_pick_join(const kvi_version *v, const kvi_lsm_sizes *shape, kvi_lsm_table_room room,
                       uint32_t after, kvi_lsm_pick *out)
{
    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    if (table_count(v) <= kvi_max_u64(after, 2 * (uint64_t)shape->level_tables))
        return;
    for (uint32_t level = KVI_LSM_LEVELS - 1; level >= FIRST_GROWING; level--) {
        kvi_lsm_table_size aim = kvi_lsm_table_size_of(v, shape, room, level);
        uint32_t count = aim.bytes <= room.disk_bytes / DISK_TABLES ? v->level[level].count : 0;
        kvi_lsm_run run;

        for (uint32_t i = 0; i<count; i += run.count> 0 ? run.count : 1) {
            if (!gather(v, level, (after + i) % count, aim, &run) ||
                !has_little_under(v, level, &run, shape->level_ratio * aim.bytes))
                continue;
            *out = (kvi_lsm_pick){.level = level, .to = level, .join = true};
            out->run[level] = run;
            return;
        }
    }
}

uint32_t kvi_lsm_join_postponed(const kvi_version *v)
{
    uint32_t count = table_count(v);

    return count + count / RETRY_PART + 1;
}
