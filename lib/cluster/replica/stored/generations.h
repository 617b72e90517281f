/*
 * Generations: numbers that date the objects which nodes send each other. After a tombstone
 * collection (tombstones/gc.h) no record of the deletions is left. So a message that was sent
 * before the collection, and arrives after it, must not be applied: it could bring deleted keys
 * back.
 *
 * Each partition has two numbers here. Both are 0 before its first collection, and never decrease:
 *   own    the generation that this node sends with objects of the partition
 *   floor  the least generation that this node accepts; own <= floor
 *
 * 1. An object is sent with the generation that its store had when the object was read, or with an
 *    earlier generation. A merged object gets the least generation of its sources. So an object
 *    keeps its age, however long a message or a request holds it. A node never sends objects that
 *    are older than its own generation. Instead, the node gives up, or reads the objects again from
 *    a store that has the same write or a newer one (coordinator/write/write_renew.c).
 * 2. Objects of other nodes are stored only through updates (update.h), which compare their
 *    generation with the floor while they hold the locks of their keys.
 * 3. `own` rises when the new number is durable. So after a crash no object is sent with a newer
 *    generation than it has.
 * 4. A node that sends an outdated object is told the floor, so a member that was offline or
 *    partitioned can write again without intervention. A newly raised floor is withheld briefly,
 *    because the collection (tombstones/gc.h) fails if a member learns the floor from anyone but
 *    the collector.
 *
 * All keyspaces share the generations of a partition, because a batch may write to several of them.
 * A record is never rewritten when its partition is split: a partition uses the greatest numbers
 * among its own and those of the partitions that it was split from (kvi_ring_range()).
 *
 * Used by replication and the coordinator, on the node's owner thread.
 */
#ifndef KVI_REPLICA_GENERATIONS_H
#define KVI_REPLICA_GENERATIONS_H

#include "cluster/port/cluster.h"
#include "cluster/port/effects.h"
#include "system/base/map.h"

/** The tombstone generation for objects that this node has just made, without merging objects of
 *  other nodes. It is the highest number, so such objects are never refused as outdated. */
#define KVI_GENERATION_FRESH UINT64_MAX

#define KVI_GENERATION_SEND_AFTER_NS (500 * KVI_MS_NS)

typedef struct kvi_generation {
    uint32_t range; /* kvi_ring_range() */
    /* The tombstone generation that this node sends, and the lowest that it accepts. */
    uint64_t own, floor;
    uint64_t kept;      /* the highest tombstone generation that is durable or being written */
    uint32_t writes;    /* writes in progress that include this partition */
    uint64_t raised_ns; /* when `floor`, the least accepted generation, was last raised */
    /** Ring epoch when `floor` was last raised; 0 if that was before this node's last start. */
    uint64_t epoch;
} kvi_generation;

typedef struct kvi_generations {
    const kvi_mem *mem;
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_map ranges; /* maps a token range to its kvi_generation, if it has one */
    /* The highest tombstone generation in any Paxos ballot that this session has voted for. */
    uint64_t voted;
} kvi_generations;

/** A write that raises the tombstone generation of some partitions. */
typedef struct kvi_generations_write {
    void (*done)(struct kvi_generations_write *w); /* set by the caller */
    int err;                                       /* out: the result of the write */
    uint64_t generation;                           /* out: the generation that was written */
    /* private */
    kvi_generations *of;
    uint32_t count;
    kvi_generation **ranges;
    struct kvi_generation_record *records;
    kvi_store_put *puts;
    kvi_store_write write;
    kvi_store_sync sync;
} kvi_generations_write;

void kvi_generations_init(kvi_generations *g, const kvi_mem *mem, kvi_effects *effects,
                          kvi_cluster *cluster);
/** Frees the memory of g. No write may be in progress. */
void kvi_generations_deinit(kvi_generations *g);

/** Returns the tombstone generations that this node sends and accepts for a range; zeros if it has
 *  none. `ring` is the document that defines the range, and may be newer than the cluster's. */
kvi_generation kvi_generations_of(const kvi_generations *g, const kvi_ring *ring, uint32_t range);

/** Returns the tombstone generations that this node sends and accepts for a token's partition. */
static inline kvi_generation kvi_generations_at(const kvi_generations *g, uint64_t token)
{
    const kvi_ring *ring = g->cluster->ring;

    if (KVI_LIKELY(kvi_map_count(&g->ranges) == 0) || !ring)
        return (kvi_generation){0};
    return kvi_generations_of(g, ring, kvi_ring_range(ring, token));
}

