/*
 * Large, long-lived blocks that are freed as a whole. They are mapped directly from the operating
 * system and returned to it immediately. If the C library's allocator served them, small blocks
 * allocated in between would keep the allocator from returning the memory, which could double the
 * memory use. A host application's allocator serves these blocks like any others.
 *
 * Blocks of 2 MiB or more use huge pages. The first write to each page causes a fault, which under
 * some hypervisors costs more than a put. A huge page needs one fault instead of 512.
 */
#ifndef KVI_BASE_PAGES_H
#define KVI_BASE_PAGES_H

#include "system/base/mem.h"

#define KVI_HUGE_PAGE ((size_t)2 << 20) /* on x86-64, and on arm64 with 4 KiB pages */

/** Allocates bytes > 0, aligned for any type. Returns NULL if out of memory. The first `cleared`
 *  bytes are zero, the others undefined. The caller frees the block with kvi_pages_free() and the
 *  same size. */
void *kvi_pages_alloc(const kvi_mem *mem, size_t bytes, size_t cleared) KVI_NODISCARD;

/** Frees a block of kvi_pages_alloc(), given the same size. NULL is allowed. */
void kvi_pages_free(const kvi_mem *mem, void *ptr, size_t bytes);

/** Returns the pages that lie entirely within a block from kvi_mem_alloc() to the operating system,
 *  before the block is freed. The C library would keep the pages for the thread that has allocated
 *  the block. The contents of the block are undefined afterwards. */
void kvi_pages_discard(const kvi_mem *mem, void *ptr, size_t bytes);

#endif
