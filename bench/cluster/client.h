/*
 * A client that runs as a separate process, and the load generator for Redis and the bare exchange.
 * It uses one connection for each request in flight, or for each group of requests that are sent
 * together.
 *
 * 1. One thread with epoll. Each request takes one send and as few receives as possible.
 * 2. A connection sends its next request after the answer to the previous one has arrived.
 * 3. If the load tolerates failures, a broken connection is opened again, possibly to another node,
 *    with one attempt every millisecond. After an error reply a connection pauses for the same
 *    time.
 */
#ifndef BENCH_CLUSTER_CLIENT_H
#define BENCH_CLUSTER_CLIENT_H

#include "cluster/load.h"

#include <sys/types.h>

#define CLIENT_GROUP_MAX    16u
#define CLIENT_BUFFER_BYTES ((size_t)64 << 10)

/** The requests that are in flight on one connection. */
typedef struct client_group {
    const load *load;
    uint64_t numbers[CLIENT_GROUP_MAX];
    unsigned count;
} client_group;

enum client_answer { CLIENT_MORE, CLIENT_WELL, CLIENT_BAD };

/** The protocol of a server. */
typedef struct client_protocol {
    unsigned group; /* maximum number of requests that are sent together */
    void *user;
    /** Opens a connection, or returns -1 if it is refused. again: it replaces an earlier one. */
    int (*connect)(void *user, bool again);
    /** Writes the requests to out, which has CLIENT_BUFFER_BYTES. Returns the length. */
    size_t (*request)(const client_group *g, unsigned char *out);
    /** Checks the bytes received so far. Returns whether more must arrive, all requests have
     *  succeeded, or one has failed; then *error is a line of text, which is borrowed. */
    enum client_answer (*answer)(const client_group *g, const unsigned char *in, size_t len,
                                 const char **error);
} client_protocol;

/** Runs the load until it is over. */
void client_drive(const client_protocol *p, const load *l, load_outcome *out);

/** Sends a request over a new connection and receives one answer, within timeout_ms. complete
 *  returns whether the answer is complete. Returns its length, or 0 if there was none. For
 *  setup. */
size_t client_ask(unsigned port, const void *request, size_t len, char *answer, size_t capacity,
                  bool (*complete)(const char *answer, size_t len), unsigned timeout_ms);

/** A running client process. */
typedef struct client_run {
    pid_t pid;
    load_outcome *shared; /* shared with the process */
} client_run;

typedef void client_body(void *user, const load *l, load_outcome *out);

/** Runs body in a new process, with a copy of user as it is now. */
bool client_begin(client_run *r, client_body *body, void *user, const load *l);
/** Waits for the process to end. Returns false, with a message, if it crashed. */
bool client_end(client_run *r, load_outcome *out);

#endif
