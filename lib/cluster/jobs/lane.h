/*
 * Admission control for the requests that start at this node. The *lane* is the set of those in
 * flight, and its window limits their total weight. A request weighs its bytes plus
 * KVI_LANE_REQUEST_BYTES. The lane looks only at how long requests take, so it does not matter
 * whether a link, a processor or a disk is the limit.
 *
 * 1. A round ends when all requests that were in flight at its beginning have ended. Its latency is
 *    sum(latency^2) / sum(latency), so that quick requests do not hide a queue.
 * 2. After a round, the window becomes the weight that would take the target time (Little's law).
 *    The window changes at most fourfold per round, and grows only while requests wait. A sudden
 *    drop in capacity shows only when a round ends. So admission also pauses while the oldest
 *    request has taken more than twice the target time.
 * 3. The target time is a small part of the timeout, plus twice the *base latency*: the round trip
 *    of idle links, or the latency with few requests in flight if that is longer. This keeps the
 *    slowest part of the cluster busy, and yet lets requests end long before their timeout.
 * 4. A long queue in a link shows that the link is saturated. A round then lasts at least the
 *    target time, and the window grows only by a quarter. Without such a queue, slow requests may
 *    be due to a failure, so the window does not fall below its initial size.
 * 5. Thousands of requests evict each other from the CPU caches. So the window exceeds a few
 *    hundred requests only while that adds little latency, or the base latency is long.
 * 6. The window and the base latency are reset after a few seconds without use (base/recent.h).
 *
 * The functions have no effects outside the lane. Times are monotonic.
 */
#ifndef KVI_JOBS_LANE_H
#define KVI_JOBS_LANE_H

#include "system/base/list.h"
#include "system/base/recent.h"

#define KVI_LANE_REQUEST_BYTES 256u
#define KVI_LANE_START_BYTES   (16u << 10)

/** The kinds of requests. Those of one kind take similar times. */
enum kvi_lane_kind {
    KVI_LANE_GETS,
    KVI_LANE_WRITES,
    KVI_LANE_LARGE,
    KVI_LANE_STRONG,
    KVI_LANE_KINDS
};

typedef struct kvi_lane kvi_lane;

/** A request's entry in the admission window. The caller sets the first three fields. */
typedef struct kvi_lane_place {
    enum kvi_lane_kind kind;
    uint64_t weight, timeout_ns;
    kvi_lane *lane; /* NULL: the request is in no admission window (lane) */
    kvi_list link;
    uint64_t entered_ns;
    uint64_t ahead; /* the total weight in flight just after the request entered */
    /* True if the request no longer counts against the limit on the weight in flight (the
     * window). */
    bool stuck;
} kvi_lane_place;

/** The load of the node at the time when a request ends. */
typedef struct kvi_lane_load {
    bool waiting;         /* requests are waiting for admission */
    bool queued;          /* a link has a long queue */
    uint64_t distance_ns; /* the longest round trip on idle links */
} kvi_lane_load;

struct kvi_lane {
    kvi_list flying;        /* kvi_lane_place of each request in flight, the oldest first */
    uint64_t count, weight; /* number and total weight of the requests in flight */
    uint64_t weights[KVI_LANE_KINDS];
    /* Total weight of the stuck requests, which do not count against the admission window. */
    uint64_t aside;
    uint64_t window, target_ns;
    uint64_t base_ns;  /* baseline latency, with few requests in flight; reset to 0 by congestion */
    kvi_recent queued; /* whether some network link had a long queue when a recent request ended */
    kvi_recent many_ns;    /* the lowest recent latency with a few hundred requests in flight */
    kvi_recent used;       /* the recent peak of the total size of the requests in flight */
    kvi_recent longest_ns; /* the highest recent latency of a completed request */
    struct kvi_lane_round {
        uint64_t begun_ns;
        /** took_ns is the sum of the requests' latencies. In the other sums, each request's term is
         *  multiplied by its latency, so that quick requests do not hide a queue. `squares` sums
         *  the latencies, `ahead` the weights in flight when the requests entered, `each` the
         *  requests' own weights, and timeout_ns their timeouts. */
        double took_ns, squares, ahead, each, timeout_ns;
        bool full; /* requests have waited for admission in this round */
    } round;
};

void kvi_lane_init(kvi_lane *l);
/** Returns true if another request may enter. An empty lane always has space. */
bool kvi_lane_has_space(kvi_lane *l, uint64_t now_ns);
void kvi_lane_enter(kvi_lane *l, kvi_lane_place *place, uint64_t now_ns);
/** Removes a request that has ended, and adjusts the admission window if that completes a round of
 *  measurement. done: true if the replicas have answered the request. */
void kvi_lane_leave(kvi_lane_place *place, bool done, kvi_lane_load load, uint64_t now_ns);
/** Stops counting a request against the admission window, because the request seems to wait for a
 *  failed member. Its latency is sampled only if the replicas answer it after all. */
void kvi_lane_set_aside(kvi_lane_place *place);

#endif
