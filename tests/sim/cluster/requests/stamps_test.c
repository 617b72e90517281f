/*
 * The timestamps of last-write-wins keyspaces, as kv.h shows them: a restart puts none ahead, and
 * all keys of a batch have the same one. All clocks are exact.
 *
 * SEED: the first seed. SEEDS / 8 seeds run (sim/scale.h).
 */
#include <stdio.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/awaited.h"
#include "support/check.h"

#define MS      (UINT64_C(1000) * 1000)
#define SECOND  (1000 * MS)
#define NODES   5u
#define PENDING 1 /* is no error code */

typedef struct fixture {
    kv_sim *sim;
    kv *db[NODES];
} fixture;

static void open_node(fixture *w, unsigned node)
{
    const kv_policy policy = {.size = sizeof policy, .conflict = KV_LAST_WRITE_WINS};
    const kvt_setup setup = {.options = {.flags = KV_TRUSTED_NETWORK, .policy = &policy}};

    OK(kvt_sim_open(w->sim, setup, node, &w->db[node]));
}

static fixture form(uint64_t seed)
{
    fixture w = {.sim = kvt_sim_new(seed, NODES, 6)};

    for (unsigned i = 0; i < NODES; i++)
        open_node(&w, i);
    kv_sim_run(w.sim, 10 * SECOND);
    OK(kv_put(w.db[0], "first", 5, "", 0, NULL, NULL));
    return w;
}

/* --- restarts --------------------------------------------------------------------------------- */

enum { KEYS = 40 };

static void submit_puts(kv *db, const char *value, int codes[KEYS])
{
    for (unsigned key = 0; key < KEYS; key++) {
        kv_request q = KV_REQUEST_INIT;

        q.call = KV_REQUEST_PUT;
        q.key = (kv_slice){&(uint8_t){(uint8_t)key}, 1};
        q.value = (kv_slice){value, strlen(value)};
        codes[key] = PENDING;
        OK(kv_submit(db, &q, kvt_keep_code, &codes[key], NULL));
    }
}

/* The two puts of a key are on different sides of a network partition, so only the clocks order
 * them. The earlier ones have ended when the later ones begin. */
static void write_after_a_restart(uint64_t seed)
{
    int first[KEYS], earlier[KEYS], later[KEYS];
    kv_result r = KV_RESULT_INIT;
    fixture w = form(seed);
    unsigned judged = 0;

    submit_puts(w.db[1], "first", first);
    kv_sim_run(w.sim, SECOND);
    OK(seed % 2 ? kv_close(w.db[1]) : kv_sim_crash(w.sim, 1, KV_SIM_POWER_LOSS));
    open_node(&w, 1);
    OK(kv_wait_cluster(w.db[1], NULL));
    kv_sim_run(w.sim, 500 * MS);
    for (unsigned i = 2; i < NODES; i++)
        kvt_cut_off(w.sim, i, 2);
    submit_puts(w.db[1], "earlier", earlier);
    kv_sim_run(w.sim, (KV_TIMEOUT_DEFAULT_MS + 100) * MS);
    submit_puts(w.db[3], "later", later);
    kv_sim_run(w.sim, 10 * SECOND);
    kv_sim_heal(w.sim);
    kv_sim_run(w.sim, 90 * SECOND);
    for (uint8_t key = 0; key < KEYS; key++) {
        OK(kv_get(w.db[0], &key, 1, NULL, &r));
        judged += earlier[key] == KV_OK && later[key] == KV_OK;
        cr_assert(later[key] != KV_OK || memcmp(r.values[0].data, "later", 5) == 0,
                  "SEED=%llu: the later put of key %u is lost", (unsigned long long)seed, key);
    }
    cr_assert_gt(judged, 0, "SEED=%llu: no key was written on both sides",
                 (unsigned long long)seed);
    kv_result_free(&r);
    kvt_sim_end(w.sim, w.db, NODES);
}

