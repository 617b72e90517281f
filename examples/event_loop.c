/*
 * libkv in the event loop of a host application, without any thread of libkv's.
 *
 *     event_loop
 *
 * The program is a text server with the commands "SET key value" and "GET key". Its event loop uses
 * epoll and a timer. It stores the values in a cluster of three nodes over TCP, all in this one
 * program. On three machines each program would have one of them. Everything runs on one thread.
 * The loop calls
 *
 *     kv_step()            runs the work of a store, including the callbacks of requests
 *     kv_next_deadline()   returns how long the loop may sleep
 *     epoll_wait()         waits for kv_pollfd() and all other descriptors of the program
 *
 * in this order, because a step may bring a deadline forward. Nothing else blocks: requests are
 * submitted, and a client's socket is not read while a request of the client is in flight.
 *
 * For a test the program also runs its own clients (event_loop_test.c). It ends when they are done.
 *
 * Exit status: 0 all answers were correct, 1 an error occurred.
 */
#include "event_loop.h"

#include <dirent.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S  (1000 * NS_PER_MS)

#define EVENTS    32
#define STEP_NS   NS_PER_MS         /* time for a store before the rest of the program continues */
#define TICK_NS   (100 * NS_PER_MS) /* interval of the program's own timer */
#define TICKS_MAX 600               /* the test takes much less */
#define PORTS_MAX 10                /* attempts, because another process may take a port first */

/* --- The loop --------------------------------------------------------------------------------- */

void event_loop_fail(struct host *h, const char *what)
{
    if (!h->wrong)
        h->wrong = what;
}

void event_loop_watch(struct host *h, struct source *s, uint32_t events)
{
    struct epoll_event event = {.events = events, .data = {.ptr = s}};

    if (s->fd < 0 || epoll_ctl(h->all, EPOLL_CTL_ADD, s->fd, &event) != 0)
        event_loop_fail(h, "cannot watch a descriptor");
}

/* Returns the timeout of epoll_wait(). It is rounded up; otherwise the loop would spin during
 * the last millisecond. */
static int may_sleep_ms(struct host *h)
{
    int64_t soonest = 10 * NS_PER_S;

    for (int i = 0; i < NODES; i++) {
        int64_t due = kv_next_deadline(h->node[i]);

        if (due >= 0 && due < soonest)
            soonest = due;
    }
    return (int)((soonest + NS_PER_MS - 1) / NS_PER_MS);
}

static void turn(struct host *h)
{
    struct epoll_event ready[EVENTS];
    int count;

    for (int i = 0; i < NODES; i++)
        if (kv_step(h->node[i], STEP_NS) != KV_OK)
            event_loop_fail(h, "kv_step");
    count = epoll_wait(h->all, ready, EVENTS, may_sleep_ms(h));
    for (int i = 0; i < count; i++) {
        struct source *s = ready[i].data.ptr;

        if (s->ready)
            s->ready(h, s);
    }
}

/* Periodic work of the program. Here it only checks for a timeout of the test. */
static void tick(struct host *h, struct source *s)
{
    uint64_t periods;

    (void)!read(s->fd, &periods, sizeof periods);
    if (++h->ticks > TICKS_MAX)
        event_loop_fail(h, "the test takes too long");
}

/* --- The server ------------------------------------------------------------------------------- */

static void serve(struct client *c);

static void answer(struct client *c, const char *format, ...)
{
    va_list args;
    int len;

    va_start(args, format);
    len = vsnprintf(c->out, sizeof c->out, format, args);
    va_end(args);
    if (len < 0 || (size_t)len >= sizeof c->out)
        len = snprintf(c->out, sizeof c->out, "ERROR the answer is too long\n");
    c->out_len = (size_t)len;
    c->out_sent = 0;
}

/* Disconnects a client. If a request is in flight, its callback needs the client, which is
 * reused only afterwards. */
static void drop(struct client *c)
{
    (void)close(c->source.fd);
    c->gone = true;
    c->used = c->asking;
    if (c->asking)
        (void)kv_cancel(c->node, c->ticket);
}

/* The callback of a request. Runs inside kv_step() or kv_close(), on this thread. result is
 * valid until it returns. */
static void asked(void *user, uint64_t ticket, int err, const kv_result *result)
{
    struct client *c = user;

    (void)ticket;
    c->asking = false;
    c->used = !c->gone;
    if (c->gone)
        return;
    c->host->requests++;
    if (err == KV_OK && result->count == 0) /* the request was a put */
        answer(c, "OK\n");
    else if (err == KV_OK)
        answer(c, "VALUE %.*s\n", (int)result->values->len, (const char *)result->values->data);
    else if (err == KV_ESIBLINGS)
        answer(c, "SIBLINGS %u\n", (unsigned)result->count);
    else if (err == KV_ENOTFOUND)
        answer(c, "NONE\n");
    else
        answer(c, "ERROR %s: %s\n", kv_strerror(err), kv_error_detail());
    serve(c);
}

