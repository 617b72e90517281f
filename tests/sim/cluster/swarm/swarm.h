/*
 * The tests of the safety swarm. SEED is the first seed, SEEDS their number. One seed in twenty
 * runs a second time without the library's short cuts (base/shortcut.h). It must then have the same
 * messages at the same times, the same results, and the same objects in the end.
 */
#ifndef KVT_SIM_SWARM_H
#define KVT_SIM_SWARM_H

#include "sim/cluster/swarm/plan.h"

/** Runs the even seeds (half 0) or the odd ones, so that two tests can use two processors. The test
 *  fails if any seed fails. SWARM_CHANGES runs half as many seeds, the other modes fewer. */
void swarm_run_seeds(uint64_t half, enum swarm_mode mode);

/** Runs a few seeds, each with and without short cuts. */
void swarm_compare_shortcuts(void);

#endif
