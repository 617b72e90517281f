/*
 * A node of the demo's cluster.
 */
#include "cluster_demo_node.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>

#include "cluster_demo_partition.h"
#include "cluster_demo_protocol.h"
#include "measure.h"

#define MEMBERS_MAX 16
#define NO_FD_MS    1 /* polling interval if the transport has no descriptor */
#define LOOK_MS     100
#define LEAVE_MS    180000 /* a busy machine needs more than a minute */
#define REPAIR_MS   25000  /* enough time to rebuild Merkle trees after damage */

typedef struct node {
    link_end link;
    node_settings settings;
    FILE *log;
    kv_tcp *tcp;
    partition_net net;
    kv *db; /* NULL: closed */
    bool closed;
} node;

/** A submitted request. */
typedef struct pending {
    node *n;
    uint64_t id;
    uint8_t call;
} pending;

/* ---- answers ---------------------------------------------------------------------------- */

static void answer(node *n, const message *m, int err, const void *body, size_t body_len)
{
    head h = {.id = m->head.id, .call = m->head.call, .err = err};

    link_begin(&n->link, &h);
    if (err != KV_OK)
        link_add(&n->link, kv_error_detail(), strlen(kv_error_detail()));
    else
        link_add(&n->link, body, body_len);
    link_close(&n->link);
}

/** The callback of submitted requests. Runs inside kv_step() or kv_close(). */
static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    pending *p = user;
    link_end *l = &p->n->link;
    bool has_values = p->call == CALL_GET && (err == KV_OK || err == KV_ESIBLINGS);
    head h = {.id = p->id, .call = p->call, .err = err, .acks = result->acks};

    (void)ticket;
    h.context_len = (uint32_t)result->context.len;
    h.count = has_values ? result->count : 0;
    link_begin(l, &h);
    link_add(l, result->context.data, result->context.len);
    for (uint32_t i = 0; i < h.count; i++) {
        uint32_t len = (uint32_t)result->values[i].len;
        link_add(l, &len, sizeof len);
        link_add(l, result->values[i].data, len);
    }
    if (!has_values && err != KV_OK)
        link_add(l, kv_error_detail(), strlen(kv_error_detail()));
    link_close(l);
    free(p);
}

/* ---- requests --------------------------------------------------------------------------- */

static void log_line(void *user, int level, const char *text)
{
    static const char *const names[] = {"", "error", "warning", "info", "debug"};
    FILE *log = user;

    if (level <= KV_LOG_INFO) {
        fprintf(log, "%s: %s\n", names[level], text);
        fflush(log);
    }
}

static int open_network(node *n, kv_transport *out)
{
    const node_settings *s = &n->settings;
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    kv_transport tcp = KV_TRANSPORT_INIT;
    int err;

    if (!s->plain)
        o.cluster_key = (kv_slice){s->key, sizeof s->key};
    err = kv_tcp_new(&o, &n->tcp);
    if (err == KV_OK)
        err = kv_tcp_transport(n->tcp, &tcp);
    if (err == KV_OK)
        partition_net_init(&n->net, &tcp, out);
    return err;
}

static int open_store(node *n, const message *m)
{
    const char *seed = n->settings.seed;
    char log[NODE_PATH_MAX + 8];
    kv_options o = KV_OPTIONS_INIT;
    kv_transport transport = KV_TRANSPORT_INIT;
    int err;

    if (n->db != NULL || m->body.len != sizeof n->settings)
        return KV_EINVAL;
    memcpy(&n->settings, m->body.data, sizeof n->settings);
    snprintf(log, sizeof log, "%s.log", n->settings.dir);
    if (n->log == NULL)
        n->log = fopen(log, "a");
    err = open_network(n, &transport);
    if (err != KV_OK)
        return err;
    o.mode = KV_STEPPED;
    o.workers = 2; /* so that other requests continue during a sync */
    o.memory = n->settings.memory;
    o.listen = n->settings.listen;
    o.transport = &transport;
    o.start = *seed == '\0' ? KV_CREATE : KV_JOIN;
    o.seeds = &seed;
    o.seed_count = *seed == '\0' ? 0 : 1;
    o.flags = n->settings.plain ? KV_TRUSTED_NETWORK : 0;
    o.log = n->log != NULL ? log_line : NULL;
    o.user = n->log;
    return kv_open(n->settings.dir, &o, &n->db);
}

static void submit(node *n, const message *m)
{
    kv_op op = KV_OP_INIT;
    kv_request request = KV_REQUEST_INIT;
    pending *p = malloc(sizeof *p);
    int err = KV_ENOMEM;

    op.r = m->head.r;
    op.w = m->head.w;
    op.context = m->context;
    request.call = m->head.call == CALL_GET ? KV_REQUEST_GET : KV_REQUEST_PUT;
    request.key = m->key;
    request.value = m->body;
    request.op = &op;
    if (p != NULL) {
        *p = (pending){n, m->head.id, m->head.call};
        err = kv_submit(n->db, &request, on_done, p, NULL);
    }
    if (err != KV_OK) {
        free(p);
        answer(n, m, err, NULL, 0);
    }
}

static void report_members(node *n, const message *m)
{
    kv_member members[MEMBERS_MAX];
    size_t count = MEMBERS_MAX;
    int err;

    for (size_t i = 0; i < MEMBERS_MAX; i++)
        members[i] = (kv_member)KV_MEMBER_INIT;
    err = kv_members(n->db, members, &count);
    answer(n, m, err, members, (count < MEMBERS_MAX ? count : MEMBERS_MAX) * sizeof *members);
}

