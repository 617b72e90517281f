/*
 * The rule of ownership: which partitions move when a member joins, leaves or changes its weight.
 *
 * First, the number of partitions that each member gives or gets is determined, by load relative to
 * weight. Then the partitions are chosen by their *strain*. Strain is a penalty that a partition
 * gets if its owner, or its owner's zone, has another partition fewer than `spread` places away on
 * the ring. The nearer that other partition is, the higher the strain. With no strain, any `spread`
 * consecutive partitions have different owners, so each member holds n replicas (kv_policy.n) for
 * each partition that it owns. Zones leave some imbalance, which balance.c reduces.
 *
 * 1. Only as many partitions move as must: the share of a new member, or the partitions of a
 *    leaving one.
 * 2. Of the partitions that may move, those go first that relieve most strain. Ties are decided by
 *    the order of a walk whose stride follows the golden ratio, so that the partitions of a member
 *    are spread over the whole ring.
 * 3. A member with a single partition keeps it.
 *
 * Pure integer arithmetic. A change costs a few rounds over all partitions.
 */
#include <limits.h>

#include "cluster/ring/ring_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

/* The least distance to keep between two partitions of one owner. It is the usual replica count,
 * and applies even if no keyspace has that many replicas yet. */
#define SPREAD_MIN 3u

/* The factor of the penalty (strain) for nearby partitions of the same owner. It outweighs all
 * penalties for nearby partitions of the same zone together. */
#define OWN_STRAIN 128

/* If a partition is too close on the ring to another one with the same owner or zone, at most this
 * many swaps of owners are tried. */
#define TRADES_MAX 512u

typedef struct plan {
    kvi_ring *ring;
    uint32_t mask; /* the number of partitions minus 1 */
    /* Desired distance between two partitions of one owner, and between two of one zone. */
    unsigned spread, zone_spread;
    kvi_ring_order order; /* the order in which partitions are visited */
    uint16_t *before;     /* for each partition: its owner before the change */
    uint32_t *load;       /* for each member: the partitions that it owns now */
    /* For each member: the number of partitions that it must still give up or receive. */
    uint32_t *moves;
} plan;

/* --- loads ----------------------------------------------------------------------------------- */

static void plan_deinit(plan *p)
{
    kvi_mem_free(p->ring->mem, p->load);
    kvi_mem_free(p->ring->mem, p->before);
}

static int plan_init(plan *p, kvi_ring *ring, uint64_t node_id)
{
    uint32_t q = ring->partitions;

    p->ring = ring;
    p->mask = q - 1;
    p->spread = SPREAD_MIN;
    for (uint32_t i = 0; i < ring->space_count; i++)
        p->spread = ring->spaces[i].policy.n > p->spread ? ring->spaces[i].policy.n : p->spread;
    p->zone_spread = ring->zone_count > 1 ? (unsigned)kvi_min_size(p->spread, ring->zone_count) : 0;
    p->order.start = (uint32_t)kvi_mix64(node_id) & p->mask;
    p->order.stride = (uint32_t)(q * UINT64_C(2654435769) >> 32) | 1u;
    p->load = kvi_mem_zalloc(ring->mem, (size_t)ring->member_count * 2, sizeof *p->load);
    p->before = kvi_mem_dup(ring->mem, ring->owners, q * sizeof *ring->owners);
    if (!p->load || !p->before) {
        plan_deinit(p);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to assign partitions");
    }
    p->moves = p->load + ring->member_count;
    for (uint32_t i = 0; i < q; i++)
        if (ring->owners[i] != KVI_RING_NO_OWNER)
            p->load[ring->owners[i]]++;
    return KV_OK;
}

static uint32_t visit(const plan *p, uint32_t i)
{
    return kvi_ring_visit(p->order, p->mask, i);
}

static uint32_t share(const kvi_ring *ring, uint32_t member)
{
    uint64_t weight = ring->members[member].weight, sum = 0;
    uint32_t part;

    for (uint32_t i = 0; i < ring->member_count; i++)
        sum += ring->members[i].weight;
    if (weight == 0)
        return 0;
    KVI_ASSERT(sum >= weight);
    part = (uint32_t)(ring->partitions * weight / sum);
    return part > 0 ? part : 1;
}

