/*
 * Finds out whether the original of a copied directory is running, which decides whether the copy
 * may delete unreplicated data.
 *
 * The original runs if it answers an inquiry (inquiry.h). The original is gone if it has not
 * answered for KVI_INQUIRY_STEADY_NS, and the members have reported it as dead for that long. If
 * neither holds after KVI_COPIED_DATA_ASK_NS, the original counts as running if a member has just
 * reported it as alive. An earlier report is not enough, because members need some seconds to
 * notice that a node has stopped. The original counts as gone once no member has reported it as
 * alive for KVI_COPIED_DATA_ASK_NS.
 */
#include "cluster/identity/identity.h"
#include "cluster/identity/inquiry.h"

void kvi_copied_original_answered(kvi_identity *me, uint64_t from, kvi_wire_reader messages)
{
    kvi_original *o = &me->copy.original;
    uint64_t now = me->cluster->now_ns;
    kvi_wire_items list;
    kvi_wire_items_iter it;
    kvi_wire_contact contact;

    o->answered = o->answered || from == me->directory.former;
    if (!kvi_inquiry_list(messages, &list))
        return;
    kvi_wire_items_begin(&it, list);
    while (kvi_wire_contacts_next(&it, &contact)) {
        if (contact.node != me->directory.former)
            continue;
        if (contact.state == KVI_GOSSIP_ALIVE)
            o->alive_until = now + KVI_INQUIRY_STEADY_NS;
        if (contact.state != KVI_GOSSIP_DEAD)
            o->dead_since = 0;
        else if (o->dead_since == 0)
            o->dead_since = now;
    }
}

enum kvi_original_state kvi_copied_original_find(kvi_identity *me, const kvi_ring *ring)
{
    kvi_original *o = &me->copy.original;
    uint64_t now = me->cluster->now_ns;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);
    const kvi_ring_member *former = kvi_ring_member_of(ring, me->directory.former);

    if (!former || former->lost || me->directory.salvaged)
        return KVI_ORIGINAL_GONE;
    if (o->answered)
        return KVI_ORIGINAL_RUNS;
    if (o->ask_until == 0)
        o->ask_until = now + KVI_COPIED_DATA_ASK_NS;
    if (o->dead_since != 0 && now - o->dead_since >= KVI_INQUIRY_STEADY_NS)
        return KVI_ORIGINAL_GONE;
    if (now >= o->ask_until && now < o->alive_until)
        return KVI_ORIGINAL_RUNS;
    if (now >= kvi_max_u64(o->ask_until, o->alive_until + KVI_COPIED_DATA_ASK_NS))
        return KVI_ORIGINAL_GONE;
    kvi_inquiry_send(me->local->peers, kvi_ring_uuid(me->copy.ring), me->local->advertise,
                     former->address, KVI_INQUIRY_NO_SEED);
    kvi_inquiry_send(me->local->peers, kvi_ring_uuid(me->copy.ring), me->local->advertise,
                     members[o->turn++ % count].address, KVI_INQUIRY_NO_SEED);
    /* The answer to the next JOIN calls this function again, so send that JOIN soon. */
    me->local->join.at = kvi_min_u64(me->local->join.at, now + KVI_INQUIRY_PERIOD_NS);
    return KVI_ORIGINAL_UNKNOWN;
}
