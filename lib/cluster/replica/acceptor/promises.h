/*
 * The promises of this replica that are only in memory (vote.h). Storing a promise would rewrite
 * the whole register, although an ACCEPT usually replaces the promise one round trip later.
 *
 * 1. Only promises below the durable bound of ballots are kept here. After a restart that bound
 *    becomes the *floor*, the least ballot that the replica votes on. So the replica still honours
 *    the lost promises (ballot_floor.h).
 * 2. A promise is dropped when the stored register has the same one or a higher one.
 * 3. A promise that is never followed by a version stays in the table. If such promises fill the
 *    table, the floor of this session is raised above all of them, and the table is emptied.
 *    Raising the floor costs requests in flight a round trip, and the floor can be raised only a
 *    limited number of times. So the table is emptied at most every KVI_PROMISES_CLEAR_NS. While it
 *    is full, promises are written to disk.
 * 4. A new owner raises its floor above the promises that the old owners, its donors, hold in
 *    memory (rebalance/donor_floors.h). Proposals under the ring document of that moment are
 *    exempt, or the new owner would refuse every write in flight. The exemption is safe, because
 *    those proposals also need a majority of the donors, which honour their own promises.
 *
 * Registers are identified by a hash with a secret seed. Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_PROMISES_H
#define KVI_REPLICA_PROMISES_H

#include "cluster/paxos/acceptor.h"
#include "cluster/port/cluster.h"
#include "system/base/map.h"

#define KVI_PROMISES_MAX      4096u
#define KVI_PROMISES_CLEAR_NS (10 * KVI_MINUTE_NS)

typedef struct kvi_promises {
    const kvi_mem *mem;
    kvi_cluster *cluster;
    kvi_map ballots; /* hash of a register -> kvi_paxos_ballot */
    /* A ballot floor (the least ballot that this node accepts) high enough to replace all promises
     * in `ballots`. */
    uint32_t floor;
    uint64_t clear_ns; /* earliest time at which `ballots` may be cleared again */
    /* plan_floor is the lowest ballot that this node accepted before kvi_promises_inherit() raised
     * that limit. The older limit still applies to the ACCEPTs of ring epoch plan_epoch (0: none),
     * because the old owners vote on these ACCEPTs too. */
    uint64_t plan_epoch;
    uint32_t plan_floor;
} kvi_promises;

void kvi_promises_init(kvi_promises *p, const kvi_mem *mem, kvi_cluster *cluster);
void kvi_promises_deinit(kvi_promises *p);

/** Returns the promise in memory for a register, or a ballot with counter 0 if there is none. */
kvi_paxos_ballot kvi_promises_find(const kvi_promises *p, uint64_t hash);

/** Keeps a promise in memory, in place of a lower one. `generation` must be durable on this node.
 *  Returns false if the promise has to be stored instead. */
bool kvi_promises_keep(kvi_promises *p, uint64_t hash, kvi_paxos_ballot ballot, uint64_t generation)
    KVI_NODISCARD;

/** Drops the in-memory promise for a register, unless it is above `stored`, the ballot now on
 *  disk. */
void kvi_promises_drop(kvi_promises *p, uint64_t hash, kvi_paxos_ballot stored);

/** Raises a new owner's ballot floor, the lowest ballot that it accepts, above the promises that
 *  the old owners hold in memory. Proposals made under ring epoch plan_epoch are exempt from the
 *  new floor. Pass 0 as plan_epoch unless each decision of that epoch needs a majority of the old
 *  owners. */
void kvi_promises_inherit(kvi_promises *p, uint64_t plan_epoch);

#endif
