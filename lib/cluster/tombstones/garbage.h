/*
 * Scans a node's store for garbage. A node has two scanners, each with its own *action*: one finds
 * keys to collect (gc_scan.h), and the other strips expired values (sweep.h). The scanner keeps the
 * *ranges*, which are the partitions of keyspaces that have garbage, and reads their objects. The
 * action records when a range has work, starts the scans, and handles each object.
 *
 * 1. A scan skips the spans of tokens in which no object can become garbage (transient.h). It also
 *    skips corrupt objects, which are repaired elsewhere.
 * 2. The cost stays in proportion to the result. If a scan has read much and found little garbage,
 *    the pause before the next scan of its range grows (kvi_garbage_pause()).
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_TOMBSTONES_GARBAGE_H
#define KVI_TOMBSTONES_GARBAGE_H

#include "cluster/port/scan_budget.h"
#include "cluster/tombstones/expiry.h"
#include "cluster/tombstones/transient.h"
#include "system/base/map.h"
#include "system/base/retry.h"

/* A scan pays off if at least one part in this many of the data that it reads is garbage. */
#define KVI_GC_SCAN_WORTH_FACTOR 64u
#define KVI_GC_SCAN_PAUSE_NS     (30 * KVI_SECOND_NS) /* pause between two scans of a range */
#define KVI_GC_SCAN_PAUSE_MAX_NS KVI_HOUR_NS
#define KVI_GC_SCAN_PAGE_KEYS    1024u

/** A partition of a keyspace that has garbage, or will have. */
typedef struct kvi_garbage_range {
    uint32_t space, partition;
    bool acts;   /* this node is responsible for the range, and reports its tombstones */
    bool unread; /* the initial scan skipped this range, because its Merkle tree was not ready */
    uint64_t tombstones; /* estimated number of objects without a value */
    int64_t ripe_ms;     /* no object can be collected or stripped before this time */
    kvi_retry rescan;

    /* Only gc_scan.c uses these fields. They describe the writes since the last scan began. */
    bool noted;           /* a write has stored an object that is, or will become, garbage */
    uint64_t fresh, gone; /* numbers of objects without a value that were added and removed */

    /* Only sweep.c uses these fields. */
    uint64_t freed_bytes; /* bytes that updates have freed since the last scan ended */
    int64_t sibling_ms;   /* no value that has siblings expires before this time */
} kvi_garbage_range;

/** An object that a scan has read. The slices borrow from the page. */
typedef struct kvi_garbage_object {
    kvi_slice physical, key, bytes;
    uint64_t token;
    kvi_object object;
} kvi_garbage_object;

typedef struct kvi_garbage_scanner kvi_garbage_scanner;

typedef struct kvi_garbage_action {
    uint32_t page_keys; /* most objects in a page */
    /** Returns true if this node is responsible for a new range. NULL: it always is. */
    bool (*acts)(kvi_garbage_scanner *s, const kvi_garbage_range *range);
    /** Begins the scan of a range if that is due, and returns true if it has begun. */
    bool (*try_range)(kvi_garbage_scanner *s, kvi_garbage_range *range);
    /** Handles an object. An error, or setting s->stop, ends the page after this object. */
    int (*visit)(kvi_garbage_scanner *s, kvi_garbage_object *found);
    void (*page_done)(kvi_garbage_scanner *s, int err);
} kvi_garbage_action;

struct kvi_garbage_scanner {
    kvi_replica *replica;
    const kvi_garbage_action *action;
    const kvi_transient_index *index;
    kvi_expiry *expiry;
    kvi_map ranges;      /* space << 32 | partition -> kvi_garbage_range */
    uint32_t last;       /* index of the range that was tried last */
    uint64_t tombstones; /* sum of the tombstones of the ranges that have `acts` set */

    bool walking; /* a scan is in progress */
    bool reading; /* a page is being read */
    bool more;    /* the pager has not reached the end of its span of tokens */
    bool stop;    /* the action takes no further object of this page */
    uint32_t space, partition;
    uint64_t seen, seen_bytes; /* number and size of the objects that the scan has read */
    uint64_t resume_ns;
    uint64_t first_token, last_token; /* the tokens that the scan has not reached */
    bool ended;                       /* the scan has reached all of its tokens */
    kvi_pager pager;
};

/** Initializes s. All pointers are borrowed. */
void kvi_garbage_init(kvi_garbage_scanner *s, kvi_replica *r, const kvi_garbage_action *action,
                      const kvi_transient_index *index, kvi_expiry *expiry);
/** Frees the memory of s. No read may be in progress. */
void kvi_garbage_deinit(kvi_garbage_scanner *s);

kvi_garbage_range *kvi_garbage_find(const kvi_garbage_scanner *s, uint32_t space,
                                    uint32_t partition);
/** Finds or adds a range. Returns NULL if there is no memory. The range's garbage is then found
 *  only by the next initial scan, after a restart or a ring change. */
kvi_garbage_range *kvi_garbage_add(kvi_garbage_scanner *s, uint32_t space, uint32_t partition);
void kvi_garbage_remove(kvi_garbage_scanner *s, kvi_garbage_range *range);
void kvi_garbage_remove_all(kvi_garbage_scanner *s);
/** Sets `tombstones` and `acts` of a range, and corrects the scanner's total. */
void kvi_garbage_count(kvi_garbage_scanner *s, kvi_garbage_range *range, uint64_t tombstones,
                       bool acts);

/** Returns true if the scan of a partition must wait until its Merkle tree has counted the objects
 *  that may become garbage (transient.h). The tree is rebuilt early if the disk is full, or if
 *  `ripe` says that some object can be collected or stripped now. */
bool kvi_garbage_is_pending(const kvi_garbage_scanner *s, uint32_t space, uint32_t partition,
                            bool ripe);
/** If a partition's Merkle tree is not ready, marks the range as `unread` and returns true. The
 *  initial scan then skips the partition. */
bool kvi_garbage_defer(kvi_garbage_scanner *s, uint32_t space, uint32_t partition);

/** Offers the ranges whose pause is over to `try_range`, round-robin, until a scan begins. Returns
 *  false if none has begun. `try_range` may remove the range that it is offered. */
bool kvi_garbage_choose(kvi_garbage_scanner *s);
/** Begins the scan of a partition. */
void kvi_garbage_begin(kvi_garbage_scanner *s, uint32_t space, uint32_t partition);
/** Moves the pager to the next span of tokens if it has finished one. KV_ENOTFOUND: the scan has
 *  no further span. KV_ENOMEM. */
int kvi_garbage_advance(kvi_garbage_scanner *s) KVI_NODISCARD;
/** Reads the next page. Then calls `visit` for each of its objects, and `page_done`. */
void kvi_garbage_read(kvi_garbage_scanner *s);
/** If expired keys are still queued (expiry.h), delays the next page and returns true. */
bool kvi_garbage_awaits_expiry(kvi_garbage_scanner *s);
/** Returns when the next page may be read. */
uint64_t kvi_garbage_due_ns(const kvi_garbage_scanner *s);

/** Starts the pause after a scan. `weight` is the scan's cost, in objects or KiB
 *  (kvi_scan_weight()). Returns true if the scan has read more than a page and has not paid off.
 *  The pause then doubles, and grows with `weight`. */
bool kvi_garbage_pause(kvi_retry *rescan, uint64_t now_ns, uint64_t weight, bool paid_off);
/** Returns true if the pause of kvi_garbage_pause() is over. On a full disk, the pause is not
 *  lengthened for the size of the last scan. */
bool kvi_garbage_has_paused(const kvi_retry *rescan, const kvi_cluster *c);

#endif