static void report_replicas(node *n, const message *m)
{
    kv_replica replicas[MEMBERS_MAX];
    size_t count = MEMBERS_MAX;
    int err;

    for (size_t i = 0; i < MEMBERS_MAX; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    err = kv_explain(n->db, m->key.data, m->key.len, NULL, replicas, &count);
    answer(n, m, err, replicas, (count < MEMBERS_MAX ? count : MEMBERS_MAX) * sizeof *replicas);
}

static void report_figures(node *n, const message *m)
{
    figures f = {KV_STATISTICS_INIT, KV_TCP_STATISTICS_INIT, n->net.dropped, 0, 0};
    struct rusage used;
    struct timespec cpu;
    int err = kv_stats(n->db, &f.store);

    if (err == KV_OK)
        err = kv_tcp_stats(n->tcp, &f.net);
    if (clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu) == 0)
        f.cpu_ns = (uint64_t)(cpu.tv_sec * NS_PER_S + cpu.tv_nsec);
    if (getrusage(RUSAGE_SELF, &used) == 0)
        f.memory_bytes = (uint64_t)used.ru_maxrss * 1024;
    answer(n, m, err, &f, sizeof f);
}

/* ---- the ring --------------------------------------------------------------------------- */

static kv_op within(uint32_t timeout_ms)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = timeout_ms;
    return op;
}

static void report_ring(node *n, const message *m)
{
    kv_ring_status status = KV_RING_STATUS_INIT;
    const kv_op op = within(LOOK_MS);

    answer(n, m, kv_ring_progress(n->db, &op, &status), &status, sizeof status);
}

static void leave(node *n, const message *m)
{
    const kv_op op = within(LEAVE_MS);

    answer(n, m, kv_leave(n->db, &op), NULL, 0);
}

static void lose(node *n, const message *m)
{
    uint64_t member = 0;

    if (m->body.len == sizeof member)
        memcpy(&member, m->body.data, sizeof member);
    answer(n, m, kv_ring_lose(n->db, member, NULL), NULL, 0);
}

static void repair(node *n, const message *m)
{
    kv_repair_report report = KV_REPAIR_REPORT_INIT;
    const kv_op op = within(REPAIR_MS);

    answer(n, m, kv_repair(n->db, &op, &report), &report, sizeof report);
}

static void verify(node *n, const message *m)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    int err = kv_verify(n->db, &report);

    answer(n, m, err == KV_ECORRUPT ? KV_OK : err, &report, sizeof report);
}

static void close_store(node *n, const message *m)
{
    int err = kv_close(n->db); /* ends the requests in flight first */

    n->db = NULL;
    n->closed = true;
    answer(n, m, err, NULL, 0);
}

static void serve(node *n, const message *m)
{
    if (m->head.call == CALL_OPEN) {
        int err = open_store(n, m);
        answer(n, m, err, NULL, 0);
    } else if (n->db == NULL) {
        answer(n, m, KV_EINVAL, NULL, 0);
    } else if (m->head.call == CALL_GET || m->head.call == CALL_PUT) {
        submit(n, m);
    } else if (m->head.call == CALL_MEMBERS) {
        report_members(n, m);
    } else if (m->head.call == CALL_EXPLAIN) {
        report_replicas(n, m);
    } else if (m->head.call == CALL_CUT) {
        answer(n, m, partition_net_set(&n->net, m->body) ? KV_OK : KV_EINVAL, NULL, 0);
    } else if (m->head.call == CALL_FIGURES) {
        report_figures(n, m);
    } else if (m->head.call == CALL_RING) {
        report_ring(n, m);
    } else if (m->head.call == CALL_LEAVE) {
        leave(n, m);
    } else if (m->head.call == CALL_LOSE) {
        lose(n, m);
    } else if (m->head.call == CALL_REPAIR) {
        repair(n, m);
    } else if (m->head.call == CALL_VERIFY) {
        verify(n, m);
    } else {
        close_store(n, m);
    }
}

/* ---- the loop --------------------------------------------------------------------------- */

/** Sleeps until a request arrives, the link accepts more bytes, or the store has work. */
static void wait_for_work(node *n)
{
    struct pollfd fds[2] = {{n->link.fd, POLLIN, 0}, {-1, POLLIN, 0}};
    int64_t ns = -1;

    if (link_waiting(&n->link))
        fds[0].events |= POLLOUT;
    if (n->db != NULL) {
        fds[1].fd = kv_pollfd(n->db);
        ns = kv_next_deadline(n->db);
        if (fds[1].fd < 0 && (ns < 0 || ns > NO_FD_MS * NS_PER_MS))
            ns = NO_FD_MS * NS_PER_MS;
    }
    struct timespec limit = {(time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)};
    ppoll(fds, 2, ns < 0 ? NULL : &limit, NULL);
    if (fds[0].revents & (POLLIN | POLLHUP | POLLERR))
        link_fill(&n->link);
}

static void turn(node *n)
{
    message m;

    wait_for_work(n);
    while (!n->closed && link_next(&n->link, &m))
        serve(n, &m);
    if (n->db != NULL)
        kv_step(n->db, 0);
    link_flush(&n->link);
}

int node_run(int fd)
{
    node *n = calloc(1, sizeof *n);
    int err = KV_OK;

    if (n == NULL)
        return 1;
    prctl(PR_SET_PDEATHSIG, SIGKILL); /* ends this process even if the demo could not */
    /* Control-C reaches all processes in the foreground; the demo handles it */
    signal(SIGINT, SIG_IGN);
    signal(SIGPIPE, SIG_IGN);
    link_init(&n->link, fd);
    while (!link_gone(&n->link) && !(n->closed && !link_waiting(&n->link)))
        turn(n);
    if (n->db != NULL)
        err = kv_close(n->db);
    kv_tcp_free(n->tcp);
    if (n->log != NULL)
        fclose(n->log);
    link_deinit(&n->link);
    free(n);
    return err != KV_OK;
}
