/*
 * A transport over Unix sockets. See the header for its use, and kv_transport(3) for the
 * contract of each function.
 *
 * 1. A connection transfers messages in one direction, from the endpoint that opened it. So two
 *    endpoints that connect to each other at the same time need no agreement. The first message of
 *    a connection is the sender's address.
 * 2. Both ends get the other's user id from the kernel, and accept only processes of their own
 *    user. This authenticates the address, because processes of one user are not protected from
 *    each other anyway.
 * 3. Nothing is queued here. Waiting messages are in the kernel, which limits them. If the sender's
 *    queue is full, send returns KV_EBUSY. A message for which the store has no space stays unread.
 * 4. A connection is closed as soon as it fails. The next message opens another one.
 * 5. Every event that ends a step is handled in that step. Otherwise the next step would not block,
 *    and the loop would spin.
 *
 * Threads: a store calls all functions from one thread, except wake, which any thread may call. So
 * no lock is needed.
 */
#include "custom_transport_unix.h"

#include <errno.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S  (1000 * NS_PER_MS)

#define MESSAGE_MAX 61440 /* below the kernel's limit for one message */
#define ADDRESS_MAX UNIX_ADDRESS_MAX
#define PARTS_MAX   64
#define LINKS_MAX   256 /* limit of connections of one endpoint, opened and accepted ones */
#define TURN        64  /* messages of one peer before others are read */
#define EVENTS      32
#define DEAF_NS     (100 * NS_PER_MS) /* pause after a connection could not be accepted */

/* A connection. */
struct link {
    bool used;
    int fd;
    bool made;                     /* opened here, to send; otherwise accepted, to read */
    int urgency;                   /* if opened here: urgency of its messages */
    bool held;                     /* if accepted: not read until resume */
    char address[ADDRESS_MAX + 1]; /* of the other end; empty: not received yet */
};

/* The endpoint of one store: the `self` of its kv_transport. */
struct unix_end {
    kv_inbox *inbox; /* NULL: not started */
    const kv_host *host;
    /** wake_fd: an eventfd for unix_wake(). all: an epoll descriptor over all others, which a host
     *  can poll. */
    int listener, wake_fd, all;
    uint64_t deaf_until_ns; /* the listener is not watched until then; 0: it is watched */
    char address[ADDRESS_MAX + 1];
    char user[32]; /* the identity of every peer: all have this process's user id */
    struct link links[LINKS_MAX];
    char buffer[MESSAGE_MAX];
};

/* --- Descriptors ------------------------------------------------------------------------------ */

/* Marks a descriptor to be closed in forked children. Otherwise a child would keep the address
 * in use. */
static int claim(int fd)
{
    if (fd >= 0)
        kv_close_on_fork(fd, 1);
    return fd;
}

static void release(int fd)
{
    if (fd < 0)
        return;
    kv_close_on_fork(fd, 0);
    (void)close(fd);
}

/* --- Connections ------------------------------------------------------------------------------ */

static void tell(const unix_end *e, int level, const char *what)
{
    if (e->host->log)
        e->host->log(e->host->log_user, level, what);
}

/* Parses an address. Returns false if it is invalid. That is no internal error, because a peer
 * may have invented the address. */
static bool parse(const char *address, struct sockaddr_un *out, socklen_t *size)
{
    size_t len = strlen(address);

    if (address[0] != '@' || len < 2 || len > ADDRESS_MAX)
        return false;
    memset(out, 0, sizeof *out);
    out->sun_family = AF_UNIX;
    memcpy(out->sun_path + 1, address + 1, len - 1); /* after a NUL: an abstract name */
    *size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
    return true;
}

static bool is_same_user(int fd)
{
    struct ucred peer;
    socklen_t size = sizeof peer;

    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && peer.uid == geteuid();
}

