/*
 * The memory budget of a store: one limit for all its memory, and the bytes that each consumer
 * holds. Thread-safe, and lock-free except for the *reclaimer*, the callback by which the block
 * cache evicts blocks on demand.
 *
 * 1. `used` is the sum of the bytes that all consumers hold.
 * 2. kvi_budget_reserve() never raises `used` above the limit. If space is missing, it first calls
 *    the reclaimer (the block cache, which evicts unpinned blocks). kvi_budget_charge() always
 *    succeeds. It accounts for memory that already exists, for example a pinned block.
 * 3. A consumer releases exactly the bytes that it has reserved or charged, under the same consumer
 *    id.
 * 4. Memory that is lent to callers does not block writes: after a writer has waited for memory in
 *    vain, a memtable may exceed the limit by the lent bytes and the pinned blocks. Otherwise
 *    writes could wait forever: idle iterators release their blocks only at the next flush, and
 *    that flush needs the new memtable.
 * 5. The reclaimer is asked to keep `headroom` bytes free, for small allocations that are charged
 *    late or never. All other consumers may use these bytes.
 */
#ifndef KVI_BASE_BUDGET_H
#define KVI_BASE_BUDGET_H

#include <stdatomic.h>

#include "system/base/base.h"

/* The budget counts as scarce once less than the budget divided by this number is left. The margin
 * is for work in progress, whose memory use still grows. */
#define KVI_BUDGET_MARGIN_DIVISOR 8u

enum kvi_budget_consumer {
    KVI_BUDGET_MEMTABLE,
    KVI_BUDGET_CACHE,
    KVI_BUDGET_TABLE,  /* indexes and filters of open tables */
    KVI_BUDGET_WORK,   /* buffers of flush, compaction, recovery, iterators */
    KVI_BUDGET_RESULT, /* values lent to callers */
    KVI_BUDGET_FILE,   /* files of an in-memory store */
    KVI_BUDGET_TREE,   /* Merkle trees of a replica */
    KVI_BUDGET_NET,    /* queued messages, and objects that replicas have yet to confirm */
    KVI_BUDGET_COUNT
};

/** Releases up to `want` bytes from the budget and returns the number released. Must not call
 *  kvi_budget_reserve(). Runs on any thread. */
typedef size_t kvi_budget_reclaim_fn(void *user, size_t want);

typedef struct kvi_budget {
    size_t limit;
    size_t headroom; /* bytes that the block cache keeps free; set before the budget is shared */
    _Atomic size_t used;
    _Atomic size_t lent;  /* the part of `used` that is held by results and idle iterators */
    _Atomic bool pressed; /* a writer got no memory, so a memtable may exceed the limit */
    /* Bytes of evicted blocks that `used` no longer counts, but that are not freed yet, because
     * readers may still use them. */
    _Atomic size_t leaving;
    _Atomic size_t held[KVI_BUDGET_COUNT];
    kvi_budget_reclaim_fn *reclaim; /* set before the budget is shared, or NULL */
    void *reclaim_user;
} kvi_budget;

void kvi_budget_init(kvi_budget *b, size_t limit);

/** Sets the function that frees memory on demand. Called before other threads use the budget. */
void kvi_budget_set_reclaim(kvi_budget *b, kvi_budget_reclaim_fn *fn, void *user);

/** Returns KV_OK or KV_ENOMEM (and sets the thread's error detail). Asks the block cache to evict
 *  if space is missing. */
int kvi_budget_reserve(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes)
    KVI_NODISCARD;

/** Like kvi_budget_reserve(), but never asks the block cache to evict. Returns false if the bytes
 *  do not fit. The block cache itself uses this function. */
bool kvi_budget_try(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes) KVI_NODISCARD;

void kvi_budget_charge(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes);

/** Asks the block cache to evict if these bytes do not fit. For memory that is about to be
 *  allocated, and is charged afterwards. The caller holds no lock of the cache. */
void kvi_budget_make_space(kvi_budget *b, size_t bytes);

/** Calls kvi_budget_make_space(), then kvi_budget_charge(). */
void kvi_budget_charge_reclaiming(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes);

/** These two functions record that the application holds bytes for an unlimited time, and that it
 *  has returned them. The bytes are charged already. */
void kvi_budget_lend(kvi_budget *b, size_t bytes);
void kvi_budget_end_lend(kvi_budget *b, size_t bytes);

/** Sets whether reservations for memtables may exceed the budget's limit by the amount of lent
 *  memory, which is the memory that the application holds. One thread at a time. */
void kvi_budget_allow_lent_excess(kvi_budget *b, bool pressed);
void kvi_budget_release(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes);

/** Changes a charge for lent memory from `before` to `after` bytes. Lent memory is memory that the
 *  application holds. A larger charge may make the block cache evict, so the caller holds no lock
 *  of the cache. */
static inline void kvi_budget_charge_lent(kvi_budget *b, enum kvi_budget_consumer consumer,
                                          size_t before, size_t after)
{
    if (after > before) {
        kvi_budget_charge_reclaiming(b, consumer, after - before);
        kvi_budget_lend(b, after - before);
    } else if (after < before) {
        kvi_budget_end_lend(b, before - after);
        kvi_budget_release(b, consumer, before - after);
    }
}

static inline size_t kvi_budget_held(const kvi_budget *b, enum kvi_budget_consumer consumer)
{
    return atomic_load_explicit(&b->held[consumer], memory_order_relaxed);
}

/** Returns true if the budget is nearly used up even without the cache, so new work has to take
 *  less. Values that the application has not released do not count, because no work can free
 *  them. */
static inline bool kvi_budget_is_scarce(const kvi_budget *b)
{
    size_t used = atomic_load_explicit(&b->used, memory_order_relaxed);

    return used > b->limit - b->limit / KVI_BUDGET_MARGIN_DIVISOR +
                      kvi_budget_held(b, KVI_BUDGET_CACHE) + kvi_budget_held(b, KVI_BUDGET_RESULT);
}

#endif
