/*
 * Anti-entropy: replicas that share partitions compare their objects and repair the differences.
 *
 * An exchange is one comparison of this node with one other, the peer:
 *
 *   the sum of everything shared -> the sums of smaller and smaller ranges, where they differ ->
 *   the digests of the keys of a bucket -> the keys that differ, each merged on both nodes
 *
 * If this node has little or nothing of a range, it fetches the peer's objects in pages instead.
 * The pages of all exchanges are one stream (exchange_fetch.c).
 *
 * 1. The peer only answers and keeps no state for an exchange (exchange_answer.c). If nothing
 *    differs, an exchange is one request and one answer.
 * 2. Of two partners (partners.h), the one with the lower id starts the exchange, in a round every
 *    KVI_EXCHANGE_PERIOD_NS. A repair that the host application has requested (kv_repair()) goes
 *    first, and includes all nodes. Two nodes share the partitions for which reads ask both. One
 *    such exchange runs at a time. Beside it run those of sources, which select partitions: those
 *    that move to this node (rebalance/incoming.h), and data that belongs to other nodes now
 *    (rebalance/orphans.h).
 * 3. An unknown sum never counts as equal: a partition whose Merkle tree is not built is not
 *    compared. A repair waits for the tree. A keyspace without slots (trees.h) is compared key by
 *    key unless both nodes know the same sum of it.
 * 4. The regular exchanges skip single keys written within the last KVI_EXCHANGE_RECENT_MS, because
 *    the write may still be in flight to a replica.
 * 5. Both nodes merge new versions (replica/update.h, replica/intake.h), so neither order nor
 *    repetition loses anything. What an aborted exchange has repaired stays repaired, and the next
 *    one finds it equal. An exchange ends only when all that it has received is durable.
 * 6. No range waits for the answer about another one: an exchange has many requests in flight, and
 *    repeats only those that were lost. They are background work (port/background.h).
 * 7. Memory is bounded: pending ranges by KVI_EXCHANGE_RANGES_MAX, pages and objects by bytes_max.
 * 8. Hints go first. A round skips, or aborts, the exchanges of a node that is receiving a backlog
 *    of hints (peers/features.h, 5). After about an hour of that, one round skips none.
 *
 * rounds.c starts exchanges, and runs them from its timer. exchange.c compares ranges, and alone
 * decides what comes next. The files below it do one kind of step each: exchange_keys.c compares
 * the keys of ranges, exchange_fetch.c fetches pages, key_repair.c repairs single keys, and
 * exchange_request.c sends their requests. A step that has ended calls kvi_exchange_wake(); only
 * the timer starts steps and ends exchanges. repair.c handles requested repairs. Used by
 * replication alone; the node's owner thread.
 */
#ifndef KVI_ANTIENTROPY_EXCHANGE_H
#define KVI_ANTIENTROPY_EXCHANGE_H

#include "cluster/antientropy/trees.h"
#include "cluster/port/resend.h"
#include "cluster/port/timer.h"
#include "cluster/replica/digests.h"
#include "cluster/replica/replica.h"
#include "system/base/error.h"

#define KVI_EXCHANGE_PERIOD_NS (10 * KVI_SECOND_NS)
#define KVI_EXCHANGE_RECENT_MS (int64_t) KV_TIMEOUT_DEFAULT_MS
#define KVI_EXCHANGE_SENDS     6u                /* how often a request is sent to a silent peer */
#define KVI_EXCHANGE_RESEND_NS (200 * KVI_MS_NS) /* first pause before a resend; it doubles */

#define KVI_EXCHANGE_SOURCE_PEERS 16u /* exchanges that one source has at a time */
#define KVI_EXCHANGE_SPLIT_BITS   4u  /* each range is split into 2^4 parts */
#define KVI_EXCHANGE_RANGES_MAX   16384u

/* A range is fetched in pages if the peer has at least this many keys of it, and this many times as
 * many as this node. */
#define KVI_EXCHANGE_BULK_KEYS   16u
#define KVI_EXCHANGE_BULK_FACTOR 4u

