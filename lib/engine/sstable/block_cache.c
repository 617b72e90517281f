/*
 * The block cache; see the header for the contract.
 */
#include "engine/sstable/block_cache.h"

#include "system/base/check.h"
#include "system/base/error.h"

#define BUCKETS_MIN 64u
#define BUCKETS_MAX (UINT32_C(1) << 26)

/* Blocks that are evicted but not yet freed may take 1 / LEAVING_PART of the memory budget. Above
 * this limit, no block is admitted while the unfreed blocks and the memory in use together exceed
 * the budget. */
#define LEAVING_PART 16u

/* The cache leaves part of the memory budget free, namely the peak usage of the other consumers.
 * That reserve shrinks by one byte for each KEPT_FOR bytes of new blocks. */
#define KEPT_FOR 8u

/* kvi_sst_cache_wants() treats the cache as full once fewer bytes than this are free, because it
 * knows neither the decompressed size of the block, nor how its allocation is rounded. */
#define NEARLY_FULL ((size_t)32 << 10)

typedef struct shard {
    alignas(KVI_CACHE_LINE) kvi_os_mutex lock;
    kvi_sst_block **buckets; /* hash chains, linked by node.chain */
    uint32_t mask;           /* number of buckets - 1 */
    /* Size of the buckets and of the policy's ghost table, charged to the budget. */
    size_t table_bytes;
    kvi_sst_policy policy;
    _Atomic uint64_t hits, misses;
} shard;

struct kvi_sst_cache {
    shard shards[KVI_SST_CACHE_SHARDS];
    const kvi_mem *mem;
    kvi_budget *budget;
    kvi_epoch *epoch;
    _Atomic size_t kept;         /* bytes of the budget reserved for other consumers */
    size_t memtables, margin;    /* bytes to leave free; see kvi_sst_cache_leave() */
    _Atomic uint32_t next_shard; /* the shard from which to evict next */
    _Atomic uint32_t loose;      /* number of cached blocks that no table's slot points to */
    _Atomic uint64_t peeked;     /* number of cache hits that took no lock */
};

/* --- a shard: the caller holds its lock --------------------------------------------------- */

static shard *shard_of(kvi_sst_cache *c, uint64_t hash)
{
    return &c->shards[hash >> 60];
}

/* Returns the link that points to the block, or the NULL link at the end of its chain. */
static kvi_sst_block **find(shard *s, uint64_t hash, uint64_t file_no, uint64_t offset)
{
    kvi_sst_block **link = &s->buckets[(uint32_t)hash & s->mask];

    while (*link && ((*link)->node.offset != offset || (*link)->node.file_no != file_no))
        link = &(*link)->node.chain;
    return link;
}

/* Makes `slot` the only slot that points to block b. If `slot` is NULL, no slot points to b
 * afterwards. */
static void attach(kvi_sst_cache *c, kvi_sst_block *b, kvi_sst_slot *slot)
{
    if (b->node.slot == slot)
        return;
    if (b->node.slot)
        atomic_store(&b->node.slot->block, NULL);
    else
        atomic_fetch_sub_explicit(&c->loose, 1, memory_order_relaxed);
    b->node.slot = slot;
    if (slot)
        atomic_store(&slot->block, b);
    else
        atomic_fetch_add_explicit(&c->loose, 1, memory_order_relaxed);
}

/* Removes a block from its hash chain and its slot. The block has already been removed from the
 * eviction policy's queues. */
static void unchain(kvi_sst_cache *c, shard *s, kvi_sst_block *b)
{
    uint64_t hash = kvi_sst_policy_hash(b->node.file_no, b->node.offset);
    kvi_sst_block **link = find(s, hash, b->node.file_no, b->node.offset);

    KVI_ASSERT(*link == b);
    *link = b->node.chain;
    b->node.chain = NULL;
    attach(c, b, NULL);
    atomic_fetch_sub_explicit(&c->loose, 1, memory_order_relaxed);
}

/* Sets the number of buckets and adjusts the table of recently evicted blocks (ghosts). Returns
 * false and changes nothing if out of memory. */