/* Submits the request in a line. kv_submit() copies all arguments. */
static void ask(struct client *c, char *line)
{
    kv_request request = KV_REQUEST_INIT;
    char *rest = NULL;
    const char *verb = strtok_r(line, " ", &rest), *key = strtok_r(NULL, " ", &rest);
    int err = KV_EINVAL;

    if (verb && key && strcmp(verb, "GET") == 0)
        request.call = KV_REQUEST_GET;
    else if (verb && key && strcmp(verb, "SET") == 0)
        request.call = KV_REQUEST_PUT;
    if (request.call) {
        request.key = (kv_slice){key, strlen(key)};
        if (request.call == KV_REQUEST_PUT)
            request.value = (kv_slice){rest, strlen(rest)};
        err = kv_submit(c->node, &request, asked, c, &c->ticket);
    }
    c->asking = err == KV_OK;
    if (err == KV_EBUSY) /* too many requests in flight: the client should try again */
        answer(c, "BUSY\n");
    else if (err)
        answer(c, "ERROR %s\n", request.call ? kv_error_detail() : "use GET key, or SET key value");
}

/* Processes the next complete line. Returns false if there is none. */
static bool next_line(struct client *c)
{
    char *end = memchr(c->in, '\n', c->in_len), line[LINE_BYTES];
    size_t len = end ? (size_t)(end - c->in) : 0;

    if (!end)
        return false;
    memcpy(line, c->in, len);
    line[len] = '\0';
    c->in_len -= len + 1;
    memmove(c->in, end + 1, c->in_len);
    ask(c, line);
    return true;
}

/* Does all the work for a client that is possible now, then sets the event to wait for: space in
 * the socket if an answer is not sent completely, none if a request is in flight, otherwise
 * input. */
static void serve(struct client *c)
{
    struct epoll_event event = {.data = {.ptr = c}};

    do {
        while (c->out_sent < c->out_len) {
            ssize_t n = send(c->source.fd, c->out + c->out_sent, c->out_len - c->out_sent,
                             MSG_NOSIGNAL | MSG_DONTWAIT);

            if (n < 0 && errno != EAGAIN) {
                drop(c);
                return;
            }
            if (n < 0)
                break;
            c->out_sent += (size_t)n;
        }
    } while (c->out_sent == c->out_len && !c->asking && next_line(c));
    if (c->out_sent < c->out_len)
        event.events = EPOLLOUT;
    else if (!c->asking)
        event.events = EPOLLIN;
    if (event.events != c->events &&
        epoll_ctl(c->host->all, EPOLL_CTL_MOD, c->source.fd, &event) != 0)
        event_loop_fail(c->host, "cannot watch a client");
    c->events = event.events;
}

/* If a request is in flight, epoll reports only the end of the connection. */
static void client_ready(struct host *h, struct source *s)
{
    struct client *c = (struct client *)s;
    ssize_t n = 0;

    (void)h;
    /* Reads 0 bytes if the line is too long, which also disconnects the client. */
    if (c->events & EPOLLIN)
        n = recv(s->fd, c->in + c->in_len, sizeof c->in - c->in_len, MSG_DONTWAIT);
    if (n > 0)
        c->in_len += (size_t)n;
    if (n > 0 || (c->events & EPOLLOUT))
        serve(c);
    else if (n == 0 || errno != EAGAIN)
        drop(c);
}

static void accept_client(struct host *h, struct source *s)
{
    int fd = accept4(s->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    struct client *c = h->client;

    while (c < h->client + CLIENTS_MAX && c->used)
        c++;
    if (fd < 0)
        return;
    if (c == h->client + CLIENTS_MAX) {
        (void)close(fd);
        return;
    }
    *c = (struct client){.source = {fd, client_ready}, .host = h, .used = true, .events = EPOLLIN};
    c->node = h->node[h->accepted++ % NODES];
    event_loop_watch(h, &c->source, EPOLLIN);
}

/* --- Startup and shutdown --------------------------------------------------------------------- */

/* Opens a socket on the loopback interface, at a port chosen by the kernel. */
static int open_socket(uint16_t *port)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof at;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (fd < 0 || bind(fd, (struct sockaddr *)&at, size) != 0 ||
        getsockname(fd, (struct sockaddr *)&at, &size) != 0) {
        (void)close(fd);
        return -1;
    }
    *port = ntohs(at.sin_port);
    return fd;
}

