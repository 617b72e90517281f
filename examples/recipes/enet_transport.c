/*
 * A transport over ENet; see the header for its use, and kv_transport(3) for each function.
 *
 * 1. A connection carries messages only from the endpoint that opened it. So two endpoints that
 *    connect to each other at the same time need no agreement.
 * 2. An endpoint sends from the socket at which it listens. So ENet knows the address of each
 *    sender.
 * 3. Messages are lost while a connection is being made, or if the store has no space. libkv
 *    repeats them.
 */
#include "enet_transport.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S  (1000 * NS_PER_MS)

#define MESSAGE_MAX 16384
#define QUEUE_MAX   (256u << 10) /* for each peer */
#define CHANNELS    2            /* one for each urgency, so that heartbeats do not wait */
#define SERVICE_MS  20   /* between calls of ENet while it has peers, for its retransmissions */
#define SILENCE_MS  3000 /* after which a peer is unreachable */
#define TURN        256  /* events of one step */

static bool parse(const char *address, ENetAddress *out)
{
    const char *colon = strchr(address, ':');
    unsigned long port;
    char ip[16], *end;

    if (!colon || colon - address >= (long)sizeof ip)
        return false;
    (void)snprintf(ip, sizeof ip, "%.*s", (int)(colon - address), address);
    port = strtoul(colon + 1, &end, 10);
    out->port = (enet_uint16)port;
    return !*end && port > 0 && port <= 65535 && enet_address_set_host_ip(out, ip) == 0;
}

static void print(const ENetAddress *address, char out[32])
{
    char ip[16] = "";

    (void)enet_address_get_host_ip(address, ip, sizeof ip);
    (void)snprintf(out, 32, "%s:%u", ip, address->port);
}

/* Finds or opens the connection to an address. Its `data` marks it as opened here. NULL: too
 * many. */
static ENetPeer *peer_at(enet_end *e, const ENetAddress *to)
{
    ENetPeer *p;

    for (p = e->host->peers; p < e->host->peers + e->host->peerCount; p++)
        if (p->data && p->address.host == to->host && p->address.port == to->port)
            return p;
    p = enet_host_connect(e->host, to, CHANNELS, 0);
    if (p) {
        p->data = &e->queued[p - e->host->peers];
        enet_peer_timeout(p, 0, SILENCE_MS, SILENCE_MS);
    }
    return p;
}

static void on_packet_freed(ENetPacket *packet)
{
    *(size_t *)packet->userData -= packet->dataLength;
}

static int end_send(void *self, const char *address, const kv_slice *parts, size_t count,
                    int urgency)
{
    ENetPacket *packet;
    ENetAddress to;
    size_t len = 0, *queued;
    ENetPeer *p;

    if (!parse(address, &to))
        return KV_EUNAVAILABLE;
    p = peer_at(self, &to);
    if (!p || p->state != ENET_PEER_STATE_CONNECTED)
        return p ? KV_OK : KV_EBUSY;
    queued = p->data;
    if (*queued > (urgency == KV_SEND_URGENT ? 2 * QUEUE_MAX : QUEUE_MAX))
        return KV_EBUSY;
    for (size_t i = 0; i < count; i++)
        len += parts[i].len;
    packet = enet_packet_create(NULL, len, ENET_PACKET_FLAG_RELIABLE);
    if (!packet)
        return KV_ENOMEM;
    for (size_t i = 0, at = 0; i < count; at += parts[i++].len)
        if (parts[i].len > 0)
            memcpy(packet->data + at, parts[i].data, parts[i].len);
    packet->userData = queued;
    packet->freeCallback = on_packet_freed;
    *queued += len;
    if (enet_peer_send(p, urgency == KV_SEND_URGENT, packet) == 0)
        return KV_OK;
    enet_packet_destroy(packet);
    return KV_ENOMEM;
}

static void end_flush(void *self)
{
    enet_host_flush(((enet_end *)self)->host);
}

