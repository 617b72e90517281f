/*
 * Concurrent clients in the processes of a KV_SERIALIZABLE cluster. They record what they see in
 * the history of the simulated swarm (sim/cluster/serializable/history.h).
 *
 * 1. An operation is a get, a scan, a put, a delete, an addition, a batch, or the steps of a
 *    snapshot or transaction (serial_protocol.h).
 * 2. The reads of an operation are one event, which ends with the first answer. A commit is another
 *    one, with those reads as its guards.
 * 3. A write whose process dies is uncertain. Receipts decide the batches and commits among those.
 *    Each other one doubles the search, so a member gets no more once it has a few, until one of
 *    its writes succeeds.
 * 4. Any error but the two of kv_serializable(7) and a transaction's conflict fails the test. So
 *    does a view that is unavailable after its first read, except at a KV_CLIENT, whose view is at
 *    a member that may fail or answer late.
 */
#ifndef KVT_INTEGRATION_SERIAL_CLIENTS_H
#define KVT_INTEGRATION_SERIAL_CLIENTS_H

#include "integration/processes/serial_members.h"
#include "support/rng.h"

/** What a broken store would do. The clients can do it behind the back of their history, to show
 *  that the check notices. */
enum serial_flaw {
    SERIAL_NO_FLAW,
    SERIAL_UNCHECKED_COMMITS, /* a transaction commits as a batch */
    SERIAL_STALE_SNAPSHOTS,   /* a snapshot that follows another one is that one */
};

typedef struct procs_client {
    struct procs_clients *all;
    unsigned node;
    pid_t pid; /* of the process that has its view */
    bool waiting, has_snapshot;
    unsigned steps_left; /* of its operation, after the present one */
    uint64_t due_ms, asked_ns;
    serial_step step;
    serial_event reads; /* of its operation so far */
} procs_client;

typedef struct procs_clients {
    procs *m; /* borrowed */
    kvt_rng rng;
    serial_history history;
    enum serial_flaw flaw;
    unsigned flawed; /* the steps that it has changed */
    uint32_t ids;
    size_t receipts[SERIAL_IDS]; /* by id: 1 + the index of an event with a receipt; otherwise 0 */
    unsigned unproven[PROCS_NODES_MAX];
    unsigned transactions_at[PROCS_NODES_MAX]; /* that have succeeded */
    procs_client clients[PROCS_NODES_MAX][SERIAL_CLIENTS];
    unsigned transactions, conflicts, uncertain, late, unavailable; /* for reports */
} procs_clients;

void procs_clients_init(procs_clients *all, procs *m, uint64_t seed);
void procs_clients_deinit(procs_clients *all);

/** Makes the steps that are due at a member, which must be open. */
void procs_clients_turn(procs_clients *all, unsigned node);

/** Adds a last write and a read of all data at each member to the history, and decides the
 *  uncertain writes by their receipts. All members must serve, and no step may be in progress. */
void procs_clients_end(procs_clients *all);

#endif
