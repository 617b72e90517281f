/*
 * See node_program.h. Uses only what the kv.h of each release in upgrade/releases.h has.
 */
#include "integration/processes/node_program.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "system/base/base.h"

#define VALUE_MAX (8u << 20)

static procs_setup setup;
static const procs_node_kind *kind;
static const procs_steps *steps;
static kv_tcp *tcp;
static kv *db, *strong;
static int log_fd = -1;

static void fatal(const char *what)
{
    perror(what);
    _exit(3);
}

/* --- answers and logs ------------------------------------------------------------------------- */

void procs_node_say(const procs_answer *a)
{
    ssize_t n;

    do
        n = send(PROCS_FD, a, sizeof *a, MSG_NOSIGNAL);
    while (n < 0 && errno == EINTR);
    if (n != (ssize_t)sizeof *a)
        _exit(4); /* the test has ended */
}

static void say_error(uint32_t id, int err)
{
    procs_answer a = {.id = id, .err = err};

    if (err)
        (void)snprintf(a.detail, sizeof a.detail, "%s", kv_error_detail());
    procs_node_say(&a);
}

/** Writes each line with one call, because several threads append. */
static void log_line(void *user, int level, const char *message)
{
    char line[1200];
    struct timespec t;
    int len;

    (void)user;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    len = snprintf(line, sizeof line, "%ld.%03ld %d %s\n", (long)t.tv_sec,
                   t.tv_nsec / (long)KVI_MS_NS, level, message);
    if (len > (int)sizeof line - 1) {
        len = (int)sizeof line - 1;
        line[len - 1] = '\n';
    }
    if (log_fd >= 0 && write(log_fd, line, (size_t)len) < 0)
        fatal("log");
}

/* --- opening the store ------------------------------------------------------------------------ */

static int make_tcp(kv_options *o, kv_transport *transport)
{
    kv_tcp_options t = KV_TCP_OPTIONS_INIT;
    int err;

    t.advertise = o->advertise;
    t.tls = o->tls;
    t.cluster_key = o->cluster_key;
    err = kv_tcp_new(&t, &tcp);
    if (!err)
        err = kv_tcp_transport(tcp, transport);
    o->tls = NULL;
    o->cluster_key = (kv_slice){NULL, 0};
    o->transport = transport;
    return err;
}

static const char *text_or_null(const char *text)
{
    return *text ? text : NULL;
}

static void fill_options(kv_options *o, kv_policy *policy, kv_tls *tls, const char **seeds)
{
    o->flags = (setup.trusted ? KV_TRUSTED_NETWORK : 0u) | (setup.client ? KV_CLIENT : 0u);
    o->memory = setup.memory;
    o->durability = setup.durability;
    o->mode = setup.mode;
    o->workers = setup.workers;
    o->start = setup.start;
    o->log = log_line;
    o->listen = text_or_null(setup.listen);
    o->advertise = text_or_null(setup.advertise);
    for (unsigned i = 0; i < setup.seed_count; i++)
        seeds[i] = setup.seeds[i];
    o->seeds = setup.seed_count > 0 ? seeds : NULL;
    o->seed_count = setup.seed_count;
    if (setup.has_policy) {
        policy->n = setup.n;
        policy->r = setup.r;
        policy->w = setup.w;
        policy->conflict = setup.conflict;
        o->policy = policy;
    }
    if (*setup.ca) {
        tls->ca_file = setup.ca;
        tls->certificate_file = setup.certificate;
        tls->key_file = setup.key;
        o->tls = tls;
    }
    o->cluster_key = (kv_slice){setup.secret_len > 0 ? setup.secret : NULL, setup.secret_len};
}

static int open_strong(void)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = KV_STRONG;
    return kv_space(db, PROCS_STRONG, &policy, &strong);
}

static int open_store(void)
{
    const char *seeds[PROCS_SEEDS_MAX];
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv_tls tls = KV_TLS_INIT;
    int err = KV_OK;

    fill_options(&o, &policy, &tls, seeds);
    if (setup.own_tcp)
        err = make_tcp(&o, &transport);
    if (err)
        return err;
    err = kind->open(&setup, text_or_null(setup.dir), &o, &db);
    return !err && setup.strong ? open_strong() : err;
}

static void free_rest(void)
{
    kv_tcp_free(tcp);
    if (kind->closed)
        kind->closed();
}

/** Closes and frees everything, so that leaks are detected. */
static int close_store(void)
{
    int err = kv_close(strong);

    if (!err)
        err = kv_close(db);
    db = strong = NULL;
    free_rest();
    return err;
}

/* --- requests --------------------------------------------------------------------------------- */

static void done(void *user, uint64_t ticket, int err, const kv_result *r)
{
    procs_answer a = {.id = (uint32_t)(uintptr_t)user, .err = err};

    (void)ticket;
    if (err)
        (void)snprintf(a.detail, sizeof a.detail, "%s", kv_error_detail());
    a.u.op.acks = r->acks;
    a.u.op.primaries = r->primaries;
    a.u.op.fallbacks = r->fallbacks;
    a.u.op.durability = r->durability;
    a.u.op.count = r->count;
    for (uint32_t i = 0; i < r->count && i < PROCS_VALUES_MAX; i++)
        procs_value_read(&a.u.op.values[i], r->values[i].data, r->values[i].len);
    /* A context is left out if it has grown too long, which takes more than a hundred restarts. */
    a.u.op.context_len = r->context.len <= PROCS_CONTEXT_MAX ? (uint16_t)r->context.len : 0;
    if (a.u.op.context_len > 0)
        memcpy(a.u.op.context, r->context.data, r->context.len);
    procs_node_say(&a);
}

