/*
 * See proxy.h.
 */
#include "integration/processes/proxy.h"

#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#define PIPES_MAX   128u
#define BUFFER_SIZE 65536u
#define HELLO_HEAD  6u /* magic (4 bytes), version (1), length of the sender's address (1) */
#define NOBODY      PROCS_NODES_MAX

enum link { LINK_WELL, LINK_STALLED, LINK_CUT };

/** One direction of a connection. */
typedef struct way {
    size_t at, len; /* the bytes that wait to be written */
    size_t ripe;    /* the end of the bytes whose delay is over */
    size_t next;    /* the end of the bytes whose delay is over at due_ms */
    uint64_t due_ms;
    bool ended;    /* the sender has closed its side */
    bool notified; /* the receiver has been told */
    uint8_t bytes[BUFFER_SIZE];
} way;

/** A connection from a node, and the one that the proxy has made to the other node for it. */
typedef struct duct {
    int in, out; /* out -1: the sender is not known yet */
    unsigned from, to;
    way there, back;
    struct duct *next;
} duct;

struct procs_proxy {
    unsigned nodes;
    unsigned ports[PROCS_NODES_MAX];
    int listening[PROCS_NODES_MAX];
    char addresses[PROCS_NODES_MAX][PROCS_ADDRESS_MAX];
    enum link links[PROCS_NODES_MAX][PROCS_NODES_MAX];
    unsigned delays_ms[PROCS_NODES_MAX][PROCS_NODES_MAX];
    duct *ducts;
    unsigned count;
};

static struct sockaddr_in loopback(unsigned port)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};

    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    return a;
}

/* --- connections ------------------------------------------------------------------------------ */

/** Closes with a reset, which drops the bytes in flight. */
static void fd_reset(int fd)
{
    struct linger hard = {1, 0};

    if (fd < 0)
        return;
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &hard, sizeof hard);
    (void)close(fd);
}

/** Closes the chosen connections. */
static void drop(procs_proxy *p, bool (*picked)(const duct *d, unsigned from, unsigned to),
                 unsigned from, unsigned to)
{
    duct **at = &p->ducts;

    while (*at) {
        duct *d = *at;

        if (!picked(d, from, to)) {
            at = &d->next;
            continue;
        }
        *at = d->next;
        fd_reset(d->in);
        fd_reset(d->out);
        free(d);
        p->count--;
    }
}

static bool is_between(const duct *d, unsigned from, unsigned to)
{
    return d->from == from && d->to == to;
}

static bool is_over(const duct *d, unsigned from, unsigned to)
{
    (void)from;
    (void)to;
    return d->in < 0 || (d->there.notified && d->back.notified);
}

static bool is_any(const duct *d, unsigned from, unsigned to)
{
    (void)d;
    (void)from;
    (void)to;
    return true;
}

