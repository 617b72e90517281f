/*
 * The tests of the safety swarm. SEED is the first seed, SEEDS their number. One seed in twenty
 * runs twice, and must produce the same trace.
 */
#ifndef KVT_SIM_C1_SWARM_H
#define KVT_SIM_C1_SWARM_H

#include "sim/c1_plan.h"

/** Runs the even seeds (half 0) or the odd ones, so that two tests can use two processors. The test
 *  fails if any seed fails. C1_CHANGES runs half as many seeds, the other modes fewer. */
void c1_swarm(uint64_t half, enum c1_mode mode);

#endif
