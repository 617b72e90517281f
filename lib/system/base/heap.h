/*
 * A binary min-heap with u64 keys (deadlines). It is intrusive: the node is embedded in the queued
 * struct and stores its own position, so that any node can be removed. The owner synchronizes
 * access. The heap owns its array of pointers, but no node.
 *
 * 1. A node is in at most one heap, and its address does not change while it is there.
 * 2. Nodes with equal keys are popped in the order of their push or last kvi_heap_change().
 * 3. Only push and reserve can fail; the heap is then unchanged. Removing a node keeps its slot
 *    allocated. The array never shrinks before deinit.
 * 4. Most deadlines are the present time plus one of a few constants, so they arrive in a few
 *    ascending sequences. Such nodes are kept in sorted lists, the *runs*, and cost constant time.
 */
#ifndef KVI_BASE_HEAP_H
#define KVI_BASE_HEAP_H

#include "system/base/mem.h"

/** key may be read by others; the other fields are private. */
typedef struct kvi_heap_node {
    uint64_t key;
    uint64_t order; /* breaks ties between equal keys */
    /* 0: not in a heap; in a sorted run: 1 + the run's index; in the array: 1 + KVI_HEAP_RUNS + the
     * node's index. */
    size_t place;
    struct kvi_heap_node *next, *prev; /* neighbours, if it is in a sorted run */
} kvi_heap_node;

#define KVI_HEAP_RUNS 3u

typedef struct kvi_heap_run {
    kvi_heap_node *first, *last; /* NULL: the run is empty */
} kvi_heap_run;

typedef struct kvi_heap {
    const kvi_mem *mem; /* borrowed, outlives the heap */
    kvi_heap_node **nodes;
    /* `count` includes the nodes in the sorted runs, because any of them may later move into the
     * array. */
    size_t count, cap;
    size_t in_array;
    kvi_heap_run runs[KVI_HEAP_RUNS];
    uint64_t next_order;
} kvi_heap;

/** Initializes an empty heap, without allocating. */
void kvi_heap_init(kvi_heap *h, const kvi_mem *mem);

/** Frees the heap's array. Does not change the nodes that are still in the heap: the caller
 *  discards or reinitializes them. */
void kvi_heap_deinit(kvi_heap *h);

/** Marks the node as not in a heap. A zeroed node is equivalent. */
static inline void kvi_heap_node_init(kvi_heap_node *node)
{
    node->key = 0;
    node->order = 0;
    node->place = 0;
}

/** Returns whether the node is in a heap. */
static inline bool kvi_heap_queued(const kvi_heap_node *node)
{
    return node->place != 0;
}

static inline size_t kvi_heap_count(const kvi_heap *h)
{
    return h->count;
}

/** The slow path of kvi_heap_reserve(), taken if the heap has to grow. */
int kvi_heap_grow(kvi_heap *h, size_t extra) KVI_NODISCARD;

/** Makes space for `extra` more nodes, so that this many pushes cannot fail. Returns KV_OK or
 *  KV_ENOMEM. */
KVI_NODISCARD static inline int kvi_heap_reserve(kvi_heap *h, size_t extra)
{
    return extra <= h->cap - h->count ? KV_OK : kvi_heap_grow(h, extra);
}

/** Inserts a node. Returns KV_OK or KV_ENOMEM. The node must not be in a heap. It is borrowed until
 *  it is removed. */
int kvi_heap_push(kvi_heap *h, kvi_heap_node *node, uint64_t key) KVI_NODISCARD;

/** Returns the node with the smallest key without removing it; NULL if the heap is empty. */
kvi_heap_node *kvi_heap_peek(const kvi_heap *h);

/** Removes and returns the node with the smallest key; NULL if the heap is empty. */
kvi_heap_node *kvi_heap_pop(kvi_heap *h);

/** Removes a node from this heap. Does nothing if the node is in no heap. */
void kvi_heap_remove(kvi_heap *h, kvi_heap_node *node);

/** Equivalent to removing the node and pushing it with the given key, but cannot fail. The node
 *  must be in this heap. */
void kvi_heap_change(kvi_heap *h, kvi_heap_node *node, uint64_t key);

#endif
