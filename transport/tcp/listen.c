/*
 * Listening sockets, and accepting connections; see tcp.h.
 *
 * A host name may stand for several numeric addresses, such as localhost for 127.0.0.1 and [::1].
 * Peers may try any of them, so the node listens at all that belong to this host. Likewise [::]
 * stands for 0.0.0.0, too. That gets a socket of its own, because not all systems let one socket
 * take both families.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <string.h>

/* Connections accepted per step. A handshake takes about four passes of the handshake queue
 * (tcp.h). If limits.unproved connections were accepted meanwhile, the one in its handshake would
 * be evicted. */
#define ACCEPT_MAX 8

/* --- accepting ---------------------------------------------------------------------------- */

static void set_accepting(kv_tcp *t, bool accepting);

/* Stops accepting for a moment. Without a free descriptor, the connection stays in the kernel's
 * queue and the listener readable, so the loop would spin. */
static void pause_accepting(kv_tcp *t, int error)
{
    set_accepting(t, false);
    t->accept_at = t->now + KVI_TCP_MS(t->limits.accept_pause_ms);
    kvi_tcp_due(t, t->accept_at);
    kvi_tcp_note(t, KVI_TCP_REFUSED_CONNECTIONS, KV_LOG_ERROR, "tcp-accept-failed", "error",
                 uv_strerror(error), NULL);
}

static void take_in(kv_tcp *t, int fd, const union kvi_tcp_sockaddr *from)
{
    char text[KVI_TCP_SOCKADDR_TEXT];

    /* Allow one more unauthenticated connection for each peer, because the nodes that this one has
     * just sent to may all connect at once, to answer. */
    if (t->unproved_count >= t->limits.unproved + t->peer_count ||
        (t->inbound_count >= t->limits.inbound && t->unproved_count > 0))
        kvi_tcp_inbound_evict(t);
    if (t->inbound_count >= t->limits.inbound) {
        kvi_tcp_sockaddr_text(from, text);
        kvi_tcp_note(t, KVI_TCP_REFUSED_CONNECTIONS, KV_LOG_WARN, "tcp-too-many-connections",
                     "from", text, NULL);
        kvi_tcp_close_socket(fd);
        return;
    }
    kvi_tcp_set_options(fd);
    kvi_tcp_inbound_open(t, fd, from);
}

static bool has_gone_meanwhile(int error)
{
    return error == UV_ECONNABORTED || error == UV_EINTR || error == UV_EPROTO ||
           error == UV_EPERM || error == UV_ENETDOWN || error == UV_EHOSTUNREACH ||
           error == UV_ENETUNREACH || error == UV_ENOPROTOOPT;
}

static void on_connection(uv_poll_t *poll, int status, int events)
{
    const struct kvi_tcp_listener *l = poll->data;
    kv_tcp *t = l->tcp;

    (void)events;
    t->now = uv_hrtime();
    if (status < 0) { /* libuv has stopped watching the descriptor */
        pause_accepting(t, UV_EIO);
        return;
    }
    if (t->accept_after)
        return;
    for (unsigned i = 0; i < ACCEPT_MAX; i++) {
        union kvi_tcp_sockaddr from;
        int fd = kvi_tcp_accept_socket(l->fd, &from);

        if (fd >= 0) {
            take_in(t, fd, &from);
        } else if (!has_gone_meanwhile(fd)) {
            if (fd != UV_EAGAIN)
                pause_accepting(t, fd);
            return;
        }
    }
}

static void set_accepting(kv_tcp *t, bool accepting)
{
    for (unsigned i = 0; i < t->listener_count; i++) {
        uv_poll_t *poll = &t->listeners[i].poll;

        (void)(accepting ? uv_poll_start(poll, UV_READABLE, on_connection) : uv_poll_stop(poll));
    }
    t->accepting = accepting;
    kvi_tcp_loop_touch(t);
}

void kvi_tcp_listen_check(kv_tcp *t)
{
    if (t->accepting)
        return;
    if (t->now >= t->accept_at)
        set_accepting(t, true);
    else
        kvi_tcp_due(t, t->accept_at);
}

