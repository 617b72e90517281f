/*
 * Anti-entropy: replicas that share partitions compare their objects and repair the differences.
 *
 * An exchange is one comparison of this node with one other, the peer:
 *
 *   the sum of everything shared -> the sums of smaller and smaller ranges, where they differ ->
 *   the digests of the keys of a bucket -> the keys that differ, each merged on both nodes
 *
 * If this node has nothing of a range, it fetches the peer's objects in pages instead
 * (exchange_fetch.c).
 *
 * 1. One exchange runs at a time. The peer only answers and keeps no state for it
 *    (exchange_answer.c). If nothing differs, an exchange is one request and one answer.
 * 2. Of two partners (partners.h), the one with the lower id starts the exchange, in a round every
 *    KVI_EXCHANGE_PERIOD_NS. A repair that the host application has requested (kv_repair()) goes
 *    first, and includes all nodes. Two nodes share the partitions for which reads ask both. While
 *    the ring changes there are also exchanges of selected partitions: of those that move to this
 *    node (rebalance/incoming.h), and of data that belongs to other nodes now
 *    (rebalance/orphans.h).
 * 3. An unknown sum never counts as equal: a partition whose Merkle tree is not built is not
 *    compared. A repair waits for the tree. A keyspace without slots (trees.h) is compared key by
 *    key unless both nodes know the same sum of it.
 * 4. The regular exchanges skip keys written within the last KVI_EXCHANGE_RECENT_MS, because the
 *    write may still be in flight to a replica.
 * 5. Both nodes merge new versions through updates (replica/update.h), so neither order nor
 *    repetition loses anything. What an aborted exchange has repaired stays repaired, and the next
 *    one finds it equal.
 * 6. Memory is bounded: pending ranges (KVI_EXCHANGE_RANGES_MAX), one page of keys from each node,
 *    key repairs in progress.
 *
 * exchange.c compares ranges, and alone decides what comes next and when an exchange ends. The
 * files below it do one step each, and return or report its result: exchange_keys.c compares the
 * keys of one range, exchange_fetch.c fetches pages, key_repair.c repairs one key, and
 * exchange_request.c sends the request in flight. repair.c handles requested repairs. Used by
 * replication alone; the node's owner thread.
 */
#ifndef KVI_ANTIENTROPY_EXCHANGE_H
#define KVI_ANTIENTROPY_EXCHANGE_H

#include "antientropy/trees.h"
#include "base/error.h"
#include "port/resend.h"
#include "port/timer.h"
#include "replica/digests.h"
#include "replica/replica.h"

#define KVI_EXCHANGE_PERIOD_NS (10 * KVI_SECOND_NS)
#define KVI_EXCHANGE_RECENT_MS (int64_t) KV_TIMEOUT_DEFAULT_MS
#define KVI_EXCHANGE_SENDS     6u                /* how often a request is sent */
#define KVI_EXCHANGE_RESEND_NS (200 * KVI_MS_NS) /* pause after it was sent first, then doubled */
#define KVI_EXCHANGE_BACKOFF \
    ((kvi_backoff){.first_ns = KVI_EXCHANGE_RESEND_NS, .max_ns = 8 * KVI_EXCHANGE_RESEND_NS})

#define KVI_EXCHANGE_REQUEST_RANGES 16u /* ranges of one request */
#define KVI_EXCHANGE_SPLIT_BITS     4u  /* each range is split into 2^4 parts */
#define KVI_EXCHANGE_RANGES_MAX     16384u

/* Key repairs in progress: their number, and the total size of their objects. A single object may
 * exceed it. */
#define KVI_KEY_REPAIRS_MAX       64u
#define KVI_KEY_REPAIRS_BYTES_MAX (UINT64_C(4) << 20)

/* Fetching a range: keys and bytes of a page, objects written at once, and the longest pause after
 * a page. */
#define KVI_EXCHANGE_FETCH_KEYS         1024u
#define KVI_EXCHANGE_FETCH_BYTES        (UINT32_C(256) << 10)
#define KVI_EXCHANGE_FETCH_UPDATES      256u
#define KVI_EXCHANGE_FETCH_PAUSE_MAX_NS (100 * KVI_MS_NS)

/** The purpose of an exchange. */
enum kvi_exchange_purpose {
    KVI_EXCHANGE_REGULAR,  /* regular: all that is shared, without recently written keys */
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
    uint64_t bytes;     /* of the objects received */
} kvi_exchange_counts;

/** A repair that the host application has requested: compares this node's objects with those of all
 *  nodes that share them. Belongs to the caller, and must stay valid until `done`. */
