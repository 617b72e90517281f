/*
 * Plans: the target within a document; see the headers for the contract.
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/ring/policy.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

const char *kvi_ring_target_fault(const kvi_ring *ring, const kvi_ring *target)
{
    const kvi_ring_head *a = &ring->head, *b = &target->head;

    if (target->target)
        return "its target has a target, too";
    if (memcmp(a->uuid, b->uuid, sizeof a->uuid) != 0 || a->token_seed != b->token_seed ||
        a->secret[0] != b->secret[0] || a->secret[1] != b->secret[1] || a->bits != b->bits ||
        a->splits != b->splits || a->stage != b->stage || a->next_space_id != b->next_space_id ||
        ring->space_count != target->space_count)
        return "its target belongs to another ring";
    for (uint32_t i = 0; i < target->member_count; i++) {
        const kvi_ring_member *to = &target->members[i];
        const kvi_ring_member *from = kvi_ring_member_of(ring, to->node_id);

        if (!from || strcmp(from->address, to->address) != 0)
            return "its target has a member that the ring does not know";
    }
    return kvi_ring_spaces_fault(ring, target);
}

/* --- lost and missed members ----------------------------------------------------------------- */

typedef struct nodes {
    const uint64_t *ids;
    uint32_t count;
    const kvi_ring *target; /* the ring that the new plan leads to; NULL: none */
} nodes;

static void mark_lost(kvi_ring_member *member, const void *user)
{
    const nodes *lost = user;

    for (uint32_t i = 0; i < lost->count; i++)
        if (lost->ids[i] == member->node_id) {
            member->lost = true;
            member->missed = false;
            member->wanted = 0;
        }
    if (lost->target && kvi_ring_is_missed(lost->target, member->node_id))
        member->missed = true;
}

/* Checks that some member could still vote after two changes: the members in `lost` are marked as
 * lost, and the members with the flag `missed` in lost->target are marked as absent. */
static int check_left(const kvi_ring *ring, const nodes *lost)
{
    uint32_t left = kvi_ring_eligible_voters(ring);

    for (uint32_t i = 0; i < ring->member_count && lost->target; i++)
        left -= ring->members[i].weight > 0 && !ring->members[i].missed &&
                kvi_ring_is_missed(lost->target, ring->members[i].node_id);
    for (uint32_t i = 0; i < lost->count; i++) {
        const kvi_ring_member *m = kvi_ring_member_of(ring, lost->ids[i]);

        for (uint32_t k = 0; k < i && m; k++)
            if (lost->ids[k] == lost->ids[i])
                m = NULL;
        left -= m && m->weight > 0 && !m->lost && !m->missed;
    }
    return left > 0
               ? KV_OK
               : kvi_error_set(
                     KV_EINVAL,
                     "cannot declare all members with a weight lost: none would be left to vote");
}

int kvi_ring_mark_lost(const kvi_ring *ring, uint64_t node_id, kvi_ring **out)
{
    nodes lost = {&node_id, 1, NULL};
    kvi_ring *made, *target = NULL;
    uint32_t at;
    int err = kvi_ring_require_member(ring, node_id, &at);

    if (err)
        return err;
    if (ring->members[at].lost) {
        *out = NULL;
        return KV_OK;
    }
    err = ring->turned ? KV_OK : check_left(ring, &lost);
    if (!err && ring->target)
        err = check_left(ring->target, &lost);
    if (!err)
        err = kvi_ring_copy_with(ring, ring->head.epoch + 1, mark_lost, &lost, &made);
    if (err)
        return err;
    if (ring->target)
        err = kvi_ring_copy_with(ring->target, made->head.epoch, mark_lost, &lost, &target);
    return kvi_ring_continue_plan(ring, err, made, target, out);
}

bool kvi_ring_is_missed(const kvi_ring *ring, uint64_t node_id)
{
    const kvi_ring_member *m = kvi_ring_member_of(ring, node_id);

    return m && m->missed;
}

bool kvi_ring_is_lost_or_missed(const kvi_ring *ring, uint64_t node_id)
{
    const kvi_ring_member *m = kvi_ring_member_of(ring, node_id);

    return m && (m->lost || m->missed);
}

