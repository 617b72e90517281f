/*
 * The hash of bytes that are in several places. Pure.
 */
#ifndef KVI_BASE_HASH_PARTS_H
#define KVI_BASE_HASH_PARTS_H

#include "system/base/slice.h"

/** Returns kvi_hash64() with seed 0 of the concatenated parts. A part may be empty. */
uint64_t kvi_hash64_parts(const kvi_slice *parts, size_t count);

#endif
