/*
 * Garbage is data that is kept only until all nodes know of it. Objects whose values were all
 * deleted or have expired are to be removed. Version vectors with actors whose writes were all
 * replaced are to be pruned (kvi_object_prune_actors()). An object is *ripe* once it may be removed
 * or pruned. This module tracks the garbage in the partitions whose collection this node leads
 * (gc.h), and finds it by scans.
 *
 * 1. An object may be removed KVI_GC_GRACE_MS after it was deleted or has expired. Each node
 *    that has it judges by its own clock, so a single wrong clock cannot cause a removal. Pruning
 *    depends on no clock: it waits for a pause between writes, because all nodes must have the same
 *    object.
 * 2. Ranges with garbage are recorded when it is written, and found by a first scan after each
 *    start. Scans skip the spans of tokens in which no object can become garbage (transient.h).
 * 3. A range is scanned when an object in it should be ripe. The cost stays in proportion to the
 *    result: if a scan has read much and found little garbage, the pause before the next one grows
 *    (kvi_gc_scan_pause()).
 * 4. Garbage that does not fit into a batch is left for the next one, and the scan continues from
 *    there.
 * 5. In a ring with bounded preference lists a batch has keys of one partition only. So a member
 *    that is offline blocks no other partition.
 * 6. An expired value of a strong keyspace is not taken into a batch, but replaced by a tombstone
 *    (expiry.h). For the pause between scans, that counts like a key taken into the batch.
 *
 * Used by replication alone, on the node's owner thread.
 */
#ifndef KVI_TOMBSTONES_GC_SCAN_H
#define KVI_TOMBSTONES_GC_SCAN_H

#include "cluster/port/scan_budget.h"
#include "cluster/replica/update.h"
#include "cluster/tombstones/expiry.h"
#include "cluster/tombstones/transient.h"
#include "system/base/map.h"
#include "system/base/retry.h"

#define KVI_GC_GRACE_MS           (10 * KVI_MINUTE_MS)
#define KVI_GC_PRUNE_PAUSE_MS     (10 * KVI_SECOND_MS) /* no pruning this soon after a write */
#define KVI_GC_BATCH_KEYS         256u                 /* most keys in a batch */
/** Most bytes of keys in a batch; the last key may exceed the limit. */
#define KVI_GC_BATCH_BYTES        (size_t)(256u << 10)
/** The most bytes of a batch's objects, which are all read at once. */
#define KVI_GC_BATCH_OBJECT_BYTES (size_t)(4u << 20)
#define KVI_GC_SCAN_WORTH_FACTOR  64u
#define KVI_GC_SCAN_PAUSE_NS      (30 * KVI_SECOND_NS) /* pause between two scans of a range */
#define KVI_GC_SCAN_PAUSE_MAX_NS  KVI_HOUR_NS
#define KVI_GC_SCAN_FIRST_NS      KVI_MINUTE_NS /* delay of the first scan after startup */
#define KVI_GC_SCAN_PAGE_KEYS     1024u

/* The keys of a batch take at most the memory budget divided by this number, which allows for the
 * six copies that a node holds of them. */
#define KVI_GC_BATCH_DIVISOR 128u

/** A partition of a keyspace that has garbage, or will have. */
typedef struct kvi_gc_scan_range {
    uint32_t space, partition;
    uint64_t count;       /* tombstones: those of the last scan, corrected by later writes */
    uint64_t fresh, gone; /* objects without a value added and removed since the last scan began */
    bool noted;           /* a write since the last scan began is, or will become, garbage */
    bool unread;          /* the startup scan skipped this range: its Merkle tree was not ready */
    int64_t ripe_ms;      /* no object can be removed or pruned before this time */
    kvi_retry rescan;
} kvi_gc_scan_range;