/** The purpose of an exchange. */
enum kvi_exchange_purpose {
    KVI_EXCHANGE_REGULAR,  /* all that is shared, except recently written keys */
    KVI_EXCHANGE_REPAIR,   /* for a requested repair: all that is shared */
    KVI_EXCHANGE_INCOMING, /* fetches incoming partitions, and changes nothing on the peer */
    KVI_EXCHANGE_ORPHANS   /* sends orphaned data, and changes nothing on this node */
};

/** The results of comparing with one node or several. */
typedef struct kvi_exchange_counts {
    uint64_t compared;  /* keys whose digests were compared */
    uint64_t different; /* keys whose digests differed */
    uint64_t received;  /* objects that were updated on this node */
    uint64_t sent;      /* objects that were updated on another node */
    uint64_t failed;    /* keys that could not be repaired, ranges that could not be read */
    uint64_t young;     /* keys skipped because they were written recently */
    uint64_t unknown;   /* partitions for which one of the nodes has no tree yet */
    uint64_t bytes;     /* size of the objects received */
} kvi_exchange_counts;

/** A repair that the host application has requested: compares this node's objects with those of all
 *  nodes that share them. Belongs to the caller, and must stay valid until `done`. */
typedef struct kvi_repair {
    uint64_t timeout_ns;
    uint64_t only; /* the one node to compare with; 0: all */
    bool copies;   /* registers are copied from the other nodes, and not decided again */
    void (*done)(struct kvi_repair *repair);
    /* out */
    int err; /* KV_OK: all were equal, or were repaired. KV_EUNAVAILABLE, KV_ECANCELED */
    char detail[KVI_ERROR_DETAIL_MAX + 1];
    /** Number of nodes that share data with this one, and how many of them were compared. */
    uint32_t nodes, nodes_done;
    kvi_exchange_counts counts;
    uint64_t root; /* hash of all trees; 0: some are not built */
    /* private */
    kvi_list link;
    uint64_t deadline_ns, skip_after_ns, retry_ns, after;
    uint32_t nodes_skipped;
    bool again; /* an earlier node may lack what a later one had: compares with all again */
} kvi_repair;

/** What the peer is expected to have in one partition; zeros: unknown. */
typedef struct kvi_exchange_density {
    uint32_t keys, bytes;
} kvi_exchange_density;

/** A range of tokens to compare, as defined in tree.h. */
typedef struct kvi_exchange_range {
    uint32_t space;
    uint8_t level;
    bool itself; /* the range's own sum is requested next, not those of its parts */
    bool keys;   /* the range is compared key by key */
    /* The range stands for the included partitions from `index` to `last`, each compared by
     * itself. */
    bool listed;
    uint64_t index;
    uint32_t last;
    kvi_exchange_density density;
} kvi_exchange_range;

/** Why something has failed. */
typedef struct kvi_exchange_problem {
    int err;      /* KV_OK: nothing has failed */
    bool by_peer; /* the peer has answered with err, or is silent (KV_EUNAVAILABLE) */
} kvi_exchange_problem;

typedef struct kvi_exchange kvi_exchange;

/** A module that starts exchanges for selected partitions. They are aborted when the ring changes,
 *  and only `ended` is called then. */
typedef struct kvi_exchange_source {
    enum kvi_exchange_purpose purpose; /* KVI_EXCHANGE_INCOMING or KVI_EXCHANGE_ORPHANS */
    /** Pushes the ranges to compare, the last one first (kvi_exchange_push()). Each is one
     *  partition, or a whole keyspace with `keys`. Called once the peer has answered, which shows
     *  that it knows this ring. */
    int (*push)(kvi_exchange *s);
    /** Returns true if the exchange is about this partition. */
    bool (*includes)(const kvi_exchange *s, uint32_t space, uint32_t partition);
    /** Takes note that some keys with tokens from first to last may still differ. */
    void (*incomplete)(const kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last);
    /** Called when s ends. Unless it was aborted, s has compared all included ranges that are not
     *  incomplete. */
    void (*ended)(const kvi_exchange *s);
} kvi_exchange_source;

