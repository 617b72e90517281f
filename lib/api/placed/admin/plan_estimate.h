/*
 * Estimates what a plan to change the ring would move, from a ring document and the data sizes that
 * the members report. Runs in the caller's thread, which blocks while the members are asked for
 * their disk space.
 */
#ifndef KVI_API_PLAN_ESTIMATE_H
#define KVI_API_PLAN_ESTIMATE_H

#include "api/store.h"
#include "cluster/ring/ring.h"
#include "system/base/mem.h"
#include "system/base/slice.h"

/** Converts a validated ring change to a step of a plan. If the policy's replica count n is 0, the
 *  keyspace keeps its current n, which this call reads from the node. KV_EINVAL: the policy is
 *  invalid. */
int kvi_api_plan_step(kvi_api_store *s, const kv_ring_change *c, kvi_ring_step *out) KVI_NODISCARD;

/** Applies the changes of a checked plan, except KV_RING_LOSE, like kvi_ring_apply(). */
int kvi_api_plan_apply(kvi_api_store *s, const kvi_ring *ring, const kv_plan *plan, kvi_ring **out)
    KVI_NODISCARD;

/** Fills in the estimates of a validated plan, but not its id. `stored` is the total bytes on all
 *  members. `rate` is kv_options.transfer_rate, which is assumed for all members. A failure leaves
 *  the plan's moves unchanged. KV_ENOENT, KV_EINVAL, KV_EBUSY, KV_ENOMEM as for the changes of
 *  ring/ring.h. */
int kvi_api_plan_estimate(kvi_api_store *s, const kv_op *op, kvi_slice document, uint64_t stored,
                          uint64_t rate, kv_plan *plan) KVI_NODISCARD;

#endif
