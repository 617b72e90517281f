/*
 * Frees the disk space of garbage that ordinary compactions leave behind. Garbage is deleted,
 * overwritten or expired data, and is estimated by sampling the tables (sampling.h). Ordinary
 * compactions are triggered by the sizes of runs and by counts of entries. So they stop when writes
 * stop, and miss large values.
 *
 * A *collection* flushes the memtable, samples each table, oldest first, and compacts the keys of
 * the tables with much garbage as kv_compact() does (requested.h). A collection has the lowest
 * priority. With ample disk space its compactions are large, so that they reach the last level at
 * once.
 *
 * 1. A sampling of all tables is due after each change: a write, a new version, the end of a
 *    snapshot, or the time at which enough of the last sample has expired.
 * 2. If writes have stopped, a collection begins when a quarter of the bytes is garbage. So the
 *    tables of a store at rest have at most 1.5 times the live data, plus a constant. The constant
 *    is three quarters of a memtable: garbage below half a memtable is ignored, and the sampling
 *    error adds the rest.
 * 3. While writes go on, samplings are rare, and a collection begins only when half of the bytes
 *    are garbage. Ordinary workloads stay below that, and pay nothing. But many new deletes cause a
 *    sampling at once, and then a collection begins when a third of the bytes are garbage. So a
 *    busy queue of large values stays below twice its live data.
 * 4. A collection rewrites the store at most once for each level that has data. So its cost is in
 *    proportion to what it frees, and a snapshot causes no rewrites of the data that it pins.
 * 5. Samplings that find nothing become rarer, and so do collections that free nothing. A
 *    collection that a full disk or damaged tables block is repeated after a minute at most.
 * 6. A store sets no timer unless a sampling or other timed work is pending (garbage/timer.c).
 * 7. Expired values can be dropped without a merge with newer tables. So if the newer tables
 *    replace few values, a collection leaves these tables alone, and tables of different ages stay
 *    apart. The compaction policy (policy.h) also learns from the samplings whether few values are
 *    replaced. While the oldest data expires, a sampling is repeated whenever half of the store is
 *    new.
 * 8. Garbage that the caller reports (kvi_lsm_reclaim()) needs no sampling. Its collection merges
 *    all writes up to the report into the last level, and begins again after a failure. The caller
 *    limits the rate of its reports. So such a collection neither obeys nor changes the backoff
 *    after fruitless samplings and collections (5).
 *
 * The compaction task calls these functions, except where a function says otherwise.
 */
#ifndef KVI_LSM_GARBAGE_H
#define KVI_LSM_GARBAGE_H

#include "engine/lsm/sampling.h"
#include "system/base/retry.h"

/* After this time without a write, the store counts as idle. */
#define KVI_LSM_IDLE_NS KVI_SECOND_NS

struct kvi_lsm_pick;
struct kvi_lsm_pick_limits;

enum kvi_lsm_garbage_phase {
    KVI_LSM_GARBAGE_RESTING,
    KVI_LSM_GARBAGE_SAMPLING, /* sampling all tables */
    KVI_LSM_GARBAGE_FLUSHING,
    KVI_LSM_GARBAGE_SEARCHING, /* searching for the next table with much garbage */
    KVI_LSM_GARBAGE_COMPACTING /* compacting the keys of the table that was found */
};

typedef struct kvi_lsm_collection {
    uint64_t seq; /* the collection covers the writes up to this sequence */
    /* The garbage collection covers the tables whose file numbers are below this one. 0: the
     * collection is for garbage that kvi_lsm_reclaim() has reported. */
    uint64_t first_file;
    uint64_t next_file; /* the collection has finished the tables with lower file numbers */
    /* The size of all tables, and the counter of flushed bytes, when the collection began. */
    uint64_t bytes, flush_bytes;
    bool compacted; /* the collection has picked a compaction */
    /* While compacting: the lower bound of the key range to compact, followed by its upper bound.
     * Empty: all keys. */
    kvi_buf keys;
    /* While compacting: only tables that hold writes up to this sequence are compacted. */
    uint64_t keys_seq;
    size_t from_len; /* length of the lower bound in `keys` */
} kvi_lsm_collection;

/** The state of garbage collection. Fields in ns are monotonic times, those in ms the store's
 *  time. */