static bool resize(kvi_sst_cache *c, shard *s, uint32_t bucket_count)
{
    kvi_sst_block **old = s->buckets;
    uint32_t old_count = old ? s->mask + 1 : 0;
    kvi_sst_block **buckets = kvi_mem_zalloc(c->mem, bucket_count, sizeof *buckets);
    size_t bytes;

    KVI_ASSERT((bucket_count & (bucket_count - 1)) == 0);
    if (!buckets)
        return false;
    s->buckets = buckets;
    s->mask = bucket_count - 1;
    for (uint32_t i = 0; i < old_count; i++) {
        for (kvi_sst_block *b = old[i], *next; b; b = next) {
            uint64_t hash = kvi_sst_policy_hash(b->node.file_no, b->node.offset);
            kvi_sst_block **head = &s->buckets[(uint32_t)hash & s->mask];

            next = b->node.chain;
            b->node.chain = *head;
            *head = b;
        }
    }
    kvi_mem_free(c->mem, old);
    bytes = bucket_count * sizeof *buckets;
    bytes += kvi_sst_policy_resize(&s->policy, c->mem, bucket_count);
    kvi_budget_charge(c->budget, KVI_BUDGET_CACHE, bytes);
    kvi_budget_release(c->budget, KVI_BUDGET_CACHE, s->table_bytes);
    s->table_bytes = bytes;
    return true;
}

/* --- eviction ----------------------------------------------------------------------------- */

/* Drops the cache's reference to an evicted block, once no lock-free reader can still find it. If a
 * reader has taken a reference since the eviction, the block is charged again. */
static void unref_retired(kvi_retired *retired)
{
    kvi_sst_block *b = KVI_CONTAINER_OF(retired, kvi_sst_block, node.retired);

    if (b->node.budget_released) {
        atomic_fetch_sub_explicit(&b->ctx->budget->leaving, b->charged, memory_order_relaxed);
        if (atomic_load_explicit(&b->refs, memory_order_relaxed) > 1) {
            kvi_budget_charge(b->ctx->budget, KVI_BUDGET_CACHE, b->charged);
            b->node.budget_released = false;
        }
    }
    kvi_sst_block_unref(b);
}

/* Releases evicted blocks, which are linked by their queue links. Called without the lock. Returns
 * the number of bytes. The bytes are released from the budget immediately. The cache's references
 * are dropped later, when no lock-free reader can still be using the blocks. Blocks that readers
 * hold stay charged. If a reader takes a reference at this very moment, unref_retired() charges the
 * block again. */
static size_t release_all(kvi_sst_cache *c, kvi_list *gone)
{
    size_t bytes = 0;

    while (!kvi_list_empty(gone)) {
        kvi_sst_block *b = KVI_LIST_FIRST(gone, kvi_sst_block, node.queue);

        kvi_list_remove(&b->node.queue);
        bytes += b->charged;
        if (atomic_load_explicit(&b->refs, memory_order_acquire) == 1) {
            kvi_budget_release(c->budget, KVI_BUDGET_CACHE, b->charged);
            atomic_fetch_add_explicit(&c->budget->leaving, b->charged, memory_order_relaxed);
            b->node.budget_released = true;
        }
        kvi_epoch_defer(c->epoch, &b->node.retired, unref_retired);
    }
    return bytes;
}

/* Evicts blocks from one shard until they amount to `want` bytes or readers hold all that are left.
 * Unless `whole` is set, evicts at most half of the shard. Returns the number of bytes. */
static size_t evict(kvi_sst_cache *c, shard *s, size_t want, bool whole)
{
    kvi_list gone;
    size_t bytes = 0;

    kvi_list_init(&gone);
    kvi_os_mutex_lock(&s->lock);
    if (!whole)
        want = kvi_min_size(want, (s->policy.small_bytes + s->policy.main_bytes) / 2);
    while (bytes < want) {
        kvi_sst_block *b = kvi_sst_policy_victim(&s->policy);

        if (!b)
            break;
        unchain(c, s, b);
        bytes += b->charged;
        kvi_list_push_back(&gone, &b->node.queue);
    }
    kvi_os_mutex_unlock(&s->lock);
    return release_all(c, &gone);
}

size_t kvi_sst_cache_reclaim(void *cache, size_t want)
{
    kvi_sst_cache *c = cache;
    size_t share = want / KVI_SST_CACHE_SHARDS + 1;
    size_t total = 0;
    unsigned idle = 0; /* consecutive shards from which nothing could be evicted */

    while (total < want && idle < KVI_SST_CACHE_SHARDS) {
        uint32_t next_shard = atomic_fetch_add_explicit(&c->next_shard, 1, memory_order_relaxed);
        shard *s = &c->shards[next_shard % KVI_SST_CACHE_SHARDS];
        size_t bytes = evict(c, s, kvi_min_size(share, want - total), true);

        idle = bytes > 0 ? 0 : idle + 1;
        total += bytes;
    }
    /* Free the blocks now, because the caller is about to allocate that much. */
    kvi_epoch_poll_deferred(c->epoch);
    return total;
}

