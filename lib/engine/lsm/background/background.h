/*
 * The functions of the flush task and the compaction task, for each other and for recovery/.
 */
#ifndef KVI_LSM_BACKGROUND_H
#define KVI_LSM_BACKGROUND_H

#include "engine/lsm/engine.h"

struct kvi_lsm_request;
struct kvi_lsm_retention;

/** Writes the visible entries of the memtable to a new table of level 0. Syncs the table, but not
 *  its name. *out is NULL if no entry is left. beneath: the version with all other tables. */
int kvi_lsm_build_level0(kvi_lsm *l, kvi_memtable *m, kvi_version *beneath, kvi_version_file **out)
    KVI_NODISCARD;

void kvi_lsm_flush_run(void *lsm);
/** Flushes the oldest immutable memtable if it is ready, or completes the flush in progress. For
 *  closing: no task runs. */
int kvi_lsm_flush_oldest(kvi_lsm *l) KVI_NODISCARD;
/** Abandons the flush in progress and deletes its table. No flush task runs. */
void kvi_lsm_flush_abandon(kvi_lsm *l);
void kvi_lsm_compact_run(void *lsm);

/** Sets *out to the next compaction of v, or to no pick, and *request to the request that it is a
 *  step of, or to NULL. KV_ENOSPC, KV_ECORRUPT: writers are stalled, and no compaction can help. */
int kvi_lsm_compact_choose(kvi_lsm *l, const kvi_version *v,
                           const struct kvi_lsm_retention *retention, struct kvi_lsm_pick *out,
                           struct kvi_lsm_request **request) KVI_NODISCARD;
/** Does the compactions that a closing session must not leave to the next. begun: one was running,
 *  which the last flushes may have abandoned. No task runs. */
void kvi_lsm_compact_before_close(kvi_lsm *l, bool begun);
/** Abandons the compaction in progress and deletes its files. Nothing else runs. */
void kvi_lsm_compact_abandon(kvi_lsm *l);

/** Removes tables in which every entry is hidden, without reading them, and tombstones that no
 *  longer hide anything. Run by the compaction task between compactions. */
int kvi_lsm_ranges_reclaim(kvi_lsm *l) KVI_NODISCARD;

#endif
