/*
 * The internals of an iterator, shared only by iter_sources.c (the cursor that it moves),
 * iter_release.c (releasing the view while it is idle), iter_open.c (opening and closing),
 * iter.c (its moves) and iter_span.h (its steps within a block).
 *
 * 1. `c` is a cursor over all entries in the parts of the view, of any sequence, within the bounds
 *    and possibly beyond them.
 * 2. `place` is the iterator's position relative to `c`.
 * 3. `key` is a copy of a key: the one last sought or skipped, the current one (ITER_ON_SAVED), or
 *    one from a memtable.
 * 4. The keys and values that the iterator returns come from its own buffers or from a block, never
 *    from a memtable. So while it is idle, other threads can take the view and the cursor from it
 *    (iter_release.c). Both are NULL then, and the next move opens others at the same sequence
 *    number.
 */
#ifndef KVI_LSM_ITER_IMPL_H
#define KVI_LSM_ITER_IMPL_H

#include "engine/lsm/engine.h"
#include "engine/lsm/iter/deleted_runs.h"
#include "engine/lsm/range_read.h"
#include "engine/sstable/block_cursor.h"
#include "system/base/buf.h"
#include "system/os/thread.h"

/* A value buffer larger than this is freed when it is not needed. */
#define KVI_LSM_ITER_VALUE_KEPT_MAX ((size_t)64 << 10)

enum kvi_lsm_iter_position {
    ITER_UNPOSITIONED, /* next returns the first entry, prev the last */
    ITER_BEGIN,        /* before the first entry */
    ITER_END,          /* after the last entry */
    ITER_GAP,          /* before the first entry at or above `key` */
    ITER_ON_ENTRY,     /* on the current entry of `c` */
    ITER_ON_SAVED,     /* on the entry saved in `key` and `value`; `c` is before it */
    ITER_ON_KEY,       /* on the entry of `key`; the position of `c` does not matter */
    ITER_FAILED        /* not positioned, until the next seek or renewal */
};

/** The deleted and expired keys that one move has passed in a row (iter.c). */
typedef struct kvi_lsm_iter_stretch {
    uint64_t deleted; /* number of keys passed */
    /* When `deleted` reaches this, the iterator looks for a known run of deleted keys. */
    uint64_t ask_at;
    uint64_t worth; /* once `deleted` reaches this, the passed keys are cached as a new run */
    kvi_buf start;  /* one of the first deleted keys that were passed; empty: no run to report */
    kvi_lsm_run_reader reader;
} kvi_lsm_iter_stretch;

/** The entries that the iterator can return from its current block without consulting other cursors
 *  (iter_span.h). */
typedef struct kvi_lsm_span {
    kvi_sst_block_cursor *block; /* the block cursor under `c`; NULL: there is no span */
    uint64_t head_limit;         /* entries whose kvi_sst_head() is lower are in the span */
    uint64_t seq_min;            /* range tombstones hide the entries with a lower sequence */
} kvi_lsm_span;

struct kvi_lsm_iter {
    kvi_lsm *l;
    kvi_lsm_view *view; /* the view that `c` iterates over, with a reference; NULL if `c` is NULL */
    kvi_cursor *c;
    _Atomic bool busy;  /* a call on the iterator is in progress */
    _Atomic bool asked; /* another thread has asked the iterator to release its view */
    /* Number of the release request that has set `asked`; requires `snapshot_lock`. */
    uint64_t asked_by;
    kvi_list link; /* in kvi_lsm.iters */
    /* The iterator's own snapshot, which keeps compactions from dropping the entries visible at
     * `seq`. If the caller already has a snapshot at that sequence, `own` is not put on the
     * engine's list. */
    kvi_lsm_snapshot own;
    /* A reference to the block of the entry that was last returned, or NULL. The reference is held
     * if the value is large, or if another thread has released the idle iterator's view. */
    kvi_sst_block *lent;
    enum kvi_sst_scan how; /* how `c` reads tables */
    bool lazy;             /* `c` is not opened before the first move */
    /* `c` omits tables, or parts of tables, that have no key within the bounds. */
    bool within_bounds_only;
    uint32_t spare; /* number of sources of `c` that a full compaction would eliminate */
    /* Read cost of the sources that a compaction would eliminate, not reported yet
     * (read_cost.c). */
    uint64_t lost;
    int64_t lost_memtable; /* read cost that a flush would have saved; may be negative */
    uint64_t seq;
    kvi_lsm_range_filter filter; /* the range tombstones that the iterator sees */
    /* `c` skips tables that range tombstones hide, so it is valid only at this sequence or above.
     * 0: it skips none. */
    uint64_t filtered_from;
    kvi_buf from, to; /* copies of the bounds; empty: no bound */
    uint64_t to_head; /* keys with a lower kvi_slice_head() are below `to` */
    enum kvi_lsm_iter_position place;
    int failure;          /* the error code, if `place` is ITER_FAILED */
    char *failure_detail; /* error detail of `failure`, KVI_ERROR_DETAIL_MAX bytes; may be NULL */
    kvi_buf key, value;
    size_t charged; /* bytes of `value` that are charged to the budget as lent memory */
    int64_t expires_ms;
    uint64_t entry_seq;
    int64_t now_ms; /* the time by which expiry is judged, if now_known */
    bool now_known;
    uint32_t skips_left; /* 1 + the number of deleted keys that may still be skipped; 0: no limit */
    kvi_lsm_iter_stretch stretch;
    kvi_lsm_span span;
};

/** Returns the key of an iterator at ITER_ON_ENTRY. The fast path of iter_span.h moves only the
 *  block's cursor, so c->key may be outdated. */
