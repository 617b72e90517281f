/*
 * Connections and their requests; see the header for the contract.
 */
#include "cluster/client.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "cluster/process.h"
#include "common/socket_io.h"
#include "common/temp_store.h"
#include "system/base/base.h"

#define RETRY_MS    1
#define LAST_WAIT_S 10 /* longest wait for the last answers after the end of the load */
#define TURN_MS     10 /* interval at which timeouts are checked */
#define EVENTS      64

enum conn_state { CONN_IDLE, CONN_WAITS, CONN_PAUSES };

typedef struct conn {
    int fd; /* -1: not connected */
    enum conn_state state;
    uint64_t begun_ns;
    client_group group;
    size_t got;
    unsigned char *in;
} conn;

typedef struct driver {
    const client_protocol *protocol;
    const load *load;
    meter meter;
    int epoll;
    conn conns[LOAD_IN_FLIGHT_MAX];
    unsigned count;          /* number of connections */
    unsigned waits, pauses;  /* connections in these states */
    unsigned char *requests; /* buffer for building requests */
} driver;

/* ---- one connection --------------------------------------------------------------------- */

static bool conn_open(driver *d, conn *k, bool again)
{
    k->fd = d->protocol->connect(d->protocol->user, again);
    if (k->fd < 0)
        return false;
    struct epoll_event e = {.events = EPOLLIN, .data.ptr = k};
    if (epoll_ctl(d->epoll, EPOLL_CTL_ADD, k->fd, &e) == 0)
        return true;
    close(k->fd);
    k->fd = -1;
    return false;
}

static void conn_pause(driver *d, conn *k)
{
    k->state = CONN_PAUSES;
    d->pauses++;
}

/** Ends the current group of requests. The connection can be used again. */
static void conn_done(driver *d, conn *k, const char *error)
{
    uint64_t now = clock_ns();
    for (unsigned i = 0; i < k->group.count; i++)
        meter_done(&d->meter, k->begun_ns, now, error);
    k->state = CONN_IDLE;
    k->got = 0;
    d->waits--;
    if (error != NULL)
        conn_pause(d, k);
}

static void conn_broke(driver *d, conn *k, const char *why)
{
    close(k->fd);
    k->fd = -1;
    conn_done(d, k, why);
}

static void conn_send(driver *d, conn *k)
{
    size_t len = d->protocol->request(&k->group, d->requests);
    k->got = 0;
    if (!transfer_send(k->fd, d->requests, len))
        conn_broke(d, k, "the connection ended");
}

static void conn_next(driver *d, conn *k)
{
    client_group *g = &k->group;
    *g = (client_group){.load = d->load};
    while (g->count < d->protocol->group && meter_next(&d->meter, &g->numbers[g->count]))
        g->count++;
    if (g->count == 0)
        return;
    k->begun_ns = clock_ns();
    k->state = CONN_WAITS;
    d->waits++;
    conn_send(d, k);
}

static void conn_receive(driver *d, conn *k)
{
    const char *error = NULL;
    ssize_t n = recv(k->fd, k->in + k->got, CLIENT_BUFFER_BYTES - k->got, MSG_DONTWAIT);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return;
    /* The connection is pausing. It is opened again after the pause. */
    if (k->state != CONN_WAITS) {
        epoll_ctl(d->epoll, EPOLL_CTL_DEL, k->fd, NULL);
        close(k->fd);
        k->fd = -1;
        return;
    }
    if (n <= 0) {
        conn_broke(d, k, "the connection ended");
        return;
    }
    k->got += (size_t)n;
    switch (d->protocol->answer(&k->group, k->in, k->got, &error)) {
    case CLIENT_MORE:
        if (k->got == CLIENT_BUFFER_BYTES)
            conn_broke(d, k, "the connection ended");
        return;
    case CLIENT_WELL:
        conn_done(d, k, NULL);
        conn_next(d, k);
        return;
    case CLIENT_BAD:
        conn_done(d, k, error);
        return;
    }
}

/** Fails requests that have timed out and closes their connections. */
static void conns_expire(driver *d, uint64_t now)
{
    for (unsigned i = 0; i < d->count; i++) {
        conn *k = &d->conns[i];
        if (k->state == CONN_WAITS && now > k->begun_ns + d->load->timeout_ms * KVI_MS_NS)
            conn_broke(d, k, "no answer in time");
    }
}

/** Resumes paused connections. */
static void conns_retry(driver *d)
{
    for (unsigned i = 0; i < d->count; i++) {
        conn *k = &d->conns[i];
        if (k->state != CONN_PAUSES || (k->fd < 0 && !conn_open(d, k, true)))
            continue;
        k->state = CONN_IDLE;
        d->pauses--;
        conn_next(d, k);
    }
}

/* ---- all connections -------------------------------------------------------------------- */

