/*
 * Measures what a node of a cluster costs while it is idle: memory, processor time, traffic and
 * connections.
 *
 *     kv_scale [NODES]
 *
 * Each node is a process in a network namespace of its own, and uses TCP with TLS. A bridge in one
 * more namespace joins them. No namespace has a way out, and each ends with its process. The
 * program needs root and ip(8), and takes about three minutes. The stores are in $TMPDIR or /tmp.
 *
 * 1. All nodes start at once. Each puts KEYS keys, and gets those of another node. So each has
 *    connected to almost every other one. The nodes take turns, because one machine cannot make the
 *    TLS handshakes of all of them within the time limit of a connection.
 * 2. When the unused connections have closed, the nodes are measured for IDLE_S.
 * 3. One node is unplugged, and the program waits until all others suspect it.
 */
#include <kv.h>
#include <sched.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "cluster/process.h"
#include "common/interrupts.h"
#include "common/socket_io.h"
#include "common/temp_store.h"
#include "system/base/base.h"

#define NODES_DEFAULT 100u
#define NODES_MAX     250u /* their addresses are those of one /24 network */
#define KEYS          100u
#define REST_S        90u /* longer than an unused connection stays open */
#define IDLE_S        60u
#define WAIT_MAX_S    180u
#define POLL_MS       100u
#define CLUSTER_KEY   "the key of a cluster that no other host can reach"

enum call { OPEN, PUT, GET, LOOK };

typedef struct answer {
    int err;
    uint64_t alive, connections, suspicions;
} answer;

typedef struct node {
    pid_t pid;
    int control; /* a socket: each enum call gets an answer */
} node;

typedef struct cluster {
    unsigned count;
    place place;
    node nodes[NODES_MAX];
} cluster;

/** Runs ip(8) with these arguments, in the namespace of this process. */
static KVI_PRINTF(1, 2) bool ip(const char *format, ...)
{
    char command[100] = "ip ";
    va_list args;

    va_start(args, format);
    (void)vsnprintf(command + 3, sizeof command - 3, format, args);
    va_end(args);
    return system(command) == 0;
}

/* --- the process of a node -------------------------------------------------------------------- */

static int open_store(const cluster *c, unsigned i, kv **db)
{
    static const char *const seeds[] = {"10.0.0.1:7000"};
    char path[PLACE_PATH_MAX], listen[32];
    kv_options o = KV_OPTIONS_INIT;

    if (!ip("address add 10.0.0.%u/24 dev eth0", i + 1) || !ip("link set eth0 up"))
        return kv_fail(KV_EIO, "cannot set up the network of a node");
    place_store(&c->place, i, path);
    (void)snprintf(listen, sizeof listen, "10.0.0.%u:7000", i + 1);
    o.listen = listen;
    o.seeds = seeds;
    o.seed_count = i > 0;
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.cluster_key = (kv_slice){CLUSTER_KEY, sizeof CLUSTER_KEY - 1};
    return kv_open(path, &o, db);
}

/** Puts the keys of a node, or gets and checks them. Each value equals its key. */
static int use_keys(kv *db, unsigned of_node, bool put)
{
    kv_result r = KV_RESULT_INIT;
    int err = KV_OK;

    for (unsigned k = 0; k < KEYS && !err; k++) {
        char key[32];
        size_t len = (size_t)snprintf(key, sizeof key, "%u/%u", of_node, k);

        err = put ? kv_put(db, key, len, key, len, NULL, NULL) : kv_get(db, key, len, NULL, &r);
        if (!err && !put && (r.values->len != len || memcmp(r.values->data, key, len) != 0))
            err = kv_fail(KV_ECORRUPT, "a key has another value than was put");
    }
    kv_result_free(&r);
    return err;
}

[[noreturn]] static void serve(const cluster *c, unsigned i, int control)
{
    answer a = {.err = unshare(CLONE_NEWNET) == 0 ? KV_OK : KV_EACCES};
    enum call call;
    kv *db = NULL;

    while (transfer_send(control, &a, sizeof a) && !a.err &&
           transfer_receive(control, &call, sizeof call)) {
        kv_statistics s = KV_STATISTICS_INIT;
        int err = KV_OK;

        if (call == OPEN)
            err = open_store(c, i, &db);
        else if (call != LOOK)
            err = use_keys(db, call == PUT ? i : (i + 1) % c->count, call == PUT);
        if (!err)
            err = kv_stats(db, &s);
        if (err)
            fprintf(stderr, "kv_scale: node %u: %s\n", i, kv_error_detail());
        a = (answer){err, s.members_alive, s.tcp.connections, s.suspicions};
    }
    _exit(EXIT_FAILURE);
}

