/*
 * The allocator for blocks. It maps large chunks from the operating system, and divides them into
 * blocks. All threads allocate from the same chunks.
 *
 * The C library's allocator keeps freed memory for the thread that had allocated it, and leaves
 * holes between allocations that remain. With that allocator, a process that read with eight
 * threads used three times the budget of its store.
 *
 * 1. A chunk is an array of cells. A block gets the first run of free cells that is long enough. So
 *    blocks of all sizes share the memory, and the last chunks become empty first.
 * 2. Empty chunks are returned to the operating system, except one.
 * 3. Allocations larger than a quarter of a chunk come from mem instead.
 *
 * Any thread.
 */
#ifndef KVI_SSTABLE_BLOCK_ALLOCATOR_H
#define KVI_SSTABLE_BLOCK_ALLOCATOR_H

#include "engine/sstable/table_env.h"

#define KVI_SST_CELL 256u /* bytes */

/** Creates an allocator for a store with a memory budget of `memory` bytes. mem is borrowed.
 *  KV_ENOMEM. */
int kvi_sst_block_allocator_new(const kvi_mem *mem, size_t memory, kvi_os_jitter *jitter,
                                kvi_sst_block_allocator **out) KVI_NODISCARD;

/** Frees the allocator. All of its allocations must have been returned. NULL is allowed. */
void kvi_sst_block_allocator_free(kvi_sst_block_allocator *a);

/** Allocates *bytes > 0, aligned for any type. Returns NULL if out of memory. Sets *bytes to the
 *  size actually allocated, and *chunk to the chunk that contains it. The caller passes both to
 *  kvi_sst_block_allocator_release() to free the memory. */
void *kvi_sst_block_allocator_alloc(kvi_sst_block_allocator *a, size_t *bytes,
                                    kvi_sst_chunk **chunk) KVI_NODISCARD;
void kvi_sst_block_allocator_release(kvi_sst_block_allocator *a, void *ptr, size_t bytes,
                                     kvi_sst_chunk *chunk);

#endif
