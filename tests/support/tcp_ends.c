/*
 * See tcp_ends.h.
 */
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define HOUR_MS 3600000 /* longer than any test */

static struct kvt_end *ends[KVT_ENDS_MAX];

static int take(struct kv_inbox *inbox, const kv_peer *from, const void *message, size_t len)
{
    struct kvt_end *e = (struct kvt_end *)inbox;
    const uint8_t *bytes = message;

    if (e->refuse && strcmp(e->refuse, from->address) == 0) {
        e->refused++;
        return KV_EBUSY;
    }
    if (e->taken < sizeof e->log - 1)
        e->log[e->taken] = (char)bytes[0];
    e->taken++;
    e->len = len;
    memcpy(e->last, bytes, len < sizeof e->last ? len : sizeof e->last);
    for (size_t i = 0; i < len; i++)
        e->sum += bytes[i];
    (void)snprintf(e->from, sizeof e->from, "%s", from->address);
    (void)snprintf(e->identity, sizeof e->identity, "%.*s", (int)from->identity.len,
                   from->identity.len ? (const char *)from->identity.data : "");
    return KV_OK;
}

static void note_unreachable(struct kv_inbox *inbox, const char *address)
{
    struct kvt_end *e = (struct kvt_end *)inbox;

    e->unreachable++;
    (void)snprintf(e->who, sizeof e->who, "%s", address);
}

static void note_line(void *user, int level, const char *line)
{
    struct kvt_end *e = user;
    size_t used = strlen(e->lines);

    (void)snprintf(e->lines + used, sizeof e->lines - used, "%d %s\n", level, line);
}

struct kvt_end *kvt_end_new(const kv_tcp_options *options)
{
    struct kvt_end *e = calloc(1, sizeof *e);
    struct kvi_tcp_limits *limits;
    unsigned i = 0;

    while (i < KVT_ENDS_MAX && ends[i])
        i++;
    cr_assert_lt(i, KVT_ENDS_MAX);
    ends[i] = e;
    e->inbox.deliver = take;
    e->inbox.note_unreachable = note_unreachable;
    e->t = (kv_transport)KV_TRANSPORT_INIT;
    cr_assert_eq(kv_tcp_new(options, &e->tcp), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(kv_tcp_transport(e->tcp, &e->t), KV_OK);
    limits = &e->tcp->limits;
    limits->connect_ms = limits->handshake_ms = limits->frame_ms = HOUR_MS;
    limits->slow_ms = limits->idle_ms = HOUR_MS;
    return e;
}

int kvt_end_start(struct kvt_end *e, const char *address)
{
    kv_host host = {.size = sizeof host, .log = note_line, .log_user = e, .memory = e->memory};

    if (address != e->address)
        (void)snprintf(e->address, sizeof e->address, "%s", address ? address : "");
    return e->t.start(e->t.self, &e->inbox, &host, address);
}

struct kvt_end *kvt_end_open(const kv_tcp_options *options)
{
    struct kvt_end *e = kvt_end_new(options);
    char address[64];
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    cr_assert_eq(kvt_end_start(e, address), KV_OK, "%s", kv_error_detail());
    return e;
}

void kvt_end_stop(struct kvt_end *e)
{
    e->t.stop(e->t.self);
}

void kvt_ends_close(void)
{
    for (unsigned i = 0; i < KVT_ENDS_MAX; i++) {
        if (!ends[i])
            continue;
        kv_tcp_free(ends[i]->tcp); /* stops it too */
        free(ends[i]);
        ends[i] = NULL;
    }
}

int kvt_post(struct kvt_end *e, const char *to, const char *text)
{
    kv_slice part = {text, strlen(text)};
    int err = e->t.send(e->t.self, to, &part, 1, KV_SEND_NORMAL);

    e->t.flush(e->t.self);
    return err;
}

kv_tcp_statistics kvt_stats_of(const struct kvt_end *e)
{
    kv_tcp_statistics stats = KV_TCP_STATISTICS_INIT;

    cr_assert_eq(kv_tcp_stats(e->tcp, &stats), KV_OK);
    return stats;
}

void kvt_hold_pauses(struct kvt_end *e)
{
    struct kvi_tcp_limits *limits = &e->tcp->limits;

    limits->steady_ms = limits->backoff_min_ms = limits->backoff_max_ms = HOUR_MS;
}

/* --- steps -------------------------------------------------------------------------------- */

void kvt_turn(void)
{
    bool waited = false;

    for (unsigned i = KVT_ENDS_MAX; i-- > 0;) {
        struct kvt_end *e = ends[i];

        if (!e || !e->tcp->started)
            continue;
        cr_assert_eq(e->t.step(e->t.self, waited ? 0 : 500000), KV_OK);
        waited = true;
    }
}

static uint64_t now_ms(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / KVI_MS_NS;
}

bool kvt_until(bool (*holds)(void *), void *user)
{
    uint64_t end = now_ms() + KVT_PATIENCE_MS;

    while (!holds(user)) {
        if (now_ms() > end)
            return false;
        kvt_turn();
    }
    return true;
}

struct want {
    struct kvt_end *end;
    enum kvi_tcp_counter what;
    uint64_t count;
};

static bool has_taken(void *user)
{
    struct want *w = user;

    return w->end->taken >= w->count;
}

static bool has_counted(void *user)
{
    struct want *w = user;

    return atomic_load(&w->end->tcp->count[w->what]) >= w->count;
}

static bool was_unreachable(void *user)
{
    struct want *w = user;

    return w->end->unreachable >= w->count;
}

bool kvt_until_taken(struct kvt_end *e, unsigned count)
{
    struct want w = {.end = e, .count = count};

    return kvt_until(has_taken, &w);
}

bool kvt_until_counted(struct kvt_end *e, enum kvi_tcp_counter what, uint64_t count)
{
    struct want w = {e, what, count};

    return kvt_until(has_counted, &w);
}

bool kvt_until_unreachable(struct kvt_end *e, unsigned count)
{
    struct want w = {.end = e, .count = count};

    return kvt_until(was_unreachable, &w);
}

/* --- sockets ------------------------------------------------------------------------------ */

static bool is_unconnected(void *end)
{
    return kvt_stats_of(end).connections == 0;
}

void kvt_check_idle_close(struct kvt_end *from, struct kvt_end *to)
{
    from->tcp->limits.idle_ms = 20;
    for (unsigned i = 1; i <= 2; i++) {
        cr_assert_eq(kvt_post(from, to->address, "x"), KV_OK);
        cr_assert_leq(from->tcp->due, from->tcp->now + KVI_TCP_MS(from->tcp->limits.idle_ms),
                      "no deadline closes the idle connection");
        cr_assert(kvt_until_taken(to, i));
        cr_assert(kvt_until(is_unconnected, to), "the idle connection stays open");
        cr_assert_eq(kvt_stats_of(from).connected, i);
        cr_assert_eq(from->tcp->peer_count, 0);
    }
    cr_assert_eq(from->t.step(from->t.self, 0), KV_OK);
    cr_assert_eq(from->tcp->due, KVI_TCP_NEVER);
    cr_assert_eq(from->unreachable + to->unreachable, 0);
    cr_assert_eq(kvt_stats_of(from).failed_reset + kvt_stats_of(to).failed_reset, 0, "%s",
                 to->lines);
}

int kvt_connect(const struct kvt_end *e)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in to;

