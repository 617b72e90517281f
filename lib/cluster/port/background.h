/*
 * How much background work may do beside the requests of clients. Background work is what no client
 * waits for: hints, anti-entropy, moving partitions, removing tombstones.
 *
 * 1. Without requests it may take all the capacity.
 * 2. It yields while requests wait: at this node, at an origin that sends requests to this node, or
 *    in the queue of a link. It then does one step at a time, with a pause after each.
 * 3. It is never stopped, because a pause is at most KVI_BACKGROUND_PAUSE_MAX_NS.
 * 4. A node without requests, such as a newcomer, would not notice that its donors are overloaded.
 *    So they tell it with each answer, and it remembers that for longer than a pause.
 *
 * The results change without kvi_timers_invalidate(). So a module asks when it begins or ends a
 * step, and never in the `due_ns` of a timer. Thread: the node's owner.
 */
#ifndef KVI_PORT_BACKGROUND_H
#define KVI_PORT_BACKGROUND_H

#include "cluster/port/cluster.h"

/** How long a request, or the news that requests wait, has an effect. */
#define KVI_BACKGROUND_MEMORY_NS    (500 * KVI_MS_NS)
/** A pause is this many times as long as the step before it. */
#define KVI_BACKGROUND_PAUSE_FACTOR 7u
#define KVI_BACKGROUND_PAUSE_MAX_NS (4 * KVI_SECOND_NS)

/** Returns true if background work is to begin no step while another one is in flight (2). */
static inline bool kvi_background_yields(const kvi_cluster *c)
{
    return c->now_ns < c->load.crowded_until_ns;
}

/** Returns the pause after a step that took this long; 0: the next one may begin at once. */
static inline uint64_t kvi_background_pause_ns(const kvi_cluster *c, uint64_t took_ns)
{
    if (!kvi_background_yields(c))
        return 0;
    return kvi_min_u64(KVI_BACKGROUND_PAUSE_FACTOR * took_ns, KVI_BACKGROUND_PAUSE_MAX_NS);
}

/** Returns how many bytes of background work may be in flight to or from a member, at most `most`.
 *  More would only make a queue, in which the next request would wait. One object may exceed it. */
static inline size_t kvi_background_bytes(const kvi_cluster *c, uint64_t node, size_t most)
{
    size_t bytes = c->link_bytes ? c->link_bytes(c->user, node) : SIZE_MAX;

    return kvi_min_size(kvi_background_yields(c) ? bytes / 4 : bytes, most);
}

/** Takes note that a request of a client is at this node. */
static inline void kvi_background_note_request(kvi_cluster *c)
{
    c->load.used_until_ns = c->now_ns + KVI_BACKGROUND_MEMORY_NS;
}

/** Takes note that requests wait elsewhere for this node. */
static inline void kvi_background_note_crowd(kvi_cluster *c)
{
    c->load.crowded_until_ns =
        kvi_max_u64(c->load.crowded_until_ns, c->now_ns + KVI_BACKGROUND_MEMORY_NS);
}

/** Takes note that requests wait for a node from which this one gets data (4). */
static inline void kvi_background_note_busy_donor(kvi_cluster *c)
{
    c->load.crowded_until_ns = c->now_ns + KVI_BACKGROUND_PAUSE_MAX_NS + KVI_BACKGROUND_MEMORY_NS;
}

/** Returns true if requests wait for this node, and one of its links has a long queue. */
static inline bool kvi_background_is_congested(const kvi_cluster *c)
{
    return kvi_background_yields(c) && c->now_ns < c->load.used_until_ns &&
           c->now_ns < c->load.queued_until_ns;
}

/** Takes note that requests wait at this node, which is their origin. Its receipts tell the
 *  peers. */
static inline void kvi_background_note_waiting(kvi_cluster *c)
{
    kvi_background_note_crowd(c);
    c->load.waiting_until_ns = c->now_ns + KVI_BACKGROUND_MEMORY_NS;
}

#endif
