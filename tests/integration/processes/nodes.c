/*
 * See nodes.h. This file manages node processes and their requests.
 */
#include "integration/processes/nodes.h"

#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "integration/processes/proxy.h"
#include "support/skip.h"
#include "support/tmpdir.h"
#include "system/base/base.h"

#define PORT_FIRST 10000u /* below the range that the kernel gives to outgoing connections */
#define PORT_COUNT 20000u
#define LOG_SHOWN  4000 /* bytes of each log that a failed test prints */

static procs *unfinished; /* of the running test, for .fini */

uint64_t procs_now_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / KVI_MS_NS;
}

static bool lacks_tcp(void)
{
    kv_tcp *tcp;
    int err = kv_tcp_new(NULL, &tcp);

    if (err == KV_ENOTSUP)
        return true;
    cr_assert(err == KV_OK, "kv_tcp_new: %s", kv_error_detail());
    kv_tcp_free(tcp);
    return false;
}

/* Binds a free port. It first binds without SO_REUSEADDR, which fails if the port is in use, and
 * then allows the node to bind it too. */
unsigned procs_port(int *held)
{
    static unsigned next;
    int fd, yes = 1;

    if (next == 0)
        next = (unsigned)getpid() * 37u;
    for (unsigned tries = 0; tries < PORT_COUNT; tries++) {
        unsigned port = PORT_FIRST + next++ % PORT_COUNT;
        struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};

        a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        cr_assert(fd >= 0);
        if (bind(fd, (struct sockaddr *)&a, sizeof a) == 0) {
            (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
            *held = fd;
            return port;
        }
        (void)close(fd);
    }
    cr_assert_fail("no port is free");
    return 0;
}

/* --- answers ---------------------------------------------------------------------------------- */

/** Passes an answer to its callback. An answer without a pending request is an error of this
 *  file. */
static void hand_out(procs *m, const procs_answer *a)
{
    for (size_t i = 0; i < m->pending_count; i++) {
        procs_pending p = m->pending[i];

        if (p.id != a->id)
            continue;
        m->pending[i] = m->pending[--m->pending_count];
        p.done(p.user, a);
        return;
    }
    cr_assert_fail("an answer to no request: %u", a->id);
}

/** Receives one answer. Returns false if there is none. *ended: the socket is closed, so no more
 *  will come. */
static bool take(procs *m, unsigned node, bool *ended)
{
    procs_node *n = &m->nodes[node];
    static procs_answer a;
    ssize_t len = recv(n->fd, &a, sizeof a, MSG_DONTWAIT);

    *ended = len == 0 || (len < 0 && errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR);
    if (len <= 0)
        return false;
    cr_assert(len == (ssize_t)sizeof a);
    if (a.id != 0) {
        hand_out(m, &a);
        return true;
    }
    n->open_reported = true;
    n->open_err = a.err;
    memcpy(n->open_detail, a.detail, sizeof n->open_detail);
    return true;
}

/** Handles the death of a process: delivers the answers that it has sent, then ends all its other
 *  requests. */
static void bury(procs *m, unsigned node)
{
    procs_node *n = &m->nodes[node];
    static procs_answer died;
    bool ended = false;

    while (n->fd >= 0 && take(m, node, &ended))
        ;
    (void)close(n->fd);
    n->fd = -1;
    n->pid = 0;
    n->stopped = false;
    for (size_t i = 0; i < m->pending_count;) {
        if (m->pending[i].node != node) {
            i++;
            continue;
        }
        died = (procs_answer){.id = m->pending[i].id, .err = PROCS_DIED};
        hand_out(m, &died);
    }
}

/** Handles a process that ended without being killed. Its exit status must be 0. */
static void ended_by_itself(procs *m, unsigned node)
{
    procs_node *n = &m->nodes[node];
    int status = 0;

    cr_assert(waitpid(n->pid, &status, 0) == n->pid);
    bury(m, node);
    cr_assert(WIFEXITED(status) && WEXITSTATUS(status) == 0, "node %u ended by itself: status %#x",
              node, (unsigned)status);
}

