/*
 * The client of the demo: runs one pass over the records.
 */
#include "cluster_demo_client.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPEATS_MAX 50              /* attempts for one record; then it is an error */
#define SILENCE_NS  (30 * NS_PER_S) /* without any answer; then the client gives up */
#define TENTHS_FROM 10000u          /* records; a smaller pass prints no tenths */
#define TASKS       ((size_t)NODES * WINDOW)
#define LOOK_NS     (200 * NS_PER_MS) /* interval between queries of the ring's progress */
#define STEADY_MAX  ((size_t)1 << 20) /* limit of recorded latencies in a pass of unknown length */

/** A record in progress, with one request at a time. Its index in run.tasks is the id of the
 *  request. */
typedef struct task {
    bool busy;
    bool putting; /* the request is a put; otherwise a get */
    unsigned node;
    unsigned repeats;
    uint32_t place;
    uint64_t begin_ns, sent_ns;
} task;

typedef struct run {
    cluster *c;
    truth *truth;
    work *w;
    progress p;
    task tasks[TASKS];
    size_t idle[TASKS]; /* a stack of the idle tasks */
    size_t idle_count;
    size_t cursor[NODES]; /* index in truth.order; a cursor that all nodes share is the first */
    unsigned in_flight[NODES];
    size_t in_flight_bytes[NODES];
    unsigned turn; /* the next node to send to */
    uint64_t last_ack_ns, last_answer_ns;
    size_t kill_at;
    bool killed, stuck;
    /** Time of the next query of the ring; id of the query in flight, or 0. */
    uint64_t look_at, look_id;
    bool settled; /* the ring is stable: start no new record */
    samples gets, puts;
} run;

/* ---- requests --------------------------------------------------------------------------- */

static const record *record_of(const run *u, const task *t)
{
    return u->truth->in->sorted[t->place];
}

/** Add a task to the requests in flight at its node, or remove it. */
static void count_in(run *u, const task *t)
{
    u->in_flight[t->node]++;
    u->in_flight_bytes[t->node] += record_of(u, t)->key_len + record_of(u, t)->value_len;
}

static void count_out(run *u, const task *t)
{
    u->in_flight[t->node]--;
    u->in_flight_bytes[t->node] -= record_of(u, t)->key_len + record_of(u, t)->value_len;
}

static bool has_capacity(const run *u, unsigned node)
{
    unsigned window = u->w->kind == WORK_STEADY ? STEADY_WINDOW : WINDOW;

    return u->in_flight[node] < window && u->in_flight_bytes[node] < WINDOW_BYTES;
}

/** Returns the version that a put writes. */
static unsigned next_version(const run *u, const task *t)
{
    if (u->w->kind == WORK_STEADY || u->w->kind == WORK_SETTLE)
        return u->truth->version[t->place];
    return u->w->kind == WORK_LOAD ? 1 : 2;
}

static void send(run *u, task *t, bool putting, kv_slice context)
{
    const record *r = record_of(u, t);
    link_end *l = &u->c->nodes[t->node].link;
    head h = {.call = putting ? CALL_PUT : CALL_GET, .id = (uint64_t)(t - u->tasks)};

    t->putting = putting;
    t->sent_ns = now_ns();
    h.key_len = (uint32_t)r->key_len;
    h.context_len = (uint32_t)context.len;
    h.r = putting ? 0 : u->w->r;
    link_begin(l, &h);
    link_add(l, r->key, r->key_len);
    link_add(l, context.data, context.len);
    if (putting) {
        kv_slice prefix = expected_prefix(next_version(u, t));
        link_add(l, prefix.data, prefix.len);
        link_add(l, r->value, r->value_len);
    }
    link_close(l);
}

/** Finds the next record to process through this node. Returns false if there is none. */
static bool next_place(run *u, unsigned node, uint32_t *place)
{
    const work *w = u->w;
    bool reading = w->kind == WORK_READ;
    size_t *cursor = &u->cursor[reading ? node : 0];

    if (w->kind == WORK_STEADY && u->settled)
        return false;
    if (w->kind == WORK_STEADY)
        *cursor %= u->truth->in->unique;
    while (*cursor < u->truth->in->unique) {
        uint32_t next = u->truth->order[(*cursor)++];
        if (w->only == NULL || (reading ? w->only[next] & 1u << node : w->only[next] != 0)) {
            *place = next;
            return true;
        }
    }
    return false;
}

