/*
 * The latency of a node for one kind of request: the maximum of the last few seconds
 * (base/recent.h). A request uses it to notice an unusually slow replica, and asks another one.
 *
 * The answer of a late node mostly arrives after its request has ended, and so yields no sample.
 * Instead, the request records twice the time that it has waited, much as a retransmission timeout
 * backs off.
 *
 * Each peer has its own kvi_latency, and so has this node. A zeroed one has no sample.
 */
#ifndef KVI_JOBS_LATENCY_H
#define KVI_JOBS_LATENCY_H

#include "system/base/recent.h"

/* The latency that is assumed for a node until it has been measured. */
#define KVI_LATENCY_START_NS (10 * KVI_MS_NS)
#define KVI_LATENCY_MAX_NS   KVI_SECOND_NS

typedef kvi_recent kvi_latency;

static inline void kvi_latency_took(kvi_latency *l, uint64_t began_ns, uint64_t now_ns)
{
    /* The 1 is added because 0 means that there is no sample. */
    kvi_recent_note_greatest(l, now_ns - began_ns + 1, now_ns);
}

static inline void kvi_latency_is_late(kvi_latency *l, uint64_t began_ns, uint64_t now_ns)
{
    kvi_recent_note_greatest(l, 2 * (now_ns - began_ns), now_ns);
}

/** Returns the usual latency, or KVI_LATENCY_START_NS if l is NULL or has no sample. */
static inline uint64_t kvi_latency_usual_ns(const kvi_latency *l, uint64_t now_ns)
{
    return l ? kvi_min_u64(kvi_recent_greatest(l, now_ns, KVI_LATENCY_START_NS), KVI_LATENCY_MAX_NS)
             : KVI_LATENCY_START_NS;
}

#endif