typedef struct kvi_repair {
    uint64_t timeout_ns;
    uint64_t only; /* the one node to compare with; 0: all */
    void (*done)(struct kvi_repair *repair);
    /* out */
    int err; /* KV_OK: all were equal, or were repaired. KV_EUNAVAILABLE, KV_ECANCELED */
    char detail[KVI_ERROR_DETAIL_MAX + 1];
    uint32_t nodes, nodes_done; /* nodes that share anything with this one; those compared with */
    kvi_exchange_counts counts;
    uint64_t root; /* hash of all trees; 0: some are not built */
    /* private */
    kvi_list link;
    uint64_t deadline_ns, skip_after_ns, retry_ns, after;
    uint32_t nodes_skipped;
    bool again; /* an earlier node may lack what a later one had: compares with all again */
} kvi_repair;

/** A range of tokens to compare, as defined in tree.h. */
typedef struct kvi_exchange_range {
    uint32_t space;
    uint8_t level;
    bool itself; /* its own sum is requested next, not those of its parts */
    bool keys;   /* to be compared key by key */
    bool fetch;  /* this node has nothing of it, so its pages are fetched */
    uint64_t index;
} kvi_exchange_range;

/** The range that is compared key by key. */
typedef struct kvi_exchange_keys {
    bool active;
    bool reading; /* this node's page is being read */
    bool ready;   /* both pages have arrived */
    uint32_t space;
    uint64_t token_from, token_to;
    kvi_buf after; /* key of token_from after which the page begins */
    kvi_digests own;
    kvi_buf theirs;        /* the peer's digests */
    uint32_t theirs_count; /* their number */
    bool theirs_more;
    int theirs_err;
    struct kvi_exchange_side {
        kvi_wire_items_iter it;
        bool more, any; /* any: `next` is valid */
        kvi_wire_digest next;
        uint64_t token;
    } sides[2]; /* this node's, the peer's */
} kvi_exchange_keys;

/** The range that is fetched in pages. */
typedef struct kvi_exchange_fetch {
    bool active;
    uint32_t space;
    uint64_t token_from, token_to;
    kvi_buf after; /* key of token_from after which the page begins */
    kvi_buf page;
    uint64_t generation;    /* of the page (replica/generations.h) */
    kvi_wire_items_iter it; /* over the entries of the page that are still to be written */
    uint32_t in_flight;     /* updates in progress */
    bool more, syncing;
    kvi_store_sync sync;
    uint64_t asked_ns, resume_ns; /* when the last page was requested, and when the next will be */
    uint64_t rest_ns;             /* no page of any range is requested before this time */
} kvi_exchange_fetch;

/** A module that asks for exchanges besides the regular ones: for incoming partitions
 *  (KVI_EXCHANGE_INCOMING) or orphaned data (KVI_EXCHANGE_ORPHANS). If `next` is NULL, there is no
 *  such module. */
typedef struct kvi_exchange_source {
    void *user;
    /** Returns the node to compare with now; 0: none. */
    uint64_t (*next)(void *user);
    /** Writes the ranges to compare with this node, and returns their number. */
    uint32_t (*ranges)(void *user, uint64_t peer,
                       kvi_exchange_range out[KVI_EXCHANGE_REQUEST_RANGES]);
    void (*ended)(void *user, uint64_t peer, int err, const kvi_exchange_counts *counts);
    /** For incoming partitions alone: when `next` may have something, and whether to compare key by
     *  key because a node has had no tree for a while. */
    uint64_t (*deadline)(void *user);
    bool (*by_keys)(void *user);
} kvi_exchange_source;

typedef struct kvi_exchange {
    kvi_replica *replica;
    kvi_trees *trees;
    kvi_exchange_source incoming, outgoing;
    /** Takes the end of a step that has waited for the store or for a key's answer. An error aborts
     *  the exchange. The exchange may have ended when the call returns. */
    void (*step_done)(struct kvi_exchange *s, int err);
    uint64_t period_ns;
    uint64_t round_ns;        /* when the next round begins or continues */
    uint64_t rounds;          /* that are over */
    uint64_t round_last_node; /* the last node of the current round so far */
    kvi_list repairs;         /* kvi_repair, in order of arrival */

    uint64_t peer; /* of the exchange; 0: none is in progress */
    enum kvi_exchange_purpose purpose;
    kvi_repair *repair; /* the repair that the exchange is for; NULL: none, or it has ended */
    int err;            /* why the exchange is aborted; it ends when nothing is in progress */
    kvi_exchange_counts counts;
    kvi_exchange_range *ranges; /* pending ranges, a stack */
    uint32_t range_count, range_cap;

    /* The request in flight. */
    uint64_t id; /* 0: none */
    kvi_retry resend;
    kvi_exchange_range asked[KVI_EXCHANGE_REQUEST_RANGES];
    uint8_t asked_levels[KVI_EXCHANGE_REQUEST_RANGES]; /* level of the parts of each */
    uint32_t asked_count;

    kvi_exchange_keys keys;
    kvi_exchange_fetch fetch;
    kvi_list key_repairs;
    uint32_t repair_count;
    uint64_t repair_bytes;
} kvi_exchange;

