/*
 * Implements the storage requests of port/effects.h over the engine. A request completes at once if
 * no disk access is needed. Otherwise it is a job of the executor. In both cases
 * kvi_storage_complete() calls the request's `done`. The node's main loop calls
 * kvi_storage_complete() until nothing is left.
 *
 * 1. Writes go to the engine in the order of their requests. Those that wait at the same time form
 *    a group, which is one write of the engine. While the engine stalls a write, the writes after
 *    it wait, and nothing else does.
 * 2. One sync runs at a time, for all requests that were made before it began. A request with seq 0
 *    completes without a sync. Without a write-ahead log, a sync is a flush.
 * 3. A job uses only its own data, and returns its result under a lock. Everything else belongs to
 *    the owner thread.
 * 4. No request is refused, because the modules limit their requests themselves. If there is no
 *    memory for a job, the request fails with KV_ENOMEM.
 * 5. While the engine throttles writers, a timer *holds* each group for its delay; no thread
 *    sleeps. Only the part of a delay beyond one second counts as a wait for the disk.
 * 6. A repair asks for hundreds of pages at once. Only a few are submitted to the executor at a
 *    time, so that flushes and compactions do not queue behind them all. Pages run one at a time,
 *    with pauses, while the engine throttles writers or a sync has waited for half a second. This
 *    slow pace lasts for another six seconds afterwards. The pages of hinted handoff are slowed
 *    too. None of these limits applies to scans with `visit` or `background`.
 * 7. An append to the log blocks on a busy disk. With `offloads`, the owner thread is the host's
 *    event loop, which must not block. Jobs then pass the groups to the engine, prefetch blocks,
 *    and measure the free disk space while it is low.
 * 8. A scan for a client begins on the owner thread. A job continues it, at the same snapshot, only
 *    if it needs the disk or turns out to be long.
 */
#ifndef KVI_STORAGE_STORAGE_H
#define KVI_STORAGE_STORAGE_H

#include "cluster/port/effects.h"
#include "cluster/port/tombstone_runs.h"
#include "engine/lsm/lsm.h"

#define KVI_STORAGE_GROUP_OPS   512u /* most operations in a group, unless one request has more */
#define KVI_STORAGE_GROUP_BYTES (size_t)(128u << 10)

typedef struct kvi_storage {
    const kvi_os_env *env; /* env and lsm are borrowed */
    kvi_lsm *lsm;
    bool logged;
    /* If true, executor jobs write to the write-ahead log, so that the owner thread never blocks on
     * it. Must be set before the first write. */
    bool offloads;
    void (*wake)(void *user); /* called when a job has returned; any thread */
    void *user;
    /* Completed requests whose `done` callback has yet to be called. */
    kvi_list reads, writes, syncs, scans;
    /* The waiting writes, in order. While `writing` is set, the first `grouped` of them are in the
     * engine. The first `apart` of them are retried one by one, because their group has failed. */
    kvi_list write_queue;
    uint32_t grouped;
    uint32_t apart;
    kvi_lsm_write write;
    kvi_lsm_op *ops;
    uint32_t ops_cap;
    bool writing;
    bool stalled; /* the stall of the current write is already counted in `stalls` */
    /** The number of write stalls, their total time, and the start time of the last stall. */
    uint64_t stalls, stall_ns, stalled_at;
    kvi_lsm_waiter write_waiter;
    kvi_os_job write_job;
    kvi_lsm_delay delay;
    /* When the throttled group of writes may be written; 0: no group is delayed. */
    uint64_t held_until_ns;
    uint64_t held_ns;       /* total throttling delay */
    uint64_t measure_at_ns; /* earliest time for the next measurement of free disk space */
    kvi_list sync_queue;    /* the requests for the next sync */
    kvi_list sync_now;      /* the requests that the running sync serves */
    /* Reads that wait until the value that they found is synced (kvi_store_read.reported). */
    kvi_list unsynced_reads;
    kvi_os_job sync_job;
    kvi_lsm_waiter sync_waiter;
    uint64_t sync_seq;
    uint64_t synced_seq; /* highest sequence number of a successful sync: the node's watermark */
    const kvi_store_sync *unnoted; /* the pending kvi_storage_sync_unnoted(), or NULL */
    bool syncing;
    uint64_t sync_began_at;
    uint32_t disk_reads;      /* reads that wait for the disk */
    uint64_t read_at;         /* when a disk read last returned, or the first pending one began */
    kvi_store_ingest *ingest; /* the ingestion in progress, or NULL */
    kvi_lsm_waiter ingest_waiter;
    bool ingest_ended;           /* the ingestion's `done` callback has yet to be called */
    kvi_list page_queue;         /* scan jobs that wait to be submitted to the executor */
    uint32_t pages;              /* number of scan jobs at the executor */
    uint64_t page_began_ns;      /* when the last scan job went to the executor */
    uint64_t pages_resume_ns;    /* when the pause between scan jobs ends; 0: there is none */
    uint64_t throttled_until_ns; /* until this time, scans yield to throttled writers */
    /* Known runs of deleted keys; each write and ingestion is reported to this cache. */
    kvi_runs runs;
    uint32_t jobs; /* number of jobs that were submitted, and have not returned */
    bool closing;  /* reads and scans that are requested from now on are canceled */
    /* The next fields hold the results of other threads, and are protected by `lock`. */
    kvi_os_mutex lock;
    kvi_list back;
    bool write_back, sync_back, ingest_back;
    int write_result, sync_result;
    /** True if another thread has stored the result of a write, sync or other job. The owner reads
     *  this without the lock. */
    atomic_bool any_back;
    /* Set when a job, or a request without `for_client`, has completed. The node then recomputes
     * when its timers are due, and clears the flag. */
    bool background_done;
} kvi_storage;

