/*
 * A client's request for the list of members (client_session.h, 4). It has no message of its own:
 * it is a flag in the SESSION with which each envelope of the client begins.
 */
#include "cluster/clients/client.h"

void kvi_client_request_list(kvi_client *c, uint64_t node, const char *address)
{
    c->local->peers->session.ask = true;
    c->local->peers->session.known = c->known;
    kvi_peers_send_urgent(c->local->peers, address, node, NULL);
    c->local->peers->session.ask = false;
    c->local->peers->session.known = 0;
}
