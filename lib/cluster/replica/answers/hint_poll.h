/*
 * The poll for hints, with which a replica that was away finds out that it has caught up, and so is
 * no longer behind (behind.h).
 *
 * 1. After its last absence the replica asks all other members, since any of them may keep hints
 *    for it. It has caught up when each has answered. Another absence begins another poll. A member
 *    that is unreachable, or runs release 0.6.0, does not answer, so the replica stays behind.
 * 2. A member answers only while it keeps no hints at all. A hint counts from before it is written
 *    until its owner has stored the object durably (replica/hints.h). Hints for other nodes count
 *    too, because a write may be acknowledged with a hint for only one of two missing primaries.
 * 3. The answer is a *promise*, because origins may still use fallback replicas until they learn
 *    that the replica is back. Before the member acknowledges a new hint for the replica, it
 *    revokes the promise, and the replica is behind again. The member waits for the confirmation as
 *    long as an origin waits for a last answer, and not at all if gossip has declared the replica
 *    dead. A promise ends after KVI_BEHIND_NS. A member that has just started does not know its
 *    promises, and revokes all that it may have given.
 * 4. A node that may have lost data, as in a crash, neither asks nor answers. It has lost hints, or
 *    writes for which no hint exists. That lasts until all members have been reachable for
 *    KVI_BEHIND_NS, in which anti-entropy replaces the data.
 * 5. There is no poll while the ring changes, or if the ring has more than KVI_HINT_POLL_MEMBERS
 *    members. In such a ring a node has no connection to most members (peers/neighbours.h).
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_REPLICA_HINT_POLL_H
#define KVI_REPLICA_HINT_POLL_H

#include "cluster/replica/replica.h"

#define KVI_HINT_POLL_MEMBERS 64u

typedef struct kvi_hint_poll {
    kvi_replica *replica;
    /* The poll belongs to this value of kvi_cluster.behind_until_ns, and to this ring document. */
    uint64_t behind_until_ns, epoch;
    uint64_t id;       /* answers with another id are outdated */
    uint64_t answered; /* a bit for each index in the ring's members */
    kvi_retry resend;
} kvi_hint_poll;

/** The acknowledgement of a hint, while it waits for the revocation of a promise. */
typedef struct kvi_held_ack {
    kvi_list link;
    /** Ends the wait. `answers` is false if the node closes, and must send nothing. */
    void (*release)(struct kvi_held_ack *held, bool answers);
} kvi_held_ack;

void kvi_hint_poll_init(kvi_hint_poll *p, kvi_replica *r);
void kvi_hint_poll_deinit(kvi_hint_poll *p);

/** Records that members may rely on promises of this node's earlier sessions. */
void kvi_hint_poll_note_start(kvi_hint_poll *p);
/** Records that this node may have lost hints, or writes that it has acknowledged. */
void kvi_hint_poll_note_loss(kvi_hint_poll *p);

/** Does the work that is due. It has no timer, so the node calls it whenever its timers run. With
 *  `asks` false, the node only answers the polls of others. */
void kvi_hint_poll_step(kvi_hint_poll *p, bool asks);

void kvi_hint_poll_receive(kvi_hint_poll *p, uint64_t from, const kvi_wire_hint_poll *m);

/** Called when a hint for `owner` has been stored. Returns true if its acknowledgement must wait.
 *  held->release is then called later. */
bool kvi_hint_poll_holds(kvi_replica *r, uint64_t owner, kvi_held_ack *held);

/** The timer that repeats revocations, and gives them up. Its module is a kvi_hint_poll. */
extern const kvi_timer kvi_hint_poll_timer;

#endif
