/*
 * Runs one seed of the safety swarm, from an empty simulation to the last check.
 */
#ifndef KVT_SIM_C1_RUN_H
#define KVT_SIM_C1_RUN_H

#include "sim/cluster/swarm/oracle.h"
#include "system/base/shortcut.h"

/** Totals over several seeds. */
typedef struct c1_totals {
    uint64_t seeds, twice, events, messages, looks, violations;
    uint64_t ops, outcomes[C1_OUTCOMES], batches, walks;
    uint64_t cuts, heals, crashes, pauses, jumps, storms, disks, rots, closes;
    unsigned most_siblings;
    uint64_t plans, aborts, leaves, deaths, joins, heirs, splits; /* changes of the ring */
    uint64_t days[C1_DAYS], guests, guest_puts, guest_good;
    uint64_t shortcuts[KVI_SHORTCUTS]; /* how often each has applied */
    c1_tally judged;
    uint64_t traces; /* hash of all traces: must be the same for all correct builds */
} c1_totals;

typedef struct c1_verdict {
    bool good;
    uint64_t trace, digest, events;
    uint64_t stored; /* hash of the objects that the machines have in the end */
    char why[600];
} c1_verdict;

/** Whether a run is one of two that are compared, with and without short cuts (base/shortcut.h).
 *  These send no statistics, because those have the use of memory, which short cuts may change. */
enum c1_turn { C1_ONLY_RUN, C1_WITH_SHORTCUTS, C1_WITHOUT_SHORTCUTS };

/** Runs a seed and adds to figures. */
void c1_run(uint64_t seed, enum c1_mode mode, enum c1_turn turn, c1_totals *figures,
            c1_verdict *out);

#endif
