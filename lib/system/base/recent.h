/*
 * An estimate that ages: the least or the greatest sample of the last few seconds, like the filters
 * of BBR (Cardwell et al., "BBR: Congestion-based congestion control", 2016).
 *
 * 1. A sample counts for at least KVI_RECENT_NS, and for less than twice that time. Without a
 *    sample that counts, the estimate is the default that the reader passes. So an estimate never
 *    outlives the samples that it is based on, whether or not traffic goes on.
 * 2. The owner uses either the functions for the least sample, or those for the greatest.
 * 3. A zeroed kvi_recent has no sample. A greatest sample of 0, or a least one of UINT64_MAX, is
 *    no sample.
 *
 * Nothing here reads a clock. Times are monotonic. The functions run on the thread of the struct's
 * owner.
 */
#ifndef KVI_BASE_RECENT_H
#define KVI_BASE_RECENT_H

#include "system/base/base.h"

#define KVI_RECENT_NS (UINT64_C(1) << 32) /* 4.3 s; a power of two spares a division */

typedef struct kvi_recent {
    uint64_t period;  /* index of the time period in which the last sample was taken */
    uint64_t best[2]; /* the best sample of `period`, and of the period before it */
} kvi_recent;

static inline void kvi_recent_note_greatest(kvi_recent *r, uint64_t sample, uint64_t now_ns)
{
    uint64_t period = now_ns / KVI_RECENT_NS;

    if (period > r->period)
        *r = (kvi_recent){period, {0, period == r->period + 1 ? r->best[0] : 0}};
    r->best[0] = kvi_max_u64(r->best[0], sample);
}

static inline uint64_t kvi_recent_greatest(const kvi_recent *r, uint64_t now_ns, uint64_t otherwise)
{
    uint64_t period = now_ns / KVI_RECENT_NS;
    uint64_t best =
        kvi_max_u64(period <= r->period + 1 ? r->best[0] : 0, period <= r->period ? r->best[1] : 0);

    return best ? best : otherwise;
}

static inline void kvi_recent_note_least(kvi_recent *r, uint64_t sample, uint64_t now_ns)
{
    kvi_recent_note_greatest(r, ~sample, now_ns);
}

static inline uint64_t kvi_recent_least(const kvi_recent *r, uint64_t now_ns, uint64_t otherwise)
{
    return ~kvi_recent_greatest(r, now_ns, ~otherwise);
}

#endif