static bool begin_task(run *u, unsigned node)
{
    uint32_t place;

    if (u->idle_count == 0 || !next_place(u, node, &place))
        return false;
    task *t = &u->tasks[u->idle[--u->idle_count]];
    *t = (task){.busy = true, .node = node, .place = place, .begin_ns = now_ns()};
    count_in(u, t);
    send(u, t, u->w->kind == WORK_LOAD, (kv_slice){NULL, 0});
    return true;
}

/** Sends requests to the nodes in turn, until each has as many in flight as allowed. */
static void fill_windows(run *u)
{
    unsigned refused = 0;

    while (refused < NODES) {
        unsigned node = u->turn++ % NODES;
        if (cluster_serves(u->c, node) && has_capacity(u, node) && begin_task(u, node))
            refused = 0;
        else
            refused++;
    }
}

static void end_task(run *u, task *t)
{
    uint64_t took = now_ns() - t->begin_ns;

    if (took > u->w->slowest_ns)
        u->w->slowest_ns = took;
    count_out(u, t);
    t->busy = false;
    u->idle[u->idle_count++] = (size_t)(t - u->tasks);
    u->w->records++;
    if (u->w->kind != WORK_STEADY)
        progress_step(&u->p);
}

static void fault(run *u, task *t, const char *what, int err, kv_slice detail)
{
    expected_report_wrong(u->truth, record_of(u, t), what, err, detail);
    end_task(u, t);
}

/** Starts a record again, at the next node that is available. */
static void repeat(run *u, task *t)
{
    u->truth->doubt[t->place] |= t->putting;
    count_out(u, t);
    for (unsigned i = 0; i < NODES; i++) {
        t->node = (t->node + 1) % NODES;
        if (cluster_serves(u->c, t->node))
            break;
    }
    count_in(u, t);
    if (t->repeats++ >= REPEATS_MAX || !cluster_serves(u->c, t->node))
        fault(u, t, "gave up after too many repeats", KV_OK, (kv_slice){NULL, 0});
    else
        send(u, t, false, (kv_slice){NULL, 0});
}

/* ---- answers ---------------------------------------------------------------------------- */

static void on_put(run *u, task *t, const message *m)
{
    static const kv_slice none = {NULL, 0};
    int err = m->head.err;
    uint64_t now = now_ns();

    samples_add(&u->puts, now - t->sent_ns);
    if (err == KV_EUNCERTAIN) {
        u->w->uncertain++;
        repeat(u, t);
    } else if (err != KV_OK) {
        fault(u, t, "put", err, m->body);
    } else if (m->head.acks < REPLICAS / 2 + 1) {
        fault(u, t, "acknowledged by fewer than two replicas", KV_OK, none);
    } else {
        uint64_t *longest = &u->w->gap_ns[u->killed];
        if (now - u->last_ack_ns > *longest)
            *longest = now - u->last_ack_ns;
        u->last_ack_ns = now;
        u->truth->version[t->place] = (uint8_t)next_version(u, t);
        end_task(u, t);
    }
}

/** Returns the oldest version among the values, or 0 if one of them was never written by the
 *  demo. */
static unsigned common_version(const run *u, const task *t, const message *m)
{
    kv_slice body = m->body, value;
    unsigned version = VERSIONS;

    for (uint32_t i = 0; i < m->head.count; i++) {
        unsigned one = body_next(&body, &value) ? expected_version(record_of(u, t), value) : 0;
        version = one < version ? one : version;
    }
    return m->head.count > 0 ? version : 0;
}

/** Checks the answer of a get in a WORK_READ pass. */
static void judge_read(run *u, task *t, const message *m, unsigned version)
{
    static const kv_slice none = {NULL, 0};
    int err = m->head.err;
    bool older = err == KV_ENOTFOUND || (version > 0 && version < u->truth->version[t->place]);

    if (err == KV_OK && version > 0 && version == u->truth->version[t->place]) {
        if (u->w->allow_outdated)
            u->truth->behind[t->place] &= (uint8_t) ~(1u << t->node);
        end_task(u, t);
    } else if (u->w->allow_outdated && older) {
        u->truth->behind[t->place] |= (uint8_t)(1u << t->node);
        u->w->older++;
        end_task(u, t);
    } else if (err != KV_OK) {
        fault(u, t, "get", err, err == KV_ENOTFOUND || err == KV_ESIBLINGS ? none : m->body);
    } else {
        fault(u, t,
              version > 0 ? "a value older than the acknowledged one" : "a value never written",
              KV_OK, none);
    }
}

