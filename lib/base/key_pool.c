/*
 * Pools of key maps; see the header for the contract. Small blocks double in size, so that a short
 * use takes little of the budget.
 */
#include "base/key_pool.h"

#include "base/error.h"

#define BLOCK_MIN ((size_t)1 << 10)
#define BLOCK_MAX ((size_t)32 << 10)
#define SMALL_MAX ((size_t)8 << 10)   /* a larger request gets a block of its own */
#define KEPT_MAX  ((size_t)512 << 10) /* of the small blocks of an emptied pool */

typedef struct kvi_key_block {
    struct kvi_key_block *next;
    size_t bytes; /* of `words` */
    uint64_t words[];
} block;

void kvi_key_pool_init(kvi_key_pool *p, const kvi_mem *mem, kvi_budget *budget, size_t limit)
{
    *p = (kvi_key_pool){.mem = mem, .budget = budget, .limit = limit};
}

/** Makes a block, and puts it before *list. Returns NULL if there is no memory. */
static block *block_new(kvi_key_pool *p, size_t bytes, block **list)
{
    block *b;

    kvi_budget_charge_reclaiming(p->budget, KVI_BUDGET_WORK, bytes);
    b = kvi_mem_alloc(p->mem, sizeof *b + bytes);
    if (!b) {
        kvi_budget_release(p->budget, KVI_BUDGET_WORK, bytes);
        return NULL;
    }
    kvi_budget_lend(p->budget, bytes);
    b->bytes = bytes;
    b->next = *list;
    *list = b;
    return b;
}

static void blocks_free(kvi_key_pool *p, block **list)
{
    while (*list) {
        block *b = *list;

        *list = b->next;
        kvi_budget_end_lend(p->budget, b->bytes);
        kvi_budget_release(p->budget, KVI_BUDGET_WORK, b->bytes);
        kvi_mem_free(p->mem, b);
    }
}

/** Makes the next small block with this much space the current one. Returns false if there is no
 *  memory. */
static bool next_block(kvi_key_pool *p, size_t bytes)
{
    block **link = p->current ? &p->current->next : &p->small;

    while (*link && (*link)->bytes < bytes)
        link = &(*link)->next;
    if (!*link) {
        size_t usual = kvi_min_size(kvi_max_size(p->small_bytes, BLOCK_MIN), BLOCK_MAX);
        const block *b = block_new(p, kvi_max_size(usual, bytes), link);

        if (!b)
            return false;
        p->small_bytes += b->bytes;
    }
    p->current = *link;
    p->used = 0;
    return true;
}

static uint8_t *take_bytes(kvi_key_pool *p, size_t bytes)
{
    if (bytes > SMALL_MAX)
        return block_new(p, bytes, &p->large) ? (uint8_t *)p->large->words : NULL;
    if ((!p->current || bytes > p->current->bytes - p->used) && !next_block(p, bytes))
        return NULL;
    p->used += bytes;
    return (uint8_t *)p->current->words + p->used - bytes;
}

int kvi_key_pool_take(kvi_key_pool *p, size_t bytes, size_t counted, uint8_t **out)
{
    uint8_t *taken;

    if (counted > p->limit - p->counted)
        return kvi_error_set(KV_ETOOBIG,
                             "the transaction has %zu bytes, and %zu more would exceed the limit "
                             "of %zu",
                             p->counted, counted, p->limit);
    taken = take_bytes(p, (size_t)kvi_align_up(bytes, sizeof(uint64_t)));
    if (!taken)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a transaction", bytes);
    p->counted += counted;
    *out = taken;
    return KV_OK;
}

void kvi_key_pool_clear(kvi_key_pool *p)
{
    blocks_free(p, &p->large);
    if (p->small_bytes > KEPT_MAX) {
        blocks_free(p, &p->small);
        p->small_bytes = 0;
    }
    p->current = NULL;
    p->counted = 0;
}

void kvi_key_pool_deinit(kvi_key_pool *p)
{
    blocks_free(p, &p->large);
    blocks_free(p, &p->small);
}