static void take_in(procs_proxy *p, unsigned to)
{
    int fd = accept4(p->listening[to], NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    duct *d;

    if (fd < 0)
        return;
    d = p->count < PIPES_MAX ? calloc(1, sizeof *d) : NULL;
    if (!d) {
        fd_reset(fd);
        return;
    }
    d->in = fd;
    d->out = -1;
    d->from = NOBODY;
    d->to = to;
    d->next = p->ducts;
    p->ducts = d;
    p->count++;
}

/** Reads the sender from the hello, if all of it has arrived. Returns false if it is not a valid
 *  hello. */
static bool identify(const procs_proxy *p, duct *d)
{
    const uint8_t *b = d->there.bytes;

    if (d->there.len < HELLO_HEAD || d->there.len < HELLO_HEAD + (size_t)b[5])
        return !d->there.ended;
    for (unsigned i = 0; i < p->nodes; i++)
        if (strlen(p->addresses[i]) == b[5] && memcmp(p->addresses[i], b + HELLO_HEAD, b[5]) == 0)
            d->from = i;
    return d->from != NOBODY;
}

static bool reach(const procs_proxy *p, duct *d)
{
    struct sockaddr_in a = loopback(p->ports[d->to]);

    d->out = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    return d->out >= 0 &&
           (connect(d->out, (struct sockaddr *)&a, sizeof a) == 0 || errno == EINPROGRESS);
}

/** Reads as much as fits. Returns false if the connection was reset. */
static bool fill(way *w, int fd)
{
    ssize_t n;

    if (w->ended || fd < 0)
        return true;
    if (w->len == BUFFER_SIZE)
        return true;
    n = recv(fd, w->bytes + w->len, BUFFER_SIZE - w->len, MSG_DONTWAIT);
    if (n < 0)
        return errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR;
    w->ended = n == 0;
    w->len += (size_t)n;
    return true;
}

/** Releases the bytes whose delay is over, and begins the delay of the later ones. */
static void ripen(way *w, unsigned delay_ms)
{
    uint64_t now_ms = procs_now_ms();

    if (now_ms >= w->due_ms)
        w->ripe = w->next;
    if (w->ripe == w->next && w->next < w->len) {
        w->next = w->len;
        w->due_ms = now_ms + delay_ms;
    }
    if (delay_ms == 0)
        w->ripe = w->next;
}

static bool pour(way *w, int fd)
{
    ssize_t n;

    if (fd < 0)
        return true;
    if (w->at < w->ripe) {
        n = send(fd, w->bytes + w->at, w->ripe - w->at, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (n < 0)
            return errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR;
        w->at += (size_t)n;
    }
    if (w->at == w->ripe && w->at > 0) {
        memmove(w->bytes, w->bytes + w->at, w->len - w->at);
        w->len -= w->at;
        w->next -= w->at;
        w->at = w->ripe = 0;
    }
    if (w->ended && !w->notified && w->at == w->len) {
        (void)shutdown(fd, SHUT_WR);
        w->notified = true;
    }
    return true;
}

static enum link link_of(const procs_proxy *p, const duct *d)
{
    return d->from == NOBODY ? LINK_WELL : p->links[d->from][d->to];
}

/** Forwards bytes in both directions. Returns false if the connection has ended. */
static bool carry(procs_proxy *p, duct *d)
{
    if (!fill(&d->there, d->in))
        return false;
    if (d->from == NOBODY && !identify(p, d))
        return false;
    if (d->from == NOBODY)
        return true;
    if (link_of(p, d) == LINK_CUT)
        return false;
    if (link_of(p, d) == LINK_STALLED)
        return true;
    if (d->out < 0 && !reach(p, d))
        return false;
    if (!fill(&d->back, d->out))
        return false;
    ripen(&d->there, p->delays_ms[d->from][d->to]);
    ripen(&d->back, p->delays_ms[d->to][d->from]);
    return pour(&d->there, d->out) && pour(&d->back, d->in);
}

/* --- forwarding ------------------------------------------------------------------------------- */

static short wanted(const way *in, const way *out)
{
    return (short)((!in->ended && in->len < BUFFER_SIZE ? POLLIN : 0) |
                   (out->at < out->ripe ? POLLOUT : 0));
}

unsigned proxy_wants(procs_proxy *p, struct pollfd fds[PROXY_FDS_MAX])
{
    unsigned n = 0;

    for (unsigned i = 0; i < p->nodes; i++)
        fds[n++] = (struct pollfd){p->listening[i], POLLIN, 0};
    for (const duct *d = p->ducts; d && n + 2 <= PROXY_FDS_MAX; d = d->next) {
        bool stalled = link_of(p, d) == LINK_STALLED;
        short in = wanted(&d->there, &d->back), out = wanted(&d->back, &d->there);

        if (stalled) /* do not poll a stalled connection */
            in = out = 0;
        if (in)
            fds[n++] = (struct pollfd){d->in, in, 0};
        if (out && d->out >= 0)
            fds[n++] = (struct pollfd){d->out, out, 0};
    }
    return n;
}

unsigned proxy_wait_ms(const procs_proxy *p, unsigned wait_ms)
{
    for (const duct *d = p->ducts; d && wait_ms > 1; d = d->next)
        if (link_of(p, d) == LINK_WELL &&
            (d->there.ripe < d->there.next || d->back.ripe < d->back.next))
            wait_ms = 1;
    return wait_ms;
}

void proxy_turn(procs_proxy *p, const struct pollfd *fds, unsigned count)
{
    for (unsigned i = 0; i < p->nodes && i < count; i++)
        if (fds[i].revents & POLLIN)
            take_in(p, i);
    for (duct *d = p->ducts; d; d = d->next)
        if (!carry(p, d)) {
            fd_reset(d->in);
            fd_reset(d->out);
            d->in = d->out = -1;
        }
    drop(p, is_over, 0, 0);
}

/* --- links ------------------------------------------------------------------------------------ */

void proxy_stall(procs_proxy *p, unsigned from, unsigned to)
{
    p->links[from][to] = LINK_STALLED;
}

void proxy_reset(procs_proxy *p, unsigned from, unsigned to)
{
    drop(p, is_between, from, to);
}

void proxy_cut(procs_proxy *p, unsigned from, unsigned to)
{
    p->links[from][to] = LINK_CUT;
    proxy_reset(p, from, to);
}

void proxy_heal(procs_proxy *p, unsigned from, unsigned to)
{
    p->links[from][to] = LINK_WELL;
}

void proxy_heal_all(procs_proxy *p)
{
    for (unsigned i = 0; i < p->nodes; i++)
        for (unsigned k = 0; k < p->nodes; k++)
            proxy_heal(p, i, k);
}

void proxy_delay(procs_proxy *p, unsigned from, unsigned to, unsigned ms)
{
    p->delays_ms[from][to] = ms;
}

/* --- starting and stopping -------------------------------------------------------------------- */

procs_proxy *proxy_new(unsigned nodes, const unsigned *ports, char (*addresses)[PROCS_ADDRESS_MAX])
{
    procs_proxy *p = calloc(1, sizeof *p);

    cr_assert(p && nodes <= PROCS_NODES_MAX);
    p->nodes = nodes;
    for (unsigned i = 0; i < nodes; i++) {
        unsigned port = procs_port(&p->listening[i]);

        cr_assert(listen(p->listening[i], 64) == 0);
        p->ports[i] = ports[i];
        (void)snprintf(p->addresses[i], PROCS_ADDRESS_MAX, "127.0.0.1:%u", port);
        memcpy(addresses[i], p->addresses[i], PROCS_ADDRESS_MAX);
    }
    return p;
}

void proxy_free(procs_proxy *p)
{
    if (!p)
        return;
    drop(p, is_any, 0, 0);
    for (unsigned i = 0; i < p->nodes; i++)
        (void)close(p->listening[i]);
    free(p);
}
