/*
 * The conformance check of transports for clients that do not listen (KV_TRANSPORT_ANSWERS); see
 * the header for the contract. Endpoint 1 is the node, and the other two are its clients.
 */
#include "sim/sim_transport_check.h"

#include <string.h>

#define NODE 1u
#define LEN  200u

/* Starts an endpoint without an address, and lets it send. Sets `name` to the name by which the
 * receiving node knows that endpoint. */
static int connect_client(kvi_tcheck *c, unsigned client, char *name)
{
    int err;

    kvi_tcheck_stop(c, client);
    err = kvi_tcheck_start(c, client, NULL);
    if (err)
        return kvi_tcheck_fail(c, "start without an address returned %d", err);
    if (!kvi_tcheck_transfer(c, client, NODE, LEN))
        return 0;
    kvi_tcheck_inbox_name_of(&c->end[NODE].inbox, client, name);
    return name[0] ? 1 : kvi_tcheck_fail(c, "a message of a client has no kv_peer.address");
}

/* Checks that a message to this name reaches this client, and not the other one. */
static int answer(kvi_tcheck *c, unsigned client, const char *name)
{
    kvi_tcheck_message letter = {
        .from = NODE, .address = name, .id = kvi_tcheck_new_id(c), .len = LEN};

    if (!kvi_tcheck_send_until_received(c, client, &letter))
        return 0;
    if (kvi_tcheck_inbox_has(&c->end[2 - client].inbox, letter.id, letter.len))
        return kvi_tcheck_fail(c, "the answer to \"%s\" has reached another client, too", name);
    return 1;
}

/* Stops a client, and waits until sending from the node to that client fails. */
static int disconnect(kvi_tcheck *c, unsigned client, const char *name)
{
    kvi_tcheck_message letter = {
        .from = NODE, .address = name, .id = kvi_tcheck_new_id(c), .len = LEN};
    uint64_t begin = kvi_tcheck_now();

    kvi_tcheck_stop(c, client);
    while (kvi_tcheck_send(c, &letter) != KV_EUNAVAILABLE) {
        if (kvi_tcheck_now() - begin > kvi_tcheck_patience_ns(c))
            return kvi_tcheck_fail(c, "a send to a client that has stopped is not KV_EUNAVAILABLE");
        kvi_tcheck_step_all(c, NODE);
    }
    return 1;
}

static int serve_clients(kvi_tcheck *c)
{
    char first[KVI_TCHECK_ADDRESS], second[KVI_TCHECK_ADDRESS];

    if (!connect_client(c, 0, first) || !connect_client(c, 2, second))
        return 0;
    if (strcmp(first, second) == 0)
        return kvi_tcheck_fail(c, "two clients have the name \"%s\"", first);
    return answer(c, 0, first) && answer(c, 2, second) && disconnect(c, 0, first) &&
           answer(c, 2, second) && connect_client(c, 0, first) && answer(c, 0, first);
}

/** Checks that a node can send answers to each client under that client's name, until the client
 *  has stopped. */
int kvi_tcheck_answers(kvi_tcheck *c)
{
    int passed;

    for (unsigned i = 0; i < KVI_TCHECK_ENDPOINTS; i++)
        if (!(c->end[i].transport.flags & KV_TRANSPORT_ANSWERS))
            return KVI_TCHECK_NOT_APPLIES;
    passed = serve_clients(c);
    /* Stop the clients, so that the next check starts them at their listening addresses. */
    kvi_tcheck_stop(c, 0);
    kvi_tcheck_stop(c, 2);
    return passed;
}
