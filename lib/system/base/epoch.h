/*
 * Epoch-based reclamation. Readers use shared, immutable objects without a lock or a reference
 * count for each object. A writer that replaces such an object learns when no reader can still hold
 * the old one (the grace period).
 *
 * Terms: an object is unlinked when no new reader can find it, retired when it is handed to this
 * module, and released when its release function has run.
 *
 * The scheme is that of sleepable RCU (McKenney, "Sleepable RCU", 2006). Readers increment one of
 * several counters when they enter and decrement it when they leave. A retired object waits until
 * each counter has been seen at zero after the object was unlinked.
 *
 * 1. A read section is short, because writers may wait for the memory that it holds. A reader uses
 *    no file inside it, and never waits for the progress of another thread.
 * 2. An object is unlinked before it is retired.
 * 3. Between enter and the matching leave, no object that was retired after enter is released.
 * 4. No call waits: retire and poll release the objects that are due, and the others stay until a
 *    later call.
 * 5. No object is forgotten. If a poll could not release objects because of a reader, that reader
 *    releases the objects of kvi_epoch_defer() when it leaves. If other objects are due as well,
 *    the epoch's owner is notified, so that it polls.
 *
 * All functions except kvi_epoch_free() are thread-safe. Pointers that readers follow are loaded
 * and stored with memory_order_seq_cst.
 */
#ifndef KVI_BASE_EPOCH_H
#define KVI_BASE_EPOCH_H

#include "system/base/mem.h"

/* Number of reader counters; threads are spread over them, and may share one. */
#define KVI_EPOCH_SLOTS 32

typedef struct kvi_epoch kvi_epoch;

/** Embedded in an object that will be retired. release runs once, on whichever thread polls the
 *  epoch or frees it. All fields are private. */
typedef struct kvi_retired {
    struct kvi_retired *next;
    void (*release)(struct kvi_retired *self);
    uint64_t stamp;
    bool deferred; /* retired by kvi_epoch_defer() */
} kvi_retired;

typedef struct kvi_epoch_section {
    uint32_t slot, parity;
} kvi_epoch_section;

/** Returns NULL if out of memory. */
kvi_epoch *kvi_epoch_new(const kvi_mem *mem) KVI_NODISCARD;

/** Releases all retired objects. No reader may be inside. NULL is allowed. */
void kvi_epoch_free(kvi_epoch *e);

/** Sets the function that asks the owner for a kvi_epoch_poll(), when retired objects can be
 *  released and no other thread will do so. The function runs on any thread that leaves the epoch
 *  or polls, under whatever locks that thread holds. Called before the epoch is shared. */
void kvi_epoch_set_notify(kvi_epoch *e, void (*notify)(void *user), void *user);

kvi_epoch_section kvi_epoch_enter(kvi_epoch *e);
/** Ends a read section. The caller may hold any lock except those of allocators. */
void kvi_epoch_leave(kvi_epoch *e, kvi_epoch_section section);

/** Retires an object that is already unlinked, then releases the objects that are due. The due
 *  objects may belong to other modules, so the caller holds no lock that any release function
 *  takes. A release function may retire other objects. */
void kvi_epoch_retire(kvi_epoch *e, kvi_retired *thing, void (*release)(kvi_retired *self));

/** Like kvi_epoch_retire(), but releases nothing; the next poll does. For callers that hold locks.
 *  The release function only frees memory and takes no locks except those of allocators. */
void kvi_epoch_defer(kvi_epoch *e, kvi_retired *thing, void (*release)(kvi_retired *self));

/** Releases the objects that were passed to kvi_epoch_defer() and that no reader can still use, and
 *  no others. The caller may hold any lock except those of allocators. */
void kvi_epoch_poll_deferred(kvi_epoch *e);

/** Releases the retired objects that no reader can use any more. The caller holds no lock that any
 *  release function takes. Returns whether objects are still waiting, or being released by another
 *  thread. */
bool kvi_epoch_poll(kvi_epoch *e);

#endif
