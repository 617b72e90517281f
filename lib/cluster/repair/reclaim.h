/*
 * Makes the engine free the disk space of values that were deleted or have expired. By itself the
 * engine collects only garbage in tables, and only once the garbage amounts to half a memtable
 * (lsm/garbage.h). So without further writes such a value could stay in the log or in a table for
 * ever.
 *
 * 1. The node adds up the bytes that its updates have freed, and reports the sum to the engine
 *    (kvi_lsm_reclaim()), which may then rewrite all its tables.
 * 2. If deletions have paused, the engine rewrites once 1 / KVI_RECLAIM_PART of the store is freed.
 *    While deletions continue, the usual compactions do most of the work, so the engine rewrites
 *    only when the freed bytes reach the size of the store.
 * 3. After such a pass the node pauses, so that it rewrites at most KVI_RECLAIM_RATE on average.
 *
 * All functions run on the node's owner thread.
 */
#ifndef KVI_REPAIR_RECLAIM_H
#define KVI_REPAIR_RECLAIM_H

#include "cluster/port/timer.h"
#include "cluster/replica/update.h"

#define KVI_RECLAIM_POLL_NS KVI_MINUTE_NS
#define KVI_RECLAIM_PART    5u
#define KVI_RECLAIM_RATE    (UINT64_C(16) << 20) /* bytes per second */

typedef struct kvi_reclaim {
    kvi_cluster *cluster;
    kvi_lsm *lsm;
    /* Bytes that deletes and shrinking objects have freed since the engine last began a pass to
     * reclaim space. */
    uint64_t freed;
    uint64_t polled; /* `freed` at the last check */
    uint64_t due_ns; /* time of the next check; UINT64_MAX: no check until more bytes are freed */
} kvi_reclaim;

/** Initializes r, and registers it as a listener of `updates`. All arguments are borrowed. */
void kvi_reclaim_init(kvi_reclaim *r, kvi_cluster *cluster, kvi_lsm *lsm, kvi_updates *updates);

/** The timer that reports the freed bytes to the engine, which may then reclaim their disk space.
 *  Its `module` argument is the kvi_reclaim. */
extern const kvi_timer kvi_reclaim_timer;

#endif
