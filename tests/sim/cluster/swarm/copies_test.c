/*
 * The safety swarm with backups: restore drills beside the cluster, clones of its nodes, and
 * restores of the whole cluster while clients keep running (swarm/copies.h).
 *
 * SEED: the first seed. SEEDS / 4 seeds run.
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/swarm.h"

Test(c1, even_copies)
{
    c1_swarm(0, C1_COPIES);
}

Test(c1, odd_copies)
{
    c1_swarm(1, C1_COPIES);
}
