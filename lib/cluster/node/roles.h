/*
 * Enforces roles (KV_ROLE_…). The transport names the role of each envelope's credential. The
 * holder of a node's credential is trusted to follow the protocol. The holders of other credentials
 * are not trusted:
 *
 * 1. They are clients (clients/client_session.h), never members. If they send under a member's node
 *    id, the whole envelope is refused, and does not count as a sign of life.
 * 2. Each message needs the role that the row of its kind names (wire/kinds.h). For some kinds, the
 *    content of the message can require a stronger role.
 * 3. A reader cannot choose data for a replica to store. So it does no read repair, and proposes
 *    nothing (coordinator/read/proxy.h). But its first request, like that of any client, makes a
 *    new cluster start serving.
 * 4. A writer makes versions itself, so it can give any key any value.
 *
 * A refused message is counted and dropped. libkv itself never sends a message that its role
 * forbids (port/role.h).
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_NODE_ROLES_H
#define KVI_NODE_ROLES_H

#include "cluster/node/senders.h"

/** Adopts the role of this node's credential, which the transport has reported when it started.
 *  KV_EACCES: the store is opened as a node, but the role is not KV_ROLE_NODE. */
int kvi_roles_take_own(kvi_node *n, bool is_client) KVI_NODISCARD;

/** Checks an envelope whose credential is not that of a node. Returns false, and counts a refusal,
 *  if the envelope claims the node id of a member. */
bool kvi_roles_admit_envelope(kvi_node *n, const kvi_sender *from);

bool kvi_roles_allow(unsigned role, const kvi_wire_message *m);

/** Handles a read-only client's request for a keyspace that the client does not know. Never creates
 *  the keyspace. */
void kvi_roles_look_up_space(kvi_node *n, uint64_t from, const kvi_wire_change *change);

#endif
