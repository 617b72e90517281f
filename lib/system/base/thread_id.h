/*
 * Tells threads apart, without thread-local variables, which cost a call in a shared library.
 */
#ifndef KVI_BASE_THREAD_ID_H
#define KVI_BASE_THREAD_ID_H

#include <pthread.h>

#include "system/base/base.h"

/** Returns a number that no other running thread has, and that is not 0. */
static inline uintptr_t kvi_thread_id(void)
{
#if defined(__linux__) && (defined(__x86_64__) || defined(__aarch64__)) && defined(__has_builtin)
#if __has_builtin(__builtin_thread_pointer) && \
    (__GNUC__ >= 11 || (defined(__clang__) && __clang_major__ >= 14))
#define KVI_HAS_THREAD_POINTER 1
#endif
#endif
#ifdef KVI_HAS_THREAD_POINTER
    return (uintptr_t)__builtin_thread_pointer(); /* one instruction instead of a call */
#else
    return (uintptr_t)pthread_self();
#endif
}

#endif
