/*
 * Scrubbing: a node that has peers reads all its tables, slowly and again and again. So damage is
 * found while other replicas still have the lost data (table_repair.h), also in data that no client
 * reads. The scan budget sets its rate and its period (port/scan_budget.h).
 *
 * All functions run on the node's owner thread. The reads are jobs of the executor.
 */
#ifndef KVI_REPAIR_SCRUB_H
#define KVI_REPAIR_SCRUB_H

#include "cluster/peers/local.h"
#include "cluster/port/timer.h"
#include "cluster/storage/job.h"
#include "cluster/storage/storage.h"
#include "engine/lsm/inspect/scrub.h"

typedef struct kvi_scrub {
    kvi_storage_job job;
    kvi_local *local;
    kvi_cluster *cluster; /* that of local */
    kvi_storage *storage;
    kvi_lsm_scrubber scrubber;
    uint64_t bytes; /* out, of the job */
    bool more;      /* out, of the job: some tables are left */
    bool busy;
    uint64_t pass_ns; /* the start of the current pass, or else of the next one */
    uint64_t step_ns; /* the start of the job */
} kvi_scrub;

void kvi_scrub_init(kvi_scrub *s, kvi_local *local, kvi_storage *storage);
/** No job may be in progress. */
void kvi_scrub_deinit(kvi_scrub *s);
/** Starts the next read of a kvi_scrub. */
extern const kvi_timer kvi_scrub_timer;

#endif
