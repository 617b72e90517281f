/*
 * An ordered map from keys to values, for the reads and writes of a transaction. It is a skip list
 * (Pugh, "Skip Lists: A Probabilistic Alternative to Balanced Trees", 1990) in a pool.
 *
 * 1. A map can be a set of keys instead. Each node then stands for a span of keys: the node's key
 *    is the inclusive start, and the node's value is the exclusive end. Spans neither overlap nor
 *    touch.
 * 2. A new key or value of a node takes the place of the old one if it fits. So a value that is
 *    replaced often, or a span that grows key by key, takes no more memory.
 * 3. A failed call leaves the map unchanged. No argument of a change points into the same map.
 *
 * One thread at a time changes a map. While none does, any thread may read it.
 */
#ifndef KVI_BASE_KEY_MAP_H
#define KVI_BASE_KEY_MAP_H

#include "system/base/key_pool.h"
#include "system/base/rng.h"
#include "system/base/slice.h"

#define KVI_KEY_MAP_HEIGHT 12u

typedef struct kvi_key_node {
    kvi_slice key, value;
    int64_t note; /* any number that the caller stores with the key */
    /* private */
    size_t key_cap, value_cap;
    struct kvi_key_node *next[];
} kvi_key_node;

typedef struct kvi_key_map {
    kvi_key_pool *pool; /* borrowed */
    size_t count;
    /* private */
    unsigned height;
    kvi_rng rng;
    kvi_key_node *heads[KVI_KEY_MAP_HEIGHT];
} kvi_key_map;

/** Makes an empty map. There is no deinit, because all of the map's memory belongs to the pool. */
void kvi_key_map_init(kvi_key_map *m, kvi_key_pool *pool);

/** These four functions return, in this order, the first node, the first at or above key, the last
 *  below key, and the node of key. NULL: there is none. */
static inline const kvi_key_node *kvi_key_map_first(const kvi_key_map *m)
{
    return m->heads[0];
}
const kvi_key_node *kvi_key_map_from(const kvi_key_map *m, kvi_slice key);
const kvi_key_node *kvi_key_map_below(const kvi_key_map *m, kvi_slice key);
const kvi_key_node *kvi_key_map_find(const kvi_key_map *m, kvi_slice key);

static inline const kvi_key_node *kvi_key_node_next(const kvi_key_node *n)
{
    return n->next[0];
}

/** Returns the lowest key above n's key, which is n's key with a 0 byte appended. */
static inline kvi_slice kvi_key_node_after(const kvi_key_node *n)
{
    return kvi_slice_of(n->key.data, n->key.len + 1);
}

/** Adds key, or replaces its value. Copies both. Fails like kvi_key_pool_take(). */
int kvi_key_map_put(kvi_key_map *m, kvi_slice key, kvi_slice value, int64_t note) KVI_NODISCARD;

/** Like kvi_key_map_put(), for a key that may be in `other`, another map of the same pool. If so,
 *  the key's node moves from `other` to m, so no further memory is needed. */
int kvi_key_map_put_moving(kvi_key_map *m, kvi_key_map *other, kvi_slice key, kvi_slice value,
                           int64_t note) KVI_NODISCARD;

/** Removes the nodes with from <= key < to. The bounds may point into the map. */
void kvi_key_map_remove(kvi_key_map *m, kvi_slice from, kvi_slice to);

/* --- sets of spans ------------------------------------------------------------------------ */

/** Adds the keys with from <= key < to; from < to. Fails like kvi_key_pool_take(). */
int kvi_key_spans_add(kvi_key_map *m, kvi_slice from, kvi_slice to) KVI_NODISCARD;

/** Returns the key range (span) that includes key, or else the next span above key. Returns NULL if
 *  there is neither. */
const kvi_key_node *kvi_key_spans_from(const kvi_key_map *m, kvi_slice key);

/** Returns whether the set has key, and whether it has any key with from <= key < to. */
bool kvi_key_spans_have(const kvi_key_map *m, kvi_slice key);
bool kvi_key_spans_meet(const kvi_key_map *m, kvi_slice from, kvi_slice to);

/** Returns whether a key range (span) consists of a single key. */
static inline bool kvi_key_span_is_single(const kvi_key_node *span)
{
    return kvi_slice_eq(span->value, kvi_key_node_after(span));
}

#endif
