/*
 * A test that judges a history: clients increment a counter at the same time, the machine loses
 * power in between, and kv_history_check() decides whether all answers were those of one counter.
 * The store runs alone on a simulated machine, so the run is always the same.
 *
 *     history
 *
 * Exit status: 0 linearizable, 1 not, or a client could not finish.
 */
#include <kv_sim.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S  (1000 * NS_PER_MS)

#define CLIENTS    8
#define INCREMENTS 50 /* of each client */

static const char KEY[] = "counter";

struct client {
    kv *db;
    kv_history *history;
    uint64_t operation; /* in the history */
    int writing;
    int left;          /* increments that it still has to do */
    long value;        /* as read */
    char context[256]; /* of the version that was read */
    size_t context_len;
};

static int must(int err, const char *what)
{
    if (err != KV_OK)
        fprintf(stderr, "%s: %s (%s)\n", what, kv_strerror(err), kv_error_detail());
    return err;
}

static void answered(void *user, uint64_t ticket, int err, const kv_result *result);

/** Sends a client's next request: a get, or a put that succeeds only if the value has not changed
 *  since that get. */
static void ask(struct client *c)
{
    char text[32];
    kv_op op = KV_OP_INIT;
    kv_request request = KV_REQUEST_INIT;
    int err;

    request.call = KV_REQUEST_GET;
    request.key = (kv_slice){KEY, strlen(KEY)};
    if (c->writing) {
        request.call = KV_REQUEST_PUT;
        request.value = (kv_slice){text, (size_t)snprintf(text, sizeof text, "%ld", c->value + 1)};
        request.op = &op;
        op.flags = KV_REQUIRE_CONTEXT;
        op.context = (kv_slice){c->context, c->context_len};
    }
    must(kv_history_begin(c->history, &request, 0, &c->operation), "begin");
    err = kv_submit(c->db, &request, answered, c, NULL);
    if (err != KV_OK) /* the store is closing: the request was not sent */
        must(kv_history_end(c->history, c->operation, err, NULL, 0), "end");
}

static void remember(struct client *c, const kv_result *result)
{
    char text[32] = "0";

    if (result->count == 1 && result->values[0].len < sizeof text) {
        memcpy(text, result->values[0].data, result->values[0].len);
        text[result->values[0].len] = '\0';
    }
    c->value = strtol(text, NULL, 10);
    c->context_len = result->context.len < sizeof c->context ? result->context.len : 0;
    memcpy(c->context, result->context.data, c->context_len);
}

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    struct client *c = user;

    (void)ticket;
    must(kv_history_end(c->history, c->operation, err, result, 0), "end");
    if (err != KV_OK && err != KV_ENOTFOUND && err != KV_ECONFLICT)
        return; /* the machine has crashed: the client waits for the restart */
    if (!c->writing)
        remember(c, result);
    else if (err == KV_OK)
        c->left--;
    c->writing = !c->writing;
    if (c->left > 0)
        ask(c);
}

/** Opens the store and runs the clients for a while. */
static int run(kv_sim *sim, struct client *clients, uint64_t ns)
{
    kv *db;

    if (must(kv_sim_open(sim, 0, NULL, &db), "open"))
        return 1;
    for (int i = 0; i < CLIENTS; i++) {
        clients[i].db = db;
        clients[i].writing = 0;
        if (clients[i].left > 0)
            ask(&clients[i]);
    }
    kv_sim_run(sim, ns);
    return 0;
}

int main(void)
{
    kv_sim_options world = KV_SIM_OPTIONS_INIT;
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    struct client clients[CLIENTS] = {0};
    kv_history *history;
    kv_sim *sim;
    int err;

    world.seed = 17;
    if (must(kv_sim_new(&world, &sim), "simulator") || must(kv_history_new(&history), "history"))
        return 1;
    for (int i = 0; i < CLIENTS; i++) {
        clients[i].history = history;
        clients[i].left = INCREMENTS;
    }
    for (int crashes = 0; crashes < 3; crashes++)
        if (run(sim, clients, 20 * NS_PER_MS) ||
            must(kv_sim_crash(sim, 0, KV_SIM_POWER_LOSS), "crash"))
            return 1;
    if (run(sim, clients, 10 * NS_PER_S) || must(kv_close(clients[0].db), "close"))
        return 1;
    for (int i = 0; i < CLIENTS; i++)
        if (clients[i].left > 0) {
            fprintf(stderr, "client %d could not finish\n", i);
            return 1;
        }
    err = kv_history_check(history, &report);
    printf("%llu operations: %s\n", (unsigned long long)report.operations,
           err == KV_OK ? "linearizable" : kv_error_detail());
    kv_history_free(history);
    kv_sim_free(sim);
    return err != KV_OK;
}
