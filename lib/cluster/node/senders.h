/*
 * The sender of an envelope: its *standing* at this node, such as member, client or stranger. The
 * standings are those of enum kvi_wire_sender, and the rows of wire/kinds.h say what each may send.
 *
 * A member whose messages come from another address may have moved, or may be a copy. Gossip
 * reveals which is the case (decisions/addresses.c). Until then, gossip from the new address is
 * accepted only if the sender address inside the gossip equals the one that the transport reports.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_NODE_SENDERS_H
#define KVI_NODE_SENDERS_H

#include "cluster/node/node.h"
#include "cluster/peers/trail.h"
#include "cluster/wire/envelope.h"

typedef struct kvi_sender {
    uint64_t node; /* header.from_node */
    kvi_wire_header header;
    const char *address; /* the address that the transport names; "": unknown */
    enum kvi_wire_sender standing;
    uint8_t role;     /* KV_ROLE_… of the credential, as the transport names it (roles.h) */
    bool reassembled; /* the envelope has come in fragments */
    /* Whether the sender's ring has forked; only for a sender of this cluster. */
    enum kvi_trail_verdict history;
} kvi_sender;

/** Classifies the sender of an envelope by its header and address. Never returns CLIENT or NEWER:
 *  such a sender is a STRANGER here, and receive.c reclassifies it after further checks. */
enum kvi_wire_sender kvi_sender_standing(const kvi_node *n, const kvi_sender *from);

static inline bool kvi_sender_is_member(const kvi_sender *from)
{
    return from->standing >= KVI_WIRE_FROM_RETURNING;
}

/** Returns true if this node accepts the message from this sender. */
bool kvi_sender_may_send(const kvi_node *n, const kvi_sender *from, const kvi_wire_message *m);

/** Counts a refused message in *counter, and remembers its sender for the log. */
void kvi_sender_refuse(kvi_node *n, const kvi_sender *from, uint64_t *counter);
/** Refuses a message from an unknown sender, and counts it under the most likely cause. */
void kvi_sender_refuse_unknown(kvi_node *n, const kvi_sender *from);

#endif
