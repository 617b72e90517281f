/*
 * The size of the disk reserve; see the header for the contract.
 */
#include "engine/lsm/space/reserve.h"

#include "engine/lsm/disk_space.h"
#include "engine/lsm/policy/pick.h"
#include "engine/lsm/policy/table_size.h"
#include "engine/lsm/space/ballast.h"

#define MANIFEST_RECORD 256u /* bytes of a table's manifest entry, without its keys */
#define WORK_BYTES      (UINT64_C(768) << 10) /* buffers of a flush and a compaction */
/* For a store in memory: the number of keys to reserve memory for. These keys are in the buffers of
 * a flush and a compaction, and in the bounds and indexes of the parts of a split table. */
#define WORK_KEYS       96u
/* How many times the key of a table with one entry is stored: in the table's block, index and
 * bounds, and in the manifest. */
#define PART_KEYS       8u

uint64_t kvi_lsm_reserve_unflushed_bytes(kvi_lsm *l)
{
    uint64_t bytes;

    kvi_os_mutex_lock(&l->write_lock);
    bytes = kvi_lsm_view_unflushed_bytes(atomic_load(&l->view));
    kvi_os_mutex_unlock(&l->write_lock);
    return bytes;
}

/** The size of a version's largest table, and the length of the longest key that bounds any of its
 *  tables, in bytes. */
typedef struct extremes {
    uint64_t table, key;
} extremes;

static extremes extremes_of(const kvi_version *v)
{
    extremes most = {0, 0};

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];

            most.table = kvi_max_u64(most.table, f->size);
            most.key = kvi_max_u64(most.key, kvi_max_size(f->smallest.len, f->largest.len));
        }
    return most;
}

/** Returns the total length of the first and the last key of every table. */
static uint64_t bounds_bytes(const kvi_version *v)
{
    uint64_t bytes = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            bytes += v->level[level].files[i]->smallest.len + v->level[level].files[i]->largest.len;
    return bytes;
}

uint64_t kvi_lsm_reserve_compaction_bytes(const kvi_lsm *l, const kvi_version *v,
                                          uint64_t meanwhile)
{
    uint64_t upper = v->level[0].bytes + v->level[1].bytes;
    uint64_t table = l->shape.table_bytes + l->shape.memtable_bytes;
    uint64_t lower = l->shape.merge_tables * l->shape.table_bytes + 2 * table;
    uint64_t most = l->shape.reserve_bytes - kvi_min_u64(meanwhile, l->shape.reserve_bytes);
    uint64_t usual = kvi_min_u64(kvi_max_u64(upper, lower), most);
    uint64_t least = KVI_LSM_PICK_SPLIT_TABLES * extremes_of(v).table;
    uint64_t next = kvi_min_u64(kvi_version_bytes(v), kvi_max_u64(usual, least));

    return kvi_max_u64(next, atomic_load(&l->disk_space.compacting));
}

uint64_t kvi_lsm_disk_space_least_reserve(const kvi_lsm *l)
{
    /* A store in memory needs space to flush one memtable, and for the next two memtables. The
     * memory budget already counts the existing memtables. */
    if (l->ephemeral)
        return 3 * (uint64_t)l->shape.memtable_bytes + WORK_BYTES;
    return KVI_MANIFEST_AHEAD + (l->log ? l->shape.segment_bytes : 0);
}

uint64_t kvi_lsm_reserve_meanwhile_bytes(kvi_lsm *l, const kvi_version *v)
{
    uint64_t bytes = kvi_lsm_disk_space_least_reserve(l);

    if (l->ephemeral)
        return bytes + WORK_KEYS * extremes_of(v).key;
    bytes += kvi_lsm_reserve_unflushed_bytes(l) +
             MANIFEST_RECORD * (uint64_t)kvi_lsm_table_count(v) + bounds_bytes(v);
    return bytes + kvi_min_u64(kvi_version_bytes(v) / 8, 2 * (uint64_t)l->shape.memtable_bytes);
}

static uint64_t average_key(const kvi_version *v)
{
    return bounds_bytes(v) / kvi_max_u64(2 * (uint64_t)kvi_lsm_table_count(v), 1);
}

/** Returns the extra reserve for long keys on a small disk: each table repeats its first and last
 *  key, and so does the manifest (disk_space.h, rule 13). Returns 0 on other disks. */
static uint64_t description_bytes(const kvi_lsm *l, const kvi_version *v)
{
    uint64_t key = average_key(v), tables = kvi_lsm_table_count(v);
    uint64_t parts = kvi_min_u64(tables, l->shape.memtable_bytes / (key + 1) + 1);

    if (!atomic_load(&l->room.tight))
        return 0;
    return kvi_min_u64(PART_KEYS * parts * key + bounds_bytes(v), kvi_version_bytes(v));
}

uint64_t kvi_lsm_disk_space_part_bytes(const kvi_lsm *l, const kvi_version *v)
{
    return atomic_load(&l->room.tight) ? KVI_LSM_DISK_BLOCK + PART_KEYS * average_key(v) : 0;
}

/** Returns the average size of the entries that are not deletes; 0: there are none. */
static uint64_t entry_bytes(const kvi_version *v)
{
    uint64_t values = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            values += v->level[level].files[i]->entries - v->level[level].files[i]->deletes;
    return values > 0 ? kvi_version_bytes(v) / values : 0;
}

uint64_t kvi_lsm_reserve_bytes(kvi_lsm *l)
{
    kvi_version *v = kvi_lsm_version_current(l);
    uint64_t bytes = kvi_lsm_reserve_meanwhile_bytes(l, v);

    bytes += kvi_lsm_reserve_compaction_bytes(l, v, bytes) + description_bytes(l, v);
    atomic_store(&l->disk_space.entry_bytes, entry_bytes(v));
    kvi_version_unref(v);
    return bytes;
}

uint64_t kvi_lsm_reserve_largest_table(const kvi_version *v)
{
    return extremes_of(v).table;
}
