/*
 * A hash table of keys, with a chain for each bucket; see the header for the contract.
 */
#include "watch/keys.h"

#include "system/base/check.h"
#include "system/base/hash.h"

#define KEYS_BUCKETS_MIN 2u
#define KEYS_BUCKETS_MAX (UINT32_C(1) << 28)
#define KEYS_SPARSE      8u /* the table shrinks at this many buckets per key */

void kvi_watch_keys_init(kvi_watch_keys *t, kvi_watch_pool *pool, uint64_t seed, size_t head)
{
    KVI_ASSERT(head >= sizeof(kvi_watch_key));
    *t = (kvi_watch_keys){.pool = pool, .seed = seed, .head = (uint32_t)head};
}

static uint32_t hash_of(const kvi_watch_keys *t, kvi_slice key)
{
    return (uint32_t)kvi_hash64(key.data, key.len, t->seed);
}

static kvi_watch_key **bucket_of(const kvi_watch_keys *t, uint32_t hash)
{
    return &t->buckets[hash & (t->bucket_count - 1)];
}

kvi_watch_key *kvi_watch_keys_find(const kvi_watch_keys *t, kvi_slice key)
{
    uint32_t hash;

    if (t->count == 0)
        return NULL;
    hash = hash_of(t, key);
    for (kvi_watch_key *k = *bucket_of(t, hash); k; k = k->next)
        if (k->hash == hash && kvi_slice_eq(kvi_watch_keys_slice(t, k), key))
            return k;
    return NULL;
}

static size_t buckets_size(uint32_t count)
{
    return count * sizeof(kvi_watch_key *);
}

static size_t buckets_cost(uint32_t count)
{
    return count > 0 ? kvi_watch_pool_cost(buckets_size(count)) : 0;
}

static void link_key(kvi_watch_keys *t, kvi_watch_key *k)
{
    kvi_watch_key **bucket = bucket_of(t, k->hash);

    k->next = *bucket;
    *bucket = k;
}

/** Moves all keys to `count` new buckets. count may be 0 only if there are no keys. */
static int rehash(kvi_watch_keys *t, uint32_t count)
{
    kvi_watch_key **old = t->buckets;
    uint32_t old_count = t->bucket_count;
    void *fresh = NULL;
    int err = count > 0 ? kvi_watch_pool_alloc(t->pool, buckets_size(count), &fresh) : KV_OK;

    if (err)
        return err;
    t->buckets = (kvi_watch_key **)fresh;
    t->bucket_count = count;
    for (uint32_t i = 0; fresh && i < old_count; i++)
        while (old[i]) {
            kvi_watch_key *k = old[i];

            old[i] = k->next;
            link_key(t, k);
        }
    kvi_watch_pool_free(t->pool, (void *)old, buckets_size(old_count));
    t->bytes = t->bytes - buckets_cost(old_count) + buckets_cost(count);
    return KV_OK;
}

/** Returns the number of buckets that the table needs once it has one more key. */
static uint32_t buckets_needed(const kvi_watch_keys *t)
{
    if (t->count < t->bucket_count || t->bucket_count == KEYS_BUCKETS_MAX)
        return t->bucket_count;
    return t->bucket_count > 0 ? t->bucket_count * 2 : KEYS_BUCKETS_MIN;
}

size_t kvi_watch_keys_cost(const kvi_watch_keys *t, size_t len)
{
    return kvi_watch_pool_cost(t->head + len) + buckets_cost(buckets_needed(t)) -
           buckets_cost(t->bucket_count);
}

int kvi_watch_keys_add(kvi_watch_keys *t, kvi_slice key, kvi_list *list, kvi_watch_key **out)
{
    uint32_t needed = buckets_needed(t);
    void *block = NULL;
    kvi_watch_key *k;
    int err = t->count < UINT32_MAX ? kvi_watch_pool_alloc(t->pool, t->head + key.len, &block)
                                    : KV_ETOOBIG;

    if (!err && needed != t->bucket_count)
        err = rehash(t, needed);
    if (err) {
        kvi_watch_pool_free(t->pool, block, t->head + key.len);
        return err;
    }
    k = block;
    k->hash = hash_of(t, key);
    k->len = (uint32_t)key.len;
    if (key.len > 0)
        memcpy((uint8_t *)block + t->head, key.data, key.len);
    link_key(t, k);
    kvi_list_push_back(list, &k->link);
    t->count++;
    t->bytes += kvi_watch_pool_cost(t->head + key.len);
    *out = k;
    return KV_OK;
}

void kvi_watch_keys_remove(kvi_watch_keys *t, kvi_watch_key *k)
{
    kvi_watch_key **at = bucket_of(t, k->hash);
    size_t size = (size_t)t->head + k->len;

    while (*at != k)
        at = &(*at)->next;
    *at = k->next;
    kvi_list_remove(&k->link);
    kvi_watch_pool_free(t->pool, k, size);
    t->bytes -= kvi_watch_pool_cost(size);
    t->count--;
    /* Shrink the hash table. If allocating the smaller bucket array fails, the old array stays in
     * use. */
    if (t->count == 0)
        (void)rehash(t, 0);
    else if (t->count == t->bucket_count / KEYS_SPARSE)
        (void)rehash(t, t->count * 2);
}
