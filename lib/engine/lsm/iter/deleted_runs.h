/*
 * Deleted runs: ranges of keys that an iterator has found deleted or expired, so that later
 * iterators skip them with one seek, in either direction. Otherwise the reader of a queue or stack
 * would pass all tombstones before the first item, each time, until a compaction removes them.
 *
 * 1. Each run has a sequence and a time. A reader whose sequence and time are both at least the
 *    run's sees no key of the run. A put into a run shortens the run when the put is reserved,
 *    which is before any reader can see the put.
 * 2. An iterator knows only its own sequence. So it may extend a run only up to the first key that
 *    a newer put has written. For that, a run notes the lowest key that was put after its last
 *    extension.
 * 3. A run grows upwards. To grow downwards, another one is created below it, and they join.
 * 4. Runs are only in memory, and may be forgotten at any time. Their memory is limited to a part
 *    of the budget, or to the space of one run if that is more. Beyond the limit, random runs are
 *    evicted. Until the first run exists, each write pays only one memory load.
 * 5. A put into a run splits it: the part above the put's key becomes another run. So an item that
 *    is put at the front of a queue does not make the reader pass the other items' tombstones
 *    again. Each time that an iterator reports deleted keys, only a few more splits are allowed. So
 *    writes that fill a deleted range again cause few splits.
 *
 * `write_lock` protects the runs. Iterators take it only after several deleted keys in a row.
 * Iterators never wait for the lock: while a writer holds it, they go on without the runs.
 */
#ifndef KVI_LSM_DELETED_RUNS_H
#define KVI_LSM_DELETED_RUNS_H

#include "engine/lsm/lsm.h"

/** An iterator that looks up or reports runs of deleted keys. */
typedef struct kvi_lsm_run_reader {
    uint64_t seq;
    int64_t now_ms;
    /* Latest expiry among the expired keys that the iterator has passed; 0: none. */
    int64_t expired_ms;
} kvi_lsm_run_reader;

/** Returns whether *key lies in a known run of deleted keys that the reader may skip. If so,
 *  replaces *key by the end of the run, or by its first key if `down` is set, and raises
 *  reader->expired_ms. */
bool kvi_lsm_deleted_runs_find(kvi_lsm *l, kvi_lsm_run_reader *reader, bool down, kvi_buf *key);

/** Records that the reader sees no key in the range `keys`, which must have both bounds, and
 *  extends the runs of deleted keys there. If `create` is set and no run includes keys.from,
 *  creates one. Does nothing if memory is lacking. */
void kvi_lsm_deleted_runs_report(kvi_lsm *l, const kvi_lsm_run_reader *reader, kvi_lsm_bounds keys,
                                 bool create);

/** Shortens the runs of deleted keys into which w puts a key. Called when write w gets its sequence
 *  numbers. Requires `write_lock`. */
void kvi_lsm_deleted_runs_note(kvi_lsm *l, const kvi_lsm_write *w);

/** Call these before and after a change that makes keys visible without a write (ingest.h). They
 *  forget all known runs of deleted keys, and ignore later reports of iterators that may have
 *  missed those keys. The caller holds no lock. */
void kvi_lsm_deleted_runs_suspend(kvi_lsm *l);
void kvi_lsm_deleted_runs_resume(kvi_lsm *l);

void kvi_lsm_deleted_runs_free(kvi_lsm *l);

#endif
