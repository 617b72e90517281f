/*
 * Anti-entropy: replicas that share partitions compare their objects and repair the differences.
 *
 * An exchange is one comparison of this node with one other, the peer:
 *
 *   the hash sum of all shared data -> the sums of smaller and smaller ranges, where they differ ->
 *   the digests of the keys of a bucket -> the keys that differ, each merged on both nodes
 *
 * If this node has few or no objects in a range, it fetches the peer's objects in pages instead.
 * All exchanges share one window for these pages (exchange_fetch.c).
 *
 * 1. The peer only answers and keeps no state for an exchange (exchange_answer.c). If nothing
 *    differs, an exchange is one request and one answer.
 * 2. Two nodes share a partition if both serve reads of it. A round of regular exchanges begins
 *    every KVI_EXCHANGE_PERIOD_NS. Of two partners (partners.h), the one with the lower id starts
 *    the exchange. A repair that the application has requested (kv_repair()) goes first, and
 *    includes all nodes. Rounds and repairs run one exchange at a time. Other modules, called
 *    sources, run further exchanges for partitions that they select: incoming partitions
 *    (rebalance/incoming.h), and orphaned data (rebalance/orphans.h).
 * 3. An unknown sum never counts as equal: a partition whose Merkle tree is not built is not
 *    compared. A repair waits for the tree. A keyspace without per-partition trees (trees.h) is
 *    compared key by key, unless both nodes have the same sum for the whole keyspace.
 * 4. The regular exchanges skip single keys written within the last KVI_EXCHANGE_RECENT_MS, because
 *    the write may still be in flight to a replica.
 * 5. Both nodes merge new versions (replica/update.h, replica/intake.h), so neither order nor
 *    repetition loses anything. An aborted exchange keeps its repairs, so the next one need not
 *    repeat them. An exchange ends only when all that it has received is durable.
 * 6. Ranges are compared concurrently: an exchange has many requests in flight, and resends only
 *    the lost ones. The requests are background work (port/background.h).
 * 7. Memory is bounded: pending ranges by KVI_EXCHANGE_RANGES_MAX, pages and objects by bytes_max.
 * 8. Hints go first. A round skips, or aborts, the exchanges of a node that is receiving a backlog
 *    of hints (KVI_FEATURE_CATCHING_UP). The exchanges would only send the same objects as the
 *    hints. After about an hour of skipping, one full round runs.
 *
 * rounds.c starts exchanges, and runs them from its timer. exchange.c compares ranges, and alone
 * decides what comes next. Four files do one kind of step each: exchange_keys.c compares the keys
 * of ranges, exchange_fetch.c fetches pages, key_repair.c repairs single keys, and
 * exchange_request.c sends their requests. A step that has ended calls kvi_exchange_wake(); only
 * the timer starts steps and ends exchanges. repair.c handles requested repairs. Only replication
 * uses these files, on the node's owner thread.
 */
#ifndef KVI_ANTIENTROPY_EXCHANGE_H
#define KVI_ANTIENTROPY_EXCHANGE_H

#include "cluster/antientropy/trees.h"
#include "cluster/port/resend.h"
#include "cluster/port/timer.h"
#include "cluster/replica/answers/digests.h"
#include "cluster/replica/replica.h"
#include "system/base/error.h"

#define KVI_EXCHANGE_PERIOD_NS (10 * KVI_SECOND_NS)
#define KVI_EXCHANGE_RECENT_MS (int64_t) KV_TIMEOUT_DEFAULT_MS
#define KVI_EXCHANGE_SENDS     6u /* the most times that a request is sent to a silent peer */
#define KVI_EXCHANGE_RESEND_NS (200 * KVI_MS_NS) /* first pause before a resend; it doubles */

#define KVI_EXCHANGE_SOURCE_PEERS 16u /* most concurrent exchanges of a kvi_exchange_source */
#define KVI_EXCHANGE_SPLIT_BITS   4u  /* a token range that differs is split into 2^4 parts */
#define KVI_EXCHANGE_RANGES_MAX   16384u

/* A range is fetched in pages, instead of key by key, if the peer has at least BULK_KEYS keys in
 * it, and at least BULK_FACTOR times as many as this node. */
#define KVI_EXCHANGE_BULK_KEYS   16u
#define KVI_EXCHANGE_BULK_FACTOR 4u

enum kvi_exchange_purpose {
    KVI_EXCHANGE_REGULAR, /* compares all shared keys, except recently written ones */
    KVI_EXCHANGE_REPAIR,  /* compares all shared keys, for a requested repair */
    /* Fetches the partitions that a ring change gives to this node, and changes nothing on the
     * peer. */
    KVI_EXCHANGE_INCOMING,
    /* Sends data of partitions that this node does not own, and changes nothing on this node. */
    KVI_EXCHANGE_ORPHANS
};

