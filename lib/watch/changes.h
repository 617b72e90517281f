/*
 * A set of changed keys. Each key has the number of its last change, so writes to one key coalesce.
 *
 * 1. The keys are in the order of their numbers. The owner's numbers never decrease.
 * 2. The set takes at most `limit` bytes, unless it has a single key. If a key cannot be added, the
 *    owner must make its readers scan their whole key range (a *listing*).
 * 3. A listing takes longer the more keys a reader knows. With a fixed limit, the changes during
 *    one listing could overflow the set, and so cause the next listing. So the limit grows with the
 *    known keys.
 *
 * The owner synchronizes access. No function sets an error detail.
 */
#ifndef KVI_WATCH_CHANGES_H
#define KVI_WATCH_CHANGES_H

#include "watch/keys.h"

/* Base memory limit of a set of changed keys. */
#define KVI_WATCH_CHANGES_BYTES   ((size_t)64 << 10)
/* The limit grows by the memory of the watch's known keys, divided by this. */
#define KVI_WATCH_CHANGES_DIVISOR 4u

typedef struct kvi_watch_change {
    kvi_watch_key key;
    uint64_t number;
} kvi_watch_change;

/** A set of changed keys. Its address must not change. */
typedef struct kvi_watch_changes {
    kvi_watch_keys keys;
    kvi_list order; /* kvi_watch_change.key.link, oldest first; other modules may read this list */
    size_t limit;
} kvi_watch_changes;

/** Does not allocate. `seed` is the store's secret hash seed. */
void kvi_watch_changes_init(kvi_watch_changes *c, kvi_watch_pool *pool, uint64_t seed);
/** Removes all keys. The set then holds no memory. */
void kvi_watch_changes_clear(kvi_watch_changes *c);

/** Raises the set's memory limit for a watch that tracks known_bytes of keys. The more keys a watch
 *  tracks, the longer it takes to list them, so more changes must fit meanwhile. */
void kvi_watch_changes_allow_for(kvi_watch_changes *c, size_t known_bytes);

/** Adds a key with the number of its change. If the set has the key already, updates that number.
 *  Returns false if the set or its pool is full, or if there is no memory; the set is then
 *  unchanged. */
bool kvi_watch_changes_add(kvi_watch_changes *c, kvi_slice key, uint64_t number) KVI_NODISCARD;

/** Removes the keys whose last change has a sequence number of at most `number`. */
void kvi_watch_changes_drop(kvi_watch_changes *c, uint64_t number);

/** Moves all keys to `to`, which is empty. */
void kvi_watch_changes_move(kvi_watch_changes *to, kvi_watch_changes *from);

static inline bool kvi_watch_changes_empty(const kvi_watch_changes *c)
{
    return c->keys.count == 0;
}

/** Returns the change that contains this link of the list `order`. */
static inline kvi_watch_change *kvi_watch_change_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, kvi_watch_change, key.link);
}

#endif
