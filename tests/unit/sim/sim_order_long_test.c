/*
 * Long histories: 64 clients send 100,000 requests for 1,000 keys, or for one, to correct
 * registers. The checker must accept them. If a register then returns a replaced value once, the
 * checker must find it and show a few operations.
 *
 * Writes of unknown outcome may take effect until the end of the history. Those that no client has
 * seen must not slow the check down.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/scale.h"
#include "support/check.h"

enum { CLIENTS = 64, KEYS_MAX = 1000 };

typedef struct version {
    int value, number; /* value 0: none */
} version;

typedef struct client {
    enum { IDLE, ASKING, ANSWERED } phase;
    int call, key, err;
    version version; /* written or returned */
    int given;       /* version number of the context; 0: none */
    uint64_t operation;
} client;

typedef struct fixture {
    kvt_rng rng;
    kv_history *h;
    client clients[CLIENTS];
    version registers[KEYS_MAX];
    int seen[CLIENTS][KEYS_MAX]; /* version that a client has seen last */
    int keys, running, last;     /* last: version number */
    long left;
} fixture;

static kv_slice print(char out[16], char kind, int number)
{
    return (kv_slice){out, (size_t)snprintf(out, 16, "%c%d", kind, number)};
}

/* Begins the client's request. */
static void ask(fixture *s, client *c)
{
    kv_request request = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    char key[16], value[16], context[16];

    request.call = (uint8_t)c->call;
    request.key = print(key, 'k', c->key);
    request.op = &op;
    if (c->call == KV_REQUEST_PUT) {
        c->version = (version){++s->last, s->last};
        request.value = print(value, 'v', c->version.value);
        if (c->given)
            op.context = print(context, 'c', c->given);
    }
    OK(kv_history_begin(s->h, &request, 0, &c->operation));
    c->phase = ASKING;
    s->running++;
}

static void ask_anything(fixture *s, client *c)
{
    *c = (client){.call = KV_REQUEST_GET};
    c->key = (int)kvt_rng_below(&s->rng, (uint64_t)s->keys);
    if (kvt_rng_below(&s->rng, 2)) {
        c->call = KV_REQUEST_PUT;
        if (kvt_rng_below(&s->rng, 2))
            c->given = s->seen[c - s->clients][c->key];
    }
    ask(s, c);
    s->left--;
}

static void act(fixture *s, client *c)
{
    version *now = &s->registers[c->key];

    c->phase = ANSWERED;
    if (c->call == KV_REQUEST_GET) {
        c->version = *now;
        c->err = now->value ? KV_OK : KV_ENOTFOUND;
    } else if (c->given && c->given != now->number) {
        c->err = KV_ECONFLICT;
    } else {
        bool lost = kvt_rng_below(&s->rng, 200) == 0;

        c->err = kvt_rng_below(&s->rng, 100) == 0 || lost ? KV_EUNCERTAIN : KV_OK;
        if (!lost)
            *now = c->version;
    }
}

static void answer(fixture *s, client *c)
{
    kv_result result = KV_RESULT_INIT;
    char bytes[16], context[16];
    kv_slice text = print(bytes, 'v', c->version.value);
    kv_value value = {text.data, text.len, 0, 0};

    if (c->err == KV_OK) {
        result.count = c->call == KV_REQUEST_GET;
        result.values = &value;
        result.context = print(context, 'c', c->version.number);
        s->seen[c - s->clients][c->key] = c->version.number;
    }
    OK(kv_history_end(s->h, c->operation, c->err, &result, 0));
    c->phase = IDLE;
    s->running--;
}

static fixture *play(uint64_t seed, int keys, long operations)
{
    fixture *s = calloc(1, sizeof *s);

    cr_assert(s);
    kvt_rng_init(&s->rng, seed);
    OK(kv_history_new(&s->h));
    s->keys = keys;
    s->left = operations;
    while (s->left > 0 || s->running > 0) {
        client *c = &s->clients[kvt_rng_below(&s->rng, CLIENTS)];

        if (c->phase == ASKING)
            act(s, c);
        else if (c->phase == ANSWERED)
            answer(s, c);
        else if (s->left > 0)
            ask_anything(s, c);
    }
    return s;
}

/* Returns a history that the checker has accepted. With 64 conditional writers of one key, about
 * one history in a hundred exceeds the limit of its search. Three in a row must not. */
static fixture *play_accepted(int keys, long operations)
{
    for (unsigned i = 0;; i++) {
        fixture *s = play(kvt_env_u64("SEED", 1) + i, keys, operations);
        int err = kv_history_check(s->h, NULL);

        if (err != KV_EUNCERTAIN || keys > 1 || i == 2) {
            OK(err);
            return s;
        }
        kv_history_free(s->h);
        free(s);
    }
}

static void check(int keys, long operations)
{
    fixture *s = play_accepted(keys, operations);
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    client *c = &s->clients[0];
    version old;
    int lines = 0;

    *c = (client){.call = KV_REQUEST_PUT};
    ask(s, c);
    answer(s, c);
    old = c->version;
    ask(s, c);
    answer(s, c);
    *c = (client){.call = KV_REQUEST_GET, .version = old};
    ask(s, c);
    answer(s, c);
    cr_assert_eq(kv_history_check(s->h, &report), KV_ECONFLICT);
    for (const char *at = report.text; (at = strstr(at, "\n#")); at++)
        lines++;
    cr_assert(lines == 3, "%s", report.text);
    kv_history_free(s->h);
    free(s);
}

Test(sim_order_long, judges_a_thousand_keys)
{
    check(KEYS_MAX, KVT_SCALED(100000));
}

Test(sim_order_long, judges_one_key_under_64_clients)
{
    check(1, KVT_SCALED(20000));
}

/* --- writes of unknown outcome ---------------------------------------------------------------- */

/* Records a put or a get of a value with this number. */
static void record(kv_history *h, int call, int err, int number)
{
    kv_request request = KV_REQUEST_INIT;
    kv_result result = KV_RESULT_INIT;
    char bytes[16];
    kv_slice text = print(bytes, 'v', number);
    kv_value value = {text.data, text.len, 0, 0};
    uint64_t operation;

    request.call = (uint8_t)call;
    request.key = (kv_slice){"key", 3};
    if (call == KV_REQUEST_PUT)
        request.value = text;
    result.count = call == KV_REQUEST_GET;
    result.values = &value;
    OK(kv_history_begin(h, &request, 0, &operation));
    OK(kv_history_end(h, operation, err, &result, 0));
}

Test(sim_order_long, judges_many_writes_of_unknown_outcome)
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    kv_history *h;
    const char *at;
    int lines = 0;

    OK(kv_history_new(&h));
    for (int i = 1; i <= 100000; i++) {
        record(h, KV_REQUEST_PUT, i % 5 ? KV_OK : KV_EUNCERTAIN, i);
        if (i % 5)
            record(h, KV_REQUEST_GET, KV_OK, i);
    }
    OK(kv_history_check(h, NULL));
    record(h, KV_REQUEST_GET, KV_OK, 99998); /* a replaced value */
    cr_assert_eq(kv_history_check(h, &report), KV_ECONFLICT);
    for (at = report.text; (at = strstr(at, "\n#")); at++)
        lines++;
    cr_assert(lines <= 3, "%s", report.text);
    kv_history_free(h);
}
