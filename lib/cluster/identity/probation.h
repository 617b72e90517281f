/*
 * Probation isolates a backup that is opened with KV_RESTORED at a new address, until it is known
 * that the node from which it was taken (its original) no longer runs. The operator may only be
 * testing the backups.
 *
 * 1. A node is on probation if it continues from a backup (backup.h), and its ring document has
 *    another address for it. Its envelopes then have the probation UUID, which is derived from the
 *    cluster's UUID. So it talks only to the other restored backups (copies) on probation, which it
 *    finds through its seeds. All other nodes refuse it as a node of another cluster.
 * 2. The node refuses clients and joining nodes, because its ring document would give them the
 *    addresses of the originals.
 * 3. Meanwhile the node sends inquiries (inquiry.h) to its seeds and to the addresses in the ring
 *    document. If the original of any copy answers, the timeouts below no longer apply. In this
 *    session, the probation can then end only if every member has a copy.
 * 4. If there is a copy of every member, and no seed leads to an original, the voters record the
 *    new addresses. That ends the probation, because no node then has an original's address.
 * 5. Members that are not copies may answer. The probation then ends when, for
 *    KVI_INQUIRY_STEADY_NS, these members have not reported the original of any copy as alive or
 *    suspected. If no seed leads to these members, the node first waits for each seed that is not
 *    in the ring document, because a copy of such a member may yet start at that seed.
 * 6. If only copies answer, and they are a majority of the voters, the probation ends after
 *    KVI_PROBATION_SILENT_NS. While a seed with a new address is silent, the probation lasts until
 *    KVI_PROBATION_LONGEST_NS after the last copy was found, because that seed may be a copy with a
 *    newer ring document. The node waits equally long for a failed copy to return, because ending
 *    the probation with a copy of every member is safer than a timeout.
 * 7. Copies that know each other's sessions go on working together when one of them has ended its
 *    probation. The other copy's probation ends when a member lists it at its new address. That
 *    member's ring document may arrive later, so the copy keeps refusing clients and joining nodes
 *    until it has adopted the document.
 * 8. A node on probation ignores the sessions that its backup remembers. Gossip would spread them
 *    with the addresses of the originals, and the copies would later send messages there.
 * 9. Another copy that has ended its probation looks like an ordinary member, until it lists this
 *    node at this node's new address. From then on, a seed that is exactly the other copy's address
 *    counts as a copy. A seed that reaches the other copy under another name may still lead to an
 *    original, because a host name may stand for several nodes.
 *
 * The timeouts above mean that originals that are stopped or cannot be reached count as gone. If
 * they may return, the operator must open the backups with KV_NEW_CLUSTER (backup.h).
 *
 * All functions run on the node's owner thread.
 */
#ifndef KVI_IDENTITY_PROBATION_H
#define KVI_IDENTITY_PROBATION_H

#include "cluster/wire/envelope.h"
#include "engine/lsm/lsm.h"

#define KVI_PROBATION_SILENT_NS  (10 * KVI_SECOND_NS)
#define KVI_PROBATION_LONGEST_NS KVI_MINUTE_NS

typedef struct kvi_identity kvi_identity;

typedef struct kvi_probation {
    bool on;
    /* A node from which a restored backup was taken has answered, so it still runs. */
    bool original_runs;
    bool logged;         /* the warning that this node is waiting has been logged */
    uint32_t turn;       /* counts the rounds of inquiries */
    uint64_t copy_seeds; /* a bit for each seed at which a restored backup has answered */
    /* A bit for each seed at which a node that is not a restored backup has answered. */
    uint64_t other_seeds;
    uint64_t ask_at; /* when the other nodes are next asked which members are alive */
    /** When the wait for silent members began. The wait restarts when a member that is not a
     *  restored backup answers, or when another backup is found while more are expected. */
    uint64_t answered_at;
    uint64_t together_at; /* the last time at which all known restored backups were alive */
    /** The time since which no member has reported that the node from which a backup was taken
     *  still runs; 0: the last report said that it runs. */
    uint64_t gone_since;
    /* When a member first reported that it knows this node's new address; 0: never. */
    uint64_t known_since;
    /** The highest ring epoch among the members that know this node's new address; 0: none. Until
     *  this node has adopted that epoch, it refuses clients and joining nodes. */
    uint64_t known_epoch;
} kvi_probation;

/** If this node is a backup that was restored at a new address, begins its probation: it stays
 *  isolated until its original is known to be gone. The node must have read its ring document, and
 *  sent nothing yet. KV_EIO, KV_ECORRUPT, KV_ENOMEM. */
int kvi_probation_open(kvi_identity *me, kvi_lsm *lsm) KVI_NODISCARD;

void kvi_probation_set_uuid(kvi_identity *me);

/** Handles a node's answer to this node's request for the list of living members. `tag` identifies
 *  the request. `address` is the sender's address, or "" if unknown. Returns true if the answer has
 *  ended the probation. */
bool kvi_probation_answered(kvi_identity *me, const kvi_wire_header *h, const char *address,
                            unsigned tag, kvi_wire_reader messages);

/** Returns false if an envelope must be refused, because restored backups that are still isolated
 *  (on probation) must not talk to other nodes. The envelopes of nodes on probation carry a
 *  substitute for the cluster's UUID. If an envelope with the substitute is accepted, *h gets the
 *  real UUID. */
bool kvi_probation_admits(const kvi_identity *me, kvi_wire_header *h);

/** Returns true if the voters must not record the members' new addresses yet: some member has no
 *  restored backup running, or a seed address might still belong to an original node. */
bool kvi_probation_keeps_addresses(const kvi_identity *me);

/** Returns a static text for the operator: what this node waits for, and how to end the wait. */
const char *kvi_probation_step(const kvi_identity *me);

/** Asks further nodes whether the originals of the restored backups still run, or ends this node's
 *  probation. Returns true if the probation has ended. */
bool kvi_probation_tick(kvi_identity *me);
/** Returns when the probation's next tick is due; UINT64_MAX: never. */
uint64_t kvi_probation_deadline(const kvi_identity *me);

#endif