typedef struct kvi_exchange_counts {
    uint64_t compared;  /* keys whose digests were compared */
    uint64_t different; /* keys whose digests differed */
    uint64_t received;  /* objects that were updated on this node */
    uint64_t sent;      /* objects that were updated on the peer */
    uint64_t failed;    /* keys that could not be repaired, plus ranges that could not be read */
    uint64_t young;     /* keys skipped because they were written recently */
    uint64_t unknown;   /* partitions for which one of the nodes has no Merkle tree yet */
    uint64_t bytes;     /* bytes of the objects received */
} kvi_exchange_counts;

/** A repair that the application has requested: compares this node's objects with those of all
 *  nodes that share them. The struct belongs to the caller, and must stay valid until `done`. */
typedef struct kvi_repair {
    uint64_t timeout_ns;
    uint64_t only; /* the only node to compare data with; 0: all nodes */
    bool copies;   /* copy the registers of strong keyspaces, and run no Paxos round for them */
    void (*done)(struct kvi_repair *repair);
    /* The results, which are valid when `done` is called. */
    /* KV_OK: all replicas were equal or are repaired; else KV_EUNAVAILABLE or KV_ECANCELED. */
    int err;
    char detail[KVI_ERROR_DETAIL_MAX + 1];
    /** Number of nodes that share data with this one, and how many of them were compared. */
    uint32_t nodes, nodes_done;
    kvi_exchange_counts counts;
    uint64_t root; /* hash of all trees of this node; 0: some are not built */
    /* The remaining fields are private to repair.c. */
    kvi_list link;
    uint64_t deadline_ns, skip_after_ns, retry_ns, after;
    uint32_t nodes_skipped;
    /** The repair must compare with all nodes again, because it has received objects that the nodes
     *  compared earlier may lack. */
    bool again;
} kvi_repair;

/** How many keys and bytes the peer is expected to have in one partition; zeros: unknown. */
typedef struct kvi_exchange_density {
    uint32_t keys, bytes;
} kvi_exchange_density;

/** A range of tokens to compare: the index-th of 2^level equal parts of all tokens (tree.h). */
typedef struct kvi_exchange_range {
    uint32_t space;
    uint8_t level;
    bool itself; /* request the sum of the whole range next, not those of its parts */
    bool keys;   /* the range is compared key by key */
    /* If true, this entry stands for all partitions from `index` to `last`. Each one that the
     * exchange includes is compared separately. */
    bool listed;
    uint64_t index;
    uint32_t last;
    kvi_exchange_density density;
} kvi_exchange_range;

/** Why an exchange, or one of its steps, has failed. */
typedef struct kvi_exchange_problem {
    int err;      /* KV_OK: nothing has failed */
    bool by_peer; /* the peer has answered with err, or is silent (KV_EUNAVAILABLE) */
} kvi_exchange_problem;

typedef struct kvi_exchange kvi_exchange;

/** A module, such as rebalancing, that starts exchanges for partitions that it selects. When the
 *  ring changes, these exchanges are aborted, and of the callbacks below only `ended` is called. */
typedef struct kvi_exchange_source {
    enum kvi_exchange_purpose purpose; /* KVI_EXCHANGE_INCOMING or KVI_EXCHANGE_ORPHANS */
    /** Adds the ranges to compare with kvi_exchange_push(). The ranges form a stack, so the range
     *  to compare last is pushed first. Each range is one partition, or a whole keyspace with
     *  `keys` set. Called once the peer has answered, which shows that it has the same ring
     *  document. */
    int (*push)(kvi_exchange *s);
    /** Returns true if the exchange covers this partition. */
    bool (*includes)(const kvi_exchange *s, uint32_t space, uint32_t partition);
    /** Takes note that some keys with tokens from first to last may still differ. */
    void (*incomplete)(const kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last);
    /** Called when s ends. Unless s was aborted, it has compared all included ranges, except those
     *  reported to `incomplete`. */
    void (*ended)(const kvi_exchange *s);
} kvi_exchange_source;

