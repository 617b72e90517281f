/*
 * Frozen views beside a real writer process. Each view, and its checkpoint, must have whole
 * batches without a gap, and all that were acknowledged before it was opened.
 */
#include <criterion/criterion.h>

#include "integration/engine/writer.h"
#include "support/rng.h"
#include "support/tags.h"

Test(real_threads, frozen_views_beside_a_writer, TAGS(clock), .timeout = 300)
{
    kvt_read_beside_writer(kvt_env_u64("SEED", 1), NULL, 16);
}

Test(real_threads, many_frozen_views_beside_a_writer, TAGS(slow, clock), .timeout = 300)
{
    uint64_t kills = kvt_env_u64("KILLS", 30); /* the writer is killed after every 8 views */

    kvt_read_beside_writer(kvt_env_u64("SEED", 1), NULL, 8 * (unsigned)kills);
}