/** The pages of all exchanges. */
typedef struct kvi_exchange_stream {
    kvi_list asked; /* pieces whose request is in flight */
    uint32_t asked_count;
    uint64_t asked_bytes; /* expected size of the pages that are requested */
    uint64_t held_bytes;  /* size of the pages that are being stored */
    uint64_t push_ns;     /* when the intake is told to store its pages; UINT64_MAX: it was */
    /* The recent pages of keyspace `space` had seen_bytes bytes in a range of seen_width tokens. */
    uint32_t space;
    uint64_t seen_bytes, seen_width;
} kvi_exchange_stream;

/** All exchanges of a node. */
typedef struct kvi_exchanges {
    kvi_replica *replica;
    kvi_trees *trees;
    uint64_t bytes_max; /* limit for the pages being requested or stored; single objects get half */
    uint32_t steps_max; /* most pages in flight */
    uint64_t resume_ns; /* when a step that was refused may begin; UINT64_MAX: none was */
    kvi_exchange_stream stream;
    kvi_list running;   /* the running exchanges (kvi_exchange) */
    kvi_exchange *own;  /* the exchange of a round or a repair; NULL: none */
    kvi_repair *repair; /* the repair that `own` is for; NULL: none, or it has ended */
    bool woken;         /* a step has ended since the last tick */
    uint64_t key_repair_bytes;
    kvi_list refreshing; /* the key repairs of registers, the oldest first */

    uint64_t period_ns;
    uint64_t round_ns;        /* when the next round begins or continues */
    uint64_t rounds;          /* number of completed rounds */
    uint64_t round_last_node; /* the last node of the current round so far */
    uint64_t complete_rounds; /* `rounds` after the last round that skipped no node (8) */
    bool skips;               /* the current round has skipped a node */
    unsigned postponed;       /* periods for which the current round has waited */
    kvi_list repairs;         /* kvi_repair, in order of arrival */
} kvi_exchanges;

struct kvi_exchange {
    kvi_list link;
    kvi_exchanges *all;
    kvi_replica *replica;
    kvi_trees *trees;
    uint64_t peer;
    enum kvi_exchange_purpose purpose;
    const kvi_exchange_source *source; /* NULL: it has none, or was canceled */
    void *user;                        /* the argument of the source's functions */
    bool without_trees; /* set by the source: compares key by key where a tree is unknown */
    bool copying;   /* a further exchange follows with each replica, so this one copies registers */
    uint64_t epoch; /* epoch of the ring when the exchange began */
    unsigned bits;  /* log2 of that ring's number of partitions */

    kvi_exchange_problem aborted; /* if set, the exchange ends as soon as nothing is in progress */
    kvi_exchange_problem first;   /* why the first incomplete range is incomplete */
    kvi_exchange_counts counts;
    bool again;    /* it has fetched ranges of which the peer may lack keys, so it compares again */
    bool repeated; /* it compares for the second time */

    /* exchange.c */
    kvi_exchange_range *ranges; /* pending ranges, a stack */
    uint32_t range_count, range_cap;
    uint32_t sum_requests, sums_asked; /* requests and sums in flight */

    /* exchange_request.c */
    kvi_map requests;       /* id -> kvi_exchange_request */
    uint64_t resend_ns;     /* no request is overdue before then */
    uint64_t answers;       /* number of answers so far */
    uint64_t long_sent_ns;  /* when the request with the last long answer was sent */
    uint64_t long_until_ns; /* until when further long answers are expected */
    bool silent;            /* a request was sent three times since the last answer */

    /* exchange_keys.c */
    kvi_list key_ranges;
    uint32_t key_range_count, own_reads;
    uint64_t key_range_bytes; /* size of the objects that a recent page of digests stood for */

    /* exchange_fetch.c */
    kvi_list waiting; /* pieces that are not requested yet, in the order of their keys */
    uint32_t waiting_count, piece_count;
    uint64_t asked_bytes;
    uint64_t held_bytes;   /* size of its pages that are being stored */
    uint32_t stored_space; /* the greatest position up to which a page was stored */
    uint64_t stored_token;

