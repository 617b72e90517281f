/*
 * Repairs the registers of strong keyspaces (replica/stored/register.h) that a damaged table has
 * lost; see table_repair.h. This node has no vote on such a register until it is repaired
 * (replica/answers/vote.h). The node has forgotten its promises, and the versions that it had
 * accepted, but proposers may still count these earlier votes.
 *
 * 1. This node first begins a new tombstone generation in the lost range, called the *fence*. The
 *    node then refuses every ballot of earlier generations, and so cannot break a forgotten
 *    promise.
 * 2. This node sends the fence to the other replicas, and reads their pages of registers once the
 *    fence is durable there. These replicas then refuse the earlier ballots, too. So a proposal
 *    that this node had accepted is in their pages, or is never decided.
 * 3. If all other replicas have the same register, and its version was accepted before the fence,
 *    then that version is durable on them, and none has a newer one. So every later proposal
 *    follows from that version, and this node copies it.
 * 4. A ballot has the highest generation of any voter, which may be above this node's. So the fence
 *    is chosen above every ballot that this session has voted for. To cover earlier sessions, a
 *    page counts only if its generation equals the fence, and the fence is new to the other
 *    replicas: no two members of a ring choose the same one (kvi_generations_begin_new()). The
 *    fence also skips a random number of generations, to avoid generations that tombstone
 *    collections or earlier rings have used.
 * 5. This node may vote after the fence, and lose that vote in another damaged table. So it records
 *    its later votes (kvi_replica.votes), and does not copy a register on which it has voted since
 *    the fence.
 * 6. While a plan is in progress, the pages do not cover all voters, so nothing is copied.
 * 7. Every other register is decided again. The proposer of this node proposes the register's
 *    version with a ballot of the new generation, and this replica accepts the proposal
 *    (kvi_strong_regain()).
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPAIR_TABLE_REPAIR_REGISTERS_H
#define KVI_REPAIR_TABLE_REPAIR_REGISTERS_H

#include "cluster/replica/replica.h"

#define KVI_LOST_REGISTER_SKIP_MAX  4096u
#define KVI_LOST_REGISTER_REFRESHES 3u /* most Paxos attempts in one repair of a register */

/** The repair of one register. This struct and the bytes of `entry` must stay valid until `done` is
 *  called. */
typedef struct kvi_lost_register {
    kvi_replica *replica;
    uint32_t space;
    kvi_wire_entry entry; /* the register, from a page that the other replicas have sent */
    /* All other replicas have this entry, in pages of the same tombstone generation. */
    bool unanimous;
    /** The page's tombstone generation, and the ring's epoch when the page was requested. */
    uint64_t generation, epoch;
    uint64_t fence;
    /** Called when the repair ends. An error means that the register could not be repaired now. */
    void (*done)(struct kvi_lost_register *l, int err);
    bool written; /* result: the register was unreadable, and has been stored again */
    /* private */
    bool lost;
    unsigned refreshes;
    kvi_update update;
    kvi_refresh refresh;
} kvi_lost_register;

/** Repairs the register, if this node cannot read it. If it returns KV_ENOMEM, `done` is not
 *  called. */
int kvi_lost_register_repair(kvi_lost_register *l) KVI_NODISCARD;

#endif
