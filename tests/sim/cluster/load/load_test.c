/*
 * The swarm over distance, on narrow links, under overload and with full disks (load/load.h).
 *
 * SEED: the first seed. SEEDS: twelve times their number, or LOADED: their number. Two tests share
 * the seeds, so that they use two processors.
 */
#include <criterion/criterion.h>

#include "sim/cluster/load/load.h"

Test(c1_load, even)
{
    c1_load_swarm(0);
}

Test(c1_load, odd)
{
    c1_load_swarm(1);
}