/* --- listening ---------------------------------------------------------------------------- */

/* Checks whether a node may listen there: in plain text only at a loopback address, and at all
 * addresses of the host only if it advertises another one. */
static int may_listen(const kv_tcp *t, const char *address, const char *advertised,
                      const union kvi_tcp_sockaddr *number)
{
    if (!t->tls && !kvi_tcp_sockaddr_is_loopback(number))
        return kvi_tcp_fail(KV_EINVAL,
                            "listen \"%s\" is not a loopback address, so other hosts can reach it: "
                            "set tls (certificates) or cluster_key",
                            address);
    if (kvi_tcp_sockaddr_is_any(number) && strcmp(advertised, address) == 0)
        return kvi_tcp_fail(KV_EINVAL,
                            "listen \"%s\" means every address of this host, which peers cannot "
                            "use: set advertise, or listen at one address",
                            address);
    return KV_OK;
}

static int bind_failed(const char *address, int error)
{
    int err = error == UV_EADDRINUSE      ? KV_EINUSE
              : error == UV_EADDRNOTAVAIL ? KV_EINVAL
              : error == UV_EACCES        ? KV_EACCES
              : error == UV_EMFILE        ? KV_EMFILE
              : error == UV_ENFILE        ? KV_EMFILE
              : error == UV_ENOMEM        ? KV_ENOMEM
                                          : KV_EIO;

    return kvi_tcp_fail(err, "cannot listen at \"%s\": %s", address, uv_strerror(error));
}

static int add_listener(kv_tcp *t, const char *address, const char *advertised,
                        const union kvi_tcp_sockaddr *number)
{
    struct kvi_tcp_listener *l = &t->listeners[t->listener_count];
    int err = may_listen(t, address, advertised, number);

    if (err)
        return err;
    l->fd = kvi_tcp_listen_socket(number);
    if (l->fd < 0)
        return bind_failed(address, l->fd);
    err = uv_poll_init_socket(&t->loop, &l->poll, (uv_os_sock_t)l->fd);
    if (err) {
        kvi_tcp_close_socket(l->fd);
        return kvi_tcp_fail(KV_EIO, "cannot accept connections at \"%s\": %s", address,
                            uv_strerror(err));
    }
    l->poll.data = l;
    l->tcp = t;
    l->number = *number;
    t->listener_count++;
    return KV_OK;
}

/* Checks that a listener has the family of the advertised address. They may differ otherwise,
 * because a proxy or NAT may be in between. Only the peers know what a host name resolves to. */
static int check_family(const kv_tcp *t, const char *address, const char *advertised)
{
    struct kvi_tcp_address told;

    if (!kvi_tcp_address_parse(advertised, &told) || !told.is_number)
        return KV_OK;
    for (unsigned i = 0; i < t->listener_count; i++)
        if (t->listeners[i].number.any.sa_family == told.number.any.sa_family)
            return KV_OK;
    return kvi_tcp_fail(KV_EINVAL,
                        "listen \"%s\" takes no %s on this host, so peers cannot connect to "
                        "advertise \"%s\": use one family for both, or listen at [::]",
                        address, told.number.any.sa_family == AF_INET6 ? "IPv6" : "IPv4",
                        advertised);
}