static inline kvi_slice kvi_lsm_iter_key(const kvi_lsm_iter *it)
{
    return it->span.block ? it->span.block->c.key : it->c->key;
}

/** Adds one seek to the read cost. Also lowers lost_memtable, the read cost that can trigger an
 *  early flush, because after a flush each seek would search one more table. So a memtable is not
 *  flushed early if scans rarely find entries in it. */
static inline void kvi_lsm_iter_count_seek(kvi_lsm_iter *it)
{
    it->lost += (uint64_t)it->spare * KVI_LSM_READ_COST_SEEK;
    if (it->lost_memtable < 0)
        it->lost_memtable = 0;
    it->lost_memtable -= 2 * (int64_t)KVI_LSM_READ_COST_MEMTABLE;
}

/** Adds the cost of one move to the next entry to the iterator's read cost. */
static inline void kvi_lsm_iter_count_step(kvi_lsm_iter *it)
{
    it->lost += (uint64_t)it->spare * KVI_LSM_READ_COST_NEXT;
}

/* --- iter_sources.c ------------------------------------------------------------------------- */

/** A cursor, and what the iterator needs to know about its sources. */
typedef struct kvi_lsm_iter_source {
    enum kvi_sst_scan how; /* input: how the cursor reads tables */
    kvi_cursor *c;
    bool within_bounds_only;
    uint32_t spare;
} kvi_lsm_iter_source;

/** Opens a cursor over everything in the view within the bounds. With KVI_SST_ONE_PASS the
 *  cursor borrows the bytes of the upper bound. */
int kvi_lsm_iter_open_cursor(kvi_lsm *l, const kvi_lsm_view *v, const kvi_lsm_bounds *b,
                             const kvi_lsm_range_filter *filter, kvi_lsm_iter_source *out)
    KVI_NODISCARD;
/** Installs the cursor of o in an iterator that has none. */
void kvi_lsm_iter_use_source(kvi_lsm_iter *it, const kvi_lsm_iter_source *o);
/** Replaces the cursor and the view, taking over the reference to view. */
void kvi_lsm_iter_replace_cursor(kvi_lsm_iter *it, kvi_lsm_view *view,
                                 const kvi_lsm_iter_source *o);

static inline void kvi_lsm_iter_swap_filters(kvi_lsm_range_filter *a, kvi_lsm_range_filter *b)
{
    kvi_lsm_range_filter c = *a;

    *a = *b;
    *b = c;
}

/** Switches to a cursor over view at the same sequence, taking over the reference to view. On
 *  failure nothing changes. */
int kvi_lsm_iter_switch_view(kvi_lsm_iter *it, kvi_lsm_view *view) KVI_NODISCARD;

/* --- iter_release.c ------------------------------------------------------------------------- */

/** Takes a reference to the block of the current entry, and counts it as lent memory, until
 *  kvi_lsm_iter_end_loan(). */
void kvi_lsm_iter_begin_loan(kvi_lsm_iter *it);
void kvi_lsm_iter_end_loan(kvi_lsm_iter *it);
/** Releases the cursor and the view. The iterator's position must not depend on them. The next move
 *  opens new ones. */
void kvi_lsm_iter_drop_cursor(kvi_lsm_iter *it);
/** Slow paths of kvi_lsm_iter_claim() and kvi_lsm_iter_ready(). */
void kvi_lsm_iter_keep_view(kvi_lsm_iter *it);
int kvi_lsm_iter_resume(kvi_lsm_iter *it) KVI_NODISCARD;
/** Asks all iterators to release their views. Returns the number of this request; 0: there is no
 *  iterator. */
uint64_t kvi_lsm_iters_ask(kvi_lsm *l);
/** Takes the views (pinned memtables and tables) away from the idle iterators that
 *  kvi_lsm_iters_ask() has asked to release them. The caller must have executed
 *  kvi_os_thread_barrier() since that request. */
void kvi_lsm_iters_take_views(kvi_lsm *l, uint64_t request);

/** Marks the iterator as busy at the start of a call. Between calls, other threads may take away
 *  its view and its cursor. */
static inline void kvi_lsm_iter_enter(kvi_lsm_iter *it)
{
    atomic_store_explicit(&it->busy, true, memory_order_relaxed);
    /* Pairs with the barrier in kvi_lsm_iters_release_views(). */
    kvi_os_thread_fence();
}

static inline void kvi_lsm_iter_leave(kvi_lsm_iter *it)
{
    atomic_store_explicit(&it->busy, false, memory_order_release);
}

/** Prevents other threads from releasing the iterator's view and cursor until the current iterator
 *  call ends. Both may have been released already. Called after kvi_lsm_iter_enter(). */
static inline void kvi_lsm_iter_claim(kvi_lsm_iter *it)
{
    if (KVI_UNLIKELY(atomic_load_explicit(&it->asked, memory_order_acquire)))
        kvi_lsm_iter_keep_view(it);
}

/** Like kvi_lsm_iter_claim(), but for a move of the iterator. Also makes sure that the iterator has
 *  a cursor, and releases the block of the entry that the previous move returned. */
KVI_NODISCARD static inline int kvi_lsm_iter_ready(kvi_lsm_iter *it)
{
    bool asked = atomic_load_explicit(&it->asked, memory_order_acquire);

    if (KVI_UNLIKELY(asked || !it->c))
        return kvi_lsm_iter_resume(it);
    if (KVI_UNLIKELY(it->lent != NULL))
        kvi_lsm_iter_end_loan(it);
    return KV_OK;
}

#endif
