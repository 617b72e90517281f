/*
 * What a joining node has to prove before it is admitted.
 *
 * Plans wait for all members. So a node that joins a serving cluster proves that it receives
 * messages at its address: a voter sends a challenge there, and the node's next request has the
 * proof. Only nodes with a ring document of the cluster can compute a challenge.
 *
 * A node that cannot read the ring document would block plans, too. Nodes announce no features
 * before they are members, so the proof also encodes a level: which ring formats the node reads. A
 * newer release shows its level by changing bits of the challenge that an older release returns
 * unchanged.
 *
 * 1. Each level has a challenge of its own. A proof that a node got earlier does not admit it when
 *    the ring needs a higher level.
 * 2. If a ring has too few partitions for another member, the joining node must prove
 *    KVI_JOIN_SPLIT before the partitions are split. So a ring is never split for a node that could
 *    not read the result.
 * 3. Only a node with the mode KV_SERIALIZABLE proves KVI_JOIN_SERIALIZABLE, and it answers no
 *    other challenge.
 *
 * The functions are pure. decisions/ and membership/ use them.
 */
#ifndef KVI_DECISIONS_JOIN_PROOF_H
#define KVI_DECISIONS_JOIN_PROOF_H

#include "cluster/ring/ring.h"
#include "cluster/wire/message.h"

enum kvi_join_level {
    KVI_JOIN_ANY,    /* a node of any release: the proof equals the challenge */
    KVI_JOIN_STRONG, /* the node reads ring format 4; its proof is the challenge with bit 0 set */
    /* The node reads ring format 5. The challenge comes with KV_ENOTSUP, and the proof is the
     * challenge with bit 1 flipped. */
    KVI_JOIN_SPLIT,
    /* The node reads ring format 6. The challenge comes with KV_EFORMAT, and the proof is the
     * challenge with bit 1 flipped. */
    KVI_JOIN_POLICY,
    /* The node reads ring format 7, and has the mode KV_SERIALIZABLE. The answer that carries the
     * challenge has the error KV_ELAYOUT, and the proof is the challenge with bit 1 flipped. */
    KVI_JOIN_SERIALIZABLE
};

/** Returns the level of support for ring formats that a node must prove in order to join. */
enum kvi_join_level kvi_join_level_of(const kvi_ring *ring);

/** Returns the value, never 0, with which a node proves that it receives messages at `address`.
 *  With the address "", it is the value that authenticates a notice of the node's removal. */
uint64_t kvi_join_proof(const kvi_ring *ring, enum kvi_join_level level, uint64_t node_id,
                        const char *address);

/** Returns the JOIN_ANSWER that challenges a joining node to send `proof`. */
kvi_wire_join_answer kvi_join_challenge(enum kvi_join_level level, uint64_t proof);

/** Returns the proof for a challenge that this node has received. If the node is KV_SERIALIZABLE
 *  and the cluster is not, or the reverse, returns 0 and sets the thread's error detail. */
uint64_t kvi_join_respond(const kvi_wire_join_answer *challenge, bool serializable);

/** Checks the proof that a node has sent. KV_ENOTSUP: the node has echoed the challenge unchanged,
 *  so its version is too old. KV_ENOTFOUND: the proof is not the one for `level`. Does not set the
 *  thread's error detail. */
int kvi_join_check(enum kvi_join_level level, uint64_t proof, uint64_t sent) KVI_NODISCARD;

#endif