/* Watches a descriptor. With events 0, epoll reports only the end of the connection. */
static bool watch(unix_end *e, int fd, uint32_t events, void *what)
{
    struct epoll_event event = {.events = events, .data = {.ptr = what}};

    return epoll_ctl(e->all, EPOLL_CTL_ADD, fd, &event) == 0;
}

/* Takes ownership of fd, even on failure. address NULL: the connection was accepted. All memory
 * is in the struct; a transport that allocates must use the store's allocator,
 * kv_host.allocator. */
static struct link *link_open(unix_end *e, int fd, const char *address, int urgency)
{
    struct link *l = e->links;

    while (l < e->links + LINKS_MAX && l->used)
        l++;
    if (l == e->links + LINKS_MAX || !watch(e, fd, address ? 0 : EPOLLIN, l)) {
        release(fd);
        return NULL;
    }
    *l = (struct link){.used = true, .fd = fd, .made = address != NULL, .urgency = urgency};
    if (address)
        memcpy(l->address, address, strlen(address) + 1);
    return l;
}

static void link_close(struct link *l)
{
    release(l->fd); /* also removes it from the epoll descriptor */
    l->used = false;
}

/* --- Sending ---------------------------------------------------------------------------------- */

/* Opens a connection. Unix sockets connect at once or not at all. Over a real network this takes
 * time, so send would return KV_OK, buffer the messages up to a limit, and leave the rest to
 * step. */
static int connect_to(unix_end *e, const char *address, int urgency, struct link **out)
{
    struct sockaddr_un at;
    socklen_t size;
    int fd, err = KV_OK;

    if (!parse(address, &at, &size))
        return KV_EUNAVAILABLE;
    fd = claim(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    if (fd < 0)
        return KV_EIO;
    if (connect(fd, (const struct sockaddr *)&at, size) != 0)
        err = errno == EAGAIN ? KV_EBUSY : KV_EUNAVAILABLE;
    else if (!is_same_user(fd))
        err = KV_EACCES;
    else if (send(fd, e->address, strlen(e->address), MSG_NOSIGNAL) < 0)
        err = KV_EUNAVAILABLE;
    if (err) {
        release(fd);
        return err;
    }
    *out = link_open(e, fd, address, urgency);
    return *out ? KV_OK : KV_EBUSY;
}

/* Finds or opens the connection for this urgency. Heartbeats are urgent, so they have a
 * connection of their own and do not wait behind other messages. Thus a peer that is only slow
 * is not considered dead. */
static int find_link(unix_end *e, const char *address, int urgency, struct link **out)
{
    for (struct link *l = e->links; l < e->links + LINKS_MAX; l++)
        if (l->used && l->made && l->urgency == urgency && strcmp(l->address, address) == 0) {
            *out = l;
            return KV_OK;
        }
    return connect_to(e, address, urgency, out);
}

/* Sends a message. Never blocks and raises no signal. It has no buffer, so the transport needs
 * no flush. */
static int unix_send(void *self, const char *address, const kv_slice *parts, size_t count,
                     int urgency)
{
    unix_end *e = self;
    struct iovec pieces[PARTS_MAX];
    struct msghdr message = {.msg_iov = pieces, .msg_iovlen = (uint16_t)count};
    struct link *l = NULL;
    int err = count <= PARTS_MAX ? find_link(e, address, urgency, &l) : KV_EINVAL;

    if (err)
        return err;
    for (size_t i = 0; i < count; i++) {
        /* Copied as bytes, because iov_base is not const. */
        memcpy(&pieces[i].iov_base, &parts[i].data, sizeof(void *));
        pieces[i].iov_len = parts[i].len;
    }
    if (sendmsg(l->fd, &message, MSG_NOSIGNAL) >= 0)
        return KV_OK;
    if (errno == EAGAIN || errno == ENOBUFS)
        return KV_EBUSY;
    link_close(l); /* the peer has closed the connection; unread messages are lost */
    return KV_EUNAVAILABLE;
}

/* --- Receiving -------------------------------------------------------------------------------- */

static uint64_t now_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)(t.tv_sec * NS_PER_S + t.tv_nsec);
}

