/*
 * The sizes of a store; see the header for the contract.
 */
#include "engine/lsm/sizes.h"

#include "engine/lsm/engine.h"
#include "system/base/check.h"

#define MEMTABLE_MAX    ((size_t)512 << 20) /* the log record of one write must fit a journal */
#define MAP_STEP        (64u << 10)
#define MAP_AFTER       64u
#define SEGMENT_LEAST   ((size_t)2 << 20)
#define SEGMENT_MOST    ((size_t)8 << 20)
/* Default size of an idle log. It exceeds the bytes that writers add while the next segment is
 * prepared. */
#define LOG_REST        ((size_t)2 << 20)
/* Least memtable size of a store in memory, so that three memtables hold all writes in flight. */
#define MEMTABLE_LEAST  ((size_t)192 << 10)
#define TABLE_LEAST     ((size_t)2 << 20) /* least table size, because each table costs a sync */
/* The target number of tables in a level. Twice as many tables, plus those of the upper levels,
 * still fit the limit of open tables. */
#define LEVEL_TABLES    96u
/* Tables in level 0 that trigger a compaction. More tables cost readers more lookups, but merging
 * more at once writes fewer bytes. */
#define LEVEL0_COMPACT  8u
#define LEVEL0_OPEN     4u  /* the least level0_compact, even if few files can be open */
#define SEGMENTS_MAX    16u /* segments per memtable, at most: each is an open file */
/* Default of overwrite_percent. With it, each overwritten byte causes 4/3 bytes to be rewritten in
 * the last level, and the files take at most about 7/4 of the live data. */
#define GARBAGE_PERCENT 75u

#define ROOM_UNITS     64u
#define RESERVE_UNITS  8u
/* The manifest is rewritten when it reaches kvi_lsm_room.unit / MANIFEST_PART bytes. */
#define MANIFEST_PART  4u
#define MEMTABLE_FLOOR (UINT64_C(16) << 10)
#define TABLE_FLOOR    (UINT64_C(32) << 10)
/* The least size at which a manifest is rewritten; a smaller one fits its preallocated file. */
#define MANIFEST_FLOOR (KVI_MANIFEST_AHEAD / 2)
/* Changes of the disk size by less than 1 / CHANGE_PART are ignored, because the size is known only
 * roughly. */
#define CHANGE_PART    8u

/* --- by the budget ------------------------------------------------------------------------ */

/* The C library keeps some freed memory. To allow for that, a node's block cache leaves 1 /
 * HEAP_PART of the budget unused, but at most HEAP_MOST bytes. */
#define HEAP_PART     10u
#define HEAP_MOST     ((size_t)32 << 20)
/* In a cluster node, pinned table indexes get up to this many bytes less, and the block cache that
 * many more. */
#define PIECES_BYTES  ((size_t)768 << 10)
/* A standalone store leaves 1 / HEADROOM_PART of the budget free, at most HEADROOM_MOST. */
#define HEADROOM_PART 16u
#define HEADROOM_MOST ((size_t)1 << 20)

/** Returns the size of log segments. Preparing a segment costs syncs, whatever its size, so small
 *  segments would be full before the next is ready. Large segments slow down recovery, which
 *  rereads the segment in which the last flush ended. */
static size_t derive_segment(size_t memtable)
{
    size_t least = kvi_min_size(2 * memtable, SEGMENT_LEAST);
    size_t most = kvi_max_size(memtable / SEGMENTS_MAX, SEGMENT_MOST);

    return kvi_min_size(kvi_max_size(memtable / 2, least), most);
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
    /* No limit on table metadata: a limit makes tables larger, and those would not fit into
     * memory. */
    if (!s->description_bytes)
        s->description_bytes = UINT64_MAX;
    if (!s->level0_compact)
        s->level0_compact = 4;
    if (!s->level0_stall)
        s->level0_stall = 12;
}

/** Sizes the memtables so that their total, which bounds the unflushed writes, stays within
 *  log_limit. The limit of a single write does not depend on log_limit. */
static void limit_memtables(kvi_lsm_sizes *s, size_t memory, uint64_t log_limit)
{
    size_t usual = kvi_min_size(memory / 8, MEMTABLE_MAX);

    if (!s->write_bytes)
        s->write_bytes = usual;
    if (!s->memtable_bytes)
        s->memtable_bytes = (size_t)kvi_min_u64(usual, log_limit / (KVI_LSM_IMM_MAX + 1));
}

static void derive_shape(kvi_lsm_sizes *s, size_t memory)
{
    if (!s->memtable_bytes)
        s->memtable_bytes = kvi_min_size(memory / 8, MEMTABLE_MAX);
    if (!s->write_bytes)
        s->write_bytes = s->memtable_bytes;
    if (!s->segment_bytes)
        s->segment_bytes = derive_segment(s->memtable_bytes);
    if (!s->idle_log_bytes)
        s->idle_log_bytes = LOG_REST;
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
    /* A table builder keeps 8 bytes for each key, for the filter. This entry limit keeps that
     * memory within 1/8 of the budget. */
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

/** Limits level 0 by the number of open files: a compaction opens all tables of level 0 at once, in
 *  addition to the tables that readers have open. */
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
    derive_shape(&l->shape, o->budget->limit);
    if (o->tables_open)
        limit_level0(&l->shape, o->tables_open);
    l->room.ample = l->shape;
    l->room.followed = !l->ephemeral && !l->read_only && !o->shape.memtable_bytes &&
                       !o->shape.segment_bytes && !o->shape.table_bytes;
}

