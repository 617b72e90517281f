/*
 * Blocking calls of a client that step its node themselves (lib/cluster/node/loan.h), over TCP to
 * one member. The client logs each request, so the log callback shows which thread has run it.
 */
#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>

#include "support/check.h"
#include "support/ports.h"
#include "support/rng.h"
#include "support/tags.h"
#include "unit/system/os/in_child.h"

#define CALLS   200u /* many times as many as precede a loan */
#define THREADS 3u
#define ROUNDS  30u

static char address[32];
static kv *member, *client;
static sem_t logged_elsewhere;
static atomic_uint faults; /* of threads that may not end the test */

static thread_local bool is_caller;
static thread_local unsigned lines;       /* that were logged on this thread */
static thread_local bool calls_from_log;  /* the log function makes a blocking call */
static thread_local int outcome_from_log; /* of that call */

static void on_members_log(void *user, int level, const char *line)
{
    (void)user, (void)level, (void)line;
    lines++;
}

static void on_log(void *user, int level, const char *line)
{
    on_members_log(user, level, line);
    if (calls_from_log)
        outcome_from_log = kv_get(client, "k", 1, NULL, NULL);
    if (!is_caller && strstr(line, "tcp-"))
        (void)sem_post(&logged_elsewhere);
}

static kv_options options(unsigned flags)
{
    kv_options o = KV_OPTIONS_INIT;

    o.flags = flags | KV_TRUSTED_NETWORK | KV_LOG_REQUESTS;
    o.timeout_ms = 60000;
    o.log = on_log;
    return o;
}

static void open_client(const kv_transport *transport)
{
    const char *seed = address;
    kv_options o = options(KV_CLIENT);

    o.seeds = &seed;
    o.seed_count = 1;
    o.transport = transport;
    OK(kv_open(NULL, &o, &client));
    OK(kv_put(client, "k", 1, "v", 1, NULL, NULL));
}

static void begin(void)
{
    kv_options o = options(0);
    kv_policy policy = KV_POLICY_INIT;
    uint16_t port;

    is_caller = true;
    faults = 0;
    cr_assert_eq(sem_init(&logged_elsewhere, 0, 0), 0);
    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", port);
    policy.n = 1;
    policy.conflict = KV_LAST_WRITE_WINS;
    o.policy = &policy;
    o.listen = address;
    o.log = on_members_log;
    o.start = KV_CREATE;
    OK(kv_open(NULL, &o, &member));
    open_client(NULL);
}

static void end(void)
{
    OK(kv_close(client));
    OK(kv_close(member));
    cr_assert_eq(faults, 0);
}

#define FIXTURE .init = begin, .fini = end, .timeout = 120

static void await(sem_t *s)
{
    while (sem_wait(s) != 0)
        faults += errno != EINTR;
}

/* Reads the key, and returns whether this thread has run the request. */
static bool get_runs_here(kv *db)
{
    unsigned before = lines;

    faults += kv_get(db, "k", 1, NULL, NULL) != KV_OK;
    return lines > before;
}

static void borrow(void)
{
    while (!get_runs_here(client) && faults == 0)
        continue;
}

static void never_borrow(kv *db)
{
    for (unsigned i = 0; i < CALLS; i++)
        cr_assert(!get_runs_here(db), "call %u", i);
}

Test(borrowing, a_series_of_calls_runs_on_its_thread, TAGS(clock), FIXTURE)
{
    borrow();
}

Test(borrowing, a_member_is_never_lent, TAGS(clock), FIXTURE)
{
    never_borrow(member);
}

Test(borrowing, the_programs_transport_stays_on_the_nodes_thread, TAGS(clock), FIXTURE)
{
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_tcp *tcp;

    OK(kv_close(client));
    OK(kv_tcp_new(NULL, &tcp));
    OK(kv_tcp_transport(tcp, &transport));
    open_client(&transport);
    never_borrow(client);
    OK(kv_close(client));
    kv_tcp_free(tcp);
    client = NULL;
}

/* The refusal also sets an error detail inside the step. */
Test(borrowing, the_log_function_cannot_block_or_change_the_error_detail, TAGS(clock), FIXTURE)
{
    calls_from_log = true;
    while (outcome_from_log == KV_OK) {
        cr_assert_eq(kv_fail(KV_EIO, "earlier"), KV_EIO);
        cr_assert_eq(kv_get(client, "absent", 6, NULL, NULL), KV_ENOTFOUND);
        cr_assert_str_eq(kv_error_detail(), "earlier");
    }
    calls_from_log = false;
    cr_assert_eq(outcome_from_log, KV_EDEADLK);
}

Test(borrowing, the_nodes_thread_resumes_after_the_last_call, TAGS(clock), FIXTURE)
{
    borrow();
    while (sem_trywait(&logged_elsewhere) == 0)
        continue;
    OK(kv_close(member));
    member = NULL;
    await(&logged_elsewhere); /* the end of the connection, or an attempt to connect again */
}

static void on_done(void *ended, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket, (void)result;
    faults += is_caller || err != KV_OK;
    (void)sem_post(ended);
}

