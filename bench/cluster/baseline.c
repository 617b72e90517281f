/*
 * The bare quorum exchange, which shows what this machine can achieve at best. A process sends each
 * request to two others. The request is complete when the first of them has answered. No key is
 * looked up and nothing is stored. If writes must be durable, each of the three processes writes
 * all requests of one iteration to a preallocated file in place, and syncs it once, which is the
 * cheapest way.
 *
 * 1. A message consists of a header and a body of the given length. The value is in the request of
 *    a put, and in the answer to a get.
 * 2. In each iteration a process first reads everything that is available, then handles it, then
 *    answers with one write to each peer.
 * 3. The id of a request combines its slot with a counter. The second answer to a request finds
 *    another counter in the slot and is ignored.
 */
#include "cluster/system.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cluster/client.h"
#include "cluster/process.h"
#include "common/socket_io.h"

#define ECHOES       2
#define BUFFER_BYTES ((size_t)1 << 20) /* more than all requests in flight need */
#define FILE_BYTES   ((size_t)4 << 20)
#define PATH_SPACE   4200

typedef struct head {
    uint32_t bytes;  /* length of the body */
    uint32_t answer; /* requested length of the answer's body */
    uint64_t mark;
} head;

typedef struct stream {
    int fd;
    size_t len; /* bytes in the buffer */
    unsigned char *buffer;
} stream;

typedef struct record_file {
    int fd; /* -1: nothing is stored */
    size_t at;
} record_file;

typedef struct bare {
    unsigned ports[ECHOES];
    const char *dir;
    bool disk;
    client_run run;
} bare;

/* ---- messages --------------------------------------------------------------------------- */

static bool receive(stream *s, int flags)
{
    ssize_t n = recv(s->fd, s->buffer + s->len, BUFFER_BYTES - s->len, flags);
    if (n < 0)
        return errno == EAGAIN || errno == EINTR;
    s->len += (size_t)n;
    return n > 0;
}

static void add_message(unsigned char *out, size_t *len, const head *h)
{
    memcpy(out + *len, h, sizeof *h);
    memset(out + *len + sizeof *h, 0x5a, h->bytes);
    *len += sizeof *h + h->bytes;
}

/** Reads the header of the message at `at`. Returns false if the message is incomplete. */
static bool message_at(const stream *s, size_t at, head *h)
{
    if (s->len - at < sizeof *h)
        return false;
    memcpy(h, s->buffer + at, sizeof *h);
    return s->len - at >= sizeof *h + h->bytes;
}

static void drop_front(stream *s, size_t len)
{
    memmove(s->buffer, s->buffer + len, s->len - len);
    s->len -= len;
}

/* ---- the file --------------------------------------------------------------------------- */

static bool file_make(record_file *f, const bare *b, unsigned number)
{
    char path[PATH_SPACE];
    static const unsigned char page[4096];
    *f = (record_file){.fd = -1};
    if (!b->disk)
        return true;
    snprintf(path, sizeof path, "%s/bare-%u", b->dir, number);
    f->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    for (size_t at = 0; f->fd >= 0 && at < FILE_BYTES; at += sizeof page)
        if (pwrite(f->fd, page, sizeof page, (off_t)at) != (ssize_t)sizeof page)
            return false;
    return f->fd >= 0 && fsync(f->fd) == 0;
}

static bool file_keep(record_file *f, const unsigned char *bytes, size_t len)
{
    if (f->fd < 0 || len == 0)
        return true;
    if (f->at + len > FILE_BYTES)
        f->at = 0;
    if (pwrite(f->fd, bytes, len, (off_t)f->at) != (ssize_t)len)
        return false;
    f->at += len;
    return fdatasync(f->fd) == 0;
}

/* ---- the process that answers ----------------------------------------------------------- */

/** Answers as many requests as fit into the output buffer. */
static bool answer_some(stream *s, record_file *f, unsigned char *out)
{
    head h;
    size_t at = 0;
    size_t len = 0;
    bool keep = false;
    while (message_at(s, at, &h) && len + sizeof h + h.answer <= BUFFER_BYTES) {
        const head answer = {.bytes = h.answer, .mark = h.mark};
        at += sizeof h + h.bytes;
        add_message(out, &len, &answer);
        keep = keep || h.answer == 0;
    }
    if (keep && !file_keep(f, s->buffer, at))
        return false;
    drop_front(s, at);
    return transfer_send(s->fd, out, len);
}

static bool answer_all(stream *s, record_file *f, unsigned char *out)
{
    head h;
    while (message_at(s, 0, &h))
        if (!answer_some(s, f, out))
            return false;
    return true;
}

