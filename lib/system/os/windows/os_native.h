/*
 * The types of Windows that the structs of os/ contain. They are declared without <windows.h>,
 * whose macros would collide with many of the library's names.
 */
#ifndef KVI_OS_WINDOWS_NATIVE_H
#define KVI_OS_WINDOWS_NATIVE_H

typedef void *kvi_native_mutex; /* the memory of an SRWLOCK */
typedef void *kvi_native_cond;  /* the memory of a CONDITION_VARIABLE */

typedef struct kvi_native_thread {
    void *handle;
    unsigned id;
} kvi_native_thread;

/* FlushProcessWriteBuffers() is a barrier on all threads. But programs for Windows also run under
 * Wine, where that function may do nothing. So it is not relied on. */
#define KVI_NATIVE_LACKS_BARRIER

#endif
