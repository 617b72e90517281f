/*
 * The rule by which a count of the swarm is below its floor: floors.h.
 */
#include "sim/cluster/swarm/floors.h"

#include <criterion/criterion.h>

Test(c1_floors, zero_count_fails_as_soon_as_chance_cannot_explain_it)
{
    cr_assert_not(c1_is_below_floor(0, 0, 90));
    cr_assert_not(c1_is_below_floor(0, 1, 99));
    cr_assert_not(c1_is_below_floor(0, 5, 90));
    cr_assert(c1_is_below_floor(0, 7, 90));
    cr_assert_not(c1_is_below_floor(0, 19, 50));
    cr_assert(c1_is_below_floor(0, 20, 50));
    cr_assert_not(c1_is_below_floor(0, 131, 10));
    cr_assert(c1_is_below_floor(0, 132, 10));
}

/* Of 10,000 seeds with 50 %, the standard deviation is 50. Odds of a million are 4.75 of them. */
Test(c1_floors, many_seeds_must_come_close_to_the_floor)
{
    cr_assert_not(c1_is_below_floor(10000, 10000, 50));
    cr_assert_not(c1_is_below_floor(4770, 10000, 50));
    cr_assert(c1_is_below_floor(4750, 10000, 50));
    cr_assert(c1_is_below_floor(0, 10000, 90));
}
