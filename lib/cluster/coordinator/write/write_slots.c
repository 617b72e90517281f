/*
 * The slots of a write: the primaries that must hold it, old and new ones during a ring change, and
 * which of them hold it already; see write_replicate.h.
 *
 * A slot does not move while the write exists, because r->own and r->hinted point to slots. If a
 * slot's node is no longer a primary, its `lists` is 0, and it is reused when nothing points to it.
 */
#include "cluster/coordinator/impl.h"
#include "cluster/coordinator/write/write_replicate.h"

static_assert(KVI_RING_LIST_MAX + KVI_RING_N_MAX <= 32,
              "the nodes of a preference list are bits of fallbacks_used");

static const kvi_cluster *cluster_of(const kvi_replicator *r)
{
    return r->job->cluster;
}

static bool reachable(const kvi_replicator *r, uint64_t node)
{
    return kvi_node_reachable(cluster_of(r), node);
}

static unsigned wanted(const kvi_replicator *r, unsigned list)
{
    return list == 0 ? r->request->preflist.w : r->request->preflist.other_w;
}

/* --- slots ------------------------------------------------------------------------------------ */

static kvi_slot *find(kvi_replicator *r, uint64_t node)
{
    for (unsigned i = 0; i < r->slot_count; i++)
        if (r->slots[i].lists && r->slots[i].primary.node == node)
            return &r->slots[i];
    return NULL;
}

static bool is_pinned(const kvi_replicator *r, const kvi_slot *s)
{
    return r->own == &s->primary || r->own == &s->fallback || r->hinted == s;
}

static kvi_slot *unused(kvi_replicator *r)
{
    for (unsigned i = 0; i < r->slot_count; i++)
        if (r->slots[i].lists == 0 && !is_pinned(r, &r->slots[i]))
            return &r->slots[i];
    KVI_ASSERT(r->slot_count < KVI_REPLICATOR_SLOTS);
    return &r->slots[r->slot_count++];
}

/* Adds slots for the primaries that have none. During a ring change, nodes that are both old and
 * new primaries come first, so that they are served first if fallback replicas are scarce. */
static void add_slots(kvi_replicator *r)
{
    unsigned all = KVI_PREFLIST_READS | (r->request->preflist.other_n ? KVI_PREFLIST_OTHER : 0u);

    for (unsigned lists = all; lists > 0; lists--)
        for (unsigned i = 0; i < r->request->preflist.holders; i++) {
            kvi_slot *s;

            if (r->request->preflist.lists[i] != lists || find(r, r->request->preflist.nodes[i]))
                continue;
            s = unused(r);
            *s = (kvi_slot){.primary.node = r->request->preflist.nodes[i], .lists = (uint8_t)lists};
        }
}

/* Sets r->own for a new write. If this node is not a primary, it becomes the fallback replica of
 * the first unreachable primary, or else of the first primary. */
static void take_place(kvi_replicator *r)
{
    uint64_t self = cluster_of(r)->self;
    unsigned place = kvi_preflist_index(&r->request->preflist, self), i = 0;
    kvi_slot *mine = find(r, self);

    if (mine) {
        r->own = &mine->primary;
        return;
    }
    while (i < r->slot_count && reachable(r, r->slots[i].primary.node))
        i++;
    r->own = &r->slots[i < r->slot_count ? i : 0].fallback;
    r->own->node = self;
    if (place < r->request->preflist.count)
        r->fallbacks_used |= UINT32_C(1) << place;
}

uint64_t kvi_replicator_place_own(kvi_replicator *r)
{
    if (!r->own) {
        add_slots(r);
        take_place(r);
    }
    for (unsigned i = 0; i < r->slot_count; i++)
        if (r->own == &r->slots[i].fallback && r->slots[i].lists)
            return r->slots[i].primary.node;
    return 0;
}

/* --- a new ring document ---------------------------------------------------------------------- */

/* A node that has become a primary is no longer a fallback replica, because it would count twice.
 * It keeps the hints that it has. */
static void settle_fallback(kvi_replicator *r, kvi_slot *s)
{
    unsigned place = kvi_preflist_index(&r->request->preflist, s->fallback.node);

    if (s->fallback.node == 0 || r->own == &s->fallback)
        return;
    if (place >= r->request->preflist.holders && place < r->request->preflist.count)
        r->fallbacks_used |= UINT32_C(1) << place;
    else
        s->fallback = (kvi_holder){0};
}

