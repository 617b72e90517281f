/*
 * The limits of all data that a node moves; see the header for the contract.
 */
#include "cluster/antientropy/window.h"

#include "cluster/port/background.h"

void kvi_window_init(kvi_window *w, const kvi_cluster *cluster, const kvi_budget *budget,
                     uint64_t rate)
{
    uint64_t bytes = budget ? budget->limit / KVI_WINDOW_BUDGET_DIVISOR : KVI_WINDOW_BYTES_DEFAULT;

    *w = (kvi_window){.cluster = cluster, .rate = rate, .resume_ns = UINT64_MAX};
    w->bytes_max = kvi_min_u64(bytes, KVI_WINDOW_BYTES_MAX);
    w->steps_max = (uint32_t)kvi_min_u64(bytes / KVI_WINDOW_STEP_BYTES + 1, KVI_WINDOW_STEPS_MAX);
}

/* Returns how long these bytes take at the rate. A peer may claim any size for an object. */
static uint64_t price_ns(const kvi_window *w, uint64_t bytes)
{
    return w->rate > 0 ? kvi_min_u64(bytes, UINT32_MAX) * KVI_SECOND_NS / w->rate : 0;
}

void kvi_window_settle(kvi_window *w, uint64_t expected, uint64_t bytes)
{
    uint64_t now_ns = w->cluster->now_ns;

    w->paid_ns = kvi_max_u64(w->paid_ns, now_ns - kvi_min_u64(now_ns, KVI_WINDOW_CREDIT_NS));
    w->paid_ns += price_ns(w, bytes);
    w->paid_ns -= kvi_min_u64(w->paid_ns, price_ns(w, expected));
}

static bool is_burst_full(const kvi_window *w)
{
    return w->burst.steps >= KVI_WINDOW_BURST_STEPS || w->burst.bytes >= KVI_WINDOW_BURST_BYTES ||
           (w->burst.steps > 0 && w->cluster->now_ns - w->burst.began_ns >= KVI_WINDOW_BURST_NS);
}

bool kvi_window_admit(kvi_window *w, uint64_t bytes)
{
    const kvi_cluster *c = w->cluster;
    uint64_t due_ns;

    if (!kvi_background_yields(c) || (is_burst_full(w) && w->busy == 0)) {
        w->burst.next_ns = c->now_ns + kvi_background_pause_ns(c, c->now_ns - w->burst.began_ns);
        w->burst.steps = 0;
        w->burst.bytes = 0;
    }
    if (is_burst_full(w))
        return false;
    due_ns = kvi_max_u64(w->paid_ns, w->burst.next_ns);
    if (c->now_ns < due_ns) {
        w->resume_ns = kvi_min_u64(w->resume_ns, due_ns);
        return false;
    }
    if (w->burst.steps++ == 0)
        w->burst.began_ns = c->now_ns;
    w->burst.bytes += bytes;
    kvi_window_settle(w, 0, bytes);
    return true;
}
