/*
 * The allocator interface. All heap memory of a store is allocated through a kvi_mem, which wraps
 * the host application's kv_allocator or the allocator of the C library. It is passed as an
 * argument, never global. All functions are thread-safe.
 *
 * No other code in the library calls malloc, calloc, realloc or free.
 */
#ifndef KVI_BASE_MEM_H
#define KVI_BASE_MEM_H

#include "system/base/base.h"

/** An allocator that borrows the host application's allocator, which must outlive the store. The
 *  struct may be copied by value. */
typedef struct kvi_mem {
    kv_allocator host;
    bool own; /* the functions are those of libkv itself (arena.h), not of the host application */
    struct kvi_recycler *recycler; /* borrowed; NULL: none */
} kvi_mem;

/** Uses the C library's allocator if host is NULL. */
void kvi_mem_init(kvi_mem *mem, const kv_allocator *host);

/** Returns whether this is the C library's allocator. If the host application supplies one, all
 *  memory must come from it. */
bool kvi_mem_is_system(const kvi_mem *mem);

/** Lets a thread reuse up to bytes_max of the blocks that it frees (recycler.h). Has no effect if
 *  the host application's allocator or a memory checker should see each block. r outlives mem and
 *  its copies. */
void kvi_mem_recycle(kvi_mem *mem, struct kvi_recycler *r, size_t bytes_max);
/** Makes this thread the one that reuses freed memory blocks, until it calls kvi_mem_leave(). One
 *  thread at a time. */
void kvi_mem_enter(const kvi_mem *mem);
void kvi_mem_leave(const kvi_mem *mem);
/** Frees the blocks that wait to be reused. No other thread may be between kvi_mem_enter() and
 *  kvi_mem_leave(). */
void kvi_mem_trim(const kvi_mem *mem);

/** Allocates bytes > 0 of uninitialized memory, aligned for any type. Returns NULL if out of
 *  memory. The caller frees it with kvi_mem_free(). */
void *kvi_mem_alloc(const kvi_mem *mem, size_t bytes) KVI_NODISCARD;

/** Allocates count * size zeroed bytes, at least one. Returns NULL if out of memory or if the
 *  product overflows. */
void *kvi_mem_zalloc(const kvi_mem *mem, size_t count, size_t size) KVI_NODISCARD;

/** Resizes a block to bytes > 0. Returns NULL on failure, and the old block is then unchanged. If
 *  old is NULL, allocates a new block. */
void *kvi_mem_resize(const kvi_mem *mem, void *old, size_t bytes) KVI_NODISCARD;

/** The part of kvi_mem_free() that is not inline: frees ptr, which is not NULL. */
void kvi_mem_free_block(const kvi_mem *mem, void *ptr);

/** Frees a block faster than kvi_mem_free(). bytes is the size with which it was last allocated or
 *  resized. ptr is not NULL. */
void kvi_mem_free_sized(const kvi_mem *mem, void *ptr, size_t bytes);

/** Frees a block. NULL is allowed. */
static inline void kvi_mem_free(const kvi_mem *mem, void *ptr)
{
    if (ptr)
        kvi_mem_free_block(mem, ptr);
}

/** Returns an allocated copy of len bytes, or NULL if out of memory. Allocates at least one
 *  byte. */
void *kvi_mem_dup(const kvi_mem *mem, const void *data, size_t len) KVI_NODISCARD;

/** Allocates zeroed memory that is aligned to a cache line, for structs with KVI_CACHE_LINE
 *  members. Free it with kvi_mem_free_aligned(). */
void *kvi_mem_zalloc_aligned(const kvi_mem *mem, size_t bytes) KVI_NODISCARD;
void kvi_mem_free_aligned(const kvi_mem *mem, void *ptr);

#endif
