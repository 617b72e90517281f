/*
 * Removes clients (KV_CLIENT) that have joined as members without data and ended without
 * kv_leave(). Otherwise ring changes and tombstone collection would wait for them forever, and they
 * would use up the limited number of members.
 *
 * 1. A voter removes such a member when it has been silent for KVI_CLIENT_MEMBERS_SILENT_NS, or at
 *    once if another living member has its address. If the member's version does not return by
 *    itself (2), or is unknown, the limit is KVI_CLIENT_MEMBERS_SILENT_OLD_NS. Time in which the
 *    voter was suspended, or did not reach a majority of the voters, does not count.
 * 2. A member that was only disconnected is told that it was removed (leave.c). It then asks for
 *    admission again, under the same node id, and its requests continue meanwhile. Its writes stay
 *    with their coordinators, because witnesses may have forgotten them. Only a node without any
 *    data returns in this way. Otherwise it could bring back keys whose tombstones were collected
 *    in the meantime.
 * 3. A member that is leaving, or was declared lost, does not return.
 * 4. A lost member that owns nothing is removed in the same way, but at once. It is a member that
 *    was missed (missed.c), or a newcomer that has never had weight. No plan is needed for that.
 * 5. A member whose store was in memory cannot return after it has ended. If it ends during a plan,
 *    or before it has weight, it cannot be replaced (missed.c), and plans would wait for it
 *    forever. So a voter declares it lost when it is dead and another living member has its
 *    address.
 */
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "membership/features.h"
#include "membership/impl.h"
#include "membership/join_proof.h"

/* --- the voter -------------------------------------------------------------------------------- */

/** Returns true if the member owns nothing, and gets nothing by the plan in progress. */
static bool owns_nothing(const kvi_ring *ring, const kvi_ring_member *member)
{
    const kvi_ring *target = kvi_ring_target(ring);
    const kvi_ring_member *planned = target ? kvi_ring_member_of(target, member->node_id) : NULL;

    return member->weight == 0 && (!planned || planned->weight == 0);
}

/** Returns true if the member has no data, and is not going to get any. */
static bool is_client(const kvi_ring *ring, const kvi_ring_member *member)
{
    return !member->lost && !member->missed && member->wanted == 0 && owns_nothing(ring, member);
}

static bool is_lost_for_good(const kvi_ring *ring, const kvi_ring_member *member)
{
    return member->lost && owns_nothing(ring, member);
}

static bool is_there(const kvi_membership *m, uint64_t node)
{
    enum kvi_gossip_state state = kvi_gossip_state(m->gossip, node);

    return state == KVI_GOSSIP_ALIVE || state == KVI_GOSSIP_SUSPECT;
}

/** Returns true if another living member has the address of this one. */
static bool is_replaced(const kvi_membership *m, const kvi_ring_member *member)
{
    uint32_t count;
    const kvi_ring_member *other = kvi_ring_members(m->ring, &count);

    for (uint32_t i = 0; i < count; i++, other++)
        if (other->node_id != member->node_id && strcmp(other->address, member->address) == 0 &&
            (other->node_id == m->identity.node_id || is_there(m, other->node_id)))
            return true;
    return false;
}

static bool is_gone(const kvi_membership *m, const kvi_ring_member *member)
{
    const kvi_peer *peer = kvi_peers_find(m->peers, member->node_id);
    bool returns = kvi_features_has(m, member->node_id, KVI_FEATURE_RETURNS);
    uint64_t limit_ns = returns ? KVI_CLIENT_MEMBERS_SILENT_NS : KVI_CLIENT_MEMBERS_SILENT_OLD_NS;

    if (is_lost_for_good(m->ring, member))
        return true;
    if (!peer || !is_client(m->ring, member) || is_there(m, member->node_id))
        return false;
    return m->cluster->now_ns - peer->there_at >= limit_ns || is_replaced(m, member);
}

/** Lists the members to remove, at most as many as one document can remove. Returns their
 *  number. */
static uint32_t find_gone(const kvi_membership *m, kvi_ring_step steps[KVI_RING_STEPS_MAX])
{
    uint32_t members, count = 0;
    const kvi_ring_member *member = kvi_ring_members(m->ring, &members);
    uint32_t most = kvi_ring_target(m->ring) ? 1 : KVI_RING_STEPS_MAX;

    for (uint32_t i = 0; i < members && count < most; i++, member++)
        if (is_gone(m, member))
            steps[count++] = (kvi_ring_step){
                .what = KVI_RING_STEP_REMOVE, .node_id = member->node_id, .zone = ""};
    return count;
}