Test(stamps, later_put_wins_over_that_of_a_restarted_node)
{
    kvt_each_seed(8, 2, write_after_a_restart);
}

/* --- batches ---------------------------------------------------------------------------------- */

enum { HASH_TAGS = 100, BATCH_KEYS = 4, NAME_MAX_LEN = 16 };

static kv_slice name_of(unsigned tag, unsigned key, char out[NAME_MAX_LEN])
{
    return (kv_slice){out, (size_t)snprintf(out, NAME_MAX_LEN, "{%u}%u", tag, key)};
}

/* The value is the number of the node. Each node begins with another key. */
static void submit_batch(const fixture *w, uint8_t node, unsigned tag, int *code)
{
    kv_request q = KV_REQUEST_INIT;
    char name[NAME_MAX_LEN];

    q.call = KV_REQUEST_BATCH;
    OK(kv_batch_new(w->db[node], &q.batch));
    for (unsigned i = 0; i < BATCH_KEYS; i++) {
        kv_slice key = name_of(tag, (node + i) % BATCH_KEYS, name);

        OK(kv_batch_put(q.batch, key.data, key.len, &node, 1, NULL));
    }
    *code = PENDING;
    OK(kv_submit(w->db[node], &q, kvt_keep_code, code, NULL));
    kv_batch_free(q.batch);
}

/* Returns the node whose batch has won a key. NODES: the key has no value. */
static unsigned winner_of(const fixture *w, unsigned tag, unsigned index)
{
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    char name[NAME_MAX_LEN];
    kv_slice key = name_of(tag, index, name);
    unsigned winner;
    int err;

    op.r = KV_ALL;
    err = kv_get(w->db[0], key.data, key.len, &op, &r);
    cr_assert(err == KV_OK || err == KV_ENOTFOUND, "%s", kv_error_detail());
    winner = err ? NODES : *(const uint8_t *)r.values[0].data;
    kv_result_free(&r);
    return winner;
}

/* For each hash tag, all nodes commit a batch of the same keys at once. */
static void race_batches(uint64_t seed)
{
    kv_sim_network lossy = KV_SIM_NETWORK_INIT, sound = KV_SIM_NETWORK_INIT;
    int codes[HASH_TAGS][NODES];
    fixture w = form(seed);
    unsigned acknowledged = 0;

    lossy.loss_ppm = 200000;
    lossy.duplicate_ppm = lossy.slow_ppm = 50000;
    lossy.slow_ns = 300 * MS;
    OK(kv_sim_set_network(w.sim, &lossy));
    for (unsigned tag = 0; tag < HASH_TAGS; tag++) {
        for (uint8_t node = 0; node < NODES; node++)
            submit_batch(&w, node, tag, &codes[tag][node]);
        kv_sim_run(w.sim, 200 * MS);
    }
    kv_sim_run(w.sim, 10 * SECOND);
    OK(kv_sim_set_network(w.sim, &sound));
    kv_sim_run(w.sim, 90 * SECOND);
    for (unsigned tag = 0; tag < HASH_TAGS; tag++) {
        unsigned winner = winner_of(&w, tag, 0);

        for (unsigned node = 0; node < NODES; node++)
            acknowledged += codes[tag][node] == KV_OK;
        for (unsigned key = 1; key < BATCH_KEYS; key++)
            cr_assert_eq(winner_of(&w, tag, key), winner,
                         "SEED=%llu: the batches of {%u} are mixed", (unsigned long long)seed, tag);
    }
    cr_assert_gt(acknowledged, HASH_TAGS * NODES / 2,
                 "SEED=%llu: only %u batches were acknowledged", (unsigned long long)seed,
                 acknowledged);
    kvt_sim_end(w.sim, w.db, NODES);
}

Test(stamps, concurrent_batches_do_not_mix_when_messages_are_lost)
{
    kvt_each_seed(8, 4, race_batches);
}
