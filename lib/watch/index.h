/*
 * Finds the watched ranges that a write touches. A range is one key, or all keys with a prefix, in
 * one keyspace.
 *
 * 1. The distinct ranges are in a sorted array, and each points to the longest prefix that encloses
 *    it. So a lookup is a binary search and a walk through nested prefixes.
 * 2. Equal ranges are *twins*. Only one of them is in the array.
 * 3. Adding and removing a range moves a part of the array, 8 bytes for each range. An empty index
 *    holds no memory.
 *
 * The caller must synchronize access to the index.
 */
#ifndef KVI_WATCH_INDEX_H
#define KVI_WATCH_INDEX_H

#include "system/base/list.h"
#include "system/base/mem.h"
#include "system/base/slice.h"

/** A watched range, in the owner's memory. The owner sets the first three fields. */
typedef struct kvi_watch_range {
    kvi_slice key; /* borrowed while the range is in an index */
    uint32_t space;
    bool prefix;
    /* private */
    struct kvi_watch_range *parent;
    kvi_list twins;
} kvi_watch_range;

/** count and steps may be read; the other fields are private. */
typedef struct kvi_watch_index {
    const kvi_mem *mem; /* borrowed */
    kvi_watch_range **sorted;
    size_t count, cap; /* used and allocated elements of `sorted` */
    uint64_t steps;    /* ranges that lookups have compared or visited */
} kvi_watch_index;

/** Receives each range that a lookup finds. It must not add or remove a range. */
typedef void kvi_watch_visit_fn(void *user, kvi_watch_range *range);

/** Initializes an empty index, without allocating. An index without ranges needs no deinit. */
void kvi_watch_index_init(kvi_watch_index *x, const kvi_mem *mem);

/** Adds a range. Returns KV_OK or KV_ENOMEM. */
int kvi_watch_index_add(kvi_watch_index *x, kvi_watch_range *range) KVI_NODISCARD;
void kvi_watch_index_remove(kvi_watch_index *x, kvi_watch_range *range);

/** Returns a range of the index that is equal to `like`, or NULL. */
kvi_watch_range *kvi_watch_index_find(kvi_watch_index *x, const kvi_watch_range *like);

/** Visits all ranges. */
void kvi_watch_index_each(kvi_watch_index *x, kvi_watch_visit_fn *visit, void *user);

/** Visits each range that contains key. */
void kvi_watch_index_match(kvi_watch_index *x, uint32_t space, kvi_slice key,
                           kvi_watch_visit_fn *visit, void *user);

/** Visits each range that contains a key with from <= key < to. from is less than to. */
void kvi_watch_index_overlap(kvi_watch_index *x, uint32_t space, kvi_slice from, kvi_slice to,
                             kvi_watch_visit_fn *visit, void *user);

#endif
