/*
 * An arena: an allocator for the many small blocks of one request. It takes the blocks from a
 * region inside the request's own struct. When that region is used up, it takes them from a parent
 * allocator.
 *
 * 1. Blocks are resized and freed like those of any kvi_mem, and all are freed before the region
 *    is. Freeing a block of the region makes its space available again only if the block was the
 *    last one in the region.
 * 2. Blocks of the parent may be resized and freed through the arena, too.
 * 3. One thread at a time uses an arena, unlike other allocators.
 */
#ifndef KVI_BASE_ARENA_H
#define KVI_BASE_ARENA_H

#include "system/base/mem.h"

/** An arena's memory region is an array of this type. */
typedef max_align_t kvi_arena_unit;

/** Declares an arena's memory region of about this many bytes. */
#define KVI_ARENA_REGION(name, bytes) kvi_arena_unit name[(bytes) / sizeof(kvi_arena_unit)]

typedef struct kvi_arena {
    kvi_mem mem; /* allocates from the arena */
    /* private */
    const kvi_mem *parent;
    char *begin, *next, *end;
} kvi_arena;

/** parent and the region are borrowed. The region need not be initialized. The arena must not move
 *  in memory. */
void kvi_arena_init(kvi_arena *a, const kvi_mem *parent, kvi_arena_unit *region, size_t bytes);
/** Gives the region back to its owner. All blocks must have been freed. */
void kvi_arena_deinit(kvi_arena *a);

#endif
