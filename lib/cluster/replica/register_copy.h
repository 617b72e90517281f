/*
 * Copies of registers (register.h): how a replica gets the keys of a strong keyspace in pages,
 * without a Paxos round for each of them.
 *
 * A copy records a version as accepted, although no proposer has sent this replica an ACCEPT. That
 * is safe only while no decision can rest on the replica's vote, or if the version is known to be
 * decided. So a replica copies in three cases, and in no other:
 *
 *   newcomer   a plan gives it the partition, and reads have not cut over (rebalance/incoming.h)
 *   restored   it continues from a backup, and has not begun its comparison (repair/restored.h)
 *   regained   a damaged table has lost the register (repair/table_repair_registers.h, which has
 *              the argument for this case)
 *
 * A replica that remains a voter while a plan changes n does not count as a newcomer. Its copy of
 * an undecided version could complete a majority of the old owners.
 *
 * A newcomer or a restored replica copies from one other replica, and afterwards compares with each
 * of them. A key that differs gets a refresh (strong/strong.h). Why that keeps every decision:
 *
 * 1. Stages. A plan ends only after each member has cut its reads over. So while a newcomer copies,
 *    each quorum includes a majority of the old owners (strong/electorate.h), and a copy decides
 *    nothing. The vote of a restored replica counts only together with all others.
 * 2. Decided versions. All old owners have adopted the plan before the newcomer reads from them,
 *    and refuse proposers that do not know it (vote.h). So a version that the old owners have
 *    decided alone is in their stores by then, and the comparison finds it. Every later version is
 *    decided by a majority of the new owners, too.
 * 3. Undecided versions. A copy may be of a proposal that only its donor has accepted. The
 *    comparison with the other replicas finds the difference, even if they lack the key. The
 *    refresh then decides a version with a higher ballot. If no refresh is needed, all old owners
 *    have had the same version.
 * 4. Proposals in flight. A replica takes a version only if it has promised no higher ballot. So a
 *    copy is like an ACCEPT that arrives late, and no promise that a proposer holds becomes false.
 *    That also covers a version which a donor has shown before its sync, and then lost in a crash.
 *    A newcomer stores each promise, so that it knows all of them after a restart.
 * 5. Floors. A copy ignores the floors, the lowest ballot and generation that the replica accepts
 *    (ballot_floor.h). The floors are above the ballots of nearly all stored registers, and
 *    represent no promise that a proposal in flight relies on (see "Proposals in flight").
 * 6. Promises of the donors. Stored promises are copied with the registers. A promise in memory
 *    matters only if its proposal was accepted by a node that the newcomer has not compared with,
 *    such as a member that was replaced while away, and becomes a voter again. So the replica
 *    raises its floor above the bounds of its donors before its vote counts
 *    (kvi_ballot_floor_inherit()).
 * 7. Removed tombstones. A copy is an update with the generation of its page, so a page from before
 *    a collection is refused (generations.h). No collection runs during a plan. The newcomer takes
 *    the generations of its donors, and so refuses the ballots of removed registers (vote.h).
 * 8. Durability. An answer may show a copy before it is durable. No decision rests on that answer
 *    (see "Stages"), and the copies are synced before the comparison ends. After a crash the
 *    comparison starts again.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_REGISTER_COPY_H
#define KVI_REPLICA_REGISTER_COPY_H

#include "cluster/replica/replica.h"
#include "cluster/replica/stored/register.h"

/** Returns true if a ring change moves this token to this node, and reads have not cut over yet. */
bool kvi_register_is_incoming(const kvi_cluster *c, uint32_t space, uint64_t token);

/** Copies the version and the promise of another replica's register into the item, as far as the
 *  rules at the top of this file allow. Sets item->changed, and clobbers `theirs`. Called from an
 *  update's `decide` callback. The update and `theirs` must have the same tombstone generation.
 *  KV_ECORRUPT: the stored object or `theirs` is not a register. KV_ENOMEM. */
int kvi_register_copy(kvi_replica *r, uint64_t token, kvi_update_item *item, kvi_object *theirs)
    KVI_NODISCARD;

/** Returns true if kvi_register_copy() would store the entry unchanged, provided that this replica
 *  lacks the key. `theirs` is the entry's decoded object, and is clobbered. */
bool kvi_register_may_ingest(const kvi_replica *r, uint32_t space, const kvi_wire_entry *entry,
                             kvi_object *theirs);

/** Like kvi_register_take(), for a register that another replica has sent. Also returns KV_ECORRUPT
 *  if its ballots are impossible for a correct voter. */
int kvi_register_take_foreign(kvi_object *o, kvi_register *out) KVI_NODISCARD;

#endif