    memset(&to, 0, sizeof to);
    to.sin_family = AF_INET;
    to.sin_port = htons((uint16_t)atoi(strrchr(e->address, ':') + 1));
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    cr_assert_eq(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
    cr_assert_eq(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    return fd;
}

int kvt_listen(char *out)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), little = 4096;
    struct sockaddr_in at;
    uint16_t port;

    kvt_free_ports(&port, 1);
    memset(&at, 0, sizeof at);
    at.sin_family = AF_INET;
    at.sin_port = htons(port);
    at.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &little, sizeof little);
    cr_assert_eq(bind(fd, (struct sockaddr *)&at, sizeof at), 0);
    cr_assert_eq(listen(fd, 8), 0);
    (void)snprintf(out, 64, "127.0.0.1:%u", (unsigned)port);
    return fd;
}

bool kvt_write(int fd, const void *bytes, size_t len)
{
    const char *at = bytes;
    uint64_t end = now_ms() + KVT_PATIENCE_MS;

    while (len > 0) {
        ssize_t n = send(fd, at, len, MSG_NOSIGNAL | MSG_DONTWAIT);

        if (n < 0 && errno != EAGAIN)
            return false;
        cr_assert_lt(now_ms(), end, "nobody reads");
        if (n < 0) {
            kvt_turn();
            continue;
        }
        at += n;
        len -= (size_t)n;
    }
    return true;
}

static bool is_closed(void *user)
{
    char bytes[4096];
    ssize_t n = recv(*(int *)user, bytes, sizeof bytes, MSG_DONTWAIT);

    return n == 0 || (n < 0 && errno != EAGAIN);
}

bool kvt_until_closed(int fd)
{
    return kvt_until(is_closed, &fd);
}

bool kvt_greet(int fd, const char *address)
{
    uint8_t hello[KVI_TCP_HELLO_MAX];

    return kvt_write(fd, hello, kvi_tcp_hello_write(hello, address));
}

bool kvt_frame(int fd, const char *text)
{
    uint8_t head[KVI_TCP_FRAME_HEAD];

    kvi_tcp_frame_head(head, strlen(text));
    return kvt_write(fd, head, sizeof head) && kvt_write(fd, text, strlen(text));
}

#endif
