/*
 * The memtable; see the header for the contract, memtable_node.h for the layout of its entries.
 *
 * Why claimed space never runs out: `claimed` is the sum of the actual sizes of all added entries
 * and the largest possible sizes of all entries still to be added. An insertion moves its entry
 * from the second part to the first in one atomic step. So used <= claimed <= capacity always
 * holds, and claimed equals used when no insertion is pending.
 */
#include <string.h>

#include "engine/memtable/memtable_node.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/pages.h"

#define USAGE_CLAIMED_SHIFT 32
#define PREFETCH_MAX        512u /* most bytes of an entry that are prefetched */

int kvi_memtable_new(const kvi_mem *mem, kvi_budget *budget, size_t capacity, kvi_memtable **out)
{
    size_t buckets = kvi_memtable_index_buckets(capacity);
    size_t bytes = capacity + buckets * sizeof(kvi_memtable_bucket);
    kvi_memtable *m = NULL;
    uint8_t *memory;
    int err;

    KVI_ASSERT(capacity > 0 && capacity <= KVI_MEMTABLE_MAX);
    err = kvi_budget_reserve(budget, KVI_BUDGET_MEMTABLE, bytes);
    if (err)
        return err;
    m = kvi_mem_zalloc_aligned(mem, sizeof *m);
    if (!m)
        goto no_memory;
    memory = kvi_pages_alloc(mem, bytes, bytes - capacity);
    if (!memory)
        goto no_memory;
    m->index = (void *)memory;
    m->block = memory + (bytes - capacity);
    KVI_ASSERT((uintptr_t)m->block % KVI_MEMTABLE_NODE_ALIGN == 0);
    m->index_mask = buckets - 1;
    m->mem = mem;
    m->budget = budget;
    m->capacity = m->limit = capacity;
    m->charged = bytes;
    for (unsigned level = 0; level < KVI_MEMTABLE_HEIGHT_MAX; level++) {
        atomic_init(&m->head[level], 0);
        atomic_init(&m->recent[level], 0);
    }
    atomic_init(&m->ranges, NULL);
    atomic_init(&m->usage, 0);
    atomic_init(&m->count, 0);
    atomic_init(&m->left, false);
    atomic_init(&m->refs, 1);
    *out = m;
    return KV_OK;

no_memory:
    kvi_mem_free_aligned(mem, m);
    kvi_budget_release(budget, KVI_BUDGET_MEMTABLE, bytes);
    return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a memtable", bytes);
}

void kvi_memtable_set_shortcuts(kvi_memtable *m, kvi_shortcuts *shortcuts)
{
    m->shortcuts = shortcuts;
}

void kvi_memtable_ref(kvi_memtable *m)
{
    uint32_t before = atomic_fetch_add_explicit(&m->refs, 1, memory_order_relaxed);

    KVI_ASSERT(before > 0);
}

void kvi_memtable_unref(kvi_memtable *m)
{
    uint32_t before;

    if (!m)
        return;
    before = atomic_fetch_sub_explicit(&m->refs, 1, memory_order_acq_rel);
    KVI_ASSERT(before > 0);
    if (before > 1)
        return;
    kvi_range_tombstones_unref(atomic_load(&m->ranges));
    if (atomic_load(&m->left))
        kvi_budget_end_lend(m->budget, m->charged);
    kvi_pages_free(m->mem, m->index, m->charged);
    kvi_budget_release(m->budget, KVI_BUDGET_MEMTABLE, m->charged);
    kvi_mem_free_aligned(m->mem, m);
}

void kvi_memtable_mark_flushed(kvi_memtable *m)
{
    bool before = atomic_exchange(&m->left, true);

    KVI_ASSERT(!before);
    kvi_budget_lend(m->budget, m->charged);
}

kvi_range_tombstones *kvi_memtable_ranges(const kvi_memtable *m)
{
    return atomic_load(&m->ranges);
}

kvi_range_tombstones *kvi_memtable_set_ranges(kvi_memtable *m, kvi_range_tombstones *next)
{
    return atomic_exchange(&m->ranges, next);
}

/* --- space -------------------------------------------------------------------------------- */

static size_t claimed_of(uint64_t usage)
{
    return (size_t)(usage >> USAGE_CLAIMED_SHIFT);
}

static size_t entry_len(unsigned height, size_t key_len, size_t value_len)
{
    size_t rest = sizeof(kvi_memtable_node) + key_len + KVI_MEMTABLE_NODE_TAIL + value_len;

    return (size_t)kvi_align_up(kvi_memtable_links_len(height) + rest, KVI_MEMTABLE_NODE_ALIGN);
}