static void on_get(run *u, task *t, const message *m)
{
    static const kv_slice none = {NULL, 0};
    int err = m->head.err;
    unsigned version = common_version(u, t, m);

    samples_add(&u->gets, now_ns() - t->sent_ns);
    if (u->w->kind == WORK_READ) {
        judge_read(u, t, m, version);
        return;
    }
    if (err != KV_OK && err != KV_ESIBLINGS && (err != KV_ENOTFOUND || t->repeats == 0)) {
        fault(u, t, "get before a put", err, m->body);
        return;
    }
    if (version < u->truth->version[t->place]) {
        fault(u, t, "a value older than the acknowledged one", KV_OK, none);
        return;
    }
    u->w->twins += err == KV_ESIBLINGS;
    if (u->w->kind == WORK_SETTLE && err == KV_OK)
        end_task(u, t);
    else
        send(u, t, true, m->context);
}

/* ---- the ring --------------------------------------------------------------------------- */

static void look_at_ring(run *u)
{
    static const head h = {.call = CALL_RING};
    static const kv_slice none = {NULL, 0};
    uint64_t now = now_ns();

    if (u->look_id != 0 || now < u->look_at)
        return;
    u->look_id = cluster_send(u->c, u->w->watch, &h, none, none, none);
    u->look_at = now + LOOK_NS;
}

static void on_ring(run *u, const message *m)
{
    kv_ring_status status;

    u->look_id = 0;
    if (m->head.err != KV_OK || m->body.len != sizeof status)
        return; /* the query is repeated later */
    memcpy(&status, m->body.data, sizeof status);
    if (status.stage == KV_RING_MOVING && status.bytes > 0) {
        u->w->moved = status.bytes;
        progress_move(&u->p, (size_t)status.bytes_moved / 1000, (size_t)status.bytes / 1000);
    }
    u->settled = status.stage == KV_RING_SETTLED && status.epoch >= u->w->epoch;
}

/* ---- nodes that have died --------------------------------------------------------------- */

/** Called when the process of a node has ended. Repeats its requests at other nodes. */
static void on_lost(run *u, unsigned node)
{
    static const kv_slice none = {NULL, 0};
    bool expected = u->killed && node == u->w->victim;

    cluster_lost(u->c, node);
    if (!expected)
        expected_report_wrong(u->truth, NULL, "a node has exited unexpectedly", KV_OK, none);
    u->stuck = !expected;
    for (size_t i = 0; i < TASKS; i++) {
        task *t = &u->tasks[i];
        if (!t->busy || t->node != node)
            continue;
        u->w->interrupted_requests++;
        if (u->w->kind == WORK_READ)
            fault(u, t, "get from a node that has died", KV_OK, none);
        else
            repeat(u, t);
    }
}

static void take_answers(run *u, unsigned node)
{
    link_end *l = &u->c->nodes[node].link;
    message m;

    while (link_next(l, &m)) {
        task *t = m.head.id < TASKS ? &u->tasks[m.head.id] : NULL;
        if (m.head.id == u->look_id && m.head.call == CALL_RING)
            on_ring(u, &m);
        if (t == NULL || !t->busy || t->node != node)
            continue;
        u->last_answer_ns = now_ns();
        if (m.head.call == CALL_PUT)
            on_put(u, t, &m);
        else
            on_get(u, t, &m);
    }
    if (link_gone(l) && u->c->nodes[node].pid != 0)
        on_lost(u, node);
}

/* ---- the loop --------------------------------------------------------------------------- */

static void wait_for_answers(run *u)
{
    struct pollfd fds[NODES];

    for (unsigned i = 0; i < NODES; i++) {
        link_end *l = &u->c->nodes[i].link;
        link_flush(l);
        fds[i] = (struct pollfd){l->fd, POLLIN, 0};
        if (link_waiting(l))
            fds[i].events |= POLLOUT;
    }
    poll(fds, NODES, 100);
    for (unsigned i = 0; i < NODES; i++)
        if (fds[i].revents & (POLLIN | POLLHUP | POLLERR))
            link_fill(&u->c->nodes[i].link);
}

