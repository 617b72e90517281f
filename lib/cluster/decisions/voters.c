/*
 * The voters of the ring document, as this node sees them: whether a majority is alive, which voter
 * gets a request, and which one makes the changes that no node has requested.
 *
 * Each proposal improves the voters (kvi_ring_swap_voters()). They may still be unevenly spread,
 * because a member was down then, or an older release made the document. The driver corrects that
 * only while all members run: after a restore, an absent one may have a newer document.
 */
#include "cluster/decisions/impl.h"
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
                         "no majority of the cluster's voters is alive: %u of %u are dead", dead,
                         count);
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

/** Makes a copy of the document, in which the proposal swaps voters. */
static int decide(const kvi_decisions *d, kvi_ring **out)
{
    const kvi_ring *ring = d->cluster->ring;
    uint32_t count;
    const kvi_ring_member *member = kvi_ring_members(ring, &count);
    bool due = kvi_ring_has_uneven_voters(ring);

    for (uint32_t i = 0; due && i < count; i++, member++)
        due = member->weight == 0 || member->lost || !kvi_voters_is_down(d, member);
    *out = NULL;
    return due ? kvi_ring_skip(ring, kvi_ring_epoch(ring) + 1, kvi_ring_next_space_id(ring), out)
               : KV_OK;
}

static uint64_t due_ns(const void *module)
{
    return ((const kvi_decisions *)module)->voters_at;
}

static void tick(void *module)
{
    kvi_decisions *d = module;

    d->voters_at = UINT64_MAX;
    if (!d->cluster->ring || d->local->gone || !kvi_local_is_voter(d->local) ||
        !kvi_ring_has_uneven_voters(d->cluster->ring))
        return;
    d->voters_at = d->cluster->now_ns + KVI_ADVANCE_TURN_NS;
    if (!d->identity->probation.on && kvi_voters_is_driver(d) && kvi_changes_queue_own(d, decide))
        kvi_local_log(d->local, KV_LOG_WARN, "ring-change-not-decided",
                      kvi_log_text("error", kvi_error_detail()));
}

const kvi_timer kvi_voters_timer = {.due_ns = due_ns, .run = tick};
