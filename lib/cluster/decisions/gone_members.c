/*
 * Removes members without data that have ended without kv_leave(). A stored ring document may list
 * clients (KV_CLIENT) as members without data. If such members stayed in the ring, ring changes and
 * tombstone collection would wait for them forever. They would also count against the limit on the
 * number of members.
 *
 * 1. A voter removes such a member when it has been silent for KVI_GONE_MEMBERS_SILENT_NS, or at
 *    once if another living member has its address. Time in which the voter was suspended, or did
 *    not reach a majority of the voters, does not count.
 * 2. A member that was only disconnected is told that it was removed, and joins again
 *    (membership/rejoin.c).
 * 3. A member that is leaving, or was declared lost, does not return.
 * 4. A lost member that owns nothing is removed in the same way, but at once. Such a member was
 *    replaced while absent (missed.c), or has never had weight. Its removal needs no plan.
 * 5. A member whose store is in memory cannot return once it has stopped. If such a member stops
 *    during a plan, or before it has weight, no newcomer can replace it (missed.c). Plans would
 *    then wait forever. So a voter declares the member lost once it is dead and another living
 *    member has its address.
 * 6. A member whose release is too old (peers/features.h) is removed at once if it has no data yet.
 *    Its JOINs are then refused for a while, in case it returns by itself.
 */
#include <string.h>

#include "cluster/decisions/impl.h"
#include "cluster/peers/features.h"
#include "system/base/error.h"

static bool owns_nothing(const kvi_ring *ring, const kvi_ring_member *member)
{
    const kvi_ring *target = kvi_ring_target(ring);
    const kvi_ring_member *planned = target ? kvi_ring_member_of(target, member->node_id) : NULL;

    return member->weight == 0 && (!planned || planned->weight == 0);
}

bool kvi_gone_members_is_client(const kvi_ring *ring, const kvi_ring_member *member)
{
    return !member->lost && !member->missed && member->wanted == 0 && owns_nothing(ring, member);
}

static bool is_lost_for_good(const kvi_ring *ring, const kvi_ring_member *member)
{
    return member->lost && owns_nothing(ring, member);
}

static bool is_too_old(const kvi_decisions *d, const kvi_ring_member *member)
{
    const kvi_ring *ring = d->cluster->ring;

    return !member->missed && kvi_features_is_too_old(d->local, member->node_id) &&
           (owns_nothing(ring, member) || kvi_ring_stage(ring) == KVI_RING_FORMING);
}

static bool may_be_alive(const kvi_decisions *d, uint64_t node)
{
    enum kvi_gossip_state state = kvi_gossip_state(d->local->gossip, node);

    return state == KVI_GOSSIP_ALIVE || state == KVI_GOSSIP_SUSPECT;
}

static bool is_replaced(const kvi_decisions *d, const kvi_ring_member *member)
{
    uint32_t count;
    const kvi_ring_member *other = kvi_ring_members(d->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++, other++)
        if (other->node_id != member->node_id && strcmp(other->address, member->address) == 0 &&
            (other->node_id == d->cluster->self || may_be_alive(d, other->node_id)))
            return true;
    return false;
}

static bool is_gone(const kvi_decisions *d, const kvi_ring_member *member)
{
    const kvi_peer *peer = kvi_peers_find(d->local->peers, member->node_id);

    if (is_lost_for_good(d->cluster->ring, member) || is_too_old(d, member))
        return true;
    if (!peer || !kvi_gone_members_is_client(d->cluster->ring, member) ||
        may_be_alive(d, member->node_id))
        return false;
    return d->cluster->now_ns - kvi_reports_of(d, peer)->alive_at >= KVI_GONE_MEMBERS_SILENT_NS ||
           is_replaced(d, member);
}

/** Lists the members to remove, at most as many as one ring document can remove. Returns their
 *  number. */
static uint32_t find_gone(const kvi_decisions *d, kvi_ring_step steps[KVI_RING_STEPS_MAX])
{
    uint32_t members, count = 0;
    const kvi_ring_member *member = kvi_ring_members(d->cluster->ring, &members);
    uint32_t most = kvi_ring_target(d->cluster->ring) ? 1 : KVI_RING_STEPS_MAX;

    for (uint32_t i = 0; i < members && count < most; i++, member++)
        if (is_gone(d, member))
            steps[count++] = (kvi_ring_step){
                .what = KVI_RING_STEP_REMOVE, .node_id = member->node_id, .zone = ""};
    return count;
}

