/*
 * An allocator that charges a budget; see the header for the contract.
 */
#include "system/base/budget_mem.h"

/** Precedes each block, and keeps it aligned for any type. */
typedef union charged_head {
    size_t bytes;
    max_align_t align;
} charged_head;

static void release_charge(const kvi_budget_mem *m, size_t bytes)
{
    if (m->lent)
        kvi_budget_end_lend(m->budget, bytes);
    kvi_budget_release(m->budget, KVI_BUDGET_WORK, bytes);
}

static void *charged_resize(void *user, void *old, size_t bytes)
{
    const kvi_budget_mem *m = user;
    charged_head *block;

    if (bytes > SIZE_MAX - sizeof *block)
        return NULL;
    kvi_budget_make_space(m->budget, bytes);
    block =
        kvi_mem_resize(&m->underlying, old ? (charged_head *)old - 1 : NULL, sizeof *block + bytes);
    if (!block)
        return NULL;
    if (old)
        release_charge(m, block->bytes);
    kvi_budget_charge(m->budget, KVI_BUDGET_WORK, bytes);
    if (m->lent)
        kvi_budget_lend(m->budget, bytes);
    block->bytes = bytes;
    return block + 1;
}

static void *charged_alloc(void *user, size_t bytes)
{
    return charged_resize(user, NULL, bytes);
}

static void charged_free(void *user, void *ptr)
{
    const kvi_budget_mem *m = user;
    charged_head *block = (charged_head *)ptr - 1;

    release_charge(m, block->bytes);
    kvi_mem_free(&m->underlying, block);
}

void kvi_budget_mem_init(kvi_budget_mem *m, const kvi_mem *underlying, kvi_budget *budget,
                         bool lent)
{
    *m = (kvi_budget_mem){
        .mem = {.host = {.alloc = charged_alloc,
                         .resize = charged_resize,
                         .free = charged_free,
                         .user = m},
                .own = true},
        .underlying = *underlying,
        .budget = budget,
        .lent = lent,
    };
}
