/*
 * Finds the garbage in the partitions whose tombstone collection this node leads (gc.h), and
 * gathers its keys into batches. There are two kinds of garbage. An object whose values were all
 * deleted or have expired is removed. A version vector is pruned of the actors whose writes were
 * all replaced (kvi_object_prune_actors()). An object is *ripe* once it may be removed or pruned.
 *
 * 1. An object may be removed KVI_GC_GRACE_MS after it was deleted or has expired. Each node
 *    that has it judges by its own clock, so a single wrong clock cannot cause a removal. Pruning
 *    depends on no clock: it waits for a pause between writes, because all nodes must have the same
 *    object.
 * 2. A range is recorded when garbage is written to it. An initial scan after each start finds the
 *    older garbage.
 * 3. A range is scanned when an object in it should be ripe, and its pause is over (garbage.h).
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

#include "cluster/replica/update.h"
#include "cluster/tombstones/garbage.h"

#define KVI_GC_GRACE_MS           (10 * KVI_MINUTE_MS)
#define KVI_GC_PRUNE_PAUSE_MS     (10 * KVI_SECOND_MS) /* least time from a write to pruning */
#define KVI_GC_BATCH_KEYS         256u                 /* most keys in a batch */
/** Most bytes of keys in a batch; the last key may exceed the limit. */
#define KVI_GC_BATCH_BYTES        (size_t)(256u << 10)
/** The most bytes of a batch's objects, which are all read at once. */
#define KVI_GC_BATCH_OBJECT_BYTES (size_t)(4u << 20)
#define KVI_GC_SCAN_FIRST_NS      KVI_MINUTE_NS /* delay of the initial scan after a start */

/* The keys of a batch take at most the memory budget divided by this number, which allows for the
 * six copies that a node holds of them. */
#define KVI_GC_BATCH_DIVISOR 128u

typedef struct kvi_gc_scan {
    kvi_garbage_scanner scanner;
    kvi_cluster *cluster;
    uint64_t epoch; /* epoch of the ring that `led` is for */
    uint64_t led;   /* digest of the partitions that this node leads */

    /* Whether the initial scan has ended, when it begins, and its next keyspace and partition. */
    bool first_done;
    uint64_t first_ns;
    uint32_t first_space, first_partition;

    /* The numbers of objects that the current scan has read and that can be collected now or later
     * (`due`), that have no value (`found`), and that it has put into a batch (`taken`). */
    uint64_t due, found, taken, taken_bytes;
    int64_t ripe_ms; /* when the first object that the scan has left out of the batch is ripe */

    /* The batch: garbage of one keyspace, from one or several ranges. */
    bool gathering;
    kvi_buf items;      /* keys and digests, encoded as in a COLLECT message */
    size_t batch_bytes; /* the batch is full when `items` has this size */
    size_t object_bytes;
    uint32_t item_count, item_space;
    void (*gathered)(struct kvi_gc_scan *g);
    kvi_expiry expiry;
    /** Called for each scanned object with siblings, which may expire at different times. Only the
     *  sweep (sweep.h) frees the value of a single expired sibling. May be NULL. */
    void (*found_siblings)(struct kvi_gc_scan *g, const kvi_object *o);
    kvi_transient_index index;
} kvi_gc_scan;

/** Initializes g. The caller then sets `gathered` and `index`. */
void kvi_gc_scan_init(kvi_gc_scan *g, kvi_replica *r);
/** Frees the memory of g. No scan may be in progress. */
void kvi_gc_scan_deinit(kvi_gc_scan *g);

/** Returns true if the last value of o ended at least KVI_GC_GRACE_MS ago. o must not be empty. */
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

/** Returns true if a scan may find garbage. Also returns true until kvi_gc_scan_follow() has seen
 *  the current ring, which may give this node partitions with garbage. */
static inline bool kvi_gc_scan_may_find(const kvi_gc_scan *g)
{
    return !g->first_done || kvi_map_count(&g->scanner.ranges) > 0 ||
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
