/*
 * A binary min-heap of intrusive nodes; see the header for the contract.
 *
 * 1. The node at index i does not sort after its children at 2i + 1 and 2i + 2, by (key, order).
 * 2. nodes[i]->place == FIRST_PLACE + i. No two nodes have the same order: it comes from a counter
 *    that cannot wrap around in practice (2^64 pushes).
 * 3. A new node is appended to the first of the sorted lists (runs) that stays sorted with it. If
 *    there is no such list, the node enters the array.
 */
#include "system/base/heap.h"

#include "system/base/check.h"
#include "system/base/error.h"

#define FIRST_PLACE  (1 + KVI_HEAP_RUNS)
#define HEAP_CAP_MIN 16
#define HEAP_CAP_MAX (SIZE_MAX / sizeof(kvi_heap_node *))

void kvi_heap_init(kvi_heap *h, const kvi_mem *mem)
{
    *h = (kvi_heap){.mem = mem};
}

void kvi_heap_deinit(kvi_heap *h)
{
    kvi_mem_free(h->mem, h->nodes);
    kvi_heap_init(h, h->mem);
}

int kvi_heap_grow(kvi_heap *h, size_t extra)
{
    kvi_heap_node **nodes;
    size_t cap;

    if (extra > HEAP_CAP_MAX - h->count)
        return kvi_error_set(KV_ENOMEM, "cannot extend a queue of %zu timers by %zu", h->count,
                             extra);
    cap = h->cap <= HEAP_CAP_MAX / 2 ? kvi_max_size(h->cap * 2, HEAP_CAP_MIN) : HEAP_CAP_MAX;
    cap = kvi_max_size(cap, h->count + extra);
    nodes = kvi_mem_resize(h->mem, h->nodes, cap * sizeof(kvi_heap_node *));
    if (!nodes)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu timers", cap);
    h->nodes = nodes;
    h->cap = cap;
    return KV_OK;
}

/* Has no branch, because the processor cannot predict the result. */
static bool is_before(const kvi_heap_node *a, const kvi_heap_node *b)
{
    return (a->key < b->key) | ((a->key == b->key) & (a->order < b->order));
}

static void put_at(kvi_heap *h, size_t i, kvi_heap_node *node)
{
    h->nodes[i] = node;
    node->place = FIRST_PLACE + i;
}

/* Moves node up from the free index i to its place. The node must not sort after the children of
 * i. */
KVI_NOINLINE static void sift_up(kvi_heap *h, size_t i, kvi_heap_node *node)
{
    while (i > 0 && is_before(node, h->nodes[(i - 1) / 2])) {
        put_at(h, i, h->nodes[(i - 1) / 2]);
        i = (i - 1) / 2;
    }
    put_at(h, i, node);
}

/* Moves node down from the free index i to its place. The node must not sort before the parent of
 * i. */
static void sift_down(kvi_heap *h, size_t i, kvi_heap_node *node)
{
    size_t child;

    while ((child = 2 * i + 1) < h->in_array) {
        if (child + 1 < h->in_array)
            child += is_before(h->nodes[child + 1], h->nodes[child]);
        if (!is_before(h->nodes[child], node))
            break;
        put_at(h, i, h->nodes[child]);
        i = child;
    }
    put_at(h, i, node);
}

/* Removes the node at index i of the array, and fills the gap with the array's last node. */
KVI_NOINLINE static void leave_array(kvi_heap *h, const kvi_heap_node *node, size_t i)
{
    kvi_heap_node *last;

    KVI_ASSERT(i < h->in_array && h->nodes[i] == node);
    last = h->nodes[--h->in_array];
    if (last == node)
        return;
    if (i > 0 && is_before(last, h->nodes[(i - 1) / 2]))
        sift_up(h, i, last);
    else
        sift_down(h, i, last);
}

static inline void enter(kvi_heap *h, kvi_heap_node *node, uint64_t key)
{
    node->key = key;
    node->order = h->next_order++;
    for (size_t i = 0; i < KVI_HEAP_RUNS; i++) {
        kvi_heap_run *run = &h->runs[i];

        if (run->last && run->last->key > key)
            continue;
        node->place = 1 + i;
        node->next = NULL;
        node->prev = run->last;
        *(run->last ? &run->last->next : &run->first) = node;
        run->last = node;
        return;
    }
    sift_up(h, h->in_array++, node);
}

static inline void leave(kvi_heap *h, kvi_heap_node *node)
{
    size_t place = node->place;
    kvi_heap_run *run;

    node->place = 0;
    if (place >= FIRST_PLACE) {
        leave_array(h, node, place - FIRST_PLACE);
        return;
    }
    run = &h->runs[place - 1];
    KVI_ASSERT(node->prev || run->first == node);
    *(node->prev ? &node->prev->next : &run->first) = node->next;
    *(node->next ? &node->next->prev : &run->last) = node->prev;
}

int kvi_heap_push(kvi_heap *h, kvi_heap_node *node, uint64_t key)
{
    int err = kvi_heap_reserve(h, 1);

    KVI_ASSERT(!kvi_heap_queued(node));
    if (err)
        return err;
    h->count++;
    enter(h, node, key);
    return KV_OK;
}

kvi_heap_node *kvi_heap_peek(const kvi_heap *h)
{
    kvi_heap_node *least = h->in_array > 0 ? h->nodes[0] : NULL;

    for (size_t i = 0; i < KVI_HEAP_RUNS; i++) {
        kvi_heap_node *first = h->runs[i].first;

        if (first && (!least || first->key < least->key ||
                      (first->key == least->key && first->order < least->order)))
            least = first;
    }
    return least;
}

kvi_heap_node *kvi_heap_pop(kvi_heap *h)
{
    kvi_heap_node *least = kvi_heap_peek(h);

    if (least)
        kvi_heap_remove(h, least);
    return least;
}

void kvi_heap_remove(kvi_heap *h, kvi_heap_node *node)
{
    if (!kvi_heap_queued(node))
        return;
    h->count--;
    leave(h, node);
}

void kvi_heap_change(kvi_heap *h, kvi_heap_node *node, uint64_t key)
{
    KVI_ASSERT(kvi_heap_queued(node));
    leave(h, node);
    enter(h, node, key);
}
