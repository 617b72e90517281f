/*
 * Delegates: in a large ring, a node that needs a report of every member does not connect to each
 * of them. The members form groups of KVI_DELEGATE_GROUP, in the order of their node ids. One
 * member of each group, its delegate, passes the requests on and the reports back.
 *
 * 1. A delegate keeps no state. So nodes may choose different delegates, and a lost message is
 *    repeated like any other (advance.c).
 * 2. The members of a group take turns as its delegate. So a delegate that is reachable but does
 *    nothing cannot block a plan.
 * 3. A ring is large if it has distant members (peers/neighbours.h). All of its members understand
 *    PROGRESS_VIA. A client that is no member asks each member itself.
 */
#include "cluster/decisions/impl.h"
#include "cluster/peers/neighbours.h"

bool kvi_delegates_are_used(const kvi_decisions *d)
{
    return kvi_neighbours_are_chosen(d->cluster->ring) && !d->cluster->outside;
}

uint64_t kvi_delegates_pick(const kvi_decisions *d, const kvi_ring_member *member)
{
    uint64_t turn = (d->cluster->now_ns - d->adopted_at) / KVI_ADVANCE_TURN_NS;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(d->cluster->ring, &count);
    uint32_t first = (uint32_t)(member - members) / KVI_DELEGATE_GROUP * KVI_DELEGATE_GROUP;

    for (uint32_t i = 0; i < KVI_DELEGATE_GROUP && kvi_delegates_are_used(d); i++) {
        uint32_t at = first + (uint32_t)((turn + i) % KVI_DELEGATE_GROUP);

        if (at >= count || members[at].lost || members[at].missed ||
            !kvi_local_reaches(d->local, members[at].node_id))
            continue;
        return members[at].node_id == d->cluster->self || members + at == member
                   ? 0
                   : members[at].node_id;
    }
    return 0;
}

bool kvi_delegates_pass_on(kvi_decisions *d, uint64_t from, const kvi_wire_message *msg)
{
    const kvi_wire_progress_via *via = &msg->u.progress_via;
    uint64_t sender = via->answer ? via->member : via->asker;
    uint64_t receiver = via->answer ? via->asker : via->member;

    if (receiver == d->cluster->self)
        return false;
    if (from == sender) /* a message is forwarded only once, so it cannot loop */
        kvi_local_send(d->local, receiver, msg);
    return true;
}
