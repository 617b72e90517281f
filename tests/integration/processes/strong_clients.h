/*
 * Clients of a strong keyspace during a C7 run. They share a few keys. The history of their answers
 * must be linearizable, and at the end every node must answer them again.
 */
#ifndef KVT_INTEGRATION_C7_STRONG_H
#define KVT_INTEGRATION_C7_STRONG_H

#include "integration/processes/faults.h"
#include "sim/cluster/register_clients.h"

struct c7_strong;

typedef struct c7_strong_client {
    struct c7_strong *all;
    unsigned node;    /* that has its request */
    bool writes;      /* that request is a put or a delete */
    bool disturbed;   /* that node was stopped or killed in the meantime */
    uint64_t late_ms; /* the request must have ended by then */
} c7_strong_client;

typedef struct c7_strong {
    const c7_enemy *enemy;
    kvt_register_clients registers;
    c7_strong_client clients[KVT_REGISTER_CLIENTS];
    unsigned answered[METAL_NODES_MAX]; /* definite answers of each node */
    unsigned written[METAL_NODES_MAX];  /* its successful writes since the last fault */
    uint64_t check_at;                  /* requests until the next check of the history */
} c7_strong;

/** Call it before the nodes are started. */
void c7_strong_init(c7_strong *s, const c7_enemy *enemy, uint64_t seed);
void c7_strong_deinit(c7_strong *s);

/** Each client without a request sends one to its own node, or to another one while that is down.
 *  Now and then checks the history so far. */
void c7_strong_turn(c7_strong *s);

/** Requests in progress at this node need not end in time. */
void c7_strong_excuse(c7_strong *s, unsigned node);

/** Returns true if writes have succeeded at every node since c7_strong_forget_writes(). */
bool c7_strong_all_write(const c7_strong *s);
void c7_strong_forget_writes(c7_strong *s);

/** Waits until every node has answered again, then checks the whole history. No fault may
 *  remain. */
void c7_strong_end(c7_strong *s);

#endif
