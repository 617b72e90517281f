/*
 * Counts how many replicas would remain after changes of the ring, for kv_ring_redundancy().
 *
 * 1. A replica is a primary that is not lost. Fallback replicas and orphaned data do not count.
 * 2. A plan copies a partition to all its new primaries if one of the old ones is left. A lost
 *    member that keeps its weight can still be chosen as a new primary, although it stores nothing.
 * 3. Until reads cut over to the new owners, a running plan may have copied nothing yet. So until
 *    then, a partition counts with the old ring or the new ring, whichever gives fewer replicas.
 *    But a new owner that does not answer does not lower the number of running replicas.
 * 4. A loss may abort the plan (ring/loss.h). If no majority of the voters is left, the plan
 *    removes the lost members instead.
 *
 * Runs in the caller's thread, and blocks it.
 */
#ifndef KVI_API_REDUNDANCY_H
#define KVI_API_REDUNDANCY_H

#include "api/store.h"

/** Implements kv_ring_redundancy() for the changes of plan. All arguments have been checked. */
int kvi_api_redundancy(kvi_api_store *s, const kv_plan *plan, const kv_op *op,
                       kv_redundancy *spaces, size_t *count) KVI_NODISCARD;

#endif