/* Returns by how many bytes the cache would exceed its limit after adding `more` bytes. The limit
 * is the memory that other consumers leave free. Memtables are repeatedly freed and allocated, so
 * the memory that is reserved for them never counts as free. If the cache used that memory in
 * between, the cache would soon have to evict scattered blocks again, and would leave holes in
 * memory. */
static size_t over_limit(const kvi_sst_cache *c, size_t more)
{
    size_t held = kvi_budget_held(c->budget, KVI_BUDGET_CACHE);
    size_t used = atomic_load_explicit(&c->budget->used, memory_order_relaxed);
    size_t kept = atomic_load_explicit(&c->kept, memory_order_relaxed);

    used = kvi_max_size(used, held + kept) + more;
    return used > c->budget->limit ? used - c->budget->limit : 0;
}

/* Updates how much of the memory budget the cache leaves to other consumers. Called before a block
 * of this size enters the cache. Concurrent calls may lose an update, which the next call
 * corrects. */
static void keep_for_others(kvi_sst_cache *c, size_t bytes)
{
    size_t held = kvi_budget_held(c->budget, KVI_BUDGET_CACHE);
    size_t used = atomic_load_explicit(&c->budget->used, memory_order_relaxed);
    size_t others = used > held ? used - held : 0;
    size_t kept = atomic_load_explicit(&c->kept, memory_order_relaxed);
    size_t memtables = kvi_budget_held(c->budget, KVI_BUDGET_MEMTABLE);

    others += c->margin + (c->memtables > memtables ? c->memtables - memtables : 0);
    bytes /= KEPT_FOR;
    kept = kvi_max_size(others, kept > bytes ? kept - bytes : 0);
    atomic_store_explicit(&c->kept, kept, memory_order_relaxed);
}

/* Returns whether evicted blocks that are not freed yet use too much memory, so that new blocks
 * should not be admitted. While a reader sleeps inside its epoch, no block that was evicted since
 * can be freed, although its bytes no longer count against the budget. A block that is not
 * admitted, however, is freed immediately. */
static bool is_held_up(const kvi_sst_cache *c)
{
    size_t leaving = atomic_load_explicit(&c->budget->leaving, memory_order_relaxed);
    size_t used = atomic_load_explicit(&c->budget->used, memory_order_relaxed);

    return leaving > c->budget->limit / LEAVING_PART && used + leaving > c->budget->limit;
}

/* Returns whether the new block with this hash may be admitted, even if others have to be evicted
 * for it. uncharged: its bytes that the budget does not count yet. */
static bool admits(kvi_sst_cache *c, shard *s, uint64_t hash, size_t uncharged)
{
    bool admitted;

    if (KVI_UNLIKELY(is_held_up(c))) {
        (void)kvi_epoch_poll(c->epoch);
        if (is_held_up(c))
            return false;
    }
    if (over_limit(c, uncharged) == 0)
        return true;
    kvi_os_mutex_lock(&s->lock);
    admitted = kvi_sst_policy_should_admit(&s->policy, hash);
    kvi_os_mutex_unlock(&s->lock);
    return admitted;
}

/* Evicts blocks until the cache is within its budget. Begins with the new block's shard, so that
 * the shards keep their sizes. */
static bool make_space(kvi_sst_cache *c, shard *s)
{
    size_t over = over_limit(c, 0);

    if (over == 0)
        return true;
    (void)evict(c, s, over, false);
    over = over_limit(c, 0);
    if (over > 0)
        (void)kvi_sst_cache_reclaim(c, over);
    (void)kvi_epoch_poll(c->epoch);
    return over_limit(c, 0) == 0;
}

/* --- the cache ---------------------------------------------------------------------------- */

