/*
 * The Merkle tree of one partition of one keyspace: the sums of its objects' hashes
 * (replica/stored/sum.h), by ranges of tokens. The leaves are 2^depth equal buckets. The sum of a
 * larger range is the sum of its buckets, and is computed when it is needed. So trees of different
 * depths can be compared down to the buckets of the coarser one.
 *
 * A range is given by level and index: it is the index-th of the 2^level equal parts of all tokens.
 * In a ring of 2^bits partitions, a partition has level `bits`, and a bucket has level bits +
 * depth.
 *
 * Tokens are uniform, so all buckets have about the same number of keys, except that all keys with
 * the same hash tag have one token.
 *
 * The functions do no I/O, but may allocate memory. trees.c uses them.
 */
#ifndef KVI_ANTIENTROPY_TREE_H
#define KVI_ANTIENTROPY_TREE_H

#include "cluster/port/scan_budget.h"
#include "cluster/replica/stored/sum.h"
#include "system/base/mem.h"

/* A Merkle tree gets enough buckets that the average bucket holds at most this many keys, and at
 * most this many KiB. */
#define KVI_TREE_BUCKET_KEYS       64u
/** A tree is too coarse if the average bucket's size, in keys or in KiB, is this many times
 *  KVI_TREE_BUCKET_KEYS. */
#define KVI_TREE_TOO_COARSE_FACTOR 4u
#define KVI_TREE_DEPTH_MAX         20u

typedef struct kvi_tree {
    uint8_t bits, depth;
    /** If true, `bytes` and the counts of objects that may become garbage are unknown, because the
     *  tree was loaded from the disk, or split. */
    bool lacks_bytes;
    /* Number of objects that may become garbage, such as tombstones (tombstones/transient.h). */
    uint32_t transient;
    uint64_t keys;
    uint64_t bytes; /* size of the keys and objects; the tree's owner keeps it up to date */
    kvi_sum root;   /* sum of the hashes of all objects */
    /* The sums of the 2^depth buckets, followed by each bucket's count of objects that may become
     * garbage. NULL if depth is 0, because the root is then the only bucket. */
    kvi_sum *buckets;
} kvi_tree;

/** Makes an empty tree. KV_ENOMEM. */
int kvi_tree_init(kvi_tree *t, const kvi_mem *mem, unsigned bits, unsigned depth) KVI_NODISCARD;
void kvi_tree_deinit(kvi_tree *t, const kvi_mem *mem);

static inline size_t kvi_tree_bytes(unsigned depth)
{
    return depth > 0 ? (sizeof(kvi_sum) + sizeof(uint32_t)) << depth : 0;
}

/** Replaces the hash `old` of one object by `new`. A hash of zero stands for a missing object. The
 *  token must belong to the tree's partition. */
void kvi_tree_change(kvi_tree *t, uint64_t token, kvi_sum old, kvi_sum new);

/** Adds `change` to the count of objects that may become garbage in the bucket of a token. */
void kvi_tree_add_transient(kvi_tree *t, uint64_t token, int change);
/** Returns how many objects in the bucket of a token may become garbage, or an upper bound of that
 *  number. */
uint32_t kvi_tree_transient_at(const kvi_tree *t, uint64_t token);
/** Copies the counts of bytes and of potential garbage from `coarse` to t. A tree that was loaded
 *  from the disk lacks these counts, because they are not saved. `coarse` is a freshly built tree
 *  of the same objects as t, with fewer buckets. */
void kvi_tree_take_counts(kvi_tree *t, const kvi_tree *coarse);

/** Returns the hash sum of a token range in the tree's partition. `level` must be between the
 *  tree's bits and bits + depth. */
kvi_sum kvi_tree_range(const kvi_tree *t, unsigned level, uint64_t index);

/** Merges neighbouring buckets until there are 2^depth, if there are more. */
void kvi_tree_coarsen(kvi_tree *t, const kvi_mem *mem, unsigned depth);

/** Splits the partition of the tree `whole` into 2^splits equal parts, and makes *out the tree of
 *  part `index`. out->keys is an estimate until that tree is built again. Unless `whole` is empty,
 *  its depth must be at least `splits`. KV_ENOMEM. */
int kvi_tree_part(const kvi_tree *whole, const kvi_mem *mem, unsigned splits, uint32_t index,
                  kvi_tree *out) KVI_NODISCARD;

static inline unsigned kvi_tree_part_depth(const kvi_tree *whole, unsigned splits)
{
    return whole->depth > splits ? whole->depth - splits : 0;
}

/** Returns the tree's weight, which is the cost of scanning its objects: their number or their size
 *  in KiB, whichever is greater. One large object counts for at most the weight of a full bucket,
 *  because more buckets could not divide a single object. */
static inline uint64_t kvi_tree_weight(const kvi_tree *t)
{
    /* While a tree is being built, the counters can be negative: they include removals of objects
     * that the scan has not reached yet. */
    uint64_t keys = t->keys <= INT64_MAX ? t->keys : 0;
    uint64_t bytes = t->bytes <= INT64_MAX && !t->lacks_bytes ? t->bytes : 0;

    return kvi_min_u64(kvi_scan_weight(keys, bytes), keys * KVI_TREE_BUCKET_KEYS);
}

/** Returns the depth that a tree needs for objects of this total weight (kvi_tree_weight()). */
unsigned kvi_tree_depth_for(uint64_t weight);

static inline bool kvi_tree_is_too_coarse(const kvi_tree *t)
{
    const uint64_t most = (uint64_t)KVI_TREE_BUCKET_KEYS * KVI_TREE_TOO_COARSE_FACTOR;

    /* Each write calls this, so a cheaper upper bound of the weight is tested first. */
    return kvi_scan_weight(t->keys, t->bytes) >> t->depth > most &&
           kvi_tree_weight(t) >> t->depth > most && t->depth < KVI_TREE_DEPTH_MAX;
}

#endif
