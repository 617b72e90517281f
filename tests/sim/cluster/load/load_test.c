/*
 * The swarm over distance, on narrow links, under overload and with full disks (load/load.h).
 *
 * SEED: the first seed. SEEDS: twelve times their number, or LOADED: their number. Two tests share
 * the seeds, so that they use two processors.
 */
#include <criterion/criterion.h>

#include "sim/cluster/load/load.h"

Test(load, even)
{
    load_run_seeds(0);
}

Test(load, odd)
{
    load_run_seeds(1);
}
