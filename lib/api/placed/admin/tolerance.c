/*
 * Computes how many more members may stop before requests fail; see the header for the rules.
 */
#include "api/placed/admin/tolerance.h"

#include <kv.h>

#include "cluster/ring/policy.h"
#include "system/base/sort.h"

/** The largest quorums that a partition needs, over all keyspaces that have the same primaries
 *  (placement); 0: no such quorum is needed. */
typedef struct needs {
    int r, w, majority;
} needs;

/** The nodes of a partition: the primaries, the fallback replicas, and, while a plan changes the
 *  ring, the nodes that are primaries only in the plan's other ring (old or new). */
typedef struct replicas {
    uint64_t nodes[KVI_RING_LIST_MAX + KVI_RING_HOLDERS_MAX];
    unsigned n, fallbacks_end, count;
} replicas;

size_t kvi_api_status_index(const kvi_member_statuses *all, uint64_t node)
{
    size_t low = KVI_LOWER_BOUND(kvi_member_status, node, all->at, all->count, node);

    return low < all->count && all->at[low].node == node ? low : all->count;
}

size_t kvi_api_first_unreached(const kvi_member_statuses *all, size_t i)
{
    const uint64_t *unreached = &all->at[i].numbers[KVI_WIRE_STATUS_UNREACHED];

    for (unsigned k = 0; k < KVI_WIRE_UNREACHED_MAX && unreached[k] != 0; k++) {
        size_t other = kvi_api_status_index(all, unreached[k]);

        if (other < all->count && all->at[other].runs)
            return other;
    }
    return all->count;
}

static bool reports_unreached(const kvi_member_status *s, uint64_t node)
{
    const uint64_t *unreached = &s->numbers[KVI_WIRE_STATUS_UNREACHED];

    for (unsigned k = 0; k < KVI_WIRE_UNREACHED_MAX && unreached[k] != 0; k++)
        if (unreached[k] == node)
            return true;
    return false;
}

static int least(int a, int b)
{
    return a < b ? a : b;
}

static void raise_to(int *need, unsigned quorum, unsigned n)
{
    int number = (int)(quorum == KV_QUORUM ? n / 2 + 1 : quorum == KV_ALL ? n : quorum);

    if (number > *need)
        *need = number;
}

static needs needs_of(const kvi_ring *ring, const kvi_ring *document, unsigned placement)
{
    uint32_t count = 0;
    const kvi_ring_space *spaces = kvi_ring_spaces(document, &count);
    unsigned primaries = kvi_ring_effective_n(document, placement);
    needs all = {0};

    for (uint32_t i = 0; i < count; i++) {
        const kvi_ring_policy *p = &spaces[i].policy;

        if (spaces[i].placement == placement && kvi_ring_needs_majority(p)) {
            raise_to(&all.majority, KV_QUORUM, primaries);
        } else if (spaces[i].placement == placement) {
            raise_to(&all.w, p->w, primaries);
            if (document == kvi_ring_for_reads(ring))
                raise_to(&all.r, p->r, primaries);
        }
    }
    return all;
}

static bool leaves(const kvi_ring *ring, uint64_t node)
{
    const kvi_ring *target = kvi_ring_target(ring);
    const kvi_ring_member *member = target ? kvi_ring_member_of(target, node) : NULL;

    return target && (!member || member->weight == 0);
}

static bool is_among(const uint64_t *nodes, unsigned count, uint64_t node)
{
    for (unsigned i = 0; i < count; i++)
        if (nodes[i] == node)
            return true;
    return false;
}

static replicas replicas_of(const kvi_ring *ring, const kvi_ring *document, uint32_t p,
                            unsigned placement)
{
    uint64_t list[KVI_RING_LIST_MAX], holders[KVI_RING_HOLDERS_MAX];
    unsigned listed =
        kvi_ring_walk(kvi_ring_for_reads(ring), p, placement, list, KVI_RING_LIST_MAX);
    unsigned primaries = 0,
             holder_count = kvi_ring_holders(ring, p, placement, holders, &primaries);
    replicas r = {0};

    r.n = r.count = kvi_ring_primaries(document, p, placement, r.nodes);
    for (unsigned i = 0; i < listed; i++)
        if (!is_among(holders, holder_count, list[i]) && !leaves(ring, list[i]))
            r.nodes[r.count++] = list[i];
    r.fallbacks_end = r.count;
    for (unsigned i = 0; i < holder_count; i++)
        if (!is_among(r.nodes, r.n, holders[i]))
            r.nodes[r.count++] = holders[i];
    return r;
}

/* Returns true unless the replica's member has been unreachable recently. Also returns false for a
 * member with a broken link, because such a member is suspected again and again. */
