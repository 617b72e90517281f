/*
 * Sends messages that several files of this folder need: requests to join, ring documents, and a
 * client's requests for the list of members.
 */
#include <string.h>

#include "membership/impl.h"

void kvi_membership_send_join(kvi_membership *m, const char *seed)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_JOIN};

    msg.u.join =
        (kvi_wire_join){m->identity.node_id, m->weight, kvi_slice_of(m->zone, strlen(m->zone)),
                        kvi_slice_of(m->advertise, strlen(m->advertise)), m->join_proof};
    kvi_peers_send_joining(m->peers, seed, &msg);
}

void kvi_membership_send_ring(kvi_membership *m, uint64_t node)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_RING};
    kvi_buf document;

    kvi_buf_init(&document, m->env->mem);
    if (!kvi_ring_encode(m->ring, &document)) {
        msg.u.ring.document = kvi_buf_slice(&document);
        kvi_membership_send(m, node, &msg);
    }
    kvi_buf_deinit(&document);
}

void kvi_client_request_list(kvi_membership *m, uint64_t node, const char *address)
{
    m->peers->session.ask = true;
    m->peers->session.known = m->client.known;
    kvi_peers_send_urgent(m->peers, address, node, NULL);
    m->peers->session.ask = false;
    m->peers->session.known = 0;
}
