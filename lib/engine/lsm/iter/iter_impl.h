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
 * 4. The iterator lends bytes from its own buffers or from a block, never from a memtable. So while
 *    it is idle, other threads can take the view and the cursor from it (iter_release.c). Both are
 *    NULL then, and the next move opens others at the same sequence number.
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
    ITER_FAILED        /* not positioned, until it is sought or renewed */
};

/** The deleted and expired keys that one move has passed in a row (iter.c). */
typedef struct kvi_lsm_iter_stretch {
    uint64_t deleted; /* number of these keys */
    uint64_t ask_at;  /* at this count, the iterator looks for a known run */
    uint64_t worth;   /* from this count on, the iterator creates a run */
    kvi_buf start;    /* one of the first of these keys; empty: nothing to report */
    kvi_lsm_run_reader reader;
} kvi_lsm_iter_stretch;

/** The entries that the iterator can return from its current block alone (iter_span.h). */
typedef struct kvi_lsm_span {
    kvi_sst_block_cursor *block; /* the block cursor under `c`; NULL: there is no span */
    uint64_t head_limit;         /* entries with a lower head are in the span */
    uint64_t seq_min;            /* range tombstones hide older entries */
} kvi_lsm_span;

struct kvi_lsm_iter {
    kvi_lsm *l;
    kvi_lsm_view *view; /* referenced; `c` iterates over it. NULL if `c` is */
    kvi_cursor *c;
    _Atomic bool busy;  /* a call is in progress */
    _Atomic bool asked; /* it was asked to release the view */
    uint64_t asked_by;  /* the request that has set `asked`; requires `snapshot_lock` */
    kvi_list link;      /* kvi_lsm.iters */
    /* Keeps entries visible at seq in later views. Not on the list if the caller has a snapshot
     * there. */
    kvi_lsm_snapshot own;
    kvi_sst_block *lent; /* block that contains the lent entry, since the view was taken; or NULL */
    enum kvi_sst_scan how;   /* how `c` reads tables */
    bool lazy;               /* only a move opens `c` */
    bool within_bounds_only; /* `c` omits parts of the view that have nothing within the bounds */
    uint32_t spare;          /* number of sources of `c` that a merge of all runs would save */
    uint64_t lost;           /* read cost of the spare sources, not charged yet (read_cost.c) */
    int64_t lost_memtable;   /* read cost that a flush would have saved; may be negative */
    uint64_t seq;
    kvi_lsm_range_filter filter; /* range tombstones that it sees */
    /* `c` omits entries that readers at or above this sequence do not see; 0: none. */
    uint64_t filtered_from;
    kvi_buf from, to; /* copies of the bounds; empty: no bound */
    uint64_t to_head; /* keys with a lower kvi_slice_head() are below `to` */
    enum kvi_lsm_iter_position place;
    int failure;          /* error of ITER_FAILED */
    char *failure_detail; /* its detail, in KVI_ERROR_DETAIL_MAX bytes; may be NULL */
    kvi_buf key, value;
    size_t charged; /* bytes charged for value, which the budget counts as lent */
    int64_t expires_ms;
    uint64_t entry_seq;
    int64_t now_ms; /* the time by which it judges expiry, if now_known */
    bool now_known;
    uint32_t skips_left; /* one more than the deleted keys that it may still skip; 0: any number */
    kvi_lsm_iter_stretch stretch;
    kvi_lsm_span span;
};

/** Returns the key of an iterator at ITER_ON_ENTRY. That of `c` is outdated within a span. */
static inline kvi_slice kvi_lsm_iter_key(const kvi_lsm_iter *it)
{
    return it->span.block ? it->span.block->c.key : it->c->key;
}

/** Adds one seek to the read cost. After a flush it would search one more table, so a memtable that
 *  scans rarely meet is not worth one. */
static inline void kvi_lsm_iter_count_seek(kvi_lsm_iter *it)
{
    it->lost += (uint64_t)it->spare * KVI_LSM_READ_COST_SEEK;
    if (it->lost_memtable < 0)
        it->lost_memtable = 0;
    it->lost_memtable -= 2 * (int64_t)KVI_LSM_READ_COST_MEMTABLE;
}

/** Adds one step to the read cost. */
static inline void kvi_lsm_iter_count_step(kvi_lsm_iter *it)
{
    it->lost += (uint64_t)it->spare * KVI_LSM_READ_COST_NEXT;
}

/* --- iter_sources.c ------------------------------------------------------------------------- */

/** A cursor, and what the iterator needs to know about its sources. */
typedef struct kvi_lsm_iter_source {
    enum kvi_sst_scan how; /* set by the caller */
    kvi_cursor *c;
    bool within_bounds_only;
    uint32_t spare;
} kvi_lsm_iter_source;

/** Opens a cursor over everything in the view within the bounds. With KVI_SST_ONE_PASS the
 *  cursor borrows the bytes of the upper bound. */
int kvi_lsm_iter_open_cursor(kvi_lsm *l, const kvi_lsm_view *v, const kvi_lsm_bounds *b,
                             const kvi_lsm_range_filter *filter, kvi_lsm_iter_source *out)
    KVI_NODISCARD;
/** Gives an iterator without a cursor this one. */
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

/** Keeps the block of the current entry until the loan ends, and counts it as lent. */
void kvi_lsm_iter_begin_loan(kvi_lsm_iter *it);
void kvi_lsm_iter_end_loan(kvi_lsm_iter *it);
/** Releases the cursor and the view, on which the position does not depend. The next move opens
 *  others. */
void kvi_lsm_iter_drop_cursor(kvi_lsm_iter *it);
/** Slow paths of kvi_lsm_iter_claim() and kvi_lsm_iter_ready(). */
void kvi_lsm_iter_keep_view(kvi_lsm_iter *it);
int kvi_lsm_iter_resume(kvi_lsm_iter *it) KVI_NODISCARD;
/** Asks all iterators to release their views. Returns the number of this request; 0: there is no
 *  iterator. */
uint64_t kvi_lsm_iters_ask(kvi_lsm *l);
/** Takes the views of idle iterators. The caller has passed a barrier since it made the request. */
void kvi_lsm_iters_take_views(kvi_lsm *l, uint64_t request);

/** Begins a call. Between calls, other threads may take the view and the cursor. */
static inline void kvi_lsm_iter_enter(kvi_lsm_iter *it)
{
    atomic_store_explicit(&it->busy, true, memory_order_relaxed);
    /* kvi_lsm_iters_release_views() has the other side. */
    kvi_os_thread_fence();
}

static inline void kvi_lsm_iter_leave(kvi_lsm_iter *it)
{
    atomic_store_explicit(&it->busy, false, memory_order_release);
}

/** Prevents other threads from taking anything until the call ends. Called after
 *  kvi_lsm_iter_enter(). There may be no cursor. */
static inline void kvi_lsm_iter_claim(kvi_lsm_iter *it)
{
    if (KVI_UNLIKELY(atomic_load_explicit(&it->asked, memory_order_acquire)))
        kvi_lsm_iter_keep_view(it);
}

/** Like kvi_lsm_iter_claim(), for a move: also makes sure that there is a cursor, and ends the loan
 * of the previous move. */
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
