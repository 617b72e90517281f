/*
 * Computes how many more members may stop before requests fail, for kv_health.tolerated_failures.
 *
 * The surplus is the number of usable replicas beyond those that a request needs. The result is the
 * least surplus over all partitions, all keyspaces, and all origins. An origin is a running member
 * that sends the request. A replica is usable if it runs, its disk does not hang, and neither it
 * nor the origin reports the other as unreached.
 *
 * 1. A get needs r primaries. A fallback replica's "not found" does not count. If at least w nodes
 *    are missing, and a primary is among them, the get also needs a primary that has not been
 *    unreachable recently (jobs/certainty.h).
 * 2. A put needs w nodes that accept writes. A fallback replica counts in place of a primary that
 *    does not accept them.
 * 3. In a strong keyspace, gets and puts need a majority of primaries that accept writes.
 * 4. While the ring changes, puts need their quorum in both the old and the new ring. A node that
 *    is a primary only in the other ring is no fallback replica. If that node is unreachable, it
 *    needs a fallback replica itself. A leaving node is no fallback replica either.
 * 5. A member that cannot store the current ring document keeps an older one. The replicas of
 *    strong keyspaces refuse its requests. If the member was started with the older document, all
 *    its requests fail.
 * 6. A KV_SERIALIZABLE cluster is like a strong keyspace whose keys are all in the first partition.
 *    A member whose copy of the data cannot serve requests is not usable.
 *
 * No side effects. Any thread.
 */
#ifndef KVI_API_TOLERANCE_H
#define KVI_API_TOLERANCE_H

#include "cluster/ring/ring.h"
#include "cluster/wire/remote_format.h"

/** A member's answer to a request for its status. */
typedef struct kvi_member_status {
    uint64_t node;
    bool runs; /* the member has answered, possibly with an error */
    /* The member is silent, and some node refuses it because its release is too old. */
    bool too_old;
    uint64_t numbers[KVI_WIRE_STATUS_NUMBERS];
} kvi_member_status;

/** The members of a ring, sorted by node id. */
typedef struct kvi_member_statuses {
    kvi_member_status *at;
    size_t count;
} kvi_member_statuses;

/** Returns the index of a node in `all`, or all->count if the node is no member. */
size_t kvi_api_status_index(const kvi_member_statuses *all, uint64_t node);

/** Returns the index of a running member that member i reports as unreachable. Returns all->count
 *  if there is none. */
size_t kvi_api_first_unreached(const kvi_member_statuses *all, size_t i);

/** Returns how many more replicas may fail, in the worst case, before requests fail. Returns -1 if
 *  requests fail already. */
int kvi_api_tolerated_failures(const kvi_ring *ring, const kvi_member_statuses *all);

#endif
