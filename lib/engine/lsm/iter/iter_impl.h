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
    uint64_t deleted; /* number of keys passed */
    uint64_t ask_at;  /* at this count, the iterator looks for a known run of deleted keys */
    uint64_t worth;   /* from this count on, the keys are remembered as a new run */
    kvi_buf start;    /* one of the first keys passed; empty: nothing to report */
    kvi_lsm_run_reader reader;
} kvi_lsm_iter_stretch;

/** The entries that the iterator can return from its current block alone (iter_span.h). */
typedef struct kvi_lsm_span {
    kvi_sst_block_cursor *block; /* the block cursor under `c`; NULL: there is no span */
    uint64_t head_limit;         /* entries whose kvi_sst_head() is lower are in the span */
    uint64_t seq_min;            /* range tombstones hide the entries with a lower sequence */
} kvi_lsm_span;

struct kvi_lsm_iter {
    kvi_lsm *l;
    kvi_lsm_view *view; /* the view that `c` iterates over, with a reference; NULL if `c` is NULL */
    kvi_cursor *c;
    _Atomic bool busy;  /* a call is in progress */
    _Atomic bool asked; /* another thread has asked the iterator to release its view */
    uint64_t asked_by;  /* the request that has set `asked`; requires `snapshot_lock` */
    kvi_list link;      /* in kvi_lsm.iters */
    /* The iterator's own snapshot, which keeps the entries at `seq` in later views. If the caller
     * already has a snapshot at that sequence, `own` is not put on the engine's list. */
    kvi_lsm_snapshot own;
    /* A reference to the block of the entry that was last returned, or NULL. The reference is held
     * if the value is large, or if another thread has taken away the view. */
    kvi_sst_block *lent;
    enum kvi_sst_scan how;   /* how `c` reads tables */
    bool lazy;               /* `c` is not opened before the first move */
    bool within_bounds_only; /* `c` omits parts of the view that have nothing within the bounds */
    uint32_t spare;          /* number of sources of `c` that a full compaction would save */
    uint64_t lost;           /* read cost of the `spare` sources, not charged yet (read_cost.c) */
    int64_t lost_memtable;   /* read cost that a flush would have saved; may be negative */
    uint64_t seq;
    kvi_lsm_range_filter filter; /* the range tombstones that the iterator sees */
    /* `c` skips tables that range tombstones hide, so it is valid only at this sequence or above.
     * 0: it skips none. */
    uint64_t filtered_from;
    kvi_buf from, to; /* copies of the bounds; empty: no bound */
    uint64_t to_head; /* keys with a lower kvi_slice_head() are below `to` */
    enum kvi_lsm_iter_position place;
    int failure;          /* error of ITER_FAILED */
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

/** Adds one seek to the read cost. Also lowers the cost that counts towards an early flush of the
 *  memtable, because after a flush each seek would search one more table. So a memtable that scans
 *  rarely meet is not flushed early. */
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
/** Takes the views of the idle iterators that kvi_lsm_iters_ask() has asked. The caller must have
 *  executed kvi_os_thread_barrier() since that request. */
void kvi_lsm_iters_take_views(kvi_lsm *l, uint64_t request);

/** Begins a call. Between calls, other threads may take the view and the cursor. */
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

/** Prevents other threads from taking the view and the cursor until the call ends. The view and the
 *  cursor may be gone already. Called after kvi_lsm_iter_enter(). */
static inline void kvi_lsm_iter_claim(kvi_lsm_iter *it)
{
    if (KVI_UNLIKELY(atomic_load_explicit(&it->asked, memory_order_acquire)))
        kvi_lsm_iter_keep_view(it);
}

/** Like kvi_lsm_iter_claim(), for a move: also makes sure that there is a cursor, and releases the
 *  block of the entry that the previous move returned. */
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
