/*
 * Conversion: an encrypted store rewrites its *old* tables, which are unencrypted or have an
 * earlier secret (crypt/crypt.h). The compaction policy picks them (policy.h). This file decides
 * when the next rewrite is due, and counts the bytes that are left.
 *
 * 1. An old table counts until its deletion is durable, so no power loss brings one back after the
 *    count has reached 0.
 * 2. A pause in proportion to its size follows each rewrite, which limits the average rate.
 * 3. Tables that were old before this session are *overdue*. The rewrite of the first such table is
 *    due at once, and a close completes that rewrite (compact_task.c, 2). So short sessions make
 *    progress, too.
 * 4. A checkpoint must contain no table that is unencrypted or has an earlier key. So the caller of
 *    a checkpoint first requests the rewrite of these tables, and those rewrites run without
 *    pauses.
 *
 * The compaction task calls these functions, except where a function says otherwise.
 */
#ifndef KVI_LSM_CONVERSION_H
#define KVI_LSM_CONVERSION_H

#include "engine/lsm/lsm.h"
#include "engine/manifest/version.h"

struct kvi_lsm_pick;
struct kvi_lsm_request;

typedef struct kvi_lsm_conversion {
    /* Bytes of tables that are not encrypted with the newest secret, and may be on the disk. */
    _Atomic uint64_t left;
    _Atomic uint64_t undeleted; /* bytes of `left` in tables whose deletion has failed */
    /* Monotonic time of the next re-encryption of a table with an old secret; UINT64_MAX: none. */
    uint64_t due_ns;
    /* Consecutive times that the re-encryption of a table was due but not possible. */
    uint32_t blocked;
    bool overdue;
} kvi_lsm_conversion;

/** Returns the bytes of the tables of v that are not encrypted with the newest secret. If the store
 *  was opened read-only with a new key, that is all tables. Any thread. */
uint64_t kvi_lsm_old_bytes(const kvi_lsm *l, const kvi_version *v);

/** Returns a table of v that is unencrypted or has an earlier encryption key, or NULL. Skips tables
 *  that are too damaged to be compacted (damage.h), unless `damaged` is set. Any thread. */
const kvi_version_file *kvi_lsm_old_table(const kvi_lsm *l, const kvi_version *v, bool damaged);

/** Sets *r to a request to rewrite one table that is unencrypted or is encrypted with an earlier
 *  key. Returns false if no such table is left, other than those that a compaction cannot read. Any
 *  thread that holds no lock. */
bool kvi_lsm_conversion_next_request(kvi_lsm *l, struct kvi_lsm_request *r);

/** Counts the bytes of the tables of v that are not encrypted with the newest secret, and schedules
 *  the first re-encryption. Called while the store is opened, after the key change. */
void kvi_lsm_conversion_start(kvi_lsm *l, const kvi_version *v);

/** Returns the nanoseconds until the next table is due to be encrypted with the newest secret; 0:
 *  now; KVI_OS_STEP_NONE: never. */
uint64_t kvi_lsm_conversion_delay(const kvi_lsm *l);

/** Schedules the next rewrite of a table that is not encrypted with the newest secret. Called after
 *  a compaction was chosen while such a rewrite was due. `pick` is the compaction that the policy
 *  has chosen, and may be empty. */
void kvi_lsm_conversion_picked(kvi_lsm *l, const kvi_version *v, const struct kvi_lsm_pick *pick);

/** Syncs the directory after a table that is not encrypted with the newest secret was unlinked, and
 *  stops counting the table's bytes. err is the result of the unlink. Any thread that holds no
 *  lock. */
void kvi_lsm_conversion_deleted(kvi_lsm *l, uint64_t bytes, int err);

#endif
