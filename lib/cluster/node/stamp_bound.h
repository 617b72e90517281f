/*
 * Stores the *stamp bound* as one of the node's own records: a last-write-wins stamp above all
 * tombstones that this node may have agreed to remove (tombstones/gc.h). Until other clocks have
 * confirmed its time, the node stamps new writes above the bound.
 *
 * The bound is the time of a tombstone collection, so it is never ahead of the clock. No write
 * waits for it, and a node without collections has no such record. The bound matters only after a
 * restart with a clock that is far behind, until the other clocks have corrected the node's time.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_NODE_STAMP_BOUND_H
#define KVI_NODE_STAMP_BOUND_H

#include "cluster/identity/identity.h"

typedef struct kvi_stamp_bound {
    kvi_identity *identity;
    kvi_record_write write; /* holds the newest encoded record; empty if there is none */
    bool busy;
    kvi_unwritten unwritten;
} kvi_stamp_bound;

void kvi_stamp_bound_init(kvi_stamp_bound *b, kvi_identity *identity);
/** Frees the memory of b. No write may be in progress. */
void kvi_stamp_bound_deinit(kvi_stamp_bound *b);

/** Reads the stored bound on the timestamps of removed tombstones into kvi_cluster.stamp_bound. May
 *  wait for the disk. KV_ECORRUPT, KV_EIO, KV_ENOMEM. */
int kvi_stamp_bound_open(kvi_stamp_bound *b, kvi_lsm *lsm) KVI_NODISCARD;

/** Begins to write the present time to disk, as an upper bound for the last-write-wins timestamps
 *  of removed tombstones. Does nothing if the stored bound is within KVI_HLC_DRIFT_MAX_MS of the
 *  present time. The sync of any later write makes the new bound durable. */
void kvi_stamp_bound_renew(kvi_stamp_bound *b);

#endif
