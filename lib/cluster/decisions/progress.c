/*
 * Evaluates the members' last reports: how far the plan has got, and which member the next document
 * has to wait for. advance.c asks for the reports.
 */
#include "cluster/decisions/impl.h"
#include "cluster/peers/features.h"

static void own_report(const kvi_decisions *d, kvi_report *out)
{
    const kvi_ring *ring = d->cluster->ring;

    *out = (kvi_report){.progress = {.epoch = kvi_ring_epoch(ring), .complete = true},
                        .store_err = d->disk.err ? d->disk.err : d->adopt_err,
                        .restored = d->cluster->restored};
    if (kvi_ring_target(ring)) {
        out->progress.complete = false;
        if (d->mover)
            d->mover->progress(d->local->user, &out->progress);
    }
    if (out->progress.err && d->mover && d->mover->unreached)
        out->source = d->mover->unreached(d->local->user);
    if (d->mover && d->mover->allows_plan && !d->mover->allows_plan(d->local->user)) {
        out->progress.complete = false;
    } else if (!kvi_ring_target(ring) && d->cluster->disk_is_low &&
               d->cluster->disk_is_low(d->cluster->user)) {
        /* While no plan is in progress, report a full disk, so that the next join gives this member
         * no further replicas (advance.c). */
        out->progress.complete = false;
        out->progress.err = KV_ENOSPC;
    }
    out->progress.stored = d->local->port->stored_bytes(d->local->user);
}

void kvi_progress_report_of(const kvi_decisions *d, uint64_t node, kvi_report *out)
{
    const kvi_peer *peer = kvi_peers_find(d->local->peers, node);

    *out = (kvi_report){.source = 0};
    if (node == d->cluster->self)
        own_report(d, out);
    else if (peer)
        *out = kvi_reports_of(d, peer)->last;
}

static bool is_given_up(const kvi_ring_step *steps, uint32_t count, uint64_t node)
{
    for (uint32_t i = 0; i < count; i++)
        if ((steps[i].lost || steps[i].what == KVI_RING_STEP_REPLACE_MISSED) &&
            steps[i].node_id == node)
            return true;
    return false;
}

/** Returns true if the plan gives partitions to a member that is unfit for them: it is silent, its
 *  disk has failed, or it is joining and cannot store data. Such a member blocks the plan even
 *  after it has reported that it is ready. The next stages would make keys depend on the unfit
 *  member, and remove the old copies of these keys. */
static bool is_unfit_owner(const kvi_decisions *d, const kvi_ring_member *member,
                           const kvi_report *report)
{
    const kvi_ring *ring = d->cluster->ring;
    const kvi_ring_member *planned = kvi_ring_member_of(kvi_ring_target(ring), member->node_id);

    return planned && planned->weight > 0 &&
           (!kvi_local_reaches(d->local, member->node_id) || kvi_report_has_bad_disk(report) ||
            (report->store_err && kvi_ring_is_newcomer(ring, member)));
}

/** Returns true if a new plan could give data to a member whose software version is not known
 *  yet. */
static bool may_be_too_old(const kvi_decisions *d, const kvi_ring_member *member)
{
    return member->weight == 0 && !kvi_ring_target(d->cluster->ring) &&
           !kvi_features_has(d->local, member->node_id, KVI_FEATURES);
}

/** Returns true if a plan with these steps would give weight, and so partitions, to a member that
 *  has none yet. */
static bool gets_weight(const kvi_ring_member *member, const kvi_ring_step *steps, uint32_t count)
{
    bool gets = member->wanted > 0;

    for (uint32_t i = 0; i < count; i++) {
        if (steps[i].newcomer == member->node_id)
            gets = true;
        else if (steps[i].node_id == member->node_id && steps[i].what != KVI_RING_STEP_ZONE)
            gets = steps[i].what == KVI_RING_STEP_WEIGHT && steps[i].weight > 0;
    }
    return gets && member->weight == 0;
}

/** Returns true if a member of a KV_SERIALIZABLE cluster reports, outside a plan, that it has not
 *  copied all data yet. If a plan made that member a voter, commits would stall, because during a
 *  plan they also need a majority of the new voters. */
static bool lacks_copy(const kvi_ring *ring, const kvi_wire_progress *progress)
{
    return kvi_ring_is_serializable(ring) && !progress->complete && !progress->err;
}

uint32_t kvi_progress_find_blocker(const kvi_decisions *d, const kvi_ring_step *steps,
                                   uint32_t count, kvi_blocker *out)
{
    const kvi_ring *ring = d->cluster->ring;
    uint32_t members, blockers = 0;
    const kvi_ring_member *member = kvi_ring_members(ring, &members);

    for (uint32_t i = 0; i < members; i++, member++) {
        kvi_blocker blocker = {.node = member->node_id};
        kvi_report report;

        if (member->lost || member->missed || is_given_up(steps, count, member->node_id))
            continue;
        kvi_progress_report_of(d, member->node_id, &report);
        blocker.progress = report.progress;
        if (blocker.progress.epoch != kvi_ring_epoch(ring) || may_be_too_old(d, member))
            blocker.why = KVI_BLOCKER_OUTDATED;
        else if (kvi_ring_target(ring)
                     ? !blocker.progress.complete || is_unfit_owner(d, member, &report)
                     : lacks_copy(ring, &blocker.progress) && gets_weight(member, steps, count))
            blocker.why = KVI_BLOCKER_MOVING_DATA;
        else
            continue;
        blockers++;
        /* Of the blocking members, preferably report one that lacks the current ring document. */
        if (blockers == 1 || blocker.why < out->why)
            *out = blocker;
    }
    return blockers;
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
