/*
 * The contents of compiler.h, units of time, and small arithmetic helpers. Every file may
 * use them. No state, and no function here can fail.
 */
#ifndef KVI_BASE_BASE_H
#define KVI_BASE_BASE_H

#include <stddef.h>
#include <stdint.h>

#include <kv.h>

#include "system/base/compiler.h"

#define KVI_CACHE_LINE 64

/* 1 in a build with AddressSanitizer, otherwise 0. */
#if defined(__SANITIZE_ADDRESS__)
#define KVI_ADDRESS_SANITIZER 1
#elif defined(__has_feature)
#define KVI_ADDRESS_SANITIZER __has_feature(address_sanitizer)
#else
#define KVI_ADDRESS_SANITIZER 0
#endif

/* Units of the monotonic clock, which counts nanoseconds: (200 * KVI_MS_NS). */
#define KVI_US_NS     UINT64_C(1000)
#define KVI_MS_NS     (1000 * KVI_US_NS)
#define KVI_SECOND_NS (1000 * KVI_MS_NS)
#define KVI_MINUTE_NS (60 * KVI_SECOND_NS)
#define KVI_HOUR_NS   (60 * KVI_MINUTE_NS)
#define KVI_DAY_NS    (24 * KVI_HOUR_NS)

/* Units of the wall clock, which counts milliseconds and is signed. */
#define KVI_SECOND_MS INT64_C(1000)
#define KVI_MINUTE_MS (60 * KVI_SECOND_MS)
#define KVI_HOUR_MS   (60 * KVI_MINUTE_MS)
#define KVI_DAY_MS    (24 * KVI_HOUR_MS)

/** Returns the struct that contains this member. */
#define KVI_CONTAINER_OF(ptr, type, member) ((type *)(void *)((char *)(ptr)-offsetof(type, member)))

static inline size_t kvi_min_size(size_t a, size_t b)
{
    return a < b ? a : b;
}

static inline size_t kvi_max_size(size_t a, size_t b)
{
    return a > b ? a : b;
}

static inline uint64_t kvi_min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t kvi_max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/** Rounds n up to a multiple of align, which is a power of two. */
static inline uint64_t kvi_align_up(uint64_t n, uint64_t align)
{
    return (n + align - 1) & ~(align - 1);
}

#endif
