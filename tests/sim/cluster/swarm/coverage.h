/*
 * Counts how much the swarm has judged, and fails it if that is too little. A check that skips most
 * of its cases is green and proves nothing.
 *
 * A check adds to `judged` of its c1_cluster for each case that it has really judged. The minimum
 * of a count has the form: of the seeds that `applies` selects, `percent` reach at least `least`.
 *
 * 1. Chance fails no swarm. A count is below its minimum only if a true share of `percent` gives so
 *    few seeds less often than once in C1_COVERAGE_ODDS swarms. So a few seeds prove nothing: with
 *    90 % it takes 7 seeds to fail, with 50 % 20, with 10 % 132.
 * 2. `percent` must hold in each mode, and for the even and the odd seeds alone.
 */
#ifndef KVT_SIM_C1_COVERAGE_H
#define KVT_SIM_C1_COVERAGE_H

#include "sim/cluster/swarm/plan.h"

#define C1_COVERAGE_ODDS 1e6

/** The counts. Each has a line in the table of coverage.c. */
enum c1_count {
    C1_COUNT_RECEIPTS,
    C1_COUNT_GETS,
    C1_COUNT_OVERLAPS,
    C1_COUNT_FINAL_WRITES,
    C1_COUNT_SPREAD_KEYS,
    C1_COUNT_COLLECTED_IN_FAULTS,
    C1_COUNT_COLLECTED_AT_END,
    C1_COUNT_GETS_OF_COLLECTED,
    C1_COUNT_BACKUPS,
    C1_COUNT_RESETS,
    C1_COUNT_RESETS_NOTICED,
    C1_COUNT_INSPECTIONS,
    C1_COUNT_COLLECTED_SINCE_BACKUP,
    C1_COUNT_CRASHES_WITHOUT_LOG,
    C1_COUNT_INGESTED,
    C1_COUNT_DRILLS,
    C1_COUNT_DRILL_PUTS,
    C1_COUNT_CLONES,
    C1_COUNT_CLONED_DELETES,
    C1_COUNT_RESTORES,
    C1_COUNT_LOST_CONTEXTS,
    C1_COUNT_LOST_SPACES,
    C1_COUNT_REGISTERS_COPIED,
    C1_COUNT_REGISTERS_DECIDED,
    C1_COUNT_CALLS,
    C1_COUNT_CHECKPOINTS,
    C1_COUNT_SUMS,
    C1_COUNT_RANGE_GONE,
    C1_COUNT_RANGE_KEPT,
    C1_COUNT_TOUCHES,
    C1_COUNT_EVENTS,
    C1_COUNT_EQUAL_COPIES,
    C1_COUNT_PARTIAL_COPIES,
    C1_COUNT_MORE_REPLICAS,
    C1_COUNT_FEWER_REPLICAS,
    C1_COUNT_OTHER_QUORUMS,
    C1_COUNT_POLICY_ABORTS,
    C1_COUNT_POLICY_OVERLAPS,
    C1_COUNTS
};

/** The counts of several seeds. */
typedef struct c1_tally {
    uint64_t sum[C1_COUNTS];
    uint64_t seeds[C1_COUNTS];   /* seeds to which the minimum applies */
    uint64_t reached[C1_COUNTS]; /* those seeds that have reached `least` */
} c1_tally;

/** Adds the counts of one seed. */
void c1_tally_add(c1_tally *t, const c1_plan *plan, const uint64_t judged[C1_COUNTS]);

/** Prints each count with its minimum. Returns the number of counts that are below their
 *  minimums. */
unsigned c1_tally_report(const c1_tally *t);

/** Returns true if chance does not explain that only `reached` of `seeds` have reached a number
 *  that each seed reaches with a probability of `percent`, which is below 100. */
bool c1_is_below_minimum(uint64_t reached, uint64_t seeds, unsigned percent);

#endif
