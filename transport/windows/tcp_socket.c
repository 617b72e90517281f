/*
 * Sockets on Windows; see tcp/system.h for the contract. Only the lower 32 bits of a handle are
 * significant, so a socket fits into an int.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#define VECTORS_MAX 64u
/* While its buffer is not full, Winsock accepts a send of any length. With this limit the rest
 * waits in the queue, where short messages can overtake long ones. */
#define SEND_MAX    ((size_t)256 << 10)

/* The keepalive times, as in posix/tcp_socket.c. */
#define KEEPIDLE_S  8
#define KEEPINTVL_S 2
#define KEEPCNT     3
#define UNACKED_S   (KEEPIDLE_S + KEEPCNT * KEEPINTVL_S)

/* TCP_KEEPIDLE and so on, which older headers lack. Windows 10 has all since version 1709. */
enum { OPTION_KEEPIDLE = 3, OPTION_MAXRT = 5, OPTION_KEEPCNT = 16, OPTION_KEEPINTVL = 17 };

static int last_error(void)
{
    return uv_translate_sys_error(WSAGetLastError());
}

static void set_option(int fd, int level, int name, DWORD value)
{
    (void)setsockopt((SOCKET)fd, level, name, (const char *)&value, sizeof value);
}

void kvi_tcp_set_options(int fd)
{
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(fd, IPPROTO_TCP, OPTION_MAXRT, UNACKED_S);
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, OPTION_KEEPIDLE, KEEPIDLE_S);
    set_option(fd, IPPROTO_TCP, OPTION_KEEPINTVL, KEEPINTVL_S);
    set_option(fd, IPPROTO_TCP, OPTION_KEEPCNT, KEEPCNT);
}

void kvi_tcp_close_socket(int fd)
{
    (void)closesocket((SOCKET)fd);
}

/* Returns fd if ok. Otherwise closes it, and returns the error of the last call. */
static int keep_if(int fd, bool ok)
{
    int result = ok ? fd : last_error();

    if (!ok)
        kvi_tcp_close_socket(fd);
    return result;
}

static int non_blocking(SOCKET s)
{
    u_long on = 1;

    return s == INVALID_SOCKET ? last_error()
                               : keep_if((int)s, !ioctlsocket(s, (long)FIONBIO, &on));
}

static int new_socket(const union kvi_tcp_sockaddr *number, int type)
{
    return non_blocking(
        WSASocketW(number->any.sa_family, type, 0, NULL, 0, KVI_TRANSPORT_SOCKET_FLAGS));
}

/* Sets no option for the address. SO_REUSEADDR would take it from a running node. With
 * SO_EXCLUSIVEADDRUSE, the connections of a node that has ended would keep it busy. */
static int bound_socket(const union kvi_tcp_sockaddr *number, int type)
{
    int fd = new_socket(number, type);

    if (fd < 0)
        return fd;
    if (number->any.sa_family == AF_INET6)
        set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
    return keep_if(fd, !bind((SOCKET)fd, &number->any, kvi_tcp_sockaddr_len(number)));
}

int kvi_tcp_listen_socket(const union kvi_tcp_sockaddr *number)
{
    int fd = bound_socket(number, SOCK_STREAM);

    return fd < 0 ? fd : keep_if(fd, !listen((SOCKET)fd, SOMAXCONN));
}

bool kvi_tcp_can_bind(const union kvi_tcp_sockaddr *number)
{
    int fd = bound_socket(number, SOCK_DGRAM);

    if (fd >= 0)
        kvi_tcp_close_socket(fd);
    return fd >= 0;
}

int kvi_tcp_accept_socket(int fd, union kvi_tcp_sockaddr *from)
{
    int len = sizeof *from;
    SOCKET s;

    memset(from, 0, sizeof *from);
    s = accept((SOCKET)fd, &from->any, &len);
    if (s != INVALID_SOCKET)
        (void)SetHandleInformation((HANDLE)s, HANDLE_FLAG_INHERIT, 0);
    else if (WSAGetLastError() == WSAECONNRESET) /* the peer has given up meanwhile */
        return UV_ECONNABORTED;
    return non_blocking(s);
}

int kvi_tcp_connect_socket(const union kvi_tcp_sockaddr *number, bool *pending)
{
    int fd = new_socket(number, SOCK_STREAM);

    if (fd < 0)
        return fd;
    kvi_tcp_set_options(fd);
    *pending = connect((SOCKET)fd, &number->any, kvi_tcp_sockaddr_len(number)) != 0;
    return keep_if(fd, !*pending || WSAGetLastError() == WSAEWOULDBLOCK);
}

int kvi_tcp_socket_error(int fd)
{
    int error = 0, len = sizeof error;

    if (getsockopt((SOCKET)fd, SOL_SOCKET, SO_ERROR, (char *)&error, &len) != 0)
        return last_error();
    return uv_translate_sys_error(error);
}

bool kvi_tcp_socket_is_of_itself(int fd)
{
    union kvi_tcp_sockaddr ends[2];
    int lens[2] = {sizeof *ends, sizeof *ends};

    memset(ends, 0, sizeof ends);
    return !getsockname((SOCKET)fd, &ends[0].any, &lens[0]) &&
           !getpeername((SOCKET)fd, &ends[1].any, &lens[1]) &&
           kvi_tcp_sockaddr_equal(&ends[0], &ends[1]);
}

/* Unlike Linux, Windows drops unread bytes, and promises the reader no event. The reader then ends
 * when the peer closes the connection, sends more, or fails a probe. */
void kvi_tcp_socket_shut_down(int fd)
{
    (void)shutdown((SOCKET)fd, SD_BOTH); /* fails only if there is no connection */
}

ptrdiff_t kvi_tcp_socket_receive(int fd, void *out, size_t capacity)
{
    int n = recv((SOCKET)fd, out, capacity < INT_MAX ? (int)capacity : INT_MAX, 0);

    return n < 0 ? last_error() : n;
}

ptrdiff_t kvi_tcp_socket_send(int fd, kvi_tcp_vector *vectors, unsigned count)
{
    WSABUF buffers[VECTORS_MAX];
    DWORD used = 0, sent = 0;

    for (size_t left = SEND_MAX; left > 0 && used < count && used < VECTORS_MAX; used++) {
        buffers[used].buf = vectors[used].iov_base;
        buffers[used].len = (ULONG)(vectors[used].iov_len < left ? vectors[used].iov_len : left);
        left -= buffers[used].len;
    }
    return WSASend((SOCKET)fd, buffers, used, &sent, 0, NULL, NULL) ? last_error()
                                                                    : (ptrdiff_t)sent;
}

#endif
