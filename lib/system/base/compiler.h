/*
 * The extensions of gcc and clang that the library uses. base.h includes this file.
 */
#ifndef KVI_BASE_COMPILER_H
#define KVI_BASE_COMPILER_H

#if __STDC_VERSION__ < 202311L || (defined __clang__ ? __clang_major__ < 19 : __GNUC__ < 16)
#error "libkv needs C23: compile it with GCC 16 or clang 19, or newer, and -std=c23"
#endif

#include <stddef.h>
#include <stdint.h>

#define KVI_ATTRIBUTE(...) __attribute__((__VA_ARGS__))

/* Unlike [[nodiscard]], this attribute is written after a declaration, and in gcc a cast to void
 * does not silence it. */
#define KVI_NODISCARD     KVI_ATTRIBUTE(warn_unused_result)
#define KVI_NOINLINE      KVI_ATTRIBUTE(noinline)
#define KVI_COLD          KVI_ATTRIBUTE(cold, noinline)
/* Makes the compiler inline every possible call inside the marked function. In the amalgamation and
 * with link-time optimization that includes calls into other files, so the callees must be
 * small. */
#define KVI_FLATTEN       KVI_ATTRIBUTE(flatten)
#define KVI_ALWAYS_INLINE KVI_ATTRIBUTE(always_inline) inline
/* Makes the compiler assume that an access through a pointer to the marked struct may touch any
 * object. */
#define KVI_MAY_ALIAS     KVI_ATTRIBUTE(may_alias)
#define KVI_LIKELY(x)     __builtin_expect(!!(x), 1)
#define KVI_UNLIKELY(x)   __builtin_expect(!!(x), 0)
/* Prefetches the cache line at p for a read. p may be any address. */
#define KVI_PREFETCH(p)   __builtin_prefetch(p)

/* For gcc, "printf" means the formats of the system's oldest C library, which may lack %zu. */
#ifdef __clang__
#define KVI_PRINTF(fmt, args) KVI_ATTRIBUTE(format(printf, fmt, args))
#else
#define KVI_PRINTF(fmt, args) KVI_ATTRIBUTE(format(gnu_printf, fmt, args))
#endif

/* <stdbit.h> has equivalents of the functions below, but that header belongs to the C library,
 * which may be older than the compiler. */

/** Returns the number of bits that are set. */
static inline unsigned kvi_count_bits(uint32_t bits)
{
    return (unsigned)__builtin_popcount(bits);
}

/** Returns the number of bits below the lowest set bit. bits is not 0. */
static inline unsigned kvi_trailing_zeros(uint64_t bits)
{
    return (unsigned)__builtin_ctzll(bits);
}

/** Returns the number of bits above the highest one that is set. bits is not 0. */
static inline unsigned kvi_leading_zeros(uint64_t bits)
{
    return (unsigned)__builtin_clzll(bits);
}

#endif
