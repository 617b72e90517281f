/*
 * Versions: a version is the set of tables that make up the store, level by level. It is immutable
 * and reference-counted; an edit creates the next one.
 *
 * 1. Level 0 is ordered newest first, by highest sequence, and key ranges may overlap. Deeper
 *    levels ascend by key and are disjoint: all entries of a key are in one table of a level.
 * 2. For each key, data in a lower-numbered level is newer.
 * 3. All versions that contain a file share one file object. When the last of them releases it, its
 *    table is obsolete, and on_obsolete is called.
 * 4. A version contains each file number at most once.
 * 5. `ranges` has the range tombstones that were flushed. They apply only to the version's tables,
 *    because data that is not in tables yet is newer.
 * 6. One thread at a time, the owner of the manifest lock, creates and edits versions. Any thread
 *    may read them.
 */
#ifndef KVI_MANIFEST_VERSION_H
#define KVI_MANIFEST_VERSION_H

#include <stdatomic.h>

#include "engine/manifest/manifest_format.h"
#include "engine/memtable/range_tombstones.h"
#include "engine/sstable/tag.h"
#include "system/base/buf.h"
#include "system/base/check.h"

#define KVI_VERSION_FILES_MAX        1000000u          /* limit of a store's tables */
#define KVI_VERSION_FILE_NO_MAX      (UINT64_MAX >> 8) /* limit of file numbers */
/* Limit of a table's size, so that the sum of all table sizes cannot overflow. */
#define KVI_VERSION_FILE_BYTES_MAX   (UINT64_C(1) << 42)
/* The most entries in a table. With this limit, a sum over all tables of a store cannot
 * overflow. */
#define KVI_VERSION_FILE_ENTRIES_MAX (UINT64_C(1) << 42)

#define KVI_VERSION_FILE_POINTS 64u

/* Rewriting a block without Huffman codes, so that it decodes faster, pays off after about this
 * many reads of it. */
#define KVI_VERSION_FILE_DECODINGS 10u

/** The part of a table that range tombstones hide (lsm/background/range_estimate.h). */
typedef struct kvi_version_hidden {
    uint64_t seq;        /* sequence of the newest range tombstone that this estimate includes */
    uint64_t tombstones; /* number of range tombstones in this estimate that overlap the table */
    /* One bit for each of the table's KVI_VERSION_FILE_POINTS equal parts; set if the part is
     * hidden. */
    uint64_t points;
} kvi_version_hidden;

typedef struct kvi_version_file kvi_version_file;
struct kvi_lsm_table; /* lsm/tables/tables.h */

/** Called when the last reference to f is released, on any thread. Must free f in the end, by
 *  kvi_mem_free(). */
typedef void kvi_version_obsolete_fn(kvi_version_file *f, void *user);

/** A table file, as versions refer to it. */
struct kvi_version_file {
    _Atomic uint32_t refs;
    uint64_t number, size, entries, deletes, seq_min, seq_max;
    kvi_slice smallest, largest; /* keys, in the same allocation */
    /* No range tombstone with a sequence up to this one hides an entry of the table. The field is 0
     * after a restart. Once the table is in a version, only the compaction task uses this field. */
    uint64_t cleared_seq;
    /* The part of the table that range tombstones newer than cleared_seq hide. Only the compaction
     * task uses this field. */
    kvi_version_hidden hidden;
    /* No delete in the table is older than delete_seq_min, and no other entry is newer than
     * value_seq_max. Fixed before the table is in a version. The manifest does not record these two
     * fields, so they equal seq_min and seq_max after a restart. */
    uint64_t delete_seq_min, value_seq_max;
    /* Inputs of the compaction policy (lsm/policy/policy.h). new_keys counts the entries that are
     * known to replace no older ones. read_cost_before is the session's read cost when the table
     * was made. Fixed before the table is in a version. Not recorded in the manifest: 0 after a
     * restart, except for new_keys of ingested tables. */
    uint64_t new_keys, read_cost_before;
    /* Approximate uncompressed size, used for write throttling (lsm/throttle.h). After a restart it
     * equals `size`. */
    uint64_t plain_size;
    /* When a compaction's check last found that this table needs no rewrite, expressed as the
     * store's next file number at that time; 0: never. Only the compaction task uses this field. */
    uint64_t checked;
    /* How often the table's data was split into smaller tables. The count restarts at each merge,
     * and when the store is opened (policy/table_size.h). */
    uint8_t splits;
    /* The table is known to use this session's compression; only the compaction task uses this. */
    bool has_compression;
    bool loose; /* the table is compressed less, to decode faster; only for the compaction task */
    /* True if the time stale_ms had already passed when the table was created. Only the compaction
     * task uses this field. */
    bool stale_at_once;
    /* Stored bytes of the slow-to-decode blocks that this session's readers have decompressed: see
     * kvi_sst_table_count_decoding(). */
    _Atomic uint64_t decoded;
    _Atomic(struct kvi_lsm_table *) table; /* the open table, or NULL; see lsm/tables/tables.h */
    /* The level that the table was last placed in; protected by the lock of lsm/tables/tables.h. */
    uint8_t level;
    _Atomic bool doomed; /* an installed edit has removed the table, so its file is to be deleted */
    /* if `doomed` is set: the file is kept for inspection instead of being deleted
     * (lsm/damage.h). */
    _Atomic bool kept;
    _Atomic bool incomplete; /* partly unreadable, so no compaction uses it (lsm/damage.h) */
    /* stale_ms is when enough of the table has expired to justify a rewrite, and dead_ms when all
     * of it has (sstable/expiry.h). 0: not known yet. */
    _Atomic int64_t stale_ms;
    _Atomic int64_t dead_ms;
    kvi_version_file *next_obsolete; /* the engine's list of obsolete files */
    kvi_version_obsolete_fn *on_obsolete;
    void *user;
};