/* --- the cluster ------------------------------------------------------------------------------ */

static bool receive_answer(const node *n, answer *a)
{
    return transfer_receive(n->control, a, sizeof *a) && !a->err && !interrupts_pending();
}

/** Makes all nodes execute a call at the same time. */
static bool call_all(const cluster *c, enum call call, answer answers[NODES_MAX])
{
    bool ok = true;

    for (unsigned i = 0; i < c->count && ok; i++)
        ok = transfer_send(c->nodes[i].control, &call, sizeof call);
    for (unsigned i = 0; i < c->count && ok; i++)
        ok = receive_answer(&c->nodes[i], &answers[i]);
    return ok;
}

static bool call_in_turn(const cluster *c, enum call call, answer answers[NODES_MAX])
{
    bool ok = true;

    for (unsigned i = 0; i < c->count && ok; i++)
        ok = transfer_send(c->nodes[i].control, &call, sizeof call) &&
             receive_answer(&c->nodes[i], &answers[i]);
    return ok;
}

/** Starts the process of a node, and connects its namespace to the bridge. */
static bool plug_in(cluster *c, unsigned i)
{
    node *n = &c->nodes[i];
    int ends[2];
    answer a;

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return false;
    n->pid = process_fork();
    if (n->pid == 0)
        serve(c, i, ends[1]);
    n->control = ends[0];
    (void)close(ends[1]);
    return n->pid > 0 && receive_answer(n, &a) &&
           ip("link add n%u type veth peer name eth0 netns %ld", i, (long)n->pid) &&
           ip("link set n%u master hub up", i);
}

static bool pause_ms(unsigned ms)
{
    struct timespec t = {ms / 1000, (long)(ms % 1000) * (long)KVI_MS_NS};

    return nanosleep(&t, NULL) == 0 && !interrupts_pending();
}

static void print_time(const char *what, uint64_t began_ns)
{
    printf("%-36s %8.1f s\n", what, (double)(clock_ns() - began_ns) / 1e9);
}

/** Waits until each node sees as many members alive as there are nodes. */
static bool await_agreement(const cluster *c)
{
    for (unsigned polls = 0; polls < WAIT_MAX_S * 1000 / POLL_MS; polls++) {
        answer a[NODES_MAX];
        unsigned agree = 0;

        if (!call_all(c, LOOK, a))
            return false;
        for (unsigned i = 0; i < c->count; i++)
            agree += a[i].alive == c->count;
        if (agree == c->count)
            return true;
        if (!pause_ms(POLL_MS))
            return false;
    }
    fprintf(stderr, "kv_scale: the nodes do not agree on the members after %u s\n", WAIT_MAX_S);
    return false;
}

/* --- the measurement -------------------------------------------------------------------------- */

/** Returns a number from a file of a process in /proc: the one after `skip` others in the line with
 *  this label. 0: there is none. */
static double proc_number(pid_t pid, const char *file, const char *label, unsigned skip)
{
    char path[64], line[256], *at = NULL;
    double number = 0;
    FILE *f;

    (void)snprintf(path, sizeof path, "/proc/%ld/%s", (long)pid, file);
    f = fopen(path, "re");
    if (!f)
        return 0;
    while (!at && fgets(line, sizeof line, f))
        at = strstr(line, label);
    (void)fclose(f);
    if (at)
        at += strlen(label);
    for (unsigned i = 0; at && i <= skip; i++)
        number = strtod(at, &at);
    return number;
}

enum { RESIDENT, OWN, CONNECTIONS, PROCESSOR, BYTES, PACKETS, SUSPICIONS, FIGURES };

