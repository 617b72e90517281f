/*
 * The voters of the ring document, as this node sees them: whether a majority is alive, which voter
 * gets a request, and which one makes the changes that no node has requested.
 */
#include "cluster/decisions/impl.h"
#include "cluster/port/silence.h"
#include "system/base/check.h"
#include "system/base/error.h"

bool kvi_voters_reach_majority(const kvi_decisions *d)
{
    uint32_t count, there = 0;
    const uint64_t *voters = kvi_ring_voters(d->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        there += kvi_local_reaches(d->local, voters[i]);
    return there > count / 2;
}

int kvi_voters_check_majority(const kvi_decisions *d)
{
    uint32_t count, dead = 0;
    const uint64_t *voters = kvi_ring_voters(d->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        dead += kvi_local_knows_dead(d->local, voters[i]);
    if (count - dead > count / 2)
        return KV_OK;
    for (uint32_t i = 0; i < count; i++)
        if (kvi_local_knows_dead(d->local, voters[i]))
            d->cluster->want_member(d->cluster->user, voters[i]);
    return kvi_error_set(KV_EUNAVAILABLE,
                         "no majority of the cluster's voters is alive: %u of %u are dead%s", dead,
                         count, kvi_silence_cause(d->cluster));
}

uint64_t kvi_voters_pick(const kvi_decisions *d, unsigned tries)
{
    unsigned turn = tries / KVI_CHANGE_TRIES;
    uint64_t reachable[KVI_RING_VOTERS_MAX];
    uint32_t count, n = 0;
    const uint64_t *voters = kvi_ring_voters(d->cluster->ring, &count);

    KVI_ASSERT(count > 0);
    for (uint32_t i = 0; i < count; i++)
        if (kvi_local_reaches(d->local, voters[i]))
            reachable[n++] = voters[i];
    return n > 0 ? reachable[turn % n] : voters[turn % count];
}

uint64_t kvi_voters_pick_driver(const kvi_decisions *d)
{
    uint64_t turn = (d->cluster->now_ns - d->adopted_at) / KVI_ADVANCE_TURN_NS;

    return kvi_voters_pick(d, (unsigned)(turn % 1024) * KVI_CHANGE_TRIES);
}

bool kvi_voters_is_driver(const kvi_decisions *d)
{
    return kvi_voters_pick_driver(d) == d->cluster->self;
}

bool kvi_voters_is_down(const void *user, const kvi_ring_member *member)
{
    const kvi_decisions *d = user;

    return kvi_ring_member_of(d->cluster->ring, member->node_id) &&
           !kvi_local_reaches(d->local, member->node_id);
}
