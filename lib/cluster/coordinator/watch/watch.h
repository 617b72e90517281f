/*
 * A watch in a cluster. The watches of one range share a *topic*, which marks the keys that may
 * have changed (watch_sources.h). The job of a watch reads the marked keys in rounds
 * (watch/rounds.h), by ordinary gets and iterator pages.
 *
 *   watch.c        when a round begins, and the events that its reads cause
 *   watch_reads.c  the reads, and the turns that the watches of a node take
 *
 * 1. A watch reads only while the application waits for its next event. So a slow application costs
 *    the cluster nothing, and a watch holds at most one page, or one *batch* of gets. Pages and
 *    batches grow while the reads are quick, and shrink if they are slow.
 * 2. The first round waits until all reachable replicas have confirmed their subscriptions (the
 *    topic has no *gap*), or until that wait times out (the watch has *settled*). Otherwise each
 *    confirmation would cause another listing.
 * 3. Rounds begin at least KVI_WATCH_ROUND_NS apart, so the notices of all replicas for one write
 *    cause two gets at most.
 * 4. While the topic has a gap, the watch *polls*: it lists its range after KVI_WATCH_POLL_NS, or
 *    after ten times the duration of the last listing if that is longer. After a failure it retries
 *    with a backoff up to that interval. The polls and retries of all watches begin at least
 *    KVI_WATCH_PACE_NS apart.
 * 5. Reads are divided into *lanes* by their cause (kvi_watch_lane). Each lane has KVI_WATCH_TURNS
 *    permits, the *turns*, which watches take in order. A turn allows one read, or gets of
 *    KVI_WATCH_TURN_BYTES. So any number of watches delays the application's requests by a bounded
 *    time, and the read of a change never queues behind thousands of listings, or behind reads that
 *    time out.
 * 6. With KV_WATCH_CHANGES the watch never lists. It does one get, a *probe*, in place of each
 *    listing, only to report an error if this node is cut off from the replicas.
 * 7. A watch that may have missed changes resynchronizes in pages or batches. After each of these,
 *    it reads the keys that have changed meanwhile. So a listing delays a change by only one read,
 *    and the change causes no further listing. A page and a batch are never in flight together,
 *    because an older result could then follow a newer one.
 * 8. An unreadable key or part of the range does not block the rest. The watch skips it, and
 *    retries it after a pause. But a read that times out delays the next page or batch for its
 *    whole timeout.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_COORDINATOR_WATCH_H
#define KVI_COORDINATOR_WATCH_H

#include "cluster/coordinator/watch/watch_sources.h"

#define KVI_WATCH_ROUND_NS    (10 * KVI_MS_NS)
#define KVI_WATCH_POLL_NS     KVI_SECOND_NS
#define KVI_WATCH_PACE_NS     (2 * KVI_MS_NS)
#define KVI_WATCH_TURNS       32u
#define KVI_WATCH_TURN_BYTES  ((size_t)16 << 10)
/* Size limit of one batch of gets; a small memory budget lowers it. */
#define KVI_WATCH_BATCH_BYTES ((size_t)256 << 10)
#define KVI_WATCH_PAGE_KEYS   1024u
#define KVI_WATCH_PAGE_BYTES  ((size_t)64 << 10) /* a page has at least one entry, however large */

/** A wait for the next event. The watch owns this struct until `done` is called. */
typedef struct kvi_watch_wait {
    uint64_t wait_ns;                      /* KVI_NEVER: no limit */
    const _Atomic ptrdiff_t *result_space; /* free bytes for results; reads pause at 0 or less */
    /* Set for the wait of kv_watch_open(). That wait returns no event, and ends as soon as the
     * watch is sure to notice all later changes. */
    bool opens;
    /** Called once, from the job or from a cancellation. err is the result for kv_watch_next(), and
     *  kvi_error_detail() has its text. The callback must not call any function of the watch. */
    void (*done)(struct kvi_watch_wait *wait, int err);
    /* The next fields receive the event. The caller must initialize the buffers. */
    uint8_t event; /* KV_EVENT_… */
    size_t key_len;
    kvi_buf bytes;  /* the key, and then the values */
    kvi_buf values; /* kv_value[], which point into `bytes` */
    kvi_buf sealed; /* the key's context, encoded for the client */
} kvi_watch_wait;

