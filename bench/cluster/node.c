/*
 * kv_node: a store that generates a load on itself.
 *
 * libkv is a library, so its load comes from the program that contains it. Requests are made with
 * kv_submit(), and the callback of each one begins the next. So the whole load runs on the store's
 * own thread. That includes the first requests, which are begun by the callback of a get. A load
 * with frames runs on the main thread instead, which steps the store.
 */
#include "cluster/node.h"

#include <kv.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "cluster/fixed_rate.h"
#include "cluster/large_puts.h"
#include "cluster/serializable.h"
#include "cluster/watcher.h"
#include "common/socket_io.h"
#include "common/temp_store.h"
#include "system/base/base.h"

#define FIRST_LIMIT_NS (30 * KVI_SECOND_NS)
#define FIRST_PAUSE_NS ((long)KVI_MS_NS)
#define STEP_NS        KVI_MS_NS
#define NS_PER_S       KVI_SECOND_NS
#define LEAVE_LIMIT_MS 1800000u
#define MEMBERS_MAX    16

typedef struct node_run node_run;

typedef struct slot {
    node_run *run;
    uint64_t number, begun_ns;
    /* For counter loads: the value that is being put, or 0 while the current one is fetched. */
    uint64_t counter;
} slot;

/** A running load. Only the store's thread uses it, except for `over`. */
struct node_run {
    kv *db;
    const load *load;
    meter meter;
    unsigned in_flight;
    slot slots[LOAD_IN_FLIGHT_MAX];
    unsigned char value[2 * LOAD_VALUE_MAX];
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool over; /* protected by lock */
};

/* ---- a load ----------------------------------------------------------------------------- */

static void ended(void *user, uint64_t ticket, int err, const kv_result *result);

static void describe(char *text, size_t capacity, int err)
{
    const char *detail = kv_error_detail();
    snprintf(text, capacity, "%s%s%s", kv_strerror(err), *detail == '\0' ? "" : ": ", detail);
}

static void submit(slot *s, uint8_t call, kv_slice value, kv_op *op)
{
    node_run *r = s->run;
    char key[RECORD_KEY_LEN];
    char error[LOAD_ERROR_MAX];
    kv_request q = KV_REQUEST_INIT;
    record_key(key, s->number);
    op->timeout_ms = r->load->timeout_ms;
    q.op = op;
    q.call = call;
    q.key = (kv_slice){key, sizeof key};
    q.value = value;
    q.delta = call == KV_REQUEST_ADD ? 1 : 0;
    int err = kv_submit(r->db, &q, ended, s, NULL);
    if (err == KV_OK) {
        r->in_flight++;
        return;
    }
    describe(error, sizeof error, err);
    meter_done(&r->meter, s->begun_ns, clock_ns(), error);
}

/** value has space for twice the load's size. The first half of a record's value is random. */
static void make_value(unsigned char *value, const load *l, uint64_t number)
{
    record_value(value, l->random_values ? 2 * l->value_size : l->value_size, l->seed, number);
}

static void begin_next(slot *s, uint64_t now)
{
    node_run *r = s->run;
    const load *l = r->load;
    kv_op op = KV_OP_INIT;
    kv_slice value = {NULL, 0};
    if (!meter_next(&r->meter, &s->number))
        return;
    s->begun_ns = now;
    s->counter = 0;
    if (!l->put || l->counts) {
        op.r = l->r;
        submit(s, KV_REQUEST_GET, value, &op);
        return;
    }
    if (l->adds) {
        submit(s, KV_REQUEST_ADD, value, &op);
        return;
    }
    if (!l->serializable)
        op.flags = KV_OVERWRITE; /* without reading first, as the other systems do */
    op.w = l->w;
    make_value(r->value, l, s->number);
    value = (kv_slice){r->value, l->value_size};
    submit(s, KV_REQUEST_PUT, value, &op);
}

