/*
 * How much background work may do beside the requests of clients. Background work is what no client
 * waits for: hints, anti-entropy, moving partitions, removing tombstones.
 *
 * 1. The window of a link limits the bytes in flight on it (peers/link.h). An object that exceeds
 *    the window travels in short fragments (peers/peers.h).
 * 2. The steps that this node begins are charged to the rate limit kv_options.transfer_rate. A step
 *    begins only when the bytes of the earlier ones are within that limit.
 * 3. The window does not reflect an overloaded CPU or disk. So background work *yields* while
 *    requests wait at this node, or wait at other nodes for this one: steps then begin only in one
 *    eighth of each second, and have a quarter of the window.
 * 4. A node without requests, such as a newcomer, would not notice that the nodes that send it
 *    data, its *donors*, are overloaded. So donors report their overload with each answer.
 *
 * The results of these functions change without kvi_timers_invalidate(). So a module calls them
 * when it begins or ends a step, and never in the `due_ns` of a timer. Runs on the node's owner
 * thread.
 */
#ifndef KVI_PORT_BACKGROUND_H
#define KVI_PORT_BACKGROUND_H

#include "cluster/port/cluster.h"

/** How long a client request, or a report that requests are waiting, continues to affect background
 *  work. */
#define KVI_BACKGROUND_MEMORY_NS (500 * KVI_MS_NS)
/** The rate limit lets unused allowance accumulate for at most this long. Some is needed, because
 *  timers are not exact. */
#define KVI_BACKGROUND_CREDIT_NS (50 * KVI_MS_NS)

static inline bool kvi_background_yields(const kvi_cluster *c)
{
    return c->now_ns < c->load.crowded_until_ns;
}

/** Returns the next time at which a background step may begin, ignoring the rate limit. While
 *  background work yields to requests, steps begin only in the first eighth of each second. */
static inline uint64_t kvi_background_turn_ns(const kvi_cluster *c)
{
    uint64_t phase_ns = c->now_ns % KVI_SECOND_NS;

    return kvi_background_yields(c) && phase_ns >= KVI_SECOND_NS / 8
               ? c->now_ns - phase_ns + KVI_SECOND_NS
               : c->now_ns;
}

/** Returns how many bytes of background work may be in flight to or from a member, at most `most`.
 *  A single object may exceed the result. If a transfer rate is set, the result is at most the
 *  bytes that this rate allows in half a second. */
static inline size_t kvi_background_bytes(const kvi_cluster *c, uint64_t node, size_t most)
{
    if (c->transfer.rate > 0)
        most = (size_t)kvi_min_u64(most, c->transfer.rate / 2);
    if (c->backpressure.rate > 0) /* send less, or throttled client writes would queue behind it */
        most = (size_t)kvi_min_u64(most, c->backpressure.rate / 4 + 1);
    if (!c->link_bytes)
        return most;
    return kvi_min_size(c->link_bytes(c->user, node) / (kvi_background_yields(c) ? 4 : 1), most);
}

/** Charges the bytes of a background step to kv_options.transfer_rate. expected: the bytes that
 *  were charged for that step in advance. */
static inline void kvi_background_pay(kvi_cluster *c, uint64_t expected, uint64_t bytes)
{
    uint64_t paid_ns = c->now_ns - kvi_min_u64(c->now_ns, KVI_BACKGROUND_CREDIT_NS);

    /* Verification scans slow down during a repair, and a transfer counts as one
     * (scan_budget.h). */
    c->scans.repairs_until_ns = c->now_ns + KVI_BACKGROUND_MEMORY_NS;
    if (c->transfer.rate == 0)
        return;
    /* The byte counts are capped to prevent overflow, because a peer may claim any object size. */
    paid_ns = kvi_max_u64(paid_ns, c->transfer.paid_ns) +
              kvi_min_u64(bytes, UINT32_MAX) * KVI_SECOND_NS / c->transfer.rate;
    c->transfer.paid_ns = paid_ns - kvi_min_u64(paid_ns, kvi_min_u64(expected, UINT32_MAX) *
                                                             KVI_SECOND_NS / c->transfer.rate);
}

/** Records that this node is serving a client's request. */
static inline void kvi_background_note_request(kvi_cluster *c)
{
    c->load.used_until_ns = c->now_ns + KVI_BACKGROUND_MEMORY_NS;
}

/** Makes background work yield, because another node's client requests are waiting on account of
 *  this node. */
static inline void kvi_background_note_crowd(kvi_cluster *c)
{
    c->load.crowded_until_ns =
        kvi_max_u64(c->load.crowded_until_ns, c->now_ns + KVI_BACKGROUND_MEMORY_NS);
}

/** Makes background work yield, because a node that sends data to this one is overloaded. */
static inline void kvi_background_note_busy_donor(kvi_cluster *c)
{
    /* The sender reports its overload only with its answers, which are rare while this node holds
     * back its background work. So hold it back for longer than usual, until the next report can
     * arrive. */
    c->load.crowded_until_ns = c->now_ns + 4 * KVI_SECOND_NS;
}

/** Returns true if this node delays client requests, and one of its links has a long queue. */
static inline bool kvi_background_is_congested(const kvi_cluster *c)
{
    return kvi_background_yields(c) && c->now_ns < c->load.used_until_ns &&
           c->now_ns < c->load.queued_until_ns;
}

/** Records that this node's own requests wait for admission. Background work then yields, and this
 *  node's probes of its links (peers/link.h) report the wait to its peers. */
static inline void kvi_background_note_waiting(kvi_cluster *c)
{
    kvi_background_note_crowd(c);
    c->load.waiting_until_ns = c->now_ns + KVI_BACKGROUND_MEMORY_NS;
}

#endif
