/*
 * Defers the cancellation of the calling thread (pthread_cancel).
 *
 * A host application may cancel any of its threads, even inside a call of the library. A thread
 * that ended there would never release its locks or its place in the write order. So the library
 * defers cancellation around each cancellation point that it may reach: around sleeps and file
 * operations in lib/system/os, and around each call of a host function. The thread then ends at its
 * next cancellation point outside of the library. Threads of the library are never canceled
 * (thread.c).
 *
 * Costs two short calls of the C library and no system call. Any thread; pairs nest.
 */
#ifndef KVI_OS_CANCEL_H
#define KVI_OS_CANCEL_H

#include "system/base/base.h"

/** Defers the cancellation of this thread. Returns the previous state, for
 *  kvi_os_cancel_restore(). */
int kvi_os_cancel_defer(void) KVI_NODISCARD;
void kvi_os_cancel_restore(int state);

/** Ends the thread if it was canceled and cancellation is not deferred. Public calls that read,
 *  write or wait begin with this call; otherwise a thread that makes no other calls would never
 *  end. Some public calls omit it: kv_iter_next() and kv_iter_prev(), where it would cost too much;
 *  kv_step(), because the loop around kv_step() polls; and kv_close(), which has to release
 *  resources. The caller holds no lock or other resource that would have to be released. */
void kvi_os_cancel_point(void);

#endif