int kvi_sst_cache_new(const kvi_mem *mem, kvi_budget *budget, kvi_epoch *epoch,
                      kvi_os_jitter *jitter, kvi_sst_cache **out)
{
    kvi_sst_cache *c = kvi_mem_zalloc_aligned(mem, sizeof *c);
    bool whole = true;

    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for the cache", sizeof *c);
    c->mem = mem;
    c->budget = budget;
    c->epoch = epoch;
    atomic_init(&c->kept, 0);
    atomic_init(&c->next_shard, 0);
    atomic_init(&c->loose, 0);
    atomic_init(&c->peeked, 0);
    kvi_budget_charge(budget, KVI_BUDGET_CACHE, sizeof *c);
    for (unsigned i = 0; i < KVI_SST_CACHE_SHARDS; i++) {
        shard *s = &c->shards[i];

        kvi_os_mutex_init(&s->lock, KVI_RANK_CACHE, jitter);
        kvi_sst_policy_init(&s->policy);
        atomic_init(&s->hits, 0);
        atomic_init(&s->misses, 0);
        whole = whole && resize(c, s, BUCKETS_MIN);
    }
    if (!whole) {
        kvi_sst_cache_free(c);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the tables of the cache");
    }
    *out = c;
    return KV_OK;
}

/* Removes all blocks, or those of one file. */
static void drop(kvi_sst_cache *c, shard *s, bool all, uint64_t file_no)
{
    kvi_list gone;

    kvi_list_init(&gone);
    kvi_os_mutex_lock(&s->lock);
    for (int i = 0; i < 2; i++) {
        kvi_list *queue = i == 0 ? &s->policy.small : &s->policy.main;

        KVI_LIST_EACH_SAFE(n, queue) {
            kvi_sst_block *b = KVI_CONTAINER_OF(n, kvi_sst_block, node.queue);

            if (!all && b->node.file_no != file_no)
                continue;
            kvi_sst_policy_remove(&s->policy, b);
            unchain(c, s, b);
            kvi_list_push_back(&gone, &b->node.queue);
        }
    }
    kvi_os_mutex_unlock(&s->lock);
    (void)release_all(c, &gone);
}

void kvi_sst_cache_leave(kvi_sst_cache *c, size_t memtables, size_t margin)
{
    c->memtables = memtables;
    c->margin = margin;
}

void kvi_sst_cache_free(kvi_sst_cache *c)
{
    if (!c)
        return;
    for (unsigned i = 0; i < KVI_SST_CACHE_SHARDS; i++) {
        shard *s = &c->shards[i];

        drop(c, s, true, 0);
        kvi_sst_policy_deinit(&s->policy, c->mem);
        kvi_mem_free(c->mem, s->buckets);
        kvi_budget_release(c->budget, KVI_BUDGET_CACHE, s->table_bytes);
        kvi_os_mutex_deinit(&s->lock);
    }
    kvi_budget_release(c->budget, KVI_BUDGET_CACHE, sizeof *c);
    kvi_mem_free_aligned(c->mem, c);
}

void kvi_sst_cache_count_peeks(kvi_sst_cache *c, uint64_t hits)
{
    if (hits > 0)
        atomic_fetch_add_explicit(&c->peeked, hits, memory_order_relaxed);
}

static kvi_sst_block *look_up(kvi_sst_cache *c, uint64_t hash, uint64_t file_no, uint64_t offset,
                              kvi_sst_slot *slot)
{
    shard *s = shard_of(c, hash);
    kvi_sst_block *b = NULL;

    /* Skip the locked lookup if the slot is empty and every cached block has a slot (`loose` is 0):
     * the block is then not cached. */
    if (!slot || atomic_load(&slot->block) ||
        atomic_load_explicit(&c->loose, memory_order_relaxed) > 0) {
        kvi_os_mutex_lock(&s->lock);
        b = *find(s, hash, file_no, offset);
        if (b) {
            kvi_sst_block_ref(b);
            kvi_sst_policy_hit(b);
            if (slot)
                attach(c, b, slot);
        }
        kvi_os_mutex_unlock(&s->lock);
    }
    return b;
}

kvi_sst_block *kvi_sst_cache_get(kvi_sst_cache *c, uint64_t file_no, uint64_t offset,
                                 kvi_sst_slot *slot)
{
    uint64_t hash = kvi_sst_policy_hash(file_no, offset);
    shard *s = shard_of(c, hash);
    kvi_sst_block *b = look_up(c, hash, file_no, offset, slot);

    atomic_fetch_add_explicit(b ? &s->hits : &s->misses, 1, memory_order_relaxed);
    return b;
}

