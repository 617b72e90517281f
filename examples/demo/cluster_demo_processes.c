/*
 * The processes of the demo's nodes.
 */
#include "cluster_demo_processes.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "measure.h"

#define ANSWER_NS      (30 * NS_PER_S) /* a slower node is considered hung */
#define START_ATTEMPTS 3               /* another process may take a port before the node does */

/* ---- directory and ports ---------------------------------------------------------------- */

static int make_place(cluster *c)
{
    const char *tmp = getenv("TMPDIR");

    if (tmp == NULL || *tmp == '\0')
        tmp = "/tmp";
    int len = snprintf(c->dir, sizeof c->dir, "%s/kv-demo-XXXXXX", tmp);
    if (len > 0 && (size_t)len < sizeof c->dir && mkdtemp(c->dir) != NULL)
        return KV_OK;
    fprintf(stderr, "cluster_demo: cannot create a directory in %s: %s\n", tmp, strerror(errno));
    c->dir[0] = '\0';
    return KV_EIO;
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *where)
{
    (void)st;
    (void)type;
    (void)where;
    return remove(path);
}

static void remove_tree(const char *dir)
{
    if (nftw(dir, remove_one, 8, FTW_DEPTH | FTW_PHYS) != 0)
        fprintf(stderr, "cluster_demo: cannot remove %s: %s\n", dir, strerror(errno));
}

static void remove_place(cluster *c)
{
    if (c->dir[0] != '\0')
        remove_tree(c->dir);
    c->dir[0] = '\0';
}

void cluster_wipe(cluster *c, unsigned i)
{
    remove_tree(c->nodes[i].settings.dir);
}

/** Opens a socket at a free port chosen by the system. The port stays reserved while the socket is
 *  open. Returns -1 if there is none. */
static int hold_port(unsigned *port)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof a;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -1;
    if (bind(fd, (struct sockaddr *)&a, len) != 0 ||
        getsockname(fd, (struct sockaddr *)&a, &len) != 0) {
        close(fd);
        return -1;
    }
    *port = ntohs(a.sin_port);
    return fd;
}

static int choose_addresses(cluster *c)
{
    int fds[NODES], err = KV_OK;
    unsigned port = 0;

    for (unsigned i = 0; i < NODES; i++) { /* keep all ports reserved until the last is chosen */
        fds[i] = hold_port(&port);
        if (fds[i] < 0)
            err = KV_EINUSE;
        snprintf(c->nodes[i].settings.listen, NODE_ADDRESS_MAX, "127.0.0.1:%u", port);
    }
    for (unsigned i = 0; i < NODES; i++)
        if (fds[i] >= 0)
            close(fds[i]);
    if (err != KV_OK)
        fprintf(stderr, "cluster_demo: no free port on 127.0.0.1: %s\n", strerror(errno));
    return err;
}

static int settle_settings(cluster *c, size_t memory)
{
    unsigned char key[NODE_KEY_BYTES];

    if (getrandom(key, sizeof key, 0) != (ssize_t)sizeof key) {
        fprintf(stderr, "cluster_demo: no random bytes for a key: %s\n", strerror(errno));
        return KV_EIO;
    }
    int err = choose_addresses(c);
    for (unsigned i = 0; i < NODES; i++) {
        node_settings *s = &c->nodes[i].settings;
        snprintf(s->dir, sizeof s->dir, "%s/node-%u", c->dir, i + 1);
        s->seed[0] = '\0';
        if (i > 0)
            memcpy(s->seed, c->nodes[0].settings.listen, sizeof s->seed);
        memcpy(s->key, key, sizeof s->key);
        s->plain = c->plain;
        s->memory = memory;
        c->nodes[i].member = i < FOUNDERS;
    }
    return err;
}

/* ---- processes -------------------------------------------------------------------------- */

