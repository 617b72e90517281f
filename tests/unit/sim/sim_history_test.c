/* Recording and judging histories: messages, meanings of errors, threads, invalid calls. */
#include <criterion/criterion.h>
#include <kv_sim.h>

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "support/check.h"
#include "support/tags.h"

/* --- short forms ------------------------------------------------------------------------------ */

static kv_slice slice(const char *s)
{
    return (kv_slice){s, s ? strlen(s) : 0};
}

/* Begins an operation on key "k". value NULL: a get; "": a delete. */
static uint64_t ask_if(kv_history *h, const char *value, int condition, const char *context)
{
    kv_request request = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    uint64_t operation;

    request.call = KV_REQUEST_GET;
    if (value)
        request.call = *value ? KV_REQUEST_PUT : KV_REQUEST_DELETE;
    request.key = slice("k");
    request.value = slice(value);
    request.op = &op;
    op.condition = (uint8_t)condition;
    op.context = slice(context);
    OK(kv_history_begin(h, &request, 0, &operation));
    return operation;
}

static uint64_t ask(kv_history *h, const char *value)
{
    return ask_if(h, value, KV_ALWAYS, NULL);
}

/* Ends an operation. value: that of a get. */
static void answer(kv_history *h, uint64_t operation, int err, const char *value,
                   const char *context)
{
    kv_result result = KV_RESULT_INIT;
    kv_value v = {value, value ? strlen(value) : 0, 0, 0};

    result.count = value != NULL;
    result.values = &v;
    result.context = slice(context);
    OK(kv_history_end(h, operation, err, &result, 0));
}

static void put(kv_history *h, const char *value, int err)
{
    answer(h, ask(h, value), err, NULL, NULL);
}

static void get(kv_history *h, const char *value)
{
    answer(h, ask(h, NULL), value ? KV_OK : KV_ENOTFOUND, value, NULL);
}

/* Judges the history and frees it. */
static int verdict(kv_history *h)
{
    int err = kv_history_check(h, NULL);

    kv_history_free(h);
    return err;
}

/* --- messages --------------------------------------------------------------------------------- */

Test(sim_history, shows_the_operations_that_contradict_each_other)
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    kv_history *h;

    OK(kv_history_new(&h));
    for (int i = 0; i < 10; i++) {
        put(h, "old", KV_OK);
        get(h, "old");
    }
    put(h, "new\n", KV_OK);
    get(h, "old");
    get(h, "new\n");
    FAILS(kv_history_check(h, &report), KV_ECONFLICT,
          "key \"k\" is not linearizable, because no order explains these answers: #");
    cr_assert(strstr(kv_error_detail(), "put \"new\\x0a\": KV_OK (41 to 42); #22 get: \"old\""),
              "%s", kv_error_detail());
    cr_assert(strstr(report.text,
                     "\n#21 put \"new\\x0a\": KV_OK (41 to 42)\n#22 get: \"old\" (43 to 44)"),
              "%s", report.text);
    cr_assert(report.operations == 23 && report.keys == 1 && report.undecided == 0);
    cr_assert(report.key.len == 1 && memcmp(report.key.data, "k", 1) == 0);
    kv_history_free(h);
}

Test(sim_history, shows_a_lost_update)
{
    kv_history *h;
    uint64_t a, b;

    OK(kv_history_new(&h));
    answer(h, ask(h, "0"), KV_OK, NULL, "c0");
    a = ask(h, NULL);
    b = ask(h, NULL);
    answer(h, a, KV_OK, "0", "c0");
    answer(h, b, KV_OK, "0", "c0");
    a = ask_if(h, "1", KV_ALWAYS, "c0");
    b = ask_if(h, "2", KV_ALWAYS, "c0");
    answer(h, a, KV_OK, NULL, "c1");
    answer(h, b, KV_OK, NULL, "c2");
    FAILS(
        kv_history_check(h, NULL), KV_ECONFLICT,
        "put \"1\" if not written since #1: KV_OK (7 to 9); #5 put \"2\" if not written since #1");
    kv_history_free(h);
}

/* --- meanings of errors ----------------------------------------------------------------------- */

/* Returns the verdict on a put that ended with err, and the gets after it. */
static int after_error(int err, const char *first, const char *second)
{
    kv_history *h;

    OK(kv_history_new(&h));
    put(h, "old", KV_OK);
    put(h, "new", err);
    get(h, first);
    get(h, second);
    return verdict(h);
}

