/*
 * The status of this node, from which kv_cluster_health() judges the cluster.
 *
 * 1. The disk *hangs* if it has kept a request waiting for KVI_DISK_HANGS_NS. An idle node would
 *    not notice that. So each status request first runs a *probe*, a job that syncs the store's
 *    directory and measures the free space. The probe skips its sync within KVI_STATUS_PROBE_NS of
 *    another sync. A status that cannot wait for its probe reports the engine's last measurement.
 * 2. A member is *unreached* if gossip suspects it, has declared it dead, or has found that the
 *    link to it is broken.
 * 3. The hints for a member are *stuck* if the member has been alive for KVI_STATUS_STUCK_NS, and
 *    no hint was delivered in that time.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REMOTE_STATUS_H
#define KVI_REMOTE_STATUS_H

#include "cluster/peers/local.h"
#include "cluster/replica/hints.h"
#include "cluster/storage/job.h"

#define KVI_STATUS_PROBE_NS (2 * KVI_SECOND_NS)
#define KVI_STATUS_STUCK_NS (30 * KVI_SECOND_NS)

/** A probe that tests whether the disk responds. Its owner zeroes it before use. */
typedef struct kvi_disk_probe {
    kvi_storage_job job;
    bool running, syncs;
    uint64_t began_ns, sync_began_ns;
    bool is_full; /* is_full and disk_left are the job's results */
    uint64_t disk_left;
    void (*ended)(struct kvi_disk_probe *probe);
} kvi_disk_probe;

/** Starts a probe that tests whether the disk responds, unless a probe is running. Returns true if
 *  a probe is in progress and the disk does not count as hanging yet. `ended` is called at the end
 *  of each probe, never from this call. */
bool kvi_disk_probe_run(kvi_disk_probe *probe, const kvi_local *local, kvi_storage *storage,
                        void (*ended)(kvi_disk_probe *probe));

/** Fills in the numbers of a KVI_WIRE_CALL_STATUS report. The caller has zeroed them. */
void kvi_status_fill(const kvi_local *local, const kvi_storage *storage,
                     const kvi_disk_probe *probe, const kvi_hints *hints,
                     const kv_statistics *stats, uint64_t *numbers);

#endif
