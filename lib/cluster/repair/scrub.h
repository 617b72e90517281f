/*
 * Scrubbing: a node that has peers reads all its tables, slowly and again and again. So damage is
 * found while other replicas still have the lost data (table_repair.h), also in data that no client
 * reads.
 *
 * All functions run on the node's owner thread. The reads are jobs of the executor.
 */
#ifndef KVI_REPAIR_SCRUB_H
#define KVI_REPAIR_SCRUB_H

#include "cluster/peers/local.h"
#include "cluster/port/timer.h"
#include "cluster/storage/job.h"
#include "cluster/storage/storage.h"

#define KVI_SCRUB_STEP_BYTES (UINT64_C(1) << 20)  /* read at a time, about */
#define KVI_SCRUB_STEP_NS    KVI_SECOND_NS        /* between two reads */
#define KVI_SCRUB_FIRST_NS   (20 * KVI_SECOND_NS) /* from the node's start to the first pass */
#define KVI_SCRUB_PERIOD_NS  KVI_DAY_NS           /* between the starts of two passes */

typedef struct kvi_scrub {
    kvi_storage_job job;
    kvi_local *local;
    kvi_cluster *cluster; /* that of local */
    kvi_storage *storage;
    kvi_lsm_scrub_at at;
    bool more; /* out, of the job: some tables are left */
    bool busy;
    uint64_t due_ns, began_ns;
} kvi_scrub;

void kvi_scrub_init(kvi_scrub *s, kvi_local *local, kvi_storage *storage);
/** Starts the next read of a kvi_scrub. */
extern const kvi_timer kvi_scrub_timer;

#endif