static void handle(enet_end *e, const ENetEvent *event)
{
    kv_peer from = KV_PEER_INIT;
    char address[32];

    print(&event->peer->address, address);
    if (event->type == ENET_EVENT_TYPE_RECEIVE) {
        from.address = address;
        (void)kv_deliver(e->inbox, &from, event->packet->data, event->packet->dataLength);
        enet_packet_destroy(event->packet);
    } else if (event->type == ENET_EVENT_TYPE_DISCONNECT && event->peer->data) {
        event->peer->data = NULL;
        (void)kv_unreachable(e->inbox, address);
    }
}

static void end_wake(void *self)
{
    (void)eventfd_write(((const enet_end *)self)->wake_fd, 1);
}

static int64_t end_next(void *self)
{
    const ENetHost *host = ((const enet_end *)self)->host;
    int32_t left_ms = (int32_t)(host->serviceTime + SERVICE_MS - enet_time_get());

    for (size_t i = 0; i < host->peerCount; i++)
        if (host->peers[i].state != ENET_PEER_STATE_DISCONNECTED)
            return left_ms > 0 ? left_ms * NS_PER_MS : 0;
    return -1;
}

/* The store limits the timeout by end_next(). */
static int end_step(void *self, uint64_t timeout_ns)
{
    int ms = timeout_ns > 1000 * NS_PER_S ? -1 : (int)((timeout_ns + NS_PER_MS - 1) / NS_PER_MS);
    enet_end *e = self;
    struct epoll_event ready;
    ENetEvent event;
    eventfd_t wakeups;

    (void)epoll_wait(e->all, &ready, 1, ms);
    (void)eventfd_read(e->wake_fd, &wakeups);
    for (unsigned i = 0; i < TURN; i++) {
        if (enet_host_service(e->host, &event, 0) <= 0)
            return KV_OK;
        handle(e, &event);
    }
    end_wake(e); /* ENet may have more events, although its socket is not readable */
    return KV_OK;
}

static int end_pollfd(void *self)
{
    return ((const enet_end *)self)->all;
}

static void release(int fd)
{
    if (fd < 0)
        return;
    kv_close_on_fork(fd, 0);
    (void)close(fd);
}

static void end_stop(void *self)
{
    enet_end *e = self;

    for (size_t i = 0; i < e->host->peerCount; i++)
        enet_peer_disconnect_now(&e->host->peers[i], 0);
    kv_close_on_fork(e->host->socket, 0);
    enet_host_destroy(e->host);
    e->host = NULL;
    release(e->all);
    release(e->wake_fd);
}

/* Makes the epoll descriptor watch fd. No child of the host keeps fd, which would keep the address
 * taken. */
static bool watch(const enet_end *e, int fd)
{
    struct epoll_event readable = {.events = EPOLLIN};

    if (fd < 0 || fcntl(fd, F_SETFD, FD_CLOEXEC) != 0)
        return false;
    kv_close_on_fork(fd, 1);
    return fd == e->all || epoll_ctl(e->all, EPOLL_CTL_ADD, fd, &readable) == 0;
}

static int end_start(void *self, kv_inbox *inbox, const kv_host *host, const char *listen)
{
    enet_end *e = self;
    ENetAddress at;

    (void)host;
    if (e->host)
        return kv_fail(KV_EINUSE, "this transport serves another store");
    if (!parse(listen, &at))
        return kv_fail(KV_EINVAL, "an address must be an IPv4 address, a colon and a port");
    e->host = enet_host_create(&at, ENET_END_PEERS, CHANNELS, 0, 0);
    if (!e->host)
        return kv_fail(errno == EADDRINUSE ? KV_EINUSE : KV_EIO, "ENet cannot use the address");
    e->host->maximumPacketSize = MESSAGE_MAX;
    e->inbox = inbox;
    e->all = epoll_create1(0);
    e->wake_fd = eventfd(0, EFD_NONBLOCK);
    if (watch(e, e->all) && watch(e, e->wake_fd) && watch(e, e->host->socket))
        return KV_OK;
    end_stop(e);
    return kv_fail(KV_EIO, "cannot watch the socket of ENet");
}

void enet_end_transport(enet_end *e, kv_transport *out)
{
    out->max_message = MESSAGE_MAX;
    out->self = e;
    out->start = end_start;
    out->send = end_send;
    out->flush = end_flush;
    out->step = end_step;
    out->next = end_next;
    out->wake = end_wake;
    out->pollfd = end_pollfd;
    out->stop = end_stop;
}
