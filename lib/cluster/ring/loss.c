/*
 * Prevents ring changes from assigning keys to members that were declared lost; see the header for
 * the rules.
 */
#include "cluster/ring/loss.h"

#include <inttypes.h>

#include "cluster/ring/ring_impl.h"
#include "system/base/error.h"

typedef struct risks {
    uint64_t receiver; /* a lost member to which the plan gives keys; 0: none */
    bool of_abort;     /* aborting the plan could lose a write that only a new owner has */
} risks;

static void add_risks(const kvi_ring *ring, const kvi_ring *target, uint64_t lost,
                      uint32_t partition, unsigned placement, risks *r)
{
    uint64_t from[KVI_RING_N_MAX], to[KVI_RING_N_MAX], lost_gainer = 0;
    unsigned old = kvi_ring_primaries(ring, partition, placement, from);
    unsigned planned = kvi_ring_primaries(target, partition, placement, to);
    unsigned old_left = 0, gainers_left = 0, planned_left = 0;

    for (unsigned i = 0; i < old; i++)
        old_left += from[i] != lost && !kvi_ring_is_lost(ring, from[i]);
    for (unsigned i = 0; i < planned; i++) {
        bool gains = !kvi_ring_is_primary(ring, partition, placement, to[i]);
        bool is_left = to[i] != lost && !kvi_ring_is_lost(ring, to[i]);

        planned_left += is_left;
        gainers_left += gains && is_left;
        if (gains && !is_left)
            lost_gainer = to[i];
    }
    if (planned_left < old_left && (lost_gainer != 0 || planned_left == 0))
        r->receiver = lost_gainer != 0 ? lost_gainer : to[0];
    if (old - old_left > old / 2 && gainers_left > 0)
        r->of_abort = true;
}

/* Returns the risks that lost members pose to the plan. If `lost` is not 0, the member with that id
 * also counts as lost. */
static risks risks_of(const kvi_ring *ring, const kvi_ring *target, uint64_t lost)
{
    bool seen[KVI_RING_PLACEMENTS] = {false};
    risks r = {0, false};

    for (uint32_t i = 0; i < ring->space_count; i++) {
        unsigned placement = ring->spaces[i].placement;

        for (uint32_t p = 0; !seen[placement] && p < ring->partitions; p++)
            add_risks(ring, target, lost, p, placement, &r);
        seen[placement] = true;
    }
    return r;
}

uint64_t kvi_ring_find_lost_owner(const kvi_ring *ring)
{
    for (uint32_t i = 0; ring && i < ring->member_count; i++)
        if (ring->members[i].lost && ring->members[i].weight > 0)
            return ring->members[i].node_id;
    return 0;
}

int kvi_ring_check_receivers(const kvi_ring *ring, const kvi_ring *target)
{
    uint64_t node;

    if (ring->head.stage == KVI_RING_FORMING || kvi_ring_find_lost_owner(target) == 0)
        return KV_OK;
    node = risks_of(ring, target, 0).receiver;
    return node == 0
               ? KV_OK
               : kvi_error_set(KV_EINVAL,
                               "the plan would give keys to node %016" PRIx64
                               ", which is lost: remove or replace it first, or in the same plan",
                               node);
}

int kvi_ring_remove_lost(kvi_ring **ring)
{
    kvi_ring *planned = *ring, *target = NULL, *old = NULL;
    uint64_t node;
    int err = kvi_ring_copy(planned->target, planned->head.epoch, &target);

    while (!err && (node = kvi_ring_find_lost_owner(target)) != 0) {
        kvi_ring *next = NULL;

        err = kvi_ring_leave(target, node, &next);
        kvi_ring_free(target);
        target = next;
    }
    *ring = NULL;
    if (!err)
        err = kvi_ring_copy(planned, planned->head.epoch - 1, &old);
    if (!err)
        err = kvi_ring_begin(old, target, NULL, 0, ring);
    kvi_ring_free(old);
    kvi_ring_free(target);
    kvi_ring_free(planned);
    return err;
}

bool kvi_ring_loss_aborts(const kvi_ring *ring, uint64_t node_id)
{
    const kvi_ring_member *member = kvi_ring_member_of(ring, node_id);
    risks r;

    if (!ring->target || ring->turned || !member || member->lost)
        return false;
    r = risks_of(ring, ring->target, node_id);
    return (r.receiver != 0 || kvi_ring_is_newcomer(ring, member)) && !r.of_abort;
}

static enum kvi_ring_fate as_before(const void *user, uint64_t newcomer)
{
    (void)user;
    (void)newcomer;
    return KVI_RING_FATE_AS_BEFORE;
}

int kvi_ring_lose(const kvi_ring *ring, uint64_t node_id, kvi_ring **out)
{
    kvi_ring *aborted;
    int err;

    if (!kvi_ring_loss_aborts(ring, node_id))
        return kvi_ring_mark_lost(ring, node_id, out);
    err = kvi_ring_abandon(ring, as_before, NULL, &aborted);
    if (err)
        return err;
    /* Undo the abort's increment of the epoch, so that one document both aborts the plan and marks
     * the member as lost. With two documents, reads could cut over to the new owners in between. */
    aborted->head.epoch = ring->head.epoch;
    err = kvi_ring_mark_lost(aborted, node_id, out);
    kvi_ring_free(aborted);
    return err;
}