/** The state of fetching objects in pages, which all exchanges share (exchange_fetch.c). */
typedef struct kvi_exchange_stream {
    kvi_list asked; /* the token ranges whose page has been requested */
    uint32_t asked_count;
    uint64_t asked_bytes; /* expected size of the pages that are requested */
    uint64_t held_bytes;  /* size of the pages that are being stored */
    /** When the buffered pages must be stored (replica/intake.h), even if they do not fill a batch.
     *  UINT64_MAX: no page has arrived since the last kvi_intake_push(). */
    uint64_t push_ns;
    /* The data for estimating the bytes per token in keyspace `space`. The recently fetched pages
     * had seen_bytes bytes, and covered token ranges with a total width of seen_width. */
    uint32_t space;
    uint64_t seen_bytes, seen_width;
} kvi_exchange_stream;

/** All exchanges of a node. */
typedef struct kvi_exchanges {
    kvi_replica *replica;
    kvi_trees *trees;
    /** The limit on the total size of the pages that are being requested or stored. Repairs of
     *  single keys may use half of bytes_max. */
    uint64_t bytes_max;
    uint32_t steps_max; /* most pages in flight */
    uint64_t resume_ns; /* when rate-limited work can continue; UINT64_MAX: none is waiting */
    kvi_exchange_stream stream;
    kvi_list running; /* the running exchanges (kvi_exchange) */
    /* The running exchange of a periodic round or a requested repair; NULL: none. */
    kvi_exchange *own;
    /* The repair that the exchange `own` works for; NULL: none, or it has ended. */
    kvi_repair *repair;
    bool woken; /* a step of some exchange has ended since the last tick, so the timer is due */
    uint64_t key_repair_bytes;
    kvi_list refreshing; /* the repairs that run Paxos again for their key, oldest first */

    uint64_t period_ns;
    uint64_t round_ns;        /* when the next round begins or continues */
    uint64_t rounds;          /* number of completed anti-entropy rounds */
    uint64_t round_last_node; /* the last node that the current round has compared with */
    uint64_t complete_rounds; /* the value of `rounds` after the last round that skipped no node */
    bool skips;               /* the current round has skipped a node that is receiving hints */
    unsigned postponed; /* how often the current round was postponed by period_ns because of load */
    kvi_list repairs;   /* the pending kvi_repair structs, in order of arrival */
} kvi_exchanges;

struct kvi_exchange {
    kvi_list link;
    kvi_exchanges *all;
    kvi_replica *replica;
    kvi_trees *trees;
    uint64_t peer;
    enum kvi_exchange_purpose purpose;
    /* The module that began the exchange; NULL in a regular exchange or repair, or after a
     * cancellation. */
    const kvi_exchange_source *source;
    void *user; /* passed to the callbacks in `source` */
    /* Set by `source`: where no Merkle tree is built, compare the replicas key by key. */
    bool without_trees;
    /** If true, the exchange copies the registers of strong keyspaces, instead of deciding them
     *  again by Paxos. Copying is safe because a normal exchange with each replica follows, and
     *  checks the copied registers. */
    bool copying;
    uint64_t epoch; /* epoch of the ring when the exchange began */
    unsigned bits;  /* log2 of the number of partitions in the ring of `epoch` */

    /* If set, the exchange ends as soon as its operations in progress have ended. */
    kvi_exchange_problem aborted;
    kvi_exchange_problem first; /* the first problem that has left a range incomplete */
    kvi_exchange_counts counts;
    /** The exchange must compare once more, because it has fetched ranges in pages. A fetch does
     *  not reveal the keys that the peer lacks. */
    bool again;
    bool repeated; /* the exchange is comparing for the second time (see `again`) */

    /* The state of exchange.c. */
    kvi_exchange_range *ranges; /* the stack of token ranges that still have to be compared */
    uint32_t range_count, range_cap;
    /* Number of Merkle sum requests in flight, and total number of sums that they ask for. */
    uint32_t sum_requests, sums_asked;

    /* The state of exchange_request.c. */
    kvi_map requests;       /* id -> kvi_exchange_request */
    uint64_t resend_ns;     /* no request is overdue before then */
    uint64_t answers;       /* number of answers so far */
    uint64_t long_sent_ns;  /* send time of the last request that got a large answer */
    uint64_t long_until_ns; /* until this time, answers may be queued behind a large answer */
    bool silent;            /* the peer has not answered although a request was sent three times */

    /* The state of exchange_keys.c. */
    kvi_list key_ranges;
    uint32_t key_range_count, own_reads;
    uint64_t key_range_bytes; /* moving average of the object bytes that a page of digests covers */

    /* The state of exchange_fetch.c. */
    kvi_list waiting; /* token ranges that are not requested yet, in key order */
    uint32_t waiting_count, piece_count;
    uint64_t asked_bytes;
    uint64_t held_bytes; /* bytes of this exchange's pages that are being stored */
    /* The furthest position, as keyspace and token, up to which fetched pages have been stored. */
    uint32_t stored_space;
    uint64_t stored_token;

