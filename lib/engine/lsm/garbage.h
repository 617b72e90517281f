/*
 * Frees the disk space of garbage (sampling.h) that other compactions leave. Those are due by the
 * sizes of runs and by counts of entries, so they stop with the writes, and miss large values.
 *
 * A *collection* flushes the memtable, samples each table, oldest first, and compacts the keys of
 * those with much garbage as kv_compact() does (requested.h). It has the lowest priority. With
 * ample disk space its steps are wide, so that they reach the last level at once.
 *
 * 1. A sampling of all tables is due after each change: a write, a new version, the end of a
 *    snapshot, or the time at which enough of the last sample has expired.
 * 2. If writes have stopped, a collection begins when a quarter of the bytes is garbage. So the
 *    tables of a store at rest have at most 1.5 times the live data, plus a constant: garbage below
 *    half a memtable is ignored, and with the error of sampling that is three quarters of one.
 * 3. While writes go on, samplings are rare, and half of the bytes must be garbage. Ordinary
 *    workloads stay below that, and pay nothing. But many new deletes cause a sampling at once,
 *    and then a third is enough. So a busy queue of large values stays below twice its live data.
 * 4. A collection rewrites at most the store, once for each level that has data. So its cost is in
 *    proportion to what it frees, and a snapshot causes no rewrites of the data that it pins.
 * 5. Samplings that find nothing become rarer. So do collections that free nothing. One that a full
 *    disk or damaged tables block is repeated after a minute at most.
 * 6. A store without a due sampling or other timed work sets no timer (garbage/timer.c).
 * 7. Expired values are dropped without newer tables. So a collection leaves those alone if they
 *    replace little, and tables of different ages stay apart. So does the policy (policy.h), which
 *    learns that from the samplings. They are then repeated whenever half of the store is new.
 * 8. Garbage that the caller reports (kvi_lsm_reclaim()) needs no sampling. Its collection merges
 *    all writes up to the report into the last level, and begins again after a failure. The caller
 *    limits its rate, so it neither obeys nor changes the pauses of (5).
 *
 * The compaction task, except where a function says otherwise.
 */
#ifndef KVI_LSM_GARBAGE_H
#define KVI_LSM_GARBAGE_H

#include "engine/lsm/sampling.h"
#include "system/base/retry.h"

#define KVI_LSM_IDLE_NS KVI_SECOND_NS /* without a write for this long, the store is at rest */

struct kvi_lsm_pick;
struct kvi_lsm_pick_limits;

enum kvi_lsm_garbage_phase {
    KVI_LSM_GARBAGE_RESTING,
    KVI_LSM_GARBAGE_SAMPLING, /* sampling all tables */
    KVI_LSM_GARBAGE_FLUSHING,
    KVI_LSM_GARBAGE_SEARCHING, /* searching for the next table with much garbage */
    KVI_LSM_GARBAGE_COMPACTING /* compacting the keys of that table */
};

typedef struct kvi_lsm_collection {
    uint64_t seq;        /* it covers the writes up to here */
    uint64_t first_file; /* covers tables with lower numbers; 0: it collects reported garbage */
    uint64_t next_file;  /* it is done with the tables with lower numbers */
    /* When it began: the size of the tables, and the counter of flushed bytes. */
    uint64_t bytes, flush_bytes;
    bool compacted;    /* it has picked a compaction */
    kvi_buf keys;      /* COMPACTING: the lower bound of the keys, then the upper one; empty: all */
    uint64_t keys_seq; /* COMPACTING: the tables with writes up to here take part (7) */
    size_t from_len;   /* COMPACTING: length of the lower bound */
} kvi_lsm_collection;

/** Times are monotonic, unless they are in ms. */
typedef struct kvi_lsm_garbage {
    bool asleep; /* the next write must set the timer; `write_lock` protects it, and the timer */
    /* The end of a snapshot below this sequence must set the timer; 0: one has ended. */
    _Atomic uint64_t pinned_below;
    /* So must the end of a snapshot from before this time, because it keeps expired data. */
    _Atomic int64_t pinned_before_ms;
    _Atomic uint64_t reported_seq; /* writes up to here have left reported garbage (8); 0: none */
    enum kvi_lsm_garbage_phase phase;
    uint64_t seen_seq, seen_bytes, seen_flushes; /* the store when it was last checked */
    uint64_t written_ns;                         /* when a write was last noticed */
    bool due;
    uint64_t due_ns;              /* when the sampling became due, or when the last one began */
    bool busy;                    /* the last sampling began while writes went on */
    bool deleting;                /* new deletes have caused the last sampling */
    uint64_t seen_deletes;        /* fewest deletes in the tables since deletes caused a sampling */
    uint64_t sampled_flush_bytes; /* the counter of flushed bytes at the last sampling */
    bool few_replaced;            /* the last sampling found few overwritten or deleted values */
    kvi_retry samplings;          /* the backoff between samplings of a store at rest */
    kvi_retry collections;        /* the backoff after collections that have freed nothing */
    uint64_t flush_until_ns;      /* FLUSHING: end of the wait */
    int64_t expiry_ms;            /* when expiry makes a sampling due; 0: never */
    kvi_lsm_sampling sampling;
    kvi_lsm_collection collection;
} kvi_lsm_garbage;

/** Requires that the engine is zeroed, except for its allocator. */
void kvi_lsm_garbage_init(kvi_lsm *l);
void kvi_lsm_garbage_deinit(kvi_lsm *l);

/** Called before the snapshots for a pick are read. The end of one of them sets the timer. */
void kvi_lsm_garbage_watch_snapshots(kvi_lsm *l);

/** Called if no other compaction is due. Does a step of a sampling, or picks a compaction within
 *  the limits, or sets the timer. *out has no pick on entry. */
void kvi_lsm_garbage_pick(kvi_lsm *l, const kvi_version *v, const struct kvi_lsm_retention *readers,
                          const struct kvi_lsm_pick_limits *limits, struct kvi_lsm_pick *out);

/** Called after any compaction has failed. Ends the collection, pauses the conversion, and sets the
 *  timer for a retry. */
void kvi_lsm_garbage_failed(kvi_lsm *l);

/** Sets the timer to delay_ns, the next expiry, the next conversion of a table or the shrinking of
 *  the log, whichever is first. If `asleep` is set, the next write sets the timer again. */
void kvi_lsm_timer_set(kvi_lsm *l, uint64_t delay_ns, bool asleep);

/** Sets the timer, because something has changed. Any thread. Requires `write_lock`. */
void kvi_lsm_garbage_wake(kvi_lsm *l);

/** Makes the end of a snapshot from before expired_ms set the timer. For the compaction task. */
static inline void kvi_lsm_garbage_watch_expiry(kvi_lsm_garbage *g, int64_t expired_ms)
{
    if (expired_ms > atomic_load(&g->pinned_before_ms))
        atomic_store(&g->pinned_before_ms, expired_ms);
}

/** Called after a snapshot, or that of an iterator, has ended. Any thread that holds no lock. */
void kvi_lsm_garbage_snapshot_ended(kvi_lsm *l, const kvi_lsm_snapshot *s);

#endif
