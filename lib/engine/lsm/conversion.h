/*
 * Conversion: an encrypted store rewrites its *old* tables, which are plain or have an earlier
 * secret (crypt/crypt.h). The policy picks them (policy.h). This file decides when one is due, and
 * counts what is left.
 *
 * 1. An old table counts until its deletion is durable, so no power loss brings one back after the
 *    count has reached 0.
 * 2. A pause in proportion to its size follows each rewrite, which limits the average rate.
 * 3. Tables that were old before this session are *overdue*. The first is due at once, and a close
 *    completes its rewrite (compact_task.c, 2), so short sessions make progress, too.
 * 4. A checkpoint takes no table that is plain or has an earlier key. Its caller requests their
 *    rewrites first, without pauses.
 *
 * The compaction task, except where a function says otherwise.
 */
#ifndef KVI_LSM_CONVERSION_H
#define KVI_LSM_CONVERSION_H

#include "engine/lsm/lsm.h"
#include "engine/manifest/version.h"

struct kvi_lsm_pick;
struct kvi_lsm_request;

typedef struct kvi_lsm_conversion {
    _Atomic uint64_t left;      /* bytes of old tables that may be on the disk */
    _Atomic uint64_t undeleted; /* part of `left` whose deletion has failed */
    uint64_t due_ns;            /* monotonic time of the next rewrite; UINT64_MAX: there is none */
    uint32_t blocked;           /* consecutive times that a rewrite was due and not possible */
    bool overdue;
} kvi_lsm_conversion;

/** Returns the size of the old tables of v. All are old in a store that was opened read-only with a
 *  key that it does not have yet. Any thread. */
uint64_t kvi_lsm_old_bytes(const kvi_lsm *l, const kvi_version *v);

/** Returns a table of v that is plain or has an earlier key, or NULL. damaged: also one that no
 *  compaction can read (damage.h). Any thread. */
const kvi_version_file *kvi_lsm_old_table(const kvi_lsm *l, const kvi_version *v, bool damaged);

/** Sets *r to a new request for the rewrite of such a table (4). Returns false if none is left that
 *  a compaction can read. Any thread that holds no lock. */
bool kvi_lsm_conversion_next_request(kvi_lsm *l, struct kvi_lsm_request *r);

/** Counts the old tables of v. For opening, after the key change. */
void kvi_lsm_conversion_start(kvi_lsm *l, const kvi_version *v);

/** Returns the nanoseconds until a rewrite is due; 0: now; KVI_OS_STEP_NONE: never. */
uint64_t kvi_lsm_conversion_delay(const kvi_lsm *l);

/** Begins the next pause, if a rewrite was due when the policy made this pick or found none. */
void kvi_lsm_conversion_picked(kvi_lsm *l, const kvi_version *v, const struct kvi_lsm_pick *pick);

/** Makes the removal of an old table's name durable. err: the result of that removal. Any thread
 *  that holds no lock. */
void kvi_lsm_conversion_deleted(kvi_lsm *l, uint64_t bytes, int err);

#endif