size_t kvi_memtable_need(size_t key_len, size_t value_len)
{
    return entry_len(KVI_MEMTABLE_HEIGHT_MAX, key_len, value_len);
}

bool kvi_memtable_claim(kvi_memtable *m, size_t bytes)
{
    uint64_t usage = atomic_load_explicit(&m->usage, memory_order_relaxed);
    uint64_t after;

    do {
        if ((uint64_t)bytes + claimed_of(usage) > m->limit)
            return false;
        after = usage + ((uint64_t)bytes << USAGE_CLAIMED_SHIFT);
    } while (!atomic_compare_exchange_weak_explicit(&m->usage, &usage, after, memory_order_relaxed,
                                                    memory_order_relaxed));
    return true;
}

void kvi_memtable_limit(kvi_memtable *m, size_t bytes)
{
    m->limit = kvi_min_size(bytes, m->capacity);
}

size_t kvi_memtable_claimed(const kvi_memtable *m)
{
    return claimed_of(atomic_load_explicit(&m->usage, memory_order_relaxed));
}

uint64_t kvi_memtable_count(const kvi_memtable *m)
{
    return atomic_load_explicit(&m->count, memory_order_relaxed);
}

void kvi_memtable_prefetch(const kvi_memtable *m, kvi_slice key, size_t value_len)
{
    size_t at = (uint32_t)atomic_load_explicit(&m->usage, memory_order_relaxed);
    size_t len = kvi_min_size(kvi_memtable_need(key.len, value_len), PREFETCH_MAX);

    KVI_PREFETCH(kvi_memtable_index_bucket(m, kvi_memtable_hash(key)));
    for (size_t end = kvi_min_size(at + len, m->capacity); at < end; at += KVI_CACHE_LINE)
        KVI_PREFETCH(m->block + at);
}

/* Allocates `bytes` of claimed space for entries, and releases the `slack` bytes that the entries
 * have claimed but do not need. Returns the offset of the space. */
static size_t take_space(kvi_memtable *m, uint64_t bytes, uint64_t slack)
{
    uint64_t change = bytes - (slack << USAGE_CLAIMED_SHIFT);
    uint64_t before = atomic_fetch_add_explicit(&m->usage, change, memory_order_relaxed);
    uint64_t after = before + change;

    KVI_ASSERT((uint32_t)after <= claimed_of(after) && claimed_of(after) <= m->capacity);
    return (uint32_t)before;
}

/* --- entries ------------------------------------------------------------------------------ */

static size_t expiry_len(uint64_t tag)
{
    return kvi_tag_kind(tag) == KVI_KIND_PUT_EXPIRING ? KVI_EXPIRES_LEN : 0;
}

/* Writes an entry into its skip list node, except for the node's links. */
static void write_entry(kvi_memtable *m, uint32_t at, const kvi_memtable_addition *e,
                        const kvi_memtable_insertion *where)
{
    kvi_memtable_node *n = kvi_memtable_node_at(m, at);
    uint8_t *p = n->bytes + e->key.len;

    if (where->first != 0) {
        atomic_init(&n->start_low, where->splice.before[0]);
        atomic_init(&n->start_high, where->splice.before[KVI_MEMTABLE_START_LEVEL]);
    } else {
        atomic_init(&n->newest, at);
        atomic_init(&n->chain, 0);
    }
    n->key_len = (uint32_t)e->key.len;
    kvi_put_u64(p, e->tag);
    kvi_put_u32(p + sizeof(uint64_t), (uint32_t)(expiry_len(e->tag) + e->value.len));
    p += KVI_MEMTABLE_NODE_TAIL;
    if (expiry_len(e->tag) > 0) {
        kvi_put_u64(p, (uint64_t)e->expires_ms);
        p += KVI_EXPIRES_LEN;
    }
    memcpy(n->bytes, e->key.data, e->key.len);
    if (e->value.len > 0)
        memcpy(p, e->value.data, e->value.len);
}

void kvi_memtable_add(kvi_memtable *m, kvi_slice key, uint64_t tag, int64_t expires_ms,
                      kvi_slice value)
{
    kvi_memtable_add_many(m, &(kvi_memtable_addition){key, value, tag, expires_ms}, 1);
}

