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
