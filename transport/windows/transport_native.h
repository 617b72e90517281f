/*
 * The threads and processes of Windows, as the transports use them. posix/transport_native.h has
 * the contracts.
 */
#ifndef KVI_TRANSPORT_WINDOWS_NATIVE_H
#define KVI_TRANSPORT_WINDOWS_NATIVE_H

#ifndef WIN32_LEAN_AND_MEAN
#define WIN32_LEAN_AND_MEAN /* <wincrypt.h> has names of OpenSSL */
#endif
#include <string.h>
#include <winsock2.h>

/* No child process inherits such a socket. libuv needs it to be overlapped. */
#define KVI_TRANSPORT_SOCKET_FLAGS (WSA_FLAG_OVERLAPPED | WSA_FLAG_NO_HANDLE_INHERIT)

typedef SRWLOCK kvi_transport_mutex;
typedef CONDITION_VARIABLE kvi_transport_cond;

static inline bool kvi_transport_mutex_init(kvi_transport_mutex *m)
{
    InitializeSRWLock(m);
    return true;
}

#define kvi_transport_mutex_deinit(m) ((void)(m))
#define kvi_transport_mutex_lock(m)   AcquireSRWLockExclusive(m)
#define kvi_transport_mutex_unlock(m) ReleaseSRWLockExclusive(m)

/* Windows does not cancel threads. */
#define kvi_transport_cancel_defer()        0
#define kvi_transport_cancel_restore(state) ((void)(state))

/* A handle is no descriptor of the C library, so it cannot become a standard one. */
#define kvi_transport_fill_standard() true

static inline bool kvi_transport_same_letters(const char *a, const char *b, size_t len)
{
    return _strnicmp(a, b, len) == 0;
}

#endif
