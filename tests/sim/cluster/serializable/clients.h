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
#ifndef KVT_SIM_C12_CLIENTS_H
#define KVT_SIM_C12_CLIENTS_H

#include "sim/cluster/serializable/history.h"
#include "sim/cluster/swarm/cluster.h"

#define C12_CLIENTS_MAX 8u
#define C12_HOSTS_MAX   (C1_MACHINES_MAX + C1_GUESTS)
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
    bool has_read, has_receipt, puts_largest, failed;
    uint64_t began_at; /* its operation, by c12_clients.clock */
    kv *scratch;       /* its handle for the keyspace of C12_SCRATCH */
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

/** The watch of a host, and the copy that its events have made. */
typedef struct c12_watch {
    struct c12_clients *all;
    unsigned host;
    kv_watch *watch; /* NULL: none */
    bool waiting;    /* it has a pending request */
    bool is_current; /* its last event was the end of a round */
    uint64_t due_ns; /* of its next request */
    c12_event copy;
} c12_watch;

typedef struct c12_clients {
    c1_cluster *cluster;          /* borrowed */
    c1_machine guests[C1_GUESTS]; /* the hosts after the nodes */
    unsigned hosts;
    kvt_rng rng;
    c12_history history;
    size_t *receipts; /* by c12_event.id: 1 + the index of an event with a receipt; otherwise 0 */
    unsigned ids, ids_max;
    uint64_t clock;
    c12_client clients[C12_CLIENTS_MAX];
    c12_context contexts[C12_SLOTS];
    c12_watch watches[C12_HOSTS_MAX];
    unsigned unproven[C12_HOSTS_MAX]; /* 3 */
    unsigned orphans;                 /* such writes of guests that are gone */
    unsigned drops;                   /* that were begun */
    unsigned largest_left;            /* puts of about the largest value */
    c12_history conflicts; /* commits that need a cause (5), from the begin of their transactions */
    uint64_t copied_bytes, copied_at; /* of all nodes; when that was last seen to change */
    int64_t last_state[C12_SLOTS];    /* of the last audit */
    /* The habits of this seed. */
    unsigned count, hot_percent, hasty_percent, soon_percent, padding;
    uint32_t left_out; /* bits of operations */
    uint64_t think_ns;
    bool calm, has_watches, logs;
    uint64_t outcomes[1 - KV_EKEY]; /* of writes, by negated code */
    uint64_t transfers;             /* sessions of nodes that have fetched pages of a copy */
    uint64_t rounds;                /* of watches */
    char violation[512];            /* the first one; empty: none */
} c12_clients;

/** Returns a host, whose number is that of its machine. */
static inline c1_machine *c12_host(c12_clients *all, unsigned host)
{
    unsigned nodes = all->cluster->plan->machines;

    return host < nodes ? &all->cluster->machines[host] : &all->guests[host - nodes];
}

/** calm: the plan has no faults. ids_max limits the operations of the run. */
void c12_clients_init(c12_clients *all, c1_cluster *cluster, bool calm, unsigned guests,
                      unsigned ids_max);
/** All stores must be closed. */
void c12_clients_deinit(c12_clients *all);

/** Lets each client make up to this many further operations. */
void c12_clients_allow(c12_clients *all, unsigned operations);
/** Makes the calls that are due. Returns whether any client has more to do. */
bool c12_clients_step(c12_clients *all);

/** Ends the operations and the watch at a host, before its store ends. */
void c12_clients_leave(c12_clients *all, unsigned host);

/** Returns a host whose watch differs from the last audit, or all->hosts. */
unsigned c12_clients_find_late_watch(const c12_clients *all);
/** Closes the watches, after the last step. */
void c12_clients_end_watches(c12_clients *all);
/** Reports a conflict that has no cause. After the audits. */
void c12_clients_judge_conflicts(c12_clients *all);

/** Reads all data at a host, records that as a read, and sets *digest. With `settles`, it also
 *  judges the receipts, and decides the uncertain writes by them. Returns the code of the reads. */
int c12_clients_audit(c12_clients *all, unsigned machine, bool settles, uint64_t *digest);

/** Keeps the text as the violation, unless there is one. */
void c12_clients_report(c12_clients *all, const char *format, ...) KVI_PRINTF(2, 3);

#endif
