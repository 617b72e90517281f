/*
 * Runs one seed of the safety swarm, from an empty simulation to the last check.
 */
#ifndef KVT_SIM_SWARM_RUN_H
#define KVT_SIM_SWARM_RUN_H

#include "sim/cluster/swarm/oracle.h"
#include "system/base/shortcut.h"

/** Totals over several seeds. */
typedef struct swarm_totals {
    uint64_t seeds, twice, events, messages, looks, violations;
    uint64_t ops, outcomes[SWARM_OUTCOMES], batches, walks;
    uint64_t cuts, heals, crashes, pauses, jumps, storms, disks, rots, closes;
    unsigned most_siblings;
    uint64_t plans, aborts, leaves, deaths, joins, heirs, splits; /* changes of the ring */
    uint64_t days[SWARM_DAYS], guests, guest_puts, guest_good;
    uint64_t shortcuts[KVI_SHORTCUTS]; /* how often each has applied */
    swarm_tally judged;
    uint64_t traces; /* hash of all traces: must be the same for all correct builds */
} swarm_totals;

typedef struct swarm_verdict {
    bool good;
    uint64_t trace, digest, events;
    uint64_t stored; /* hash of the objects that the machines have in the end */
    char why[600];
} swarm_verdict;

/** Whether a run is one of two that are compared, with and without short cuts (base/shortcut.h).
 *  These send no statistics, because those have the use of memory, which short cuts may change. */
enum swarm_turn { SWARM_ONLY_RUN, SWARM_WITH_SHORTCUTS, SWARM_WITHOUT_SHORTCUTS };

/** Runs a seed and adds to figures. */
void swarm_run(uint64_t seed, enum swarm_mode mode, enum swarm_turn turn, swarm_totals *figures,
               swarm_verdict *out);

#endif