static void kill_in_the_middle(run *u)
{
    char line[100];
    unsigned victim = u->w->victim;

    snprintf(line, sizeof line, "kill -9 %d: node %u dies with %u requests in flight",
             (int)u->c->nodes[victim].pid, victim + 1, u->in_flight[victim]);
    cluster_kill(u->c, victim);
    u->killed = true;
    u->last_ack_ns = now_ns();
    progress_say(&u->p, line);
}

static size_t count_records(const cluster *c, const truth *t, const work *w)
{
    unsigned nodes = 0;
    size_t count = 0;

    for (unsigned i = 0; i < NODES; i++)
        nodes |= cluster_serves(c, i) ? 1u << i : 0;
    for (size_t place = 0; place < t->in->unique; place++) {
        unsigned only = w->only == NULL ? nodes : w->only[place];
        if (w->kind != WORK_READ)
            count += only != 0;
        for (unsigned i = 0; i < NODES && w->kind == WORK_READ; i++)
            count += (only & nodes & 1u << i) != 0;
    }
    return count;
}

static bool is_done(const run *u, size_t total)
{
    if (u->w->kind == WORK_STEADY)
        return u->settled && u->idle_count == TASKS;
    return u->p.done >= total;
}

static void turn(run *u)
{
    static const kv_slice none = {NULL, 0};

    fill_windows(u);
    if (u->w->kind == WORK_STEADY && !u->settled)
        look_at_ring(u);
    wait_for_answers(u);
    for (unsigned i = 0; i < NODES; i++)
        /* Its link is read by the function that waits until it has left. */
        if (!u->c->nodes[i].leaving)
            take_answers(u, i);
    if (u->w->killing && !u->killed && u->p.done >= u->kill_at)
        kill_in_the_middle(u);
    if (now_ns() - u->last_answer_ns > SILENCE_NS) {
        expected_report_wrong(u->truth, NULL, "no answer for 30 seconds", KV_OK, none);
        u->stuck = true;
    }
}

static void finish(run *u, uint64_t wrong_before)
{
    number right, bad, moved;
    char outcome[150];
    work *w = u->w;

    w->wall_ns = now_ns() - u->p.begin_ns;
    if (u->killed) /* the victim may have been idle, so that its end was not noticed yet */
        cluster_lost(u->c, w->victim);
    w->wrong = u->truth->wrong - wrong_before;
    show_count(right, w->records - (w->wrong < w->records ? w->wrong : w->records));
    show_count(bad, w->wrong);
    if (w->kind == WORK_STEADY)
        snprintf(outcome, sizeof outcome, "%s transferred; meanwhile %s acknowledged, %s wrong",
                 show_bytes(moved, w->moved), right, bad);
    else
        snprintf(outcome, sizeof outcome, "%s %s, %s wrong", right,
                 w->kind == WORK_READ ? "correct" : "acknowledged", bad);
    progress_end(&u->p, outcome);
    w->gets = row_of(&u->gets, w->what);
    w->puts = row_of(&u->puts, w->what);
}

void client_run(cluster *c, truth *t, work *w)
{
    run *u = calloc(1, sizeof *u);
    size_t total = count_records(c, t, w), kept = w->kind == WORK_STEADY ? STEADY_MAX : 2 * total;
    uint64_t wrong_before = t->wrong;

    if (u == NULL || !samples_begin(&u->gets, kept) || !samples_begin(&u->puts, kept)) {
        expected_report_wrong(t, NULL, "out of memory", KV_OK, (kv_slice){NULL, 0});
    } else {
        u->c = c;
        u->truth = t;
        u->w = w;
        u->kill_at = total / 2;
        for (size_t i = TASKS; i-- > 0;)
            u->idle[u->idle_count++] = i;
        progress_begin(&u->p, w->what, w->kind == WORK_STEADY ? 1 : total,
                       w->kind < WORK_SETTLE && total >= TENTHS_FROM);
        u->last_ack_ns = u->last_answer_ns = now_ns();
        while (!is_done(u, total) && !interrupted() && !u->stuck)
            turn(u);
        finish(u, wrong_before);
    }
    if (u != NULL) {
        samples_free(&u->gets);
        samples_free(&u->puts);
    }
    free(u);
}
