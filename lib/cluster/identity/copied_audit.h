/*
 * Finds the partitions of a copied directory in which tombstones were collected since the copy was
 * made (copied_data.c). The audit asks members for their tombstone generations, which each
 * collection raises. A partition is stale if a member has a higher generation of it than this
 * store. The copy runs as a new node, and its original is the node whose directory was copied.
 *
 * 1. A member answers only if it has adopted a ring document that names the new node. From then on
 *    no collection can complete, because each one needs a report from the new node, which has sent
 *    none (tombstones/holders.h).
 * 2. If the preference lists are bounded (ring/preference.h), only the nodes of a partition's list
 *    are sure to have its generation. So one of these nodes must answer for each partition.
 * 3. If the lists were not bounded when the copy was made, the generations of that time are known
 *    to all members of that time, but not to members that joined later. So a senior member must
 *    answer: one that has data in the copy's ring document. All senior members are asked, because
 *    that document may be newer than the copy's data. For example, a node that was reset to a
 *    snapshot may get a newer document from a member that cannot tell that the node is outdated.
 *    The node may then restart before it finds out. After the first answer, the other senior
 *    members get a few more rounds.
 * 4. A partition that lacks one of these answers counts as stale.
 * 5. Comparing generations is not enough if the original was removed or declared lost. The original
 *    may have raised a generation without telling any member, and the other members may later have
 *    collected tombstones in a generation that is no higher. So a partition is then also stale if a
 *    member raised its generation in a later epoch than the copy's. Restarted members know only an
 *    upper bound of that epoch. The copy then deletes more than necessary.
 *
 * All functions run on the node's owner thread.
 */
#ifndef KVI_IDENTITY_COPIED_AUDIT_H
#define KVI_IDENTITY_COPIED_AUDIT_H

#include "cluster/ring/ring.h"

#define KVI_COPIED_AUDIT_WINDOW 8u /* most replicas that are asked at a time */
/* The audit, which finds the stale partitions of a copied directory, asks all members that had data
 * when the directory was copied. After the first of these members has answered, the silent ones are
 * asked this many more times. */
#define KVI_COPIED_AUDIT_ROUNDS 4u

/* An answer is a list of (range, generation) items. If this bit is set in an item's range, the item
 * holds an epoch in place of a generation. It is the epoch in which the next item's generation was
 * raised. */
#define KVI_COPIED_AUDIT_EPOCH (UINT32_C(1) << 31)

typedef struct kvi_copied_audit_port {
    void *user;
    /** Asks a member for its tombstone generations. */
    void (*ask)(void *user, const kvi_ring_member *member);
    /** Returns this store's tombstone generation for a token range of `ring`. */
    uint64_t (*generation)(void *user, const kvi_ring *ring, uint32_t range);
    uint64_t original; /* the node whose directory was copied */
} kvi_copied_audit_port;

typedef struct kvi_copied_audit kvi_copied_audit;

/** Prepares an audit, which finds the stale partitions of a copied directory. `ring` is a ring
 *  document that lists the new node, and is cloned. `copied` is the document found in the copied
 *  directory. It is borrowed, as is `mem`. KV_ENOMEM. */
int kvi_copied_audit_new(const kvi_mem *mem, const kvi_ring *ring, const kvi_ring *copied,
                         const kvi_copied_audit_port *port, kvi_copied_audit **out) KVI_NODISCARD;
/** Frees s, which may be NULL. */
void kvi_copied_audit_free(kvi_copied_audit *s);

/** Returns the ring document whose partitions are audited. It lives as long as the audit. */
const kvi_ring *kvi_copied_audit_ring(const kvi_copied_audit *s);

/** Asks for the tombstone generations that are still missing, choosing other members than last
 *  time. Returns false if none is missing. Also returns false if the answer must come from a member
 *  that had data when the directory was copied, but no such member is left. */
bool kvi_copied_audit_ask(kvi_copied_audit *s);

/** Processes the list of tombstone generations in a member's GENERATIONS answer, and asks further
 *  members. Ignores a node that was not asked. Returns true if this was the last answer that was
 *  missing. */
bool kvi_copied_audit_take(kvi_copied_audit *s, uint64_t from, kvi_slice list);

bool kvi_copied_audit_has_answers(const kvi_copied_audit *s);

/** Returns true if the other nodes' answers so far require that the data of a partition be
 *  deleted. */
bool kvi_copied_audit_is_stale(const kvi_copied_audit *s, uint32_t partition);

#endif
