/*
 * Updates the addresses in the ring document when members have moved (membership/membership.h).
 *
 * 1. An address says where a member is now, not which member it is. A member that restarts at
 *    another address announces it by gossip, under its node id and with a greater incarnation.
 * 2. A voter writes the addresses of living members to the ring document, because a node that
 *    restarts looks for the other members at the document's addresses first. The voters take turns
 *    at this task (voters.c). All moves within KVI_ADDRESSES_PERIOD_NS go into one document.
 */
#include <string.h>

#include "cluster/decisions/impl.h"
#include "system/base/error.h"

static bool has_moved(const kvi_decisions *d, const kvi_ring_member *member)
{
    return !member->lost &&
           kvi_gossip_state(d->local->gossip, member->node_id) == KVI_GOSSIP_ALIVE &&
           strcmp(kvi_local_address_of(d->local, member), member->address) != 0;
}

void kvi_addresses_changed(kvi_decisions *d, uint64_t node)
{
    const kvi_ring_member *member =
        d->cluster->ring ? kvi_ring_member_of(d->cluster->ring, node) : NULL;

    if (member && has_moved(d, member))
        d->addresses_at =
            kvi_min_u64(d->addresses_at, d->cluster->now_ns + KVI_ADDRESSES_PERIOD_NS);
}

void kvi_addresses_announce(kvi_decisions *d)
{
    d->address_announced = false;
    d->addresses_at = d->cluster->now_ns;
}

static uint32_t list_moved(const kvi_decisions *d, kvi_ring_address *out)
{
    uint32_t count, moved = 0;
    const kvi_ring_member *members = kvi_ring_members(d->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (has_moved(d, &members[i]))
            out[moved++] =
                (kvi_ring_address){members[i].node_id, kvi_local_address_of(d->local, &members[i])};
    return moved;
}

static int decide(const kvi_decisions *d, kvi_ring **out)
{
    uint32_t count;
    kvi_ring_address *moved;
    int err;

    (void)kvi_ring_members(d->cluster->ring, &count);
    moved = kvi_mem_alloc(d->mem, count * sizeof *moved);
    if (!moved)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the addresses of members");
    err = kvi_ring_readdress(d->cluster->ring, moved, list_moved(d, moved), out);
    kvi_mem_free(d->mem, moved);
    return err;
}

static bool any_moved(const kvi_decisions *d)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(d->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (has_moved(d, &members[i]))
            return true;
    return false;
}

static uint64_t due_ns(const void *module)
{
    const kvi_decisions *d = module;

    return d->addresses_at;
}

static void tick(void *module)
{
    kvi_decisions *d = module;
    const kvi_ring_member *self;

    d->addresses_at = UINT64_MAX;
    if (!d->cluster->ring || kvi_local_is_out(d->local) || !d->local->has_network || !any_moved(d))
        return;
    /* A node that has moved pings all members first, because they refuse its other messages from
     * the new address. A node that has not moved does not ping, because it may send only a limited
     * number of gossip messages per period, and needs those to answer probes. */
    self = kvi_ring_member_of(d->cluster->ring, d->cluster->self);
    if (!d->address_announced && self && has_moved(d, self))
        kvi_gossip_ping_all(d->local->gossip, d->cluster->now_ns, d->local->gossip_port);
    d->address_announced = true;
    d->addresses_at = d->cluster->now_ns + KVI_ADDRESSES_PERIOD_NS;
    if (!kvi_probation_keeps_addresses(d->identity) && kvi_local_is_voter(d->local) &&
        kvi_voters_is_driver(d) && kvi_voters_reach_majority(d) && kvi_changes_queue_own(d, decide))
        kvi_local_log(d->local, KV_LOG_WARN, "ring-change-not-decided",
                      kvi_log_text("error", kvi_error_detail()));
}

const kvi_timer kvi_addresses_timer = {.due_ns = due_ns, .run = tick};
