/*
 * Spreads the voters of an existing cluster evenly over its zones.
 *
 * Each proposal also rebalances the voters (kvi_ring_swap_voters()). The voters may still be uneven
 * if a member was down during the last proposal, or if the stored document had uneven voters. A
 * voter corrects that only while all members run, because after a restore an absent member may have
 * a newer document.
 */
#include "cluster/decisions/impl.h"
#include "system/base/error.h"

/** Makes a document that differs only in its epoch. Proposing it rebalances the voters. */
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
    if (!d->cluster->ring || kvi_local_is_out(d->local) || !kvi_local_is_voter(d->local) ||
        !kvi_ring_has_uneven_voters(d->cluster->ring))
        return;
    d->voters_at = d->cluster->now_ns + KVI_ADVANCE_TURN_NS;
    if (!d->identity->probation.on && kvi_voters_is_driver(d) && kvi_changes_queue_own(d, decide))
        kvi_local_log(d->local, KV_LOG_WARN, "ring-change-not-decided",
                      kvi_log_text("error", kvi_error_detail()));
}

const kvi_timer kvi_voters_timer = {.due_ns = due_ns, .run = tick};
