/*
 * KVI_ASSERT() checks an invariant. It is active in every build, because a store that continues
 * after a broken invariant writes the damage to disk. It is for bugs of the library only: failures
 * of the environment are error codes.
 */
#ifndef KVI_BASE_CHECK_H
#define KVI_BASE_CHECK_H

#include "system/base/base.h"

/** Writes the failed expression to standard error and aborts. */
[[noreturn]] void kvi_check_failed(const char *expr, const char *file, int line);

#define KVI_ASSERT(expr)                                 \
    do {                                                 \
        if (KVI_UNLIKELY(!(expr)))                       \
            kvi_check_failed(#expr, __FILE__, __LINE__); \
    } while (0)

/** States what gcc's analyzer cannot deduce, on a path where a check would cost too much. Test
 *  builds check the expression. */
#ifdef KVI_CHECK_LOCKS
#define KVI_ASSUME(expr) KVI_ASSERT(expr)
#else
/* musl's <stddef.h> replaces that of the compiler, and may lack unreachable(). */
#define KVI_ASSUME(expr) ((expr) ? (void)0 : __builtin_unreachable())
#endif

#endif
