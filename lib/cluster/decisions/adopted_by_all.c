/*
 * Finds out whether all members have adopted the ring document of this node
 * (kvi_cluster.adopted_by_all). Members that were declared lost, or were replaced while absent, do
 * not count. A node deletes orphaned data only after all members have the document. If the ring's
 * partitions were split, the node relies on the answer from this file instead of asking each member
 * (rebalance/orphans.h).
 *
 * 1. A voter collects the reports of the members (advance.c). Any other node asks the member that
 *    relays for its group (delegates.c). That member asks the voter that drives plans.
 * 2. A node answers only if it knows that all members have the document. Otherwise it stays silent
 *    and finds out, so that it can answer the repeated question. No member goes back to an older
 *    document, so an answer stays true.
 */
#include "cluster/decisions/impl.h"

static bool is_known(const kvi_decisions *d)
{
    return d->cluster->adopted_by_all == kvi_ring_epoch(d->cluster->ring);
}

static void send_adopted(kvi_decisions *d, uint64_t node, bool answer)
{
    const kvi_wire_message msg = {.kind = KVI_WIRE_ADOPTED,
                                  .u.adopted = {kvi_ring_epoch(d->cluster->ring), answer}};

    kvi_local_send(d->local, node, &msg);
}

/** Finds out whether all members have adopted this node's document. A voter polls the members, and
 *  any other node asks the voter that drives plans, at most once in KVI_MEMBERSHIP_REPEAT_NS.
 *  `asked` says that another node has asked this one to find out. */
static void find_out(kvi_decisions *d, bool asked)
{
    const kvi_ring_member *self = kvi_ring_member_of(d->cluster->ring, d->cluster->self);
    uint64_t driver = kvi_voters_pick_driver(d), delegate;
    kvi_blocker blocker;

    if (!self || kvi_local_is_out(d->local) || is_known(d) || kvi_ring_target(d->cluster->ring) ||
        d->cluster->now_ns < d->ask_adopted_at)
        return;
    d->ask_adopted_at = d->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    if (driver != self->node_id && !(asked && kvi_local_is_voter(d->local))) {
        delegate = asked ? 0 : kvi_delegates_pick(d, self);
        send_adopted(d, delegate != 0 ? delegate : driver, false);
    } else if (kvi_progress_find_blocker(d, NULL, 0, &blocker) == 0) {
        d->cluster->adopted_by_all = kvi_ring_epoch(d->cluster->ring);
    } else {
        kvi_progress_collect(d);
    }
}

void kvi_adopted_by_all_receive(kvi_decisions *d, uint64_t from, const kvi_wire_adopted *adopted)
{
    if (adopted->epoch != kvi_ring_epoch(d->cluster->ring))
        return;
    if (adopted->answer) {
        d->cluster->adopted_by_all = adopted->epoch;
        return;
    }
    find_out(d, true);
    if (is_known(d))
        send_adopted(d, from, true);
}

static uint64_t due_ns(const void *module)
{
    const kvi_decisions *d = module;

    return d->cluster->asks_adopted_by_all ? 0 : UINT64_MAX;
}

static void tick(void *module)
{
    kvi_decisions *d = module;

    d->cluster->asks_adopted_by_all = false;
    find_out(d, false);
}

const kvi_timer kvi_adopted_by_all_timer = {.due_ns = due_ns, .run = tick};
