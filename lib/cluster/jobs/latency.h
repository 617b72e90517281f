/*
 * Estimates the 95th percentile of a peer's response time, without storing samples: a larger sample
 * raises the estimate, a smaller one lowers it by 1/19 of that step (Frugal Streaming: Ma,
 * Muthukrishnan, Sandler, 2013). So a read notices when a replica is slower than usual, and asks
 * another one.
 *
 * Pure, in integers. One for each peer, and one for this node's own replica.
 */
#ifndef KVI_JOBS_LATENCY_H
#define KVI_JOBS_LATENCY_H

#include "system/base/base.h"

#define KVI_LATENCY_START_NS (10 * KVI_MS_NS)
#define KVI_LATENCY_MAX_NS   KVI_SECOND_NS
#define KVI_LATENCY_UNIT_NS  UINT64_C(500) /* the smallest step */

typedef struct kvi_latency {
    uint64_t p95_ns;
} kvi_latency;

static inline void kvi_latency_init(kvi_latency *l)
{
    l->p95_ns = KVI_LATENCY_START_NS;
}

static inline void kvi_latency_took(kvi_latency *l, uint64_t ns)
{
    uint64_t unit = kvi_max_u64(l->p95_ns / 256, KVI_LATENCY_UNIT_NS);

    if (ns > l->p95_ns)
        l->p95_ns = kvi_min_u64(l->p95_ns + 19 * unit, KVI_LATENCY_MAX_NS);
    else
        l->p95_ns -= kvi_min_u64(unit, l->p95_ns);
}

#endif