static void answer_connections(const bare *b, unsigned number, int listener)
{
    record_file f;
    stream s = {.fd = -1, .buffer = malloc(BUFFER_BYTES)};
    unsigned char *out = malloc(BUFFER_BYTES);
    const int on = 1;
    if (s.buffer == NULL || out == NULL || !file_make(&f, b, number))
        _exit(1);
    while ((s.fd = accept(listener, NULL, NULL)) >= 0) {
        setsockopt(s.fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        s.len = 0;
        while (receive(&s, 0) && answer_all(&s, &f, out))
            continue;
        close(s.fd);
    }
    _exit(1);
}

static bool start_echo(cluster_system *s, unsigned i)
{
    bare *b = s->state;
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof a;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool ok = fd >= 0 && bind(fd, (struct sockaddr *)&a, sizeof a) == 0 && listen(fd, 4) == 0 &&
              getsockname(fd, (struct sockaddr *)&a, &len) == 0;
    if (ok) {
        b->ports[i] = ntohs(a.sin_port);
        s->pids[i] = process_fork();
        if (s->pids[i] == 0)
            answer_connections(b, i, fd);
        ok = s->pids[i] > 0;
    } else {
        fprintf(stderr, "kv_bench: cannot listen: %s\n", strerror(errno));
    }
    if (fd >= 0)
        close(fd);
    return ok;
}

/* ---- the process that asks -------------------------------------------------------------- */

typedef struct asker {
    const load *load;
    meter meter;
    record_file file;
    stream peers[ECHOES];
    unsigned char *out;
    size_t len; /* bytes of out that this iteration sends to each peer */
    uint64_t counts[LOAD_IN_FLIGHT_MAX];
    uint64_t begun_ns[LOAD_IN_FLIGHT_MAX];
    unsigned in_flight;
} asker;

static void begin_one(asker *a, unsigned slot, uint64_t now)
{
    uint64_t number;
    if (!meter_next(&a->meter, &number))
        return;
    size_t body = RECORD_KEY_LEN + (a->load->put ? a->load->value_size : 0);
    const head h = {.bytes = (uint32_t)body,
                    .answer = a->load->put ? 0 : (uint32_t)a->load->value_size,
                    .mark = ++a->counts[slot] << 8 | slot};
    add_message(a->out, &a->len, &h);
    a->begun_ns[slot] = now;
    a->in_flight++;
}

static void take_answers(asker *a, stream *s)
{
    head h;
    size_t at = 0;
    for (; message_at(s, at, &h); at += sizeof h + h.bytes) {
        unsigned slot = h.mark & 255;
        if (a->counts[slot] != h.mark >> 8)
            continue; /* the other peer has answered first */
        a->counts[slot]++;
        a->in_flight--;
        uint64_t now = clock_ns();
        meter_done(&a->meter, a->begun_ns[slot], now, NULL);
        begin_one(a, slot, now);
    }
    drop_front(s, at);
}

/** Syncs its own copy while the peers sync theirs. */
static bool send_turn(asker *a)
{
    bool ok = true;
    for (unsigned i = 0; ok && i < ECHOES; i++)
        ok = transfer_send(a->peers[i].fd, a->out, a->len);
    ok = ok && (!a->load->put || file_keep(&a->file, a->out, a->len));
    a->len = 0;
    return ok;
}

static bool ask_all(asker *a)
{
    struct pollfd p[ECHOES];
    for (unsigned i = 0; i < ECHOES; i++)
        p[i] = (struct pollfd){.fd = a->peers[i].fd, .events = POLLIN};
    for (unsigned i = 0; i < a->load->in_flight; i++)
        begin_one(a, i, clock_ns());
    bool ok = send_turn(a);
    while (ok && a->in_flight > 0) {
        ok = poll(p, ECHOES, -1) > 0;
        for (unsigned i = 0; ok && i < ECHOES; i++)
            if (p[i].revents != 0) {
                ok = receive(&a->peers[i], MSG_DONTWAIT);
                take_answers(a, &a->peers[i]);
            }
        ok = ok && send_turn(a);
    }
    return ok;
}

static bool asker_init(asker *a, const bare *b)
{
    bool ok = file_make(&a->file, b, ECHOES) && (a->out = malloc(BUFFER_BYTES)) != NULL;
    for (unsigned i = 0; ok && i < ECHOES; i++) {
        a->peers[i].buffer = malloc(BUFFER_BYTES);
        a->peers[i].fd = process_connect(b->ports[i]);
        ok = a->peers[i].buffer != NULL && a->peers[i].fd >= 0;
    }
    return ok;
}

static void bare_client(void *user, const load *l, load_outcome *out)
{
    asker *a = calloc(1, sizeof *a);
    bool ok = a != NULL && asker_init(a, user);
    memset(out, 0, sizeof *out);
    if (ok) {
        a->load = l;
        meter_start(&a->meter, l, out);
        ok = ask_all(a);
        meter_stop(&a->meter);
    }
    if (!ok) {
        out->failed++;
        snprintf(out->error, sizeof out->error, "the exchange failed: %s", strerror(errno));
    }
}

/* ---- the system ------------------------------------------------------------------------- */

static bool bare_start(cluster_system *s, const char *dir, bool disk)
{
    bare *b = s->state;
    b->dir = dir;
    b->disk = disk;
    for (unsigned i = 0; i < ECHOES; i++)
        if (!start_echo(s, i))
            return false;
    return true;
}

static bool bare_begin(cluster_system *s, enum cluster_load_mode way, const load *l)
{
    bare *b = s->state;
    (void)way;
    return client_begin(&b->run, bare_client, b, l);
}

static bool bare_end(cluster_system *s, load_outcome *out)
{
    bare *b = s->state;
    return client_end(&b->run, out);
}

static void bare_stop(cluster_system *s)
{
    const bare *b = s->state;
    for (unsigned i = 0; i < ECHOES; i++)
        process_kill(&s->pids[i]);
    for (unsigned i = 0; b->dir != NULL && b->disk && i <= ECHOES; i++) {
        char path[PATH_SPACE];
        snprintf(path, sizeof path, "%s/bare-%u", b->dir, i);
        unlink(path);
    }
}

cluster_system *cluster_baseline_new(void)
{
    static const cluster_system model = {
        .name = "bare exchange",
        .note = "sends to two nodes and waits for one answer; stores nothing",
        .start = bare_start,
        .begin = bare_begin,
        .end = bare_end,
        .stop = bare_stop,
    };
    return cluster_system_make(&model, sizeof(bare));
}
