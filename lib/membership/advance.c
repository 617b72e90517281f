/*
 * Advances a plan to change the ring from stage to stage (ring/ring.h). The driver is the voter
 * that asks the members for their progress, and queues the next stage when all are ready.
 *
 * 1. The voters take turns as the driver. So a voter that is reachable but does nothing cannot
 *    block the plan. Two drivers at a time do no harm, because the Paxos register of the next
 *    document decides on one only (propose.c).
 * 2. The driver needs only the ring document and the answers of the members. It stores nothing, so
 *    any voter can continue the plan.
 * 3. The next stage begins when every member that is neither lost nor missed has the current
 *    document durably, and has received all data of its incoming partitions. If it leaves, it has
 *    also sent all data that the new owners lack.
 * 4. Members that wait for their weight get it by a plan that begins without a request, when no
 *    other plan is in progress. Some of them replace a member that is away (missed.c).
 * 5. In a large ring, requests and reports go through delegates (delegates.c). The last few members
 *    that a stage waits for are asked directly.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/error.h"
#include "membership/features.h"
#include "membership/impl.h"

/* --- the progress of the members -------------------------------------------------------------- */

static void own_progress(const kvi_membership *m, kvi_wire_progress *out)
{
    const kvi_ring *ring = m->ring;

    *out = (kvi_wire_progress){.epoch = kvi_ring_epoch(ring), .complete = true};
    if (kvi_ring_target(ring)) {
        out->complete = false;
        if (m->mover)
            m->mover->look(m->user, out);
    }
    out->stored = kvi_lsm_size(m->lsm);
}

/** Finds the last reported progress of a member; epoch 0: it has reported none. */
static void progress_of(const kvi_membership *m, uint64_t node, kvi_wire_progress *out)
{
    const kvi_peer *peer = kvi_peers_find(m->peers, node);

    *out = (kvi_wire_progress){.epoch = 0};
    if (node == m->identity.node_id)
        own_progress(m, out);
    else if (peer)
        *out = peer->progress;
}

