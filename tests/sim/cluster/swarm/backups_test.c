/*
 * The safety swarm (swarm_test.c) with nodes that forget: swarm/backups.h. One seed in four has
 * nodes without a log.
 *
 * SEED: the first seed. SEEDS / 4 seeds run.
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/swarm.h"

Test(c1_backups, even)
{
    c1_swarm(0, C1_BACKUPS);
}

Test(c1_backups, odd)
{
    c1_swarm(1, C1_BACKUPS);
}