static void submit(const procs_request *q)
{
    static unsigned char value[VALUE_MAX];
    kv_request k = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    int err;

    op.flags = q->flags;
    op.durability = q->durability;
    op.condition = q->condition;
    op.r = q->r;
    op.w = q->w;
    op.timeout_ms = q->timeout_ms;
    op.ttl_ms = q->ttl_ms;
    op.context = (kv_slice){q->context, q->context_len};
    k.call = q->call;
    k.key = (kv_slice){q->key, q->key_len};
    if (q->call == PROCS_PUT)
        k.value = (kv_slice){value, procs_value_write(value, q->text, q->value_len)};
    k.op = &op;
    err = kv_submit(q->strong ? strong : db, &k, done, (void *)(uintptr_t)q->id, NULL);
    if (err)
        say_error(q->id, err);
}

static void say_members(uint32_t id)
{
    procs_answer a = {.id = id};
    kv_member init = KV_MEMBER_INIT;

    for (size_t i = 0; i < PROCS_MEMBERS_MAX; i++)
        a.u.members.items[i] = init;
    a.u.members.count = PROCS_MEMBERS_MAX;
    a.err = kv_members(db, a.u.members.items, &a.u.members.count);
    procs_node_say(&a);
}

static void say_figures(uint32_t id, uint8_t call)
{
    procs_answer a = {.id = id};
    kv_statistics all = KV_STATISTICS_INIT;
    kv_tcp_statistics net = KV_TCP_STATISTICS_INIT;

    if (call == PROCS_STATISTICS) {
        a.err = kv_stats(db, &all);
        a.u.statistics = all;
    } else {
        a.err = tcp ? kv_tcp_stats(tcp, &net) : KV_ENOTSUP;
        a.u.tcp = net;
    }
    procs_node_say(&a);
}

static void walk(const procs_request *q)
{
    procs_answer a = {.id = q->id};
    kv_range range = KV_RANGE_INIT;
    kv_iter *it;

    range.prefix = (kv_slice){q->key, q->key_len};
    a.err = kv_iter_open(db, &range, &it);
    if (a.err) {
        say_error(q->id, a.err);
        return;
    }
    while ((a.err = kv_iter_next(it, NULL)) == KV_OK)
        a.u.walked++;
    if (a.err == KV_ENOTFOUND)
        a.err = KV_OK;
    else
        (void)snprintf(a.detail, sizeof a.detail, "%s", kv_error_detail());
    kv_iter_close(it);
    procs_node_say(&a);
}

static void repair(const procs_request *q)
{
    procs_answer a = {.id = q->id};
    kv_repair_report report = KV_REPAIR_REPORT_INIT;

    a.err = kv_repair(db, NULL, &report);
    a.u.repair = report;
    procs_node_say(&a);
}

static void inspect(const procs_request *q)
{
    procs_answer a = {.id = q->id, .err = KV_ENOTSUP};

    if (kind->inspect)
        kind->inspect(db, q, &a);
    procs_node_say(&a);
}

static void close_and_end(uint32_t id)
{
    int err;

    if (steps)
        steps->end_all();
    err = close_store();
    say_error(id, err);
    exit(err ? 5 : 0); /* runs LeakSanitizer */
}

static void answer(const procs_request *q)
{
    switch (q->call) {
    case PROCS_GET:
    case PROCS_PUT:
    case PROCS_DELETE:
        submit(q);
        break;
    case PROCS_MEMBERS:
        say_members(q->id);
        break;
    case PROCS_STATISTICS:
    case PROCS_TCP:
        say_figures(q->id, q->call);
        break;
    case PROCS_WALK:
        walk(q);
        break;
    case PROCS_REPAIR:
        repair(q);
        break;
    case PROCS_STORED:
    case PROCS_SWEEP:
    case PROCS_DISK:
        inspect(q);
        break;
    case PROCS_STEP:
        steps->begin(db, q);
        break;
    case PROCS_CLOSE:
        close_and_end(q->id);
        break;
    default:
        fatal("an unknown request");
    }
}

/* --- starting and stopping -------------------------------------------------------------------- */

/** Receives a request. Returns false if there is none. */
static bool hear(void *out, size_t len, int flags)
{
    ssize_t n;

    do
        n = recv(PROCS_FD, out, len, flags);
    while (n < 0 && errno == EINTR);
    if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
        return false;
    if (n != (ssize_t)len)
        _exit(4); /* the test has ended */
    return true;
}

/** Runs one iteration of the host application's event loop. */
static void turn(void)
{
    struct pollfd fds[2] = {{PROCS_FD, POLLIN, 0}, {kv_pollfd(db), POLLIN, 0}};
    procs_request q;
    int64_t wait_ns;
    int err = kv_step(db, 0);

    if (err)
        fatal("kv_step");
    wait_ns = kv_next_deadline(db);
    if (poll(fds, fds[1].fd >= 0 ? 2 : 1,
             wait_ns < 0 ? -1 : (int)(((uint64_t)wait_ns + KVI_MS_NS - 1) / KVI_MS_NS)) < 0 &&
        errno != EINTR)
        fatal("poll");
    while (hear(&q, sizeof q, MSG_DONTWAIT))
        answer(&q);
}

void procs_node_serve_steps(const procs_steps *of)
{
    steps = of;
}

int procs_node_main(const procs_node_kind *of)
{
    procs_request q;
    int err;

    kind = of;
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)hear(&setup, sizeof setup, 0);
    log_fd = open(setup.log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    err = open_store();
    say_error(0, err);
    if (err) {
        (void)close_store();
        return 0;
    }
    if (setup.mode == KV_STEPPED)
        while (true)
            turn();
    while (hear(&q, sizeof q, 0))
        answer(&q);
    return 0;
}