/** Returns the member that has data for `node`, but cannot be reached from it; 0: none. */
static uint64_t unreached_by(const kvi_membership *m, uint64_t node)
{
    const kvi_peer *peer = kvi_peers_find(m->peers, node);

    if (node == m->identity.node_id)
        return m->mover && m->mover->unreached ? m->mover->unreached(m->user) : 0;
    return peer && peer->unreached.epoch == peer->progress.epoch ? peer->unreached.node : 0;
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

uint32_t kvi_advance_find_blocker(const kvi_membership *m, const kvi_ring_step *steps,
                                  uint32_t count, kvi_blocker *out)
{
    const kvi_ring *ring = m->ring;
    uint32_t members, held = 0;
    const kvi_ring_member *member = kvi_ring_members(ring, &members);

    for (uint32_t i = 0; i < members; i++, member++) {
        kvi_blocker hold = {.node = member->node_id};

        if (member->lost || member->missed || is_given_up(steps, count, member->node_id))
            continue;
        progress_of(m, member->node_id, &hold.progress);
        if (hold.progress.epoch != kvi_ring_epoch(ring))
            hold.why = KVI_BLOCKER_OUTDATED;
        else if (kvi_ring_target(ring) && !hold.progress.complete)
            hold.why = KVI_BLOCKER_MOVING_DATA;
        else
            continue;
        if (hold.why == KVI_BLOCKER_MOVING_DATA && hold.progress.err == KV_EUNAVAILABLE)
            hold.unreached = unreached_by(m, member->node_id);
        held++;
        /* A member without the current document is reported first. */
        if (held == 1 || hold.why < out->why)
            *out = hold;
    }
    return held;
}

void kvi_advance_explain_blocker(const kvi_membership *m, const kvi_blocker *hold, char *out,
                                 size_t size)
{
    const kvi_ring_member *member = kvi_ring_member_of(m->ring, hold->node);
    const kvi_ring_member *other = kvi_ring_member_of(m->ring, hold->unreached);
    const kvi_wire_progress *p = &hold->progress;
    int len = snprintf(out, size, "node %016" PRIx64 " at %s ", hold->node,
                       member ? member->address : "?");
    size_t at = kvi_min_size(len > 0 ? (size_t)len : 0, size - 1);

    if (!kvi_membership_reaches(m, hold->node))
        (void)snprintf(out + at, size - at,
                       "cannot be reached from %s: start it, or declare it lost",
                       kvi_gossip_address(m->gossip, m->identity.node_id));
    else if (hold->why == KVI_BLOCKER_OUTDATED)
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
static uint64_t estimate_stored(const kvi_membership *m)
{
    uint32_t members;
    const kvi_ring_member *member = kvi_ring_members(m->ring, &members);
    uint64_t stored = 0, told = 0, all = 0;

    for (uint32_t i = 0; i < members; i++, member++) {
        kvi_wire_progress p;

        all += member->weight;
        progress_of(m, member->node_id, &p);
        if (p.epoch == 0 || member->weight == 0)
            continue;
        stored += p.stored;
        told += member->weight;
    }
    return told > 0 ? stored / told * all + stored % told * all / told : 0;
}

void kvi_advance_state(const kvi_membership *m, kvi_plan_state *out)
{
    const kvi_ring *ring = m->ring;
    uint32_t members;
    const kvi_ring_member *member = kvi_ring_members(ring, &members);
    kvi_blocker hold;

    *out = (kvi_plan_state){.epoch = kvi_ring_epoch(ring), .plan = kvi_ring_plan_id(ring)};
    for (uint32_t i = 0; i < members; i++, member++) {
        kvi_wire_progress p;

        progress_of(m, member->node_id, &p);
        if (member->lost || p.epoch != out->epoch)
            continue;
        out->bytes_done += p.bytes_done;
        out->bytes += p.bytes;
        out->partitions_done += p.partitions_done;
        out->partitions += p.partitions;
    }
    out->ring_partitions = UINT32_C(1) << kvi_ring_bits(ring);
    out->splits = kvi_ring_splits(ring);
    out->stored = estimate_stored(m);
    out->held = kvi_advance_find_blocker(m, NULL, 0, &hold);
    if (out->held == 0)
        return;
    out->waits_for = hold.node;
    kvi_advance_explain_blocker(m, &hold, out->why, sizeof out->why);
}

/* --- asking for progress, and reporting it ---------------------------------------------------- */

/** Returns true if the member has reported that it is ready for the next stage. */
static bool is_done(const kvi_ring *ring, const kvi_wire_progress *p)
{
    return p->epoch == kvi_ring_epoch(ring) && p->complete;
}

/** Asks a member for its progress, through a delegate unless that is 0. */
static void ask_member(kvi_membership *m, uint64_t node, uint64_t delegate, bool move)
{
    uint64_t epoch = kvi_ring_epoch(m->ring);
    const kvi_wire_message direct = {.kind = KVI_WIRE_PROGRESS_ASK,
                                     .u.progress_ask = {epoch, move}};
    const kvi_wire_message via = {
        .kind = KVI_WIRE_PROGRESS_VIA,
        .u.progress_via = {m->identity.node_id, node, .move = move, .progress.epoch = epoch}};

    kvi_membership_send(m, delegate != 0 ? delegate : node, delegate != 0 ? &via : &direct);
}

static void ask_members(kvi_membership *m, bool all)
{
    uint32_t count;
    const kvi_ring_member *member = kvi_ring_members(m->ring, &count);
    kvi_blocker hold = {.why = KVI_BLOCKER_OUTDATED};
    uint32_t held = kvi_advance_find_blocker(m, NULL, 0, &hold);
    bool move = kvi_ring_target(m->ring) && (held == 0 || hold.why != KVI_BLOCKER_OUTDATED);
    bool many = all || held > KVI_DELEGATE_GROUP;

    if (move) {
        m->moving = kvi_ring_epoch(m->ring);
        if (m->mover)
            m->mover->now(m->user);
    }
    for (uint32_t i = 0; i < count; i++, member++) {
        const kvi_peer *peer = kvi_peers_find(m->peers, member->node_id);

        if (peer && (all || !is_done(m->ring, &peer->progress)))
            ask_member(m, member->node_id, many ? kvi_delegates_pick(m, member) : 0, move);
    }
}

/** Names the former node of this directory to a driver, if it is lost and this node waits for its
 *  place (missed.c). No plan waits for a lost member, and its loss can make a new voter the driver.
 *  So the name goes ahead of the report that lets the plan begin. Otherwise this node would get
 *  other partitions, and the only copies of strong values that it has would be lost. */
static void tell_lost_former(kvi_membership *m, uint64_t driver)
{
    const kvi_wire_message msg = {.kind = KVI_WIRE_FORMER,
                                  .u.former = {m->origin.former, m->origin.salvaged}};
    const kvi_ring_member *self = kvi_ring_member_of(m->ring, m->identity.node_id);
    const kvi_ring_member *former = kvi_ring_member_of(m->ring, m->origin.former);

    if (!self || self->wanted == 0 || kvi_ring_target(m->ring) || !former || !former->lost ||
        former->weight == 0)
        return;
    /* The driver's features may still be unknown. Versions with strong keyspaces have this one. */
    if (kvi_ring_has_strong(m->ring) || kvi_features_has(m, driver, KVI_FEATURE_MISSED))
        kvi_membership_send(m, driver, &msg);
}

static void tell(kvi_membership *m, uint64_t node)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_PROGRESS}, link = {.kind = KVI_WIRE_UNREACHED};

    tell_lost_former(m, node);
    own_progress(m, &msg.u.progress);
    link.u.unreached.epoch = msg.u.progress.epoch;
    link.u.unreached.node = unreached_by(m, m->identity.node_id);
    if (msg.u.progress.err == KV_EUNAVAILABLE && kvi_features_has(m, node, KVI_FEATURE_UNREACHED))
        kvi_membership_send(m, node, &link);
    kvi_membership_send(m, node, &msg);
}

