/*
 * The depth of a lane; see the header for the contract.
 */
#include "cluster/jobs/depth.h"

#define MEASURED_ROUNDS 4u
#define ROUND_LEAST     8u /* requests, so that one quick request is no mean */
/* Between two measurements: this time, or this many quick times if that is longer. */
#define PERIOD_NS       (2 * KVI_SECOND_NS)
#define PERIOD_ROUNDS   128u

void kvi_depth_init(kvi_depth *d)
{
    *d = (kvi_depth){.most = UINT64_MAX, .quick_ns = KVI_DEPTH_SLOW_NS, .rounds = MEASURED_ROUNDS};
}

/* Takes the mean of a round with few requests in flight. If requests were slow before, one slow
 * round ends the measurement, because it leaves a distant cluster idle. Otherwise the reason may be
 * one pause of a thread. */
static void measure(kvi_depth *d, uint64_t took_ns, uint64_t now_ns)
{
    bool first = d->rounds == MEASURED_ROUNDS;
    uint64_t shorter_ns = kvi_min_u64(d->quick_ns, took_ns);

    d->quick_ns = first ? took_ns : shorter_ns;
    d->rounds = first && shorter_ns >= KVI_DEPTH_SLOW_NS ? 0 : d->rounds - 1;
    d->measured_ns = now_ns;
}

static void end_round(kvi_depth *d, uint64_t now_ns)
{
    uint64_t took_ns = d->round.took_ns / d->round.count;

    if (d->rounds == 0)
        d->quick_ns = kvi_min_u64(d->quick_ns, took_ns);
    else if (d->round.flying <= KVI_DEPTH_LEAST)
        measure(d, took_ns, now_ns);
    if (d->rounds == 0 &&
        now_ns - d->measured_ns >= kvi_max_u64(PERIOD_NS, PERIOD_ROUNDS * d->quick_ns))
        d->rounds = MEASURED_ROUNDS;
    if (d->rounds > 0)
        d->most = KVI_DEPTH_LEAST;
    else if (d->quick_ns >= KVI_DEPTH_SLOW_NS)
        d->most = UINT64_MAX;
    else
        d->most =
            kvi_max_u64(KVI_DEPTH_LEAST, d->round.count * 2 * d->quick_ns /
                                             kvi_max_u64(now_ns - d->round.begun_ns, took_ns + 1));
}

void kvi_depth_count(kvi_depth *d, uint64_t flying, uint64_t took_ns, uint64_t now_ns)
{
    d->round.flying = kvi_max_u64(d->round.flying, flying);
    d->round.count++;
    d->round.took_ns += kvi_min_u64(took_ns, KVI_MINUTE_NS);
    if (d->round.count < kvi_max_u64(d->round.flying, ROUND_LEAST))
        return;
    end_round(d, now_ns);
    d->round.begun_ns = now_ns;
    d->round.flying = d->round.count = d->round.took_ns = 0;
}
