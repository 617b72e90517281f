/*
 * Deleted runs: ranges of keys that an iterator has found deleted, so that later iterators skip
 * them with one seek. Otherwise the reader of a queue would pass all tombstones before the first
 * item, each time, until a compaction removes them.
 *
 * 1. No key of a run is visible at the run's sequence or at a later one. A put into a run shortens
 *    it when the put is reserved, which is before any reader can see it.
 * 2. An iterator knows only its own sequence. So it extends a run only as far as no newer put has
 *    come. For that, a run notes the lowest key that was put after its last extension.
 * 3. Runs are only in memory, and may be forgotten at any time. The least recently used one gives
 *    way to a new one. Until there is one, they cost each write one load.
 *
 * `write_lock` guards the runs. Iterators take it only after several deleted keys in a row. They
 * never wait for it: while a writer has it, they go on without the runs.
 */
#ifndef KVI_LSM_DELETED_RUNS_H
#define KVI_LSM_DELETED_RUNS_H

#include "lsm/lsm.h"

#define KVI_LSM_RUNS_MAX    64u
#define KVI_LSM_RUN_KEY_MAX 127u /* no run begins at a longer key */

/** A key, or the beginning of a longer one. */
typedef struct kvi_lsm_run_key {
    uint8_t len;
    uint8_t bytes[KVI_LSM_RUN_KEY_MAX];
} kvi_lsm_run_key;

static inline kvi_slice kvi_lsm_run_key_slice(const kvi_lsm_run_key *k)
{
    return kvi_slice_of(k->bytes, k->len);
}

/** Sets k to key, or to its beginning, which is lower. */
void kvi_lsm_run_key_set(kvi_lsm_run_key *k, kvi_slice key);

/** Returns whether a reader at seq may skip from key to *end, which is higher. */
bool kvi_lsm_deleted_runs_find(kvi_lsm *l, kvi_slice key, uint64_t seq, kvi_lsm_run_key *end);

/** Tells that no key in [from, to) is visible at seq, whatever the time. Extends the runs there.
 *  create: creates one if none includes from. Without memory it does nothing. */
void kvi_lsm_deleted_runs_report(kvi_lsm *l, const kvi_lsm_run_key *from, kvi_slice to,
                                 uint64_t seq, bool create);

/** Shortens the runs that the ops of w put into. Called when w is reserved. Requires
 *  `write_lock`. */
void kvi_lsm_deleted_runs_note(kvi_lsm *l, const kvi_lsm_write *w);

/** Enclose a change that makes keys visible without a write (ingest.h). All runs are forgotten, and
 *  no iterator that may have missed those keys reports another. The caller holds no lock. */
void kvi_lsm_deleted_runs_suspend(kvi_lsm *l);
void kvi_lsm_deleted_runs_resume(kvi_lsm *l);

void kvi_lsm_deleted_runs_free(kvi_lsm *l);

#endif
