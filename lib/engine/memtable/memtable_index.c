/*
 * A hash table that finds a key in a memtable without a search. The number of buckets is fixed.
 * Each bucket is a chain of entries, described by one word that changes atomically:
 *
 * offset of the chain's first entry (32 bits) | marks (28 bits) | length of the chain (4 bits)
 *
 * 1. A chain has at most one entry of each key: the first that was added, or either of two that
 *    were added at once. The `newest` link of that entry leads to the key's entry with the highest
 *    tag, and only ever moves to higher tags. The key's older entries follow the newest one in the
 *    skip list.
 * 2. The marks are a small Bloom filter: each key of a chain sets one bit. If a key's bit is not
 *    set, the key is absent, and no entry needs to be read.
 * 3. A chain of CHAIN_MAX keys takes no more: its length becomes CHAIN_FULL. A get that does not
 *    find a key there searches the list. So no set of keys makes a get slower than the list, and
 *    the hash needs no secret seed.
 * 4. An entry is in the list before it is in the index.
 *
 * Why a get finds the newest visible entry: a write is published after its entries were added, so
 * `newest` has the tag of that entry or a higher one. Entries with higher tags are newer than the
 * reader, which then continues along the list.
 */
#include "engine/memtable/memtable_node.h"

#include "system/base/check.h"

#define BLOCK_BYTES_PER_BUCKET 128
#define BUCKETS_MIN            16

#define CHAIN_MAX      14u
#define CHAIN_FULL     15u
#define CHAIN_LEN_BITS 4
#define MARKS          28u

/* Number of newer versions of a key that a get skips one by one, before it searches the skip list
 * instead. */
#define VERSIONS_PASSED_MAX 8

size_t kvi_memtable_index_buckets(size_t capacity)
{
    size_t buckets = BUCKETS_MIN;

    while (buckets <= capacity / BLOCK_BYTES_PER_BUCKET / 2)
        buckets *= 2;
    return buckets;
}

static uint32_t chain_of(uint64_t word)
{
    return (uint32_t)(word >> 32);
}

static unsigned length_of(uint64_t word)
{
    return (unsigned)(word & CHAIN_FULL);
}

/* Returns the key's bit in the filter of its bucket. It depends on hash bits that do not choose the
 * bucket. */
static uint64_t mark_of(uint64_t hash)
{
    return UINT64_C(1) << (CHAIN_LEN_BITS + (((hash >> 32) * MARKS) >> 32));
}

/* Compares a short key word by word, from the end. */
static inline bool has_key(const kvi_memtable_node *n, kvi_slice key)
{
    const uint8_t *bytes = key.data;
    size_t len = key.len;

    if (n->key_len != len)
        return false;
    if (len > KVI_BYTES_SHORT)
        return kvi_slice_eq(kvi_memtable_node_key(n), key);
    if (KVI_UNLIKELY(len < sizeof(uint64_t))) {
        while (len > 0 && n->bytes[len - 1] == bytes[len - 1])
            len--;
        return len == 0;
    }
    for (; len > sizeof(uint64_t); len -= sizeof(uint64_t))
        if (kvi_get_u64(n->bytes + len - sizeof(uint64_t)) !=
            kvi_get_u64(bytes + len - sizeof(uint64_t)))
            return false;
    return kvi_get_u64(n->bytes) == kvi_get_u64(bytes);
}

/* Searches the hash chain of the bucket `word`. Returns the entry of key, or 0. */
static inline uint32_t find_in_chain(const kvi_memtable *m, uint64_t word, kvi_slice key,
                                     uint64_t hash)
{
    uint32_t at = word & mark_of(hash) ? chain_of(word) : 0;

    while (at != 0) {
        const kvi_memtable_node *n = kvi_memtable_node_at(m, at);

        if (has_key(n, key))
            return at;
        at = atomic_load_explicit(&n->chain, memory_order_relaxed);
    }
    return 0;
}

/* --- adding ------------------------------------------------------------------------------- */

void kvi_memtable_index_find(const kvi_memtable *m, kvi_memtable_insertion *all, unsigned count)
{
    for (kvi_memtable_insertion *e = all; e < all + count; e++) {
        uint64_t word =
            atomic_load_explicit(kvi_memtable_index_bucket(m, e->hash), memory_order_acquire);

        e->first = find_in_chain(m, word, e->key, e->hash);
    }
}

static void raise_newest(kvi_memtable *m, uint32_t first, uint32_t at, uint64_t tag)
{
    kvi_memtable_link *newest = &kvi_memtable_node_at(m, first)->newest;
    uint32_t seen = atomic_load_explicit(newest, memory_order_acquire);

    while (kvi_memtable_node_tag(kvi_memtable_node_at(m, seen)) < tag)
        if (atomic_compare_exchange_weak_explicit(newest, &seen, at, memory_order_acq_rel,
                                                  memory_order_acquire))
            break;
}

/* Returns the new value of the hash bucket `word`: either with one more key at the front of its
 * chain, or marked as full. */