/** Handles an answer of a counter load. Returns false if the next step of the request was begun. */
static bool add_one(slot *s, int err, const kv_result *result)
{
    kv_op op = KV_OP_INIT;
    kv_slice value = {NULL, 0};
    if (s->counter > 0 && err == KV_OK && s->counter > s->run->meter.out->counter)
        s->run->meter.out->counter = s->counter;
    if (s->counter > 0 && err != KV_ECONFLICT)
        return true;
    if (s->counter > 0) { /* another client was faster */
        s->counter = 0;
        submit(s, KV_REQUEST_GET, value, &op);
        return false;
    }
    if (err != KV_OK && err != KV_ENOTFOUND)
        return true;
    if (err == KV_OK)
        memcpy(&s->counter, result->values[0].data, sizeof s->counter);
    s->counter++;
    value = (kv_slice){&s->counter, sizeof s->counter};
    op.context = result->context;
    submit(s, KV_REQUEST_PUT, value, &op);
    return false;
}

static void end_where_idle(node_run *r)
{
    if (r->in_flight > 0)
        return;
    pthread_mutex_lock(&r->lock);
    r->over = true;
    pthread_cond_signal(&r->changed);
    pthread_mutex_unlock(&r->lock);
}

static bool is_right(const slot *s, const kv_result *result)
{
    const load *l = s->run->load;
    return l->put || (result->count == 1 &&
                      record_is_value(result->values[0].data, result->values[0].len, s->run->value,
                                      l->value_size, l->seed, s->number));
}

/** The kv_done_fn of each request. */
static void ended(void *user, uint64_t ticket, int err, const kv_result *result)
{
    slot *s = user;
    node_run *r = s->run;
    char error[LOAD_ERROR_MAX] = "a value is wrong";
    bool well = err == KV_OK && is_right(s, result);
    uint64_t now = clock_ns();
    (void)ticket;
    if (err != KV_OK)
        describe(error, sizeof error, err);
    r->in_flight--;
    if (!r->load->counts || add_one(s, err, result)) {
        meter_done(&r->meter, s->begun_ns, now, well ? NULL : error);
        if (r->load->frame_ns == 0)
            begin_next(s, now);
    }
    end_where_idle(r);
}

/** The kv_done_fn of the initial get, which begins the load. */
static void begin_all(void *user, uint64_t ticket, int err, const kv_result *result)
{
    node_run *r = user;
    (void)ticket;
    (void)err; /* the key may not exist */
    (void)result;
    for (unsigned i = 0; i < r->load->in_flight; i++)
        begin_next(&r->slots[i], clock_ns());
    end_where_idle(r);
}

static int run_on_store_thread(node_run *r)
{
    kv_request q = KV_REQUEST_INIT;
    q.call = KV_REQUEST_GET;
    q.key = (kv_slice){"first", 5};
    int err = kv_submit(r->db, &q, begin_all, r, NULL);
    pthread_mutex_lock(&r->lock);
    while (err == KV_OK && !r->over)
        pthread_cond_wait(&r->changed, &r->lock);
    pthread_mutex_unlock(&r->lock);
    return err;
}

/* ---- a host that steps its store -------------------------------------------------------- */

/** Waits until a stepped store has work, at most for wait_ns. Returns whether `other`, a descriptor
 *  or -1, is readable. */
static bool poll_store(kv *db, int other, uint64_t wait_ns)
{
    struct pollfd fds[2] = {{kv_pollfd(db), POLLIN, 0}, {other, POLLIN, 0}};
    int64_t due = kv_next_deadline(db);
    if (due >= 0 && (uint64_t)due < wait_ns)
        wait_ns = (uint64_t)due;
    const struct timespec wait = {(time_t)(wait_ns / NS_PER_S), (long)(wait_ns % NS_PER_S)};
    return ppoll(fds, 2, &wait, NULL) > 0 && fds[1].revents != 0;
}

/** Runs one frame. It lasts longer if its requests have not ended. */
static int run_frame(node_run *r, uint64_t begin)
{
    uint64_t end = begin + r->load->frame_ns, now = begin, spent = 0;
    int err = KV_OK;
    for (unsigned i = 0; i < r->load->in_flight; i++)
        begin_next(&r->slots[i], begin);
    while (err == KV_OK && (now < end || r->in_flight > 0)) {
        err = kv_step(r->db, STEP_NS);
        uint64_t stepped = clock_ns();
        spent += stepped - now;
        poll_store(r->db, -1, stepped < end ? end - stepped : STEP_NS);
        now = clock_ns();
    }
    if (begin >= r->meter.from_ns)
        latency_add(&r->meter.out->latency, spent);
    return err;
}

