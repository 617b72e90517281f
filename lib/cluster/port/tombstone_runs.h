/*
 * A tombstone run is a range of physical keys that are all deleted or expired. A survey, which is a
 * replica's scan for keys with a value (replica/answers/survey.h), caches the runs that it finds,
 * so that later surveys skip each run with one seek. Without the cache, the reader of a queue would
 * visit all tombstones before the queue's head on every read, until they are collected. The
 * engine's own runs (lsm/iter/deleted_runs.h) cannot serve here, because to the engine a tombstone
 * is a value.
 *
 * 1. A run describes only this node's store, and never changes the result of a scan. So a replica
 *    that has missed a delete still reports its value, and the get that follows finds the
 *    tombstones of the others.
 * 2. A write changes the runs when it is requested, which is before any scan can see it. A put
 *    divides the run that contains its key. A run that records the sum of its keys' hashes is
 *    dropped if any of its keys changes.
 * 3. A *reader* belongs to one scan, whose snapshot is taken when the reader begins. The reader
 *    holds references to the runs that are cached at that moment. These runs are immutable.
 * 4. When a reader ends, the runs that it has found replace the cached runs that they overlap. The
 *    reader's snapshot may lack concurrent writes. So the reader caches no run between the lowest
 *    and the highest key of those writes.
 * 5. Runs are only in memory, and may be forgotten at any time. Beyond their limit of memory,
 *    random ones are evicted. While there is no run and no reader, the cache costs each write only
 *    two memory loads.
 *
 * Runs on the node's owner thread, except for the functions that a scan's `visit` calls.
 */
#ifndef KVI_PORT_TOMBSTONE_RUNS_H
#define KVI_PORT_TOMBSTONE_RUNS_H

#include "cluster/port/effects.h"
#include "system/base/budget.h"
#include "system/base/buf.h"
#include "system/base/list.h"
#include "system/base/rng.h"

#define KVI_RUNS_BUDGET_DIVISOR 64u /* the cached runs take at most 1/64 of the memory budget */
#define KVI_RUN_READER_MAX      64u /* most runs that one scan skips, and most that it finds */
#define KVI_RUN_KEYS_MIN        16u /* a shorter sequence of deleted keys is not cached */

/** What is known of a range of keys that are all deleted or expired. */
typedef struct kvi_run_facts {
    int64_t expired_ms; /* no key of the range has a value from this time on */
    bool summed;        /* `work` and `sum` are exact for the keys that are stored now */
    uint64_t work, sum; /* the cost of reading the keys, and the sum of their hashes */
} kvi_run_facts;

typedef struct kvi_run {
    /* from <= key < to; the bounds fit the deleted keys exactly, until a put divides the run. */
    kvi_slice from, to;
    kvi_run_facts facts;
    /* The remaining fields are private. */
    uint32_t refs;
    uint32_t splits; /* how many more times a put into its range may split the run */
    uint8_t bytes[];
} kvi_run;

typedef struct kvi_runs {
    const kvi_mem *mem;
    kvi_buf sorted; /* pointers to the runs, which are disjoint, in key order */
    kvi_budget *budget;
    size_t bytes;     /* the memory of the runs, which is charged to the budget */
    kvi_list readers; /* the scans in progress that may add the runs they find */
    uint32_t reader_count;
    kvi_rng rng;
} kvi_runs;

/** The view that one scan has of the cached runs of tombstones, and the new runs that it finds. All
 *  fields are private. Before kvi_run_reader_begin(), a reader neither uses nor adds runs. */
typedef struct kvi_run_reader {
    kvi_runs *runs; /* NULL before kvi_run_reader_begin() */
    kvi_list link;
    bool reverse;
    bool keeps; /* the reader may add tombstone runs to the cache, and is in kvi_runs.readers */
    /* The scan's range, extended by the runs of deleted keys that reach beyond it. */
    kvi_slice from, to;
    /* Key range of the writes that the scan's snapshot may lack; empty: none. */
    kvi_buf lowest, highest;
    /* Pointers to the cached runs of deleted keys that the scan may skip, in scan order. */
    kvi_buf known;
    size_t next; /* index in `known` of the first run of tombstones that the scan has not passed */
    kvi_buf found; /* pointers to the new runs that the scan has found */
    size_t found_bytes;
    /* The range of the deleted keys that the scan has passed since the last
     * kvi_run_reader_interrupt(). */
    kvi_buf passed_from, passed_to;
    kvi_run_facts passed;
    uint32_t keys, skips;
} kvi_run_reader;

/** Initializes an empty cache of tombstone runs. mem must be usable on any thread. */
void kvi_runs_init(kvi_runs *t, const kvi_mem *mem, kvi_budget *budget);
/** Frees the cached runs of tombstones. All readers must have ended. */
void kvi_runs_deinit(kvi_runs *t);

/** Returns true if there is a cached run of deleted keys or a scan that looks for runs. Writes must
 *  then be reported to t. */
static inline bool kvi_runs_are_used(const kvi_runs *t)
{
    return t->sorted.len > 0 || t->reader_count > 0;
}

/** Reports a put or a delete of a key, before any scan can see it. A put splits the cached run of
 *  tombstones that contains the key. If that run has a checksum of its keys, any change drops the
 *  run. */
void kvi_runs_note_key(kvi_runs *t, kvi_slice key, bool removes);
/** Reports a change of the keys in [from, to), and drops the cached runs of tombstones that overlap
 *  this range. */
void kvi_runs_note_range(kvi_runs *t, kvi_slice from, kvi_slice to);
void kvi_runs_note_write(kvi_runs *t, const kvi_store_write *w);

void kvi_run_reader_init(kvi_run_reader *r, const kvi_mem *mem);
/** Begins a scan of from <= key < to. The bounds are borrowed until kvi_run_reader_end(). After
 *  this call, the caller must report again all earlier writes that the scan's snapshot may lack. If
 *  `keeps` is false, the reader uses the cached runs of deleted keys, but adds none. */
void kvi_run_reader_begin(kvi_run_reader *r, kvi_runs *t, kvi_slice from, kvi_slice to,
                          bool reverse, bool keeps);
/** Returns true if the reader may have found a new run of tombstones, which kvi_run_reader_end()
 *  would cache. */
static inline bool kvi_run_reader_has_found(const kvi_run_reader *r)
{
    return r->found.len > 0 || r->keys + r->skips > 1;
}
/** Caches the runs that the reader has found, except where a concurrent write may have changed
 *  them. Frees the reader's memory. */
void kvi_run_reader_end(kvi_run_reader *r);

/* --- for `visit`, in the order of the scan ---------------------------------------------------- */

/** Returns the cached run of tombstones that includes a key, or NULL. It is valid until the reader
 *  ends. */
const kvi_run *kvi_run_reader_find(kvi_run_reader *r, kvi_slice key);
/** Records that the scan skips a cached run of deleted keys. That run joins the run that the scan
 *  is collecting. */
void kvi_run_reader_skip(kvi_run_reader *r, const kvi_run *run, bool summed);
/** Records that the scan has passed a deleted or expired key, which extends the current run of such
 *  keys. */
void kvi_run_reader_pass(kvi_run_reader *r, kvi_slice key, kvi_run_facts facts);
/** Records that the scan has met a key that it cannot skip, which ends the current run of
 *  tombstones. */
void kvi_run_reader_interrupt(kvi_run_reader *r);

#endif