static int decide(const kvi_decisions *d, kvi_ring **out)
{
    kvi_ring_step steps[KVI_RING_STEPS_MAX];
    uint32_t count = find_gone(d, steps);
    int err = KV_OK;

    *out = NULL;
    /* During a plan, members are removed one at a time, in a way that lets the plan continue. */
    if (count > 0 && kvi_ring_target(d->cluster->ring))
        err = kvi_ring_leave(d->cluster->ring, steps[0].node_id, out);
    else if (count > 0)
        err = kvi_ring_apply(d->cluster->ring, steps, count, out);
    for (uint32_t i = 0; !err && i < count; i++) {
        const kvi_ring_member *member = kvi_ring_member_of(d->cluster->ring, steps[i].node_id);

        /* A member whose release is too old has its own log event, "peer-too-old". */
        if (!is_too_old(d, member))
            kvi_local_log(
                d->local, KV_LOG_INFO, member->lost ? "lost-member-removed" : "client-is-gone",
                kvi_log_id("node", member->node_id), kvi_log_text("address", member->address));
    }
    return err;
}

/** Returns a dead member whose store was in memory, and whose address another member has now. The
 *  dead member must be declared lost, or a plan would wait for it forever. NULL: there is none. */
static const kvi_ring_member *find_ended(const kvi_decisions *d)
{
    uint32_t count;
    const kvi_ring_member *member = kvi_ring_members(d->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++, member++) {
        /* A member that owns data need not be declared lost while no plan is in progress, because
         * the next plan can replace it. */
        bool replaceable = member->weight > 0 && !kvi_ring_target(d->cluster->ring);

        if (!member->lost && !replaceable &&
            !kvi_gone_members_is_client(d->cluster->ring, member) &&
            kvi_local_knows_dead(d->local, member->node_id) &&
            kvi_features_has(d->local, member->node_id, KVI_FEATURE_IN_MEMORY) &&
            is_replaced(d, member))
            return member;
    }
    return NULL;
}

static int decide_ended(const kvi_decisions *d, kvi_ring **out)
{
    const kvi_ring_member *member = find_ended(d);

    *out = NULL;
    if (!member)
        return KV_OK;
    kvi_local_log(d->local, KV_LOG_INFO, "member-in-memory-is-lost",
                  kvi_log_id("node", member->node_id), kvi_log_text("address", member->address));
    return kvi_plan_lose(d, member->node_id, out);
}

/** Updates when each member without data was last alive. Returns true if any member may have to be
 *  removed, now or later. `blind` says that this node was suspended or reaches no majority. All
 *  members without data then count as alive. */
static bool note_clients(kvi_decisions *d, bool blind)
{
    uint32_t count;
    const kvi_ring_member *member = kvi_ring_members(d->cluster->ring, &count);
    bool any = kvi_ring_target(d->cluster->ring) || kvi_ring_has_waiting(d->cluster->ring);

    for (uint32_t i = 0; i < count; i++, member++) {
        kvi_peer *peer = kvi_peers_find(d->local->peers, member->node_id);

        any = any || is_lost_for_good(d->cluster->ring, member) || member->missed;
        if (is_too_old(d, member)) {
            any = true;
            d->too_old.node = member->node_id;
            d->too_old.until_ns = d->cluster->now_ns + KVI_MINUTE_NS;
        }
        if (!peer || !kvi_gone_members_is_client(d->cluster->ring, member))
            continue;
        any = true;
        if (blind || kvi_reports_of(d, peer)->alive_at == 0 || may_be_alive(d, member->node_id))
            kvi_reports_of(d, peer)->alive_at = d->cluster->now_ns;
    }
    return any;
}

static uint64_t due_ns(const void *module)
{
    const kvi_decisions *d = module;

    return d->gone_members_at;
}

static void tick(void *module)
{
    kvi_decisions *d = module;

    kvi_ring_step steps[KVI_RING_STEPS_MAX];
    bool slept = d->cluster->now_ns - d->gone_members_at > KVI_GONE_MEMBERS_PERIOD_NS;

    d->gone_members_at = UINT64_MAX;
    if (!d->cluster->ring || kvi_local_is_out(d->local) || !kvi_local_is_voter(d->local) ||
        !note_clients(d, slept || !kvi_voters_reach_majority(d)))
        return;
    d->gone_members_at = d->cluster->now_ns + KVI_GONE_MEMBERS_PERIOD_NS;
    if (!kvi_voters_is_driver(d))
        return;
    if ((find_gone(d, steps) > 0 && kvi_changes_queue_own(d, decide)) ||
        (find_ended(d) && kvi_changes_queue_own(d, decide_ended)))
        kvi_local_log(d->local, KV_LOG_WARN, "ring-change-not-decided",
                      kvi_log_text("error", kvi_error_detail()));
}

void kvi_gone_members_refused(kvi_decisions *d)
{
    d->gone_members_at = d->cluster->now_ns;
}

const kvi_timer kvi_gone_members_timer = {.due_ns = due_ns, .run = tick};
