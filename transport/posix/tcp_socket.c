/*
 * Sockets on POSIX; see tcp/system.h for the contract. An error of libuv is a negated errno here.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <netinet/tcp.h>
#include <string.h>

#define BACKLOG 512

/* An idle connection is probed after KEEPIDLE_S seconds, then every KEEPINTVL_S seconds. It is
 * closed if KEEPCNT probes in succession are lost. */
#define KEEPIDLE_S  8
#define KEEPINTVL_S 2
#define KEEPCNT     3
/* A connection is closed if sent data is not acknowledged for this time. Linux then ignores
 * KEEPCNT, and closes an idle connection at the first probe after this time, so it must cover all
 * probes. */
#define UNACKED_MS  ((KEEPIDLE_S + KEEPCNT * KEEPINTVL_S) * 1000)

/* The kernel buffers at most this much unsent data. The rest waits in the queue, where short
 * messages can overtake long ones. */
#define UNSENT_BYTES (128 << 10)

/* Ignores errors: without these options a connection is slower, or its failure is noticed later. */
void kvi_tcp_set_options(int fd)
{
    static const struct {
        int level, name, value;
    } options[] = {
        {IPPROTO_TCP, TCP_NODELAY, 1},
#ifdef TCP_USER_TIMEOUT
        {IPPROTO_TCP, TCP_USER_TIMEOUT, UNACKED_MS},
#elif defined(TCP_RXT_CONNDROPTIME) /* macOS */
        {IPPROTO_TCP, TCP_RXT_CONNDROPTIME, UNACKED_MS / 1000},
#elif defined(TCP_MAXUNACKTIME)     /* FreeBSD */
        {IPPROTO_TCP, TCP_MAXUNACKTIME, UNACKED_MS / 1000},
#endif
#ifdef __APPLE__
        {IPPROTO_TCP, TCP_KEEPALIVE, KEEPIDLE_S},
#else
        {IPPROTO_TCP, TCP_KEEPIDLE, KEEPIDLE_S},
#endif
        {IPPROTO_TCP, TCP_KEEPINTVL, KEEPINTVL_S},
        {IPPROTO_TCP, TCP_KEEPCNT, KEEPCNT},
        {SOL_SOCKET, SO_KEEPALIVE, 1},
#ifdef TCP_NOTSENT_LOWAT
        {IPPROTO_TCP, TCP_NOTSENT_LOWAT, UNSENT_BYTES},
#endif
    };

    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        (void)setsockopt(fd, options[i].level, options[i].name, &options[i].value,
                         sizeof options[i].value);
}

void kvi_tcp_close_socket(int fd)
{
    kv_close_on_fork(fd, 0);
    (void)close(fd);
}

/* Closes a socket after a call has failed, and returns the error of that call. */
static int close_failed(int fd)
{
    int error = -errno;

    kvi_tcp_close_socket(fd);
    return error;
}

#if defined(__APPLE__) || defined(KVI_SUBSTITUTES) /* a socket gets its flags afterwards */
#define NEW_FLAGS 0
#else
#define NEW_FLAGS (SOCK_NONBLOCK | SOCK_CLOEXEC)
#endif

static int register_socket(int fd, bool has_flags)
{
    if (fd < 0)
        return -errno;
    kv_close_on_fork(fd, 1);
    if (!has_flags && (fcntl(fd, F_SETFD, FD_CLOEXEC) < 0 || fcntl(fd, F_SETFL, O_NONBLOCK) < 0))
        return close_failed(fd);
#ifdef __APPLE__ /* older versions of macOS lack MSG_NOSIGNAL */
    (void)fcntl(fd, F_SETNOSIGPIPE, 1);
#endif
    return fd;
}

static int new_socket(int family, int type)
{
    return register_socket(KVI_TRANSPORT_NEW_FD(socket(family, type | NEW_FLAGS, 0)),
                           NEW_FLAGS != 0);
}

/* Falls back to accept() if accept4() fails, because a sandbox may refuse that. If the failure had
 * another cause, accept() fails too. */
int kvi_tcp_accept_socket(int fd, union kvi_tcp_sockaddr *from)
{
    socklen_t len = sizeof *from;

    memset(from, 0, sizeof *from);
#if !defined(__APPLE__) && !defined(KVI_SUBSTITUTES)
    int accepted = KVI_TRANSPORT_NEW_FD(accept4(fd, &from->any, &len, NEW_FLAGS));

    if (accepted >= 0 || errno == EAGAIN)
        return register_socket(accepted, true);
#endif
    return register_socket(KVI_TRANSPORT_NEW_FD(accept(fd, &from->any, &len)), false);
}

int kvi_tcp_listen_socket(const union kvi_tcp_sockaddr *number)
{
    int fd = new_socket(number->any.sa_family, SOCK_STREAM), yes = 1;

    if (fd < 0)
        return fd;
    /* With SO_REUSEADDR, bind() still refuses an address in use. But only Linux counts an address
     * as in use if another socket listens at the wildcard address. */
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    if (number->any.sa_family == AF_INET6)
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &yes, sizeof yes);
    if (bind(fd, &number->any, kvi_tcp_sockaddr_len(number)) == 0 && listen(fd, BACKLOG) == 0)
        return fd;
    return close_failed(fd);
}

int kvi_tcp_connect_socket(const union kvi_tcp_sockaddr *number, bool *pending)
{
    int fd = new_socket(number->any.sa_family, SOCK_STREAM);

    if (fd < 0)
        return fd;
    kvi_tcp_set_options(fd);
    *pending = connect(fd, &number->any, kvi_tcp_sockaddr_len(number)) != 0;
    return *pending && errno != EINPROGRESS ? close_failed(fd) : fd;
}

int kvi_tcp_socket_error(int fd)
{
    int error = 0;
    socklen_t len = sizeof error;

    return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) == 0 ? -error : -errno;
}

bool kvi_tcp_socket_is_of_itself(int fd)
{
    union kvi_tcp_sockaddr here, there;
    socklen_t here_len = sizeof here, there_len = sizeof there;

    memset(&here, 0, sizeof here);
    memset(&there, 0, sizeof there);
    return getsockname(fd, &here.any, &here_len) == 0 &&
           getpeername(fd, &there.any, &there_len) == 0 && kvi_tcp_sockaddr_equal(&here, &there);
}

void kvi_tcp_socket_shut_down(int fd)
{
    (void)shutdown(fd, SHUT_RDWR); /* fails only if there is no connection */
}

bool kvi_tcp_can_bind(const union kvi_tcp_sockaddr *number)
{
    int fd = new_socket(number->any.sa_family, SOCK_DGRAM);
    bool yes = fd >= 0 && bind(fd, &number->any, kvi_tcp_sockaddr_len(number)) == 0;

    if (fd >= 0)
        kvi_tcp_close_socket(fd);
    return yes;
}

#endif
