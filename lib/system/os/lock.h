/*
 * Mutexes and condition variables with ranks. A thread takes locks only in ascending rank, so no
 * two threads can deadlock. If KVI_CHECK_LOCKS is defined (all test builds), this is checked at
 * every lock; otherwise the ranks cost nothing.
 *
 * Mutexes spin briefly before they sleep in the kernel.
 *
 * jitter is a hook for tests. If it is not NULL, it is called before each lock and after each
 * unlock, and yields the processor depending on a seed. So real threads run through more different
 * schedules.
 */
#ifndef KVI_OS_LOCK_H
#define KVI_OS_LOCK_H

#include "os_native.h"
#include "system/base/base.h"

/** In ascending order: a thread that holds a lock takes only locks of higher rank. */
enum kvi_os_rank {
    KVI_RANK_MANIFEST = 1, /* lsm: appends to the manifest */
    KVI_RANK_SYNC,         /* lsm: group commit */
    KVI_RANK_LOG_SYNC,     /* lsm: log syncs */
    KVI_RANK_WRITE,        /* lsm: the lock that orders writes */
    KVI_RANK_BALLAST,      /* lsm: the files that reserve disk space */
    KVI_RANK_SNAPSHOT,     /* lsm: live snapshots */
    KVI_RANK_TABLES,       /* lsm: open tables */
    KVI_RANK_CACHE,        /* sstable: a shard of the block cache */
    KVI_RANK_CODEC,        /* sstable: pooled compression contexts */
    KVI_RANK_ARENA,        /* sstable: memory for blocks */
    KVI_RANK_EXEC,         /* os: job queues of an executor */
    KVI_RANK_FS,           /* os: in-memory files; sim */
    KVI_RANK_NODE,         /* node: work that other threads hand to the owner thread */
    KVI_RANK_EVENT,        /* os: an event */
    KVI_RANK_LEAF          /* epochs, logs: the holder takes no other lock */
};

typedef struct kvi_os_jitter kvi_os_jitter;
struct kvi_os_jitter {
    void (*yield)(kvi_os_jitter *j);
};

typedef struct kvi_os_mutex {
    kvi_native_mutex m;
    kvi_os_jitter *jitter; /* borrowed, or NULL */
    enum kvi_os_rank rank;
} kvi_os_mutex;

void kvi_os_mutex_init(kvi_os_mutex *m, enum kvi_os_rank rank, kvi_os_jitter *jitter);
void kvi_os_mutex_deinit(kvi_os_mutex *m);
void kvi_os_mutex_lock(kvi_os_mutex *m);
/** Locks the mutex if that needs no waiting. Returns whether it did. */
bool kvi_os_mutex_try(kvi_os_mutex *m);
void kvi_os_mutex_unlock(kvi_os_mutex *m);
/** Returns whether this thread holds the mutex; for assertions. Always returns true in builds
 *  without lock checks. */
bool kvi_os_mutex_held(const kvi_os_mutex *m);

typedef struct kvi_os_cond {
    kvi_native_cond c;
} kvi_os_cond;

void kvi_os_cond_init(kvi_os_cond *c);
void kvi_os_cond_deinit(kvi_os_cond *c);
void kvi_os_cond_wait(kvi_os_cond *c, kvi_os_mutex *m);
/** Waits like kvi_os_cond_wait(), at most until the real monotonic clock (clock.h) reads end_ns.
 *  Returns false if that time has come. */
bool kvi_os_cond_wait_until(kvi_os_cond *c, kvi_os_mutex *m, uint64_t end_ns);
void kvi_os_cond_signal(kvi_os_cond *c);
void kvi_os_cond_broadcast(kvi_os_cond *c);

/** Yields the processor, for loops that wait for another thread. */
void kvi_os_yield(void);

#endif