    /* key_repair.c */
    uint32_t repair_count;
    uint64_t repair_bytes;
};

/** Initializes `all`. period_ns is kvi_replication_config.sync_period_ns. budget may be NULL. */
void kvi_exchanges_init(kvi_exchanges *all, kvi_replica *r, kvi_trees *trees, uint64_t period_ns,
                        const kvi_budget *budget);
/** Frees the memory of `all`. No effect may be pending, but answers of other nodes may be
 *  outstanding. */
void kvi_exchanges_deinit(kvi_exchanges *all);
/** Returns true while an exchange that this node has begun with the peer is running. */
bool kvi_exchanges_has(const kvi_exchanges *all, uint64_t peer);

/** Starts an exchange for a source. Returns NULL if there is no memory. */
kvi_exchange *kvi_exchanges_begin(kvi_exchanges *all, uint64_t peer,
                                  const kvi_exchange_source *source, void *user);
/** Aborts the exchanges of a source, which hears no more of them. */
void kvi_exchanges_cancel(kvi_exchanges *all, const kvi_exchange_source *source);

/** Starts and runs the exchanges of a kvi_exchanges, and ends those with a peer that has become
 *  unreachable. */
extern const kvi_timer kvi_exchanges_timer;

/** Handles a TREE_ANSWER, DIGESTS_ANSWER, READ_ANSWER, SCAN_ANSWER or APPLY_ACK. */
void kvi_exchange_receive(kvi_exchanges *all, uint64_t from, const kvi_wire_message *m);

/** Computes the first and the last token of a range. */
static inline void kvi_exchange_tokens(const kvi_exchange_range *range, uint64_t *from,
                                       uint64_t *to)
{
    *from = range->level > 0 ? range->index << (64 - range->level) : 0;
    *to = *from | (range->level > 0 ? UINT64_MAX >> range->level : UINT64_MAX);
}

/* exchange_answer.c: requests of other nodes. m is borrowed */
void kvi_answer_tree(kvi_replica *r, kvi_trees *trees, uint64_t from, const kvi_wire_tree *m);
void kvi_answer_digests(kvi_replica *r, uint64_t from, const kvi_wire_digests *m);

/* --- between the files of the exchange -------------------------------------------------------- */

/* exchange_state.c */

/** Has the timer continue the exchanges. */
void kvi_exchange_wake(kvi_exchange *s);
/** Aborts the exchange, unless it is aborted already. */
void kvi_exchange_abort(kvi_exchange *s, kvi_exchange_problem why);
/** Returns true if the exchange is not aborted. Aborts it if its ranges are of an earlier ring. */
bool kvi_exchange_is_live(kvi_exchange *s);
/** Takes note that keys with tokens from first to last may still differ. The caller counts them. */
void kvi_exchange_note_incomplete(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                                  kvi_exchange_problem why);
/** Works like kvi_exchange_note_incomplete() for one key or range that has failed, and counts
 *  it. */
void kvi_exchange_fail(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                       kvi_exchange_problem why);
/** Returns true if the exchange, which is live, is about this partition. */
bool kvi_exchange_includes(const kvi_exchange *s, uint32_t space, uint32_t partition);
/** Returns true if the exchange may fetch objects of this keyspace in pages. */
bool kvi_exchange_may_fetch(const kvi_exchange *s, uint32_t space);
/** Returns true if the exchange leaves the keys alone that only this node has. */
bool kvi_exchange_only_takes(const kvi_exchange *s, uint32_t space);
/** Adds a pending range. KV_EBUSY: there are too many. KV_ENOMEM. */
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
    /** Sends the request, or a copy of it. After an error it fails with that. */
    int (*send)(kvi_exchange_request *q);
    /** Either `answered` or `failed` ends the request. `failed` is also called if the exchange is
     *  aborted. */
    void (*answered)(kvi_exchange_request *q, const kvi_wire_message *m);
    void (*failed)(kvi_exchange_request *q, kvi_exchange_problem why);
} kvi_exchange_request_ops;

