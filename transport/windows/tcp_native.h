/*
 * The types of sockets on Windows, and the two calls that each message needs. posix/tcp_native.h
 * has the contracts.
 */
#ifndef KVI_TCP_WINDOWS_NATIVE_H
#define KVI_TCP_WINDOWS_NATIVE_H

#include "transport_native.h"

#include <limits.h>
#include <stddef.h>
#include <stdint.h>
#include <ws2tcpip.h>

#define KVI_TCP_PATH_MAX 4096

typedef struct kvi_tcp_vector {
    void *iov_base;
    size_t iov_len;
} kvi_tcp_vector;

ptrdiff_t kvi_tcp_socket_receive(int fd, void *out, size_t capacity);
ptrdiff_t kvi_tcp_socket_send(int fd, kvi_tcp_vector *vectors, unsigned count);

/* Winsock's gai_strerror() is not thread-safe, so it is replaced. */
#undef gai_strerror
#define gai_strerror(error)                            \
    ((error) == EAI_NONAME  ? "the name is not known"  \
     : (error) == EAI_AGAIN ? "no name server answers" \
                            : "the lookup has failed")

#endif