void procs_turn(procs *m, unsigned wait_ms)
{
    struct pollfd fds[PROCS_NODES_MAX + PROXY_FDS_MAX];
    unsigned nodes[PROCS_NODES_MAX], count = 0, all;

    for (unsigned i = 0; i < m->count; i++)
        if (m->nodes[i].fd >= 0) {
            nodes[count] = i;
            fds[count++] = (struct pollfd){m->nodes[i].fd, POLLIN, 0};
        }
    all = count + (m->proxy ? proxy_wants(m->proxy, fds + count) : 0);
    if (poll(fds, all, (int)(m->proxy ? proxy_wait_ms(m->proxy, wait_ms) : wait_ms)) < 0)
        cr_assert(errno == EINTR);
    for (unsigned i = 0; i < count; i++) {
        bool ended = false;

        if (fds[i].revents == 0)
            continue;
        while (m->nodes[nodes[i]].fd == fds[i].fd && take(m, nodes[i], &ended))
            ;
        if (ended)
            ended_by_itself(m, nodes[i]);
    }
    if (m->proxy)
        proxy_turn(m->proxy, fds + count, all - count);
}

void procs_until(procs *m, bool (*holds)(procs *m, void *user), void *user, const char *what)
{
    uint64_t late = procs_now_ms() + PROCS_PATIENCE_MS;

    while (!holds(m, user)) {
        cr_assert(procs_now_ms() < late, "waited %u ms for %s", PROCS_PATIENCE_MS, what);
        procs_turn(m, 20);
    }
}

/* --- processes -------------------------------------------------------------------------------- */

/** Runs in the child process, and replaces it by the node's program. */
static void become(const char *program, const char *library, int fd, pid_t parent)
{
    if (*library)
        (void)setenv("LD_LIBRARY_PATH", library, 1);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent)
        _exit(127);
    if (fd == PROCS_FD)
        (void)fcntl(fd, F_SETFD, 0);
    else if (dup2(fd, PROCS_FD) < 0)
        _exit(127);
    (void)execl(program, program, (char *)NULL);
    _exit(127);
}

void procs_start(procs *m, unsigned node)
{
    procs_node *n = &m->nodes[node];
    const char *bin = getenv("KVT_BIN_DIR");
    char program[PROCS_PATH_MAX], library[PROCS_PATH_MAX] = "";
    pid_t parent = getpid();
    int pair[2];

    cr_assert(bin, "KVT_BIN_DIR is set by the Makefile");
    cr_assert(n->pid == 0 && node < m->count);
    (void)snprintf(program, sizeof program, "%s/%s_worker", bin,
                   n->has_faulty_disk   ? "disk"
                   : n->is_serializable ? "serial"
                                        : "node");
    if (n->release) {
        (void)snprintf(program, sizeof program, "%s/../../../released/%s/%s", bin, n->release,
                       n->is_serializable ? "serial_node" : "node");
        (void)snprintf(library, sizeof library, "%s/../../../released/%s", bin,
                       n->todays_library ? "../release" : n->release);
    }
    cr_assert(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) == 0);
    n->pid = fork();
    cr_assert(n->pid >= 0);
    if (n->pid == 0)
        become(program, library, pair[1], parent);
    (void)close(pair[1]);
    n->fd = pair[0];
    n->open_reported = false;
    cr_assert(send(n->fd, &n->setup, sizeof n->setup, MSG_NOSIGNAL) == sizeof n->setup);
}

static bool has_told(procs *m, void *user)
{
    return m->nodes[*(unsigned *)user].open_reported;
}

static bool has_ended(procs *m, void *user)
{
    return m->nodes[*(unsigned *)user].pid == 0;
}

int procs_try(procs *m, unsigned node)
{
    procs_start(m, node);
    procs_until(m, has_told, &node, "kv_open()");
    if (m->nodes[node].open_err)
        procs_until(m, has_ended, &node, "the end of a process");
    return m->nodes[node].open_err;
}

void procs_open(procs *m, unsigned node)
{
    int err = procs_try(m, node);

    cr_assert(err == KV_OK, "node %u: kv_open: %s: %s", node, kv_strerror(err),
              m->nodes[node].open_detail);
}

void procs_open_all(procs *m)
{
    for (unsigned i = 0; i < m->count; i++)
        procs_open(m, i);
}