void kvi_memtable_add_many(kvi_memtable *m, const kvi_memtable_addition *entries, unsigned count)
{
    kvi_memtable_insertion all[KVI_MEMTABLE_ADDITIONS_MAX];
    size_t bytes = 0, slack = 0, begin;

    KVI_ASSERT(count <= KVI_MEMTABLE_ADDITIONS_MAX);
    if (count == 0)
        return;
    for (unsigned i = 0; i < count; i++) {
        const kvi_memtable_addition *e = &entries[i];
        unsigned height = kvi_memtable_list_height(e->tag);

        KVI_ASSERT(e->key.len > 0 && kvi_kind_known(kvi_tag_kind(e->tag)));
        all[i].at = (uint32_t)(bytes + kvi_memtable_links_len(height));
        bytes += entry_len(height, e->key.len, expiry_len(e->tag) + e->value.len);
        /* The slack is only the unused links. The padding does not depend on the height, because
         * the key is aligned after any number of links. */
        slack += kvi_memtable_links_len(KVI_MEMTABLE_HEIGHT_MAX) - kvi_memtable_links_len(height);
        all[i].key = e->key;
        all[i].tag = e->tag;
        all[i].height = height;
        all[i].hash = kvi_memtable_hash(e->key);
        KVI_PREFETCH(kvi_memtable_index_bucket(m, all[i].hash));
    }
    begin = take_space(m, bytes, slack);
    for (unsigned i = 0; i < count; i++)
        all[i].at += (uint32_t)begin;
    kvi_memtable_index_find(m, all, count);
    kvi_memtable_list_find_splices(m, all, count);
    for (unsigned i = 0; i < count; i++) {
        uint32_t at = all[i].at;

        write_entry(m, at, &entries[i], &all[i]);
        kvi_memtable_list_add(m, at, &all[i]);
        kvi_memtable_index_add(m, at, &all[i]);
    }
    atomic_fetch_add_explicit(&m->count, count, memory_order_relaxed);
}

/* --- batches ------------------------------------------------------------------------------ */

static kvi_slice keep(kvi_memtable_batch *b, kvi_slice bytes)
{
    uint8_t *copy = b->bytes + b->used;

    if (bytes.len > 0)
        memcpy(copy, bytes.data, bytes.len);
    b->used += bytes.len;
    return kvi_slice_of(copy, bytes.len);
}

void kvi_memtable_batch_add(kvi_memtable_batch *b, kvi_memtable *m,
                            const kvi_memtable_addition *entry)
{
    kvi_memtable_addition *e = &b->entries[b->count++];

    *e = *entry;
    if (b->count == KVI_MEMTABLE_ADDITIONS_MAX ||
        e->key.len + e->value.len > sizeof b->bytes - b->used) {
        /* The batch is inserted now, so its last entry needs no copy. */
        kvi_memtable_batch_end(b, m);
        return;
    }
    e->key = keep(b, e->key);
    e->value = keep(b, e->value);
}

void kvi_memtable_batch_end(kvi_memtable_batch *b, kvi_memtable *m)
{
    if (b->count > 0)
        kvi_memtable_add_many(m, b->entries, b->count);
    b->count = 0;
    b->used = 0;
}

/* --- samples ------------------------------------------------------------------------------ */

/* Each level of the skip list is a random sample of the entries, with half as many as the level
 * below. The highest level that has enough entries in the range is used. */
#define ENOUGH 512u /* with this many sampled entries, the standard error is below 5 % */

static bool is_below(const kvi_memtable *m, uint32_t at, kvi_slice key)
{
    return at != 0 && kvi_slice_cmp(kvi_memtable_node_key(kvi_memtable_node_at(m, at)), key) < 0;
}

static bool has_enough(const kvi_memtable *m, uint32_t at, unsigned level, kvi_slice to)
{
    unsigned count = 0;

    for (; count < ENOUGH && is_below(m, at, to); at = kvi_memtable_link_next(m, at, level))
        count++;
    return count == ENOUGH;
}

void kvi_memtable_sample(const kvi_memtable *m, kvi_slice from, kvi_slice to,
                         kvi_memtable_sample_fn *fn, void *user)
{
    unsigned level = KVI_MEMTABLE_HEIGHT_MAX;
    uint32_t before = 0, at;

    do {
        level--;
        while (is_below(m, at = kvi_memtable_link_next(m, before, level), from))
            before = at;
    } while (level > 0 && !has_enough(m, at, level, to));
    for (; is_below(m, at, to); at = kvi_memtable_link_next(m, at, level)) {
        const kvi_memtable_node *n = kvi_memtable_node_at(m, at);
        kvi_slice key = kvi_memtable_node_key(n);
        kvi_slice value;
        uint64_t tag;

        if (kvi_memtable_get(m, key, kvi_memtable_hash(key), KVI_TAG_NEWEST, &tag, &value) &&
            tag == kvi_memtable_node_tag(n))
            fn(user, tag, key.len + value.len, UINT64_C(1) << level);
    }
}