static void tell_via(kvi_membership *m, uint64_t node, uint64_t delegate)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_PROGRESS_VIA,
                            .u.progress_via = {node, m->identity.node_id, .answer = true,
                                               .unreached = unreached_by(m, m->identity.node_id)}};

    tell_lost_former(m, node);
    own_progress(m, &msg.u.progress_via.progress);
    kvi_membership_send(m, delegate, &msg);
}

/** Starts to move data, if a voter says that all members have the plan of this epoch. */
static void take_order(kvi_membership *m, uint64_t from, uint64_t epoch, bool move)
{
    const kvi_ring *ring = m->ring;

    if (move && epoch == kvi_ring_epoch(ring) && kvi_ring_target(ring) &&
        kvi_ring_is_voter(ring, from) && m->mover)
        m->mover->now(m->user);
}

void kvi_advance_receive_progress_ask(kvi_membership *m, uint64_t from,
                                      const kvi_wire_progress_ask *ask)
{
    take_order(m, from, ask->epoch, ask->move);
    tell(m, from);
}

/* --- driving ---------------------------------------------------------------------------------- */

static bool is_under_way(const kvi_ring *ring)
{
    return kvi_ring_target(ring) || kvi_ring_has_waiting(ring);
}

/** Logs the member that the plan waits for, at most once in KVI_ADVANCE_LOG_BLOCKED_NS. */
static void complain(kvi_membership *m, const kvi_blocker *hold)
{
    char why[KVI_BLOCKER_TEXT_MAX];

    if (m->cluster->now_ns < m->log_blocked_at)
        return;
    m->log_blocked_at = m->cluster->now_ns + KVI_ADVANCE_LOG_BLOCKED_NS;
    kvi_advance_explain_blocker(m, hold, why, sizeof why);
    kvi_membership_log(m, KV_LOG_WARN, "ring-change-waits",
                       kvi_log_number("epoch", kvi_ring_epoch(m->ring)), kvi_log_text("for", why));
}

/** As the driver, queues the next stage if no member holds it up. */
static void look(kvi_membership *m)
{
    kvi_blocker hold;
    kvi_ring_step step;

    if (!is_under_way(m->ring) || !kvi_voters_has_self(m) || !kvi_voters_is_driver(m))
        return;
    if (kvi_advance_find_blocker(m, &step, kvi_missed_find_replacement(m, &step), &hold) > 0) {
        if (hold.why == KVI_BLOCKER_MOVING_DATA && m->moving != kvi_ring_epoch(m->ring))
            m->advance_at = m->cluster->now_ns; /* all have the plan: the next tick tells them */
        complain(m, &hold);
    } else if (kvi_changes_queue_own(m, kvi_advance_decide))
        kvi_membership_log(m, KV_LOG_WARN, "ring-change-not-decided",
                           kvi_log_text("error", kvi_error_detail()));
}