Test(sim_history, a_write_of_unknown_outcome_may_take_effect_once_or_never)
{
    static const int codes[] = {KV_EUNCERTAIN, KV_EIO};

    for (int i = 0; i < 2; i++) {
        OK(after_error(codes[i], "old", "old"));
        OK(after_error(codes[i], "old", "new"));
        OK(after_error(codes[i], "new", "new"));
        cr_assert_eq(after_error(codes[i], "new", "old"), KV_ECONFLICT);
    }
}

Test(sim_history, a_refused_write_never_takes_effect)
{
    static const int codes[] = {KV_EUNAVAILABLE, KV_ECANCELED, KV_ENOSPC, KV_EBUSY, KV_ECONFLICT};

    for (int i = 0; i < 5; i++) {
        OK(after_error(codes[i], "old", "old"));
        cr_assert_eq(after_error(codes[i], "old", "new"), KV_ECONFLICT);
    }
}

Test(sim_history, a_crashed_client_never_ends_its_write)
{
    kv_history *h;

    OK(kv_history_new(&h));
    (void)ask(h, "a");
    (void)ask(h, NULL);
    get(h, NULL);
    get(h, "a");
    OK(kv_history_check(h, NULL));
    get(h, NULL);
    cr_assert_eq(verdict(h), KV_ECONFLICT);
}

Test(sim_history, a_delete_without_an_answer_describes_expiry)
{
    kv_history *h;

    OK(kv_history_new(&h));
    answer(h, ask(h, "lease"), KV_OK, NULL, "c1");
    (void)ask_if(h, "", KV_ALWAYS, "c1");
    get(h, "lease");
    get(h, NULL);
    OK(kv_history_check(h, NULL));
    put(h, "next", KV_OK); /* does not expire */
    OK(kv_history_check(h, NULL));
    get(h, NULL);
    cr_assert_eq(verdict(h), KV_ECONFLICT);
}

Test(sim_history, several_values_are_a_violation)
{
    kv_history *h;

    OK(kv_history_new(&h));
    put(h, "a", KV_OK);
    answer(h, ask(h, NULL), KV_ESIBLINGS, "a", NULL);
    FAILS(kv_history_check(h, NULL), KV_ECONFLICT, "get: several values");
    kv_history_free(h);
}

Test(sim_history, a_put_that_replaces_several_values_is_a_violation)
{
    kv_history *h;

    OK(kv_history_new(&h));
    put(h, "a", KV_OK);
    answer(h, ask(h, "b"), KV_ESIBLINGS, NULL, "both");
    OK(kv_history_check(h, NULL));
    answer(h, ask_if(h, "b", KV_ALWAYS, "both"), KV_OK, NULL, NULL);
    FAILS(kv_history_check(h, NULL), KV_ECONFLICT, "put \"b\" if not written since");
    kv_history_free(h);
}

Test(sim_history, says_when_it_cannot_decide)
{
    kv_history *h;
    uint64_t writes[40];
    char value[8];

    OK(kv_history_new(&h));
    for (int i = 0; i < 40; i++) {
        (void)snprintf(value, sizeof value, "%d", i);
        writes[i] = ask(h, value);
    }
    for (int i = 0; i < 40; i++)
        answer(h, writes[i], KV_OK, NULL, NULL);
    /* Impossible after all of them, in any of 40! orders. */
    answer(h, ask_if(h, "last", KV_IF_ABSENT, NULL), KV_OK, NULL, NULL);
    FAILS(kv_history_check(h, NULL), KV_EUNCERTAIN, "1 keys were not decided");
    kv_history_free(h);
}

/* --- threads and processes -------------------------------------------------------------------- */

#define THREADS 4

struct client {
    kv *db;
    kv_history *history;
    int number;
};

static void *work(void *arg)
{
    const struct client *c = arg;
    kv_result result = KV_RESULT_INIT;

    for (int i = 0; i < 2000; i++) {
        kv_request request = KV_REQUEST_INIT;
        char key = (char)('a' + i % 7), value[32];
        uint64_t operation;
        int err;

        request.call = (i + c->number) % 3 ? KV_REQUEST_GET : KV_REQUEST_PUT;
        request.key = (kv_slice){&key, 1};
        request.value =
            (kv_slice){value, (size_t)snprintf(value, sizeof value, "%d-%d", c->number, i)};
        if (kv_history_begin(c->history, &request, 0, &operation))
            return arg;
        if (request.call == KV_REQUEST_GET)
            err = kv_get(c->db, &key, 1, NULL, &result);
        else
            err = kv_put(c->db, &key, 1, value, request.value.len, NULL, &result);
        if (kv_history_end(c->history, operation, err, &result, 0))
            return arg;
    }
    kv_result_free(&result);
    return NULL;
}