/* --- by the disk space -------------------------------------------------------------------- */

static void fit_to_unit(kvi_lsm_sizes *s, const kvi_lsm_sizes *ample, uint64_t unit)
{
    uint64_t memtable = kvi_max_u64(unit, MEMTABLE_FLOOR);
    uint64_t segment = KVI_JOURNAL_HEADER_LEN + kvi_align_up(memtable / 2, KVI_JOURNAL_HEADER_LEN);

    s->memtable_bytes = (size_t)kvi_min_u64(ample->memtable_bytes, memtable);
    s->segment_bytes = (size_t)kvi_min_u64(ample->segment_bytes, segment);
    s->idle_log_bytes = (size_t)kvi_min_u64(ample->idle_log_bytes, segment);
    s->table_bytes = kvi_min_u64(ample->table_bytes, kvi_max_u64(unit, TABLE_FLOOR));
    s->reserve_bytes = kvi_min_u64(ample->reserve_bytes, RESERVE_UNITS * unit);
    s->manifest_bytes =
        kvi_min_u64(ample->manifest_bytes, kvi_max_u64(unit / MANIFEST_PART, MANIFEST_FLOOR));
}

uint64_t kvi_lsm_sizes_ample_room(const kvi_lsm *l)
{
    const kvi_lsm_sizes *ample = &l->room.ample;

    return ROOM_UNITS *
           kvi_max_u64(ample->reserve_bytes / RESERVE_UNITS,
                       kvi_max_u64(ample->table_bytes, 2 * (uint64_t)ample->idle_log_bytes));
}

void kvi_lsm_sizes_fit(kvi_lsm *l, uint64_t room)
{
    kvi_lsm_room *r = &l->room;
    uint64_t unit = kvi_max_u64(room / ROOM_UNITS, 1), table_before;

    KVI_ASSERT(r->followed);
    kvi_os_mutex_lock(&l->write_lock);
    table_before = l->shape.table_bytes;
    if (unit < r->unit - r->unit / CHANGE_PART || unit > r->unit + r->unit / CHANGE_PART) {
        r->unit = unit;
        fit_to_unit(&l->shape, &r->ample, unit);
        kvi_memtable_limit(l->active, l->shape.memtable_bytes);
        atomic_store(&r->tight, l->shape.reserve_bytes < r->ample.reserve_bytes ||
                                    l->shape.table_bytes < r->ample.table_bytes ||
                                    l->shape.idle_log_bytes < r->ample.idle_log_bytes);
        if (l->shape.table_bytes < table_before)
            atomic_store(&r->split_below, atomic_load(&l->next_file));
    }
    kvi_os_mutex_unlock(&l->write_lock);
}

static bool is_large(const kvi_lsm *l, const kvi_version_file *table)
{
    return table->size > 2 * l->shape.table_bytes && table->entries > 1;
}

void kvi_lsm_sizes_note_flush(kvi_lsm *l, const kvi_version_file *table)
{
    kvi_os_mutex_lock(&l->write_lock);
    if (atomic_load(&l->room.tight) && is_large(l, table))
        atomic_store(&l->room.split_below, atomic_load(&l->next_file));
    kvi_os_mutex_unlock(&l->write_lock);
}

bool kvi_lsm_sizes_is_oversized(const kvi_lsm *l, const kvi_version_file *table)
{
    return table->number < atomic_load(&l->room.split_below) && is_large(l, table);
}

/** Limits the block cache, so that a part of the budget stays free. A standalone store keeps only
 *  some headroom free, besides the memory of zstd's contexts. A cluster node keeps more free, for
 *  two reasons. First, other nodes may write at any time, which needs a second memtable, and
 *  evicting scattered blocks would free no whole pages for it. Second, the C library retains much
 *  of the memory that the node's many requests have freed. */
void kvi_lsm_sizes_limit_cache(kvi_lsm *l)
{
    if (l->ephemeral || l->read_only)
        return;
    kvi_sst_codec_charge(l->codec, l->budget);
    if (!l->traits.needs_free_memory) {
        l->budget->headroom = kvi_min_size(l->budget->limit / HEADROOM_PART, HEADROOM_MOST);
        kvi_sst_cache_leave(l->cache, 0, l->budget->headroom);
        return;
    }
    kvi_sst_cache_leave(l->cache, 2 * l->shape.memtable_bytes,
                        kvi_min_size(l->budget->limit / HEAP_PART, HEAP_MOST));
    /* Pins fewer indexes, because a small node would otherwise have no memory left for its block
     * cache. Each lookup in a table without a pinned index would then have to read a piece of the
     * table's index or filter. */
    if (!l->shape.whole_bytes)
        l->tables.whole_max -= kvi_min_size(l->tables.whole_max / 2, PIECES_BYTES);
}
