/*
 * A lane: the requests of one kind that this node, their origin, has in flight. Its window says how
 * many there may be. The lane looks only at how long requests take, so it does not matter whether a
 * link, a processor or a disk is the limit, nor how many origins share it.
 *
 * The weight of a request is its bytes and KVI_LANE_REQUEST_BYTES. The base is the time that
 * requests take while few are in flight. The target is the time that they may take.
 *
 * 1. The window is the weight that the cluster completes in the target time (Little's law). The
 *    target is above the base, so there is always a short queue before the slowest part, and that
 *    part is never idle. The target is far below the time-out, so what is sent is done in time.
 * 2. A request may begin while the weight in flight is below the window. So one always may.
 * 3. A round ends when all requests that were in flight at its beginning have ended. Only then does
 *    the window shrink. It grows only while requests wait, and only by what such a round or the
 *    oldest request has shown: quick requests may have overtaken a long queue. While a link has a
 *    long queue, it grows slowly, and not at all if some requests are nearly late.
 * 4. The base rises only while little is in flight. So the lane never takes its own queue for the
 *    base. Nor does it rise while a link has a long queue: origins that took each other's queues
 *    for their bases would raise them in turn. The lane then aims a little above the time that
 *    the others leave it, within fixed limits, so that it is not starved.
 * 5. Failures make requests slow, too, but sending fewer does not help then. So the window falls
 *    below KVI_LANE_SMALL_BYTES only if requests succeed late, or if a link has a long queue.
 * 6. If only some links have queues, quick requests hide the slow ones in a mean, although the slow
 *    ones fill the window. So while a link has a long queue, each time is weighted by itself.
 * 7. A burst fills the first window at once, before anything is measured. If the time-out is short
 *    and even a few requests are slow, that window shrinks with the time-out.
 * 8. A few heavy requests that meet on one link take seconds, and a round shows that too late. So
 *    while one of them is slow and a link has a long queue, no request replaces one that has ended.
 *
 * Pure. Times are monotonic.
 */
#ifndef KVI_JOBS_LANE_H
#define KVI_JOBS_LANE_H

#include "system/base/base.h"
#include "system/base/list.h"

#define KVI_LANE_REQUEST_BYTES 256u
#define KVI_LANE_START_BYTES   (8u << 10)
#define KVI_LANE_SMALL_BYTES   (4u << 10)
#define KVI_LANE_MAX_BYTES     (1u << 30)
/** The target is at least this far above the base. It is less than the pause before a resend. */
#define KVI_LANE_QUEUE_NS      (60 * KVI_MS_NS)
/** After this time without a request, the window begins again at its start. */
#define KVI_LANE_IDLE_NS       (30 * KVI_SECOND_NS)

typedef struct kvi_lane kvi_lane;

/** The place of a request in a lane. */
typedef struct kvi_lane_place {
    kvi_lane *lane; /* NULL: the request is in none */
    kvi_list link;
    uint64_t entered_ns, timeout_ns;
    uint64_t weight;
    uint64_t ahead; /* the weight that was in flight when it entered */
    bool stuck;     /* see kvi_lane_set_aside() */
} kvi_lane_place;

/** Sums over the requests that have ended in the current round. */
typedef struct kvi_lane_round {
    uint64_t begun_ns;
    uint64_t count, took_ns, timeout_ns, ahead, weight;
    uint64_t squares; /* of the times (6) */
    uint64_t longest_ns;
    uint64_t late, late_done; /* took a third of their time-out; those that have succeeded */
    bool full;                /* requests have waited */
} kvi_lane_round;

struct kvi_lane {
    kvi_list flying;  /* kvi_lane_place, the oldest first */
    kvi_list waiting; /* of the owner: requests that wait for space */
    uint64_t weight, window;
    uint64_t count;   /* of `flying` */
    uint64_t used_ns; /* when half of the window was last in flight */
    uint64_t aside;   /* the weight that is set aside */
    uint64_t base_ns, target_ns;
    uint64_t shared_ns;  /* like the base, but with the queues that others have caused (4) */
    uint64_t longest_ns; /* the longest time of a request in the last rounds */
    bool heavy; /* its recent requests were so large that a few make a long queue if they meet */
    kvi_lane_round round;
    uint32_t offered, admitted; /* of the owner: recent requests, and those that it has let in */
};

void kvi_lane_init(kvi_lane *l);

static inline bool kvi_lane_has_space(const kvi_lane *l)
{
    return l->weight < l->window;
}

/** Counts a request as in flight. timeout_ns: the whole time-out, including what it has waited. */
void kvi_lane_enter(kvi_lane *l, kvi_lane_place *place, size_t bytes, uint64_t timeout_ns,
                    uint64_t now_ns);
/** Takes note that a request has ended. done: the replicas have answered it. queued: a link
 *  is known to have a long queue (4). */
void kvi_lane_leave(kvi_lane_place *place, bool done, bool queued, uint64_t now_ns);
/** Gives the weight of a request back, because it seems to wait for a member that has failed. Its
 *  time counts only if it is done after all. */
void kvi_lane_set_aside(kvi_lane_place *place);

/** Returns how long a request with this time-out may wait before it enters. */
uint64_t kvi_lane_patience_ns(const kvi_lane *l, uint64_t timeout_ns, bool queued);

#endif
