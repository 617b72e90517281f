/*
 * Error codes are returned as int results. The detail, a text for the user, is kept for each
 * thread.
 *
 * 1. The function that detects an error sets the detail. Its callers return the code unchanged and
 *    add nothing.
 * 2. The detail is thread-local, of limited length and never allocated. The library's only other
 *    thread-local state is the signal mask of os/posix/fork.c and, in test builds, the lock checks
 *    of os/ranks.c.
 */
#ifndef KVI_BASE_ERROR_H
#define KVI_BASE_ERROR_H

#include "system/base/base.h"

#define KVI_ERROR_DETAIL_MAX 512

/** The end of the error detail for calls that a build without the cluster refuses. */
#define KVI_ERROR_NO_CLUSTER "this libkv was built without the cluster; use a build that has it"

/** Positive results that are used only inside the library:
 *  - KVI_PENDING: the work continues elsewhere, and the caller's waiter gets the result.
 *  - KVI_AGAIN: nothing was done, call again; or the data is not in memory.
 *  - KVI_LEAD: call again, because this thread may now work for a group of waiters.
 *  - KVI_STALE: the condition of a conditional write no longer holds, because of another write. */
enum { KVI_PENDING = 1, KVI_AGAIN = 2, KVI_LEAD = 3, KVI_STALE = 4 };

/** Sets the thread's error detail and returns err, so that a failure takes one line: return
 *  kvi_error_set(KV_EINVAL, "…"). */
#define kvi_error_set(err, ...) (kvi_error_note(__VA_ARGS__), kvi_error_code(err))

/* The two parts of kvi_error_set(). The part that returns the error code is inline, so that
 * compilers and analyzers know the function's result. */
void kvi_error_note(const char *fmt, ...) KVI_PRINTF(1, 2) KVI_COLD;

static inline int kvi_error_code(int err)
{
    return err;
}

/** Clears the thread's error detail. */
void kvi_error_clear(void);

/** Returns the error detail of the calling thread. */
const char *kvi_error_detail(void);

/** Returns the text of an error code; never NULL. */
const char *kvi_error_name(int err);

#endif
