/*
 * Makes the target ring for a join that adds no data to existing members; see the header for the
 * contract. The newcomers first take partitions that are far enough apart. Then they give back each
 * partition whose move would add a replica to an existing member.
 *
 * The ring and the target of a join have the same members, so their indexes are the same.
 */
#include "cluster/ring/spare.h"

#include <string.h>

#include "cluster/ring/ring_impl.h"
#include "system/base/error.h"

/* --- members that gain ------------------------------------------------------------------------ */

/* Returns a member that already has weight in `ring`, and becomes a primary of the partition in
 * `target`. Returns 0 if there is none. If `test` is not NULL, the member must also pass it. */
static uint64_t gainer_of(const kvi_ring *ring, const kvi_ring *target, uint32_t partition,
                          kvi_ring_member_test *test, const void *user)
{
    unsigned seen = 0;

    for (uint32_t i = 0; i < ring->space_count; i++) {
        unsigned n = ring->spaces[i].policy.n, count;
        uint64_t nodes[KVI_RING_N_MAX];

        if (seen >> n & 1)
            continue;
        seen |= 1u << n;
        count = kvi_ring_walk(target, partition, n, nodes, n);
        for (unsigned k = 0; k < count; k++) {
            const kvi_ring_member *member = kvi_ring_member_of(ring, nodes[k]);

            if (member->weight > 0 && !kvi_ring_is_primary(ring, partition, n, nodes[k]) &&
                (!test || test(user, member)))
                return nodes[k];
        }
    }
    return 0;
}

uint64_t kvi_ring_find_gainer(const kvi_ring *ring, kvi_ring_member_test *test, const void *user)
{
    uint64_t found = 0;
    uint32_t i = 0;

    while (i < ring->member_count && !test(user, &ring->members[i]))
        i++;
    for (uint32_t p = 0; i < ring->member_count && found == 0 && p < ring->partitions; p++)
        found = gainer_of(ring, ring->target, p, test, user);
    return found;
}

/* --- taking partitions ------------------------------------------------------------------------ */

static bool is_join(const kvi_ring *ring)
{
    if (ring->target->member_count != ring->member_count)
        return false;
    for (uint32_t i = 0; i < ring->member_count; i++) {
        const kvi_ring_member *from = &ring->members[i], *to = &ring->target->members[i];

        if (strcmp(from->zone, to->zone) != 0 ||
            (from->weight != to->weight && (from->weight > 0 || from->wanted != to->weight)))
            return false;
    }
    return true;
}

/* The members from which a newcomer takes its partitions. */
typedef struct donor_pool {
    const char *zone; /* the zone of these members; NULL: all zones */
    uint64_t partitions, weight;
} donor_pool;

static bool is_in_pool(const donor_pool *pool, const kvi_ring_member *member)
{
    return !pool->zone || strcmp(pool->zone, member->zone) == 0;
}

static donor_pool pool_of(const kvi_ring *ring, const kvi_ring *made, const uint32_t *load,
                          uint32_t newcomer)
{
    donor_pool pool = {0};

    for (uint32_t i = 0; i < ring->member_count && !pool.zone; i++)
        if (ring->members[i].weight > 0 && made->zone_of[i] == made->zone_of[newcomer])
            pool.zone = made->members[i].zone;
    for (uint32_t i = 0; i < made->member_count; i++)
        if (is_in_pool(&pool, &made->members[i])) {
            pool.partitions += load[i];
            pool.weight += made->members[i].weight;
        }
    return pool;
}

static uint64_t share_of_pool(const donor_pool *pool, const kvi_ring_member *member)
{
    return kvi_max_u64(pool->partitions * member->weight / kvi_max_u64(pool->weight, 1), 1);
}

/* Moves partitions to a newcomer from the members that have more than their share. The walk over
 * the partitions has a stride based on the golden ratio, so the chosen partitions are spread over
 * the whole ring. */
