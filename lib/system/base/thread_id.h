/*
 * Identifies the calling thread. It avoids thread-local variables, because in a shared library each
 * access to one costs a function call.
 */
#ifndef KVI_BASE_THREAD_ID_H
#define KVI_BASE_THREAD_ID_H

#include "base_native.h"
#include "system/base/base.h"

/** Returns a number that no other running thread has, and that is not 0. */
static inline uintptr_t kvi_thread_id(void)
{
    return kvi_native_thread_id();
}

#endif
