/*
 * The mishap of one session on a simulated disk: at some file system call the process is stopped,
 * or the call fails. Calls that change the disk are chosen, and most often syncs, because only they
 * separate what the next session sees from what a power loss leaves.
 *
 * The disk keeps the state: its faults and its counters. One thread.
 */
#ifndef KVT_SIM_MISHAP_H
#define KVT_SIM_MISHAP_H

#include "sim/sim_fs.h"
#include "support/rng.h"

/** Draws the mishap of the session that begins, which may be none. Resets the disk's counters.
 *  may_fill: it may be a lack of disk space. */
void kvt_mishap_draw(kvi_sim_fs *disk, kvt_rng *rng, bool may_fill);

bool kvt_mishap_has_happened(const kvi_sim_fs *disk);

/** Returns whether the mishap was a failed sync of a directory. */
bool kvt_mishap_has_hit_names(const kvi_sim_fs *disk);

/** Returns whether the mishap has stopped the process: the disk takes no more calls. */
bool kvt_mishap_has_stopped(const kvi_sim_fs *disk);

/** Returns whether a public call may have returned this error because of the mishap. */
bool kvt_mishap_explains(const kvi_sim_fs *disk, int err);

#endif