int kvi_advance_decide(const kvi_membership *m, kvi_ring **out)
{
    const kvi_ring *ring = m->ring;
    kvi_ring_step step;
    kvi_blocker hold;
    uint32_t steps;

    *out = NULL;
    if (!is_under_way(ring))
        return KV_OK;
    steps = kvi_missed_find_replacement(m, &step);
    if (kvi_advance_find_blocker(m, &step, steps, &hold) > 0)
        return KV_OK;
    if (!kvi_ring_target(ring))
        return kvi_ring_plan(ring, kvi_rng_next(&m->cluster->rng) | 1, &step, steps, out);
    return kvi_ring_is_turned(ring) ? kvi_ring_commit(ring, out) : kvi_ring_turn(ring, out);
}

void kvi_advance_receive_progress(kvi_membership *m, uint64_t from,
                                  const kvi_wire_progress *progress)
{
    kvi_peer *peer = kvi_peers_find(m->peers, from);

    if (!peer || progress->epoch < peer->progress.epoch)
        return; /* a later report has arrived before this one */
    peer->progress = *progress;
    peer->progress_at = m->cluster->now_ns;
    if (!kvi_delegates_are_used(m))
        look(m);
    else if (m->look_at == UINT64_MAX) /* checking all members for each report is too slow */
        m->look_at = m->cluster->now_ns + KVI_ADVANCE_LOOK_NS;
    kvi_plans_end_fulfilled(m);
}

void kvi_advance_receive_via(kvi_membership *m, uint64_t from, const kvi_wire_progress_via *via)
{
    kvi_peer *peer = kvi_peers_find(m->peers, via->member);

    if (!via->answer) {
        take_order(m, via->asker, via->progress.epoch, via->move);
        tell_via(m, via->asker, from);
    } else if (peer && peer->member) {
        if (via->progress.epoch >= peer->progress.epoch)
            peer->unreached = (kvi_wire_unreached){via->progress.epoch, via->unreached};
        kvi_advance_receive_progress(m, via->member, &via->progress);
    }
}

void kvi_advance_receive_unreached(kvi_membership *m, uint64_t from,
                                   const kvi_wire_unreached *unreached)
{
    kvi_peer *peer = kvi_peers_find(m->peers, from);

    if (peer)
        peer->unreached = *unreached;
}

/** Reports a new document to the driver, so that it need not ask. A member that waits for its
 *  weight does so directly, because the driver has to know its features (missed.c). */
static void report_adopted(kvi_membership *m)
{
    const kvi_ring_member *self = kvi_ring_member_of(m->ring, m->identity.node_id);
    uint64_t driver = kvi_voters_pick_driver(m);
    uint64_t delegate = self && self->wanted == 0 ? kvi_delegates_pick(m, self) : 0;

    if (driver == m->identity.node_id)
        return;
    if (delegate != 0)
        tell_via(m, driver, delegate);
    else
        tell(m, driver);
}

void kvi_advance_adopted(kvi_membership *m)
{
    m->adopted_at = m->cluster->now_ns;
    kvi_client_members_ring_adopted(m);
    m->log_blocked_at = m->cluster->now_ns + KVI_ADVANCE_LOG_BLOCKED_NS;
    if (!is_under_way(m->ring) || m->client.is)
        return;
    m->advance_at = m->cluster->now_ns + (kvi_delegates_are_used(m) ? KVI_ADVANCE_PERIOD_NS : 0);
    report_adopted(m);
}

void kvi_advance_poll_members(kvi_membership *m)
{
    uint64_t now = m->cluster->now_ns;

    if (now >= m->poll_until)
        m->advance_at = now;
    m->poll_until = now + KVI_CHANGE_AGE_NS;
}

void kvi_advance_collect(kvi_membership *m)
{
    uint64_t now = m->cluster->now_ns;

    if (now >= m->collect_until)
        m->advance_at = now;
    m->collect_until = now + KVI_CHANGE_AGE_NS;
}

void kvi_advance_tick(kvi_membership *m)
{
    uint64_t now = m->cluster->now_ns;
    bool watched = now < m->poll_until, collects = now < m->collect_until;

    if (now >= m->look_at) {
        m->look_at = UINT64_MAX;
        look(m);
    }
    if (now < m->advance_at)
        return;
    m->advance_at = UINT64_MAX;
    if (!m->ring || m->gone || (!watched && !collects && !is_under_way(m->ring)))
        return;
    m->advance_at = now + KVI_ADVANCE_PERIOD_NS;
    if (watched || collects || kvi_voters_is_driver(m))
        ask_members(m, watched);
    look(m);
}