/** Returns this node's tombstone generation for a token. It is sent with the token's objects that
 *  are read after this call. */
static inline uint64_t kvi_generations_own(const kvi_generations *g, uint64_t token)
{
    return kvi_generations_at(g, token).own;
}

static inline uint64_t kvi_generations_floor(const kvi_generations *g, uint64_t token)
{
    return kvi_generations_at(g, token).floor;
}

/** Returns true while the tombstone generation of a token's partition is being raised. */
static inline bool kvi_generations_is_rising(const kvi_generations *g, uint64_t token)
{
    return kvi_generations_floor(g, token) > kvi_generations_own(g, token);
}

/** Returns the tombstone generation to send with objects of the tokens from first to last: the
 *  lowest generation among their partitions. The tokens span several partitions if this node has
 *  split a partition and the requester has not yet. */
uint64_t kvi_generations_own_between(const kvi_generations *g, uint64_t first, uint64_t last);

/** Raises the least tombstone generation that this node accepts for a range, in memory only.
 *  KV_ENOMEM. */
int kvi_generations_raise(kvi_generations *g, uint32_t range, uint64_t generation) KVI_NODISCARD;

/** Persists a tombstone generation for these ranges. The caller must already have raised the ranges
 *  to it with kvi_generations_raise(). Once the generation and all earlier writes are durable, this
 *  node sends objects with the new generation (`own`), and w->done is called. After KV_ENOMEM, done
 *  is not called. The caller owns w, which must stay valid until done is called. `ranges` is
 *  copied. */
int kvi_generations_save(kvi_generations *g, kvi_generations_write *w, const uint32_t *ranges,
                         uint32_t count, uint64_t generation) KVI_NODISCARD;

/** Writes all tombstone generations again, because the disk may have lost some, then calls done. On
 *  failure done is not called: KV_ENOMEM, or KV_ENOTFOUND if there are no generations. w belongs to
 *  the caller, and must stay valid until done has begun. */
int kvi_generations_save_all(kvi_generations *g, kvi_generations_write *w) KVI_NODISCARD;

/** Begins a new tombstone generation for the partitions between two tokens, and persists it as
 *  kvi_generations_save() does. The new generation exceeds the current generation of each of these
 *  partitions, and the generation of every ballot that this session has voted for. It skips at
 *  least `skipped` further numbers, and no other member would choose the same number. Afterwards
 *  this node refuses operations that other nodes began in an earlier generation, until those nodes
 *  learn the new generation. */
int kvi_generations_begin_new(kvi_generations *g, kvi_generations_write *w, uint64_t first,
                              uint64_t last, uint64_t skipped) KVI_NODISCARD;

/** Sends `node` the lowest tombstone generation that this node accepts for the token. Called after
 *  an object from `node` was refused as outdated. Does nothing for KVI_GENERATION_SEND_AFTER_NS
 *  after that generation was raised. */
void kvi_generations_send(kvi_generations *g, uint64_t node, uint64_t token);
/** Calls kvi_generations_send() for each owner of the partitions between two tokens. Used when
 *  objects read from those owners had an outdated tombstone generation. */
void kvi_generations_send_between(kvi_generations *g, uint64_t first, uint64_t last);
void kvi_generations_receive(kvi_generations *g, const kvi_wire_generation *m);
/** During a ring change, raises the minimum tombstone generation that this node accepts to the
 *  generation of an object from another node. So new owners learn generations from the data that
 *  they fetch. This cannot make a tombstone collection fail, because none runs during a ring
 *  change. At other times, does nothing. */
void kvi_generations_adopt(kvi_generations *g, uint64_t token, uint64_t generation);

/* Records: key = prefix of KVI_KEYSPACE_GENERATIONS, range u32 big-endian; value = format u8,
 * generation u64 little-endian. The same write puts a copy into KVI_KEYSPACE_COPIES, under the
 * whole key of the record, so one damaged block loses no generation. Older releases wrote no
 * copies. */

#define KVI_GENERATION_FORMAT 1u

/** Loads a tombstone generation record or its backup copy while the store is opened. The key of a
 *  copy is passed without the prefix of KVI_KEYSPACE_COPIES. If the record and its copy differ, the
 *  higher generation applies. Called before any other function. KV_ECORRUPT, KV_ENOMEM. */
int kvi_generations_restore(kvi_generations *g, kvi_slice key, kvi_slice value) KVI_NODISCARD;

#endif
