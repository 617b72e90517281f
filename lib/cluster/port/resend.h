/*
 * Decides when to resend a request to a member. Builds on base/retry.h.
 *
 *     to one member:    kvi_retry_sent(), then kvi_retry_is_overdue()
 *     to several:       kvi_retry_tried(), then kvi_retry_is_due(), unless
 *                       kvi_retry_awaits_answer() for one of those that have not answered
 *
 * 1. A pause begins when the answer could have arrived, one round trip after the request was sent.
 *    So a distant member is asked no more often than a near one.
 * 2. A resend is not due while the request or its answer is in transit, because a second copy would
 *    only queue behind the first. Waiting for a message in transit does not count as a try. A
 *    message is in transit while its fragments are sent (kvi_cluster.in_transit), and while it is
 *    in a queue of the transport or of the network (kvi_cluster.queued).
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_PORT_RESEND_H
#define KVI_PORT_RESEND_H

#include "cluster/port/cluster.h"
#include "system/base/retry.h"

/** The shortest interval between checks whether a request is still in a queue. */
#define KVI_RESEND_POLL_NS (12 * KVI_MS_NS)

/** Returns when the answer to a request that is sent now is expected: one round trip later. */
static inline uint64_t kvi_resend_answer_ns(const kvi_cluster *c, uint64_t node)
{
    return c->now_ns + c->round_trip_ns(c->user, node);
}

/** How much longer than the round-trip time a node waits for a last answer. */
#define KVI_PEER_LAST_NS            (100 * KVI_MS_NS)
/** The longest round trip that this wait allows for. A peer that pauses answers its pings late, so
 *  the measured time can be seconds just when that peer is silent. */
#define KVI_PEER_LAST_ROUND_TRIP_NS (300 * KVI_MS_NS)

/** Returns until when a silent node may give a last answer, if it is asked now. */
static inline uint64_t kvi_resend_last_answer_ns(const kvi_cluster *c, uint64_t node)
{
    return c->now_ns + KVI_PEER_LAST_NS +
           kvi_min_u64(c->round_trip_ns(c->user, node), KVI_PEER_LAST_ROUND_TRIP_NS);
}

/** For an overdue request: if its last transmission, or the answer to it, may still wait in a
 *  queue, returns when to check again. Otherwise returns 0. */
static inline uint64_t kvi_retry_queued_ns(const kvi_retry *r, const kvi_cluster *c, uint64_t node)
{
    if (node == c->self || !c->queued || r->sent_ns == 0 || !c->queued(c->user, node, r->sent_ns))
        return 0;
    return c->now_ns + kvi_max_u64((c->now_ns - r->sent_ns) / 8, KVI_RESEND_POLL_NS);
}

/** Returns true if queueing may explain why a member is late: it answers probes, and some link of
 *  this node has a long queue. The member may then be waiting on its own link to a third node. */
static inline bool kvi_cluster_is_busy(const kvi_cluster *c, uint64_t node)
{
    return c->now_ns < c->load.queued_until_ns && c->responds && c->responds(c->user, node);
}

/** Records that the request is being sent or resent now. The pause before the next resend begins
 *  one round trip later. */
static inline void kvi_retry_sent(kvi_retry *r, kvi_backoff b, const kvi_cluster *c, uint64_t node)
{
    kvi_retry_tried(r, b, kvi_resend_answer_ns(c, node));
    r->sent_ns = c->now_ns;
}

/** Returns true, and postpones the retry, if the request with this id or its answer is in transit.
 *  Queues are normally checked only when the retry is due. Under overload they are always checked,
 *  so that the caller does not send a queued request to a second member. */
static inline bool kvi_retry_awaits_transit(kvi_retry *r, const kvi_cluster *c, uint64_t node,
                                            uint64_t id)
{
    uint64_t queued_ns;

    if (node != c->self && c->in_transit(c->user, node, id)) {
        kvi_retry_postpone(r, kvi_resend_answer_ns(c, node));
        return true;
    }
    if (!kvi_retry_is_due(r, c->now_ns) && c->now_ns >= c->load.waiting_until_ns)
        return false;
    queued_ns = kvi_retry_queued_ns(r, c, node);
    r->due_ns = kvi_max_u64(r->due_ns, queued_ns);
    return queued_ns != 0;
}

/** Returns true if the answer to the request with this id is overdue: the pause is over, and
 *  neither the request nor its answer is in transit. The caller then sends the request again, or
 *  gives up. */
static inline bool kvi_retry_is_overdue(kvi_retry *r, const kvi_cluster *c, uint64_t node,
                                        uint64_t id)
{
    return kvi_retry_is_due(r, c->now_ns) && !kvi_retry_awaits_transit(r, c, node, id);
}

/** For a request to several members: returns true, and postpones the retry, if this member's answer
 *  can still come. An answer can come until the member's round trip and the pause have passed, and
 *  while the request or answer is in transit. The retry must be due, and its last try counted by
 *  kvi_retry_tried(). */
static inline bool kvi_retry_awaits_answer(kvi_retry *r, const kvi_cluster *c, uint64_t node,
                                           uint64_t id)
{
    uint64_t due_ns;

    if (r->sent_ns == 0 || node == c->self)
        return false;
    due_ns = r->sent_ns + c->round_trip_ns(c->user, node) + r->pause_ns;
    if (c->now_ns >= due_ns)
        return kvi_retry_awaits_transit(r, c, node, id);
    r->due_ns = due_ns;
    return true;
}

#endif