static int spawn(peer *p)
{
    static char name[] = "demo", option[] = "--node";
    char *argv[] = {name, option, NULL};
    int fds[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) != 0)
        return KV_EMFILE;
    fflush(stdout);
    p->pid = fork();
    if (p->pid == 0) { /* the child: its standard input is the link */
        if (dup2(fds[1], STDIN_FILENO) == STDIN_FILENO)
            execv("/proc/self/exe", argv);
        _exit(127);
    }
    close(fds[1]);
    if (p->pid < 0) {
        p->pid = 0;
        close(fds[0]);
        return KV_ENOMEM;
    }
    link_init(&p->link, fds[0]);
    return KV_OK;
}

/** Waits for the process. *status: as returned by waitpid(). */
static void reap(peer *p, int *status)
{
    *status = 0;
    while (p->pid != 0 && waitpid(p->pid, status, 0) < 0 && errno == EINTR)
        ;
    p->pid = 0;
}

static void report_end(cluster *c, unsigned i)
{
    int status;

    reap(&c->nodes[i], &status);
    if (WIFSIGNALED(status))
        fprintf(stderr, "cluster_demo: node %u was killed by signal %d\n", i + 1, WTERMSIG(status));
    else
        fprintf(stderr, "cluster_demo: node %u has exited with status %d\n", i + 1,
                WEXITSTATUS(status));
}

void cluster_lost(cluster *c, unsigned i)
{
    peer *p = &c->nodes[i];
    int status;

    if (p->pid != 0) {
        /* Usually it has ended already; otherwise it sent an invalid frame. */
        kill(p->pid, SIGKILL);
        reap(p, &status);
    }
    link_deinit(&p->link);
}

void cluster_kill(cluster *c, unsigned i)
{
    if (c->nodes[i].pid != 0)
        kill(c->nodes[i].pid, SIGKILL);
}

bool cluster_up(const cluster *c, unsigned i)
{
    return c->nodes[i].pid != 0 && !link_gone(&c->nodes[i].link);
}

bool cluster_serves(const cluster *c, unsigned i)
{
    return cluster_up(c, i) && !c->nodes[i].leaving;
}

int cluster_start(cluster *c, unsigned i)
{
    peer *p = &c->nodes[i];
    head h = {.call = CALL_OPEN};
    message m;
    int err = p->pid == 0 ? spawn(p) : KV_OK;

    if (err != KV_OK) {
        fprintf(stderr, "cluster_demo: cannot start a process: %s\n", strerror(errno));
        return err;
    }
    p->settings.plain = c->plain;
    return cluster_ask(c, i, &h, (kv_slice){0}, (kv_slice){0},
                       (kv_slice){&p->settings, sizeof p->settings}, &m);
}

static int start_all(cluster *c)
{
    int err = cluster_start(c, 0);

    if (err == KV_ENOTSUP) {
        printf("So the nodes use plain text, on loopback only.\n");
        c->plain = true;
        err = cluster_start(c, 0);
    }
    for (unsigned i = 1; i < FOUNDERS && err == KV_OK; i++)
        err = cluster_start(c, i);
    return err;
}

int cluster_begin(cluster *c, size_t memory)
{
    int err = KV_EINUSE;

    memset(c, 0, sizeof *c);
    c->next_id = CLUSTER_ID_BASE;
    for (unsigned i = 0; i < NODES; i++)
        c->nodes[i].link.fd = -1;
    for (int attempt = 0; attempt < START_ATTEMPTS && err == KV_EINUSE; attempt++) {
        cluster_end(c, false);
        err = make_place(c);
        if (err == KV_OK)
            err = settle_settings(c, memory);
        if (err == KV_OK)
            err = start_all(c);
    }
    return err;
}

void cluster_end(cluster *c, bool keep)
{
    for (unsigned i = 0; i < NODES; i++)
        cluster_lost(c, i);
    if (!keep)
        remove_place(c);
}

int cluster_close_node(cluster *c, unsigned i)
{
    head h = {.call = CALL_CLOSE};
    message m;
    int status, err = cluster_ask(c, i, &h, (kv_slice){0}, (kv_slice){0}, (kv_slice){0}, &m);

    if (err == KV_OK) {
        reap(&c->nodes[i], &status);
        link_deinit(&c->nodes[i].link);
    }
    return err;
}

