/*
 * Requested compactions (kv_compact()). A request covers a range of keys and the writes up to one
 * sequence. It merges the tables of the range into the last level, and joins small ones there. It
 * reads the older tables of that level, and rewrites those that have garbage. Then the range has
 * only entries that some reader can see.
 *
 * 1. The caller asks for one compaction at a time. So it can report progress or stop in between,
 *    and the engine knows a request only while its caller waits.
 * 2. A request has no position: each step looks at the current version. It ends although writes go
 *    on, because each step moves old entries down, or splits a table before such a step, or joins
 *    tables, or checks an old one.
 * 3. Requested and other compactions take turns, so writers do not wait for the whole request.
 * 4. Tables with missing ranges (damage.h) stay, and so do the tables that they block.
 * 5. The caller flushes first, which wakes the compaction task. Until the first step has ended, the
 *    task begins only work that writers need. Otherwise it would often free the garbage itself, and
 *    the caller would report that nothing was freed.
 * 6. A request with a caller also applies the compression of this session. No table records its
 *    setting, so a dry run builds the table again (output.h). It is rewritten if its size would
 *    change, or if it has too many keys to be built within the budget. A table that the policy
 *    has made loose (COMPACTION.md) after the first step stays so.
 * 7. It also rewrites each table of an encrypted store that lacks the newest secret: within its
 *    level if it is blocked (4). One with missing ranges is rewritten by its quarantine.
 * 8. It ends when the deletions of these tables are durable, and fails if one of them fails. It
 *    waits only a few seconds, because a checkpoint or an iterator may keep a table for any time.
 *
 * Any thread. The store is not closed while a caller waits.
 */
#ifndef KVI_LSM_REQUESTED_H
#define KVI_LSM_REQUESTED_H

#include "engine/lsm/policy/pick.h"

/** The caller sets `keys` and `seq`, or only `table`, and zeroes the rest. */
typedef struct kvi_lsm_request {
    kvi_lsm_bounds keys; /* borrowed */
    uint64_t seq;        /* all writes up to here are in tables */
    uint64_t table;      /* the number of an old table, which is rewritten within its level */
    bool wide;           /* its steps are as long as other compactions, and may reach past `keys` */
    bool done;           /* out: the last step found nothing left to do */
    /* Out: the bytes that the steps have read and written, and those of tables that need one. */
    uint64_t read, written, left;
    /* private */
    kvi_list link;
    kvi_lsm_waiter *waiter;
    uint64_t first_file; /* tables written since its admission have this number or more; 0: new */
    uint64_t undeleted;  /* kvi_lsm_conversion.undeleted when it was admitted */
    uint32_t polls;      /* checks so far whether the replaced tables are deleted */
} kvi_lsm_request;

/** Holds back other compactions, from before the caller's flush until its first step has ended. */
void kvi_lsm_request_hold(kvi_lsm *l);
void kvi_lsm_request_release(kvi_lsm *l);

/** Starts the next step. Returns KVI_PENDING, or KV_EIO if the engine is broken. The waiter gets
 *  KV_OK, KV_ENOSPC if no step fits on the disk, KV_EIO (8), or the error of a compaction. */
int kvi_lsm_request_step(kvi_lsm *l, kvi_lsm_request *r, kvi_lsm_waiter *waiter) KVI_NODISCARD;

/* --- for the compaction task, which holds no lock --------------------------------------------- */

/** Returns `first_file` for a new request. It is above every table's `number` and `checked`. */
uint64_t kvi_lsm_request_first_file(kvi_lsm *l);

/** Admits the new requests. Called before the version and the snapshots for a pick are read, which
 *  then are at least as new as those requests. */
void kvi_lsm_requested_admit(kvi_lsm *l);

/** Picks a step, and returns its request. Returns NULL, and *out without a pick, if no request has
 *  one. Wakes the callers of those that have none. */
kvi_lsm_request *kvi_lsm_requested_pick(kvi_lsm *l, const kvi_version *v,
                                        const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out);

/** Picks the highest step within the limits. *out has no pick on entry. Also for a request that has
 *  no caller. If its `first_file` is 0, it checks no table of the last level. */
void kvi_lsm_request_pick(const kvi_lsm *l, const kvi_lsm_request *r, const kvi_version *v,
                          const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out);

/** Wakes the caller after its step was installed. */
void kvi_lsm_requested_done(kvi_lsm *l, kvi_lsm_request *r, uint64_t read, uint64_t written);

/** Makes all waiting callers fail with err and this thread's detail. */
void kvi_lsm_requested_fail(kvi_lsm *l, int err);

#endif