typedef struct kvi_gc_scan {
    const kvi_mem *mem;
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_map ranges; /* space << 32 | partition -> kvi_gc_scan_range */
    uint64_t count; /* objects without a value, in all ranges */
    uint32_t last;  /* index of the range that was checked last */
    uint64_t epoch; /* epoch of the ring that `led` is for */
    uint64_t led;   /* digest of the partitions that this node leads */

    /* The state of the first scan after a start. Its position is a keyspace id and a partition. */
    bool first_done;
    uint64_t first_ns;
    uint32_t first_space, first_partition;

    /* The current scan, of one range. */
    bool gathering, walking, scanning;
    uint32_t space, partition;
    /** The numbers of objects that the scan has read (`seen`), that can be collected now or later
     *  (`due`), that have no value (`found`), and that are in the batch (`taken`). */
    uint64_t seen, due, found, taken;
    uint64_t seen_bytes, taken_bytes;
    int64_t ripe_ms; /* when the next object that was not taken can be collected */
    uint64_t resume_ns;
    kvi_transient_cursor cursor;
    kvi_pager pager;

    /* The batch: garbage of one keyspace, from one or several ranges. */
    kvi_buf items;      /* encoded as in a COLLECT */
    size_t batch_bytes; /* limit of `items` */
    size_t object_bytes;
    uint32_t item_count, item_space;
    void (*gathered)(struct kvi_gc_scan *g);
    kvi_expiry expiry;
    /** Called for each scanned object with siblings, which may expire at different times. Only the
     *  sweep (sweep.h) frees the value of a single expired sibling. May be NULL. */
    void (*found_siblings)(struct kvi_gc_scan *g, const kvi_object *o);
    kvi_transient_index index;
} kvi_gc_scan;

/** Initializes g. budget: the memory budget of the store; 0: none. The caller sets `gathered` and
 *  `index`, and initializes `expiry` afterwards. */
void kvi_gc_scan_init(kvi_gc_scan *g, const kvi_mem *mem, kvi_effects *effects,
                      kvi_cluster *cluster, size_t budget);
/** Frees the memory of g. No scan may be in progress. */
void kvi_gc_scan_deinit(kvi_gc_scan *g);

/** Returns true if the scan of a partition must wait until its Merkle tree has counted the objects
 *  that may become garbage (transient.h). The tree is rebuilt early if the disk is full, or if
 *  `ripe` says that some object can be collected now. */
bool kvi_gc_scan_is_pending(const kvi_gc_scan *g, uint32_t space, uint32_t partition, bool ripe);

/** Starts the pause after a scan. `weight` is the scan's cost, in objects or KiB
 *  (kvi_scan_weight()). `paid_off` means that at least 1 / KVI_GC_SCAN_WORTH_FACTOR of the weight
 *  was garbage. Returns true if the scan has read more than a page and has not paid off. The pause
 *  then doubles, and grows with `weight`. */
bool kvi_gc_scan_pause(kvi_retry *rescan, uint64_t now_ns, uint64_t weight, bool paid_off);
/** Returns true if the pause of kvi_gc_scan_pause() is over. On a full disk, the pause is not
 *  lengthened for the size of the last scan. */
bool kvi_gc_scan_has_paused(const kvi_retry *rescan, const kvi_cluster *c);

/** Returns true if o, which is not empty, may be removed. */
bool kvi_gc_is_removable(const kvi_object *o, int64_t wall_ms);

/** Returns true if o has a value, expired or not. In a strong keyspace, such an object must be
 *  replaced by a tombstone before it may be removed. */
static inline bool kvi_gc_has_value(const kvi_object *o)
{
    return kvi_object_values(o, INT64_MIN) > 0;
}

/** The listener (kvi_updates_listen()) that records the garbage which an update has written or
 *  removed. `user` is the kvi_gc_scan. */
void kvi_gc_scan_updated(void *user, const kvi_update *u);

/** If the ring has changed which partitions this node leads, searches all of them again, as after a
 *  start. Must not be called while a batch is being gathered. */
void kvi_gc_scan_follow(kvi_gc_scan *g);

/** Returns true if there is garbage, or may be. That includes a ring which kvi_gc_scan_follow() has
 *  not seen yet, because it may give this node partitions with garbage. */
static inline bool kvi_gc_scan_may_find(const kvi_gc_scan *g)
{
    return !g->first_done || kvi_map_count(&g->ranges) > 0 ||
           (g->cluster->ring && g->epoch != kvi_ring_epoch(g->cluster->ring));
}

/** Starts to gather a batch. `gathered` is called later, when the batch is complete; it may be
 *  empty. Returns false if nothing is due. The cluster must be serving, and kvi_gc_scan_follow()
 *  must have seen its ring. */
bool kvi_gc_scan_gather(kvi_gc_scan *g);
/** Postpones the next scan of the batch's range, because the batch was not collected. */
void kvi_gc_scan_postpone(kvi_gc_scan *g);

void kvi_gc_scan_tick(kvi_gc_scan *g);
uint64_t kvi_gc_scan_deadline(const kvi_gc_scan *g);

#endif