static void take_from_pool(const kvi_ring *ring, kvi_ring *made, uint32_t *load, uint16_t newcomer)
{
    const donor_pool pool = pool_of(ring, made, load, newcomer);
    const kvi_ring_order order = {newcomer,
                                  (uint32_t)(made->partitions * UINT64_C(2654435769) >> 32) | 1u};
    uint64_t wanted = share_of_pool(&pool, &made->members[newcomer]);
    unsigned spread = 1;

    for (uint32_t i = 0; i < made->space_count; i++)
        spread = (unsigned)kvi_max_size(spread, made->spaces[i].policy.n);
    for (uint32_t i = 0; i < made->partitions && load[newcomer] < wanted; i++) {
        uint32_t at = kvi_ring_visit(order, made->partitions - 1, i);
        uint16_t owner = made->owners[at];

        if (!is_in_pool(&pool, &made->members[owner]) ||
            load[owner] <= share_of_pool(&pool, &made->members[owner]) ||
            kvi_ring_proximity(made, spread, at, newcomer) > 0)
            continue;
        made->owners[at] = newcomer;
        load[owner]--;
        load[newcomer]++;
    }
}

/* --- giving partitions back ------------------------------------------------------------------- */

/* Finds the partitions for which the trial assignment `tried` gives an existing member a new
 * replica. For each, undoes the nearest move clockwise: in `made`, that partition goes back to its
 * old owner. Returns false if there is nothing to undo. */
static bool give_back(const kvi_ring *ring, const kvi_ring *tried, kvi_ring *made, uint32_t *load)
{
    bool any = false;

    for (uint32_t p = 0; p < ring->partitions; p++) {
        uint32_t at = kvi_ring_place(ring, p);

        if (gainer_of(ring, tried, p, NULL, NULL) == 0)
            continue;
        while (tried->owners[at] == ring->owners[at])
            at = (at + 1) & (ring->partitions - 1);
        load[made->owners[at]]--;
        made->owners[at] = ring->owners[at];
        load[made->owners[at]]++;
        any = true;
    }
    return any;
}

static bool all_own_partitions(const kvi_ring *made, const uint32_t *load)
{
    for (uint32_t i = 0; i < made->member_count; i++)
        if (made->members[i].weight > 0 && load[i] == 0)
            return false;
    return true;
}

/* Assigns partitions in `made` so that only joining members gain replicas, and sets *out to an
 * indexed copy. Leaves *out unchanged if a joining member would get no partition. */
static int assign_sparingly(const kvi_ring *ring, kvi_ring *made, uint32_t *load, kvi_ring **out)
{
    for (uint32_t at = 0; at < ring->partitions; at++) {
        made->owners[at] = ring->owners[at];
        load[ring->owners[at]]++;
    }
    for (uint32_t i = 0; i < ring->member_count; i++)
        if (ring->members[i].weight != made->members[i].weight)
            take_from_pool(ring, made, load, (uint16_t)i);
    while (all_own_partitions(made, load)) {
        kvi_ring *tried;
        int err = kvi_ring_copy(made, made->head.epoch, &tried);

        if (err)
            return err;
        if (!give_back(ring, tried, made, load)) {
            *out = tried;
            break;
        }
        kvi_ring_free(tried);
    }
    return KV_OK;
}

int kvi_ring_spare(const kvi_ring *ring, kvi_ring **out)
{
    kvi_ring_tables tables = kvi_ring_tables_of(ring->target);
    kvi_ring *made = NULL, *target = NULL;
    uint32_t *load;
    int err;

    *out = NULL;
    if (!is_join(ring))
        return KV_OK;
    load = kvi_mem_zalloc(ring->mem, ring->member_count, sizeof *load);
    if (!load)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to assign partitions");
    err = kvi_ring_make(ring->mem, &ring->target->head, &tables, &made);
    if (!err)
        err = assign_sparingly(ring, made, load, &target);
    kvi_ring_free(made);
    kvi_mem_free(ring->mem, load);
    if (err || !target)
        return err;
    err = kvi_ring_copy(ring, ring->head.epoch, &made);
    if (!err)
        return kvi_ring_continue_plan(ring, KV_OK, made, target, out);
    kvi_ring_free(target);
    return err;
}