int cluster_close(cluster *c)
{
    int first = KV_OK;

    for (unsigned i = 0; i < NODES; i++) {
        int err = cluster_up(c, i) ? cluster_close_node(c, i) : KV_OK;
        first = first == KV_OK ? err : first;
    }
    return first;
}

/* ---- requests --------------------------------------------------------------------------- */

static bool answered(link_end *l, uint64_t id, message *out)
{
    while (link_next(l, out))
        if (out->head.id == id)
            return true;
    return false;
}

static int await_answer(cluster *c, unsigned i, uint64_t id, message *out)
{
    link_end *l = &c->nodes[i].link;
    uint64_t limit = now_ns() + ANSWER_NS;

    while (now_ns() < limit && !interrupted()) {
        link_flush(l);
        if (answered(l, id, out))
            return KV_OK;
        if (link_gone(l)) {
            report_end(c, i);
            return KV_EUNAVAILABLE;
        }
        struct pollfd fd = {l->fd, (short)(link_waiting(l) ? POLLIN | POLLOUT : POLLIN), 0};
        if (poll(&fd, 1, 100) > 0 && (fd.revents & ~POLLOUT))
            link_fill(l);
    }
    if (!interrupted())
        fprintf(stderr, "cluster_demo: node %u does not answer\n", i + 1);
    return KV_EUNAVAILABLE;
}

uint64_t cluster_send(cluster *c, unsigned i, const head *h, kv_slice key, kv_slice context,
                      kv_slice body)
{
    link_end *l = &c->nodes[i].link;
    head asked = *h;

    asked.id = c->next_id++;
    asked.key_len = (uint32_t)key.len;
    asked.context_len = (uint32_t)context.len;
    link_begin(l, &asked);
    link_add(l, key.data, key.len);
    link_add(l, context.data, context.len);
    link_add(l, body.data, body.len);
    link_close(l);
    link_flush(l);
    return asked.id;
}

int cluster_wait(cluster *c, unsigned i, uint64_t id, message *out)
{
    int err = await_answer(c, i, id, out);

    if (err != KV_OK)
        return err;
    err = out->head.err;
    if (err != KV_OK && err != KV_ENOTFOUND && err != KV_ESIBLINGS)
        fprintf(stderr, "cluster_demo: node %u: %s (%.*s)\n", i + 1, kv_strerror(err),
                (int)out->body.len, (const char *)out->body.data);
    return err;
}

int cluster_ask(cluster *c, unsigned i, const head *h, kv_slice key, kv_slice context,
                kv_slice body, message *out)
{
    return cluster_wait(c, i, cluster_send(c, i, h, key, context, body), out);
}

int cluster_members(cluster *c, unsigned i, kv_member members[MEMBERS], size_t *count)
{
    head h = {.call = CALL_MEMBERS};
    message m;
    int err = cluster_ask(c, i, &h, (kv_slice){0}, (kv_slice){0}, (kv_slice){0}, &m);

    if (err != KV_OK)
        return err;
    *count = m.body.len / sizeof *members;
    *count = *count < MEMBERS ? *count : MEMBERS;
    if (*count > 0)
        memcpy(members, m.body.data, *count * sizeof *members);
    return KV_OK;
}

unsigned cluster_find(const cluster *c, const char *address)
{
    unsigned i = 0;

    while (i < NODES && strcmp(c->nodes[i].settings.listen, address) != 0)
        i++;
    return i;
}

int cluster_cut(cluster *c, unsigned i, unsigned others)
{
    char list[NODES * NODE_ADDRESS_MAX];
    head h = {.call = CALL_CUT};
    message m;
    size_t len = 0;

    for (unsigned k = 0; k < NODES; k++) {
        const char *address = c->nodes[k].settings.listen;
        if (k == i || !(others & 1u << k))
            continue;
        memcpy(list + len, address, strlen(address) + 1);
        len += strlen(address) + 1;
    }
    return cluster_ask(c, i, &h, (kv_slice){0}, (kv_slice){0}, (kv_slice){list, len}, &m);
}