Test(sim_history, threads_record_one_history, TAGS(clock))
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    struct client clients[THREADS];
    pthread_t threads[THREADS];
    kv_history *h;
    kv *db;

    OK(kv_open(NULL, NULL, &db));
    OK(kv_history_new(&h));
    for (int i = 0; i < THREADS; i++) {
        clients[i] = (struct client){db, h, i};
        cr_assert(pthread_create(&threads[i], NULL, work, &clients[i]) == 0);
    }
    for (int i = 0; i < THREADS; i++) {
        void *failed;

        pthread_join(threads[i], &failed);
        cr_assert(!failed);
    }
    OK(kv_history_check(h, &report));
    cr_assert(report.operations == THREADS * 2000 && report.keys == 7);
    kv_history_free(h);
    OK(kv_close(db));
}

Test(sim_history, a_child_process_cannot_record)
{
    kv_history *h;
    pid_t child;
    int status;

    OK(kv_history_new(&h));
    child = fork();
    if (child == 0) {
        kv_request request = KV_REQUEST_INIT;
        uint64_t operation;

        request.call = KV_REQUEST_GET;
        request.key = slice("k");
        _exit(kv_history_begin(h, &request, 0, &operation) == KV_EFORK ? 0 : 1);
    }
    cr_assert(waitpid(child, &status, 0) == child && status == 0);
    kv_history_free(h);
}

/* --- invalid calls ---------------------------------------------------------------------------- */

Test(sim_history, refuses_invalid_requests)
{
    kv_history *h;
    kv_request r = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    uint64_t operation;

    cr_assert_eq(kv_history_new(NULL), KV_EINVAL);
    OK(kv_history_new(&h));
    r.key = slice("k");
    r.op = &op;
    FAILS(kv_history_begin(h, &r, 0, &operation), KV_EINVAL, "kv_request.call");
    r.call = KV_REQUEST_GET;
    FAILS(kv_history_begin(NULL, &r, 0, &operation), KV_EINVAL, "NULL");
    FAILS(kv_history_begin(h, NULL, 0, &operation), KV_EINVAL, "NULL");
    FAILS(kv_history_begin(h, &r, 0, NULL), KV_EINVAL, "NULL");
    FAILS(kv_history_begin(h, &r, UINT64_MAX, &operation), KV_EINVAL, "UINT64_MAX");
    op.condition = KV_IF_ABSENT;
    FAILS(kv_history_begin(h, &r, 0, &operation), KV_EINVAL, "a get has no condition");
    r.call = KV_REQUEST_PUT;
    op.condition = 3;
    FAILS(kv_history_begin(h, &r, 0, &operation), KV_EINVAL, "kv_op.condition");
    op.condition = KV_ALWAYS;
    op.ttl_ms = 1;
    FAILS(kv_history_begin(h, &r, 0, &operation), KV_ENOTSUP, "expire");
    op.ttl_ms = KV_TTL_NONE;
    op.size += 8;
    FAILS(kv_history_begin(h, &r, 0, &operation), KV_EINVAL, "kv_op");
    op.size -= 8;
    r.key.len = 0;
    FAILS(kv_history_begin(h, &r, 0, &operation), KV_EINVAL, "key");
    OK(kv_history_check(h, NULL));
    kv_history_free(h);
    kv_history_free(NULL);
}

