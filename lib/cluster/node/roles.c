/*
 * Enforces roles; see the header for the contract.
 */
#include "cluster/node/roles.h"

#include <stdio.h>
#include <string.h>

#include "cluster/node/impl.h"
#include "cluster/port/role.h"

int kvi_roles_take_own(kvi_node *n, bool is_client)
{
    n->cluster.role = (uint8_t)n->mailbox.own_role;
    return is_client ? KV_OK : kvi_role_check(&n->cluster, KV_ROLE_NODE, "run a node");
}

bool kvi_roles_admit_envelope(kvi_node *n, const kvi_sender *from)
{
    const kvi_peer *peer = kvi_peers_find(&n->peers, from->node);
    const kvi_ring *ring = n->cluster.ring;

    if (from->node != n->cluster.self && !(peer && peer->member) &&
        !(ring && kvi_ring_member_of(ring, from->node)))
        return true;
    kvi_sender_refuse(n, from, &n->local.counters.denied);
    return false;
}

/** Returns the role that the content of a message requires, beyond what its kind requires. */
static unsigned role_for_content(const kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_CHANGE && m->u.change.what == KVI_WIRE_CHANGE_DROP_SPACE)
        return KV_ROLE_ADMIN;
    if (m->kind == KVI_WIRE_REGISTER && m->u.reg.what != KVI_WIRE_REGISTER_READ)
        return KV_ROLE_WRITER;
    /* Only nodes may report their time: a client's clock must not affect the cluster's time. */
    if (m->kind == KVI_WIRE_CLOCK && m->u.clock.answer)
        return KV_ROLE_NODE;
    return KV_ROLE_READER;
}

bool kvi_roles_allow(unsigned role, const kvi_wire_message *m)
{
    return kvi_wire_role_may_send(m->kind, role) && role <= role_for_content(m);
}

void kvi_roles_look_up_space(kvi_node *n, uint64_t from, const kvi_wire_change *change)
{
    static const char why[] = "the cluster has no such keyspace, and the key or certificate has "
                              "the role \"reader\", which cannot create one";
    const kvi_wire_message answer = {
        .kind = KVI_WIRE_CHANGE_ANSWER,
        .u.change_answer = {.id = change->id, .err = KV_EACCES, .detail = {why, sizeof why - 1}}};
    char name[KVI_WIRE_NAME_MAX + 1];

    (void)snprintf(name, sizeof name, "%.*s", (int)change->name.len,
                   (const char *)change->name.data);
    /* Answer only if the keyspace certainly does not exist. If it exists, the client learns of it
     * from this node's ring document, which is sent unasked. A document that is still being written
     * may add the keyspace; without an answer, the client asks again. */
    if (!n->local.next && !kvi_ring_space_named(n->cluster.ring, name))
        kvi_node_send(n, from, &answer);
}
