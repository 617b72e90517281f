/*
 * Nodes that forget, in the swarm. The other parts of the swarm judge the outcome: no acknowledged
 * write may be lost, no deleted key return, and the strong keyspace stays linearizable.
 *
 * 1. Backups are taken at random moments, of running and of stopped nodes: as a snapshot of the
 *    disk, which keeps the birth mark, or as a copy of the files.
 * 2. Later a node is reset to its backup. Before that, keys may be deleted and their tombstones
 *    collected, and another node misses writes. The backup may be opened several times first,
 *    without a network or while no member is reachable. The other nodes may restart meanwhile,
 *    or a new one may join, which is at first the only member that the node reaches.
 *    Afterwards a third node is cut off, so that a majority may consist of two that lack writes.
 * 3. In a cluster without logs, a node crashes instead, after another one has missed writes.
 * 4. One node forgets at a time, and only after all others have heard from it since the backup.
 *    So there is always a member that can tell.
 * 5. A node that stops because of its directory is opened again, and joins as a new node. The swarm
 *    then declares the former one lost (changes.h). Some get their own disk back instead.
 * 6. In every mode of the swarm, no other node may stop because of its directory.
 * 7. A node that stops has adopted no ring document since its reset, and joins with that of its
 *    backup. That document decides which of its data may be kept (identity/copied_audit.h).
 */
#ifndef KVT_SIM_SWARM_BACKUPS_H
#define KVT_SIM_SWARM_BACKUPS_H

#include "sim/cluster/register_clients.h"
#include "sim/cluster/swarm/changes.h"
#include "sim/cluster/swarm/collector.h"
#include "sim/cluster/swarm/nemesis.h"
#include "sim/cluster/swarm/policies.h"
#include "sim/sim_fs.h"

typedef struct swarm_backups {
    swarm_clients *clients; /* borrowed, like the next five */
    swarm_collector *collector;
    swarm_nemesis *nemesis;
    swarm_changes *changes;
    swarm_policies *policies;
    kvt_register_clients *registers;
    kvt_rng rng;
    uint64_t due_ns;      /* of the next backup or reset; 0: not drawn yet */
    uint64_t node;        /* whose backup there is; 0: none */
    unsigned machine;     /* of that node */
    kvi_sim_fs *image;    /* the snapshot; NULL: the backup is a directory on that machine */
    uint64_t reset;       /* the node that was last reset; 0: none */
    uint64_t reset_epoch; /* of the ring document in its backup */
} swarm_backups;

/** The caller has set the borrowed fields, and zeroed the others. */
void swarm_backups_init(swarm_backups *b);
void swarm_backups_deinit(swarm_backups *b);

/** Does what is due, which may take a minute of simulated time. Returns false if the run has
 *  failed; the cluster has the reason. */
bool swarm_backups_step(swarm_backups *b);

/** Checks 6 and 7, and does 5. Returns false as swarm_backups_step() does. */
bool swarm_backups_watch(swarm_backups *b);

#endif
