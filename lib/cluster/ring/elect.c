/*
 * Chooses the voters, which decide on the next ring document. Fixed rules derive the voters from
 * the members; see ring.h.
 *
 * A voter remains one as long as it has weight and is neither lost nor marked as absent (`missed`),
 * so that a change replaces as few voters as possible. The voters are spread evenly over the zones,
 * as far as the members allow, so that the failure of one zone should leave a majority.
 *
 * kvi_ring_elect() only adds and drops voters. Its result must be the same in all releases, because
 * nodes compute some documents independently, without a vote (force_new.c). Improvements therefore
 * belong in kvi_ring_swap_voters(), whose result is voted on.
 */
#include <string.h>

#include "cluster/ring/ring_impl.h"
#include "system/base/check.h"

#define RANK_DOWN KVI_RING_VOTERS_MAX /* rank of a member that is down: worse than any other */

static bool is_able(const kvi_ring_member *member)
{
    return member->weight > 0 && !member->lost && !member->missed;
}

static bool stays(const kvi_ring *ring, const kvi_ring_member *member)
{
    const kvi_ring_member *later =
        ring->target ? kvi_ring_member_of(ring->target, member->node_id) : member;

    return is_able(member) && later && is_able(later);
}

uint32_t kvi_ring_eligible_voters(const kvi_ring *ring)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < ring->member_count; i++)
        count += is_able(&ring->members[i]);
    return count;
}

/** Returns the number of voters in the zone of this member. */
static uint32_t beside(const kvi_ring *ring, uint32_t member)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < ring->head.voter_count; i++) {
        bool found;
        uint32_t at = kvi_ring_find(ring, ring->head.voters[i], &found);

        count += ring->zone_of[at] == ring->zone_of[member];
    }
    return count;
}

/* Returns the number of members that may vote and will stay after the plan. If there is no such
 * member, leaving members may vote too. The function then sets *any, and counts the leaving members
 * that may vote. */
static uint32_t count_able(const kvi_ring *ring, bool *any)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < ring->member_count; i++)
        count += stays(ring, &ring->members[i]);
    *any = count == 0;
    return *any ? kvi_ring_eligible_voters(ring) : count;
}

static bool may_vote(const kvi_ring *ring, const kvi_ring_member *member, bool any)
{
    return any ? is_able(member) : stays(ring, member);
}

static void drop(kvi_ring_head *head, uint32_t at)
{
    head->voter_count--;
    memmove(head->voters + at, head->voters + at + 1,
            (head->voter_count - at) * sizeof *head->voters);
}

/** Removes the last voter in the zone that has most voters. */
static void drop_one(kvi_ring *ring)
{
    uint32_t worst = 0, most = 0;

    for (uint32_t i = 0; i < ring->head.voter_count; i++) {
        bool found;
        uint32_t count = beside(ring, kvi_ring_find(ring, ring->head.voters[i], &found));

        if (count >= most) {
            most = count;
            worst = i;
        }
    }
    drop(&ring->head, worst);
}

/* Ranks a member as a candidate for voter. The rank is the number of voters already in its zone,
 * and the lowest rank is best. */
static uint32_t rank_of(const kvi_ring *ring, uint32_t member, kvi_ring_member_test *is_down,
                        const void *user)
{
    return is_down && is_down(user, &ring->members[member]) ? RANK_DOWN : beside(ring, member);
}

/** Returns the index of the best-ranked member that may vote and is not a voter yet. In a tie, the
 *  first one wins. Such a member must exist. */
static uint32_t find_best(const kvi_ring *ring, bool any, kvi_ring_member_test *is_down,
                          const void *user)
{
    uint32_t best = 0, fewest = UINT32_MAX;

    for (uint32_t i = 0; i < ring->member_count; i++) {
        uint32_t rank;

        if (!may_vote(ring, &ring->members[i], any) ||
            kvi_ring_is_voter(ring, ring->members[i].node_id))
            continue;
        rank = rank_of(ring, i, is_down, user);
        if (rank < fewest) {
            fewest = rank;
            best = i;
        }
    }
    return best;
}

static void add_voter(kvi_ring *ring, uint32_t best)
{
    kvi_ring_head *head = &ring->head;
    uint32_t at = 0;

    while (at < head->voter_count && head->voters[at] < ring->members[best].node_id)
        at++;
    memmove(head->voters + at + 1, head->voters + at,
            (head->voter_count - at) * sizeof *head->voters);
    head->voters[at] = ring->members[best].node_id;
    head->voter_count++;
}

void kvi_ring_elect(kvi_ring *ring)
{
    kvi_ring_head *head = &ring->head;
    bool any;
    uint32_t able = count_able(ring, &any);
    uint32_t wanted = able < KVI_RING_VOTERS_MAX ? able : KVI_RING_VOTERS_MAX;

    if (ring->turned) {
        KVI_ASSERT(ring->target);
        memcpy(head->voters, ring->target->head.voters, sizeof head->voters);
        head->voter_count = ring->target->head.voter_count;
        return;
    }
    /* No member can vote (`able` is 0) in only one case: the ring document is still being built,
     * and its plan has already switched reads to the new owners. That document later copies the
     * voters of the plan's target ring. */
    if (able == 0)
        return;
    wanted -= wanted % 2 == 0;
    for (uint32_t i = head->voter_count; i-- > 0;) {
        const kvi_ring_member *member = kvi_ring_member_of(ring, head->voters[i]);

        if (!member || !may_vote(ring, member, any))
            drop(head, i);
    }
    while (head->voter_count > wanted)
        drop_one(ring);
    while (head->voter_count < wanted)
        add_voter(ring, find_best(ring, any, NULL, NULL));
}

bool kvi_ring_swap_voters(kvi_ring *ring, kvi_ring_member_test *is_down, const void *user)
{
    kvi_ring *voting = ring->turned ? ring->target : ring;
    bool any, found, swapped = false;

    KVI_ASSERT(voting);
    (void)count_able(voting, &any);
    for (uint32_t i = 0; i < voting->head.voter_count;) {
        uint32_t voter = kvi_ring_find(voting, voting->head.voters[i], &found), best, rank;
        bool swaps;

        drop(&voting->head, i);
        best = find_best(voting, any, is_down, user);
        rank = rank_of(voting, voter, is_down, user);
        swaps = rank_of(voting, best, is_down, user) < rank && (rank == RANK_DOWN || !ring->target);
        add_voter(voting, swaps ? best : voter);
        swapped = swapped || swaps;
        i = swaps ? 0 : i + 1; /* the loop ends, because each swap improves the set of voters */
    }
    if (ring->turned)
        kvi_ring_elect(ring);
    return swapped;
}

bool kvi_ring_has_uneven_voters(const kvi_ring *ring)
{
    kvi_ring trial = *ring; /* a shallow copy is enough, because only `trial.head` is changed */

    return !ring->target && kvi_ring_swap_voters(&trial, NULL, NULL);
}
