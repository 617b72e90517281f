/*
 * How far the members have got with the ring document and its plan, by their last reports, and
 * which member the next document has to wait for. advance.c asks for the reports.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/error.h"
#include "decisions/impl.h"

void kvi_progress_own(const kvi_decisions *d, kvi_wire_progress *out)
{
    const kvi_ring *ring = d->cluster->ring;

    *out = (kvi_wire_progress){.epoch = kvi_ring_epoch(ring), .complete = true};
    if (kvi_ring_target(ring)) {
        out->complete = false;
        if (d->mover)
            d->mover->progress(d->local->user, out);
    }
    out->stored = d->local->port->stored_bytes(d->local->user);
}

/** Finds the last reported progress of a member; epoch 0: it has reported none. */
static void progress_of(const kvi_decisions *d, uint64_t node, kvi_wire_progress *out)
{
    const kvi_peer *peer = kvi_peers_find(d->local->peers, node);

    *out = (kvi_wire_progress){.epoch = 0};
    if (node == d->cluster->self)
        kvi_progress_own(d, out);
    else if (peer)
        *out = kvi_reports_of(d, peer)->progress;
}

uint64_t kvi_progress_unreached_by(const kvi_decisions *d, uint64_t node)
{
    const kvi_peer *peer = kvi_peers_find(d->local->peers, node);
    const kvi_peer_reports *reports = peer ? kvi_reports_of(d, peer) : NULL;

    if (node == d->cluster->self)
        return d->mover && d->mover->unreached ? d->mover->unreached(d->local->user) : 0;
    return reports && reports->unreached.epoch == reports->progress.epoch ? reports->unreached.node
                                                                          : 0;
}

/** Returns true if the steps declare the member lost, or make it missed. */
static bool is_given_up(const kvi_ring_step *steps, uint32_t count, uint64_t node)
{
    for (uint32_t i = 0; i < count; i++)
        if ((steps[i].lost || steps[i].what == KVI_RING_STEP_REPLACE_MISSED) &&
            steps[i].node_id == node)
            return true;
    return false;
}

uint32_t kvi_progress_find_blocker(const kvi_decisions *d, const kvi_ring_step *steps,
                                   uint32_t count, kvi_blocker *out)
{
    const kvi_ring *ring = d->cluster->ring;
    uint32_t members, blockers = 0;
    const kvi_ring_member *member = kvi_ring_members(ring, &members);

    for (uint32_t i = 0; i < members; i++, member++) {
        kvi_blocker blocker = {.node = member->node_id};

        if (member->lost || member->missed || is_given_up(steps, count, member->node_id))
            continue;
        progress_of(d, member->node_id, &blocker.progress);
        if (blocker.progress.epoch != kvi_ring_epoch(ring))
            blocker.why = KVI_BLOCKER_OUTDATED;
        else if (kvi_ring_target(ring) && !blocker.progress.complete)
            blocker.why = KVI_BLOCKER_MOVING_DATA;
        else
            continue;
        if (blocker.why == KVI_BLOCKER_MOVING_DATA && blocker.progress.err == KV_EUNAVAILABLE)
            blocker.unreached = kvi_progress_unreached_by(d, member->node_id);
        blockers++;
        /* A member without the current document is reported first. */
        if (blockers == 1 || blocker.why < out->why)
            *out = blocker;
    }
    return blockers;
}

