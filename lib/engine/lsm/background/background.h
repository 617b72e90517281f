/*
 * The functions of the flush task and the compaction task, for each other and for recovery/.
 */
#ifndef KVI_LSM_BACKGROUND_H
#define KVI_LSM_BACKGROUND_H

#include "engine/lsm/engine.h"

struct kvi_lsm_request;
struct kvi_lsm_retention;

/** Writes the visible entries of the memtable to a new table of level 0. Syncs the table, but not
 *  its directory entry. *out is NULL if no entry is left. `beneath` is the version with all other
 *  tables. */
int kvi_lsm_build_level0(kvi_lsm *l, kvi_memtable *m, kvi_version *beneath, kvi_version_file **out)
    KVI_NODISCARD;

void kvi_lsm_flush_run(void *lsm);
/** Flushes the oldest immutable memtable if it is ready, or completes the flush in progress. Used
 *  while the store closes, when no background task runs. */
int kvi_lsm_flush_oldest(kvi_lsm *l) KVI_NODISCARD;
/** Abandons the flush in progress and deletes its table. The flush task must not be running. */
void kvi_lsm_flush_abandon(kvi_lsm *l);
void kvi_lsm_compact_run(void *lsm);

/** Sets *out to the next compaction of v, or its level to KVI_LSM_PICK_NONE. Sets *request to the
 *  kv_compact() request to which this compaction belongs, or to NULL. Returns KV_ENOSPC or
 *  KV_ECORRUPT if writers are stalled, and no compaction can help. */
int kvi_lsm_compact_choose(kvi_lsm *l, const kvi_version *v,
                           const struct kvi_lsm_retention *retention, struct kvi_lsm_pick *out,
                           struct kvi_lsm_request **request) KVI_NODISCARD;
/** Does the compactions that a closing session must not leave to the next. `begun` says that a
 *  compaction was running when the close began; the final flushes may have abandoned it since. No
 *  background task may be running. */
void kvi_lsm_compact_before_close(kvi_lsm *l, bool begun);
/** Abandons the compaction in progress and deletes its files. No other work of the engine may be
 *  running. */
void kvi_lsm_compact_abandon(kvi_lsm *l);

/** Removes tables that range tombstones hide completely, without reading them, and range tombstones
 *  that no longer hide anything. Run by the compaction task between compactions. */
int kvi_lsm_ranges_reclaim(kvi_lsm *l) KVI_NODISCARD;

#endif
