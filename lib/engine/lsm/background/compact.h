/*
 * Compaction: merges tables of one level and the tables under them into new tables of a deeper
 * level. To remove hidden entries, it also rewrites tables within their level. One compaction at a
 * time, in steps.
 *
 * 1. Input is read in bulk, and every block is checked. The merge must return as many entries as
 *    the manifest says the input has.
 * 2. All entries of a key go to one table.
 * 3. A step ends after STEP_BYTES, so that a single worker thread can run flushes in between. If
 *    the executor asks for slices (os/executor.h), a step is one slice. Beginning the compaction,
 *    finishing each table and installing the result are then separate steps.
 * 4. Nothing takes effect before the last output is synced and the edit is in the manifest. A
 *    failed compaction leaves no trace.
 */
#ifndef KVI_LSM_COMPACT_H
#define KVI_LSM_COMPACT_H

#include "engine/lsm/files/output.h"
#include "engine/lsm/policy/requested.h"
#include "engine/lsm/policy/retention.h"
#include "engine/sstable/cursor.h"

struct kvi_lsm_compaction {
    kvi_lsm *lsm;
    kvi_version *version; /* holds a reference, which keeps the input tables */
    kvi_lsm_pick pick;
    kvi_lsm_request *request; /* the request that this compaction is a step of, or NULL */
    uint64_t written;         /* bytes of the finished outputs */
    uint32_t outputs;         /* number of finished outputs */
    kvi_cursor *input;
    kvi_lsm_retention retention;
    kvi_lsm_output output;
    kvi_version_edit edit; /* removes the input, adds the outputs so far */
    kvi_buf last_key;      /* last key of the open output */
    /* For each level: the files before this index contain only keys below all keys that are still
     * to be merged. */
    uint32_t beneath_at[KVI_LSM_LEVELS];
    /* When a table is split: bytes of the next level that the current output table overlaps. */
    uint64_t cover;
    /* Index of the first file in the next level that `cover` does not include yet. */
    uint32_t cover_at;
    uint64_t read_entries, expected_entries;
    /* Estimated number of input entries from below level 0 that overwrite no older entry. This
     * number is divided among the output tables. */
    uint64_t new_keys;
    uint64_t level0_bytes;   /* size of the input from level 0, without compression */
    uint64_t reported_bytes; /* part of level0_bytes that was reported to the write throttling */
    uint64_t reported_ns;    /* time of the last report to the write throttling */
};

/** Chooses and begins a compaction. Sets *out to NULL if there is nothing to compact now. */
int kvi_lsm_compaction_begin(kvi_lsm *l, struct kvi_lsm_compaction **out) KVI_NODISCARD;
/** Does one step of the compaction. Sets *done once its output tables are installed. */
int kvi_lsm_compaction_continue(struct kvi_lsm_compaction *c, bool *done) KVI_NODISCARD;
/** Reports to the write throttling how fast level 0 is compacted. `done` is the fraction of the
 *  input that is merged, on a scale from 0 to KVI_LSM_THROTTLE_TABLE_PARTS. The maximum means that
 *  the input tables are gone. */
void kvi_lsm_compaction_report(struct kvi_lsm_compaction *c, uint64_t done);
/** Frees c, which may be NULL, and deletes the tables that it has not installed. */
void kvi_lsm_compaction_free(struct kvi_lsm_compaction *c);

#endif
