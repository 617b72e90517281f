/*
 * The inline functions that base/ needs from a POSIX system. Each system has a header of this name,
 * and the build puts one on the include path. Any thread.
 */
#ifndef KVI_BASE_NATIVE_H
#define KVI_BASE_NATIVE_H

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

/* KVI_LINUX is 1 if the calls that only Linux has are used. With KVI_SUBSTITUTES, Linux runs the
 * code of macOS and FreeBSD instead, so that the tests cover that code. */
#if defined(__linux__) && !defined(KVI_SUBSTITUTES)
#define KVI_LINUX 1
#else
#define KVI_LINUX 0
#endif

/* kvi_native_block_bytes() returns the usable size of a block of malloc(), if that is known. */
#ifdef __linux__
#include <malloc.h>
#define KVI_NATIVE_KNOWS_BLOCK_BYTES  1
#define kvi_native_block_bytes(block) malloc_usable_size(block)
#elif defined(__FreeBSD__)
#include <malloc_np.h>
#define KVI_NATIVE_KNOWS_BLOCK_BYTES  1
#define kvi_native_block_bytes(block) malloc_usable_size(block)
#elif defined(__APPLE__)
/* Declared here, because its header does not compile with _POSIX_C_SOURCE. */
size_t malloc_size(const void *block);
#define KVI_NATIVE_KNOWS_BLOCK_BYTES  1
#define kvi_native_block_bytes(block) malloc_size(block)
#else
#define KVI_NATIVE_KNOWS_BLOCK_BYTES  0
#define kvi_native_block_bytes(block) ((size_t)0)
#endif

/** Implements kvi_thread_id(). */
static inline uintptr_t kvi_native_thread_id(void)
{
#if KVI_LINUX && (defined(__x86_64__) || defined(__aarch64__)) && defined(__has_builtin)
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

/** Defers the cancellation of this thread (os/cancel.h). Returns the state to restore. */
static inline int kvi_native_cancel_defer(void)
{
    int state = PTHREAD_CANCEL_ENABLE;

    (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    return state;
}

static inline void kvi_native_cancel_restore(int state)
{
    (void)pthread_setcancelstate(state, NULL);
}

#endif
