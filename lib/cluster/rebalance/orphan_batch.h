/*
 * A batch of partitions with orphaned data (orphans.h), of any keyspaces, and their deletion.
 *
 * 1. A partition is kept if an owner may lack some of its data, if it was written to since
 *    kvi_orphan_batch_watch(), or if a write to it is in progress.
 * 2. This node never reuses the version ids (dots) that it has issued for the deleted objects
 *    (kvi_cluster_min_birth()).
 *
 * Only orphans.c uses this module. It runs on the node's owner thread.
 */
#ifndef KVI_REBALANCE_ORPHAN_BATCH_H
#define KVI_REBALANCE_ORPHAN_BATCH_H

#include "cluster/antientropy/trees.h"
#include "cluster/replica/replica.h"

#define KVI_ORPHAN_BATCH_DELETES 16u /* most partitions that one write deletes */

typedef struct kvi_orphan {
    uint32_t space, partition;
    bool stays;
} kvi_orphan;

typedef struct kvi_orphan_batch {
    kvi_replica *replica;
    kvi_trees *trees;
    unsigned bits;       /* log2 of the number of partitions that the entries refer to */
    kvi_orphan *entries; /* in ascending order */
    uint32_t count, cap;
    /* The entries from `first` up to `next` are being deleted; those before are done. */
    uint32_t first, next;
    kvi_buf bounds[2 * KVI_ORPHAN_BATCH_DELETES];
    kvi_store_put puts[KVI_ORPHAN_BATCH_DELETES];
    kvi_store_write write;
} kvi_orphan_batch;

void kvi_orphan_batch_init(kvi_orphan_batch *b, kvi_replica *r, kvi_trees *trees);
/** Empties the batch, and frees its memory. No write may be in progress. */
void kvi_orphan_batch_clear(kvi_orphan_batch *b);

/** Returns the partition of a token, in the ring that the batch was made for. */
static inline uint32_t kvi_orphan_batch_partition(const kvi_orphan_batch *b, uint64_t token)
{
    return b->bits > 0 ? (uint32_t)(token >> (64 - b->bits)) : 0;
}

/** Sets *from and *to to the token range that the partitions `first` to `last` cover. */
void kvi_orphan_batch_tokens(const kvi_orphan_batch *b, uint32_t first, uint32_t last,
                             uint64_t *from, uint64_t *to);

/** Appends a partition to the batch. Returns false if there is no memory. */
bool kvi_orphan_batch_add(kvi_orphan_batch *b, uint32_t space, uint32_t partition);
bool kvi_orphan_batch_has(const kvi_orphan_batch *b, uint32_t space, uint32_t partition);

/** Clears all `stays` flags. From now on, a write to a partition sets its flag again, which
 *  prevents the deletion of the partition. Called when the comparisons with the owners begin. */
void kvi_orphan_batch_watch(kvi_orphan_batch *b);
/** Protects the partitions with tokens from first to last from deletion, by setting their `stays`
 *  flag. */
void kvi_orphan_batch_keep(kvi_orphan_batch *b, uint32_t space, uint64_t first, uint64_t last);

/** Keeps only those entries in the batch that have `stays` set, which means that their partitions
 *  must not be deleted yet. Deletes no data. */
void kvi_orphan_batch_narrow(kvi_orphan_batch *b);

/** Starts to delete the partitions of the next entries, except entries with `stays` set, which must
 *  be kept for now. Returns true if it has begun a write; `done` must then call
 *  kvi_orphan_batch_deleted(). Sets *left if it skips a partition. */
bool kvi_orphan_batch_delete(kvi_orphan_batch *b, void (*done)(kvi_store_write *w), bool *left);
void kvi_orphan_batch_deleted(kvi_orphan_batch *b);

#endif