/** period_ns: see kvi_replication_config. */
void kvi_exchange_init(kvi_exchange *s, kvi_replica *r, kvi_trees *trees, uint64_t period_ns);
/** Nothing may be in progress. Only answers of other nodes may be outstanding. */
void kvi_exchange_deinit(kvi_exchange *s);

/** Computes the first and the last token of a range. */
static inline void kvi_exchange_tokens(const kvi_exchange_range *range, uint64_t *from,
                                       uint64_t *to)
{
    *from = range->level > 0 ? range->index << (64 - range->level) : 0;
    *to = *from | (range->level > 0 ? UINT64_MAX >> range->level : UINT64_MAX);
}

/** Starts the exchanges of a kvi_exchange, repeats their requests, and ends the exchange with a
 *  peer that has become unreachable. */
extern const kvi_timer kvi_exchange_timer;

/** Handles a TREE_ANSWER, DIGESTS_ANSWER, READ_ANSWER, SCAN_ANSWER or APPLY_ACK. */
void kvi_exchange_receive(kvi_exchange *s, uint64_t from, const kvi_wire_message *m);

/* exchange_answer.c: requests of other nodes. m is borrowed */
void kvi_answer_tree(kvi_replica *r, kvi_trees *trees, uint64_t from, const kvi_wire_tree *m);
void kvi_answer_digests(kvi_replica *r, uint64_t from, const kvi_wire_digests *m);

/* --- between the files of the exchange -------------------------------------------------------- */

/* exchange_request.c */

/** Sends a new request, and sets id and resend. */
void kvi_exchange_send_request(kvi_exchange *s);
void kvi_exchange_repeat_request(kvi_exchange *s);

/* exchange_keys.c and exchange_fetch.c. Each clears its `active` when the range is complete. An
 * error means that the exchange has to be aborted. */

int kvi_exchange_keys_begin(kvi_exchange *s, const kvi_exchange_range *range) KVI_NODISCARD;
int kvi_exchange_keys_answered(kvi_exchange *s, const kvi_wire_digests_answer *m) KVI_NODISCARD;
/** Starts more key repairs, or requests the next pages. Both pages have arrived. */
int kvi_exchange_keys_pump(kvi_exchange *s) KVI_NODISCARD;

void kvi_exchange_fetch_begin(kvi_exchange *s, const kvi_exchange_range *range);
int kvi_exchange_fetch_answered(kvi_exchange *s, const kvi_wire_scan_answer *m) KVI_NODISCARD;
void kvi_exchange_fetch_tick(kvi_exchange *s);

/* key_repair.c */

/** Merges the peer's object into this node's. If one of them was written recently, and the exchange
 *  skips such keys, sets *young and changes nothing. Called by `decide`. */
int kvi_key_repair_merge(const kvi_exchange *s, kvi_update_item *item, const kvi_object *theirs,
                         bool *young) KVI_NODISCARD;
/** Returns true if a store that fails a write with err would fail all other writes, too. */
bool kvi_key_repair_store_refuses(int err);

/** Starts to repair a key. there: the peer's object has to be read first. KV_ENOMEM. */
int kvi_key_repair_begin(kvi_exchange *s, uint32_t space, uint64_t token, kvi_slice key,
                         uint64_t bytes, bool there) KVI_NODISCARD;
void kvi_key_repair_answered(kvi_exchange *s, const kvi_wire_read_answer *m);
void kvi_key_repair_acked(kvi_exchange *s, const kvi_wire_apply_ack *m);
void kvi_key_repair_tick(kvi_exchange *s);
uint64_t kvi_key_repair_deadline(const kvi_exchange *s);
/** Frees the repairs that wait for an answer. */
void kvi_key_repair_drop_waiting(kvi_exchange *s);

/* repair.c */

/** Starts a repair. On success `done` is called later; on failure never: KV_EUNAVAILABLE,
 *  KV_ECANCELED. */
int kvi_repair_begin(kvi_exchange *s, kvi_repair *repair) KVI_NODISCARD;
/** Ends all repairs with KV_ECANCELED. */
void kvi_repair_cancel(kvi_exchange *s);

/** Returns the node with which the first repair has to be compared now; 0: none. */
uint64_t kvi_repair_next(kvi_exchange *s);
/** Handles the end of the exchange with peer. */
void kvi_repair_exchange_ended(kvi_exchange *s, uint64_t peer, int err);
void kvi_repair_tick(kvi_exchange *s);
uint64_t kvi_repair_deadline(const kvi_exchange *s);

#endif
