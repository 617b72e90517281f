/*
 * Observers: code above the engine that sees each write at the moment when it becomes readable.
 *
 * 1. An observer sees each write that is published while it is registered, once, in sequence order.
 *    It sees no write that fails. A write that it sees need not be on disk yet.
 * 2. Batches, deleted ranges, dropped keyspaces (one deleted range) and loaded dumps are writes.
 *    Three things change what a reader finds without a write: a value expires; damage makes keys
 *    unreadable (damage.h); an ingestion adds keys, which only a node does (ingest.h).
 * 3. The engine calls an observer under `write_lock`, on the thread of any writer. So the callback
 *    must be short, must not call the engine, and may take only locks that rank above `write`
 *    (os/lock.h). `write_lock` can protect the observer's own state: see kvi_lsm_observers_lock().
 * 4. Without observers, a write costs only one more memory load.
 *
 * Any thread. No observer is registered when the engine is closed.
 */
#ifndef KVI_LSM_OBSERVER_H
#define KVI_LSM_OBSERVER_H

#include "engine/lsm/lsm.h"

/** An observer. It lives in the caller's memory. */
typedef struct kvi_lsm_observer {
    kvi_list link; /* private to the engine */
    /* Called when w has just become readable. Its ops, count and last_seq are valid during the
     * call. Its keys include their prefix, and may be in any keyspace, including the store's
     * own. */
    void (*published)(struct kvi_lsm_observer *self, const kvi_lsm_write *w);
} kvi_lsm_observer;

/** Registers o. Returns the newest readable sequence: o sees exactly the writes after it. */
uint64_t kvi_lsm_observer_add(kvi_lsm *l, kvi_lsm_observer *o);
/** Unregisters o. Afterwards no call of o is running, and none begins. */
void kvi_lsm_observer_remove(kvi_lsm *l, kvi_lsm_observer *o);
/** Removes o while the caller holds `write_lock`, also from within o's own callback. */
static inline void kvi_lsm_observer_leave(kvi_lsm_observer *o)
{
    kvi_list_remove(&o->link);
}

/** These two functions take and release `write_lock`. In between, no write is published and no
 *  observer is called, and all writers wait. Of the engine, the caller may call only
 *  kvi_lsm_last_seq() and kvi_lsm_snapshot_take(): that snapshot has exactly the writes that were
 *  observed so far. kvi_lsm_snapshot_drop() may take the lock itself. */
void kvi_lsm_observers_lock(kvi_lsm *l);
void kvi_lsm_observers_unlock(kvi_lsm *l);

/** Registers o while the caller holds kvi_lsm_observers_lock(). */
void kvi_lsm_observer_add_locked(kvi_lsm *l, kvi_lsm_observer *o);

/** Calls all observers, for the write path. Requires `write_lock`. */
void kvi_lsm_observers_tell(kvi_lsm *l, const kvi_lsm_write *w);

#endif