int kvi_client_members_decide(const kvi_membership *m, kvi_ring **out)
{
    kvi_ring_step steps[KVI_RING_STEPS_MAX];
    uint32_t count = find_gone(m, steps);
    int err = KV_OK;

    *out = NULL;
    if (count > 0 && kvi_ring_target(m->ring)) /* the plan continues */
        err = kvi_ring_leave(m->ring, steps[0].node_id, out);
    else if (count > 0)
        err = kvi_ring_apply(m->ring, steps, count, out);
    for (uint32_t i = 0; !err && i < count; i++) {
        const kvi_ring_member *member = kvi_ring_member_of(m->ring, steps[i].node_id);

        kvi_membership_log(m, KV_LOG_INFO, member->lost ? "lost-member-removed" : "client-is-gone",
                           kvi_log_id("node", member->node_id),
                           kvi_log_text("address", member->address));
    }
    return err;
}

/** Returns a member that cannot return, and that a plan waits for (5); NULL: there is none. */
static const kvi_ring_member *find_ended(const kvi_membership *m)
{
    uint32_t count;
    const kvi_ring_member *member = kvi_ring_members(m->ring, &count);

    for (uint32_t i = 0; i < count; i++, member++) {
        bool replaceable = member->weight > 0 && !kvi_ring_target(m->ring); /* by the next plan */

        if (!member->lost && !member->missed && !replaceable && !is_client(m->ring, member) &&
            kvi_membership_is_dead(m, member->node_id) &&
            kvi_features_has(m, member->node_id, KVI_FEATURE_IN_MEMORY) && is_replaced(m, member))
            return member;
    }
    return NULL;
}

static int decide_ended(const kvi_membership *m, kvi_ring **out)
{
    const kvi_ring_member *member = find_ended(m);

    *out = NULL;
    if (!member)
        return KV_OK;
    kvi_membership_log(m, KV_LOG_INFO, "member-in-memory-is-lost",
                       kvi_log_id("node", member->node_id),
                       kvi_log_text("address", member->address));
    return kvi_ring_mark_lost(m->ring, member->node_id, out);
}

/** Updates when each of these members was last alive. blind: this node cannot judge that now, so
 *  all of them count as alive. Returns true if any member may have to be removed, now or later. */
static bool note_clients(kvi_membership *m, bool blind)
{
    uint32_t count;
    const kvi_ring_member *member = kvi_ring_members(m->ring, &count);
    bool any = kvi_ring_target(m->ring) || kvi_ring_has_waiting(m->ring);

    for (uint32_t i = 0; i < count; i++, member++) {
        kvi_peer *peer = kvi_peers_find(m->peers, member->node_id);

        any = any || is_lost_for_good(m->ring, member);
        if (!peer || !is_client(m->ring, member))
            continue;
        any = true;
        if (blind || peer->there_at == 0 || is_there(m, member->node_id))
            peer->there_at = m->cluster->now_ns;
    }
    return any;
}

static void look(kvi_membership *m)
{
    kvi_ring_step steps[KVI_RING_STEPS_MAX];
    bool slept = m->cluster->now_ns - m->client_members_at > KVI_CLIENT_MEMBERS_PERIOD_NS;

    m->client_members_at = UINT64_MAX;
    if (!m->ring || m->gone || !kvi_voters_has_self(m) ||
        !note_clients(m, slept || !kvi_voters_reach_majority(m)))
        return;
    m->client_members_at = m->cluster->now_ns + KVI_CLIENT_MEMBERS_PERIOD_NS;
    if (!kvi_voters_is_driver(m))
        return;
    if ((find_gone(m, steps) > 0 && kvi_changes_queue_own(m, kvi_client_members_decide)) ||
        (find_ended(m) && kvi_changes_queue_own(m, decide_ended)))
        kvi_membership_log(m, KV_LOG_WARN, "ring-change-not-decided",
                           kvi_log_text("error", kvi_error_detail()));
}

/* --- the removed client ----------------------------------------------------------------------- */

static bool is_leaving(const kvi_membership *m)
{
    KVI_LIST_EACH(l, &m->plan_requests)
        if (KVI_CONTAINER_OF(l, kvi_plan_request, link)->what == KVI_PLAN_REQUEST_LEAVE)
            return true;
    return false;
}

/** Starts to search for data in the keyspaces from `from` up to, but not including, `to`. */
static void look_for_data(kvi_membership *m, uint32_t from, uint32_t to)
{
    kvi_rejoin *r = &m->returning;

    r->state = KVI_REJOIN_SEARCHING_DATA;
    r->scan = (kvi_store_scan){.from = {r->from, kvi_keyspace_put_prefix(r->from, from)},
                               .to = {r->to, kvi_keyspace_put_prefix(r->to, to)},
                               .limit = 1,
                               .bytes_max = 1,
                               .entries = &r->entries,
                               .done = r->scan.done};
    m->effects->ops->scan(m->effects, &r->scan);
}

