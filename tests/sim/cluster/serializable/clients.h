/*
 * The concurrent clients of the serializable swarm. They use only kv.h, and record what they see in
 * a history (history.h).
 *
 * 1. A client makes one operation at a time, each at a random node: a call on one key, a batch, a
 *    range delete, an iteration, or the reads of a snapshot or transaction. Calls are submitted,
 *    unless they have only a blocking form.
 * 2. Each batch and transaction also puts a *receipt*: a key of its own, which stays. So the final
 *    state shows whether it has taken effect. Receipts are also the bulk of the data.
 * 3. Other uncertain writes leave no such proof, and each doubles the search. So a node gets no
 *    more of them once it has a few, until one of its writes succeeds.
 * 4. An error is a violation unless a fault of the plan explains it. A snapshot, iterator or
 *    transaction that has read is never unavailable.
 */
#ifndef KVT_SIM_C12_CLIENTS_H
#define KVT_SIM_C12_CLIENTS_H

#include "sim/cluster/serializable/history.h"
#include "sim/cluster/swarm/cluster.h"

#define C12_CLIENTS_MAX 8u
#define C12_CONTEXT_MAX 64u
#define C12_PADDING_MAX 60000u
#define C12_RECEIPTS    "receipt/" /* the prefix of their keys, in the first keyspace */
#define C12_FILLING     'w'        /* their values repeat this */

/** The keys low <= key < high of one keyspace. */
typedef struct c12_span {
    unsigned space, low, high;
} c12_span;

typedef struct c12_client {
    struct c12_clients *all;
    bool active, waiting; /* it is in an operation; that has a pending request */
    unsigned operations;  /* that it may still begin */
    uint64_t due_ns;      /* of its next call */
    c12_event event;      /* the reads so far, and then the writes */
    unsigned slot;        /* of the last call on one key */
    unsigned reads_left;
    bool has_read, has_receipt, failed;
    kv_txn *txn;
    kv_snap *snapshot;
    kv_batch *batch;
    kv_iter *iterator;
    c12_span unread; /* by the iterator */
    bool reverse;
} c12_client;

/** The context of a get, and the value that it has returned. */
typedef struct c12_context {
    uint8_t bytes[C12_CONTEXT_MAX];
    size_t len; /* 0: none */
    int64_t value;
} c12_context;

typedef struct c12_clients {
    c1_cluster *cluster; /* borrowed */
    kvt_rng rng;
    c12_history history;
    size_t *receipts; /* by c12_event.id: 1 + the index of an event with a receipt; otherwise 0 */
    unsigned ids, ids_max;
    uint64_t clock;
    c12_client clients[C12_CLIENTS_MAX];
    c12_context contexts[C12_SLOTS];
    unsigned unproven[C1_MACHINES_MAX]; /* 3 */
    /* The habits of this seed. */
    unsigned count, hot_percent, hasty_percent, padding;
    uint32_t left_out; /* bits of operations */
    uint64_t think_ns;
    bool calm, logs;
    uint64_t outcomes[1 - KV_EKEY]; /* of writes, by negated code */
    uint64_t transfers;             /* sessions of nodes that have fetched pages of a copy */
    char violation[512];            /* the first one; empty: none */
} c12_clients;

/** calm: the plan has no faults. ids_max limits the operations of the run. */
void c12_clients_init(c12_clients *all, c1_cluster *cluster, bool calm, unsigned ids_max);
/** All stores must be closed. */
void c12_clients_deinit(c12_clients *all);

/** Lets each client make up to this many further operations. */
void c12_clients_allow(c12_clients *all, unsigned operations);
/** Makes the calls that are due. Returns whether any client has more to do. */
bool c12_clients_step(c12_clients *all);

/** Reads all data at a node, records that as a read, and sets *digest. With `settles`, it also
 *  judges the receipts, and decides the uncertain writes by them. Returns the code of the reads. */
int c12_clients_audit(c12_clients *all, unsigned machine, bool settles, uint64_t *digest);

/** Keeps the text as the violation, unless there is one. */
void c12_clients_report(c12_clients *all, const char *format, ...) KVI_PRINTF(2, 3);

#endif
