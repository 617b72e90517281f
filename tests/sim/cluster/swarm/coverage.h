/*
 * Counts how much the swarm has judged, and fails it if that is too little. A check that skips most
 * of its cases is green and proves nothing.
 *
 * A check adds to `judged` of its swarm_cluster for each case that it has really judged. The
 * minimum of a count has the form: of the seeds that `applies` selects, `percent` reach at least
 * `least`.
 *
 * 1. Chance fails no swarm. A count is below its minimum only if a true share of `percent` gives so
 *    few seeds less often than once in SWARM_COVERAGE_ODDS swarms. So a few seeds prove nothing:
 *    with 90 % it takes 7 seeds to fail, with 50 % 20, with 10 % 132.
 * 2. `percent` must hold in each mode, and for the even and the odd seeds alone.
 */
#ifndef KVT_SIM_SWARM_COVERAGE_H
#define KVT_SIM_SWARM_COVERAGE_H

#include "sim/cluster/swarm/plan.h"

#define SWARM_COVERAGE_ODDS 1e6

/** The counts. Each has a line in the table of coverage.c. */
enum swarm_count {
    SWARM_COUNT_RECEIPTS,
    SWARM_COUNT_GETS,
    SWARM_COUNT_OVERLAPS,
    SWARM_COUNT_FINAL_WRITES,
    SWARM_COUNT_SPREAD_KEYS,
    SWARM_COUNT_COLLECTED_IN_FAULTS,
    SWARM_COUNT_COLLECTED_AT_END,
    SWARM_COUNT_GETS_OF_COLLECTED,
    SWARM_COUNT_BACKUPS,
    SWARM_COUNT_RESETS,
    SWARM_COUNT_RESETS_NOTICED,
    SWARM_COUNT_INSPECTIONS,
    SWARM_COUNT_COLLECTED_SINCE_BACKUP,
    SWARM_COUNT_CRASHES_WITHOUT_LOG,
    SWARM_COUNT_INGESTED,
    SWARM_COUNT_DRILLS,
    SWARM_COUNT_DRILL_PUTS,
    SWARM_COUNT_CLONES,
    SWARM_COUNT_CLONED_DELETES,
    SWARM_COUNT_RESTORES,
    SWARM_COUNT_LOST_CONTEXTS,
    SWARM_COUNT_LOST_SPACES,
    SWARM_COUNT_REGISTERS_COPIED,
    SWARM_COUNT_REGISTERS_DECIDED,
    SWARM_COUNT_CALLS,
    SWARM_COUNT_CHECKPOINTS,
    SWARM_COUNT_SUMS,
    SWARM_COUNT_RANGE_GONE,
    SWARM_COUNT_RANGE_KEPT,
    SWARM_COUNT_TOUCHES,
    SWARM_COUNT_EVENTS,
    SWARM_COUNT_EQUAL_COPIES,
    SWARM_COUNT_PARTIAL_COPIES,
    SWARM_COUNT_MORE_REPLICAS,
    SWARM_COUNT_FEWER_REPLICAS,
    SWARM_COUNT_OTHER_QUORUMS,
    SWARM_COUNT_POLICY_ABORTS,
    SWARM_COUNT_POLICY_OVERLAPS,
    SWARM_COUNTS
};

/** The counts of several seeds. */
typedef struct swarm_tally {
    uint64_t sum[SWARM_COUNTS];
    uint64_t seeds[SWARM_COUNTS];   /* seeds to which the minimum applies */
    uint64_t reached[SWARM_COUNTS]; /* those seeds that have reached `least` */
} swarm_tally;

/** Adds the counts of one seed. */
void swarm_tally_add(swarm_tally *t, const swarm_plan *plan, const uint64_t judged[SWARM_COUNTS]);

/** Prints each count with its minimum. Returns the number of counts that are below their
 *  minimums. */
unsigned swarm_tally_report(const swarm_tally *t);

/** Returns true if chance does not explain that only `reached` of `seeds` have reached a number
 *  that each seed reaches with a probability of `percent`, which is below 100. */
bool swarm_is_below_minimum(uint64_t reached, uint64_t seeds, unsigned percent);

#endif
