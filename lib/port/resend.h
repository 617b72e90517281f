/*
 * The retry (base/retry.h) of a request to a member: when to send it again.
 *
 * 1. A pause begins when the answer could have arrived, one round trip after the request was sent.
 *    So a distant member is asked no more often than a near one.
 * 2. A resend is not due while the request or its answer is in transit (kvi_cluster.in_transit),
 *    because a second copy would only queue behind the first. Such a wait counts as no try.
 *
 * Thread: the node's owner.
 */
#ifndef KVI_PORT_RESEND_H
#define KVI_PORT_RESEND_H

#include "base/retry.h"
#include "port/cluster.h"

/** Returns when the answer to a request that is sent now can be here. */
static inline uint64_t kvi_resend_answer_ns(const kvi_cluster *c, uint64_t node)
{
    return c->now_ns + c->round_trip_ns(c->user, node);
}

/** Counts a copy of the request that is sent now, and starts the next pause (1). */
static inline void kvi_retry_sent(kvi_retry *r, kvi_backoff b, const kvi_cluster *c, uint64_t node)
{
    kvi_retry_tried(r, b, kvi_resend_answer_ns(c, node));
}

/** Returns true if the request with this id or its answer is in transit. The current pause then
 *  starts again (2). */
static inline bool kvi_retry_awaits_transit(kvi_retry *r, const kvi_cluster *c, uint64_t node,
                                            uint64_t id)
{
    if (node == c->self || !c->in_transit(c->user, node, id))
        return false;
    kvi_retry_postpone(r, kvi_resend_answer_ns(c, node));
    return true;
}

/** Returns true if the answer to the request with this id is overdue: the pause is over, and
 *  nothing is in transit. The caller then sends the request again, or gives up. */
static inline bool kvi_retry_is_overdue(kvi_retry *r, const kvi_cluster *c, uint64_t node,
                                        uint64_t id)
{
    return kvi_retry_is_due(r, c->now_ns) && !kvi_retry_awaits_transit(r, c, node, id);
}

#endif
