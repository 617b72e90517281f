/*
 * Clients of a strong keyspace during a run with faults (run.h). They share a few keys. The history
 * of their answers must be linearizable, and at the end every node must answer them again.
 */
#ifndef KVT_INTEGRATION_PROCESSES_STRONG_H
#define KVT_INTEGRATION_PROCESSES_STRONG_H

#include "integration/processes/faults.h"
#include "sim/cluster/register_clients.h"

struct strong_clients;

typedef struct strong_client {
    struct strong_clients *all;
    unsigned node;    /* that has its request */
    bool writes;      /* that request is a put or a delete */
    bool disturbed;   /* that node was stopped or killed in the meantime */
    uint64_t late_ms; /* the request must have ended by then */
} strong_client;

typedef struct strong_clients {
    const procs_nemesis *enemy;
    kvt_register_clients registers;
    strong_client clients[KVT_REGISTER_CLIENTS];
    unsigned answered[PROCS_NODES_MAX]; /* definite answers of each node */
    unsigned written[PROCS_NODES_MAX];  /* its successful writes since the last fault */
    uint64_t check_at;                  /* requests until the next check of the history */
} strong_clients;

/** Call it before the nodes are started. */
void strong_clients_init(strong_clients *s, const procs_nemesis *enemy, uint64_t seed);
void strong_clients_deinit(strong_clients *s);

/** Each client without a request sends one to its own node, or to another one while that is down.
 *  Now and then checks the history so far. */
void strong_clients_turn(strong_clients *s);

/** Requests in progress at this node need not end in time. */
void strong_clients_excuse(strong_clients *s, unsigned node);

/** Returns true if writes have succeeded at every node since strong_clients_forget_writes(). */
bool strong_clients_all_write(const strong_clients *s);
void strong_clients_forget_writes(strong_clients *s);

/** Waits until every node has answered again, then checks the whole history. No fault may
 *  remain. */
void strong_clients_end(strong_clients *s);

#endif
