/*
 * The S3-FIFO policy; see the header for the contract.
 */
#include "engine/sstable/cache_policy.h"

#include "system/base/check.h"
#include "system/base/hash.h"

#define GHOST_WAYS        4u
#define GHOST_CLOCK_START (UINT32_C(1) << 31) /* makes an empty slot look old */
/* The small queue's share of the bytes is one tenth. */
#define SMALL_PART        10u
/* A block with this many hits moves from the small queue to the main queue. */
#define SMALL_KEEP_FREQ   2u
/* A shard with fewer blocks than this admits every block, because its record of evicted blocks
 * (ghost table) is too small to guide admission. */
#define OPEN_BLOCKS       8u

uint64_t kvi_sst_policy_hash(uint64_t file_no, uint64_t offset)
{
    return kvi_mix64(offset ^ kvi_mix64(file_no + 1));
}

void kvi_sst_policy_init(kvi_sst_policy *p)
{
    *p = (kvi_sst_policy){.clock = GHOST_CLOCK_START};
    kvi_list_init(&p->small);
    kvi_list_init(&p->main);
}

void kvi_sst_policy_deinit(kvi_sst_policy *p, const kvi_mem *mem)
{
    KVI_ASSERT(p->count == 0 && p->small_bytes == 0 && p->main_bytes == 0);
    kvi_mem_free(mem, p->ghosts);
    p->ghosts = NULL;
}

static size_t ghost_bytes(const kvi_sst_policy *p)
{
    return p->ghosts ? ((size_t)p->ghost_mask + 1) * GHOST_WAYS * sizeof(kvi_sst_ghost) : 0;
}

size_t kvi_sst_policy_resize(kvi_sst_policy *p, const kvi_mem *mem, uint32_t blocks)
{
    uint32_t sets = blocks > GHOST_WAYS ? blocks / GHOST_WAYS : 1;
    kvi_sst_ghost *ghosts = kvi_mem_zalloc(mem, sets, GHOST_WAYS * sizeof *ghosts);

    KVI_ASSERT((sets & (sets - 1)) == 0);
    if (ghosts) {
        kvi_mem_free(mem, p->ghosts);
        p->ghosts = ghosts;
        p->ghost_mask = sets - 1;
    }
    return ghost_bytes(p);
}

/* Returns the set for a hash in the set-associative ghost table. Other bits of the hash choose the
 * shard and the bucket. */
static kvi_sst_ghost *ghost_set(kvi_sst_policy *p, uint64_t hash)
{
    return &p->ghosts[(size_t)((uint32_t)(hash >> 24) & p->ghost_mask) * GHOST_WAYS];
}

static void ghost_add(kvi_sst_policy *p, uint64_t hash)
{
    kvi_sst_ghost *set, *oldest;

    if (!p->ghosts)
        return;
    set = oldest = ghost_set(p, hash);
    for (unsigned i = 1; i < GHOST_WAYS; i++) {
        if (p->clock - set[i].stamp > p->clock - oldest->stamp)
            oldest = &set[i];
    }
    *oldest = (kvi_sst_ghost){(uint32_t)hash, p->clock++};
}

/* Returns the block's ghost (its entry in the table of blocks that were evicted or not admitted) if
 * the ghost is recent, otherwise NULL. A ghost is recent while the number of newer ghosts is at
 * most the number of blocks in the shard. */
static kvi_sst_ghost *ghost_find(kvi_sst_policy *p, uint64_t hash)
{
    kvi_sst_ghost *set;

    if (!p->ghosts)
        return NULL;
    set = ghost_set(p, hash);
    for (unsigned i = 0; i < GHOST_WAYS; i++)
        if (set[i].print == (uint32_t)hash && p->clock - set[i].stamp <= p->count)
            return &set[i];
    return NULL;
}

/* Removes the block's ghost. Returns whether the block had a recent ghost. */
static bool ghost_take(kvi_sst_policy *p, uint64_t hash)
{
    kvi_sst_ghost *ghost = ghost_find(p, hash);

    if (ghost)
        ghost->stamp = p->clock - GHOST_CLOCK_START;
    return ghost != NULL;
}