typedef struct kvi_lsm_garbage {
    /* True if the next write must set the garbage collection timer. `write_lock` protects this flag
     * and the timer. */
    bool asleep;
    /* If a snapshot below this sequence ends, the garbage collection timer must be set, because the
     * data that the snapshot has kept may then be garbage. 0: such a snapshot has ended already. */
    _Atomic uint64_t pinned_below;
    /* When a snapshot that was taken before this time ends, the garbage collection timer must be
     * set, because that snapshot has kept expired data from being freed. */
    _Atomic int64_t pinned_before_ms;
    /* kvi_lsm_reclaim() has reported garbage among the writes up to this sequence; 0: none. */
    _Atomic uint64_t reported_seq;
    enum kvi_lsm_garbage_phase phase;
    /* Three values as of the last check: the newest published sequence, the size of all tables, and
     * the number of flushes. */
    uint64_t seen_seq, seen_bytes, seen_flushes;
    uint64_t written_ns; /* when a write was last noticed */
    bool due;
    uint64_t due_ns; /* when the next sampling became due, or when the last one began */
    bool busy;       /* the last sampling for garbage began while the store was being written */
    bool deleting;   /* the last sampling for garbage was triggered by new deletes */
    /* The lowest number of tombstones in the tables since new deletes last triggered a sampling of
     * garbage. */
    uint64_t seen_deletes;
    uint64_t sampled_flush_bytes; /* stats.flush_bytes at the last sampling */
    bool few_replaced; /* the last sampling of the tables found few overwritten or deleted values */
    kvi_retry samplings;     /* the backoff between samplings of an idle store */
    kvi_retry collections;   /* the backoff after collections that have freed nothing */
    uint64_t flush_until_ns; /* when a garbage collection stops waiting for its memtable flush */
    /* When enough values will have expired to sample for garbage again; 0: never. */
    int64_t expiry_ms;
    kvi_lsm_sampling sampling;
    kvi_lsm_collection collection;
} kvi_lsm_garbage;

/** Initializes the state of garbage collection. The engine must be zeroed, except for its
 *  allocator. */
void kvi_lsm_garbage_init(kvi_lsm *l);
void kvi_lsm_garbage_deinit(kvi_lsm *l);

/** Makes the end of any existing snapshot set the compaction task's timer, because the data that
 *  the snapshot keeps may then become garbage. Called before the next compaction reads the list of
 *  snapshots. */
void kvi_lsm_garbage_watch_snapshots(kvi_lsm *l);

/** Does one step of garbage collection: samples the tables, or sets *out to a compaction within
 *  `limits`, or sets the compaction task's timer for later work. Called if no other compaction is
 *  due. *out is empty on entry. */
void kvi_lsm_garbage_pick(kvi_lsm *l, const kvi_version *v, const struct kvi_lsm_retention *readers,
                          const struct kvi_lsm_pick_limits *limits, struct kvi_lsm_pick *out);

/** Ends the garbage collection, pauses the re-encryption of tables with a new secret
 *  (conversion.h), and sets the timer for a retry. Called after any compaction has failed. */
void kvi_lsm_garbage_failed(kvi_lsm *l);

/** Sets the timer of the compaction task to the earliest of delay_ns, the next expiry, the next
 *  re-encryption of a table, the next save of the store's time, and the shrinking of the log. If
 *  `asleep` is set, the next write sets the timer again. */
void kvi_lsm_timer_set(kvi_lsm *l, uint64_t delay_ns, bool asleep);

/** Sets the timer of the compaction task to a short delay, because a change may have left garbage.
 *  Any thread. Requires `write_lock`. */
void kvi_lsm_garbage_wake(kvi_lsm *l);

/** Makes the end of any snapshot that was taken before expired_ms set the compaction task's timer,
 *  because such a snapshot keeps expired data alive. Called by the compaction task. */
static inline void kvi_lsm_garbage_watch_expiry(kvi_lsm_garbage *g, int64_t expired_ms)
{
    if (expired_ms > atomic_load(&g->pinned_before_ms))
        atomic_store(&g->pinned_before_ms, expired_ms);
}

/** Called when the snapshot s has ended. If s has kept garbage alive, sets the compaction task's
 *  timer. s may belong to an iterator. Any thread that holds no lock. */
void kvi_lsm_garbage_snapshot_ended(kvi_lsm *l, const kvi_lsm_snapshot *s);

#endif