static void looked(kvi_store_scan *scan)
{
    kvi_rejoin *r = KVI_CONTAINER_OF(scan, kvi_rejoin, scan);
    kvi_membership *m = KVI_CONTAINER_OF(r, kvi_membership, returning);

    if (scan->err || scan->count > 0) { /* with data, the next notice removes this node */
        r->state = scan->count > 0 ? KVI_REJOIN_NEVER : KVI_REJOIN_NONE;
    } else if (kvi_slice_bytes(scan->from)[0] == KVI_KEYSPACE_DEFAULT) {
        look_for_data(m, KVI_KEYSPACE_PLACED_NAMED, KVI_KEYSPACE_COPIES);
    } else {
        r->state = KVI_REJOIN_ASKING;
        r->ask_at = m->cluster->now_ns;
        r->pause_ns = KVI_JOIN_PAUSE_NS;
        kvi_membership_log(m, KV_LOG_INFO, "joins-again", kvi_log_id("node", m->identity.node_id),
                           kvi_log_number("epoch", kvi_ring_epoch(m->ring)));
    }
}

bool kvi_client_members_rejoin(kvi_membership *m)
{
    const kvi_ring_member *self = kvi_ring_member_of(m->ring, m->identity.node_id);
    kvi_rejoin *r = &m->returning;

    if (r->state == KVI_REJOIN_NEVER || !self || !is_client(m->ring, self) || is_leaving(m))
        return false;
    if (r->state == KVI_REJOIN_NONE) {
        m->port->forgotten(m->user);
        r->scan.done = looked;
        look_for_data(m, KVI_KEYSPACE_DEFAULT, KVI_KEYSPACE_TREES);
    }
    return true;
}

/** Asks for admission, each time at the next member that has weight. */
static void ask(kvi_membership *m)
{
    kvi_rejoin *r = &m->returning;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);
    const kvi_ring_member *self = kvi_ring_member_of(m->ring, m->identity.node_id);
    kvi_wire_message msg = {.kind = KVI_WIRE_JOIN};

    r->ask_at = m->cluster->now_ns + r->pause_ns;
    r->pause_ns = kvi_min_u64(r->pause_ns + r->pause_ns / 2, KVI_JOIN_PAUSE_MAX_NS);
    do {
        r->asked = (r->asked + 1) % count;
    } while (members[r->asked].weight == 0); /* at least one member has weight */
    msg.u.join =
        (kvi_wire_join){m->identity.node_id, 0, kvi_slice_of(self->zone, strlen(self->zone)),
                        kvi_slice_of(m->advertise, strlen(m->advertise)), m->join_proof};
    kvi_peers_send_joining(m->peers, members[r->asked].address, &msg);
}

bool kvi_client_members_rejoins(const kvi_membership *m)
{
    return m->returning.state == KVI_REJOIN_ASKING;
}

bool kvi_client_members_join_answered(kvi_membership *m, const kvi_wire_join_answer *answer)
{
    kvi_rejoin *r = &m->returning;

    if (r->state != KVI_REJOIN_ASKING || answer->err == KV_ENOENT)
        return false;
    if (answer->proof != 0) {
        uint64_t proof = kvi_join_respond(answer);

        if (proof != m->join_proof) { /* asks the same member again, with the proof */
            r->asked--;
            r->ask_at = m->cluster->now_ns;
        }
        m->join_proof = proof;
    } else if (answer->err == 0) {
        kvi_adopt_encoded(m, answer->document);
    } else {
        kvi_membership_log(m, KV_LOG_WARN, "not-let-in", kvi_log_id("node", m->identity.node_id),
                           kvi_log_text("error", kvi_error_name(answer->err)));
    }
    return true;
}

/* --- time ------------------------------------------------------------------------------------- */

void kvi_client_members_ring_adopted(kvi_membership *m)
{
    m->client_members_at = m->cluster->now_ns;
    if (m->returning.state == KVI_REJOIN_ASKING)
        m->returning.state = KVI_REJOIN_NONE;
}

void kvi_client_members_tick(kvi_membership *m)
{
    if (m->cluster->now_ns >= m->client_members_at)
        look(m);
    if (m->returning.state != KVI_REJOIN_ASKING)
        return;
    if (is_leaving(m)) /* the next notice then ends its membership */
        m->returning.state = KVI_REJOIN_NONE;
    else if (m->cluster->now_ns >= m->returning.ask_at)
        ask(m);
}

uint64_t kvi_client_members_deadline(const kvi_membership *m)
{
    return m->returning.state == KVI_REJOIN_ASKING
               ? kvi_min_u64(m->client_members_at, m->returning.ask_at)
               : m->client_members_at;
}
