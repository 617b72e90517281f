/*
 * Delegates: in a large ring, a node that needs a report of every member does not connect to each.
 * The members form groups of KVI_DELEGATE_GROUP, in the order of their node ids. One member of each
 * group, its delegate, passes the requests on and the reports back.
 *
 * 1. A delegate keeps no state. So nodes may choose different delegates, and a lost message is
 *    repeated like any other (advance.c).
 * 2. The members of a group take turns, as the drivers do. So one that is reachable but does
 *    nothing cannot block a plan.
 * 3. A ring is large if it has distant members (neighbours.h). All of its members understand
 *    PROGRESS_VIA. A client that is no member asks each member itself.
 */
#include "membership/impl.h"
#include "membership/neighbours.h"

bool kvi_delegates_are_used(const kvi_membership *m)
{
    return kvi_neighbours_are_chosen(m->ring) && !m->client.is;
}

uint64_t kvi_delegates_pick(const kvi_membership *m, const kvi_ring_member *member)
{
    uint64_t turn = (m->cluster->now_ns - m->adopted_at) / KVI_ADVANCE_TURN_NS;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);
    uint32_t first = (uint32_t)(member - members) / KVI_DELEGATE_GROUP * KVI_DELEGATE_GROUP;

    for (uint32_t i = 0; i < KVI_DELEGATE_GROUP && kvi_delegates_are_used(m); i++) {
        uint32_t at = first + (uint32_t)((turn + i) % KVI_DELEGATE_GROUP);

        if (at >= count || members[at].lost || members[at].missed ||
            !kvi_membership_reaches(m, members[at].node_id))
            continue;
        return members[at].node_id == m->identity.node_id || members + at == member
                   ? 0
                   : members[at].node_id;
    }
    return 0;
}

bool kvi_delegates_pass_on(kvi_membership *m, uint64_t from, const kvi_wire_message *msg)
{
    const kvi_wire_progress_via *via = &msg->u.progress_via;
    uint64_t sender = via->answer ? via->member : via->asker;
    uint64_t receiver = via->answer ? via->asker : via->member;

    if (receiver == m->identity.node_id)
        return false;
    if (from == sender) /* passed on only once, so never in circles */
        kvi_membership_send(m, receiver, msg);
    return true;
}
