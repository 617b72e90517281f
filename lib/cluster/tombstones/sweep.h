/*
 * The sweep frees the space of expired values while collections (gc.h) cannot, and counts the
 * waiting tombstones. A collection needs every member, but turning an expired value into a
 * tombstone does not. So each node strips the expired values from its own objects
 * (kvi_object_strip()), including those kept for hints. In a strong keyspace the replicas instead
 * agree on a tombstone by Paxos (expiry.h).
 *
 * 1. A value is stripped KVI_GC_GRACE_MS after it has expired, when a collection could have removed
 *    it. The stripped object replaces the whole one in every merge. So replicas become equal
 *    again, and the value cannot return.
 * 2. Because the stripped object wins every merge, one wrong clock could destroy a value on all
 *    nodes. So expiry must be beyond doubt (kvi_cluster.sure_lifetime_ms).
 * 3. Collections are *held up* while a member is away or blocks them, while a plan runs, and while
 *    this node keeps hints. The sweep starts after that has lasted for KVI_SWEEP_HELD_NS, so it
 *    costs a healthy cluster nothing. The exception is an expired value with siblings, which no
 *    collection would remove. It is stripped at any time.
 * 4. The initial scan reads all objects of this node that may become garbage (transient.h), and is
 *    repeated when partitions have moved. Afterwards the node tracks its updates, and scans only
 *    partitions in which a value may be stripped (garbage.h).
 * 5. The first reachable primary of a partition *acts* for it: it counts the tombstones, and
 *    expires the values of strong keyspaces. So each partition counts once, even if its owner is
 *    away.
 * 6. The only member of a ring has no other clock to wait for. Once it has used half of its disk
 *    space, its sweep is *urgent*: it runs as if collections were held up, strips values as soon as
 *    they expire, and pauses only for KVI_SWEEP_URGENT_NS while the node writes. With more free
 *    space, a value waits for its collection, which saves a write.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_TOMBSTONES_SWEEP_H
#define KVI_TOMBSTONES_SWEEP_H

#include "cluster/tombstones/gc_scan.h"

#define KVI_SWEEP_POLL_NS   (30 * KVI_SECOND_NS) /* pause between checks for work */
#define KVI_SWEEP_HELD_NS   KVI_MINUTE_NS
#define KVI_SWEEP_URGENT_NS KVI_SECOND_NS
#define KVI_SWEEP_PAGE_KEYS 256u /* most objects in a page, and so most concurrent updates */

typedef struct kvi_sweep {
    kvi_garbage_scanner scanner; /* the `ripe_ms` of its ranges is the earliest expiry of a value */
    kvi_replica *replica;
    kvi_gc_scan *garbage;       /* the scan of the collections that this node leads */
    const uint64_t *blocked_by; /* the member that blocks this node's collections; 0: none */
    uint64_t epoch;             /* epoch of the ring that the scanner's ranges are for */
    uint64_t owners;            /* digest of the partitions' owners at `epoch` */
    unsigned bits;              /* log2 of the number of partitions at `epoch` */
    uint64_t poll_ns;
    uint64_t held_ns; /* since when collections have been blocked; 0: they are not */
    bool held;        /* the sweep runs, because collections are blocked for long or it is urgent */
    bool urgent;      /* this node is the only member, and has used half of its disk space */
    uint64_t watch_ns; /* when an update next calls kvi_sweep_watch_disk() */
    uint64_t away;     /* a member that is dead, or was replaced while offline; 0: none */

    /* The initial scan reads all objects that may become garbage, and has finished the keyspace ids
     * below first_space. `follows` is set when it begins: from then on, updates are tracked. */
    bool follows, first_done;
    uint32_t first_space;

    bool whole;  /* the current scan covers a whole keyspace instead of one range */
    bool counts; /* the current scan counts the tombstones, because it is the first of its range */
    uint32_t updates; /* number of updates in progress */
} kvi_sweep;

/** Initializes s, and makes it listen to r's updates. garbage and blocked_by are borrowed. */
void kvi_sweep_init(kvi_sweep *s, kvi_replica *r, kvi_gc_scan *garbage, const uint64_t *blocked_by);
/** Frees the memory of s. No effect may be pending. */
void kvi_sweep_deinit(kvi_sweep *s);

/** Starts and continues the sweep. Its module is the kvi_sweep. */
extern const kvi_timer kvi_sweep_timer;

/** Makes the sweep check for work now if this node is the only member and its disk is half used.
 *  The sweep's timer does not poll the disk space, so that an idle node does not wake up for it. */
void kvi_sweep_watch_disk(kvi_sweep *s);

/** Records when the values of a stored object expire, so that its partition is swept then. */
void kvi_sweep_note(kvi_sweep *s, uint32_t space, uint32_t partition, const kvi_object *o);

static inline uint64_t kvi_sweep_waiting(const kvi_sweep *s)
{
    return s->held ? s->scanner.tombstones : 0;
}

#endif
