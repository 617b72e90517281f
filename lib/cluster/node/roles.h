/*
 * Enforces roles (KV_ROLE_…). The transport names the role of each envelope's credential. The
 * holder of a node's credential is trusted to follow the protocol. Other holders are not:
 *
 * 1. They are clients (clients/client_session.h), and have no other standing (senders.h). An
 *    envelope in the name of a member is refused whole, so it is no sign of life either.
 * 2. Each message needs the role that the row of its kind names (wire/kinds.h). Some messages of a
 *    kind need a stronger one.
 * 3. A reader makes no replica store anything that it has chosen. So it repairs nothing, and
 *    proposes nothing (coordinator/read/proxy.h). Like any first request, its own makes the ring
 *    serve.
 * 4. A writer makes versions itself, so it can give any key any value.
 *
 * A refused message is counted and dropped. libkv itself sends none (port/role.h).
 *
 * The node's owner thread.
 */
#ifndef KVI_NODE_ROLES_H
#define KVI_NODE_ROLES_H

#include "cluster/node/senders.h"

/** Adopts the role that the transport has reported for this node's credential at its start.
 *  KV_EACCES: the store is not a client, and the role is not that of a node. */
int kvi_roles_take_own(kvi_node *n, bool is_client) KVI_NODISCARD;

/** Checks an envelope whose credential is not that of a node. Returns false, and counts a refusal,
 *  if it is in the name of a member. */
bool kvi_roles_admit_envelope(kvi_node *n, const kvi_sender *from);

/** Returns true if a sender with this role may send the message. */
bool kvi_roles_allow(unsigned role, const kvi_wire_message *m);

/** Handles a reader's request for a keyspace that its ring document lacks. Creates nothing. */
void kvi_roles_look_up_space(kvi_node *n, uint64_t from, const kvi_wire_change *change);

#endif