static bool driver_init(driver *d, const client_protocol *p, const load *l)
{
    memset(d, 0, sizeof *d);
    d->protocol = p;
    d->load = l;
    d->count = (l->in_flight + p->group - 1) / p->group;
    d->epoll = epoll_create1(EPOLL_CLOEXEC);
    d->requests = malloc(CLIENT_BUFFER_BYTES);
    bool ok = d->epoll >= 0 && d->requests != NULL && d->count <= LOAD_IN_FLIGHT_MAX;
    for (unsigned i = 0; ok && i < d->count; i++) {
        d->conns[i].in = malloc(CLIENT_BUFFER_BYTES);
        ok = d->conns[i].in != NULL && conn_open(d, &d->conns[i], false);
    }
    return ok;
}

static void driver_deinit(driver *d)
{
    for (unsigned i = 0; i < d->count; i++) {
        if (d->conns[i].in != NULL && d->conns[i].fd >= 0)
            close(d->conns[i].fd);
        free(d->conns[i].in);
    }
    free(d->requests);
    if (d->epoll >= 0)
        close(d->epoll);
}

static void drive(driver *d)
{
    struct epoll_event events[EVENTS];
    uint64_t patience = KVI_SECOND_NS * LAST_WAIT_S;
    uint64_t retried = 0;
    for (unsigned i = 0; i < d->count; i++)
        conn_next(d, &d->conns[i]);
    for (;;) {
        uint64_t now = clock_ns();
        bool over = !meter_tick(&d->meter, now) ||
                    (d->meter.out->failed > 0 && !d->load->tolerates_failures);
        if (over && (d->waits == 0 || now > d->meter.until_ns + patience))
            return;
        if (!over && d->pauses > 0 && now - retried >= KVI_MS_NS * RETRY_MS) {
            retried = now;
            conns_retry(d);
        }
        if (d->load->timeout_ms > 0)
            conns_expire(d, now);
        int n = epoll_wait(d->epoll, events, EVENTS, d->pauses > 0 ? RETRY_MS : TURN_MS);
        for (int i = 0; i < n; i++)
            conn_receive(d, events[i].data.ptr);
    }
}

void client_drive(const client_protocol *p, const load *l, load_outcome *out)
{
    driver *d = malloc(sizeof *d);
    if (d == NULL || !driver_init(d, p, l)) {
        memset(out, 0, sizeof *out);
        out->failed = 1;
        snprintf(out->error, sizeof out->error, "the client cannot connect: %s", strerror(errno));
    } else {
        meter_start(&d->meter, l, out);
        drive(d);
        meter_stop(&d->meter);
    }
    if (d != NULL)
        driver_deinit(d);
    free(d);
}

size_t client_ask(unsigned port, const void *request, size_t len, char *answer, size_t capacity,
                  bool (*complete)(const char *answer, size_t len), unsigned timeout_ms)
{
    size_t got = 0;
    uint64_t until = clock_ns() + timeout_ms * KVI_MS_NS;
    int fd = process_connect(port);
    if (fd < 0)
        return 0;
    bool ok = transfer_send(fd, request, len);
    while (ok && (got == 0 || !complete(answer, got))) {
        struct pollfd p = {.fd = fd, .events = POLLIN};
        uint64_t now = clock_ns();
        ok = now < until && poll(&p, 1, (int)((until - now) / KVI_MS_NS) + 1) > 0;
        ssize_t n = ok && got + 1 < capacity ? recv(fd, answer + got, capacity - 1 - got, 0) : 0;
        ok = n > 0;
        got += ok ? (size_t)n : 0;
        answer[got] = '\0';
    }
    close(fd);
    return ok ? got : 0;
}

/* ---- the client process ----------------------------------------------------------------- */

static void run_body(client_body *body, void *user, const load *l, load_outcome *out)
{
    syscall_counter counter = {.count = 0};
    pid_t own = getpid();
    if (l->traced)
        syscalls_begin(&counter, &own, 1);
    body(user, l, out);
    out->syscalls = syscalls_end(&counter);
    out->cpu_ns = process_cpu_ns(own);
    _exit(0);
}

bool client_begin(client_run *r, client_body *body, void *user, const load *l)
{
    void *shared =
        mmap(NULL, sizeof *r->shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) {
        fprintf(stderr, "kv_bench: out of memory\n");
        return false;
    }
    r->shared = shared;
    r->pid = process_fork();
    if (r->pid == 0)
        run_body(body, user, l, r->shared);
    if (r->pid > 0)
        return true;
    munmap(shared, sizeof *r->shared);
    r->shared = NULL;
    return false;
}

bool client_end(client_run *r, load_outcome *out)
{
    bool well = process_wait(&r->pid);
    memcpy(out, r->shared, sizeof *out);
    munmap(r->shared, sizeof *r->shared);
    r->shared = NULL;
    if (!well)
        fprintf(stderr, "kv_bench: a client process died\n");
    return well;
}
