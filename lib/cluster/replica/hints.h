/*
 * Counts the hints that this node keeps for each other node, and the size of the objects that the
 * hints refer to. The hints themselves are in the store (key.h).
 *
 * 1. A hint is counted before it is written (kvi_hints_admit()), and stays counted until it has
 *    been deleted (kvi_hints_subtract()). So the counts are never below what is stored: no limit is
 *    exceeded, and a node with a count of 0 has no hints.
 * 2. After a start the counts are unknown until a scan of all hints has completed. Until then no
 *    hint is written or deleted: an update that needs to write or delete one is parked
 *    (kvi_hints_park()), and continues or fails when the scan ends.
 * 3. The entry with a node's counts (kvi_hint_owner) is never removed. Only members of the ring get
 *    hints, so there are few entries.
 *
 * Used only by replication, on the node's owner thread.
 */
#ifndef KVI_REPLICA_HINTS_H
#define KVI_REPLICA_HINTS_H

#include "cluster/port/pager.h"
#include "cluster/port/timer.h"
#include "cluster/replica/stored/key.h"
#include "cluster/replica/update.h"
#include "system/base/map.h"
#include "system/base/retry.h"

#define KVI_HINTS_COUNT_MAX  (1u << 20)          /* hints kept here, for all nodes together */
#define KVI_HINTS_BYTES_MAX  (UINT64_C(1) << 30) /* size of the objects that hints refer to */
#define KVI_HINTS_AGE_MAX_MS (7 * KVI_DAY_MS)    /* older hints are dropped */

typedef struct kvi_hint_owner {
    uint64_t node; /* the hints' *owner*: the node that they are to be delivered to */
    uint64_t count, bytes;
    int64_t oldest_ms; /* no hint is older than this; wall clock */
    uint64_t moved_ns; /* when `count` last fell, or rose from 0 */

    /* This node's word to `node` that it keeps no hints (answers/hint_poll.c). */
    struct {
        bool given;        /* in this session; otherwise an earlier session may have given it */
        uint64_t until_ns; /* `node` may rely on it until then */
        kvi_list held;     /* the acknowledgements that wait for its revocation (kvi_held_ack) */
        uint64_t id, give_up_ns;
        kvi_retry resend;
    } promise;

    /* The following fields are private to lib/cluster/handoff. They belong to the scan that
     * delivers the hints to `node`. */
    struct kvi_handoff *handoff;
    kvi_pager pager;
    bool scanning; /* a page is being read */
    bool walking;  /* the scan of the hints has read its first page, but not its last */
    bool judged; /* the next scan needs no backoff, because the backoff was just applied or reset */
    bool was_reachable;    /* the hints' target node was reachable at the last tick */
    uint32_t active;       /* deliveries and deletions in flight */
    uint64_t active_bytes; /* size of the objects of the deliveries in flight */
    uint32_t active_max;   /* limit of `active`; 0: not set yet */
    uint64_t bytes_max;    /* limit of active_bytes; recomputed before each page of hints */
    uint64_t resume_ns;    /* when the next page of hints may be read (port/background.h) */
    uint32_t scan_settled; /* hints that the current scan has delivered or deleted */
    uint64_t delivered;    /* hints delivered since the last log line about them */
    int64_t scan_began_ms, scan_oldest_ms;
    kvi_retry retry;
} kvi_hint_owner;

typedef struct kvi_hints {
    const kvi_mem *mem;
    kvi_effects *effects;
    kvi_cluster *cluster;
    uint64_t count_max, bytes_max;
    int64_t age_max_ms;
    struct kvi_handoff *handoff; /* this pointer is copied to each kvi_hint_owner; may be NULL */
    struct kvi_replication_stats *stats;

    kvi_map owners; /* node -> kvi_hint_owner */
    uint64_t count, bytes;

    /* Not 0 while this node may have lost hints or acknowledged writes: the earliest time at which
     * anti-entropy has replaced them (answers/hint_poll.h, 4). */
    uint64_t lost_until_ns;
    uint64_t inherited_until_ns; /* members may rely on an earlier session's promises until then */
    uint32_t revocations;        /* the owners with held acknowledgements */

    /* The state of the scan that counts the hints after a start. */
    bool counted, counting;
    bool recount;      /* the hints are to be counted again (kvi_hints_recount()) */
    uint64_t retry_ns; /* when to repeat a failed scan that counts the hints */
    /* Updates that wait until the hints are counted, linked by kvi_update.parked. */
    kvi_list parked;
    kvi_pager pager;
    void (*on_counted)(struct kvi_handoff *h);
} kvi_hints;

/** Initializes `owners` and the fields after it, except on_counted. The caller sets the others.
 *  Allocates nothing. */
