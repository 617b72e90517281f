/*
 * The votes of this replica on registers (register.h): the answers to the proposers of a strong
 * keyspace, which are the nodes that clients send their requests to (strong/strong.h).
 *
 * 1. Accepted versions are durable before any answer shows them, whatever durability the client has
 *    asked for. No crash breaks a promise that was answered: the promise is durable, or later
 *    sessions refuse all ballots up to it (ballot_floor.h).
 * 2. A replica votes only on keys that it owns in its current ring document, or in the target of a
 *    ring change. It votes only for proposers that know the same document or a newer one. So after
 *    every old owner has adopted a ring change, no write is decided without the new owners
 *    (rebalance/incoming.h).
 * 3. A register that cannot be read has no vote: the replica may have forgotten a promise. This
 *    node's proposer replaces the register (`regains`), after beginning a generation whose ballots
 *    exceed every earlier promise (repair/table_repair_registers.h).
 * 4. This replica refuses the ballots of earlier generations (generations.h,
 *    kvi_register_first_of()). Tombstones are removed at the beginning of a generation. So a late
 *    message cannot bring back what was deleted.
 * 5. A replica whose disk is full refuses versions with a value. Until it can store a value again,
 *    it also refuses the PREPAREs of puts, so that a put fails with KV_ENOSPC before it is
 *    proposed. There are two exceptions. A version that a moving key needs (`needed`) is always
 *    accepted, because only the move frees the disk. A version that a read needs (`awaited`) may
 *    use half of the disk reserve (update.h); the other half is for deletes.
 * 6. While the votes in progress take a quarter of the memory budget, this replica refuses further
 *    votes with KV_EBUSY, and their proposers ask again. The limit for ACCEPTs is three eighths, so
 *    that writes which have their promises end first. If the cache has shrunk and the budget is
 *    still nearly used up, both shares shrink to a quarter.
 * 7. While another proposer has the guard of a register, this replica refuses promises (guards.h).
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_VOTE_H
#define KVI_REPLICA_VOTE_H

#include "cluster/replica/replica.h"
#include "cluster/replica/stored/register.h"

void kvi_vote_receive(kvi_replica *r, uint64_t from, const kvi_wire_register *m);
/** Handles a REGISTER request of this node's own proposer, which gets the answer later. If this
 *  call fails, no answer follows. The errors are KV_EBUSY (the proposer has to learn of a newer
 *  ring document, or there are too many requests), KV_EUNAVAILABLE (this node is not a replica of
 *  the key), KV_EINVAL, KV_ENOMEM. With `regains`, an ACCEPT replaces a register that was lost. No
 *  other node may ask for that, because a delayed ACCEPT could carry an outdated version. */
int kvi_vote_request(kvi_replica *r, const kvi_wire_register *m, bool regains) KVI_NODISCARD;

#endif