static void kill_and_wait(procs_node *n)
{
    (void)kill(n->pid, SIGKILL);
    while (waitpid(n->pid, NULL, 0) < 0 && errno == EINTR)
        ;
}

void procs_kill(procs *m, unsigned node)
{
    cr_assert(m->nodes[node].pid);
    kill_and_wait(&m->nodes[node]);
    bury(m, node);
}

void procs_stop(procs *m, unsigned node)
{
    procs_node *n = &m->nodes[node];
    int status;

    cr_assert(n->pid && kill(n->pid, SIGSTOP) == 0);
    cr_assert(waitpid(n->pid, &status, WUNTRACED) == n->pid && WIFSTOPPED(status));
    n->stopped = true;
}

void procs_continue(procs *m, unsigned node)
{
    cr_assert(m->nodes[node].pid && kill(m->nodes[node].pid, SIGCONT) == 0);
    m->nodes[node].stopped = false;
}

void procs_close(procs *m, unsigned node)
{
    procs_request q = procs_request_of(PROCS_CLOSE, "");
    procs_answer a;
    int err = procs_call(m, node, &q, &a);

    cr_assert(err == KV_OK, "node %u: kv_close: %s: %s", node, kv_strerror(err), a.detail);
    procs_until(m, has_ended, &node, "the end of a process"); /* this checks the exit status */
}

/* --- requests --------------------------------------------------------------------------------- */

void procs_ask(procs *m, unsigned node, procs_request *q, procs_done *done, void *user)
{
    cr_assert(m->nodes[node].pid && m->nodes[node].open_reported && !m->nodes[node].open_err);
    if (m->pending_count == m->pending_cap) {
        m->pending_cap = m->pending_cap ? 2 * m->pending_cap : 64;
        m->pending = realloc(m->pending, m->pending_cap * sizeof *m->pending);
        cr_assert(m->pending);
    }
    if (++m->last_id == 0)
        ++m->last_id;
    q->id = m->last_id;
    m->pending[m->pending_count++] = (procs_pending){q->id, node, done, user};
    /* The socket buffer of a stopped process must be large enough for the requests of a test. If a
     * process has just died, the next procs_turn() handles that. */
    if (send(m->nodes[node].fd, q, sizeof *q, MSG_NOSIGNAL | MSG_DONTWAIT) != (ssize_t)sizeof *q)
        cr_assert(errno == EPIPE || errno == ECONNRESET, "node %u does not read", node);
}

typedef struct awaited {
    bool done;
    procs_answer *into;
} awaited;

static void take_awaited(void *user, const procs_answer *a)
{
    awaited *w = user;

    w->done = true;
    *w->into = *a;
}

static bool is_done(procs *m, void *user)
{
    (void)m;
    return ((awaited *)user)->done;
}

int procs_call(procs *m, unsigned node, procs_request *q, procs_answer *a)
{
    static awaited w; /* must outlive a failing test */

    w = (awaited){.into = a};
    procs_ask(m, node, q, take_awaited, &w);
    procs_until(m, is_done, &w, "an answer");
    return a->err;
}

procs_request procs_request_of(uint8_t call, const char *key)
{
    procs_request q = {.call = call, .key_len = (uint16_t)strlen(key)};

    cr_assert(strlen(key) < sizeof q.key);
    memcpy(q.key, key, strlen(key));
    return q;
}

static int request(procs *m, unsigned node, uint8_t call, const char *key, const char *text,
                   const procs_request *like, procs_answer *a)
{
    procs_request q = like ? *like : (procs_request){0};
    static procs_answer nobody;

    cr_assert(strlen(key) < sizeof q.key && strlen(text) < sizeof q.text);
    q.call = call;
    q.key_len = (uint16_t)strlen(key);
    memcpy(q.key, key, strlen(key));
    memcpy(q.text, text, strlen(text) + 1);
    return procs_call(m, node, &q, a ? a : &nobody);
}

int procs_put(procs *m, unsigned node, const char *key, const char *text, const procs_request *like,
              procs_answer *a)
{
    return request(m, node, PROCS_PUT, key, text, like, a);
}

int procs_get(procs *m, unsigned node, const char *key, const procs_request *like, procs_answer *a)
{
    return request(m, node, PROCS_GET, key, "", like, a);
}

