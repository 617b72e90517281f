/*
 * Tombstone runs: ranges of physical keys in which a survey (replica/answers/survey.h) has found no
 * value, so that later surveys skip them with one seek. Otherwise the reader of a queue would visit
 * all tombstones before its head, each time, until they are collected. The engine's own runs
 * (lsm/iter/deleted_runs.h) cannot serve here, because to the engine a tombstone is a value.
 *
 * 1. A run describes only this node's store, and changes no answer. So a replica that has missed a
 *    delete still reports its value, and the get that follows finds the tombstones of the others.
 * 2. A write changes the runs when it is requested, which is before any scan can see it. A put
 *    divides its run. A run with a sum is forgotten at any change of its keys.
 * 3. A *reader* belongs to one scan, whose snapshot is taken when the reader begins. It has
 *    references to the runs of that moment, which never change.
 * 4. The runs that a reader has found replace those that they overlap, when it ends. But it keeps
 *    none between the lowest and the highest key of the writes that its snapshot may lack.
 * 5. Runs are only in memory, and may be forgotten at any time. Beyond their limit of memory,
 *    random ones are evicted. Without a run or a reader, they cost a write two loads.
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

#define KVI_RUNS_BUDGET_DIVISOR 64u /* all runs take at most this part of the memory budget */
#define KVI_RUN_READER_MAX      64u /* most runs that one reader uses, and most that it finds */
#define KVI_RUN_KEYS_MIN        16u /* fewer keys in a row are not worth a run */

/** What is known of some keys without a value. */
typedef struct kvi_run_facts {
    int64_t expired_ms; /* they have no value from this time on */
    bool summed;        /* `work` and `sum` are those of exactly the keys that are stored */
    uint64_t work, sum; /* as the survey counts them; they add up */
} kvi_run_facts;

typedef struct kvi_run {
    kvi_slice from, to; /* its first key, and the key just above its last, until it is divided */
    kvi_run_facts facts;
    /* private */
    uint32_t refs;
    uint32_t splits; /* how often puts may still divide it */
    uint8_t bytes[];
} kvi_run;

typedef struct kvi_runs {
    const kvi_mem *mem;
    kvi_buf sorted; /* pointers to the runs, which are disjoint, in key order */
    kvi_budget *budget;
    size_t bytes;     /* their memory, which is charged to the budget */
    kvi_list readers; /* those that may keep what they find */
    uint32_t reader_count;
    kvi_rng rng;
} kvi_runs;

/** All fields are private. A reader that was only initialized knows and keeps no runs. */
typedef struct kvi_run_reader {
    kvi_runs *runs; /* NULL unless it has begun */
    kvi_list link;
    bool reverse;
    bool keeps;              /* it is in kvi_runs.readers */
    kvi_slice from, to;      /* its range, with the runs that reach beyond it */
    kvi_buf lowest, highest; /* the range of the writes (4); empty: there was none */
    kvi_buf known;           /* pointers to the runs that it may use, in the order of its scan */
    size_t next;             /* the index of the first one that the scan has not passed */
    kvi_buf found;           /* pointers to its own runs */
    size_t found_bytes;
    /* The keys that it has passed since the last kvi_run_reader_interrupt(): */
    kvi_buf passed_from, passed_to;
    kvi_run_facts passed;
    uint32_t keys, skips;
} kvi_run_reader;

/** mem must be usable on any thread. */
void kvi_runs_init(kvi_runs *t, const kvi_mem *mem, kvi_budget *budget);
/** Frees the runs. All readers must have ended. */
void kvi_runs_deinit(kvi_runs *t);

/** Returns false if no write needs to be noted. */
static inline bool kvi_runs_are_used(const kvi_runs *t)
{
    return t->sorted.len > 0 || t->reader_count > 0;
}

/** Notes a put or a delete of a key (2). */
void kvi_runs_note_key(kvi_runs *t, kvi_slice key, bool removes);
/** Notes any change of the keys from `from` up to, but not including, `to`. */
void kvi_runs_note_range(kvi_runs *t, kvi_slice from, kvi_slice to);
void kvi_runs_note_write(kvi_runs *t, const kvi_store_write *w);

void kvi_run_reader_init(kvi_run_reader *r, const kvi_mem *mem);
/** Begins to read from <= key < to; the bounds are borrowed until the end. The caller notes again
 *  all earlier writes that the snapshot may lack. With `keeps` false, the reader only uses runs. */
void kvi_run_reader_begin(kvi_run_reader *r, kvi_runs *t, kvi_slice from, kvi_slice to,
                          bool reverse, bool keeps);
/** Returns false if the reader would keep no run if it ended now. */
static inline bool kvi_run_reader_has_found(const kvi_run_reader *r)
{
    return r->found.len > 0 || r->keys + r->skips > 1;
}
/** Keeps the runs that the reader has found (4), and frees its memory. */
void kvi_run_reader_end(kvi_run_reader *r);

/* --- for `visit`, in the order of the scan ---------------------------------------------------- */

/** Returns the run that includes a key, or NULL. It is valid until the reader ends. */
const kvi_run *kvi_run_reader_find(kvi_run_reader *r, kvi_slice key);
/** Tells that the scan skips a run. */
void kvi_run_reader_skip(kvi_run_reader *r, const kvi_run *run, bool summed);
/** Tells that a key has no value. */
void kvi_run_reader_pass(kvi_run_reader *r, kvi_slice key, kvi_run_facts facts);
/** Tells that the scan has met any other key, which ends the current run. */
void kvi_run_reader_interrupt(kvi_run_reader *r);

#endif