static void end_missed(kvi_ring_member *member, const void *user)
{
    const uint64_t *node_id = user;

    if (member->node_id == *node_id)
        member->missed = false;
}

int kvi_ring_end_missed(const kvi_ring *ring, uint64_t node_id, kvi_ring **out)
{
    uint32_t at;
    int err = kvi_ring_require_member(ring, node_id, &at);

    if (err)
        return err;
    if (!ring->members[at].missed) {
        *out = NULL;
        return KV_OK;
    }
    if (ring->target)
        return kvi_error_set(KV_EBUSY, "another plan to change the ring is in progress: wait until "
                                       "it is complete, or abort it");
    return kvi_ring_copy_with(ring, ring->head.epoch + 1, end_missed, &node_id, out);
}

/* --- the stages of a plan -------------------------------------------------------------------- */

int kvi_ring_begin(const kvi_ring *ring, const kvi_ring *target, const uint64_t *lost,
                   uint32_t lost_count, kvi_ring **out)
{
    const char *fault = kvi_ring_target_fault(ring, target);
    nodes gone = {lost, lost_count, target};
    kvi_ring *made, *copy = NULL;
    int err;

    if (ring->target)
        return kvi_error_set(KV_EBUSY, "another plan to change the ring is in progress: wait until "
                                       "it is complete, or abort it");
    if (fault)
        return kvi_error_set(KV_EINVAL, "a plan to change the ring is invalid: %s", fault);
    for (uint32_t i = 0; i < lost_count; i++)
        if (!kvi_ring_member_of(ring, lost[i]) || kvi_ring_member_of(target, lost[i]))
            return kvi_error_set(
                KV_EINVAL, "node %016" PRIx64 " is declared lost, but the plan does not remove it",
                lost[i]);
    err = check_left(ring, &gone);
    if (!err)
        err = kvi_ring_copy_with(ring, ring->head.epoch + 1, mark_lost, &gone, &made);
    if (err)
        return err;
    made->head.plan = target->head.plan;
    err = kvi_ring_copy(target, made->head.epoch, &copy);
    return kvi_ring_continue_plan(ring, err, made, copy, out);
}

static int set_turned(const kvi_ring *ring, bool turned, kvi_ring **out)
{
    kvi_ring *made;
    int err = kvi_ring_copy(ring, ring->head.epoch + 1, &made);

    if (!err)
        err = kvi_ring_continue_plan(ring, KV_OK, made, NULL, &made);
    if (err)
        return err;
    made->turned = turned;
    kvi_ring_elect(made);
    *out = made;
    return KV_OK;
}

int kvi_ring_turn(const kvi_ring *ring, kvi_ring **out)
{
    if (!ring->target || ring->turned) {
        *out = NULL;
        return KV_OK;
    }
    return set_turned(ring, true, out);
}

int kvi_ring_commit(const kvi_ring *ring, kvi_ring **out)
{
    if (!ring->target) {
        *out = NULL;
        return KV_OK;
    }
    if (!ring->turned)
        return kvi_error_set(KV_EBUSY, "the ring's new owners are not in use yet");
    return kvi_ring_copy(ring->target, ring->head.epoch + 1, out);
}

/* Undoes the effects of an aborted plan on a member. `user` is the plan's target. If the plan was
 * to change the member's weight, clears the requested weight, which would start the same plan
 * again. If the member still owns partitions, clears `missed`, because the member is no longer
 * being replaced. */
static void stop_waiting(kvi_ring_member *member, const void *user)
{
    const kvi_ring_member *planned = kvi_ring_member_of(user, member->node_id);

    if (planned && planned->weight != member->weight)
        member->wanted = 0;
    if (member->weight > 0)
        member->missed = false;
}

int kvi_ring_abort(const kvi_ring *ring, kvi_ring **out)
{
    int err;

    if (!ring->target) {
        *out = NULL;
        return KV_OK;
    }
    if (ring->turned)
        return kvi_error_set(KV_EBUSY,
                             "too late to abort the change of the ring: the new owners are in use");
    err = kvi_ring_copy_with(ring, ring->head.epoch + 1, stop_waiting, ring->target, out);
    if (!err)
        (*out)->head.plan = 0;
    return err;
}

