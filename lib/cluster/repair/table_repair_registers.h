/*
 * Repairs the registers of strong keyspaces (replica/register.h) that a damaged table has lost; see
 * table_repair.h. This node has no vote on such a register until it is repaired (replica/vote.h).
 * It has forgotten its promises, and the versions that it had accepted. Proposers may still count
 * these votes.
 *
 * 1. This node first begins a new generation in the lost range, the fence. It then refuses every
 *    ballot of earlier generations, which keeps all its promises.
 * 2. It tells the other replicas, and reads their pages when they have the fence durably. They then
 *    refuse these ballots, too. So a proposal that this node had accepted is in their pages, or is
 *    never decided.
 * 3. If all of them have the same register, and its version was accepted before the fence, that
 *    version is durable there, and none of them has a newer one. So every later proposal follows
 *    from it, and this node copies it.
 * 4. Ballots follow the highest generation of any voter, which this node may not have reached. So
 *    the fence is above every ballot that this session has voted for. For the votes of earlier
 *    sessions, a page counts only if it has exactly the fence, and the fence is new to the others:
 *    no two members of a ring choose the same one (kvi_generations_begin_new()). It also skips a
 *    random number of generations, to avoid those of collections and of earlier rings.
 * 5. The fence says nothing about a vote that this node has cast after it, and lost in another
 *    table. So it notes these votes (kvi_replica.votes), and copies none of their registers.
 * 6. While a plan is in progress, the pages are not those of all voters, and nothing is copied.
 * 7. Every other register is decided again. The proposer of this node proposes its version with a
 *    ballot of the new generation, and this replica accepts it (kvi_strong_regain()).
 *
 * The node's owner thread.
 */
#ifndef KVI_REPAIR_TABLE_REPAIR_REGISTERS_H
#define KVI_REPAIR_TABLE_REPAIR_REGISTERS_H

#include "cluster/replica/replica.h"

#define KVI_LOST_REGISTER_SKIP_MAX  4096u
#define KVI_LOST_REGISTER_REFRESHES 3u /* tries for a register in one pass */

/** The repair of one register. It belongs to the caller, as does the entry, until `done` has
 *  begun. */
typedef struct kvi_lost_register {
    kvi_replica *replica;
    uint32_t space;
    kvi_wire_entry entry; /* the register, from a page of the other replicas */
    bool unanimous;       /* all other replicas have this entry, in pages of the same generation */
    /** The page's generation, and the ring's epoch when it was requested. */
    uint64_t generation, epoch;
    uint64_t fence;
    /** Called when the repair ends. An error means that the register could not be repaired now. */
    void (*done)(struct kvi_lost_register *l, int err);
    bool written; /* out: the register was lost, and is stored again */
    /* private */
    bool lost;
    unsigned refreshes;
    kvi_update update;
    kvi_refresh refresh;
} kvi_lost_register;

/** Repairs the register, if this node cannot read it. KV_ENOMEM: `done` is not called. */
int kvi_lost_register_repair(kvi_lost_register *l) KVI_NODISCARD;

#endif
