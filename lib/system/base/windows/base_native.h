/*
 * The inline functions that base/ needs from Windows. posix/base_native.h has the contracts.
 */
#ifndef KVI_BASE_WINDOWS_NATIVE_H
#define KVI_BASE_WINDOWS_NATIVE_H

#include <malloc.h>
#include <stdint.h>

#define KVI_NATIVE_KNOWS_BLOCK_BYTES  1
#define kvi_native_block_bytes(block) _msize(block)

/* Declared as in <windows.h>. That header is not included, because its macros would collide with
 * many of the library's names. */
__declspec(dllimport) unsigned long GetCurrentThreadId(void);

static inline uintptr_t kvi_native_thread_id(void)
{
    return GetCurrentThreadId();
}

/* Windows does not cancel threads. */
#define kvi_native_cancel_defer()        0
#define kvi_native_cancel_restore(state) ((void)(state))

#endif
