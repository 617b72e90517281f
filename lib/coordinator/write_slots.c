/*
 * The slots of a write: the primaries that must hold it, by each ring document in force, and which
 * of them do; see write.h.
 *
 * A slot does not move while the write exists, because w->own and w->marked point to slots. If a
 * slot's node is no longer a primary, its `lists` is 0, and it is reused when nothing points to it.
 */
#include "coordinator/write.h"
#include "ring/preference.h"

_Static_assert(KVI_RING_LIST_MAX + KVI_RING_N_MAX <= 32,
               "the nodes of a plan are bits of fallbacks_used");

static const kvi_cluster *cluster_of(const kvi_writer *w)
{
    return w->job.cluster;
}

static bool reachable(const kvi_writer *w, uint64_t node)
{
    return kvi_node_reachable(cluster_of(w), node);
}

static unsigned wanted(const kvi_writer *w, unsigned list)
{
    return list == 0 ? w->plan.w : w->plan.other_w;
}

/* --- whether w is possible -------------------------------------------------------------------- */

bool kvi_writer_may_keep(const kvi_writer *w)
{
    const kvi_cluster *cluster = cluster_of(w);
    unsigned own = kvi_preflist_index(&w->plan, cluster->self);

    if (own == w->plan.count && kvi_preference_is_bounded(cluster->ring))
        return false;
    return own < w->plan.holders ||
           (!(w->ask.flags & KV_PRIMARIES_ONLY) && !kvi_cluster_leaves(cluster, cluster->self));
}

bool kvi_writer_can_reach_w(const kvi_writer *w)
{
    const kvi_cluster *cluster = cluster_of(w);
    bool fallbacks = !(w->ask.flags & KV_PRIMARIES_ONLY);
    unsigned own = kvi_preflist_index(&w->plan, cluster->self);

    if (!kvi_writer_may_keep(w))
        return false;
    return kvi_preflist_is_enough(cluster, &w->plan, fallbacks, own == w->plan.count,
                                  kvi_node_reachable);
}

/* --- slots ------------------------------------------------------------------------------------ */

/* Returns the slot of this primary; NULL: there is none. */
static kvi_slot *find(kvi_writer *w, uint64_t node)
{
    for (unsigned i = 0; i < w->slot_count; i++)
        if (w->slots[i].lists && w->slots[i].primary.node == node)
            return &w->slots[i];
    return NULL;
}

static bool is_pinned(const kvi_writer *w, const kvi_slot *s)
{
    return w->own == &s->primary || w->own == &s->fallback_holder || w->marked == s;
}

static kvi_slot *unused(kvi_writer *w)
{
    for (unsigned i = 0; i < w->slot_count; i++)
        if (w->slots[i].lists == 0 && !is_pinned(w, &w->slots[i]))
            return &w->slots[i];
    KVI_ASSERT(w->slot_count < KVI_WRITER_SLOTS);
    return &w->slots[w->slot_count++];
}

/* Adds slots for the primaries that have none. Those that are in both lists come first, so they get
 * a fallback replica first if there are few. */
static void add_slots(kvi_writer *w)
{
    for (unsigned lists = KVI_PLAN_READS | KVI_PLAN_OTHER; lists > 0; lists--)
        for (unsigned i = 0; i < w->plan.holders; i++) {
            kvi_slot *s;

            if (w->plan.lists[i] != lists || find(w, w->plan.nodes[i]))
                continue;
            s = unused(w);
            *s = (kvi_slot){.primary.node = w->plan.nodes[i], .lists = (uint8_t)lists};
        }
}

/* Finds this node's place in the slots of a new write. */
static void take_place(kvi_writer *w)
{
    uint64_t self = cluster_of(w)->self;
    unsigned place = kvi_preflist_index(&w->plan, self), i = 0;
    kvi_slot *mine = find(w, self);

    if (mine) {
        w->own = &mine->primary;
        return;
    }
    while (i < w->slot_count && reachable(w, w->slots[i].primary.node))
        i++;
    w->own = &w->slots[i < w->slot_count ? i : 0].fallback_holder;
    w->own->node = self;
    if (place < w->plan.count)
        w->fallbacks_used |= UINT32_C(1) << place;
}

