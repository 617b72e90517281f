/*
 * Updates the addresses in the ring document when members have moved (membership.h).
 *
 * 1. An address says where a member is now, not which member it is. A member that restarts at
 *    another address announces it by gossip, under its node id and with a greater incarnation
 *    (gossip.h, 2).
 * 2. A voter writes the addresses of living members to the ring document, because a node that
 *    restarts looks for the others there first. It collects changes for KVI_ADDRESSES_PERIOD_NS.
 *    The voters take turns (advance.c, 1).
 * 3. Nodes of 9eb56f1 accept messages of a member only from the address in their ring document.
 *    So they ignore a member that has moved until a newer voter has written its address.
 */
#include <string.h>

#include "base/error.h"
#include "membership/impl.h"

static bool has_moved(const kvi_membership *m, const kvi_ring_member *member)
{
    return !member->lost && kvi_gossip_state(m->gossip, member->node_id) == KVI_GOSSIP_ALIVE &&
           strcmp(kvi_addresses_current(m, member), member->address) != 0;
}

void kvi_addresses_changed(kvi_membership *m, uint64_t node)
{
    const kvi_ring_member *member = m->ring ? kvi_ring_member_of(m->ring, node) : NULL;

    if (member && has_moved(m, member))
        m->moved_at = kvi_min_u64(m->moved_at, m->cluster->now_ns + KVI_ADDRESSES_PERIOD_NS);
}

/* Lists the members that have moved. Returns their number. `out` has space for all members. */
static uint32_t list_moved(const kvi_membership *m, kvi_ring_address *out)
{
    uint32_t count, moved = 0;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (has_moved(m, &members[i]))
            out[moved++] =
                (kvi_ring_address){members[i].node_id, kvi_addresses_current(m, &members[i])};
    return moved;
}

int kvi_addresses_decide(const kvi_membership *m, kvi_ring **out)
{
    uint32_t count;
    kvi_ring_address *moved;
    int err;

    (void)kvi_ring_members(m->ring, &count);
    moved = kvi_mem_alloc(m->env->mem, count * sizeof *moved);
    if (!moved)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the addresses of members");
    err = kvi_ring_readdress(m->ring, moved, list_moved(m, moved), out);
    kvi_mem_free(m->env->mem, moved);
    return err;
}

static bool any_moved(const kvi_membership *m)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (has_moved(m, &members[i]))
            return true;
    return false;
}

void kvi_addresses_tick(kvi_membership *m)
{
    const kvi_ring_member *self;

    if (m->cluster->now_ns < m->moved_at)
        return;
    m->moved_at = UINT64_MAX;
    if (!m->ring || m->gone || !m->transport || !any_moved(m))
        return;
    /* Before any other message, which members would refuse from a new address. If all nodes pinged
     * each other, they would have no messages left to answer probes. */
    self = kvi_ring_member_of(m->ring, m->identity.node_id);
    if (!m->greeted && self && has_moved(m, self))
        kvi_gossip_ping_all(m->gossip, m->cluster->now_ns, m->gossip_port);
    m->greeted = true;
    m->moved_at = m->cluster->now_ns + KVI_ADDRESSES_PERIOD_NS;
    if (!kvi_probation_keeps_addresses(m) && kvi_voters_has_self(m) && kvi_voters_is_driver(m) &&
        kvi_voters_reach_majority(m) && kvi_changes_queue_own(m, kvi_addresses_decide))
        kvi_membership_log(m, KV_LOG_WARN, "ring-change-not-decided",
                           kvi_log_text("error", kvi_error_detail()));
}
