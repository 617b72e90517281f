/*
 * The size of tables; see the header for the contract.
 */
#include "engine/lsm/table_size.h"

#include "engine/lsm/keyspace.h"
#include "engine/lsm/pick_impl.h"

#define FIRST_GROWING 2u  /* level */
#define GROWTH_MAX    16u /* times shape.table_bytes */
#define DISK_TABLES   32u /* tables grow while the disk has space for this many */
#define LEVEL0_PART   4u  /* of shape.description_bytes */
#define RETRY_PART    8u  /* after a join in vain, the number of tables must grow by this part */

static uint32_t table_count(const kvi_version *v)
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

uint64_t kvi_lsm_table_size_for_descriptions(const kvi_version *v, const kvi_lsm_sizes *shape)
{
    uint64_t each = description_bytes(v, 0) / kvi_max_u64(table_count(v), 1);

    return kvi_version_bytes(v) / kvi_max_u64(shape->description_bytes / 2 / (each + 1), 1);
}

bool kvi_lsm_descriptions_fill_level0(const kvi_version *v, const kvi_lsm_sizes *shape)
{
    return kvi_version_description_bytes(v, 0) > shape->description_bytes / LEVEL0_PART;
}

kvi_lsm_table_size kvi_lsm_table_size_of(const kvi_version *v, const kvi_lsm_sizes *shape,
                                         uint64_t room, uint32_t level)
{
    uint64_t bytes = level < FIRST_GROWING ? 0 : kvi_version_bytes(v) / shape->level_tables;
    uint32_t deepest = level;

    for (uint32_t below = level + 1; below < KVI_LSM_LEVELS; below++)
        if (v->level[below].count > 0)
            deepest = below;
    bytes = kvi_min_u64(bytes, GROWTH_MAX * shape->table_bytes) >> (deepest - level);
    bytes = kvi_max_u64(bytes, kvi_lsm_table_size_for_descriptions(v, shape));
    bytes = kvi_min_u64(bytes, room / DISK_TABLES);
    return (kvi_lsm_table_size){kvi_max_u64(bytes, shape->table_bytes), shape->table_entries};
}

static bool is_half(kvi_lsm_table_size have, kvi_lsm_table_size aim)
{
    return have.bytes >= aim.bytes / 2 || have.entries >= aim.entries / 2;
}

/* Returns whether f may be a part of the join that begins with first. */
static bool may_join(const kvi_version_file *first, const kvi_version_file *f)
{
    return !atomic_load_explicit(&f->incomplete, memory_order_relaxed) &&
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

        if (!may_join(run->files[0], f) ||
            is_half((kvi_lsm_table_size){f->size, f->entries}, aim) ||
            sum.bytes + f->size > aim.bytes || sum.entries + f->entries > aim.entries)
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

static bool has_room(uint64_t room, kvi_lsm_table_size aim)
{
    return aim.bytes <= room / DISK_TABLES;
}

/* Returns the bytes that a join of two neighbours rewrites for each byte of keys that it frees, or
 * UINT64_MAX if they cannot become one table. */
static uint64_t cost_of_pair(kvi_version_file *const *f, kvi_lsm_table_size aim)
{
    uint64_t bytes = f[0]->size + f[1]->size;

    if (!may_join(f[0], f[0]) || !may_join(f[0], f[1]) || bytes > aim.bytes ||
        f[0]->entries + f[1]->entries > aim.entries)
        return UINT64_MAX;
    return bytes / (sizeof **f + f[0]->largest.len + f[1]->smallest.len);
}

void kvi_lsm_pick_join_for_memory(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t room,
                                  uint32_t after, kvi_lsm_pick *out)
{
    uint64_t least = UINT64_MAX;

    if (table_count(v) <= after || description_bytes(v, 1) <= shape->description_bytes)
        return;
    for (uint32_t level = 1; level < KVI_LSM_LEVELS; level++) {
        kvi_lsm_table_size aim = kvi_lsm_table_size_of(v, shape, room, level);

        for (uint32_t i = 0; has_room(room, aim) && i + 1 < v->level[level].count; i++) {
            kvi_lsm_run pair = {v->level[level].files + i, 2};
            uint64_t cost = cost_of_pair(pair.files, aim);

            if (cost >= least || !has_little_under(v, level, &pair, shape->level_ratio * aim.bytes))
                continue;
            least = cost;
            *out = (kvi_lsm_pick){.level = level, .to = level, .join = true};
            out->run[level] = pair;
        }
    }
}

void kvi_lsm_pick_join(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t room,
                       uint32_t after, kvi_lsm_pick *out)
{
    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    if (table_count(v) <= kvi_max_u64(after, 2 * (uint64_t)shape->level_tables))
        return;
    for (uint32_t level = KVI_LSM_LEVELS - 1; level >= FIRST_GROWING; level--) {
        kvi_lsm_table_size aim = kvi_lsm_table_size_of(v, shape, room, level);
        uint32_t count = has_room(room, aim) ? v->level[level].count : 0;
        kvi_lsm_run run;

        for (uint32_t i = 0; i < count; i += run.count ? run.count : 1) {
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
