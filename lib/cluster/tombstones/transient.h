/*
 * A *transient* object is one that may become garbage (gc_scan.h) without another write: it has no
 * value, a tombstone, a value that expires, or a long version vector. The Merkle trees count these
 * objects in each bucket, so scans for garbage skip all other buckets. The trees are in a higher
 * layer, and are asked through a kvi_transient_index.
 *
 * 1. The index may have false positives. It misses only objects whose writes have not ended.
 * 2. The counts are not saved. After a start a partition is *pending* until its tree was built or
 *    verified. Scans wait for that instead of reading the partition once more.
 * 3. A partition without a tree is scanned whole.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_TOMBSTONES_TRANSIENT_H
#define KVI_TOMBSTONES_TRANSIENT_H

#include "system/base/slice.h"

/* A version vector is pruned once it has this many actors whose writes were all overwritten. */
#define KVI_GC_PRUNE_ACTORS 8u

/** Returns true if an encoded object may become garbage without another write. Returns false for an
 *  empty slice. The bytes need not be a valid object. */
bool kvi_transient_is(kvi_slice object);

typedef struct kvi_transient_index {
    void *user;
    /** Narrows the tokens from *first to *last to their first span that may have transient
     *  objects. Returns false if there is none. */
    bool (*find)(void *user, uint32_t space, uint64_t *first, uint64_t *last);
    /** Returns true if the transient objects of a token's partition are not counted yet, because
     *  its Merkle tree is not built or verified. With `needed`, the tree is then verified early. */
    bool (*is_pending)(void *user, uint32_t space, uint64_t token, bool needed);
} kvi_transient_index;

#endif
