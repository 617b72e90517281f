/*
 * Seccomp filters for a child of a test. Calls have the names that they have on x86-64 Linux.
 */
#ifndef KVT_INTEGRATION_ENGINE_SECCOMP_H
#define KVT_INTEGRATION_ENGINE_SECCOMP_H

#include <stddef.h>

#include "system/base/posix/base_native.h"

#ifdef __has_feature
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define KVT_SANITIZED
#endif
#endif
/* A sanitizer or another C library makes other calls. */
#if KVI_LINUX && defined(__x86_64__) && defined(__GLIBC__) && !defined(KVT_SANITIZED) && \
    !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
#define KVT_HAS_SECCOMP 1
#else
#define KVT_HAS_SECCOMP 0
#endif

/** In place of an errno: the call raises SIGSYS. */
#define KVT_SIGSYS 0

/** A set of system calls such as "pwritev2", and of flags such as "O_NOATIME". */
typedef struct kvt_calls {
    char names[128][48];
    size_t count;
} kvt_calls;

bool kvt_calls_have(const kvt_calls *calls, const char *name);

/** Fills three sets of zeros from the tables of man/kv_security.md. Returns false if it cannot. The
 *  working directory must be the top of the source tree. */
bool kvt_seccomp_read_manual(kvt_calls *for_store, kvt_calls *for_tcp, kvt_calls *optional);

/** Makes one call or flag fail with errnum, in this thread and in those that it starts. Returns
 *  false if the name is unknown, or if the kernel rejects the filter. */
bool kvt_seccomp_deny(const char *name, int errnum);

/** Makes all system calls fail with errnum, except `calls` and exit_group. Filters no flags. */
bool kvt_seccomp_allow_only(const kvt_calls *calls, int errnum);

/** Returns the name of a system call, or "?". */
const char *kvt_seccomp_name(int number);

#endif