static int run_frames(node_run *r)
{
    int err = KV_OK;
    for (uint64_t now = clock_ns(); err == KV_OK && meter_tick(&r->meter, now); now = clock_ns())
        err = run_frame(r, now);
    return err;
}

/** Gets the number that a load of additions has left. */
static int read_sum(kv *db, const load *l, uint64_t *out)
{
    char key[RECORD_KEY_LEN];
    char text[sizeof "-9223372036854775808"];
    kv_result r = KV_RESULT_INIT;
    record_key(key, l->base);
    int err = kv_get(db, key, sizeof key, NULL, &r);
    if (err == KV_OK) {
        snprintf(text, sizeof text, "%.*s", (int)r.values[0].len, (const char *)r.values[0].data);
        *out = strtoull(text, NULL, 10);
    }
    kv_result_free(&r);
    return err;
}

static int run_load(kv *db, const load *l, load_outcome *out)
{
    node_run *r = calloc(1, sizeof *r);
    if (r == NULL)
        return KV_ENOMEM;
    r->db = db;
    r->load = l;
    for (unsigned i = 0; i < l->in_flight; i++)
        r->slots[i].run = r;
    pthread_mutex_init(&r->lock, NULL);
    pthread_cond_init(&r->changed, NULL);
    meter_start(&r->meter, l, out);
    int err = l->frame_ns > 0 ? run_frames(r) : run_on_store_thread(r);
    meter_stop(&r->meter);
    pthread_cond_destroy(&r->changed);
    pthread_mutex_destroy(&r->lock);
    free(r);
    return err == KV_OK && l->adds && out->failed == 0 ? read_sum(db, l, &out->counter) : err;
}

/* ---- the process ------------------------------------------------------------------------ */

static int put_first(kv *db)
{
    const struct timespec pause = {0, FIRST_PAUSE_NS};
    uint64_t begin = clock_ns();
    int err;
    while ((err = kv_put(db, "first", 5, "1", 1, NULL, NULL)) != KV_OK &&
           clock_ns() - begin < FIRST_LIMIT_NS)
        nanosleep(&pause, NULL);
    return err;
}

static int look(kv *db, node_answer *a)
{
    kv_ring_status s = KV_RING_STATUS_INIT;
    kv_member members[MEMBERS_MAX];
    size_t count = MEMBERS_MAX;
    for (size_t i = 0; i < count; i++)
        members[i] = (kv_member)KV_MEMBER_INIT;
    int err = kv_ring_progress(db, NULL, &s);
    if (err == KV_OK)
        err = kv_members(db, members, &count);
    for (size_t i = 0; err == KV_OK && i < count && i < MEMBERS_MAX; i++)
        a->members += members[i].weight > 0;
    a->settled = s.stage == KV_RING_SETTLED && s.waiting == 0;
    a->bytes = s.bytes;
    return err;
}