static void settle_own(kvi_replicator *r)
{
    kvi_slot *mine = find(r, cluster_of(r)->self);
    kvi_holder *before = r->own;

    if (!mine || before == &mine->primary)
        return;
    mine->primary = *before;
    r->own = &mine->primary;
    *before = (kvi_holder){0};
}

void kvi_replicator_follow_ring(kvi_replicator *r)
{
    if (!r->own)
        return;
    for (unsigned i = 0; i < r->slot_count; i++) {
        kvi_slot *s = &r->slots[i];
        unsigned place = kvi_preflist_index(&r->request->preflist, s->primary.node);

        s->lists = place < r->request->preflist.holders ? r->request->preflist.lists[place] : 0;
        if (s->lists == 0 && !is_pinned(r, s))
            *s = (kvi_slot){0};
    }
    add_slots(r);
    settle_own(r);
    r->fallbacks_used = 0;
    for (unsigned i = 0; i < r->slot_count; i++)
        settle_fallback(r, &r->slots[i]);
}

/* --- acknowledgements ------------------------------------------------------------------------- */

/* Returns true if a fallback replica's copy counts in place of this primary. It never does if the
 * primary's disk is full, because that primary would answer reads without the write. A silent
 * primary whose disk was full earlier may be compacting, and refuse afterwards, so it is awaited
 * for one more retransmission. It is not awaited longer, because its disk may hang. */
KVI_NOINLINE static bool is_replaceable(const kvi_replicator *r, const kvi_holder *h)
{
    if (h->full)
        return false;
    if (kvi_holder_has(h) || h->state == KVI_HOLDER_FAILED || h->unavailable ||
        !reachable(r, h->node))
        return true;
    if (h->resend.tries > KVI_REPLICATOR_SENDS_BEFORE_FALLBACK + 1)
        return true;
    return kvi_holder_is_away(r, h) &&
           !kvi_full_disks_is_suspect(&kvi_coordinator_of(r->job)->full_disks, h->node);
}

bool kvi_replicator_has_spare_copy(const kvi_replicator *r)
{
    for (const kvi_slot *s = r->slots; s < r->slots + r->slot_count; s++)
        if (r->own == &s->fallback)
            return r->own->state == KVI_HOLDER_HELD && s->primary.state == KVI_HOLDER_HELD;
    return false;
}

/* Counts the acknowledgements for one list of primaries: 0 is the list that reads use, and 1 the
 * other list during a ring change. KV_PRIMARIES_ONLY needs no check here: if this node has ceased
 * to be a primary since its offer, kvi_writer_prepare_update() stores nothing. */
static inline kvi_write_acks count_list(const kvi_replicator *r, unsigned list)
{
    kvi_write_acks t = {.wanted = (uint8_t)wanted(r, list)};
    bool hinted = false; /* this node keeps the write for a primary without a fallback replica */

    for (unsigned i = 0; i < r->slot_count; i++) {
        const kvi_slot *s = &r->slots[i];

        if (!(s->lists >> list & 1))
            continue;
        if (s->primary.state == KVI_HOLDER_HELD)
            t.primaries++;
        else if (s->fallback.state == KVI_HOLDER_HELD && is_replaceable(r, &s->primary))
            t.fallbacks++;
        else if (s->hint == KVI_WRITE_HINT_WRITTEN && is_replaceable(r, &s->primary))
            hinted = true;
    }
    if (hinted && kvi_replicator_has_spare_copy(r))
        t.fallbacks++;
    t.acks = (uint8_t)(t.primaries + t.fallbacks);
    return t;
}

kvi_write_acks kvi_replicator_count(const kvi_replicator *r)
{
    kvi_write_acks reads = count_list(r, 0), other;
    int more; /* how many more acknowledgements `other` lacks than `reads` */

    if (r->request->preflist.other_n == 0)
        return reads;
    other = count_list(r, 1);
    more = (other.wanted - other.acks) - (reads.wanted - reads.acks);
    /* If both lists lack equally many, report the larger quorum. With KV_ALL, the quorums differ
     * while the ring grows or shrinks. */
    if (more == 0 && other.wanted != reads.wanted)
        return other.wanted > reads.wanted ? other : reads;
    return more > 0 || (more == 0 && other.fallbacks > reads.fallbacks) ? other : reads;
}

bool kvi_replicator_is_settled(const kvi_replicator *r)
{
    if (r->updating)
        return false;
    for (unsigned i = 0; i < r->slot_count; i++)
        if (!kvi_slot_is_settled(&r->slots[i]))
            return false;
    return true;
}
