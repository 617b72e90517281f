/*
 * The only place in the library where a thread of the application waits for the engine: for space,
 * for earlier writers, for a sync, a flush or a compaction. The engine returns KVI_PENDING and
 * later wakes the waiter. The thread sleeps until then, however long that takes.
 *
 * Any thread that holds no lock and does not belong to the executor. A job may call the
 * functions that wait only for other writers.
 */
#ifndef KVI_API_WAIT_H
#define KVI_API_WAIT_H

#include "api/store.h"
#include "engine/lsm/policy/requested.h"

/** A conditional write gives up after this many attempts that concurrent writes have
 *  invalidated. */
#define KVI_API_TRIES_MAX 1000000u

/** Sets w->waiter, writes w, and waits until the write is readable. Returns KV_OK, KVI_STALE, or an
 *  error, after which nothing was written (but see kv_put() on KV_EIO). Counts write stalls. */
int kvi_api_write(kvi_api_store *s, kvi_lsm_write *w) KVI_NODISCARD;

/** Waits until a throttling delay is over. In a store without worker threads, runs background jobs
 *  meanwhile. */
void kvi_api_hold_back(kvi_api_store *s, kvi_lsm_delay *delay);

/** Writes a->write without sleeping, for the runner. Returns KVI_PENDING if there is no space for
 *  the write yet: nothing was written, and a->space tells when to try again. Otherwise behaves like
 *  kvi_api_write(), except that the caller handles a->write.delay. This function does wait for
 *  writes that other threads are about to complete. */
int kvi_api_try_write(kvi_api_store *s, kvi_api_deferred_write *a) KVI_NODISCARD;

/** Calls kvi_api_write() if later is NULL. Otherwise calls kvi_api_try_write(), and w must be
 *  &later->write. */
KVI_NODISCARD static inline int kvi_api_write_or_try(kvi_api_store *s, kvi_lsm_write *w,
                                                     kvi_api_deferred_write *later)
{
    return later ? kvi_api_try_write(s, later) : kvi_api_write(s, w);
}

void kvi_api_deferred_wait_init(kvi_api_deferred_wait *w, kvi_api_store *s);
/** Marks the waiter as handed to the engine, or to a job. */
void kvi_api_deferred_wait_begin(kvi_api_deferred_wait *w);
/** Ends the wait and wakes the runner. Does not touch w afterwards. Any thread. */
void kvi_api_deferred_wait_end(kvi_api_deferred_wait *w, int result);
/** Returns whether the wait is still pending. If not, stores the wait's result in *result. */
bool kvi_api_deferred_wait_pending(kvi_api_deferred_wait *w, int *result);
/** Sleeps until the wait has ended, and returns its result. For kv_close(). */
int kvi_api_deferred_wait_join(kvi_api_deferred_wait *w);

/** Sets *out to a precondition that holds until the physical key is written again. Waits for writes
 *  to that key that are in flight. */
int kvi_api_precondition(kvi_api_store *s, kvi_slice key, kvi_lsm_precondition *out) KVI_NODISCARD;

/** Waits until the write with the sequence seq, if another thread has one in flight, has ended. */
void kvi_api_await_write(kvi_api_store *s, uint64_t seq);

/** Waits until all writes up to seq are on disk. The write seq must already be readable, and the
 *  store must have a log. Every failure is KV_EIO, because other codes would imply that nothing was
 *  written. */
int kvi_api_sync(kvi_api_store *s, uint64_t seq) KVI_NODISCARD;

/** Delays an answer that reveals a durable write until that write is synced. err is the answer's
 *  code. seq is from kvi_lsm_unsynced(); 0: no sync is needed. If `later` is NULL, this function
 *  waits for the sync, and returns err or KV_EIO. Otherwise it raises *later to seq and returns
 *  err, and the caller must wait for the sync. */
KVI_NODISCARD static inline int kvi_api_answer_after_sync(kvi_api_store *s, int err, uint64_t seq,
                                                          uint64_t *later)
{
    if (KVI_LIKELY(seq == 0))
        return err;
    if (later)
        *later = kvi_max_u64(*later, seq);
    return later || kvi_api_sync(s, seq) == KV_OK ? err : KV_EIO;
}

/** Returns the sequence number up to which a reader must sync before it answers, like
 *  kvi_lsm_unsynced(). A KV_SERIALIZABLE member returns 0, because a majority has already synced
 *  every write in the member's copy. */
static inline uint64_t kvi_api_unsynced(kvi_api_store *s, uint64_t from, uint64_t to)
{
    return KVI_UNLIKELY(s->traits.shows_only_synced) ? 0 : kvi_lsm_unsynced(s->lsm, from, to);
}

/** Returns kvi_api_unsynced() for the version that a read has found. err is the code of that read;
 *  after a failure other than KV_ENOTFOUND, returns 0. */
static inline uint64_t kvi_api_unsynced_version(kvi_api_store *s, int err, const kvi_lsm_value *v)
{
    return !err || err == KV_ENOTFOUND ? kvi_api_unsynced(s, v->seq, v->seq) : 0;
}

/** Like kvi_api_sync(), for a call that has written nothing itself. Unlike kvi_api_sync(), it may
 *  therefore return KV_ENOSPC. */
int kvi_api_sync_earlier(kvi_api_store *s, uint64_t seq) KVI_NODISCARD;

/** Waits until all data that was readable before the call is in tables. */
int kvi_api_flush(kvi_api_store *s) KVI_NODISCARD;

/** Waits for the next step of a requested compaction. */
int kvi_api_compact_step(kvi_api_store *s, kvi_lsm_request *r) KVI_NODISCARD;

/** Returns the error of a conditional write that gave up because of concurrent writes. */
int kvi_api_conflict_error(void) KVI_NODISCARD;

#endif