int procs_delete(procs *m, unsigned node, const char *key, const procs_request *like,
                 procs_answer *a)
{
    return request(m, node, PROCS_DELETE, key, "", like, a);
}

void procs_take_context(procs_request *like, const procs_answer *a)
{
    like->context_len = a->u.op.context_len;
    memcpy(like->context, a->u.op.context, a->u.op.context_len);
}

/* --- starting and stopping -------------------------------------------------------------------- */

static void node_init(procs *m, unsigned i)
{
    procs_node *n = &m->nodes[i];
    char dir[sizeof m->dir];

    memcpy(dir, m->dir, sizeof dir);
    n->fd = -1;
    n->port = procs_port(&n->held);
    (void)snprintf(n->setup.dir, sizeof n->setup.dir, "%s/n%u", dir, i);
    (void)snprintf(n->setup.log, sizeof n->setup.log, "%s/n%u.log", dir, i);
    (void)snprintf(n->setup.listen, sizeof n->setup.listen, "127.0.0.1:%u", n->port);
    if (i > 0)
        memcpy(n->setup.seeds[0], m->nodes[0].setup.listen, PROCS_ADDRESS_MAX);
    n->setup.seed_count = i > 0 ? 1 : 0;
    n->setup.start = i > 0 ? KV_JOIN : KV_CREATE;
    n->setup.durability = KV_OS;
    n->setup.memory = 16u << 20;
    n->setup.trusted = true;
    n->setup.own_tcp = true;
}

procs *procs_new(unsigned count)
{
    procs *m;

    if (lacks_tcp())
        SKIP("this build has no TCP");
    m = calloc(1, sizeof *m);
    cr_assert(m && count <= PROCS_NODES_MAX && !unfinished);
    unfinished = m;
    for (unsigned i = 0; i < PROCS_NODES_MAX; i++)
        m->nodes[i].fd = m->nodes[i].held = -1;
    kvt_tmpdir(m->dir, sizeof m->dir);
    for (m->count = 0; m->count < count; m->count++)
        node_init(m, m->count);
    return m;
}

void procs_use_proxy(procs *m)
{
    char addresses[PROCS_NODES_MAX][PROCS_ADDRESS_MAX];
    unsigned ports[PROCS_NODES_MAX];

    for (unsigned i = 0; i < m->count; i++)
        ports[i] = m->nodes[i].port;
    m->proxy = proxy_new(m->count, ports, addresses);
    for (unsigned i = 0; i < m->count; i++) {
        memcpy(m->nodes[i].setup.advertise, addresses[i], PROCS_ADDRESS_MAX);
        if (i > 0)
            memcpy(m->nodes[i].setup.seeds[0], addresses[0], PROCS_ADDRESS_MAX);
    }
}

static void forget(procs *m)
{
    for (unsigned i = 0; i < m->count; i++) {
        if (m->nodes[i].fd >= 0)
            (void)close(m->nodes[i].fd);
        if (m->nodes[i].held >= 0)
            (void)close(m->nodes[i].held);
    }
    proxy_free(m->proxy);
    kvt_rmtree(m->dir);
    free(m->pending);
    free(m);
    unfinished = NULL;
}

void procs_free(procs *m)
{
    for (unsigned i = 0; i < m->count; i++)
        if (m->nodes[i].pid)
            procs_close(m, i);
    cr_assert(m->pending_count == 0);
    forget(m);
}

static void show_log(const procs *m, unsigned node)
{
    FILE *f = fopen(m->nodes[node].setup.log, "r");
    char line[1024];

    if (!f)
        return;
    (void)fseek(f, 0, SEEK_END);
    if (ftell(f) > LOG_SHOWN) {
        (void)fseek(f, -LOG_SHOWN, SEEK_END);
        (void)fgets(line, sizeof line, f); /* skips a partial first line */
    } else {
        rewind(f);
    }
    while (fgets(line, sizeof line, f))
        (void)fprintf(stderr, "[----] node %u: %s", node, line);
    (void)fclose(f);
}

void procs_fini(void)
{
    procs *m = unfinished;

    if (!m)
        return;
    for (unsigned i = 0; i < m->count; i++) {
        if (m->nodes[i].pid)
            kill_and_wait(&m->nodes[i]);
        show_log(m, i);
    }
    forget(m);
}