/* The figures from PROCESSOR on are counters. */
static const char *const names[FIGURES] = {
    [RESIDENT] = "resident memory, MiB",
    [OWN] = "  shared pages divided (PSS), MiB",
    [CONNECTIONS] = "connections, in and out",
    [PROCESSOR] = "CPU time, ms/s",
    [BYTES] = "sent, with all headers, KB/s",
    [PACKETS] = "sent, packets/s",
    [SUSPICIONS] = "suspicions/s",
};

static bool sample(const cluster *c, double figures[NODES_MAX][FIGURES])
{
    answer a[NODES_MAX];

    if (!call_all(c, LOOK, a))
        return false;
    for (unsigned i = 0; i < c->count; i++) {
        pid_t pid = c->nodes[i].pid;

        figures[i][RESIDENT] = (double)process_resident(pid) / (1 << 20);
        figures[i][OWN] = proc_number(pid, "smaps_rollup", "Pss:", 0) / 1024;
        figures[i][CONNECTIONS] = (double)a[i].connections;
        figures[i][PROCESSOR] = (double)process_cpu_ns(pid) / 1e6;
        figures[i][BYTES] = proc_number(pid, "net/dev", "eth0:", 8) / 1000;
        figures[i][PACKETS] = proc_number(pid, "net/dev", "eth0:", 9);
        figures[i][SUSPICIONS] = (double)a[i].suspicions;
    }
    return true;
}

static bool measure_idle(const cluster *c)
{
    static double before[NODES_MAX][FIGURES], after[NODES_MAX][FIGURES];

    if (!pause_ms(REST_S * 1000) || !sample(c, before) || !pause_ms(IDLE_S * 1000) ||
        !sample(c, after))
        return false;
    printf("%-36s %8s %8s\n", "an idle node", "mean", "most");
    for (unsigned f = 0; f < FIGURES; f++) {
        double sum = 0, most = 0;

        for (unsigned i = 0; i < c->count; i++) {
            double figure = f < PROCESSOR ? after[i][f] : (after[i][f] - before[i][f]) / IDLE_S;

            sum += figure;
            most = figure > most ? figure : most;
        }
        printf("%-36s %8.1f %8.1f\n", names[f], sum / c->count, most);
    }
    return true;
}

static bool run(cluster *c)
{
    answer a[NODES_MAX];
    uint64_t began_ns, connections = 0;

    if (!ip("link add hub type bridge forward_delay 0") || !ip("link set hub up"))
        return false;
    for (unsigned i = 0; i < c->count; i++)
        if (!plug_in(c, i))
            return false;
    printf("%u nodes\n", c->count);
    began_ns = clock_ns();
    if (!call_all(c, OPEN, a) || !await_agreement(c))
        return false;
    print_time("until all see all alive", began_ns);
    if (!call_in_turn(c, PUT, a) || !call_in_turn(c, GET, a))
        return false;
    for (unsigned i = 0; i < c->count; i++)
        connections += a[i].connections;
    printf("%-36s %8.1f\n", "connections after the load", (double)connections / c->count);
    if (!measure_idle(c) || !ip("link set n%u nomaster", c->count - 1))
        return false;
    began_ns = clock_ns();
    process_kill(&c->nodes[--c->count].pid);
    if (!await_agreement(c))
        return false;
    print_time("until all suspect an unplugged node", began_ns);
    return true;
}

int main(int argc, char **argv)
{
    static cluster c;
    unsigned long count = argc > 1 ? strtoul(argv[1], NULL, 10) : NODES_DEFAULT;
    bool ok;

    if (argc > 2 || count < 2 || count > NODES_MAX) {
        fprintf(stderr, "usage: kv_scale [NODES]   (2 to %u)\n", NODES_MAX);
        return EXIT_FAILURE;
    }
    if (unshare(CLONE_NEWNET) != 0) {
        perror("kv_scale: cannot create a network namespace, which needs root");
        return EXIT_FAILURE;
    }
    if (!place_make(&c.place, NULL))
        return EXIT_FAILURE;
    c.count = (unsigned)count;
    interrupts_catch();
    ok = run(&c);
    for (unsigned i = 0; i < c.count; i++)
        process_kill(&c.nodes[i].pid);
    if (!ok)
        fprintf(stderr, "kv_scale: the measurement is incomplete\n");
    return process_remove_tree(c.place.dir) && ok ? EXIT_SUCCESS : EXIT_FAILURE;
}
