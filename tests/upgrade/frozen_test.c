/*
 * Frozen views beside writers of the releases. Those before 0.3.0 know nothing of such readers.
 */
#include <criterion/criterion.h>

#include "integration/engine/writer.h"
#include "support/rng.h"
#include "support/tags.h"

Test(upgrade, frozen_views_of_the_first_release, TAGS(clock), .timeout = 300)
{
    kvt_read_beside_writer(kvt_env_u64("SEED", 1), "9eb56f1", 48);
}

Test(upgrade, frozen_views_of_the_second_release, TAGS(clock), .timeout = 300)
{
    kvt_read_beside_writer(kvt_env_u64("SEED", 1), "e9a7010", 48);
}

Test(upgrade, frozen_views_of_the_third_release, TAGS(clock), .timeout = 300)
{
    kvt_read_beside_writer(kvt_env_u64("SEED", 1), "6ae4130a", 24);
}

Test(upgrade, frozen_views_of_the_fourth_release, TAGS(clock), .timeout = 300)
{
    kvt_read_beside_writer(kvt_env_u64("SEED", 1), "a96fbfc0", 24);
}

Test(upgrade, frozen_views_of_the_fifth_release, TAGS(clock), .timeout = 300)
{
    kvt_read_beside_writer(kvt_env_u64("SEED", 1), "a0b52172", 24);
}

Test(upgrade, frozen_views_of_the_last_release, TAGS(clock), .timeout = 300)
{
    kvt_read_beside_writer(kvt_env_u64("SEED", 1), "8ae4e9cb", 24);
}