uint64_t kvi_writer_own_primary(kvi_writer *w)
{
    if (!w->own) {
        add_slots(w);
        take_place(w);
    }
    for (unsigned i = 0; i < w->slot_count; i++)
        if (w->own == &w->slots[i].fallback_holder && w->slots[i].lists)
            return w->slots[i].primary.node;
    return 0;
}

/* --- a new ring document ---------------------------------------------------------------------- */

/* A node that has become a primary is no longer a fallback replica, because it would count twice.
 * It keeps the hints that it has. */
static void settle_fallback(kvi_writer *w, kvi_slot *s)
{
    unsigned place = kvi_preflist_index(&w->plan, s->fallback_holder.node);

    if (s->fallback_holder.node == 0 || w->own == &s->fallback_holder)
        return;
    if (place >= w->plan.holders && place < w->plan.count)
        w->fallbacks_used |= UINT32_C(1) << place;
    else
        s->fallback_holder = (kvi_holder){0};
}

/* Moves this node's copy to its own slot if it has become a primary. */
static void settle_own(kvi_writer *w)
{
    kvi_slot *mine = find(w, cluster_of(w)->self);
    kvi_holder *before = w->own;

    if (!mine || before == &mine->primary)
        return;
    mine->primary = *before;
    w->own = &mine->primary;
    *before = (kvi_holder){0};
}

void kvi_writer_follow_ring(kvi_writer *w)
{
    if (w->state == KVI_WRITER_WAITING || w->plan.epoch == kvi_ring_epoch(cluster_of(w)->ring) ||
        kvi_writer_renew_preflist(w) || !w->own)
        return;
    for (unsigned i = 0; i < w->slot_count; i++) {
        kvi_slot *s = &w->slots[i];
        unsigned place = kvi_preflist_index(&w->plan, s->primary.node);

        s->lists = place < w->plan.holders ? w->plan.lists[place] : 0;
        if (s->lists == 0 && !is_pinned(w, s))
            *s = (kvi_slot){0};
    }
    add_slots(w);
    settle_own(w);
    w->fallbacks_used = 0;
    for (unsigned i = 0; i < w->slot_count; i++)
        settle_fallback(w, &w->slots[i]);
}

/* --- acknowledgements ------------------------------------------------------------------------- */

/* Counts the acknowledgements of one list. The coordinator may have been a primary when it offered
 * the write to witnesses, and no longer be one when it stores it. That copy does not count if only
 * primaries may hold the write. */
static kvi_write_acks count_list(const kvi_writer *w, unsigned list)
{
    kvi_write_acks t = {.wanted = (uint8_t)wanted(w, list)};

    for (unsigned i = 0; i < w->slot_count; i++) {
        const kvi_slot *s = &w->slots[i];

        if (!(s->lists >> list & 1))
            continue;
        if (s->primary.state == KVI_HOLDER_HELD)
            t.primaries++;
        else if (s->fallback_holder.state == KVI_HOLDER_HELD)
            t.fallbacks++;
    }
    t.acks = (uint8_t)(t.primaries + t.fallbacks);
    return t;
}

kvi_write_acks kvi_writer_count(const kvi_writer *w)
{
    kvi_write_acks reads = count_list(w, 0), other;
    int more; /* acknowledgements that `other` lacks in addition */

    if (w->plan.other_n == 0)
        return reads;
    other = count_list(w, 1);
    more = (other.wanted - other.acks) - (reads.wanted - reads.acks);
    if (more == 0 && other.wanted != reads.wanted) /* of KV_ALL in a ring that grows or shrinks */
        return other.wanted > reads.wanted ? other : reads;
    return more > 0 || (more == 0 && other.fallbacks > reads.fallbacks) ? other : reads;
}
