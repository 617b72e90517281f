/*
 * The rule by which a count of the swarm is below its minimum: coverage.h.
 */
#include "sim/cluster/swarm/coverage.h"

#include <criterion/criterion.h>

Test(swarm_coverage, zero_count_fails_as_soon_as_chance_cannot_explain_it)
{
    cr_assert_not(swarm_is_below_minimum(0, 0, 90));
    cr_assert_not(swarm_is_below_minimum(0, 1, 99));
    cr_assert_not(swarm_is_below_minimum(0, 5, 90));
    cr_assert(swarm_is_below_minimum(0, 7, 90));
    cr_assert_not(swarm_is_below_minimum(0, 19, 50));
    cr_assert(swarm_is_below_minimum(0, 20, 50));
    cr_assert_not(swarm_is_below_minimum(0, 131, 10));
    cr_assert(swarm_is_below_minimum(0, 132, 10));
}

/* Of 10,000 seeds with 50 %, the standard deviation is 50. Odds of a million are 4.75 of them. */
Test(swarm_coverage, many_seeds_must_come_close_to_the_minimum)
{
    cr_assert_not(swarm_is_below_minimum(10000, 10000, 50));
    cr_assert_not(swarm_is_below_minimum(4770, 10000, 50));
    cr_assert(swarm_is_below_minimum(4750, 10000, 50));
    cr_assert(swarm_is_below_minimum(0, 10000, 90));
}