bool kvi_sst_policy_should_admit(kvi_sst_policy *p, uint64_t hash)
{
    if (!p->ghosts || p->count < OPEN_BLOCKS || ghost_find(p, hash))
        return true;
    ghost_add(p, hash);
    return false;
}

static kvi_sst_block *oldest_of(kvi_list *queue)
{
    return KVI_LIST_FIRST(queue, kvi_sst_block, node.queue);
}

static void enqueue(kvi_sst_policy *p, kvi_sst_block *b, bool in_main)
{
    b->node.in_main = in_main;
    atomic_store_explicit(&b->freq, 0, memory_order_relaxed);
    kvi_list_push_back(in_main ? &p->main : &p->small, &b->node.queue);
    *(in_main ? &p->main_bytes : &p->small_bytes) += b->charged;
    p->count++;
}

void kvi_sst_policy_admit(kvi_sst_policy *p, kvi_sst_block *b, uint64_t hash)
{
    KVI_ASSERT(kvi_list_empty(&b->node.queue));
    enqueue(p, b, ghost_take(p, hash));
}

void kvi_sst_policy_remove(kvi_sst_policy *p, kvi_sst_block *b)
{
    size_t *bytes = b->node.in_main ? &p->main_bytes : &p->small_bytes;

    KVI_ASSERT(p->count > 0 && *bytes >= b->charged);
    kvi_list_remove(&b->node.queue);
    *bytes -= b->charged;
    p->count--;
}

/* Returns whether only the cache has a reference. A reader that is just peeking at the block may
 * still take one. */
static bool unheld(kvi_sst_block *b)
{
    return atomic_load_explicit(&b->refs, memory_order_acquire) == 1;
}

static uint8_t freq_of(const kvi_sst_block *b)
{
    return atomic_load_explicit(&b->freq, memory_order_relaxed);
}

/* Examines the oldest block of the cache's small queue. Returns it as the block to evict, or moves
 * it to the main queue and returns NULL. */
static kvi_sst_block *try_small(kvi_sst_policy *p)
{
    kvi_sst_block *b = oldest_of(&p->small);
    bool stays = freq_of(b) >= SMALL_KEEP_FREQ || !unheld(b);

    kvi_sst_policy_remove(p, b);
    if (stays) {
        enqueue(p, b, true);
        return NULL;
    }
    ghost_add(p, kvi_sst_policy_hash(b->node.file_no, b->node.offset));
    return b;
}

/* Examines the oldest block of the main queue. Returns it as the victim, or inserts it again and
 * returns NULL. */
static kvi_sst_block *try_main(kvi_sst_policy *p)
{
    kvi_sst_block *b = oldest_of(&p->main);
    uint8_t freq = freq_of(b);

    if (freq == 0 && unheld(b)) {
        kvi_sst_policy_remove(p, b);
        return b;
    }
    if (freq > 0)
        atomic_store_explicit(&b->freq, (uint8_t)(freq - 1), memory_order_relaxed);
    kvi_list_remove(&b->node.queue);
    kvi_list_push_back(&p->main, &b->node.queue);
    return NULL;
}

kvi_sst_block *kvi_sst_policy_victim(kvi_sst_policy *p)
{
    /* Upper bound for the search: each block leaves the small queue once, and is inserted into the
     * main queue again at most freq times. A block that is still not evicted after that must be
     * held by readers. */
    uint64_t checks = (uint64_t)p->count * (KVI_SST_POLICY_FREQ_MAX + 2);

    for (; checks > 0; checks--) {
        bool small_due = p->small_bytes >= (p->small_bytes + p->main_bytes) / SMALL_PART;
        bool from_small = !kvi_list_empty(&p->small) && (small_due || kvi_list_empty(&p->main));
        kvi_sst_block *victim = from_small ? try_small(p) : try_main(p);

        if (victim)
            return victim;
    }
    return NULL;
}
