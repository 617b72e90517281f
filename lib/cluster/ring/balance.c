/*
 * Evens out the members' numbers of replicas in a ring with several zones, by local search. Each
 * step, a *trade*, swaps the owners of a moved partition and another partition, and is kept if it
 * lowers the cost, sum(replicas^2 / weight). With one zone, assign.c evens out the replicas by
 * itself, because it keeps the partitions of each owner apart.
 *
 * 1. Each member owns as many partitions as before, and no more partitions have moved than before.
 * 2. A trade does not bring partitions of the same owner nearer to each other.
 */
#include "cluster/ring/ring_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* The search for a partition's primaries (a walk) visits at most max(WALK_MIN, WALK_FACTOR * n)
 * places. That many places on the ring are enough unless some zone owns very few partitions. */
#define WALK_MIN    12u
#define WALK_FACTOR 4u /* places that a walk may visit for each of the n zones that it seeks */

/* Limits on attempts to swap partitions between members: per ring change, and per partition. */
#define TRIES_MAX  4096u
#define TRIES_EACH 64u
#define ROUNDS     3u /* passes over all partitions */

#define LOAD_SCALE (INT64_C(1) << 20)

/* The penalty for each replica that the search for primaries cannot place in a zone of its own. It
 * exceeds any cost of uneven load. */
#define MISSED_COST (INT64_C(1) << 40)

typedef struct evening {
    kvi_ring *ring;
    uint32_t mask; /* the number of partitions minus 1 */
    /* spread: the wanted gap between an owner's partitions; n: the zones per key. */
    unsigned spread, n;
    /* Most ring positions that the search for one partition's primaries visits. */
    uint32_t walk_max;
    /* sum(load^2 / weight), scaled, plus the MISSED_COST penalties; only differences of the cost
     * matter. */
    int64_t cost;
    int64_t *load;  /* for each member: the number of partitions of which it is a primary */
    int64_t *scale; /* for each member: cost factor of its load */
} evening;

/* Finds the primaries of partition `from` by walking clockwise, and adds `sign`, 1 or -1, to their
 * loads. Updates the cost. Returns the number of partitions visited. */
static uint32_t count_walk(evening *e, uint32_t from, int sign)
{
    const kvi_ring *ring = e->ring;
    uint16_t met[KVI_RING_N_MAX];
    unsigned count = 0;
    uint32_t i = 0;

    for (; i < e->walk_max && count < e->n; i++) {
        uint16_t owner = ring->owners[(from + i) & e->mask];
        unsigned k = 0;

        while (k < count && ring->zone_of[met[k]] != ring->zone_of[owner])
            k++;
        if (k < count)
            continue;
        met[count++] = owner;
        e->cost += (2 * (int64_t)sign * e->load[owner] + 1) * e->scale[owner];
        e->load[owner] += sign;
    }
    e->cost += (int64_t)sign * (e->n - count) * MISSED_COST;
    return i;
}

/* Calls count_walk() for each partition whose clockwise search for primaries passes the ring
 * position `at`. Steps backwards from `at`, and stops at the first search that ends before `at`,
 * because the searches of all earlier partitions then also end before `at`. */
static void count_walks_by(evening *e, uint32_t at, int sign)
{
    for (uint32_t i = 0; i < e->walk_max; i++)
        if (count_walk(e, (at - i) & e->mask, sign) <= i)
            break;
}

static void swap(uint16_t *owners, uint32_t a, uint32_t b)
{
    uint16_t kept = owners[a];

    owners[a] = owners[b];
    owners[b] = kept;
}

static void recount(evening *e, uint32_t a, uint32_t b)
{
    count_walks_by(e, a, -1);
    count_walks_by(e, b, -1);
    swap(e->ring->owners, a, b);
    count_walks_by(e, a, 1);
    count_walks_by(e, b, 1);
}

int kvi_ring_proximity(const kvi_ring *ring, unsigned spread, uint32_t at, uint16_t member)
{
    uint32_t mask = ring->partitions - 1;
    int sum = 0;

    for (unsigned apart = 1; apart < spread; apart++)
        sum += (int)(spread - apart) * ((ring->owners[(at - apart) & mask] == member) +
                                        (ring->owners[(at + apart) & mask] == member));
    return sum;
}

/* Returns true if partitions a and b may swap owners: they are at least walk_max apart, the swap
 * adds no moves relative to `before`, and it brings no owner's partitions closer together. */
static bool may_trade(const evening *e, const uint16_t *before, uint32_t a, uint32_t b)
{
    const uint16_t *owners = e->ring->owners;
    uint16_t of_a = owners[a], of_b = owners[b];
    int moved = (of_a != before[a]) + (of_b != before[b]);

    return of_a != of_b && (of_b != before[a]) + (of_a != before[b]) <= moved &&
           ((a - b) & e->mask) >= e->walk_max && ((b - a) & e->mask) >= e->walk_max &&
           kvi_ring_proximity(e->ring, e->spread, a, of_b) +
                   kvi_ring_proximity(e->ring, e->spread, b, of_a) <=
               kvi_ring_proximity(e->ring, e->spread, a, of_a) +
                   kvi_ring_proximity(e->ring, e->spread, b, of_b);
}

/* Tries to swap the owner of the partition that is visited at step `place` of `order` with the
 * owners of partitions that are visited later. Keeps the swaps that lower the cost. Returns the
 * number of attempts. */
static uint32_t try_trades(evening *e, const uint16_t *before, kvi_ring_order order, uint32_t place)
{
    uint32_t a = kvi_ring_visit(order, e->mask, place), tries = 0;

    for (uint32_t i = 1; i <= e->mask && tries < TRIES_EACH; i++) {
        uint32_t b = kvi_ring_visit(order, e->mask, place + i);
        int64_t cost = e->cost;

        if (!may_trade(e, before, a, b))
            continue;
        tries++;
        recount(e, a, b);
        if (e->cost >= cost)
            recount(e, a, b);
    }
    return tries;
}

static void even_out(evening *e, const uint16_t *before, kvi_ring_order order)
{
    uint32_t tries = 0;

    for (uint32_t p = 0; p <= e->mask; p++)
        count_walk(e, p, 1);
    for (uint32_t i = 0; i <= ROUNDS * e->mask && tries < TRIES_MAX; i++) {
        uint32_t at = kvi_ring_visit(order, e->mask, i);

        if (e->ring->owners[at] != before[at])
            tries += try_trades(e, before, order, i);
    }
}

int kvi_ring_balance_replicas(kvi_ring *ring, unsigned spread, const uint16_t *before,
                              kvi_ring_order order)
{
    evening e = {.ring = ring,
                 .mask = ring->partitions - 1,
                 .spread = spread,
                 .n = (unsigned)kvi_min_size(spread, ring->zone_count)};

    if (ring->zone_count < 2)
        return KV_OK;
    e.walk_max = (uint32_t)kvi_max_size(WALK_MIN, (size_t)WALK_FACTOR * e.n);
    e.load = kvi_mem_zalloc(ring->mem, (size_t)ring->member_count * 2, sizeof *e.load);
    if (!e.load)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to assign partitions");
    e.scale = e.load + ring->member_count;
    for (uint32_t i = 0; i < ring->member_count; i++)
        if (ring->members[i].weight > 0)
            e.scale[i] = LOAD_SCALE / ring->members[i].weight;
    even_out(&e, before, order);
    kvi_mem_free(ring->mem, e.load);
    return KV_OK;
}
