/*
 * A real, multi-threaded writer process is killed again and again. No write that it
 * acknowledged may be lost, neither with KV_OS nor with KV_DISK, because the page cache outlives
 * the process. Batches must be complete, versions must have no gaps, and the directory must open
 * every time.
 *
 * The writer is killed after a number of acknowledgements drawn from the seed, not after a certain
 * time.
 */
#include <criterion/criterion.h>

#include <kv.h>

#include "integration/engine/writer.h"
#include "support/rng.h"
#include "support/tags.h"

#define KILLS_DEFAULT 200 /* for both durability levels together */

Test(kill, kill_at_os, TAGS(slow, clock), .timeout = 300)
{
    kvt_kill_again_and_again(kvt_env_u64("SEED", 1), KV_OS,
                             kvt_env_u64("KILLS", KILLS_DEFAULT) / 2);
}

Test(kill, kill_at_disk, TAGS(slow, clock), .timeout = 300)
{
    kvt_kill_again_and_again(kvt_env_u64("SEED", 1) + 1000, KV_DISK,
                             kvt_env_u64("KILLS", KILLS_DEFAULT) / 2);
}