bool kvi_ring_is_newcomer(const kvi_ring *ring, const kvi_ring_member *member)
{
    const kvi_ring *target = kvi_ring_target(ring);
    const kvi_ring_member *planned = target ? kvi_ring_member_of(target, member->node_id) : NULL;

    return member->weight == 0 && !member->lost && planned && planned->weight > 0;
}

bool kvi_ring_can_abandon(const kvi_ring *ring)
{
    uint32_t count, lost = 0;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);
    const kvi_ring_space *spaces;
    bool can_vote = false;

    for (uint32_t i = 0; i < count; i++) {
        lost += members[i].weight > 0 && members[i].lost;
        can_vote = can_vote || (members[i].weight > 0 && !members[i].lost && !members[i].missed);
    }
    spaces = kvi_ring_spaces(ring, &count);
    for (uint32_t i = 0; i < count; i++)
        if (lost > kvi_ring_effective_n(ring, spaces[i].placement) / 2)
            return false;
    return can_vote;
}

int kvi_ring_turn_back(const kvi_ring *ring, kvi_ring **out)
{
    KVI_ASSERT(ring->turned && kvi_ring_eligible_voters(ring) > 0);
    return set_turned(ring, false, out);
}

typedef struct fates {
    const kvi_ring *ring;
    enum kvi_ring_fate (*of)(const void *user, uint64_t newcomer);
    const void *user;
} fates;

static void meet_fate(kvi_ring_member *member, const void *user)
{
    const fates *f = user;
    const kvi_ring_member *planned = kvi_ring_member_of(f->ring->target, member->node_id);
    enum kvi_ring_fate fate;

    if (!planned || !kvi_ring_is_newcomer(f->ring, member)) {
        stop_waiting(member, f->ring->target);
        return;
    }
    fate = f->of(f->user, member->node_id);
    if (fate != KVI_RING_FATE_AS_BEFORE)
        member->wanted = fate == KVI_RING_FATE_NO_WEIGHT ? 0 : planned->weight;
    member->missed = fate == KVI_RING_FATE_MISSED;
}

int kvi_ring_abandon(const kvi_ring *ring,
                     enum kvi_ring_fate (*fate)(const void *user, uint64_t newcomer),
                     const void *user, kvi_ring **out)
{
    const fates f = {ring, fate, user};
    int err;

    KVI_ASSERT(ring->target && !ring->turned);
    err = kvi_ring_copy_with(ring, ring->head.epoch + 1, meet_fate, &f, out);
    if (!err)
        (*out)->head.plan = 0;
    return err;
}

unsigned kvi_ring_holders(const kvi_ring *ring, uint32_t partition, unsigned placement,
                          uint64_t out_nodes[KVI_RING_HOLDERS_MAX], unsigned *primaries)
{
    uint64_t later[KVI_RING_N_MAX];
    unsigned own = kvi_ring_primaries(ring, partition, placement, out_nodes);
    unsigned count = own, more = 0;

    if (ring->target)
        more = kvi_ring_primaries(ring->target, partition, placement, later);
    for (unsigned i = 0; i < more; i++) {
        unsigned seen = 0;

        while (seen < own && out_nodes[seen] != later[i])
            seen++;
        if (seen == own)
            out_nodes[count++] = later[i];
    }
    *primaries = own;
    return count;
}

bool kvi_ring_is_holder(const kvi_ring *ring, uint32_t partition, unsigned placement, uint64_t node)
{
    return kvi_ring_is_primary(ring, partition, placement, node) ||
           (ring->target && kvi_ring_is_primary(ring->target, partition, placement, node));
}

bool kvi_ring_gains(const kvi_ring *ring, uint32_t partition, unsigned placement, uint64_t node)
{
    return ring->target && kvi_ring_is_primary(ring->target, partition, placement, node) &&
           !kvi_ring_is_primary(ring, partition, placement, node);
}

bool kvi_ring_must_compare(const kvi_ring *ring, uint32_t partition, unsigned placement,
                           uint64_t node)
{
    if (ring->target && placement == KVI_RING_CHANGING)
        return kvi_ring_is_primary(ring->target, partition, placement, node);
    return kvi_ring_gains(ring, partition, placement, node);
}
