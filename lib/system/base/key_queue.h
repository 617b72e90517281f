/*
 * Queues by key, for operations that use several keys and must not overlap in any of them.
 *
 * An operation has a place for each of its keys. It enters all their queues in one step, and may
 * run when each of its places is the first of its queue.
 *
 * 1. Operations that share a key run in the order in which they have entered. Others do not wait
 *    for each other, except behind an operation that shares keys with both.
 * 2. All queues have the same order, so operations cannot deadlock.
 * 3. A key is given by its hash. Keys with the same hash share a queue, which costs only time.
 *
 * The queues are a kvi_map from the hash to the first place. The owner synchronizes access.
 */
#ifndef KVI_BASE_KEY_QUEUE_H
#define KVI_BASE_KEY_QUEUE_H

#include "system/base/list.h"
#include "system/base/map.h"

/** An operation's entry in the queue of a key. A zeroed entry is in no queue. An entry must not
 *  move in memory while it is queued. */
typedef struct kvi_key_place {
    uint64_t hash; /* set by the caller */
    void *owner;   /* the operation that owns the place; NULL: the place is in no queue */
    kvi_list link; /* link in the circular list of the queue's entries */
} kvi_key_place;

/** Appends the entry `place` to the queue for its key's hash. Returns true if another entry is
 *  ahead of it. The caller has reserved an entry of the map (kvi_map_reserve()). */
bool kvi_key_queue_enter(kvi_map *queues, kvi_key_place *place, void *owner);
/** Removes the entry `place` from its key's queue, if it is queued. If that makes another entry the
 *  first in the queue, returns that entry's owner. Otherwise returns NULL. */
void *kvi_key_queue_leave(kvi_map *queues, kvi_key_place *place);
/** Returns the place after this one; NULL: there is none. */
kvi_key_place *kvi_key_queue_next(const kvi_map *queues, const kvi_key_place *place);

#endif
