/*
 * An allocator that counts its memory; see the header for the contract.
 */
#include "system/base/meter.h"

#include <stddef.h>

#include "system/base/check.h"

/** Precedes each block, and keeps it aligned for any type. */
typedef union meter_head {
    size_t bytes; /* size of the block, including this header */
    max_align_t align;
} meter_head;

static void *metered_resize(void *user, void *old, size_t bytes)
{
    kvi_meter *m = user;
    meter_head *block = old ? (meter_head *)old - 1 : NULL;
    size_t before = block ? block->bytes : 0, total = bytes + sizeof *block;

    if (total < bytes)
        return NULL;
    block = block ? kvi_mem_resize(m->below, block, total) : kvi_mem_alloc(m->below, total);
    if (!block)
        return NULL;
    atomic_fetch_add_explicit(&m->bytes, total - before, memory_order_relaxed);
    block->bytes = total;
    return block + 1;
}

static void *metered_alloc(void *user, size_t bytes)
{
    return metered_resize(user, NULL, bytes);
}

static void metered_free(void *user, void *old)
{
    kvi_meter *m = user;
    meter_head *block = (meter_head *)old - 1;

    atomic_fetch_sub_explicit(&m->bytes, block->bytes, memory_order_relaxed);
    kvi_mem_free(m->below, block);
}

void kvi_meter_init(kvi_meter *m, const kvi_mem *below, kvi_budget *budget)
{
    const kv_allocator with_heads = {
        sizeof(kv_allocator), 0, metered_alloc, metered_resize, metered_free, m,
    };

    m->below = below;
    m->budget = budget;
    m->charged = 0;
    atomic_init(&m->bytes, 0);
    kvi_mem_init(&m->mem, below->recycler ? NULL : &with_heads);
    m->mem.own = !below->recycler;
    kvi_mem_recycle(&m->mem, &m->recycler, below->recycler ? below->recycler->bytes_max : 0);
    m->recycler.large_bytes_max = 2 * m->recycler.bytes_max;
    m->large_kept_ns = 0;
    m->recycler.taken = &m->bytes;
}

static void set_charge(kvi_meter *m, size_t bytes)
{
    kvi_budget_charge_lent(m->budget, KVI_BUDGET_NET, m->charged, bytes);
    m->charged = bytes;
}

void kvi_meter_deinit(kvi_meter *m)
{
    kvi_mem_trim(&m->mem);
    KVI_ASSERT(atomic_load(&m->bytes) == 0);
    set_charge(m, 0);
}

void kvi_meter_trim(kvi_meter *m, uint64_t now_ns)
{
    kvi_recycler *r = &m->recycler;

    if (KVI_LIKELY(r->large_count == 0))
        return;
    if (r->large_kept)
        m->large_kept_ns = now_ns;
    r->large_kept = false;
    if (now_ns - m->large_kept_ns >= KVI_METER_IDLE_NS || kvi_budget_is_scarce(m->budget))
        kvi_mem_trim(&m->mem);
}

void kvi_meter_settle(kvi_meter *m, size_t charged_elsewhere)
{
    size_t bytes = atomic_load_explicit(&m->bytes, memory_order_relaxed);

    bytes -= kvi_min_size(bytes, charged_elsewhere);
    if (bytes > m->charged || bytes + 2 * KVI_METER_STEP < m->charged)
        set_charge(m, (size_t)kvi_align_up(bytes, KVI_METER_STEP));
}
