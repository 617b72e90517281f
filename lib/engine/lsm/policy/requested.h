/*
 * Requested compactions (kv_compact()). A request covers a range of keys and the writes up to one
 * sequence. It merges the tables of the range into the last level, and joins small ones there. It
 * reads the older tables of that level, and rewrites those that have garbage. Then the range has
 * only entries that some reader can see.
 *
 * 1. The caller asks for one compaction at a time. So it can report progress or stop in between,
 *    and the engine knows a request only while its caller waits.
 * 2. A request has no position: each step looks at the current version. The request ends even while
 *    writes go on, because each step makes progress. A step moves old entries down, splits a table
 *    for such a move, joins tables, or checks an old table.
 * 3. Requested and other compactions take turns, so writers do not wait for the whole request.
 * 4. Tables with missing ranges (damage.h) stay, and so do the tables that they block.
 * 5. The caller flushes first, which wakes the compaction task. Until the first step has ended, the
 *    task begins only work that writers need. Otherwise the task would often free the garbage
 *    itself, and the caller would report that nothing was freed.
 * 6. A request with a caller also applies the compression of this session. Tables do not record
 *    their compression setting, so a dry run (output.h) measures the size that a table would have
 *    after a rewrite. The table is rewritten if its size would change, or if it has too many keys
 *    to be built within the budget. A table that the policy has rewritten for faster reads
 *    (COMPACTION.md) since the first step stays as it is.
 * 7. A request also rewrites each table of an encrypted store that is not encrypted with the newest
 *    key. If a damaged table keeps such a table from moving down (4), the table is rewritten within
 *    its level. A table with missing ranges is rewritten by its quarantine.
 * 8. A request ends when the deletions of the tables encrypted with an old key are durable, and
 *    fails if a deletion fails. It waits only a few seconds for the deletions, because a checkpoint
 *    or an iterator may keep a table for any time.
 *
 * Any thread. The store is not closed while a caller waits.
 */
#ifndef KVI_LSM_REQUESTED_H
#define KVI_LSM_REQUESTED_H

#include "engine/lsm/policy/pick.h"

/** A request for a compaction. The caller sets `keys` and `seq`, or only `table`, and zeroes the
 *  rest. */
typedef struct kvi_lsm_request {
    kvi_lsm_bounds keys; /* borrowed */
    /* The request covers the writes up to this sequence, which must all be in tables. */
    uint64_t seq;
    /* File number of one table to re-encrypt with the newest secret, without changing its level. */
    uint64_t table;
    /* Each step of the request is as large as a usual compaction, and may reach beyond `keys`. */
    bool wide;
    bool done; /* out: the last step found nothing left to do */
    /* Out: the bytes that this request's compactions have read and written so far, and the bytes of
     * the tables that it still has to compact. */
    uint64_t read, written, left;
    /* private to the engine */
    kvi_list link;
    kvi_lsm_waiter *waiter;
    /* The lowest file number of tables that were written since the request was admitted. 0: the
     * request is not admitted yet. */
    uint64_t first_file;
    uint64_t undeleted; /* kvi_lsm_conversion.undeleted when the request was admitted */
    uint32_t polls;     /* how often the request has checked that replaced tables are deleted */
} kvi_lsm_request;

/** From kvi_lsm_request_hold() to kvi_lsm_request_release(), compactions run only if writers need
 *  them. kv_compact() holds other compactions back from before its flush until its first step has
 *  ended. Otherwise they might free space that kv_compact() should report as freed. */
void kvi_lsm_request_hold(kvi_lsm *l);
void kvi_lsm_request_release(kvi_lsm *l);

/** Starts the next step of a requested compaction. Returns KVI_PENDING, or KV_EIO if the engine is
 *  broken. The waiter gets KV_OK, KV_ENOSPC if no step fits on the disk, KV_EIO if a table that is
 *  encrypted with an old key could not be deleted, or the error of a compaction. */
int kvi_lsm_request_step(kvi_lsm *l, kvi_lsm_request *r, kvi_lsm_waiter *waiter) KVI_NODISCARD;

/* --- for the compaction task, which holds no lock --------------------------------------------- */

/** Returns `first_file` for a new request: a number that exceeds the fields `number` and `checked`
 *  of every table's kvi_version_file. */
uint64_t kvi_lsm_request_first_file(kvi_lsm *l);

/** Admits the compaction requests that have just arrived, by setting their `first_file`. Called
 *  before the version and the snapshots for the next compaction are read, so that the version and
 *  the snapshots are at least as new as the requests. */
void kvi_lsm_requested_admit(kvi_lsm *l);

/** Sets *out to the next compaction that a waiting request needs, and returns that request. If no
 *  request needs one, returns NULL and leaves *out empty. Wakes the callers of the finished
 *  requests. */
kvi_lsm_request *kvi_lsm_requested_pick(kvi_lsm *l, const kvi_version *v,
                                        const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out);

/** Sets *out, which is empty on entry, to the next compaction for the request that fits the limits,
 *  in the topmost level that has such a compaction. Also works for a request that no caller waits
 *  for. If r->first_file is 0, no table of the last level is checked for garbage. */
void kvi_lsm_request_pick(const kvi_lsm *l, const kvi_lsm_request *r, const kvi_version *v,
                          const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out);

/** Wakes the caller that waits for the requested compaction r, after the result of a step was
 *  installed. */
void kvi_lsm_requested_done(kvi_lsm *l, kvi_lsm_request *r, uint64_t read, uint64_t written);

/** Makes all waiting callers fail with err and this thread's error detail. */
void kvi_lsm_requested_fail(kvi_lsm *l, int err);

#endif
