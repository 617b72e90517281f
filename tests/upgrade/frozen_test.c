/*
 * Frozen views beside a writer of the last release.
 */
#include <criterion/criterion.h>

#include "integration/engine/writer.h"
#include "support/rng.h"
#include "support/tags.h"
#include "upgrade/releases.h"

Test(upgrade, frozen_views_of_the_last_release, TAGS(clock), .timeout = 300)
{
    kvt_read_beside_writer(kvt_env_u64("SEED", 1), LAST, 24);
}