/** A request to the peer. It is a part of the step that waits for the answer. */
struct kvi_exchange_request {
    kvi_exchange *exchange;
    const kvi_exchange_request_ops *ops;
    uint64_t id;
    bool repeated; /* a copy was sent, or is being sent */
    /* private */
    bool doubted; /* its last copy has become overdue while background work yielded */
    kvi_retry resend;
    /** When the request was first sent; the exchange's `answers` at its last copy. */
    uint64_t sent_ns, answers;
};

/** Sends a request. After an error, KV_ENOMEM or that of `send`, nothing else is called. */
int kvi_exchange_request_begin(kvi_exchange *s, kvi_exchange_request *q,
                               const kvi_exchange_request_ops *ops) KVI_NODISCARD;
/** Returns true if m has answered a request of this exchange. */
bool kvi_exchange_request_answer(kvi_exchange *s, const kvi_wire_message *m);
/** Repeats the overdue requests. If the exchange is aborted, fails all. */
void kvi_exchange_request_tick(kvi_exchange *s);
/** Returns the bytes that the steps of one kind may have in flight (port/background.h). */
uint64_t kvi_exchange_allowed(const kvi_exchange *s);
/** Returns true if a step that is expected to move these bytes may begin now, and pays for them. */
bool kvi_exchange_admit(kvi_exchanges *all, uint64_t bytes);

/* exchange.c */

/** Requests the sum of everything. KV_ENOMEM. */
int kvi_exchange_start(kvi_exchange *s) KVI_NODISCARD;
/** Starts the steps that can start, or drops those of an aborted exchange. Returns true if the
 *  exchange is over. */
bool kvi_exchange_advance(kvi_exchange *s);

/* exchange_keys.c */

/** Returns how many keys a page of digests from or to this peer may have now. */
uint32_t kvi_exchange_page_keys(const kvi_cluster *c, uint64_t peer);
/** Returns true if the keys of one more range may be compared now. */
bool kvi_exchange_keys_admit(kvi_exchange *s);
int kvi_exchange_keys_begin(kvi_exchange *s, const kvi_exchange_range *range) KVI_NODISCARD;
/** Continues the comparisons, or drops those of an aborted exchange. */
void kvi_exchange_keys_advance(kvi_exchange *s);

/* exchange_fetch.c */

void kvi_exchange_fetch_init(kvi_exchanges *all);
/** Adds the tokens from first to last, which are of one partition, to the stream. KV_ENOMEM. */
int kvi_exchange_fetch(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                       kvi_exchange_density density) KVI_NODISCARD;
/** Requests the next pages of all exchanges. */
void kvi_exchange_fetch_advance(kvi_exchanges *all);
/** Frees the pieces that are not requested. */
void kvi_exchange_fetch_drop(kvi_exchange *s);

/* key_repair.c */

/** Returns true if the repair of a key with an object of this size may start now. */
bool kvi_key_repair_admit(kvi_exchange *s, uint32_t space, uint64_t bytes);
/** Starts to repair a key. there: the peer's object has to be read first. KV_ENOMEM. */
int kvi_key_repair_begin(kvi_exchange *s, uint32_t space, uint64_t token, kvi_slice key,
                         uint64_t bytes, bool there) KVI_NODISCARD;

/* repair.c */

/** Starts a repair. On success `done` is called later; on failure never: KV_EUNAVAILABLE,
 *  KV_ECANCELED. */
int kvi_repair_begin(kvi_exchanges *s, kvi_repair *repair) KVI_NODISCARD;
/** Ends all repairs with KV_ECANCELED. */
void kvi_repair_cancel(kvi_exchanges *s);

/** Returns the node with which the first repair has to be compared now; 0: none. */
uint64_t kvi_repair_next(kvi_exchanges *s);
/** Handles the end of the exchange with peer. */
void kvi_repair_exchange_ended(kvi_exchanges *s, uint64_t peer, int err,
                               const kvi_exchange_counts *counts);
void kvi_repair_tick(kvi_exchanges *s);
uint64_t kvi_repair_deadline(const kvi_exchanges *s);

#endif