int kvi_tcp_listen(kv_tcp *t, const char *address, const char *advertised)
{
    union kvi_tcp_sockaddr numbers[KVI_TCP_SOCKADDRS_MAX];
    struct kvi_tcp_address parsed;
    const char *why = "";
    unsigned count;
    int err = KV_OK;

    if (!kvi_tcp_address_parse(address, &parsed))
        return kvi_tcp_fail(KV_EINVAL,
                            "listen \"%.300s\" is not an address: use host:port, 1.2.3.4:port or "
                            "[::1]:port, with a port from 1 to 65535",
                            address);
    count = kvi_tcp_resolve(&parsed, numbers, &why);
    if (count == 0)
        return kvi_tcp_fail(KV_EINVAL, "listen \"%s\" cannot be resolved: %s", address, why);
    if (count == 1 && numbers[0].any.sa_family == AF_INET6 && kvi_tcp_sockaddr_is_any(numbers))
        numbers[count++] = (union kvi_tcp_sockaddr){
            .v4 = {.sin_family = AF_INET, .sin_port = numbers[0].v6.sin6_port}};
    /* Skip an address that belongs to another host, or to a family that this host lacks. But if
     * another program listens at one of the addresses, fail: peers could reach that program
     * instead. */
    for (unsigned i = 0; i < count && err != KV_EINUSE && err != KV_EMFILE; i++)
        err = add_listener(t, address, advertised, &numbers[i]);
    if (t->listener_count > 0 && err != KV_EINUSE && err != KV_EMFILE)
        err = check_family(t, address, advertised);
    if (err) {
        kvi_tcp_listen_stop(t);
        return err;
    }
    set_accepting(t, true);
    return KV_OK;
}

void kvi_tcp_listen_stop(kv_tcp *t)
{
    for (unsigned i = 0; i < t->listener_count; i++) {
        struct kvi_tcp_listener *l = &t->listeners[i];

        uv_close((uv_handle_t *)&l->poll, NULL);
        /* A child made by clone() shares the socket, and would continue to listen. */
        kvi_tcp_socket_shut_down(l->fd);
        kvi_tcp_close_socket(l->fd);
    }
    t->listener_count = 0;
    t->accepting = false;
}

/* --- which addresses belong to this host -------------------------------------------------- */

/* Returns true if the address belongs to this host, so that a socket can be bound to it. */
static bool is_local(const union kvi_tcp_sockaddr *number)
{
    union kvi_tcp_sockaddr any_port = *number;

    if (kvi_tcp_sockaddr_is_loopback(number))
        return true;
    if (number->any.sa_family == AF_INET6)
        any_port.v6.sin6_port = 0;
    else
        any_port.v4.sin_port = 0;
    return kvi_tcp_can_bind(&any_port);
}

bool kvi_tcp_is_own(const kv_tcp *t, const union kvi_tcp_sockaddr *number)
{
    for (unsigned i = 0; i < t->listener_count; i++) {
        const union kvi_tcp_sockaddr *own = &t->listeners[i].number;

        if (kvi_tcp_sockaddr_equal(own, number))
            return true;
        if (kvi_tcp_sockaddr_is_any(own) && own->any.sa_family == number->any.sa_family &&
            kvi_tcp_sockaddr_port(own) == kvi_tcp_sockaddr_port(number) && is_local(number))
            return true;
    }
    return false;
}

static bool says_localhost(const char *host)
{
    for (; *host; host++)
        if (kvi_transport_same_letters(host, "localhost", strlen("localhost")))
            return true;
    return false;
}

void kvi_tcp_listen_log(kv_tcp *t, const char *address, const char *advertised)
{
    struct kvi_tcp_address parsed;
    char number[KVI_TCP_SOCKADDR_TEXT];
    bool loopback = true;

    kvi_tcp_log(t, KV_LOG_INFO, "tcp-listening", "address", address, "advertised", advertised,
                "secured", t->tls ? "tls" : "no", NULL);
    for (unsigned i = 0; i < t->listener_count; i++)
        loopback = loopback && kvi_tcp_sockaddr_is_loopback(&t->listeners[i].number);
    /* No warning if the address itself shows that it is a loopback address. */
    if (!loopback || !kvi_tcp_address_parse(address, &parsed) || parsed.is_number ||
        says_localhost(parsed.host))
        return;
    kvi_tcp_sockaddr_text(&t->listeners[0].number, number);
    kvi_tcp_log(t, KV_LOG_WARN, "tcp-loopback-only", "address", address, "number", number, "error",
                "the name resolves to a loopback address, which no other host can reach: listen at "
                "another address of this host, or correct /etc/hosts",
                NULL);
}

#endif