void kvi_storage_init(kvi_storage *s, const kvi_os_env *env, kvi_lsm *lsm, bool logged,
                      void (*wake)(void *), void *user);
/** Frees the memory of s, for which kvi_storage_idle() must be true. */
void kvi_storage_deinit(kvi_storage *s);

void kvi_storage_read(kvi_storage *s, kvi_store_read *r);
void kvi_storage_write(kvi_storage *s, kvi_store_write *w);
void kvi_storage_sync(kvi_storage *s, kvi_store_sync *y);
/** Like kvi_storage_sync(), but does not raise synced_seq, the highest synced sequence number (the
 *  node's watermark). The node uses this function to sync the record in which it stores watermarks
 *  (identity/watermarks.h). Only one such request may be pending. */
void kvi_storage_sync_unnoted(kvi_storage *s, kvi_store_sync *y);
void kvi_storage_scan(kvi_storage *s, kvi_store_scan *c);
void kvi_storage_ingest(kvi_storage *s, kvi_store_ingest *g);

/** Reads a physical key into out, on the calling thread. KV_ENOTFOUND; KVI_AGAIN: the read needs
 *  the disk, and memory_only is set. */
KVI_NODISCARD static inline int kvi_storage_get(kvi_lsm *lsm, kvi_slice key, bool memory_only,
                                                kvi_buf *out)
{
    /* Objects carry their own expiry, so read with the time INT64_MIN, at which the engine expires
     * nothing. */
    kvi_lsm_get g = {key, KVI_LSM_SEQ_LATEST, INT64_MIN, memory_only};

    return kvi_lsm_get_copy(lsm, &g, out, NULL);
}

/** Runs the `done` callback of each completed request. It may also run those of requests that
 *  complete during the call. Returns true if there were any. The main loop repeats the call until
 *  it returns false. */
bool kvi_storage_complete(kvi_storage *s);
/** Starts one sync for the queued requests, unless a sync is running. Called at the end of an
 *  iteration of the main loop, so that the sync covers all writes of that iteration. */
void kvi_storage_start_sync(kvi_storage *s);

static inline bool kvi_storage_has_sync_to_start(const kvi_storage *s)
{
    return !(kvi_list_empty(&s->sync_queue) && kvi_list_empty(&s->unsynced_reads)) && !s->syncing;
}

/** Returns true if kvi_storage_complete() or kvi_storage_start_sync() has something to do. */
static inline bool kvi_storage_ready(kvi_storage *s)
{
    if (!kvi_list_empty(&s->reads) || !kvi_list_empty(&s->writes) || !kvi_list_empty(&s->syncs) ||
        !kvi_list_empty(&s->scans) || kvi_storage_has_sync_to_start(s) ||
        (!s->writing && !kvi_list_empty(&s->write_queue)))
        return true;
    return s->any_back;
}

/** Returns when kvi_storage_complete() must run to resume a throttled write or a paused scan;
 *  UINT64_MAX: never. */
static inline uint64_t kvi_storage_deadline(const kvi_storage *s)
{
    if (KVI_LIKELY((s->held_until_ns | s->pages_resume_ns) == 0))
        return UINT64_MAX;
    return kvi_min_u64(s->held_until_ns > 0 ? s->held_until_ns : UINT64_MAX,
                       s->pages_resume_ns > 0 ? s->pages_resume_ns : UINT64_MAX);
}
bool kvi_storage_idle(const kvi_storage *s);

/** Returns how long the current write or the pending reads have waited for the disk, or 0. */
static inline uint64_t kvi_storage_access_wait_ns(const kvi_storage *s, uint64_t now_ns)
{
    uint64_t since = now_ns;

    if (s->writing)
        since = kvi_min_u64(since, s->stalled_at);
    if (s->disk_reads > 0)
        since = kvi_min_u64(since, s->read_at);
    return now_ns - since;
}

/** Returns how long the running sync has taken so far, or 0. Also returns 0 without a write-ahead
 *  log: a sync is then a memtable flush, which can take long even on a healthy disk. */
static inline uint64_t kvi_storage_sync_wait_ns(const kvi_storage *s, uint64_t now_ns)
{
    return s->syncing && s->logged ? now_ns - kvi_min_u64(now_ns, s->sync_began_at) : 0;
}

/** Returns how long the disk has kept any request waiting. */
static inline uint64_t kvi_storage_wait_ns(const kvi_storage *s, uint64_t now_ns)
{
    if (!s->syncing && !s->writing && s->disk_reads == 0)
        return 0;
    return kvi_max_u64(kvi_storage_access_wait_ns(s, now_ns), kvi_storage_sync_wait_ns(s, now_ns));
}

/** These two functions implement kvi_cluster.disk_is_low and kvi_cluster.lends_reserve. If
 *  s->offloads is set, they use the last measurement and do not ask the file system. */
bool kvi_storage_disk_is_low(kvi_storage *s);
bool kvi_storage_lends_reserve(kvi_storage *s);

/* scan.c, for storage.c and write.c */

/** Submits waiting scan jobs to the executor, unless scans pause for throttled writers. */
void kvi_storage_submit_pages(kvi_storage *s);
/** Records that the engine throttles writers now, so that scans pause between their pages for the
 *  next seconds. */
void kvi_storage_note_throttling(kvi_storage *s);

/* write.c, for storage.c */

/** Passes waiting writes to the engine until one is stalled or throttled. */
void kvi_storage_write_next(kvi_storage *s);
/** Retries or completes the pending write, when the engine or the write's job reports `result`. */
void kvi_storage_write_decided(kvi_storage *s, int result);

#endif