typedef struct kvi_cluster_watch {
    /* Set by the caller; the other fields are 0: */
    kvi_watch_range range; /* range.key is borrowed until the watch ends */
    bool forgets;          /* the watch was opened with KV_WATCH_CHANGES */
    bool alone;            /* only this node's replica answers, as in kvi_request */
    uint64_t timeout_ns;   /* timeout of each read */
    /* Memory for the keys that the watch tracks; see kvi_watch_rounds_init(). */
    kvi_watch_memory *memory;
    size_t limit;
    /** Starts a read, like kvi_coordinator_begin(). It may call `done` at once. */
    void (*begin)(void *user, kvi_request *request);
    void *user;

    /* The watch's job. kvi_coordinator_cancel_all() does not end this job, but only fails its
     * reads. */
    kvi_job job;
    kvi_follower follower;
    kvi_watch_rounds rounds;
    kvi_watch_wait *wait;
    uint64_t deadline_ns; /* when `wait` times out */
    int ended;            /* the error that has ended the watch */
    bool settled;         /* the initial wait for the subscriptions is over */
    bool wanted;          /* the application has asked for an event, so the watch may read */
    /* False while a get is needed to test that the replicas are reachable (KV_WATCH_CHANGES). */
    bool probed;
    bool yields;         /* keys with change notices are read before the next page or batch */
    bool listed;         /* the current scan of the watched range has read at least a part of it */
    uint64_t round_ns;   /* when the last round of reads began */
    uint64_t again_ns;   /* time of the next poll or retry; 0: none is planned */
    uint64_t paced_ns;   /* again_ns, delayed to keep different watches' polls apart; 0: none */
    uint64_t retry_ns;   /* the current backoff after failed reads */
    uint64_t listing_ns; /* total duration of the reads of the last listing */

    /* Used by watch_reads.c. A watch needs a *turn*, a permit from a node-wide pool, to read. */
    kvi_list reads, ended_reads; /* the reads in flight, and those that have ended, in order */
    kvi_list turn;               /* link in the queue of watches that wait for a turn to read */
    /* The pool from which the watch takes its read permits (enum kvi_watch_lane). It does not
     * change while the watch reads or waits for a permit. */
    uint8_t lane;
    /* How many of the node's limited permits for concurrent reads this watch holds. */
    uint32_t turns;
    size_t flying; /* estimated bytes of the reads in flight */
    /* Where the next page of the watched range begins; empty: at the start of the range. */
    kvi_buf after;
    size_t page_bytes, batch_bytes; /* size limits of the next page and next batch of gets */
    bool batch_is_full;             /* the last batch had as many keys as its size limit allows */
    /* Bytes and number of recent results, to compute their mean size. */
    size_t received, received_count;
} kvi_cluster_watch;

/** Starts a watch; *w must stay at its address. On KV_ENOENT or KV_ENOMEM nothing has begun. */
int kvi_cluster_watch_begin(kvi_coordinator *c, kvi_cluster_watch *w) KVI_NODISCARD;
/** Starts to wait for the next event. The watch must have no other wait. */
void kvi_cluster_watch_wait(kvi_cluster_watch *w, kvi_watch_wait *wait);
/** Ends the wait with KV_ECANCELED, if there is one. No event is lost. */
void kvi_cluster_watch_cancel(kvi_cluster_watch *w);
/** Cancels the wait, if there is one, and ends the watch. The caller may free w afterwards. */
void kvi_cluster_watch_end(kvi_cluster_watch *w);

#endif
