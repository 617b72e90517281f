/*
 * The safety swarm with backups: restore drills beside the cluster, clones of its nodes, and
 * restores of the whole cluster while clients keep running (swarm/copies.h).
 *
 * SEED: the first seed. SEEDS / 4 seeds run.
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/swarm.h"

Test(swarm, even_copies)
{
    swarm_run_seeds(0, SWARM_COPIES);
}

Test(swarm, odd_copies)
{
    swarm_run_seeds(1, SWARM_COPIES);
}
