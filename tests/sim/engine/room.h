/*
 * Small disks for stores with the sizes that a host gets, and what kv_production(7) promises for
 * them. The *room* is that of engine/lsm/sizes.h.
 */
#ifndef KVT_SIM_ROOM_H
#define KVT_SIM_ROOM_H

#include "sim/engine/machine.h"
#include "support/rng.h"

#define KVT_ROOM_LEAST (UINT64_C(256) << 10)
#define KVT_ROOM_MOST  (UINT64_C(256) << 20)
#define KVT_ROOM_ENTRY 32u /* bytes that an entry counts beside its key and value */

/** Returns the live bytes up to which no put is refused in this room. */
uint64_t kvt_room_share(uint64_t room);

/** Returns the least room whose share has this many live bytes. */
uint64_t kvt_room_for(uint64_t live);

/** Draws a number from least to most. Each power of two is about equally likely. */
uint64_t kvt_room_draw(kvt_rng *rng, uint64_t least, uint64_t most);

/** Gives the disk this size, and files that take whole pages. */
void kvt_room_set(kvi_sim_fs *disk, uint64_t bytes);

/** Does the same after a power loss, which may bring back deleted files. The other program cannot
 *  have their space, so it takes less of the disk, of at most this size. Returns the new room. */
uint64_t kvt_room_set_after_crash(kvi_sim_fs *disk, uint64_t bytes, uint64_t most);

/** Returns the room that another program has to leave to the open store if it takes space:
 *  its files, its reserve, and up to a tenth of the room. It need not give any back. */
uint64_t kvt_room_needed(const kvt_machine *m);

#endif
