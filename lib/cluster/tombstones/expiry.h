/*
 * Replaces the expired values that a scan has found in strong keyspaces by tombstones. A replica
 * must not drop such a value by itself. Instead, this node proposes a tombstone by Paxos
 * (strong/strong.h, 5), which needs only a majority of the key's replicas. A collection removes the
 * tombstone later (gc.h).
 *
 * 1. Each key that is added gets such a proposal, a *refresh*, however many keys there are. Keys
 *    beyond the limit of concurrent refreshes wait in a queue.
 * 2. A scan reads no further page while keys wait. So the queue holds at most one page of each
 *    scan, and a scan goes as fast as the replicas decide.
 * 3. If a refresh fails, the value stays, and the next scan finds it again.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_TOMBSTONES_EXPIRY_H
#define KVI_TOMBSTONES_EXPIRY_H

#include "cluster/replica/replica.h"

/* The most tombstone proposals (refreshes) in progress, and the total size of their objects. A
 * single object may exceed the size. */
#define KVI_EXPIRY_REFRESHES_MAX 64u
#define KVI_EXPIRY_BYTES_MAX     ((size_t)1 << 20)
#define KVI_EXPIRY_POLL_NS       (20 * KVI_MS_NS) /* how often a scan checks that no key waits */

typedef struct kvi_expiry {
    kvi_replica *replica;
    kvi_list waiting; /* the keys that wait for a refresh; empty unless some are in progress */
    uint32_t refreshes;
    size_t bytes;
} kvi_expiry;

/** Initializes x. There is nothing to release when no refresh is in progress. */
void kvi_expiry_init(kvi_expiry *x, kvi_replica *r);

/** Queues a proposal to replace the value of a key by a tombstone, if it has expired. The key is
 *  copied. `bytes` is the size of the stored object. */
void kvi_expiry_add(kvi_expiry *x, uint32_t space, kvi_slice key, size_t bytes);

/** Returns true if a scan has to wait before it reads its next page. */
static inline bool kvi_expiry_is_behind(const kvi_expiry *x)
{
    return !kvi_list_empty(&x->waiting);
}

#endif
