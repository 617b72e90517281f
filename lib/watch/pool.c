/*
 * The memory of watches; see the header for the contract.
 */
#include "watch/pool.h"

#include "system/base/check.h"

void kvi_watch_pool_init(kvi_watch_pool *p, const kvi_mem *mem, kvi_budget *budget, size_t limit)
{
    p->mem = mem;
    p->budget = budget;
    p->limit = limit;
    atomic_init(&p->used, 0);
}

bool kvi_watch_pool_take(kvi_watch_pool *p, size_t bytes)
{
    size_t used = atomic_load(&p->used);

    do {
        if (bytes > p->limit - used)
            return false;
    } while (!atomic_compare_exchange_weak(&p->used, &used, used + bytes));
    if (p->budget)
        kvi_budget_charge_lent(p->budget, KVI_BUDGET_WORK, 0, bytes);
    return true;
}

void kvi_watch_pool_give(kvi_watch_pool *p, size_t bytes)
{
    size_t before = atomic_fetch_sub(&p->used, bytes);

    KVI_ASSERT(before >= bytes);
    if (p->budget)
        kvi_budget_charge_lent(p->budget, KVI_BUDGET_WORK, bytes, 0);
}

int kvi_watch_pool_alloc(kvi_watch_pool *p, size_t bytes, void **out)
{
    void *block;

    if (!kvi_watch_pool_take(p, kvi_watch_pool_cost(bytes)))
        return KV_ETOOBIG;
    block = kvi_mem_zalloc(p->mem, 1, bytes);
    if (!block) {
        kvi_watch_pool_give(p, kvi_watch_pool_cost(bytes));
        return KV_ENOMEM;
    }
    *out = block;
    return KV_OK;
}

void kvi_watch_pool_free(kvi_watch_pool *p, void *block, size_t bytes)
{
    if (!block)
        return;
    kvi_mem_free(p->mem, block);
    kvi_watch_pool_give(p, kvi_watch_pool_cost(bytes));
}