void kvi_hints_init(kvi_hints *h);
void kvi_hints_deinit(kvi_hints *h);

void kvi_hints_count(kvi_hints *h);
/** Counts the hints again as soon as no update is in progress, because the disk may have lost some
 *  hints. The nodes that the lost hints were for get the missing objects through anti-entropy. */
void kvi_hints_recount(kvi_hints *h);
/** The timer that retries a failed count of the stored hints, or starts a recount. Its argument is
 *  the kvi_replica. */
extern const kvi_timer kvi_hints_timer;

/** Makes u wait until the stored hints are counted. KVI_PENDING: kvi_update_unpark() will continue
 *  u. KV_EBUSY: u cannot wait, because no counting scan is running. */
int kvi_hints_park(kvi_hints *h, kvi_update *u) KVI_NODISCARD;

/** Returns true if `count` further hints, with a total size of `bytes`, fit within all limits. */
bool kvi_hints_fit(const kvi_hints *h, int64_t count, int64_t bytes);

/** Adds hints and bytes to the counts of owner; negative numbers subtract. KV_ENOSPC: a limit would
 *  be exceeded. KV_ENOMEM. */
int kvi_hints_admit(kvi_hints *h, uint64_t owner, int64_t count, int64_t bytes) KVI_NODISCARD;

/** Lowers the hint count and byte count of the node `owner`, for hints that were deleted or were
 *  not written after all. Negative numbers raise the counts. Cannot fail, because `owner` already
 *  has an entry. */
void kvi_hints_subtract(kvi_hints *h, uint64_t owner, int64_t count, int64_t bytes);

/** Counts a hint that the scan has found in the store. KV_ENOMEM. */
int kvi_hints_add_stored(kvi_hints *h, uint64_t owner, int64_t made_ms, uint64_t bytes)
    KVI_NODISCARD;

/** Like kvi_hints_owner(), but adds the entry if there is none. KV_ENOMEM. */
int kvi_hints_add_owner(kvi_hints *h, uint64_t node, kvi_hint_owner **out) KVI_NODISCARD;
/** Returns the counts of the hints for a node, or NULL if no hint was ever kept for it. */
kvi_hint_owner *kvi_hints_owner(const kvi_hints *h, uint64_t node);
/** Returns the number of hints kept for `node`, or for all nodes if `node` is 0. */
uint64_t kvi_hints_kept_for(const kvi_hints *h, uint64_t node);

/* --- update.c, hint_records.c ---------------------------------------------------------------- */

struct kvi_updates {
    const kvi_mem *mem;
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_hints *hints;                   /* NULL: hints are not counted */
    const kvi_generations *generations; /* NULL: generations are not checked */
    kvi_update_listener listeners[KVI_UPDATE_LISTENERS_MAX];
    unsigned listener_count;
    /* Maps a token to one of the updates that hold or await a lock on a key with that token. If the
     * mapped pointer is this kvi_updates itself, the token is reserved for an ingestion. */
    kvi_map holders;
    /* The updates that wait because their token is reserved, in the order of their arrival. */
    kvi_list waiting;
    kvi_map queues; /* the queue for the lock of each key (base/key_queue.h) */
    uint64_t last_seq;
    uint64_t in_flight;
    /* The ring epoch in which this node last received the tombstone generations of the partitions
     * that it gains in a ring change (placement.h); 0: never. */
    uint64_t handed_epoch;
};

/** Resumes a suspended (parked) update, or ends it with err. */
void kvi_update_unpark(kvi_update *u, int err);

/** A hint that an update reads, and may then write or delete. */
typedef struct kvi_hint_record {
    kvi_update *update;
    uint64_t owner;
    uint32_t item;
    bool there; /* the hint exists; made_ms and bytes are those of its record */
    int64_t made_ms;
    uint64_t bytes;
    kvi_buf key, value;
    kvi_store_read read;
    uint8_t fresh[KVI_KEY_HINT_VALUE_LEN]; /* the encoded value that the update writes */
} kvi_hint_record;

/** Lists the hints that the update u would change, and builds their keys. KV_ENOMEM. */
int kvi_hint_records_list(kvi_update *u) KVI_NODISCARD;

uint32_t kvi_hint_records_puts_max(const kvi_update *u);
/** Appends the writes and deletes of u's hints to `puts`, and counts the new hints. KV_ENOSPC,
 *  KV_ENOMEM. */
int kvi_hint_records_put(kvi_update *u, kvi_store_put *puts, uint32_t *count) KVI_NODISCARD;
/** Updates the counts of hints once the write of u has ended; err is its result. */
void kvi_hint_records_written(kvi_update *u, int err);
void kvi_hint_records_release(kvi_update *u, const kvi_mem *mem);

#endif