/* Accepts all pending connections. If no descriptor is left, the connection stays pending and
 * the listener stays readable. So the listener is not watched for a while. */
static void accept_all(unix_end *e)
{
    for (;;) {
        int fd = claim(accept4(e->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC));

        if (fd < 0)
            break;
        if (is_same_user(fd)) {
            (void)link_open(e, fd, NULL, 0);
        } else {
            tell(e, KV_LOG_WARN, "peer-refused reason=\"a process of another user\"");
            release(fd);
        }
    }
    if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
        tell(e, KV_LOG_WARN, "accept-failed error=\"no descriptor is left\"");
        (void)epoll_ctl(e->all, EPOLL_CTL_DEL, e->listener, NULL);
        e->deaf_until_ns = now_ns() + DEAF_NS;
    }
}

static void listen_again(unix_end *e)
{
    if (e->deaf_until_ns && now_ns() >= e->deaf_until_ns)
        e->deaf_until_ns = watch(e, e->listener, EPOLLIN, &e->listener) ? 0 : now_ns() + DEAF_NS;
}

/* Reads the first message of a connection: the sender's address. */
static bool greet(struct link *l, const char *text, size_t len)
{
    if (len < 2 || len > ADDRESS_MAX || text[0] != '@' || memchr(text, '\0', len))
        return false;
    memcpy(l->address, text, len);
    return true;
}

/* Stops reading a connection until resume, because the store has no space. The message stays in
 * the kernel. When the kernel's queue is full too, the sender gets KV_EBUSY. */
static void hold(unix_end *e, struct link *l)
{
    (void)epoll_ctl(e->all, EPOLL_CTL_DEL, l->fd, NULL);
    l->held = true;
}

/* Processes a message. Returns false if the connection must be closed. */
static bool take(unix_end *e, struct link *l, size_t len)
{
    kv_peer from = KV_PEER_INIT;

    if (!l->address[0])
        return greet(l, e->buffer, len);
    from.address = l->address;
    from.identity.data = e->user;
    from.identity.len = strlen(e->user);
    if (kv_deliver(e->inbox, &from, e->buffer, len) == KV_EBUSY)
        hold(e, l);
    return true; /* with any other result the store needs the message no more */
}

/* Reads messages. Each is only peeked at first, and removed from the kernel's queue after the
 * store has accepted it. */
static void read_link(unix_end *e, struct link *l)
{
    for (int i = 0; i < TURN && !l->held; i++) {
        ssize_t len = recv(l->fd, e->buffer, sizeof e->buffer, MSG_PEEK | MSG_TRUNC);

        if (len < 0 && (errno == EAGAIN || errno == EINTR))
            return;
        if (len <= 0 || len > MESSAGE_MAX || !take(e, l, (size_t)len)) {
            link_close(l);
            return;
        }
        if (!l->held)
            /* Removes the whole message, whatever length is requested. */
            (void)!recv(l->fd, e->buffer, 1, 0);
    }
}

/* Blocks only if no event is pending. Each descriptor has at most one event, so handling one
 * event never invalidates a later one. */
static int unix_step(void *self, uint64_t timeout_ns)
{
    unix_end *e = self;
    struct epoll_event ready[EVENTS];
    int ms = timeout_ns > 1000 * NS_PER_S ? -1 : (int)((timeout_ns + NS_PER_MS - 1) / NS_PER_MS);
    uint64_t wakeups;
    int count;

    listen_again(e);
    count = epoll_wait(e->all, ready, EVENTS, ms);
    for (int i = 0; i < count; i++) {
        struct link *l = ready[i].data.ptr;

        if (ready[i].data.ptr == &e->wake_fd) {
            (void)!read(e->wake_fd, &wakeups, sizeof wakeups);
        } else if (ready[i].data.ptr == &e->listener) {
            accept_all(e);
        } else if (l->made) { /* the connection has ended: other events are not watched here */
            (void)kv_unreachable(e->inbox, l->address);
            link_close(l);
        } else {
            read_link(e, l);
        }
    }
    return KV_OK;
}

