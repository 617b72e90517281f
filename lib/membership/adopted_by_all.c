/*
 * Finds out whether every member that is neither lost nor missed has adopted the ring document of
 * this node (kvi_cluster.adopted_by_all). A node deletes orphaned data only after that, and in a
 * ring that was split it does not ask each member itself (rebalance/orphans.h).
 *
 * 1. A voter collects the reports of the members (advance.c). Any other node asks its delegate
 *    (delegates.c), which asks the driver.
 * 2. A node answers only if it knows that all have the document. Otherwise it asks in turn, and
 *    knows it when it is asked again. No member goes back to an older document, so an answer stays
 *    true.
 */
#include "membership/impl.h"

static bool is_known(const kvi_membership *m)
{
    return m->cluster->adopted_by_all == kvi_ring_epoch(m->ring);
}

static void send_adopted(kvi_membership *m, uint64_t node, bool answer)
{
    const kvi_wire_message msg = {.kind = KVI_WIRE_ADOPTED,
                                  .u.adopted = {kvi_ring_epoch(m->ring), answer}};

    kvi_membership_send(m, node, &msg);
}

/** Asks, at most once in KVI_MEMBERSHIP_REPEAT_NS. asked: another node has asked this one. */
static void find_out(kvi_membership *m, bool asked)
{
    const kvi_ring_member *self = kvi_ring_member_of(m->ring, m->identity.node_id);
    uint64_t driver = kvi_voters_pick_driver(m), delegate;
    kvi_blocker blocker;

    if (!self || m->gone || is_known(m) || kvi_ring_target(m->ring) ||
        m->cluster->now_ns < m->ask_adopted_at)
        return;
    m->ask_adopted_at = m->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    if (driver != self->node_id && !(asked && kvi_voters_has_self(m))) {
        delegate = asked ? 0 : kvi_delegates_pick(m, self);
        send_adopted(m, delegate != 0 ? delegate : driver, false);
    } else if (kvi_advance_find_blocker(m, NULL, 0, &blocker) == 0) {
        m->cluster->adopted_by_all = kvi_ring_epoch(m->ring);
    } else {
        kvi_advance_collect(m);
    }
}

void kvi_adopted_by_all_receive(kvi_membership *m, uint64_t from, const kvi_wire_adopted *adopted)
{
    if (adopted->epoch != kvi_ring_epoch(m->ring))
        return;
    if (adopted->answer) {
        m->cluster->adopted_by_all = adopted->epoch;
        return;
    }
    find_out(m, true);
    if (is_known(m))
        send_adopted(m, from, true);
}

void kvi_adopted_by_all_tick(kvi_membership *m)
{
    if (!m->cluster->asks_adopted_by_all)
        return;
    m->cluster->asks_adopted_by_all = false;
    find_out(m, false);
}