    /* The state of key_repair.c. */
    uint32_t repair_count;
    uint64_t repair_bytes;
};

void kvi_exchanges_init(kvi_exchanges *all, kvi_replica *r, kvi_trees *trees, uint64_t period_ns,
                        const kvi_budget *budget);
/** Frees the memory of `all`. No storage operation may be pending; outstanding answers do not
 *  matter. */
void kvi_exchanges_deinit(kvi_exchanges *all);
/** Returns true while an exchange that this node has begun with the peer is running. */
bool kvi_exchanges_has(const kvi_exchanges *all, uint64_t peer);

/** Starts an exchange of the partitions that `source` selects. Returns NULL if there is no
 *  memory. */
kvi_exchange *kvi_exchanges_begin(kvi_exchanges *all, uint64_t peer,
                                  const kvi_exchange_source *source, void *user);
/** Aborts the exchanges of a source. None of its callbacks is called again. */
void kvi_exchanges_cancel(kvi_exchanges *all, const kvi_exchange_source *source);

/** Starts and runs the exchanges of a kvi_exchanges, and ends those with a peer that has become
 *  unreachable. */
extern const kvi_timer kvi_exchanges_timer;

/** Handles a TREE_ANSWER, DIGESTS_ANSWER, READ_ANSWER, SCAN_ANSWER or APPLY_ACK. */
void kvi_exchange_receive(kvi_exchanges *all, uint64_t from, const kvi_wire_message *m);

static inline void kvi_exchange_tokens(const kvi_exchange_range *range, uint64_t *from,
                                       uint64_t *to)
{
    *from = range->level > 0 ? range->index << (64 - range->level) : 0;
    *to = *from | (range->level > 0 ? UINT64_MAX >> range->level : UINT64_MAX);
}

/* These functions answer the TREE, DIGESTS and DIGEST_SUM requests of other nodes
 * (exchange_answer.c). m is borrowed. */
void kvi_answer_tree(kvi_replica *r, kvi_trees *trees, uint64_t from, const kvi_wire_tree *m);
void kvi_answer_digests(kvi_replica *r, uint64_t from, const kvi_wire_message *m);

/* --- between the files of the exchange -------------------------------------------------------- */

/* Implemented in exchange_state.c: */

/** Makes the timer of all exchanges due now, so that they continue. */
void kvi_exchange_wake(kvi_exchange *s);
/** Aborts the exchange. If it is aborted already, the first reason is kept. */
void kvi_exchange_abort(kvi_exchange *s, kvi_exchange_problem why);
/** Aborts the exchange if a change of the ring has invalidated its ranges. Returns false if the
 *  exchange is aborted, whether by this call or earlier. */
bool kvi_exchange_is_live(kvi_exchange *s);
/** Records that keys with tokens from first to last may still differ. Does not update s->counts. */
void kvi_exchange_note_incomplete(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                                  kvi_exchange_problem why);
/** Calls kvi_exchange_note_incomplete() for a failed key or range, and counts the failure. */
void kvi_exchange_fail(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                       kvi_exchange_problem why);
/** Returns true if the exchange covers this partition. The exchange must not be aborted. */
bool kvi_exchange_includes(const kvi_exchange *s, uint32_t space, uint32_t partition);
/** Returns true if the exchange may fetch objects of this keyspace in pages. */
bool kvi_exchange_may_fetch(const kvi_exchange *s, uint32_t space);
/** Returns true if, for this keyspace, the exchange only fetches from the peer. It then ignores
 *  keys that only this node has. */
bool kvi_exchange_only_takes(const kvi_exchange *s, uint32_t space);
/** Queues a range to be compared with the peer. KV_EBUSY: too many ranges are queued. KV_ENOMEM. */
int kvi_exchange_push(kvi_exchange *s, const kvi_exchange_range *range) KVI_NODISCARD;

static inline kvi_exchange_problem kvi_exchange_here(int err)
{
    return (kvi_exchange_problem){err, false};
}

static inline kvi_exchange_problem kvi_exchange_there(int err)
{
    return (kvi_exchange_problem){err, true};
}

/* exchange_request.c */

typedef struct kvi_exchange_request kvi_exchange_request;

typedef struct kvi_exchange_request_ops {
    enum kvi_wire_kind answer;
    /** Sends or resends the request. If it returns an error, the request fails with that error. */
    int (*send)(kvi_exchange_request *q);
    /** Either `answered` or `failed` ends the request. `failed` is also called if the exchange is
     *  aborted. */
    void (*answered)(kvi_exchange_request *q, const kvi_wire_message *m);
    void (*failed)(kvi_exchange_request *q, kvi_exchange_problem why);
} kvi_exchange_request_ops;

