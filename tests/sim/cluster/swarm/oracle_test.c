/*
 * The rule by which the oracle of the swarm accepts that a value is gone: `durable` in oracle.h.
 */
#include "sim/cluster/swarm/oracle.h"

#include <criterion/criterion.h>

static kvi_vv vector_of(kvi_dot *dot)
{
    return (kvi_vv){.entries = dot, .count = 1};
}

/* A put of another actor has replaced the value, and the final object does not include that put.
 * It covers the value all the same, because the value's actor has written again. */
Test(swarm_oracle, put_that_is_not_in_the_final_object_counts_only_if_it_was_collected)
{
    static swarm_plan plan;
    static swarm_cluster cluster = {.plan = &plan};
    static swarm_op put = {.call = KV_REQUEST_PUT, .has_given = true, .dot_known = true};
    static swarm_oracle o = {.cluster = &cluster, .ops = &put, .count = 1};
    static kvi_dot value = {{1, 1}, 5}, later = {{1, 1}, 9};
    kvi_vv final = vector_of(&later);

    put.dot = (kvi_dot){{2, 1}, 3};
    put.given = vector_of(&value);
    cr_assert_not(oracle_covered(&o, 0, &value, &final));

    o.collected[0].dead = vector_of(&later);
    cr_assert_not(oracle_covered(&o, 0, &value, &final));

    o.collected[0].dead = vector_of(&put.dot);
    cr_assert(oracle_covered(&o, 0, &value, &final));
    cr_assert_not(oracle_covered(&o, 0, &later, &final));
}

/* The key has no object in the end, and one of its tombstones was collected. */
Test(swarm_oracle, last_write_wins_put_loses_only_to_a_tombstone_with_a_higher_stamp)
{
    static swarm_plan plan = {.lww = true};
    static swarm_cluster cluster = {.plan = &plan};
    static swarm_oracle o = {.cluster = &cluster};
    static kvi_dot tombstone = {{2, 0}, 5};
    const kvi_object none = {0};

    o.collected[0].dead = vector_of(&tombstone);
    for (uint64_t time = 4; time <= 6; time += 2) {
        kvi_dot stamp = {{1, 0}, time};
        const swarm_op puts[] = {
            {.made = vector_of(&stamp)}, {.dot_known = true, .dot = stamp}, {.least = stamp}};

        for (unsigned i = 0; i < sizeof puts / sizeof *puts; i++)
            cr_assert_eq(oracle_keeps_stamp(&o, &puts[i], &none), time < 5, "put %u", i);
    }
}