static int64_t unix_next(void *self)
{
    const unix_end *e = self;
    uint64_t now = e->deaf_until_ns ? now_ns() : 0;

    if (!e->deaf_until_ns)
        return -1;
    return e->deaf_until_ns > now ? (int64_t)(e->deaf_until_ns - now) : 0;
}

/* The only function that other threads call, at any time. So it uses nothing but the eventfd. */
static void unix_wake(void *self)
{
    const unix_end *e = self;
    const uint64_t one = 1;

    (void)!write(e->wake_fd, &one, sizeof one);
}

/* Reads from the connection again. The next step finds the refused message first. */
static void unix_resume(void *self, const char *from)
{
    unix_end *e = self;

    for (struct link *l = e->links; l < e->links + LINKS_MAX; l++)
        if (l->used && l->held && strcmp(l->address, from) == 0)
            l->held = !watch(e, l->fd, EPOLLIN, l);
}

static int unix_pollfd(void *self)
{
    const unix_end *e = self;

    return e->all;
}

/* --- Start and stop --------------------------------------------------------------------------- */

/* Closes all connections. Nothing is delivered afterwards, because only step delivers. Closing
 * the listener frees the address. */
static void unix_stop(void *self)
{
    unix_end *e = self;

    for (struct link *l = e->links; l < e->links + LINKS_MAX; l++)
        if (l->used)
            link_close(l);
    release(e->all);
    release(e->wake_fd);
    release(e->listener);
    e->inbox = NULL;
}

static int bind_at(unix_end *e, const struct sockaddr_un *at, socklen_t size)
{
    if (bind(e->listener, (const struct sockaddr *)at, size) != 0)
        return errno == EADDRINUSE ? kv_fail(KV_EINUSE, "another socket has this address")
                                   : kv_fail(KV_EIO, "cannot bind a Unix socket");
    if (listen(e->listener, SOMAXCONN) != 0 || !watch(e, e->listener, EPOLLIN, &e->listener) ||
        !watch(e, e->wake_fd, EPOLLIN, &e->wake_fd))
        return kv_fail(KV_EIO, "cannot watch a socket or an eventfd");
    return KV_OK;
}

/* Errors set with kv_fail() are returned by kv_error_detail() after kv_open(). */
static int unix_start(void *self, kv_inbox *inbox, const kv_host *host, const char *listen_at)
{
    unix_end *e = self;
    struct sockaddr_un at;
    socklen_t size;
    int err;

    if (e->inbox)
        return kv_fail(KV_EINUSE, "this transport serves another store");
    if (!parse(listen_at, &at, &size))
        return kv_fail(KV_EINVAL, "an address must be \"@\" and 1 to 106 more bytes");
    e->host = host;
    e->deaf_until_ns = 0;
    memcpy(e->address, listen_at, strlen(listen_at) + 1);
    (void)snprintf(e->user, sizeof e->user, "user %lu", (unsigned long)geteuid());
    e->listener = claim(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    e->wake_fd = claim(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC));
    e->all = claim(epoll_create1(EPOLL_CLOEXEC));
    err = bind_at(e, &at, size);
    if (err)
        unix_stop(e);
    else
        e->inbox = inbox;
    return err;
}

/* --- Public functions ------------------------------------------------------------------------- */

unix_end *unix_end_new(void)
{
    return calloc(1, sizeof(unix_end));
}

void unix_end_free(unix_end *e)
{
    free(e);
}

void unix_end_transport(unix_end *e, kv_transport *out)
{
    out->max_message = MESSAGE_MAX;
    out->self = e;
    out->start = unix_start;
    out->send = unix_send;
    out->step = unix_step;
    out->next = unix_next;
    out->wake = unix_wake;
    out->resume = unix_resume;
    out->pollfd = unix_pollfd;
    out->stop = unix_stop;
}
