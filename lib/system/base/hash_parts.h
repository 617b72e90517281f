/*
 * Hashes data that is split over several buffers. Any thread.
 */
#ifndef KVI_BASE_HASH_PARTS_H
#define KVI_BASE_HASH_PARTS_H

#include "system/base/mem.h"
#include "system/base/slice.h"

/** Returns kvi_hash64() with seed 0 of the concatenated parts. A part may be empty. */
uint64_t kvi_hash64_parts(const kvi_slice *parts, size_t count);

/** Computes kvi_hash64() of bytes that are not in memory at the same time. */
typedef union kvi_hasher kvi_hasher;

/** Returns NULL if out of memory. The caller frees it with kvi_mem_free_aligned(). */
kvi_hasher *kvi_hasher_new(const kvi_mem *mem, uint64_t seed) KVI_NODISCARD;
void kvi_hasher_add(kvi_hasher *h, const void *data, size_t len);
uint64_t kvi_hasher_sum(const kvi_hasher *h);

#endif
