/*
 * Random clients use a cluster of real processes while faults kill, stop, close and disconnect
 * nodes. Afterwards the histories of all requests are checked: that of the default keyspace, which
 * is available during network partitions (history.h), and that of a strong one (strong_clients.h).
 *
 * The seed decides the planned requests and faults. Their timing and results depend on the machine.
 */
#ifndef KVT_INTEGRATION_PROCESSES_RUN_H
#define KVT_INTEGRATION_PROCESSES_RUN_H

#include <stdint.h>

/** The settings of one run. */
typedef struct procs_plan {
    uint64_t seed;
    unsigned seconds; /* duration of the faults, without recovery and checks */
    unsigned nodes;
    bool last_write_wins, clock_skew;
    bool links; /* faults of links as well */
    /* Upgrades (faults.h) instead of other faults. `seconds` is ignored then. */
    const char *release; /* first version of the nodes; NULL: today's */
    const struct nemesis_step *steps;
    unsigned step_count;
    bool strong; /* all of these versions have strong keyspaces, so clients use one */
} procs_plan;

/** Runs it. Fails the test if a guarantee is violated. */
void procs_run_faults(const procs_plan *plan);

#endif