static bool is_more(uint32_t a, uint16_t of_a, uint32_t b, uint16_t of_b)
{
    return (uint64_t)a * of_b > (uint64_t)b * of_a;
}

/* Sets p->moves to how many partitions each member gives to taker. Returns their sum, which is at
 * most `count`. */
static uint32_t settle_donors(plan *p, uint32_t taker, uint32_t count)
{
    const kvi_ring_member *m = p->ring->members;
    uint32_t found;

    for (found = 0; found < count; found++) {
        uint32_t most = p->ring->member_count;

        for (uint32_t i = 0; i < p->ring->member_count; i++)
            if (i != taker && p->load[i] > 1 &&
                (most == p->ring->member_count ||
                 is_more(p->load[i], m[i].weight, p->load[most], m[most].weight)))
                most = i;
        if (most == p->ring->member_count)
            break;
        p->load[most]--;
        p->moves[most]++;
    }
    return found;
}

/* The member `giver` gives away `count` partitions. Sets p->moves to how many of them each other
 * member gets. */
static void settle_takers(plan *p, uint32_t giver, uint32_t count)
{
    const kvi_ring_member *m = p->ring->members;

    for (; count > 0; count--) {
        uint32_t least = p->ring->member_count;

        for (uint32_t i = 0; i < p->ring->member_count; i++)
            if (i != giver && m[i].weight > 0 &&
                (least == p->ring->member_count ||
                 is_more(p->load[least] + 1, m[least].weight, p->load[i] + 1, m[i].weight)))
                least = i;
        KVI_ASSERT(least < p->ring->member_count);
        p->load[least]++;
        p->moves[least]++;
    }
}

/* --- strain ---------------------------------------------------------------------------------- */

static bool same_zone(const kvi_ring *ring, uint32_t partition, uint16_t member)
{
    uint16_t owner = ring->owners[partition];

    return owner != KVI_RING_NO_OWNER && ring->zone_of[owner] == ring->zone_of[member];
}

/* Returns the penalty for giving partition `at` to member. It grows with each nearby partition that
 * belongs to the same member or zone. */
static int strain(const plan *p, uint32_t at, uint16_t member)
{
    int sum = kvi_ring_proximity(p->ring, p->spread, at, member) * OWN_STRAIN;

    for (unsigned apart = 1; apart < p->zone_spread; apart++)
        sum += (int)(p->zone_spread - apart) * (same_zone(p->ring, (at - apart) & p->mask, member) +
                                                same_zone(p->ring, (at + apart) & p->mask, member));
    return sum;
}

/* --- choosing partitions --------------------------------------------------------------------- */

/* Moves `count` partitions to the member `taker`. Member i gives p->moves[i] of them. The moves
 * that most lower the penalty from strain() go first. Each pass makes the moves that change the
 * penalty by at most `level`. A move can only raise the penalty of later moves, so one pass for
 * each value of `level` is enough. */
static void take(plan *p, uint16_t taker, uint32_t count)
{
    uint16_t *owners = p->ring->owners;
    int level = INT_MIN;

    while (count > 0) {
        int next = INT_MAX;

        for (uint32_t i = 0; i <= p->mask && count > 0; i++) {
            uint32_t at = visit(p, i);
            uint16_t owner = owners[at];
            int change;

            if (owner == taker || p->moves[owner] == 0)
                continue;
            change = strain(p, at, taker) - strain(p, at, owner);
            if (change <= level) {
                owners[at] = taker;
                p->moves[owner]--;
                count--;
            } else if (change < next) {
                next = change;
            }
        }
        KVI_ASSERT(count == 0 || next > level);
        level = next;
    }
}

int kvi_ring_assign_gain(kvi_ring *ring, uint32_t member)
{
    uint32_t target = share(ring, member);
    plan p;
    int err = plan_init(&p, ring, ring->members[member].node_id);

    if (err)
        return err;
    if (p.load[member] < target)
        take(&p, (uint16_t)member, settle_donors(&p, member, target - p.load[member]));
    err = kvi_ring_balance_replicas(ring, p.spread, p.before, p.order);
    plan_deinit(&p);
    return err;
}

/* Takes `count` partitions from giver and leaves them unowned. Prefers the partitions with the
 * highest strain(). */
