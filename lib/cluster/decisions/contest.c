/*
 * Tracks how long the votes of one epoch take to become durable. vote.c reports the times, and
 * propose.c paces its attempts by them. Votes that are faster than a proposer's shortest pause have
 * no effect.
 */
#include "cluster/decisions/impl.h"

kvi_contest *kvi_contest_of(kvi_decisions *d, uint64_t epoch)
{
    if (d->proposal.contest.epoch != epoch)
        d->proposal.contest = (kvi_contest){.epoch = epoch};
    return &d->proposal.contest;
}

void kvi_contest_allow_for_disks(kvi_contest *c, uint64_t ns)
{
    c->disks_ns = kvi_max_u64(c->disks_ns, kvi_min_u64(ns, KVI_PROPOSE_DISKS_MAX_NS));
}

void kvi_contest_voted(kvi_decisions *d, uint64_t epoch, bool for_rival, uint64_t took_ns)
{
    uint64_t ns = kvi_min_u64(2 * took_ns, KVI_PROPOSE_DISKS_MAX_NS);
    kvi_contest *c;

    if (!d->cluster->ring || epoch != kvi_ring_epoch(d->cluster->ring) + 1 ||
        ns < KVI_PROPOSE_PAUSE_NS)
        return;
    c = kvi_contest_of(d, epoch);
    kvi_contest_allow_for_disks(c, ns);
    if (for_rival)
        c->resume_ns = kvi_max_u64(c->resume_ns, d->cluster->now_ns + ns);
    else
        d->proposal.retry_at = kvi_max_u64(d->proposal.retry_at, d->cluster->now_ns + ns / 2);
}