static int scan(kv *db, const load *l, load_outcome *out)
{
    unsigned char value[2 * LOAD_VALUE_MAX];
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;
    uint64_t number;
    int err = kv_iter_open(db, NULL, &it);
    if (err != KV_OK)
        return err;
    while ((err = kv_iter_next(it, &e)) == KV_OK) {
        if (!record_number(e.key.data, e.key.len, &number))
            continue;
        make_value(value, l, number);
        out->all += e.value.len == l->value_size && memcmp(e.value.data, value, e.value.len) == 0;
    }
    kv_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static int leave(kv *db)
{
    kv_op op = KV_OP_INIT;
    op.timeout_ms = LEAVE_LIMIT_MS;
    return kv_leave(db, &op);
}

static int change_policy(kv *db, const node_command *c)
{
    const kv_policy policy = {.size = sizeof policy, .n = c->n, .r = c->r};
    const kv_ring_change change = {
        .size = sizeof change, .what = KV_RING_POLICY, .space = "", .policy = &policy};
    kv_plan plan = {.size = sizeof plan, .changes = &change, .change_count = 1};
    int err = kv_ring_plan(db, &plan, NULL);
    return err == KV_OK ? kv_ring_commit(db, &plan, NULL) : err;
}

static int read_totals(kv *db, node_answer *a)
{
    kv_statistics s = KV_STATISTICS_INIT;
    int err = kv_stats(db, &s);
    a->written = s.log_bytes + s.flush_bytes + s.compaction_write_bytes;
    a->merged = s.compaction_write_bytes;
    a->received = s.bytes_received;
    a->fetched = s.sync_received;
    return err;
}

static int obey(kv *db, watcher *w, const node_command *c, node_answer *a)
{
    if (c->call == NODE_FIRST)
        return put_first(db);
    if (c->call == NODE_LOOK)
        return look(db, a);
    if (c->call == NODE_SCAN)
        return scan(db, &c->load, &a->out);
    if (c->call == NODE_LEAVE)
        return leave(db);
    if (c->call == NODE_POLICY)
        return change_policy(db, c);
    if (c->call == NODE_TOTALS)
        return read_totals(db, a);
    if (c->call == NODE_WATCH)
        return watcher_open(w, db, &c->load);
    if (c->call == NODE_AWAIT)
        return watcher_await(w, &c->load, &a->at_ns);
    if (c->call == NODE_CHANGE)
        return watcher_change(db, &c->load, &a->at_ns);
    if (c->call == NODE_ROLE)
        return serializable_is_sequencer(db, &a->is_sequencer);
    if (c->load.transacts)
        return serializable_transact(db, &c->load, &a->out);
    large_puts beside;
    int err = large_puts_start(&beside, db, &c->load);
    if (err != KV_OK)
        return err;
    err =
        c->load.rate > 0 ? fixed_rate_run(db, &c->load, &a->out) : run_load(db, &c->load, &a->out);
    int late = large_puts_end(&beside);
    return err != KV_OK ? err : late;
}

static int open_node(const node_setup *setup, kv **out)
{
    static const char key[] = "the key of a cluster on loopback";
    const char *seeds[1] = {setup->seed};
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    if (setup->tls)
        o.cluster_key = (kv_slice){key, sizeof key - 1};
    else
        o.flags = KV_TRUSTED_NETWORK; /* loopback in plain text, as for the other systems */
    if (setup->tuned)
        o.compression = KV_COMPRESS_NONE;
    if (setup->stepped) {
        o.mode = KV_STEPPED;
        o.workers = 1;
    }
    o.memory = setup->memory;
    o.durability = setup->durability;
    policy.mode = setup->mode;
    policy.n = setup->n;
    o.policy = &policy;
    o.listen = setup->listen;
    o.start = setup->seed[0] == '\0' ? KV_CREATE : KV_JOIN;
    if (o.start == KV_JOIN) {
        o.seeds = seeds;
        o.seed_count = 1;
    }
    return kv_open(setup->dir, &o, out);
}

static int fail(const char *what, int err)
{
    fprintf(stderr, "kv_bench: node: %s: %s: %s\n", what, kv_strerror(err), kv_error_detail());
    return 1;
}

/** Waits for a command, and steps the store meanwhile if it has no thread. */
static bool receive_command(kv *db, bool stepped, node_command *c)
{
    while (stepped && kv_step(db, STEP_NS) == KV_OK && !poll_store(db, STDIN_FILENO, NS_PER_S))
        continue;
    return transfer_receive(STDIN_FILENO, c, sizeof *c);
}

static int serve(kv *db, bool stepped, node_command *c, node_answer *a)
{
    watcher w = {NULL, 0};
    while (receive_command(db, stepped, c)) {
        memset(a, 0, sizeof *a);
        a->err = obey(db, &w, c, a);
        if (a->err != KV_OK)
            fail("a call", a->err);
        if (!transfer_send(STDIN_FILENO, a, sizeof *a))
            break;
    }
    watcher_close(&w);
    int err = kv_close(db);
    return err == KV_OK ? 0 : fail("kv_close", err);
}

int main(void)
{
    node_setup setup;
    kv *db;
    if (!transfer_receive(STDIN_FILENO, &setup, sizeof setup)) {
        fprintf(stderr, "%s: only kv_bench --cluster can start this program\n", NODE_PROGRAM);
        return 2;
    }
    int err = open_node(&setup, &db);
    if (err != KV_OK)
        return fail("kv_open", err);
    node_command *c = malloc(sizeof *c);
    node_answer *a = malloc(sizeof *a);
    int status =
        c == NULL || a == NULL ? fail("starting", KV_ENOMEM) : serve(db, setup.stepped, c, a);
    free(c);
    free(a);
    return status;
}
