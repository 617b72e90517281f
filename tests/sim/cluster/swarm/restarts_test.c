/*
 * A planned restart is no fault: the seeds of the swarm in which nodes and clients restart one at a
 * time, and take requests from their first instant (swarm/restarts.h).
 *
 * SEED: the first seed. SEEDS: three times their number. LOG=1 prints each close and open, and
 * LOG=2 each step of each request.
 */
#include <criterion/criterion.h>

#include "sim/cluster/swarm/restarts.h"

Test(swarm, restarts)
{
    restarts_run_seeds();
}
