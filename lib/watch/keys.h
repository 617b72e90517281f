/*
 * A hash table of keys, for the changed keys and the known keys of a watch. Each key is one block:
 * the owner's struct, which begins with a kvi_watch_key, and then the bytes of the key.
 *
 * 1. The table has no order. The owner keeps each key on one of its lists, by `link`.
 * 2. `bytes` is all that the table takes from its pool. An empty table takes nothing.
 * 3. Writers choose the keys, so the hash has a secret seed.
 *
 * The owner synchronizes access. No function sets an error detail.
 */
#ifndef KVI_WATCH_KEYS_H
#define KVI_WATCH_KEYS_H

#include "system/base/list.h"
#include "system/base/slice.h"
#include "watch/pool.h"

typedef struct kvi_watch_key {
    kvi_list link;
    /* private */
    struct kvi_watch_key *next; /* next key in the same bucket */
    uint32_t hash, len;
} kvi_watch_key;

/** count and bytes may be read; the other fields are private. */
typedef struct kvi_watch_keys {
    kvi_watch_pool *pool; /* borrowed */
    uint64_t seed;
    kvi_watch_key **buckets;
    size_t bytes;
    uint32_t count;
    uint32_t bucket_count; /* 0 or a power of two */
    uint32_t head;         /* size of the owner's struct, which precedes the bytes of each key */
} kvi_watch_keys;

/** Initializes an empty table, without allocating. A table without keys needs no deinit. */
void kvi_watch_keys_init(kvi_watch_keys *t, kvi_watch_pool *pool, uint64_t seed, size_t head);

/** Returns the entry of a key, or NULL if the table does not have the key. */
kvi_watch_key *kvi_watch_keys_find(const kvi_watch_keys *t, kvi_slice key);

/** Returns the amount by which kvi_watch_keys_add() of a key of len bytes would raise `bytes`. */
size_t kvi_watch_keys_cost(const kvi_watch_keys *t, size_t len);

/** Adds a copy of a key that is not in the table, and appends it to list. The caller's own fields
 *  in the new entry are zeroed. Fails like kvi_watch_pool_alloc(). */
int kvi_watch_keys_add(kvi_watch_keys *t, kvi_slice key, kvi_list *list, kvi_watch_key **out)
    KVI_NODISCARD;

/** Takes a key out of the table and its list, and frees it. */
void kvi_watch_keys_remove(kvi_watch_keys *t, kvi_watch_key *k);

/** Returns the bytes of a key. They are valid until it is removed. */
static inline kvi_slice kvi_watch_keys_slice(const kvi_watch_keys *t, const kvi_watch_key *k)
{
    return kvi_slice_of((const uint8_t *)k + t->head, k->len);
}

#endif
