/*
 * The poll for hints, and the promises of the members that answer it; see the header for the
 * contract.
 */
#include "cluster/replica/answers/hint_poll.h"

#include "cluster/port/resend.h"
#include "cluster/replica/answers/behind.h"

/* A poll begins this long after the last absence, so that a lasting fault causes no messages. */
#define QUIET_NS (100 * KVI_MS_NS)

static const kvi_backoff ASK = {.first_ns = QUIET_NS, .max_ns = KVI_SECOND_NS};
static const kvi_backoff REVOKE = {.first_ns = KVI_PEER_LAST_NS / 4,
                                   .max_ns = KVI_PEER_LAST_NS / 4};

static void send(kvi_replica *r, uint64_t to, kvi_wire_hint_poll step)
{
    const kvi_wire_message m = {.kind = KVI_WIRE_HINT_POLL, .u.hint_poll = step};

    r->effects->ops->send(r->effects, to, &m);
}

/* Returns the members of a ring that is small enough for polls, or NULL. */
static const kvi_ring_member *members_of(const kvi_cluster *c, uint32_t *count)
{
    const kvi_ring_member *members = c->ring ? kvi_ring_members(c->ring, count) : NULL;

    return members && *count <= KVI_HINT_POLL_MEMBERS ? members : NULL;
}

/* Returns true if this node has all data that it has ever acknowledged. */
static bool is_intact(const kvi_replica *r)
{
    return r->hints.lost_until_ns == 0 && !r->cluster->restored && !r->cluster->unconfirmed;
}

/* --- promises --------------------------------------------------------------------------------- */

static void promise(kvi_replica *r, uint64_t to, uint64_t id)
{
    const kvi_cluster *c = r->cluster;
    kvi_hint_owner *o;

    if (!is_intact(r) || !r->hints.counted || r->hints.count > 0 || !c->reachable(c->user, to) ||
        kvi_hints_add_owner(&r->hints, to, &o) || !kvi_list_empty(&o->promise.held))
        return;
    o->promise.given = true;
    o->promise.until_ns = c->now_ns + KVI_BEHIND_NS;
    send(r, to, (kvi_wire_hint_poll){.id = id, .answer = true});
}

static bool is_promised(const kvi_hints *h, const kvi_hint_owner *o)
{
    uint32_t count;

    if (o->promise.given)
        return h->cluster->now_ns < o->promise.until_ns;
    return h->cluster->now_ns < h->inherited_until_ns && members_of(h->cluster, &count);
}

static void revoke(kvi_replica *r, kvi_hint_owner *o)
{
    kvi_retry_tried(&o->promise.resend, REVOKE, r->cluster->now_ns);
    send(r, o->node, (kvi_wire_hint_poll){.id = o->promise.id, .revokes = true});
}

static void end_revocation(kvi_hints *h, kvi_hint_owner *o, bool answers)
{
    o->promise.given = true;
    o->promise.until_ns = 0;
    h->revocations--;
    while (!kvi_list_empty(&o->promise.held)) {
        kvi_held_ack *held = KVI_LIST_FIRST(&o->promise.held, kvi_held_ack, link);

        kvi_list_remove(&held->link);
        held->release(held, answers);
    }
}

bool kvi_hint_poll_holds(kvi_replica *r, uint64_t owner, kvi_held_ack *held)
{
    kvi_cluster *c = r->cluster;
    kvi_hint_owner *o = kvi_hints_owner(&r->hints, owner);

    if (!o || !is_promised(&r->hints, o) || c->dead(c->user, owner))
        return false;
    if (kvi_list_empty(&o->promise.held)) {
        r->hints.revocations++;
        o->promise.id = kvi_replica_new_id(r);
        o->promise.give_up_ns = kvi_resend_last_answer_ns(c, owner);
        revoke(r, o);
        kvi_timers_invalidate(c);
    }
    kvi_list_push_back(&o->promise.held, &held->link);
    return true;
}

static uint64_t owner_due_ns(const kvi_hint_owner *o)
{
    return kvi_list_empty(&o->promise.held)
               ? UINT64_MAX
               : kvi_min_u64(o->promise.resend.due_ns, o->promise.give_up_ns);
}

static uint64_t due_ns(const void *module)
{
    const kvi_hints *h = &((const kvi_hint_poll *)module)->replica->hints;
    uint64_t due = UINT64_MAX;

    for (uint32_t i = 0; h->revocations > 0 && i < h->owners.count; i++)
        due = kvi_min_u64(due, owner_due_ns(kvi_map_at(&h->owners, i)->value));
    return due;
}

static void tick(void *module)
{
    kvi_replica *r = ((kvi_hint_poll *)module)->replica;

    for (uint32_t i = 0; i < r->hints.owners.count; i++) {
        kvi_hint_owner *o = kvi_map_at(&r->hints.owners, i)->value;

        if (r->cluster->now_ns < owner_due_ns(o))
            continue;
        if (r->cluster->now_ns < o->promise.give_up_ns)
            revoke(r, o);
        else
            end_revocation(&r->hints, o, true);
    }
}

const kvi_timer kvi_hint_poll_timer = {.due_ns = due_ns, .run = tick};

/* --- asking ----------------------------------------------------------------------------------- */

static bool is_current(const kvi_hint_poll *p)
{
    const kvi_cluster *c = p->replica->cluster;

    return c->ring && p->behind_until_ns == c->behind_until_ns &&
           p->epoch == kvi_ring_epoch(c->ring);
}

