/*
 * Arenas; see the header for the contract.
 *
 * In the arena's memory region, each block is preceded by a header that holds the block's size.
 * Under AddressSanitizer all of the region that is not in a block is poisoned, so overflows and
 * uses after a free are found as on the heap.
 */
#include "system/base/arena.h"

#include <string.h>

#if KVI_ADDRESS_SANITIZER
#include <sanitizer/asan_interface.h>
#define POISON(at, bytes)   __asan_poison_memory_region(at, bytes)
#define UNPOISON(at, bytes) __asan_unpoison_memory_region(at, bytes)
#else
#define POISON(at, bytes)   ((void)(at), (void)(bytes))
#define UNPOISON(at, bytes) ((void)(at), (void)(bytes))
#endif

#define HEADER_LEN alignof(kvi_arena_unit)

static_assert(sizeof(size_t) <= HEADER_LEN, "a header holds a size");

static size_t padded(size_t bytes)
{
    return (size_t)kvi_align_up(bytes, HEADER_LEN);
}

static bool is_inside(const kvi_arena *a, const void *block)
{
    return (uintptr_t)block - (uintptr_t)a->begin < (uintptr_t)(a->end - a->begin);
}

static size_t size_of(char *block)
{
    size_t bytes;

    UNPOISON(block - HEADER_LEN, HEADER_LEN);
    memcpy(&bytes, block - HEADER_LEN, sizeof bytes);
    POISON(block - HEADER_LEN, HEADER_LEN);
    return bytes;
}

/* Places a block of this size at `block`, as the last one of the region. It must fit. */
static void *place(kvi_arena *a, char *block, size_t bytes)
{
    UNPOISON(block - HEADER_LEN, HEADER_LEN + bytes);
    memcpy(block - HEADER_LEN, &bytes, sizeof bytes);
    POISON(block - HEADER_LEN, HEADER_LEN);
    a->next = block + padded(bytes);
    return block;
}

static void *arena_alloc(void *user, size_t bytes)
{
    kvi_arena *a = user;
    size_t left = (size_t)(a->end - a->next);

    if (left <= HEADER_LEN || bytes > left - HEADER_LEN)
        return kvi_mem_alloc(a->parent, bytes);
    return place(a, a->next + HEADER_LEN, bytes);
}

static void arena_free(void *user, void *old)
{
    kvi_arena *a = user;
    char *block = old;
    size_t bytes;

    if (!is_inside(a, old)) {
        kvi_mem_free(a->parent, old);
        return;
    }
    bytes = size_of(block);
    POISON(block, bytes);
    if (block + padded(bytes) == a->next)
        a->next = block - HEADER_LEN;
}

static void *arena_resize(void *user, void *old, size_t bytes)
{
    kvi_arena *a = user;
    char *block = old;
    size_t before;
    void *moved;

    if (!old)
        return arena_alloc(a, bytes);
    if (!is_inside(a, old))
        return kvi_mem_resize(a->parent, old, bytes);
    before = size_of(block);
    if (block + padded(before) == a->next && bytes <= (size_t)(a->end - block)) {
        POISON(block, before);
        return place(a, block, bytes);
    }
    moved = arena_alloc(a, bytes);
    if (!moved)
        return NULL;
    memcpy(moved, old, kvi_min_size(before, bytes));
    arena_free(a, old);
    return moved;
}

void kvi_arena_init(kvi_arena *a, const kvi_mem *parent, kvi_arena_unit *region, size_t bytes)
{
    a->mem =
        (kvi_mem){{sizeof(kv_allocator), 0, arena_alloc, arena_resize, arena_free, a}, true, NULL};
    a->parent = parent;
    a->begin = a->next = (char *)region;
    a->end = a->begin + bytes / HEADER_LEN * HEADER_LEN;
    POISON(region, (size_t)(a->end - a->begin));
}

void kvi_arena_deinit(kvi_arena *a)
{
    UNPOISON(a->begin, (size_t)(a->end - a->begin));
}
