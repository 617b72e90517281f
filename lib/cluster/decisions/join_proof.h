/*
 * What a joining node has to prove before it is admitted.
 *
 * Plans wait for all members. So a node that joins a serving cluster proves that it receives
 * messages at its address: a voter sends a challenge there, and the node's next request has the
 * proof. Only nodes with a ring document of the cluster can compute either.
 *
 * A node that cannot read the ring document would block plans, too. Earlier versions announce no
 * features before they are members, and repeat the challenge as their proof. So the proof also
 * shows the level of the node's version: which documents it reads.
 *
 * 1. Each level has a challenge of its own. A proof that a node got earlier does not admit it when
 *    the ring needs a higher level.
 * 2. A full ring needs the level of a split one, so no split is made for a node that cannot join.
 *
 * Pure functions, for decisions/ and membership/.
 */
#ifndef KVI_DECISIONS_JOIN_PROOF_H
#define KVI_DECISIONS_JOIN_PROOF_H

#include "cluster/ring/ring.h"
#include "cluster/wire/message.h"

enum kvi_join_level {
    KVI_JOIN_ANY,    /* any version: the proof equals the challenge */
    KVI_JOIN_STRONG, /* ring format 4: the proof is the challenge with bit 0 set */
    /* Ring format 5: the challenge comes with KV_ENOTSUP, and the proof has bit 1 flipped. */
    KVI_JOIN_SPLIT,
    KVI_JOIN_POLICY /* ring format 6: like SPLIT, but the challenge comes with KV_EFORMAT */
};

/** Returns the level that a new member of this ring needs. */
enum kvi_join_level kvi_join_level_of(const kvi_ring *ring);

/** Returns the proof of a node at this address, which is never 0. A notice of removal has a proof,
 *  too, for which the address is "". */
uint64_t kvi_join_proof(const kvi_ring *ring, enum kvi_join_level level, uint64_t node_id,
                        const char *address);

/** Returns the answer that asks a node for this proof. */
kvi_wire_join_answer kvi_join_challenge(enum kvi_join_level level, uint64_t proof);

/** Returns the proof for a challenge that this node has received. */
uint64_t kvi_join_respond(const kvi_wire_join_answer *challenge);

/** Checks the proof that a node has sent. KV_ENOTSUP: the node has repeated the challenge, so its
 *  version is too old. KV_ENOTFOUND, without a detail: the node has no proof for this level. */
int kvi_join_check(enum kvi_join_level level, uint64_t proof, uint64_t sent) KVI_NODISCARD;

#endif