typedef struct kvi_version_file_info {
    uint64_t number, size, entries, deletes, seq_min, seq_max;
    kvi_slice smallest, largest;
} kvi_version_file_info;

/** Returns NULL if info can describe a table: values within their limits, keys present and in
 *  order. Otherwise returns the reason. */
const char *kvi_version_file_info_fault(const kvi_version_file_info *info);

/** Creates a file object from valid info, which is copied with its keys. The caller gets one
 *  reference. Returns NULL if there is no memory. */
kvi_version_file *kvi_version_file_new(const kvi_mem *mem, const kvi_version_file_info *info,
                                       kvi_version_obsolete_fn *on_obsolete, void *user);
void kvi_version_file_ref(kvi_version_file *f);
void kvi_version_file_unref(kvi_version_file *f);

/** Returns the value of `decoded` at which decompression has cost readers as much as a rewrite of
 *  the table would. */
static inline uint64_t kvi_version_file_decoded_limit(const kvi_version_file *f)
{
    return KVI_VERSION_FILE_DECODINGS * f->size;
}

static inline bool kvi_version_files_overlap(const kvi_version_file *a, const kvi_version_file *b)
{
    return kvi_slice_cmp(a->smallest, b->largest) <= 0 &&
           kvi_slice_cmp(b->smallest, a->largest) <= 0;
}

typedef struct kvi_version {
    _Atomic uint32_t refs;
    const kvi_mem *mem;
    struct {
        kvi_version_file **files;
        uint32_t count;
        uint64_t bytes;
    } level[KVI_LSM_LEVELS];
    kvi_range_tombstones *ranges; /* holds a reference; NULL: no range tombstones */
    uint64_t edits;               /* number of edits that were applied in this session */
} kvi_version;

/** One change of a version. Removes come before adds, so a file moves to another level by a remove
 *  and an add of its number. The edit owns a reference to each added file until the edit is
 *  freed. */
typedef struct kvi_version_edit {
    struct kvi_version_edit_add {
        uint32_t level;
        kvi_version_file *file;
    } * adds;
    struct kvi_version_edit_remove {
        uint32_t level;
        uint64_t number;
    } * removes;
    uint32_t add_count, remove_count, add_cap, remove_cap;
    kvi_range_tombstone_edit ranges;
    const kvi_mem *mem;
    /* 0 in the fields below: unchanged. */
    uint64_t flushed_seq; /* all writes up to this sequence number are in tables */
    uint64_t min_log;     /* log segments with lower numbers are not needed */
    uint64_t next_file;   /* this file number and higher ones were never used */
    bool has_log;         /* min_log is the number of a log that exists */
} kvi_version_edit;

void kvi_version_edit_init(kvi_version_edit *e, const kvi_mem *mem);
/** Releases the edit's references to files. If the edit was not applied, that frees them. */
void kvi_version_edit_deinit(kvi_version_edit *e);
/** Takes over the reference to file, even on failure. */
int kvi_version_edit_add(kvi_version_edit *e, uint32_t level, kvi_version_file *file) KVI_NODISCARD;
int kvi_version_edit_remove(kvi_version_edit *e, uint32_t level, uint64_t number) KVI_NODISCARD;

/** Creates an empty version with one reference. */
int kvi_version_new(const kvi_mem *mem, kvi_version **out) KVI_NODISCARD;

/** Creates the version that results from applying e to base, with one reference. base and e stay
 *  unchanged, but their files get references. Returns KV_ECORRUPT if e removes a file that does not
 *  exist, or adds one that exists already or overlaps another in a level below level 0; KV_ENOSPC
 *  if there would be more than KVI_VERSION_FILES_MAX tables; and the errors of
 *  kvi_range_tombstones_change(). */
int kvi_version_apply(kvi_version *base, const kvi_version_edit *e, kvi_version **out)
    KVI_NODISCARD;
void kvi_version_ref(kvi_version *v);
void kvi_version_unref(kvi_version *v); /* NULL is allowed */

/** Returns the memory of a level's file objects, including the smallest and largest key of each. */
size_t kvi_version_description_bytes(const kvi_version *v, uint32_t level);

/** Returns the total file size of the version's tables. */
uint64_t kvi_version_bytes(const kvi_version *v);

/** Returns the index of the first of these sorted files that ends at or above key, or count. */
uint32_t kvi_version_search(kvi_version_file *const *files, uint32_t count, kvi_slice key);

static inline uint32_t kvi_version_find(const kvi_version *v, uint32_t level, kvi_slice key)
{
    KVI_ASSERT(level > 0 && level < KVI_LSM_LEVELS);
    return kvi_version_search(v->level[level].files, v->level[level].count, key);
}

/** Returns whether a file of the level may contain keys within [smallest, largest]. */
bool kvi_version_overlaps(const kvi_version *v, uint32_t level, kvi_slice smallest,
                          kvi_slice largest);

#endif
