/*
 * The concurrent clients of the serializable swarm. They use only kv.h, and record what they see in
 * a history (history.h).
 *
 * 1. A client makes one operation at a time, each at a random *host*: a node, or a store with
 *    KV_CLIENT (guests.h). That is a call on one key, a batch, a range delete, an iteration, the
 *    reads of a snapshot or transaction, or the use or drop of a third keyspace. Calls are
 *    submitted, unless they have only a blocking form.
 * 2. Each batch and transaction also puts a *receipt*: a key of its own, which stays. So the final
 *    state shows whether it has taken effect. Receipts are also the bulk of the data.
 * 3. Other uncertain writes leave no such proof, and each doubles the search. So a host gets no
 *    more of them once it has a few, until one of its writes succeeds.
 * 4. An error is a violation unless a fault of the plan explains it. A snapshot, iterator or
 *    transaction that has read at a node is never unavailable.
 * 5. A commit that conflicts needs a cause: a concurrent write or an expiry of a key that it has
 *    read, a transfer, or the loss of its client's session.
 * 6. Hosts watch the first keyspace. The end of each round is a read of all its keys, which takes
 *    effect after that of the round before. In the end, every watch has caught up.
 */
#ifndef KVT_SIM_SERIALIZABLE_CLIENTS_H
#define KVT_SIM_SERIALIZABLE_CLIENTS_H

#include "sim/cluster/serializable/history.h"
#include "sim/cluster/swarm/cluster.h"

#define SERIAL_CLIENTS_MAX 8u
#define SERIAL_HOSTS_MAX   (SWARM_MACHINES_MAX + SWARM_GUESTS)
#define SERIAL_CONTEXT_MAX 64u
#define SERIAL_PADDING_MAX 60000u
#define SERIAL_RECEIPTS    "receipt/" /* the prefix of their keys, in the first keyspace */
#define SERIAL_FILLING     'w'        /* their values repeat this */

/** The keys low <= key < high of one keyspace. */
typedef struct serial_span {
    unsigned space, low, high;
} serial_span;

typedef struct serial_client {
    struct serial_clients *all;
    bool active, waiting; /* it is in an operation; that has a pending request */
    unsigned operations;  /* that it may still begin */
    uint64_t due_ns;      /* of its next call */
    serial_event event;   /* the reads so far, and then the writes */
    unsigned slot;        /* of the last call on one key */
    unsigned reads_left;
    bool has_read, has_receipt, puts_largest, failed;
    uint64_t began_at; /* its operation, by serial_clients.clock */
    kv *scratch;       /* its handle for the keyspace of SERIAL_SCRATCH */
    kv_txn *txn;
    kv_snap *snapshot;
    kv_batch *batch;
    kv_iter *iterator;
    serial_span unread; /* by the iterator */
    bool reverse;
} serial_client;

/** The context of a get, and the value that it has returned. */
typedef struct serial_context {
    uint8_t bytes[SERIAL_CONTEXT_MAX];
    size_t len; /* 0: none */
    int64_t value;
} serial_context;

/** The watch of a host, and the copy that its events have made. */
typedef struct serial_watch {
    struct serial_clients *all;
    unsigned host;
    kv_watch *watch; /* NULL: none */
    bool waiting;    /* it has a pending request */
    bool is_current; /* its last event was the end of a round */
    uint64_t due_ns; /* of its next request */
    serial_event copy;
} serial_watch;

typedef struct serial_clients {
    swarm_cluster *cluster;             /* borrowed */
    swarm_machine guests[SWARM_GUESTS]; /* the hosts after the nodes */
    unsigned hosts;
    kvt_rng rng;
    serial_history history;
    /* by serial_event.id: 1 + the index of an event with a receipt; otherwise 0 */
    size_t *receipts;
    unsigned ids, ids_max;
    uint64_t clock;
    serial_client clients[SERIAL_CLIENTS_MAX];
    serial_context contexts[SERIAL_SLOTS];
    serial_watch watches[SERIAL_HOSTS_MAX];
    unsigned unproven[SERIAL_HOSTS_MAX]; /* 3 */
    unsigned orphans;                    /* such writes of guests that are gone */
    unsigned drops;                      /* that were begun */
    unsigned largest_left;               /* puts of about the largest value */
    /* commits that need a cause (5), from the begin of their transactions */
    serial_history conflicts;
    uint64_t copied_bytes, copied_at; /* of all nodes; when that was last seen to change */
    int64_t last_state[SERIAL_SLOTS]; /* of the last audit */
    /* The habits of this seed. */
    unsigned count, hot_percent, hasty_percent, soon_percent, padding;
    uint32_t left_out; /* bits of operations */
    uint64_t think_ns;
    bool calm, has_watches, logs;
    uint64_t outcomes[1 - KV_EKEY]; /* of writes, by negated code */
    uint64_t transfers;             /* sessions of nodes that have fetched pages of a copy */
    uint64_t rounds;                /* of watches */
    char violation[512];            /* the first one; empty: none */
} serial_clients;

/** Returns a host, whose number is that of its machine. */
static inline swarm_machine *serial_host(serial_clients *all, unsigned host)
{
    unsigned nodes = all->cluster->plan->machines;

    return host < nodes ? &all->cluster->machines[host] : &all->guests[host - nodes];
}

/** calm: the plan has no faults. ids_max limits the operations of the run. */
void serial_clients_init(serial_clients *all, swarm_cluster *cluster, bool calm, unsigned guests,
                         unsigned ids_max);
/** All stores must be closed. */
void serial_clients_deinit(serial_clients *all);

/** Lets each client make up to this many further operations. */
void serial_clients_allow(serial_clients *all, unsigned operations);
/** Makes the calls that are due. Returns whether any client has more to do. */
bool serial_clients_step(serial_clients *all);

/** Ends the operations and the watch at a host, before its store ends. */
void serial_clients_leave(serial_clients *all, unsigned host);

/** Returns a host whose watch differs from the last audit, or all->hosts. */
unsigned serial_clients_find_late_watch(const serial_clients *all);
/** Closes the watches, after the last step. */
void serial_clients_end_watches(serial_clients *all);
/** Reports a conflict that has no cause. After the audits. */
void serial_clients_judge_conflicts(serial_clients *all);

/** Reads all data at a host, records that as a read, and sets *digest. With `settles`, it also
 *  judges the receipts, and decides the uncertain writes by them. Returns the code of the reads. */
int serial_clients_audit(serial_clients *all, unsigned machine, bool settles, uint64_t *digest);

/** Keeps the text as the violation, unless there is one. */
void serial_clients_report(serial_clients *all, const char *format, ...) KVI_PRINTF(2, 3);

#endif