kvi_sst_block *kvi_sst_cache_find(kvi_sst_cache *c, uint64_t file_no, uint64_t offset,
                                  kvi_sst_slot *slot)
{
    return look_up(c, kvi_sst_policy_hash(file_no, offset), file_no, offset, slot);
}

bool kvi_sst_cache_has(kvi_sst_cache *c, uint64_t file_no, uint64_t offset)
{
    uint64_t hash = kvi_sst_policy_hash(file_no, offset);
    shard *s = shard_of(c, hash);
    bool has;

    kvi_os_mutex_lock(&s->lock);
    has = *find(s, hash, file_no, offset) != NULL;
    kvi_os_mutex_unlock(&s->lock);
    return has;
}

bool kvi_sst_cache_wants(kvi_sst_cache *c, uint64_t file_no, uint64_t offset, size_t len)
{
    uint64_t hash = kvi_sst_policy_hash(file_no, offset);

    keep_for_others(c, len);
    return admits(c, shard_of(c, hash), hash, NEARLY_FULL);
}

void kvi_sst_cache_put(kvi_sst_cache *c, uint64_t file_no, uint64_t offset, kvi_sst_slot *slot,
                       kvi_sst_block *block)
{
    uint64_t hash = kvi_sst_policy_hash(file_no, offset);
    shard *s = shard_of(c, hash);
    kvi_sst_block **link;
    bool grown = false;

    KVI_ASSERT(block->consumer == KVI_BUDGET_CACHE);
    keep_for_others(c, block->charged);
    if (!admits(c, s, hash, 0) || !make_space(c, s))
        return;
    kvi_os_mutex_lock(&s->lock);
    if (s->policy.count > s->mask && s->mask < BUCKETS_MAX - 1)
        /* If the resize fails, the hash chains only get longer. */
        grown = resize(c, s, (s->mask + 1) * 2);
    link = find(s, hash, file_no, offset);
    if (!*link) {
        kvi_sst_block_ref(block);
        block->node.file_no = file_no;
        block->node.offset = offset;
        block->node.chain = NULL;
        *link = block;
        kvi_sst_policy_admit(&s->policy, block, hash);
        atomic_fetch_add_explicit(&c->loose, 1, memory_order_relaxed);
    }
    if (slot)
        attach(c, *link, slot);
    kvi_os_mutex_unlock(&s->lock);
    if (grown)
        (void)make_space(c, s);
}

void kvi_sst_cache_detach(kvi_sst_cache *c, uint64_t file_no, uint64_t offset, kvi_sst_slot *slot)
{
    shard *s = shard_of(c, kvi_sst_policy_hash(file_no, offset));
    kvi_sst_block *b;

    kvi_os_mutex_lock(&s->lock);
    b = atomic_load(&slot->block);
    if (b)
        attach(c, b, NULL);
    kvi_os_mutex_unlock(&s->lock);
}

void kvi_sst_cache_drop(kvi_sst_cache *c, uint64_t file_no, uint64_t offset)
{
    uint64_t hash = kvi_sst_policy_hash(file_no, offset);
    shard *s = shard_of(c, hash);
    kvi_sst_block *b;
    kvi_list gone;

    kvi_list_init(&gone);
    kvi_os_mutex_lock(&s->lock);
    b = *find(s, hash, file_no, offset);
    if (b) {
        kvi_sst_policy_remove(&s->policy, b);
        unchain(c, s, b);
        kvi_list_push_back(&gone, &b->node.queue);
    }
    kvi_os_mutex_unlock(&s->lock);
    (void)release_all(c, &gone);
}

void kvi_sst_cache_drop_file(kvi_sst_cache *c, uint64_t file_no)
{
    for (unsigned i = 0; i < KVI_SST_CACHE_SHARDS; i++)
        drop(c, &c->shards[i], false, file_no);
    (void)kvi_epoch_poll(c->epoch);
}

void kvi_sst_cache_counts(const kvi_sst_cache *c, uint64_t *hits, uint64_t *misses)
{
    uint64_t hit_sum = atomic_load_explicit(&c->peeked, memory_order_relaxed), miss_sum = 0;

    for (unsigned i = 0; i < KVI_SST_CACHE_SHARDS; i++) {
        hit_sum += atomic_load_explicit(&c->shards[i].hits, memory_order_relaxed);
        miss_sum += atomic_load_explicit(&c->shards[i].misses, memory_order_relaxed);
    }
    *hits = hit_sum;
    *misses = miss_sum;
}