static bool is_current(const kvi_member_statuses *all, const kvi_member_status *s)
{
    return !s->numbers[KVI_WIRE_STATUS_WAS_AWAY] &&
           kvi_api_first_unreached(all, (size_t)(s - all->at)) == all->count;
}

/** Returns the number of usable replicas of one partition, minus the number that requests need.
 *  `origin` is the member that sends the requests. NULL stands for a sender that reaches all
 *  running members. */
static int surplus_of(const kvi_member_statuses *all, const kvi_member_status *origin,
                      const replicas *r, needs need)
{
    int readers = 0, voters = 0, fallbacks = 0, taken = 0, surplus = (int)all->count;
    int current = 0, missing = 0;

    for (unsigned i = 0; i < r->count; i++) {
        const kvi_member_status *s = &all->at[kvi_api_status_index(all, r->nodes[i])];
        bool is_usable =
            s->runs && !s->numbers[KVI_WIRE_STATUS_DISK_HANGS] &&
            !s->numbers[KVI_WIRE_STATUS_AWAITS_COPY] &&
            !(origin && (reports_unreached(origin, s->node) || reports_unreached(s, origin->node)));
        bool accepts = is_usable && !s->numbers[KVI_WIRE_STATUS_REFUSES_WRITES];

        missing += i < r->fallbacks_end && !is_usable;
        if (i < r->n) {
            current += is_usable && is_current(all, s);
            readers += is_usable;
            voters += accepts;
        } else if (i < r->fallbacks_end) {
            fallbacks += accepts;
        } else {
            taken += !accepts;
        }
    }
    fallbacks -= least(fallbacks, taken);
    if (need.r > 0)
        surplus = least(surplus, readers - need.r);
    if (need.r > 0 && need.r + need.w > (int)r->n && r->fallbacks_end > r->n && current == 0 &&
        readers < (int)r->n && missing >= need.w)
        return -1;
    if (need.w > 0)
        surplus = least(surplus, (int)r->n < need.w ? -1 : voters + fallbacks - need.w);
    return need.majority > 0 ? least(surplus, voters - need.majority) : surplus;
}

/** Returns the smallest number of spare replicas in any partition of the ring `document`, for
 *  requests that the member `origin` sends. The result is at most `surplus`. Stops at the first
 *  partition whose number is negative. */
static int surplus_at(const kvi_ring *ring, const kvi_ring *document,
                      const kvi_member_statuses *all, const kvi_member_status *origin, int surplus)
{
    uint32_t partitions =
        kvi_ring_is_serializable(ring) ? 1 : UINT32_C(1) << kvi_ring_bits(document);

    for (unsigned placement = 1; placement < KVI_RING_PLACEMENTS; placement++) {
        needs need = needs_of(ring, document, placement);

        if (need.w == 0 && need.majority == 0)
            continue;
        for (uint32_t p = 0; surplus >= 0 && p < partitions; p++) {
            replicas r = replicas_of(ring, document, p, placement);

            surplus = least(surplus, surplus_of(all, origin, &r, need));
        }
    }
    return surplus;
}

static int surplus_in_ring(const kvi_ring *ring, const kvi_member_statuses *all,
                           const kvi_member_status *origin, int surplus)
{
    const kvi_ring *target = kvi_ring_target(ring);

    surplus = surplus_at(ring, ring, all, origin, surplus);
    return target ? surplus_at(ring, target, all, origin, surplus) : surplus;
}

/** Returns true if the member cannot store the current ring document, and so keeps an older one. */
static bool is_left_behind(const kvi_ring *ring, const kvi_member_status *s)
{
    uint64_t epoch = s->numbers[KVI_WIRE_STATUS_EPOCH];

    return s->numbers[KVI_WIRE_STATUS_REFUSES_WRITES] && epoch != 0 && epoch < kvi_ring_epoch(ring);
}

int kvi_api_tolerated_failures(const kvi_ring *ring, const kvi_member_statuses *all)
{
    int surplus = surplus_in_ring(ring, all, NULL, (int)all->count);

    for (size_t i = 0; i < all->count; i++)
        if (all->at[i].numbers[KVI_WIRE_STATUS_BEHIND] ||
            (is_left_behind(ring, &all->at[i]) &&
             (kvi_ring_has_strong(ring) || kvi_ring_is_serializable(ring))))
            return -1;
    for (size_t i = 0; i < all->count && surplus >= 0; i++)
        if (kvi_api_first_unreached(all, i) < all->count)
            surplus = surplus_in_ring(ring, all, &all->at[i], surplus);
    return surplus < 0 ? -1 : surplus;
}
