/*
 * Restores of single nodes in the serializable swarm. A minority forgets, so no acknowledged write
 * may be lost, and the history must stay strictly serializable.
 *
 * 1. A backup is a checkpoint of a running node, taken during the faults.
 * 2. Later the faults pause until all nodes are members and serve. Then the node gets its backup or
 *    an empty disk, while another member may lack recent commits. The faults go on at once.
 * 3. A backup is opened with KV_RESTORED, or joins as a new node. In that case, and after the loss
 *    of a disk, the operator declares the former node lost (swarm/changes.h).
 */
#ifndef KVT_SIM_SERIALIZABLE_RESTORES_H
#define KVT_SIM_SERIALIZABLE_RESTORES_H

#include "sim/cluster/swarm/cluster.h"

typedef struct serial_backup {
    uint64_t node; /* 0: there is none */
    unsigned machine, number;
} serial_backup;

/** Tries to replace the backup by one of a random node. */
void serial_backup_take(serial_backup *b, swarm_cluster *c, kvt_rng *rng);

/** Returns whether the node of the backup still runs on its machine. */
bool serial_backup_is_usable(const serial_backup *b, const swarm_cluster *c);

/** Ends that node, and starts it as in 2 and 3. Returns false if it does not start; the cluster has
 *  the reason. */
bool serial_backup_restore(serial_backup *b, swarm_cluster *c, kvt_rng *rng);

#endif
