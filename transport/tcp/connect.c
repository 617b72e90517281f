/*
 * Establishes an outbound connection: looks up the name, tries its numeric addresses one after the
 * other, and completes the TLS handshake; see tcp.h.
 *
 * 1. A peer has at most one lookup in progress. After a lookup that took too long, the next
 *    attempt waits for its result instead of starting another. So a name that no server answers for
 *    occupies one thread, not one per message.
 * 2. Plain text is sent to loopback addresses only, whatever address a peer has announced.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <string.h>

#define SHARES_MAX 4u /* each address gets at least 1 / this of connect_ms, to resend a SYN */

/* --- connecting --------------------------------------------------------------------------- */

static void conn_is_ready(struct kvi_tcp_peer *p)
{
    if (p->conn->tls && !kvi_tls_covers_host(p->conn->tls, p->address.host))
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_HANDSHAKE,
                          "the peer's certificate does not cover the host name in its address");
    else
        kvi_tcp_peer_ready(p);
}

static void prove(struct kvi_tcp_peer *p)
{
    int err = kvi_tcp_connection_handshake(p->conn);

    if (!err)
        conn_is_ready(p);
    else if (err != KV_EBUSY)
        kvi_tcp_peer_fail(p, err == KV_EACCES ? KVI_TCP_FAILED_HANDSHAKE : KVI_TCP_FAILED_CONNECT,
                          p->conn->why);
}

/* A connection to a port of this host at which nothing listens can connect to itself, if the kernel
 * chooses that port as its local one. */
static void is_connected(struct kvi_tcp_peer *p)
{
    if (kvi_tcp_socket_is_of_itself(p->conn->fd)) {
        kvi_tcp_connect_next(p, uv_strerror(UV_ECONNREFUSED));
        return;
    }
    p->state = KVI_TCP_HANDSHAKING;
    prove(p);
}

/* Returns NULL if the connection is established or in progress; otherwise the reason why it is
 * not. */
static const char *connect_to(struct kvi_tcp_peer *p, const union kvi_tcp_sockaddr *number)
{
    kv_tcp *t = p->tcp;
    bool pending = false;
    int fd;

    if (kvi_tcp_sockaddr_is_any(number))
        return "cannot connect to a wildcard address";
    if (!t->tls && !kvi_tcp_sockaddr_is_loopback(number))
        return "plain text is allowed only on loopback: set tls or cluster_key";
    fd = kvi_tcp_connect_socket(number, &pending);
    if (fd < 0)
        return uv_strerror(fd);
    pending = pending || t->tls; /* a handshake begins with an event, so that it is queued */
    if (kvi_tcp_connection_open(t, fd, true, kvi_tcp_peer_event, p, &p->conn))
        return "out of memory";
    p->state = KVI_TCP_CONNECTING;
    p->deadline = t->now + KVI_TCP_MS(t->limits.connect_ms) /
                               (p->number_count < SHARES_MAX ? p->number_count : SHARES_MAX);
    kvi_tcp_due(t, p->deadline);
    if (kvi_tcp_connection_watch(p->conn, pending ? UV_WRITABLE : UV_READABLE))
        return p->conn->why;
    if (!pending)
        is_connected(p);
    return NULL;
}

void kvi_tcp_connect_next(struct kvi_tcp_peer *p, const char *why)
{
    while (p->number_next < p->number_count) {
        if (p->conn)
            kvi_tcp_connection_close(p->conn);
        p->conn = NULL;
        why = connect_to(p, &p->numbers[p->number_next++]);
        if (!why)
            return;
    }
    kvi_tcp_peer_fail(p, KVI_TCP_FAILED_CONNECT, why);
}

void kvi_tcp_connect_event(struct kvi_tcp_peer *p, int status, int events)
{
    int err = 0;

    if (p->state == KVI_TCP_CONNECTING) {
        err = kvi_tcp_socket_error(p->conn->fd);
        if (err || status)
            kvi_tcp_connect_next(p, err ? uv_strerror(err) : "the connection failed");
        else
            is_connected(p);
        return;
    }
    if (status || (events & UV_READABLE))
        err = kvi_tcp_connection_fetch(p->conn);
    if (!err)
        prove(p);
    else
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_HANDSHAKE, p->conn->why);
    if (status && p->state != KVI_TCP_IDLE)
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_CONNECT, "the connection failed");
}

/* --- looking up --------------------------------------------------------------------------- */

void kvi_tcp_connect_set_numbers(struct kvi_tcp_peer *p, const union kvi_tcp_sockaddr *numbers,
                                 unsigned count)
{
    bool own[KVI_TCP_SOCKADDRS_MAX] = {false};

    p->number_count = p->number_next = 0;
    for (unsigned i = 0; count > 1 && i < count; i++)
        own[i] = kvi_tcp_is_own(p->tcp, &numbers[i]);
    for (unsigned last = 0; last < 2; last++)
        for (unsigned i = 0; i < count; i++)
            if (own[i] == (last == 1))
                p->numbers[p->number_count++] = numbers[i];
}

void kvi_tcp_connect_resolved(struct kvi_tcp_peer *p, const union kvi_tcp_sockaddr *numbers,
                              unsigned count, const char *why)
{
    p->tcp->now = uv_hrtime();
    if (p->state == KVI_TCP_READY)
        kvi_tcp_peer_compare(p, numbers, count);
    if (p->state != KVI_TCP_RESOLVING)
        return;
    kvi_tcp_connect_set_numbers(p, numbers, count);
    if (count > 0)
        kvi_tcp_connect_next(p, "");
    else
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_RESOLVE, why);
}

void kvi_tcp_connect(struct kvi_tcp_peer *p)
{
    kv_tcp *t = p->tcp;

    p->number_next = 0;
    if (p->address.is_number) {
        p->numbers[0] = p->address.number;
        p->number_count = 1;
        kvi_tcp_connect_next(p, "");
        return;
    }
    p->state = KVI_TCP_RESOLVING;
    p->deadline = t->now + KVI_TCP_MS(t->limits.connect_ms);
    kvi_tcp_due(t, p->deadline);
    if (!p->looking_up && kvi_tcp_lookup(p))
        kvi_tcp_peer_fail(p, KVI_TCP_FAILED_RESOLVE, "out of memory");
}

#endif
