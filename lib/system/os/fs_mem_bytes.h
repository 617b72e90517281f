/*
 * The contents of an in-memory file: a sparse array that grows without copying. Only os/fs_mem.c
 * includes this file.
 *
 * 1. The bytes are stored in chunks. Tables of slots point to the chunks, and each table has twice
 *    as many slots as the one before. Chunks and tables never move, so reads and writes take no
 *    lock. A slot is set once, from NULL, by compare-and-swap. An empty slot is a hole and reads as
 *    zeros.
 * 2. `size` is raised after the bytes have been written, so a reader sees all bytes below it.
 * 3. Chunks and tables are charged to the budget (KVI_BUDGET_FILE) before they are allocated.
 *    Charging may make the block cache evict, so the caller of kvi_os_mem_bytes_write() holds no
 *    lock.
 *
 * Any thread may read and write concurrently. Concurrent writes never overlap, and deinit is the
 * last call.
 */
#ifndef KVI_OS_FS_MEM_BYTES_H
#define KVI_OS_FS_MEM_BYTES_H

#include <stdatomic.h>

#include "system/base/budget.h"
#include "system/base/mem.h"

#define KVI_OS_MEM_CHUNK  ((size_t)16 << 10)
#define KVI_OS_MEM_TABLES 20
#define KVI_OS_MEM_SLOTS  ((size_t)64) /* slots of the first table */
/** Maximum file size that the tables of chunk pointers can address: one tebibyte. */
#define KVI_OS_MEM_FILE_MAX \
    (((UINT64_C(1) << KVI_OS_MEM_TABLES) - 1) * KVI_OS_MEM_SLOTS * KVI_OS_MEM_CHUNK)

typedef _Atomic(void *) kvi_os_mem_slot;

typedef struct kvi_os_mem_bytes {
    const kvi_mem *mem;
    kvi_budget *budget;
    _Atomic size_t size;
    /* Each is an array of slots, which point to chunks. */
    kvi_os_mem_slot tables[KVI_OS_MEM_TABLES];
} kvi_os_mem_bytes;

void kvi_os_mem_bytes_init(kvi_os_mem_bytes *b, const kvi_mem *mem, kvi_budget *budget);
void kvi_os_mem_bytes_deinit(kvi_os_mem_bytes *b);

/** Reads up to len bytes at offset. Returns the number read, which is less than len only at the end
 *  of the file. */
size_t kvi_os_mem_bytes_read(const kvi_os_mem_bytes *b, uint64_t offset, void *buf, size_t len);

/** Returns KV_OK, KV_ENOSPC (over the budget or the maximum file size) or KV_ENOMEM. After an error
 *  any part may have been written, and the size is unchanged. */
int kvi_os_mem_bytes_write(kvi_os_mem_bytes *b, uint64_t offset, const void *data, size_t len)
    KVI_NODISCARD;

static inline size_t kvi_os_mem_bytes_size(const kvi_os_mem_bytes *b)
{
    return atomic_load_explicit(&b->size, memory_order_acquire);
}

#endif
