/*
 * The memory budget; see the header for the contract.
 *
 * A reservation adds to `used` first, then to the consumer's `held`. A release subtracts from
 * `held` first, then from `used`. So `used` is never less than the sum of `held`, and equals it
 * while no call is in progress.
 */
#include "system/base/budget.h"

#include "system/base/check.h"
#include "system/base/error.h"

/* Maximum number of times that one reservation asks the cache to evict. One time may not be enough,
 * because other threads may take the released bytes first. */
#define BUDGET_RECLAIM_ROUNDS 8

void kvi_budget_init(kvi_budget *b, size_t limit)
{
    b->limit = limit;
    b->headroom = 0;
    atomic_init(&b->used, 0);
    atomic_init(&b->lent, 0);
    atomic_init(&b->pressed, false);
    atomic_init(&b->leaving, 0);
    for (int i = 0; i < KVI_BUDGET_COUNT; i++)
        atomic_init(&b->held[i], 0);
    b->reclaim = NULL;
    b->reclaim_user = NULL;
}

void kvi_budget_set_reclaim(kvi_budget *b, kvi_budget_reclaim_fn *fn, void *user)
{
    b->reclaim = fn;
    b->reclaim_user = user;
}

/* Adds bytes unless `used` would exceed the limit. */
static bool add_within(kvi_budget *b, size_t limit, enum kvi_budget_consumer consumer, size_t bytes)
{
    size_t used = atomic_load_explicit(&b->used, memory_order_relaxed);

    KVI_ASSERT(consumer < KVI_BUDGET_COUNT);
    do {
        if (used > limit || bytes > limit - used)
            return false;
    } while (!atomic_compare_exchange_weak_explicit(&b->used, &used, used + bytes,
                                                    memory_order_relaxed, memory_order_relaxed));
    atomic_fetch_add_explicit(&b->held[consumer], bytes, memory_order_relaxed);
    return true;
}

bool kvi_budget_try(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes)
{
    return add_within(b, b->limit, consumer, bytes);
}

/* Returns the number of bytes to release before `bytes` fit. bytes <= limit. */
static size_t shortfall(const kvi_budget *b, size_t bytes)
{
    size_t used = atomic_load_explicit(&b->used, memory_order_relaxed);
    size_t allowed = b->limit - bytes;

    return used > allowed ? used - allowed : 0;
}

void kvi_budget_make_space(kvi_budget *b, size_t bytes)
{
    size_t missing = shortfall(b, kvi_min_size(bytes, b->limit - b->headroom) + b->headroom);

    if (missing > 0 && b->reclaim)
        (void)b->reclaim(b->reclaim_user, missing);
}

/* Returns a higher memory limit for a writer that has waited for memory in vain. The block cache
 * has just failed to evict enough, so readers have pinned all blocks that are left in the cache. */
static size_t pressed_limit(const kvi_budget *b)
{
    size_t lent = atomic_load_explicit(&b->lent, memory_order_relaxed);
    size_t limit = b->limit + kvi_min_size(lent, SIZE_MAX - b->limit);

    return limit + kvi_min_size(kvi_budget_held(b, KVI_BUDGET_CACHE), SIZE_MAX - limit);
}

int kvi_budget_reserve(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes)
{
    if (b->headroom > 0 && bytes <= b->limit)
        kvi_budget_make_space(b, bytes);
    if (kvi_budget_try(b, consumer, bytes))
        return KV_OK;
    for (int round = 0; b->reclaim && bytes <= b->limit && round < BUDGET_RECLAIM_ROUNDS; round++) {
        size_t missing = shortfall(b, bytes);
        bool given = missing == 0 || b->reclaim(b->reclaim_user, missing) > 0;

        if (kvi_budget_try(b, consumer, bytes))
            return KV_OK;
        if (!given)
            break;
    }
    if (consumer == KVI_BUDGET_MEMTABLE && atomic_load(&b->pressed) && bytes <= b->limit &&
        add_within(b, pressed_limit(b), consumer, bytes))
        return KV_OK;
    return kvi_error_set(KV_ENOMEM,
                         "the memory budget of %zu bytes is full: %zu more bytes are needed; raise "
                         "kv_options.memory",
                         b->limit, bytes);
}

void kvi_budget_charge(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes)
{
    size_t used = atomic_fetch_add_explicit(&b->used, bytes, memory_order_relaxed);

    KVI_ASSERT(used <= SIZE_MAX - bytes);
    atomic_fetch_add_explicit(&b->held[consumer], bytes, memory_order_relaxed);
}

void kvi_budget_charge_reclaiming(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes)
{
    kvi_budget_make_space(b, bytes);
    kvi_budget_charge(b, consumer, bytes);
}

void kvi_budget_lend(kvi_budget *b, size_t bytes)
{
    atomic_fetch_add_explicit(&b->lent, bytes, memory_order_relaxed);
}

void kvi_budget_end_lend(kvi_budget *b, size_t bytes)
{
    size_t before = atomic_fetch_sub_explicit(&b->lent, bytes, memory_order_relaxed);

    KVI_ASSERT(before >= bytes);
}

void kvi_budget_allow_lent_excess(kvi_budget *b, bool pressed)
{
    atomic_store(&b->pressed, pressed);
}

void kvi_budget_release(kvi_budget *b, enum kvi_budget_consumer consumer, size_t bytes)
{
    size_t held = atomic_fetch_sub_explicit(&b->held[consumer], bytes, memory_order_relaxed);
    size_t used = atomic_fetch_sub_explicit(&b->used, bytes, memory_order_relaxed);

    KVI_ASSERT(held >= bytes);
    KVI_ASSERT(used >= bytes);
}
