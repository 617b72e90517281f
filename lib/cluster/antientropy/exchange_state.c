/*
 * What the steps of an exchange share: its pending ranges, its partitions, and its failures; see
 * exchange.h.
 */
#include "cluster/antientropy/exchange.h"

void kvi_exchange_wake(kvi_exchange *s)
{
    s->all->woken = true;
    kvi_timers_invalidate(s->replica->cluster);
}

void kvi_exchange_abort(kvi_exchange *s, kvi_exchange_problem why)
{
    if (why.err == KV_ECANCELED && !why.by_peer)
        s->replica->closing = true;
    if (!s->aborted.err)
        s->aborted = why;
    kvi_exchange_wake(s);
}

bool kvi_exchange_is_live(kvi_exchange *s)
{
    const kvi_ring *ring = s->replica->cluster->ring;

    if (!s->aborted.err && (!ring || kvi_ring_bits(ring) != s->bits ||
                            (s->source && kvi_ring_epoch(ring) != s->epoch)))
        kvi_exchange_abort(s, kvi_exchange_here(KV_EBUSY));
    return !s->aborted.err;
}

void kvi_exchange_note_incomplete(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                                  kvi_exchange_problem why)
{
    if (!s->first.err)
        s->first = why;
    if (s->source && kvi_exchange_is_live(s))
        s->source->incomplete(s, space, first, last);
}

void kvi_exchange_fail(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                       kvi_exchange_problem why)
{
    s->counts.failed++;
    kvi_exchange_note_incomplete(s, space, first, last, why);
}

bool kvi_exchange_includes(const kvi_exchange *s, uint32_t space, uint32_t partition)
{
    return s->source ? s->source->includes(s, space, partition)
                     : kvi_trees_compares(s->trees, s->peer, space, partition);
}

bool kvi_exchange_may_fetch(const kvi_exchange *s, uint32_t space)
{
    if (kvi_cluster_is_strong(s->replica->cluster, space))
        return s->copying;
    return s->purpose != KVI_EXCHANGE_ORPHANS;
}

/* In a strong keyspace, a register that only this node has may hold a proposal that was never
 * decided. So an exchange must decide that register again by Paxos, unless the exchange is set to
 * only copy registers. */
bool kvi_exchange_only_takes(const kvi_exchange *s, uint32_t space)
{
    if (kvi_cluster_is_strong(s->replica->cluster, space))
        return s->copying;
    return s->purpose == KVI_EXCHANGE_INCOMING;
}

int kvi_exchange_push(kvi_exchange *s, const kvi_exchange_range *range)
{
    if (s->range_count == s->range_cap) {
        uint32_t cap = s->range_cap ? 2 * s->range_cap : 64;
        kvi_exchange_range *grown;

        if (cap > KVI_EXCHANGE_RANGES_MAX)
            return kvi_error_set(KV_EBUSY,
                                 "two replicas differ in too many ranges at the same time");
        grown = kvi_mem_resize(s->replica->mem, s->ranges, cap * sizeof *grown);
        if (!grown)
            return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %u ranges", (unsigned)cap);
        s->ranges = grown;
        s->range_cap = cap;
    }
    s->ranges[s->range_count++] = *range;
    return KV_OK;
}
