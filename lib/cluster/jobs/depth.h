/*
 * The depth of a lane (lane.h): the number of requests that are worth having in flight in a flood.
 *
 * On a LAN the window of a lane allows a thousand requests, where a hundred keep the cluster busy.
 * The others push each other out of the processor's caches, and each request costs half as much
 * again. The base of the lane cannot tell that, because one pause of a thread raises it.
 *
 * 1. A round ends when as many requests have ended as were in flight at its peak. The quick time is
 *    the shortest mean of a round. The depth is the number of requests that are completed in twice
 *    that time, and at least KVI_DEPTH_LEAST.
 * 2. The quick time may be outdated, or include the lane's own queue. So from time to time the
 *    depth falls to its least for a few rounds, which measure the quick time again.
 * 3. If requests are slow although few are in flight, processors are not the limit. The depth is
 *    then unlimited.
 *
 * Pure. Times are monotonic.
 */
#ifndef KVI_JOBS_DEPTH_H
#define KVI_JOBS_DEPTH_H

#include "system/base/base.h"

#define KVI_DEPTH_LEAST   64u
#define KVI_DEPTH_SLOW_NS (60 * KVI_MS_NS) /* 3 */
/** More requests than this, waiting or in flight, are a flood. Fewer may all run at once. */
#define KVI_DEPTH_FLOOD   512u

typedef struct kvi_depth {
    uint64_t waiting; /* of the owner: requests that wait for the lane */
    uint64_t most;    /* the depth */
    uint64_t quick_ns;
    uint64_t measured_ns; /* when the last measurement ended (2) */
    unsigned rounds;      /* that are left of a measurement */
    struct {
        uint64_t begun_ns;
        uint64_t flying;         /* the peak so far */
        uint64_t count, took_ns; /* sums over the requests that have ended */
    } round;
} kvi_depth;

void kvi_depth_init(kvi_depth *d);

/** flying, here and below: the number of requests that the lane has in flight. */
static inline bool kvi_depth_in_flood(const kvi_depth *d, uint64_t flying)
{
    return flying + d->waiting > KVI_DEPTH_FLOOD;
}

static inline bool kvi_depth_has_space(const kvi_depth *d, uint64_t flying)
{
    return !kvi_depth_in_flood(d, flying) || flying < d->most;
}

/** Takes note that a request has ended in a flood. */
void kvi_depth_count(kvi_depth *d, uint64_t flying, uint64_t took_ns, uint64_t now_ns);

#endif