/** A request to the peer. It is embedded in the struct of the step that waits for the answer. */
struct kvi_exchange_request {
    kvi_exchange *exchange;
    const kvi_exchange_request_ops *ops;
    uint64_t id;
    bool repeated; /* the request has been resent, or is being resent */
    /* `doubted` and the fields after it are private to exchange_request.c. */
    bool doubted; /* the answer is overdue, but the resend waits for a probe of the link */
    kvi_retry resend;
    /** sent_ns is when the request was first sent. `answers` is how many answers the exchange had
     *  received when the request was last sent. */
    uint64_t sent_ns, answers;
};

/** Sends a request. If that fails, with KV_ENOMEM or the error of ops->send, neither `answered` nor
 *  `failed` is called. */
int kvi_exchange_request_begin(kvi_exchange *s, kvi_exchange_request *q,
                               const kvi_exchange_request_ops *ops) KVI_NODISCARD;
/** Returns true if the message m is the answer to a request of this exchange. */
bool kvi_exchange_request_answer(kvi_exchange *s, const kvi_wire_message *m);
/** Resends the overdue requests. If the exchange is aborted, fails all its requests. */
void kvi_exchange_request_tick(kvi_exchange *s);
/** Returns the limit on bytes in flight (port/background.h). It applies separately to key
 *  comparisons, fetches and key repairs. */
uint64_t kvi_exchange_allowed(const kvi_exchange *s);
/** Returns true if the rate limit allows more work now, and then charges `bytes` to it. */
bool kvi_exchange_admit(kvi_exchanges *all, uint64_t bytes);

/* exchange.c */

/** Starts the comparison by requesting the peer's sum of all shared data. KV_ENOMEM. */
int kvi_exchange_start(kvi_exchange *s) KVI_NODISCARD;
/** Starts as many requests, comparisons and key repairs as the limits allow. If the exchange is
 *  aborted, drops the pending work instead. Returns true if the exchange is over. */
bool kvi_exchange_advance(kvi_exchange *s);

/* exchange_keys.c */

/** Returns how many keys a page of digests from or to this peer may have now. */
uint32_t kvi_exchange_page_keys(const kvi_cluster *c, uint64_t peer);
/** Returns true if the keys of one more range may be compared now. */
bool kvi_exchange_keys_admit(kvi_exchange *s);
int kvi_exchange_keys_begin(kvi_exchange *s, const kvi_exchange_range *range) KVI_NODISCARD;
/** Continues the exchange's key-by-key comparisons. If the exchange is aborted, drops them. */
void kvi_exchange_keys_advance(kvi_exchange *s);

/* exchange_fetch.c */

void kvi_exchange_fetch_init(kvi_exchanges *all);
/** Queues the token range from first to last, whose objects are then fetched page by page. The
 *  range lies within one partition. KV_ENOMEM. */
int kvi_exchange_fetch(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                       kvi_exchange_density density) KVI_NODISCARD;
/** Requests the next pages of all exchanges. */
void kvi_exchange_fetch_advance(kvi_exchanges *all);
/** Frees the token ranges that are queued for a fetch, but have not been requested from the peer
 *  yet. */
void kvi_exchange_fetch_drop(kvi_exchange *s);

/* key_repair.c */

/** Returns true if the repair of a key with an object of this size may start now. */
bool kvi_key_repair_admit(kvi_exchange *s, uint32_t space, uint64_t bytes);
/** Starts to repair a key. If `there` is true, the peer has the key, and the repair first reads the
 *  peer's object. KV_ENOMEM. */
int kvi_key_repair_begin(kvi_exchange *s, uint32_t space, uint64_t token, kvi_slice key,
                         uint64_t bytes, bool there) KVI_NODISCARD;

/* repair.c */

/** Starts a repair, and calls `done` later. If it returns KV_EUNAVAILABLE or KV_ECANCELED, `done`
 *  is not called. */
int kvi_repair_begin(kvi_exchanges *s, kvi_repair *repair) KVI_NODISCARD;
void kvi_repair_cancel(kvi_exchanges *s);

/** Returns the peer with which the oldest pending repair compares data next; 0: none is due. */
uint64_t kvi_repair_next(kvi_exchanges *s);
void kvi_repair_exchange_ended(kvi_exchanges *s, uint64_t peer, int err,
                               const kvi_exchange_counts *counts);
void kvi_repair_tick(kvi_exchanges *s);
uint64_t kvi_repair_deadline(const kvi_exchanges *s);

#endif
