/*
 * Memory pools for key maps; see the header for the contract. Small blocks double in size, so that
 * a pool with few keys takes little of the budget.
 */
#include "system/base/key_pool.h"

#include "system/base/error.h"

#define BLOCK_MIN ((size_t)1 << 10)
#define BLOCK_MAX ((size_t)32 << 10)
#define SMALL_MAX ((size_t)8 << 10)   /* a larger request gets a block of its own */
#define KEPT_MAX  ((size_t)512 << 10) /* most bytes of small blocks that an emptied pool keeps */

/* An emptied pool keeps no memory for reuse while its group of pools uses more than 1 /
 * KEPT_DIVISOR of the group's limit. */
#define KEPT_DIVISOR 8u

typedef struct kvi_key_block {
    struct kvi_key_block *next;
    size_t bytes; /* size of `words` */
    uint64_t words[];
} block;

void kvi_key_pool_init(kvi_key_pool *p, const kvi_mem *mem, kvi_budget *budget, size_t limit)
{
    *p = (kvi_key_pool){.mem = mem, .budget = budget, .limit = limit};
}

/** Charges a block's bytes to the group of pools. Returns false if the group would then exceed
 *  `most` bytes. */
static bool group_take(kvi_key_pool_group *g, size_t bytes, size_t most)
{
    size_t used = atomic_load(&g->used);

    do {
        if (used > most || bytes > most - used)
            return false;
    } while (!atomic_compare_exchange_weak(&g->used, &used, used + bytes));
    return true;
}

static void uncharge(kvi_key_pool *p, size_t bytes)
{
    kvi_budget_charge_lent(p->budget, KVI_BUDGET_WORK, bytes, 0);
    if (p->group)
        atomic_fetch_sub(&p->group->used, bytes);
}

/** Allocates a block, and puts it at the front of *list. `most` is the memory limit of the pool's
 *  group. */
static int block_new(kvi_key_pool *p, size_t bytes, size_t most, block **list)
{
    block *b;

    if (p->group && !group_take(p->group, bytes, most))
        return kvi_error_set(KV_EBUSY,
                             "all transactions together have reached their limit of %zu bytes; "
                             "commit or free some, or raise kv_options.memory",
                             most);
    kvi_budget_charge_lent(p->budget, KVI_BUDGET_WORK, 0, bytes);
    b = kvi_mem_alloc(p->mem, sizeof *b + bytes);
    if (!b) {
        uncharge(p, bytes);
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a transaction", bytes);
    }
    b->bytes = bytes;
    b->next = *list;
    *list = b;
    return KV_OK;
}

static void blocks_free(kvi_key_pool *p, block **list)
{
    while (*list) {
        block *b = *list;

        *list = b->next;
        uncharge(p, b->bytes);
        kvi_mem_free(p->mem, b);
    }
}

/** Makes p->current the next small block that has at least `bytes` bytes. Allocates one if there is
 *  none. */
static int next_block(kvi_key_pool *p, size_t bytes, size_t most)
{
    block **link = p->current ? &p->current->next : &p->small;

    while (*link && (*link)->bytes < bytes)
        link = &(*link)->next;
    if (!*link) {
        size_t usual = kvi_min_size(kvi_max_size(p->small_bytes, BLOCK_MIN), BLOCK_MAX);
        size_t size = kvi_max_size(usual, bytes);
        int err = block_new(p, size, most, link);

        if (err)
            return err;
        p->small_bytes += size;
    }
    p->current = *link;
    p->used = 0;
    return KV_OK;
}

static int take_bytes(kvi_key_pool *p, size_t bytes, size_t most, uint8_t **out)
{
    int err = KV_OK;

    bytes = (size_t)kvi_align_up(bytes, sizeof(uint64_t));
    if (bytes > SMALL_MAX)
        err = block_new(p, bytes, most, &p->large);
    else if (!p->current || bytes > p->current->bytes - p->used)
        err = next_block(p, bytes, most);
    if (err)
        return err;
    if (bytes > SMALL_MAX) {
        *out = (uint8_t *)p->large->words;
    } else {
        *out = (uint8_t *)p->current->words + p->used;
        p->used += bytes;
    }
    p->taken += bytes;
    return KV_OK;
}

static int too_big(size_t has, size_t more, size_t limit)
{
    return kvi_error_set(
        KV_ETOOBIG,
        "the transaction has %zu bytes, and %zu more would exceed the limit of %zu; "
        "raise kv_options.memory: a transaction may take 1/8 of it, up to 512 MiB",
        has, more, limit);
}

int kvi_key_pool_take(kvi_key_pool *p, size_t bytes, size_t counted, uint8_t **out)
{
    int err;

    if (counted > p->limit - p->counted)
        return too_big(p->counted, counted, p->limit);
    if (p->group && p->taken + bytes > p->group->each)
        return too_big(p->taken, bytes, p->group->each);
    err = take_bytes(p, bytes, p->group ? p->group->limit : SIZE_MAX, out);
    if (!err)
        p->counted += counted;
    return err;
}

int kvi_key_pool_take_briefly(kvi_key_pool *p, size_t bytes, uint8_t **out)
{
    return take_bytes(p, bytes, SIZE_MAX, out);
}

void kvi_key_pool_clear(kvi_key_pool *p)
{
    blocks_free(p, &p->large);
    if (p->small_bytes > KEPT_MAX ||
        (p->group && atomic_load(&p->group->used) > p->group->limit / KEPT_DIVISOR)) {
        blocks_free(p, &p->small);
        p->small_bytes = 0;
    }
    p->current = NULL;
    p->counted = p->taken = 0;
}

void kvi_key_pool_deinit(kvi_key_pool *p)
{
    blocks_free(p, &p->large);
    blocks_free(p, &p->small);
}
