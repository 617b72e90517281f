/*
 * The sizes of a store; see the header for the contract.
 */
#include "engine/lsm/sizes.h"

#include "engine/lsm/engine.h"
#include "system/base/check.h"

#define MEMTABLE_MAX    ((size_t)512 << 20) /* a record of one write must fit a journal */
#define MAP_STEP        (64u << 10)
#define MAP_AFTER       64u
#define SEGMENT_LEAST   ((size_t)2 << 20)
#define SEGMENT_MOST    ((size_t)8 << 20)
#define SEGMENT_PART    16u               /* a segment takes at most this part of kv_options.disk */
#define LOG_REST        ((size_t)2 << 20) /* more than is written while a segment is prepared */
/* In memory: three memtables hold all writes in flight. */
#define MEMTABLE_LEAST  ((size_t)192 << 10)
#define TABLE_LEAST     ((size_t)2 << 20) /* each table costs a sync */
/* With twice as many, and those of the upper levels, all tables can still be open. */
#define LEVEL_TABLES    96u
/* Tables that fill level 0. Each costs readers a lookup, and a wider merge writes fewer bytes. */
#define LEVEL0_COMPACT  8u
#define LEVEL0_OPEN     4u  /* limit of LEVEL0_COMPACT if few files can be open */
#define SEGMENTS_MAX    16u /* segments per memtable, at most: each is an open file */
/* With this value, an overwritten byte costs 4/3 bytes in the last level, and files have about 7/4
 * of the live data at most. */
#define GARBAGE_PERCENT 75u

/** Returns the segment size. To prepare a segment costs syncs, whatever its size, so small ones are
 *  full before the next is ready. After a crash, the segment in which the last flush ended is read
 *  again, which is slow if segments are large. */
static size_t derive_segment(size_t memtable)
{
    size_t least = kvi_min_size(2 * memtable, SEGMENT_LEAST);
    size_t most = kvi_max_size(memtable / SEGMENTS_MAX, SEGMENT_MOST);

    return kvi_min_size(kvi_max_size(memtable / 2, least), most);
}

/** Returns the size of a segment within the limit of the store's files. An empty store keeps up to
 *  four segments and reserves a fifth, which no delete frees. */
static size_t within_disk(size_t segment, uint64_t disk)
{
    uint64_t pages = disk / SEGMENT_PART / KVI_JOURNAL_HEADER_LEN;

    return (size_t)kvi_min_u64(segment, pages * KVI_JOURNAL_HEADER_LEN);
}

/** Sets the sizes of a store in memory. There, the input and the output of a compaction share the
 *  budget with all data. So compactions are small: they take a few small tables. */
static void derive_shape_in_memory(kvi_lsm_sizes *s, size_t memory)
{
    if (!s->write_bytes)
        s->write_bytes = kvi_min_size(memory / 8, MEMTABLE_MAX);
    if (!s->memtable_bytes)
        s->memtable_bytes = kvi_max_size(s->write_bytes / 4, MEMTABLE_LEAST);
    if (!s->table_bytes)
        s->table_bytes = s->memtable_bytes / 2;
    if (!s->merge_tables)
        s->merge_tables = 4;
    if (!s->description_bytes) /* they count as data, and larger tables would not fit */
        s->description_bytes = UINT64_MAX;
    if (!s->level0_compact)
        s->level0_compact = 4;
    if (!s->level0_stall)
        s->level0_stall = 12;
}

/** Limits the writes that are only in the log: they are those in the memtables. The largest write
 *  does not depend on that limit. */
static void limit_memtables(kvi_lsm_sizes *s, size_t memory, uint64_t log_limit)
{
    size_t usual = kvi_min_size(memory / 8, MEMTABLE_MAX);

    if (!s->write_bytes)
        s->write_bytes = usual;
    if (!s->memtable_bytes)
        s->memtable_bytes = (size_t)kvi_min_u64(usual, log_limit / (KVI_LSM_IMM_MAX + 1));
}

static void derive_shape(kvi_lsm_sizes *s, size_t memory, uint64_t disk)
{
    if (!s->memtable_bytes)
        s->memtable_bytes = kvi_min_size(memory / 8, MEMTABLE_MAX);
    if (!s->write_bytes)
        s->write_bytes = s->memtable_bytes;
    if (!s->segment_bytes)
        s->segment_bytes = within_disk(derive_segment(s->memtable_bytes), disk);
    if (!s->idle_log_bytes)
        s->idle_log_bytes = within_disk(LOG_REST, disk);
    if (!s->map_step_bytes)
        s->map_step_bytes = MAP_STEP;
    if (!s->map_after)
        s->map_after = MAP_AFTER;
    if (!s->block_bytes)
        s->block_bytes = 4096;
    if (!s->table_bytes)
        s->table_bytes = kvi_max_size(s->memtable_bytes, TABLE_LEAST);
    if (!s->level_tables)
        s->level_tables = LEVEL_TABLES;
    /* A builder keeps 8 bytes for each key, for the filter. They take 1/8 of the budget at most. */
    if (!s->table_entries)
        s->table_entries = memory / 64;
    if (!s->description_bytes)
        s->description_bytes = memory / 8;
    if (!s->merge_tables)
        s->merge_tables = 10;
    if (!s->reserve_bytes)
        s->reserve_bytes = 2 * (uint64_t)memory;
    if (!s->level0_compact)
        s->level0_compact = LEVEL0_COMPACT;
    if (!s->overwrite_percent)
        s->overwrite_percent = GARBAGE_PERCENT;
    if (!s->level0_stall)
        s->level0_stall = 48;
    if (!s->secret_encryptions)
        s->secret_encryptions = KVI_LSM_SECRET_ENCRYPTIONS;
    if (!s->manifest_bytes)
        s->manifest_bytes = KVI_MANIFEST_ROLL;
    if (!s->ranges_memtable)
        s->ranges_memtable = KVI_LSM_RANGES_MEMTABLE;
    if (!s->ranges_urgent)
        s->ranges_urgent = KVI_LSM_RANGES_URGENT;
    if (!s->ranges_stall)
        s->ranges_stall = KVI_LSM_RANGES_STALL;
    KVI_ASSERT(s->level0_stall >= s->level0_compact && s->merge_tables > 1);
}

/** Limits level 0 by the number of open files: a compaction opens all of its tables at once, in
 *  addition to those of readers. */
static void limit_level0(kvi_lsm_sizes *s, uint32_t tables_open)
{
    uint32_t least = s->level0_compact < LEVEL0_OPEN ? s->level0_compact : LEVEL0_OPEN;

    s->level0_stall = (uint32_t)kvi_max_u64(least, kvi_min_u64(s->level0_stall, tables_open / 2));
    if (s->level0_compact > s->level0_stall)
        s->level0_compact = s->level0_stall;
}

void kvi_lsm_sizes_init(kvi_lsm *l, const kvi_lsm_options *o)
{
    if (l->ephemeral)
        derive_shape_in_memory(&l->shape, o->budget->limit);
    if (o->log && o->log_limit)
        limit_memtables(&l->shape, o->budget->limit, o->log_limit);
    derive_shape(&l->shape, o->budget->limit, l->disk_space.limit);
    if (o->tables_open)
        limit_level0(&l->shape, o->tables_open);
}