static uint64_t with_key(uint64_t word, uint32_t at, uint64_t hash)
{
    uint64_t low = (uint32_t)word;

    if (length_of(word) >= CHAIN_MAX)
        return word | CHAIN_FULL;
    return (uint64_t)at << 32 | ((low + 1) | mark_of(hash));
}

/* Adds the key to the hash index, with its entry `at`. If another entry of the key was added
 * meanwhile, returns that entry. Otherwise returns 0. */
KVI_NOINLINE static uint32_t add_key(kvi_memtable *m, uint32_t at, kvi_slice key, uint64_t hash)
{
    kvi_memtable_bucket *bucket = kvi_memtable_index_bucket(m, hash);
    uint64_t word = atomic_load_explicit(bucket, memory_order_acquire);

    for (;;) {
        uint32_t first = find_in_chain(m, word, key, hash);
        uint64_t after = with_key(word, at, hash);

        if (first != 0 || after == word)
            return first;
        atomic_store_explicit(&kvi_memtable_node_at(m, at)->chain, chain_of(word),
                              memory_order_relaxed);
        if (atomic_compare_exchange_weak_explicit(bucket, &word, after, memory_order_acq_rel,
                                                  memory_order_acquire))
            return 0;
    }
}

void kvi_memtable_index_add(kvi_memtable *m, uint32_t at, const kvi_memtable_insertion *e)
{
    uint32_t first = e->first ? e->first : add_key(m, at, e->key, e->hash);

    if (first != 0)
        raise_newest(m, first, at, e->tag);
}

/* --- getting ------------------------------------------------------------------------------ */

static uint32_t search(const kvi_memtable *m, kvi_slice key, uint64_t max_tag)
{
    uint32_t at = kvi_memtable_list_ceiling(m, key, max_tag);

    return at && kvi_slice_eq(kvi_memtable_node_key(kvi_memtable_node_at(m, at)), key) ? at : 0;
}

/* Starting at the entry `at`, returns the first entry of `key` whose tag is at most max_tag; 0:
 * there is none. */
static uint32_t pass_newer(const kvi_memtable *m, uint32_t at, kvi_slice key, uint64_t max_tag)
{
    for (unsigned passed = 0; kvi_memtable_node_tag(kvi_memtable_node_at(m, at)) > max_tag;
         passed++) {
        at = kvi_memtable_link_next(m, at, 0);
        if (at == 0 || passed == VERSIONS_PASSED_MAX ||
            !kvi_slice_eq(kvi_memtable_node_key(kvi_memtable_node_at(m, at)), key))
            return at ? search(m, key, max_tag) : 0;
    }
    return at;
}

static inline bool found(const kvi_memtable_node *n, uint64_t *tag, kvi_slice *value)
{
    const uint64_t its_tag = kvi_memtable_node_tag(n);

    *value = kvi_memtable_node_value(n);
    *tag = its_tag;
    return true;
}

/* Continues a get in the skip list, from the key's newest entry. If newest is 0, the index does not
 * have the key, and the search begins at the head. */
KVI_NOINLINE static bool get_from_list(const kvi_memtable *m, kvi_slice key, uint32_t newest,
                                       uint64_t max_tag, uint64_t *tag, kvi_slice *value)
{
    uint32_t at = newest ? pass_newer(m, newest, key, max_tag) : search(m, key, max_tag);

    return at != 0 && found(kvi_memtable_node_at(m, at), tag, value);
}

static inline bool get(const kvi_memtable *m, kvi_slice key, uint64_t hash, uint64_t max_tag,
                       uint64_t *tag, kvi_slice *value)
{
    uint64_t word = atomic_load_explicit(kvi_memtable_index_bucket(m, hash), memory_order_acquire);
    uint32_t at = find_in_chain(m, word, key, hash);

    if (at != 0) {
        at = atomic_load_explicit(&kvi_memtable_node_at(m, at)->newest, memory_order_acquire);
        if (KVI_LIKELY(kvi_memtable_node_tag(kvi_memtable_node_at(m, at)) <= max_tag))
            return found(kvi_memtable_node_at(m, at), tag, value);
    } else if (KVI_LIKELY(length_of(word) != CHAIN_FULL)) {
        return false;
    }
    return get_from_list(m, key, at, max_tag, tag, value);
}

KVI_NOINLINE static bool get_long(const kvi_memtable *m, kvi_slice key, uint64_t hash,
                                  uint64_t max_tag, uint64_t *tag, kvi_slice *value)
{
    return get(m, key, hash, max_tag, tag, value);
}

/* Only long keys need a call of memcmp(). They go to get_long(), so that the gets of short keys
 * need not save registers for that call. */
bool kvi_memtable_get(const kvi_memtable *m, kvi_slice key, uint64_t hash, uint64_t max_tag,
                      uint64_t *tag, kvi_slice *value)
{
    if (kvi_memtable_list_is_empty(m)) /* avoids a CPU cache miss on the hash bucket */
        return false;
    if (KVI_UNLIKELY(key.len > KVI_BYTES_SHORT))
        return get_long(m, key, hash, max_tag, tag, value);
    return get(m, key, hash, max_tag, tag, value);
}