Test(sim_history, refuses_impossible_answers)
{
    kv_history *h;
    kv_result result = KV_RESULT_INIT;
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    uint64_t operation;

    OK(kv_history_new(&h));
    FAILS(kv_history_end(h, 1, KV_OK, NULL, 0), KV_EINVAL, "no operation 1");
    operation = ask(h, NULL);
    FAILS(kv_history_end(NULL, operation, KV_OK, NULL, 0), KV_EINVAL, "NULL");
    FAILS(kv_history_end(h, operation, 1, NULL, 0), KV_EINVAL, "no return code");
    FAILS(kv_history_end(h, operation, KV_OK, &result, 0), KV_EINVAL, "0 values");
    FAILS(kv_history_end(h, operation, KV_OK, NULL, 7), KV_EINVAL, "at is 0 in some calls");
    OK(kv_history_end(h, operation, KV_ENOTFOUND, NULL, 0));
    FAILS(kv_history_end(h, operation, KV_OK, NULL, 0), KV_EINVAL, "has ended before");
    report.size += 8;
    FAILS(kv_history_check(h, &report), KV_EINVAL, "kv_history_report");
    (void)ask_if(h, "a", KV_ALWAYS, "foreign");
    FAILS(kv_history_check(h, NULL), KV_EINVAL, "operation 2 was given a context");
    FAILS(kv_history_check(NULL, NULL), KV_EINVAL, "NULL");
    kv_history_free(h);
}

Test(sim_history, times_decide_if_given)
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    kv_request r = KV_REQUEST_INIT;
    kv_history *h;
    uint64_t write, read;

    OK(kv_history_new(&h));
    r.key = slice("k");
    r.call = KV_REQUEST_GET;
    OK(kv_history_begin(h, &r, 50, &read));
    FAILS(kv_history_end(h, read, KV_ENOTFOUND, NULL, 49), KV_EINVAL, "ends before it begins");
    OK(kv_history_end(h, read, KV_ENOTFOUND, NULL, 60));
    r.call = KV_REQUEST_PUT;
    OK(kv_history_begin(h, &r, 10, &write));
    OK(kv_history_end(h, write, KV_OK, NULL, 50)); /* touches the get, so it overlaps */
    r.key = slice("other");
    FAILS(kv_history_begin(h, &r, 0, &write), KV_EINVAL, "at is 0 in some calls");
    r.key = slice("k");
    OK(kv_history_check(h, &report));
    cr_assert(report.operations == 2 && report.keys == 1);
    OK(kv_history_begin(h, &r, 10, &write));
    OK(kv_history_end(h, write, KV_OK, NULL, 49));
    cr_assert_eq(verdict(h), KV_ECONFLICT);
}

/* --- additions -------------------------------------------------------------------------------- */

static uint64_t ask_to_add(kv_history *h, int64_t delta)
{
    kv_request request = KV_REQUEST_INIT;
    uint64_t operation;

    request.call = KV_REQUEST_ADD;
    request.key = slice("k");
    request.delta = delta;
    OK(kv_history_begin(h, &request, 0, &operation));
    return operation;
}

static void answer_sum(kv_history *h, uint64_t operation, int err, int64_t sum)
{
    kv_result result = KV_RESULT_INIT;

    result.sum = sum;
    OK(kv_history_end(h, operation, err, &result, 0));
}

Test(sim_history, an_addition_that_is_applied_twice_is_shown_with_few_others)
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    kv_history *h;

    OK(kv_history_new(&h));
    for (int64_t i = 1; i <= 300; i++)
        answer_sum(h, ask_to_add(h, 1), KV_OK, i < 200 ? i : i + 1);
    cr_assert_eq(kv_history_check(h, &report), KV_ECONFLICT);
    cr_assert(strstr(report.text, "#200 add 1: \"201\"") && !strstr(report.text, "#100 "), "%s",
              report.text);
    kv_history_free(h);
}

Test(sim_history, each_uncertain_addition_counts_once_or_never)
{
    for (int64_t sum = 40; sum <= 42; sum++) {
        kv_history *h;

        OK(kv_history_new(&h));
        for (unsigned i = 0; i < 40; i++)
            answer_sum(h, ask_to_add(h, 1), KV_EUNCERTAIN, 0);
        answer_sum(h, ask_to_add(h, 1), KV_OK, sum);
        cr_assert_eq(verdict(h), sum <= 41 ? KV_OK : KV_ECONFLICT);
    }
}

Test(sim_history, erange_needs_a_reason_and_writes_nothing)
{
    for (unsigned way = 0; way < 3; way++) {
        kv_history *h;

        OK(kv_history_new(&h));
        put(h, "9223372036854775806", KV_OK);
        answer_sum(h, ask_to_add(h, way == 1 ? 1 : 2), KV_ERANGE, 0);
        get(h, way == 2 ? "-9223372036854775808" : "9223372036854775806");
        cr_assert_eq(verdict(h), way == 0 ? KV_OK : KV_ECONFLICT);
    }
}
