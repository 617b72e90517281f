/* lib/cluster/ring/compare.c: the replicas that a change moves. */
#include "unit/cluster/ring/rings.h"

static kvi_mem mem;
static kvi_ring *ring, *target;
static kvi_ring_move *moves;
static uint32_t count;

static void setup(void)
{
    kvi_mem_init(&mem, NULL);
    ring = ring_of(&mem, 8, 3, 5, 1);
    target = NULL;
    moves = NULL;
}

static void teardown(void)
{
    kvi_mem_free(&mem, moves);
    kvi_ring_free(target);
    kvi_ring_free(ring);
}

#define COMPARE_TEST(name) Test(ring_compare, name, .init = setup, .fini = teardown)

/* Returns the number of replicas that a node has in a and not in b. */
static uint64_t more(const kvi_ring *a, const kvi_ring *b, uint64_t node)
{
    uint64_t found = 0;

    for (uint32_t p = 0; p < partitions_of(a); p++)
        found += kvi_ring_is_primary(a, p, 3, node) && !kvi_ring_is_primary(b, p, 3, node);
    return found;
}

COMPARE_TEST(each_replica_comes_from_one_that_had_it)
{
    uint64_t all = 0;

    OK(kvi_ring_reweight(ring, id_of(2), 3 * WEIGHT, &target));
    OK(kvi_ring_compare(ring, target, &moves, &count));
    for (unsigned i = 0; i < 5; i++) {
        uint64_t given = 0, taken = 0;

        for (uint32_t k = 0; k < count; k++) {
            given += moves[k].from == id_of(i) ? moves[k].partitions : 0;
            taken += moves[k].to == id_of(i) ? moves[k].partitions : 0;
        }
        cr_assert_eq(given, more(ring, target, id_of(i)));
        cr_assert_eq(taken, more(target, ring, id_of(i)));
        all += taken;
    }
    cr_assert(all > 0 && all < kvi_ring_replicas(ring));
    cr_assert_eq(kvi_ring_replicas(ring), 3 * 256);
    for (uint32_t k = 1; k < count; k++)
        cr_assert(moves[k - 1].to < moves[k].to ||
                  (moves[k - 1].to == moves[k].to && moves[k - 1].from < moves[k].from));
}

COMPARE_TEST(additional_replica_has_no_donor)
{
    kvi_ring *two = ring_of(&mem, 8, 3, 2, 1);

    kvi_ring_free(ring);
    ring = two;
    target = ring_of(&mem, 8, 3, 3, 1);
    OK(kvi_ring_compare(ring, target, &moves, &count));
    cr_assert_eq(count, 1);
    cr_assert(moves[0].from == 0 && moves[0].to == id_of(2) && moves[0].partitions == 256);
}

COMPARE_TEST(nothing_moves_if_nothing_changes)
{
    OK(kvi_ring_serve(ring, &target));
    OK(kvi_ring_compare(ring, target, &moves, &count));
    cr_assert(count == 0 && !moves);
}