static void orphan(plan *p, uint16_t giver, uint32_t count)
{
    int level = INT_MAX;

    while (count > 0) {
        int next = INT_MIN;

        for (uint32_t i = 0; i <= p->mask && count > 0; i++) {
            uint32_t at = visit(p, i);
            int relief;

            if (p->ring->owners[at] != giver)
                continue;
            relief = strain(p, at, giver);
            if (relief >= level) {
                p->ring->owners[at] = KVI_RING_NO_OWNER;
                count--;
            } else if (relief > next) {
                next = relief;
            }
        }
        level = next;
    }
}

/* Returns the best new owner for partition `at`. Among the members that still have to get
 * partitions, that is the one with the lowest penalty from strain(). */
static uint16_t best_taker(const plan *p, uint32_t at)
{
    uint16_t best = KVI_RING_NO_OWNER;
    int least = INT_MAX;

    for (uint32_t i = 0; i < p->ring->member_count; i++) {
        int under;

        if (p->moves[i] == 0)
            continue;
        under = strain(p, at, (uint16_t)i);
        if (under < least || (under == least && p->moves[i] > p->moves[best])) {
            least = under;
            best = (uint16_t)i;
        }
    }
    return best;
}

/* Swaps the owners of the ring positions a and b if that reduces their total penalty, strain(). The
 * owners differ, so the penalty between a and b stays the same. */
static bool trade(plan *p, uint32_t a, uint32_t b)
{
    uint16_t *owners = p->ring->owners;
    uint16_t of_a = owners[a], of_b = owners[b];
    int before, after;

    owners[a] = owners[b] = KVI_RING_NO_OWNER;
    before = strain(p, a, of_a) + strain(p, b, of_b);
    after = strain(p, a, of_b) + strain(p, b, of_a);
    owners[a] = after < before ? of_b : of_a;
    owners[b] = after < before ? of_a : of_b;
    return after < before;
}

/* Gives every partition in `orphans` an owner, in the order of that list. Then swaps the owners of
 * these partitions wherever that reduces strain(). */
static void place(plan *p, const uint32_t *orphans, uint32_t count)
{
    uint16_t *owners = p->ring->owners;

    for (uint32_t i = 0; i < count; i++) {
        uint16_t taker = best_taker(p, orphans[i]);

        owners[orphans[i]] = taker;
        p->moves[taker]--;
    }
    for (uint32_t i = 0; i < count; i++) {
        uint32_t tries = (uint32_t)kvi_min_size(count - 1, TRADES_MAX);

        for (uint32_t k = 1; k <= tries; k++) {
            uint32_t a = orphans[i], b = orphans[(i + k) % count];

            if (strain(p, a, owners[a]) == 0)
                break;
            if (owners[a] != owners[b])
                (void)trade(p, a, b);
        }
    }
}

static int place_orphans(plan *p, uint32_t giver)
{
    uint32_t count = 0;
    uint32_t *orphans;

    for (uint32_t i = 0; i <= p->mask; i++)
        count += p->ring->owners[i] == KVI_RING_NO_OWNER;
    if (count == 0)
        return KV_OK;
    orphans = kvi_mem_alloc(p->ring->mem, count * sizeof *orphans);
    if (!orphans)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to assign partitions");
    count = 0;
    for (uint32_t i = 0; i <= p->mask; i++)
        if (p->ring->owners[visit(p, i)] == KVI_RING_NO_OWNER)
            orphans[count++] = visit(p, i);
    settle_takers(p, giver, count);
    place(p, orphans, count);
    kvi_mem_free(p->ring->mem, orphans);
    return kvi_ring_balance_replicas(p->ring, p->spread, p->before, p->order);
}

int kvi_ring_assign_shed(kvi_ring *ring, uint32_t member)
{
    uint32_t target = share(ring, member);
    plan p;
    int err = plan_init(&p, ring, ring->members[member].node_id);

    if (err)
        return err;
    if (p.load[member] > target) {
        orphan(&p, (uint16_t)member, p.load[member] - target);
        err = place_orphans(&p, member);
    }
    plan_deinit(&p);
    return err;
}

int kvi_ring_assign_unowned(kvi_ring *ring, uint64_t leaver)
{
    plan p;
    int err = plan_init(&p, ring, leaver);

    if (err)
        return err;
    err = place_orphans(&p, ring->member_count);
    plan_deinit(&p);
    return err;
}
