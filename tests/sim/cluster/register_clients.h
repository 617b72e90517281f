/*
 * Clients of a strong keyspace (KV_STRONG): each sends one request at a time to its machine, and
 * the history of all answers is judged by kv_history_check(). An uncertain write must not take
 * effect after a later write has succeeded (kvi_history_set_strong()).
 */
#ifndef KVT_SIM_REGISTER_CLIENTS_H
#define KVT_SIM_REGISTER_CLIENTS_H

#include <kv_sim.h>

#include "support/rng.h"

#define KVT_REGISTER_CLIENTS  6u
#define KVT_REGISTER_KEYS     4u
#define KVT_REGISTER_TURN     1000u /* requests to these keys, then to others: short histories */
#define KVT_REGISTER_EXPIRING 3u    /* which of the keys has values that expire */
#define KVT_REGISTER_EXPIRIES 10u   /* how many of its puts have a time to live */

struct kvt_register_clients;

typedef struct kvt_register_client {
    struct kvt_register_clients *all;
    unsigned machine, key;
    bool busy;
    bool only_gets;
    uint64_t operation;
    uint8_t context[512]; /* of the last answer on the same key */
    size_t context_len;
} kvt_register_client;

typedef struct kvt_register_clients {
    kvt_rng rng;
    kv_history *history;
    kvt_register_client clients[KVT_REGISTER_CLIENTS];
    unsigned expiring_key, expiries; /* the last key with such values; how many it had */
    uint64_t sent, answered;         /* requests; those that got a definite answer */
} kvt_register_clients;

/** A request, with all that it refers to. */
typedef struct kvt_register_request {
    kv_request request;
    kv_op op;
    char key[16], value[32];
} kvt_register_request;

/** machines: the clients are distributed over these. */
void kvt_register_clients_init(kvt_register_clients *c, uint64_t seed, unsigned machines);
/** No request may be in progress. */
void kvt_register_clients_deinit(kvt_register_clients *c);

/** Each client without a request sends one. spaces: the keyspace at each machine; NULL: the machine
 *  is down. */
void kvt_register_clients_ask(kvt_register_clients *c, kv *const *spaces);
bool kvt_register_clients_busy(const kvt_register_clients *c);

/** Draws the next request of a client and records its begin. The caller sends it. *out must not be
 *  copied. */
void kvt_register_client_begin(kvt_register_client *one, kvt_register_request *out);
/** Records the answer. Returns true if it is definite. */
bool kvt_register_client_end(kvt_register_client *one, int err, const kv_result *result);

/** Returns why the history is not linearizable; NULL: it is. The text is valid until the next
 *  call. */
const char *kvt_register_clients_check(kvt_register_clients *c);

#endif
