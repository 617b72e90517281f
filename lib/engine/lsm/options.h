/*
 * The options with which the storage engine (lsm.h) is opened, among them its sizes and the rules
 * that a cluster node needs of it.
 */
#ifndef KVI_LSM_OPTIONS_H
#define KVI_LSM_OPTIONS_H

#include "engine/crypt/crypt.h"
#include "engine/manifest/manifest_format.h"
#include "system/base/budget.h"
#include "system/os/env.h"

/** Sizes. 0 selects a default that is derived from the memory budget. Tests use tiny sizes. The
 *  atomic ones change with the disk space (sizes.h). */
typedef struct kvi_lsm_sizes {
    _Atomic size_t memtable_bytes; /* default: 1/8 of the budget, 1/32 for a store in memory */
    size_t write_bytes; /* limit of one write's keys and values; default: 1/8 of the budget */
    _Atomic size_t segment_bytes;  /* size to which log segments grow */
    _Atomic size_t idle_log_bytes; /* size of the log while all writes are in tables */
    /* For a mapped log (log_map.c): the bytes that are faulted in at once, and the number of
     * unsynced operations after which writers switch to the mapping. */
    uint32_t map_step_bytes, map_after;
    /* A get searches blocks directly in the mapped file, as it does when the block cache is
     * full. */
    bool map_in_place;
    uint32_t block_bytes;
    /* Size at which a compaction starts another table. The size is higher in a large store
     * (table_size.h). */
    _Atomic uint64_t table_bytes;
    /* The table size grows so that a level has about this many tables (table_size.h). */
    uint32_t level_tables;
    /* Once a table exceeds table_bytes, it is finished when it has this many entries. */
    uint64_t table_entries;
    uint64_t description_bytes; /* tables grow so that their metadata in memory fits in this */
    uint32_t merge_tables;      /* a merge of more than this many tables may be divided (pick.h) */
    /* Usual limit of the reserved disk space (disk_space.h); default: twice the memory budget. */
    _Atomic uint64_t reserve_bytes;
    uint32_t level0_compact; /* number of tables in level 0 that triggers a compaction */
    uint32_t level0_stall;   /* number of tables in level 0 that stalls writers */
    /* Size at which the manifest is rewritten if edits make up most of it. */
    _Atomic uint64_t manifest_bytes;
    /* Number of encryptions after which the encryption secret is replaced (renewal.h). */
    uint64_t secret_encryptions;
    /* A merge into the last level is worthwhile once overwritten bytes reach this percentage of the
     * live bytes. */
    uint32_t overwrite_percent;
    /* Memory limit for open tables that keep their whole index and filter in memory (tables.h). */
    size_t whole_bytes;
    /* Limits on the number of range tombstones: see KVI_LSM_RANGES_* in engine.h. */
    uint32_t ranges_memtable, ranges_urgent, ranges_stall;
} kvi_lsm_sizes;

/** How the layer above uses the engine. In a standalone store, all fields are 0. */
typedef struct kvi_lsm_traits {
    /* If set, the layer above fetches lost data again from other replicas. So a block that the disk
     * keeps failing to read counts as lost (damage.h). */
    bool repairs_losses;
    /* If true, each checkpoint and each salvaged store gets a random number that marks it as a copy
     * of a store (kvi_lsm_copy()). */
    bool marks_copies;
    /* A keyspace besides KVI_KEYSPACE_OWN whose records are stored twice, in case one is damaged
     * (keyspace.h); 0: none. */
    uint8_t copied_keyspace;
    /* The caller deletes by putting small values, so puts may free disk space. */
    bool deletes_by_puts;
    /* The caller reads each key before it writes it. The engine then makes compressed blocks
     * smaller, and gives the cost of gets less weight when it decides whether to compact. */
    bool reads_before_puts;
    /* The caller refuses puts itself while disk space is low, so the engine never learns that a put
     * was refused. */
    bool refuses_puts;
    /* The caller limits the memory of large writes itself. */
    bool limits_writes;
    /* Writes and requests need memory at any time, so the block cache leaves more of the memory
     * budget free. */
    bool needs_free_memory;
} kvi_lsm_traits;

/** The advice at the end of the error text when opening a store finds a missing or damaged file. */
#define KVI_LSM_DAMAGE_REMEDY \
    "put the right file back, or open the store with KV_SALVAGE to recover what can still be read"

typedef struct kvi_lsm_options {
    const kvi_os_env *env; /* borrowed, outlives the engine */
    kvi_budget *budget;    /* borrowed, outlives the engine */
    const char *path;
    bool may_create, must_create;
    bool log;       /* false: KV_MEMORY, writes become durable with the next flush or close */
    bool ephemeral; /* the store is in memory, and its files go away at the close */
    /* The engine changes nothing in the directory, which other processes may read too. Cannot be
     * combined with may_create or log. Writes are allowed but stay in a small memtable: they are
     * for the records of the layer above, not for data. */
    bool read_only;
    bool frozen;    /* with read_only: a writer may have the store open (recovery/freeze.h) */
    bool salvage;   /* open what is left if files are missing or damaged: lsm/salvage.h */
    bool map_files; /* KV_MAP_FILES */
    uint8_t layout; /* the layout that the store must have, or KV_LAYOUT_DEFAULT */
    /* 1: KV_TABLE_FORMAT_1; 2: KV_UPGRADE_TABLES; 0: neither. */
    uint8_t table_format;
    /* The traits that apply if the store turns out to have the layout KV_PLACED. If this is NULL,
     * such a store is refused. Borrowed, outlives the engine. */
    const kvi_lsm_traits *placed;
    int compression; /* zstd level, KV_COMPRESS_FAST or KV_COMPRESS_NONE */
    uint64_t disk;   /* limit of the files' size in bytes; 0: none (lsm/disk_space.h) */
    /* Limit of flushes and compactions in bytes per second; 0: none (lsm/rate_limit.h). */
    uint64_t write_rate;
    uint64_t log_limit;        /* limit of the unflushed writes in bytes; 0: none */
    uint64_t compact_after_ns; /* delay of the first compaction, unless a flush requests one */
    /* If not 0, a store with the layout KV_PLACED starts with its clock stopped at this time
     * (kvi_lsm_give_time()). With the value 1, nothing expires until the node knows which clock
     * decides on expiry. */
    int64_t placed_given_ms;
    /* Tables to keep open beyond those in use; 0: KVI_LSM_TABLES_OPEN. */
    uint32_t tables_open;
    kvi_crypt_keys keys; /* borrowed during kvi_lsm_open() */
    kvi_lsm_sizes shape;
} kvi_lsm_options;

#endif