/* Returns the bit of a member in kvi_hint_poll.answered. The poll must be current. */
static uint64_t bit_of(const kvi_cluster *c, uint64_t node)
{
    const kvi_ring_member *member = kvi_ring_member_of(c->ring, node);
    uint32_t count;

    return member ? UINT64_C(1) << (member - kvi_ring_members(c->ring, &count)) : 0;
}

static void ask(kvi_hint_poll *p, const kvi_ring_member *members, uint32_t count)
{
    kvi_replica *r = p->replica;
    const kvi_cluster *c = r->cluster;

    if (!is_current(p))
        *p = (kvi_hint_poll){.replica = r,
                             .behind_until_ns = c->behind_until_ns,
                             .epoch = kvi_ring_epoch(c->ring),
                             .id = kvi_replica_new_id(r),
                             .answered = bit_of(c, c->self),
                             .resend.due_ns = c->behind_until_ns - KVI_BEHIND_NS + QUIET_NS};
    if (!kvi_retry_is_due(&p->resend, c->now_ns))
        return;
    kvi_retry_tried(&p->resend, ASK, c->now_ns);
    for (uint32_t i = 0; i < count; i++)
        if (!(p->answered >> i & 1) && c->reachable(c->user, members[i].node_id) &&
            kvi_cluster_has(c, members[i].node_id, KVI_FEATURE_AFTER_0_6))
            send(r, members[i].node_id, (kvi_wire_hint_poll){.id = p->id});
}

static void take_promise(kvi_hint_poll *p, uint64_t from, uint64_t id)
{
    kvi_cluster *c = p->replica->cluster;
    uint32_t count;

    if (id != p->id || !is_current(p) || !is_intact(p->replica) || c->caught_up_ns != 0)
        return;
    (void)kvi_ring_members(c->ring, &count);
    p->answered |= bit_of(c, from);
    if (p->answered == UINT64_MAX >> (KVI_HINT_POLL_MEMBERS - count))
        c->caught_up_ns = c->now_ns;
}

/* The new id keeps the revoked promise from counting if it arrives late, or twice. */
static void take_revocation(kvi_hint_poll *p, uint64_t from, uint64_t id)
{
    kvi_replica *r = p->replica;

    r->cluster->caught_up_ns = 0;
    if (is_current(p))
        p->answered &= ~bit_of(r->cluster, from);
    p->id = kvi_replica_new_id(r);
    send(r, from, (kvi_wire_hint_poll){.id = id, .revokes = true, .answer = true});
}

void kvi_hint_poll_receive(kvi_hint_poll *p, uint64_t from, const kvi_wire_hint_poll *m)
{
    kvi_hints *h = &p->replica->hints;
    kvi_hint_owner *o = kvi_hints_owner(h, from);

    if (h->cluster->outside)
        return;
    if (!m->revokes && !m->answer)
        promise(p->replica, from, m->id);
    else if (!m->revokes)
        take_promise(p, from, m->id);
    else if (!m->answer)
        take_revocation(p, from, m->id);
    else if (o && !kvi_list_empty(&o->promise.held) && m->id == o->promise.id)
        end_revocation(h, o, true);
}

/* --- the node's life -------------------------------------------------------------------------- */

void kvi_hint_poll_init(kvi_hint_poll *p, kvi_replica *r)
{
    *p = (kvi_hint_poll){.replica = r};
}

void kvi_hint_poll_deinit(kvi_hint_poll *p)
{
    kvi_hints *h = &p->replica->hints;

    KVI_MAP_EACH(i, &h->owners) {
        kvi_hint_owner *o = kvi_map_at(&h->owners, i)->value;

        if (!kvi_list_empty(&o->promise.held))
            end_revocation(h, o, false);
    }
}

void kvi_hint_poll_note_start(kvi_hint_poll *p)
{
    p->replica->hints.inherited_until_ns = p->replica->cluster->now_ns + KVI_BEHIND_NS;
}

void kvi_hint_poll_note_loss(kvi_hint_poll *p)
{
    kvi_cluster *c = p->replica->cluster;

    p->replica->hints.lost_until_ns = c->now_ns + KVI_BEHIND_NS;
    c->caught_up_ns = 0;
}

void kvi_hint_poll_step(kvi_hint_poll *p, bool asks)
{
    kvi_hints *h = &p->replica->hints;
    const kvi_cluster *c = h->cluster;
    const kvi_ring_member *members;
    uint32_t count = 0;

    /* A new member is bound, too: the polls before it has joined have not asked it. */
    if (!c->ring)
        kvi_hint_poll_note_start(p);
    members = c->outside || p->replica->closing ? NULL : members_of(c, &count);
    if (!members)
        return;
    /* A cluster that is still forming has had no write, and no poll. */
    if (kvi_ring_stage(c->ring) != KVI_RING_SERVING)
        h->inherited_until_ns = h->lost_until_ns = 0;
    for (uint32_t i = 0; h->lost_until_ns != 0 && i < count; i++)
        if (!c->reachable(c->user, members[i].node_id))
            kvi_hint_poll_note_loss(p);
    if (c->now_ns >= h->lost_until_ns)
        h->lost_until_ns = 0;
    if (asks && kvi_replica_awaits_hints(c, c->now_ns) && is_intact(p->replica) &&
        !kvi_ring_target(c->ring))
        ask(p, members, count);
}