/* Opens a node without threads, over libkv's own TCP. The nodes authenticate each other with a
 * key. Three separate programs would read it from a protected file. */
static int open_node(struct host *h, int i, kv_slice key, const char *seed, char address[32])
{
    kv_options o = KV_OPTIONS_INIT;
    int err = KV_EINUSE;

    o.mode = KV_STEPPED;
    o.memory = (size_t)8 << 20;
    o.listen = address;
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = &seed;
    o.seed_count = i == 0 ? 0 : 1;
    o.cluster_key = key;
    for (int tries = 0; err == KV_EINUSE && tries < PORTS_MAX; tries++) {
        uint16_t port = 0;

        /* Another process may take the port before the node does. */
        (void)close(open_socket(&port));
        (void)snprintf(address, 32, "127.0.0.1:%u", (unsigned)port);
        err = kv_open(NULL, &o, &h->node[i]);
    }
    if (err)
        return err;
    h->node_source[i].fd = kv_pollfd(h->node[i]);
    event_loop_watch(h, &h->node_source[i], EPOLLIN);
    return KV_OK;
}

static int open_nodes(struct host *h)
{
    char address[NODES][32], secret[32];
    int err = getrandom(secret, sizeof secret, 0) == (ssize_t)sizeof secret ? KV_OK : KV_EIO;

    for (int i = 0; i < NODES && !err; i++)
        err = open_node(h, i, (kv_slice){secret, sizeof secret}, address[0], address[i]);
    if (err)
        fprintf(stderr, "event_loop: %s: %s\n", kv_strerror(err), kv_error_detail());
    return err;
}

static void open_server(struct host *h, uint16_t *port)
{
    const struct itimerspec each = {{0, TICK_NS}, {0, TICK_NS}};

    h->timer = (struct source){timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC), tick};
    if (timerfd_settime(h->timer.fd, 0, &each, NULL) != 0)
        event_loop_fail(h, "cannot start a timer");
    event_loop_watch(h, &h->timer, EPOLLIN);
    h->listener = (struct source){open_socket(port), accept_client};
    if (h->listener.fd < 0 || listen(h->listener.fd, CLIENTS_MAX) != 0)
        event_loop_fail(h, "cannot open a port for the server");
    event_loop_watch(h, &h->listener, EPOLLIN);
}

/* Some versions of libuv use an io_uring, whose kernel threads are listed with the process. */
static bool is_kernel_thread(const char *task)
{
    char path[300], name[32];
    bool found;
    FILE *f;

    (void)snprintf(path, sizeof path, "/proc/self/task/%s/comm", task);
    f = fopen(path, "re");
    found = f && fgets(name, sizeof name, f) && strncmp(name, "iou-", 4) == 0;
    if (f)
        (void)fclose(f);
    return found;
}

static int count_threads(void)
{
    DIR *tasks = opendir("/proc/self/task");
    int count = 0;

    for (struct dirent *e; tasks && (e = readdir(tasks)) != NULL;)
        count += e->d_name[0] != '.' && !is_kernel_thread(e->d_name);
    if (tasks)
        (void)closedir(tasks);
    return count;
}

/* Closes the nodes first. That ends the requests in flight, whose callbacks need the clients. */
static void close_all(struct host *h)
{
    for (int i = 0; i < NODES; i++)
        if (kv_close(h->node[i]) != KV_OK)
            event_loop_fail(h, "kv_close");
    for (int i = 0; i < CLIENTS_MAX; i++)
        if (h->client[i].used)
            drop(&h->client[i]);
    (void)close(h->listener.fd);
    (void)close(h->timer.fd);
    (void)close(h->all);
}

int main(void)
{
    static struct host h = {.listener = {.fd = -1}, .timer = {.fd = -1}};
    uint16_t port = 0;
    int threads;

    h.all = epoll_create1(EPOLL_CLOEXEC);
    if (open_nodes(&h))
        event_loop_fail(&h, "cannot open the cluster");
    if (!h.wrong)
        open_server(&h, &port);
    if (!h.wrong)
        event_loop_begin_test(&h, port);
    while (!h.wrong && !event_loop_test_ended(&h))
        turn(&h);
    threads = count_threads();
    if (!h.wrong && threads > 1)
        event_loop_fail(&h, "libkv has started a thread");
    event_loop_end_test(&h);
    close_all(&h);
    printf("%u requests of %u clients to %d nodes, on %d thread%s, %u timer ticks: %s\n",
           h.requests, h.accepted, NODES, threads, threads == 1 ? "" : "s", h.ticks,
           h.wrong ? h.wrong : "all correct");
    return h.wrong != NULL;
}