Test(borrowing, a_waiting_watch_keeps_the_node_on_its_thread, TAGS(clock), FIXTURE)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_request next = KV_REQUEST_INIT;
    kv_result synced = KV_RESULT_INIT;
    sem_t ended;

    cr_assert_eq(sem_init(&ended, 0, 0), 0);
    o.key = (kv_slice){"watched", 7};
    OK(kv_watch_open(client, &o, &next.watch));
    OK(kv_watch_next(next.watch, 60000, &synced));
    kv_result_free(&synced);
    borrow();
    next.call = KV_REQUEST_WATCH;
    OK(kv_submit(client, &next, on_done, &ended, NULL));
    never_borrow(client);
    OK(kv_put(member, "watched", 7, "v", 1, NULL, NULL));
    await(&ended);
    kv_watch_close(next.watch);
}

static int get_in_child(void *unused)
{
    (void)unused;
    return kv_get(client, "k", 1, NULL, NULL) != KV_EFORK;
}

Test(borrowing, a_child_does_not_take_the_node, TAGS(clock), FIXTURE)
{
    borrow();
    cr_assert_eq(kvt_in_child(get_in_child, NULL), 0);
    borrow();
}

/* --- several threads -------------------------------------------------------------------------- */

static void on_signal(int number)
{
    (void)number;
}

static void *get_until_canceled(void *borrowed)
{
    is_caller = true;
    for (;;) {
        borrow();
        (void)sem_post(borrowed);
    }
    return NULL;
}

Test(borrowing, a_borrower_may_be_interrupted_and_canceled, TAGS(clock), FIXTURE)
{
    const struct sigaction action = {.sa_handler = on_signal};
    pthread_t thread;
    sem_t borrowed;
    void *result = NULL;

    cr_assert(sem_init(&borrowed, 0, 0) == 0 && sigaction(SIGUSR1, &action, NULL) == 0);
    cr_assert_eq(pthread_create(&thread, NULL, get_until_canceled, &borrowed), 0);
    for (unsigned i = 0; i < CALLS; i++) {
        await(&borrowed);
        cr_assert_eq(pthread_kill(thread, SIGUSR1), 0);
    }
    cr_assert(pthread_cancel(thread) == 0 && pthread_join(thread, &result) == 0);
    cr_assert_eq(result, PTHREAD_CANCELED);
    borrow();
}

typedef struct visitor {
    pthread_t thread;
    sem_t go;
    unsigned number;
} visitor;

static atomic_uint visiting;

/* Writes a key of its own in each round, by a blocking call or a request, and reads it back. */
static void *visit(void *arg)
{
    visitor *v = arg;
    kv_result r = KV_RESULT_INIT;
    kv_request put = KV_REQUEST_INIT;
    sem_t ended;

    is_caller = true;
    faults += sem_init(&ended, 0, 0) != 0;
    for (unsigned round = 0; round < ROUNDS; round++) {
        bool submits = (round + v->number) % 2;

        put.call = KV_REQUEST_PUT;
        put.key = (kv_slice){&v->number, sizeof v->number};
        put.value = (kv_slice){&round, sizeof round};
        await(&v->go);
        if (submits && kv_submit(client, &put, on_done, &ended, NULL) == KV_OK)
            await(&ended);
        else
            faults += submits ||
                      kv_put(client, put.key.data, put.key.len, &round, sizeof round, NULL, NULL);
        faults += kv_get(client, put.key.data, put.key.len, NULL, &r) != KV_OK ||
                  memcmp(r.values[0].data, &round, sizeof round) != 0;
        visiting--;
    }
    kv_result_free(&r);
    return NULL;
}

/* Each round begins with a loan. The visitors find the node borrowed, or free between two calls. */
Test(borrowing, other_threads_recall_the_node, TAGS(clock), FIXTURE)
{
    visitor visitors[THREADS];

    for (unsigned i = 0; i < THREADS; i++) {
        visitors[i].number = i;
        cr_assert_eq(sem_init(&visitors[i].go, 0, 0), 0);
        cr_assert_eq(pthread_create(&visitors[i].thread, NULL, visit, &visitors[i]), 0);
    }
    for (unsigned round = 0; round < ROUNDS; round++) {
        borrow();
        visiting = THREADS;
        for (unsigned i = 0; i < THREADS; i++)
            cr_assert_eq(sem_post(&visitors[i].go), 0);
        while (visiting > 0)
            if (round % 3 == 0)
                (void)sched_yield();
            else
                (void)get_runs_here(client);
    }
    for (unsigned i = 0; i < THREADS; i++)
        cr_assert_eq(pthread_join(visitors[i].thread, NULL), 0);
}

/* The answers arrive in fragments, whose envelope the read keeps. */
Test(borrowing, large_values_arrive_unchanged, TAGS(clock), FIXTURE)
{
    static uint64_t value[(1 << 20) / 8];
    kv_result r = KV_RESULT_INIT;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (size_t len = 100000; len <= sizeof value; len += len / 4) {
        for (size_t i = 0; i < len / 8; i++)
            value[i] = kvt_rng_next(&rng);
        borrow();
        OK(kv_put(client, "large", 5, value, len, NULL, NULL));
        OK(kv_get(client, "large", 5, NULL, &r));
        cr_assert(r.values[0].len == len && memcmp(r.values[0].data, value, len) == 0);
    }
    kv_result_free(&r);
}

#endif
