/*
 * Large values among nodes and clients with different memory budgets. Each node is a replica of
 * each key. A put has a definite answer: it succeeds, or a limit refuses it, and the detail names
 * the option that raises this limit. Afterwards each node reads the right value.
 * A client with a small budget may be refused a value that it cannot receive, in the same way.
 */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/sim_builder.h"
#include "unit/api/fixture.h"

#define NODES      3u
#define CLIENT     NODES
#define MEMORY_MIN ((size_t)4 << 20)
#define MEMORY_MAX ((size_t)32 << 20)
#define ROUNDS     3u
#define PUTS       6u

typedef struct fixture {
    kv_sim *sim;
    kv *db[CLIENT + 1];
    size_t memory[CLIENT + 1];
    kv_policy policy;
    kvt_rng rng;
    unsigned long long seed;
    uint8_t *value;
    size_t len; /* of the key's value */
} fixture;

static unsigned below(fixture *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

static void open_machine(fixture *w, unsigned i)
{
    const size_t memory = below(w, 2) ? MEMORY_MAX : MEMORY_MIN << below(w, 3);
    const kvt_setup setup = {.nodes = NODES,
                             .seeds = NODES,
                             .creator_asks = true,
                             .unlisted_clients = true,
                             .real_sizes = true,
                             .options = {.memory = memory, .policy = &w->policy}};

    w->memory[i] = memory;
    OK(kvt_sim_open(w->sim, setup, i, &w->db[i]));
    OK(kv_wait_cluster(w->db[i], NULL));
}

/** Returns the size of the largest value that `at` and all nodes take. */
static size_t limit_at(const fixture *w, unsigned at)
{
    size_t least = w->memory[at];

    for (unsigned i = 0; i < NODES; i++)
        least = kvi_min_size(least, w->memory[i]);
    return least / 8;
}

/** Returns whether err says that the value of the key is too large for the client. */
static bool exceeds_client(const fixture *w, unsigned at, int err)
{
    return at == CLIENT && w->len > w->memory[CLIENT] / 8 && err == KV_ETOOBIG &&
           strstr(kv_error_detail(), "kv_options.memory");
}

static void check_readers(const fixture *w)
{
    kv_result r = KV_RESULT_INIT;

    for (unsigned i = 0; i <= CLIENT; i++) {
        int err = kv_get(w->db[i], "{key}", 5, NULL, &r);

        cr_assert(exceeds_client(w, i, err) || (err == KV_OK && r.values[0].len == w->len),
                  "SEED=%llu: machine %u: %s (%s)", w->seed, i, kv_strerror(err),
                  kv_error_detail());
    }
    kv_result_free(&r);
}

/* The keys of the batch are as long as one key may be, so it has the limit of its value. */
static int put_in_batch(const fixture *w, unsigned at, size_t len)
{
    static const char other[65535 - 5] = "{key}";
    kv_batch *batch;
    int err;

    OK(kv_batch_new(w->db[at], &batch));
    OK(kv_batch_delete(batch, other, sizeof other));
    err = kv_batch_put(batch, "{key}", 5, w->value, len, NULL);
    if (!err)
        err = kv_batch_commit(batch, NULL, NULL);
    kv_batch_free(batch);
    return err;
}

static void put(fixture *w, unsigned at, size_t len)
{
    int err = w->policy.mode == KV_AP && below(w, 3) == 0
                  ? put_in_batch(w, at, len)
                  : kv_put(w->db[at], "{key}", 5, w->value, len, NULL, NULL);

    cr_assert(exceeds_client(w, at, err) || err == (len <= limit_at(w, at) ? KV_OK : KV_ETOOBIG),
              "SEED=%llu: %zu bytes at machine %u, which may put %zu: %s (%s)", w->seed, len, at,
              limit_at(w, at), kv_strerror(err), kv_error_detail());
    cr_assert(!err || strstr(kv_error_detail(), "kv_options.memory"), "%s", kv_error_detail());
    w->len = err ? w->len : len;
    kv_sim_run(w->sim, KVI_SECOND_NS);
    check_readers(w);
}

/* A member that has just stopped, and that no store suspects yet, holds up no put. */
static void put_beside_stopped_node(fixture *w)
{
    unsigned stopped = below(w, NODES);

    put(w, 0, 1);
    OK(kv_close(w->db[CLIENT]));
    open_machine(w, CLIENT);
    kv_sim_pause(w->sim, stopped, 1);
    cr_assert_eq(kv_put(w->db[CLIENT], "{key}", 5, w->value, limit_at(w, CLIENT), NULL, NULL),
                 KV_OK, "SEED=%llu: %s", w->seed, kv_error_detail());
    kv_sim_pause(w->sim, stopped, 0);
}

static void run(uint64_t seed)
{
    fixture w = {.seed = seed, .policy = KV_POLICY_INIT, .value = calloc(1, MEMORY_MAX / 8 + 1)};

    cr_assert(w.value);
    kvt_rng_init(&w.rng, seed);
    w.policy.mode = seed % 2 ? KV_STRONG : KV_AP;
    w.policy.conflict = seed % 2 ? KV_SIBLINGS : KV_LAST_WRITE_WINS;
    w.sim = kvt_sim_new(seed, CLIENT + 1, 5);
    for (unsigned i = 0; i <= CLIENT; i++)
        open_machine(&w, i);
    for (unsigned round = 0; round < ROUNDS; round++) {
        unsigned restarts = below(&w, NODES);

        kv_sim_run(w.sim, 5 * KVI_SECOND_NS);
        put(&w, 0, 1); /* the next session of a node may not take the last value */
        OK(kv_close(w.db[restarts]));
        open_machine(&w, restarts);
        kv_sim_run(w.sim, 15 * KVI_SECOND_NS);
        for (unsigned i = 0; i < PUTS; i++)
            put(&w, below(&w, CLIENT + 1), w.memory[below(&w, CLIENT + 1)] / 8 + below(&w, 2));
    }
    put_beside_stopped_node(&w);
    kvt_sim_end(w.sim, w.db, CLIENT + 1);
    free(w.value);
}

Test(large_values, a_value_that_a_replica_cannot_take_is_refused, .timeout = 300)
{
    kvt_each_seed(20, KVT_SCALED(10), run);
}