void kvi_progress_explain_blocker(const kvi_decisions *d, const kvi_blocker *blocker, char *out,
                                  size_t size)
{
    const kvi_ring_member *member = kvi_ring_member_of(d->cluster->ring, blocker->node);
    const kvi_ring_member *other = kvi_ring_member_of(d->cluster->ring, blocker->unreached);
    const kvi_wire_progress *p = &blocker->progress;
    int len = snprintf(out, size, "node %016" PRIx64 " at %s ", blocker->node,
                       member ? member->address : "?");
    size_t at = kvi_min_size(len > 0 ? (size_t)len : 0, size - 1);

    if (!kvi_local_reaches(d->local, blocker->node))
        (void)snprintf(out + at, size - at,
                       "cannot be reached from %s: start it, or declare it lost",
                       kvi_gossip_address(d->local->gossip, d->cluster->self));
    else if (blocker->why == KVI_BLOCKER_OUTDATED)
        (void)snprintf(out + at, size - at, "has not adopted the newest ring document yet");
    else if (other)
        (void)snprintf(out + at, size - at,
                       "cannot copy data from node %016" PRIx64
                       " at %s, which does not answer it: start that node, or check the network "
                       "between the two",
                       other->node_id, other->address);
    else if (p->err)
        (void)snprintf(out + at, size - at, "cannot copy data at the moment (%s)",
                       kvi_error_name(p->err));
    else
        (void)snprintf(out + at, size - at,
                       "is copying data: %" PRIu32 " of %" PRIu32 " partitions are complete",
                       p->partitions_done, p->partitions);
}

/** Returns the estimated size of all members' stores. Members that have not reported theirs count
 *  like the others, in proportion to their weight. */
static uint64_t estimate_stored(const kvi_decisions *d)
{
    uint32_t members;
    const kvi_ring_member *member = kvi_ring_members(d->cluster->ring, &members);
    uint64_t stored = 0, reported = 0, all = 0;

    for (uint32_t i = 0; i < members; i++, member++) {
        kvi_wire_progress p;

        all += member->weight;
        progress_of(d, member->node_id, &p);
        if (p.epoch == 0 || member->weight == 0)
            continue;
        stored += p.stored;
        reported += member->weight;
    }
    return reported > 0 ? stored / reported * all + stored % reported * all / reported : 0;
}

void kvi_progress_state(const kvi_decisions *d, kvi_plan_state *out)
{
    const kvi_ring *ring = d->cluster->ring;
    uint32_t members;
    const kvi_ring_member *member = kvi_ring_members(ring, &members);
    kvi_blocker blocker;

    *out = (kvi_plan_state){.epoch = kvi_ring_epoch(ring), .plan = kvi_ring_plan_id(ring)};
    for (uint32_t i = 0; i < members; i++, member++) {
        kvi_wire_progress p;

        progress_of(d, member->node_id, &p);
        if (member->lost || p.epoch != out->epoch)
            continue;
        out->bytes_done += p.bytes_done;
        out->bytes += p.bytes;
        out->partitions_done += p.partitions_done;
        out->partitions += p.partitions;
    }
    out->ring_partitions = UINT32_C(1) << kvi_ring_bits(ring);
    out->splits = kvi_ring_splits(ring);
    out->stored = estimate_stored(d);
    out->blockers = kvi_progress_find_blocker(d, NULL, 0, &blocker);
    if (out->blockers == 0)
        return;
    out->waits_for = blocker.node;
    kvi_progress_explain_blocker(d, &blocker, out->why, sizeof out->why);
}

void kvi_progress_poll(kvi_decisions *d)
{
    uint64_t now = d->cluster->now_ns;

    if (now >= d->poll_until)
        d->advance_at = now;
    d->poll_until = now + KVI_CHANGE_AGE_NS;
}

void kvi_progress_poll_now(kvi_decisions *d)
{
    d->poll_until = 0;
    kvi_progress_poll(d);
}

void kvi_progress_collect(kvi_decisions *d)
{
    uint64_t now = d->cluster->now_ns;

    if (now >= d->collect_until)
        d->advance_at = now;
    d->collect_until = now + KVI_CHANGE_AGE_NS;
}

bool kvi_progress_all_reported(const kvi_decisions *d, uint64_t since_ns)
{
    KVI_MAP_EACH(i, &d->local->peers->map) {
        const kvi_peer *peer = kvi_map_at(&d->local->peers->map, i)->value;

        if (peer->member && kvi_reports_of(d, peer)->progress_at < since_ns &&
            kvi_local_reaches(d->local, peer->node))
            return false;
    }
    return true;
}
