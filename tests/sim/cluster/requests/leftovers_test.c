/*
 * Writes of available keyspaces leave nothing that outlasts its cause: no memory for clients that
 * have gone, no context that grows without end, and no sibling that has expired. The tests see only
 * kv.h and kv_sim.h, and the number of actors in a context (vclock/context.h).
 *
 * SEED: the seed of the simulation.
 */
#include "sim/scale.h"
#include "support/check.h"
#include "support/sim_builder.h"

#define MS           (UINT64_C(1000) * 1000)
#define SECOND       (1000 * MS)
#define NODES        3u
#define SIBLINGS_MAX 64u

typedef struct fixture {
    kv_sim *sim;
    unsigned nodes;
    kv *db[NODES];
} fixture;

static kv *open_at(const fixture *w, unsigned machine)
{
    const kv_policy policy = {.size = sizeof policy, .n = (uint8_t)w->nodes};
    const kvt_setup setup = {.nodes = w->nodes,
                             .seeds = w->nodes,
                             .creator_asks = true,
                             .unlisted_clients = true,
                             .options = {.flags = KV_TRUSTED_NETWORK, .policy = &policy}};
    kv *db;

    OK(kvt_sim_open(w->sim, setup, machine, &db));
    return db;
}

/* The machine after the nodes is for clients. */
static fixture form(unsigned nodes)
{
    fixture w = {.sim = kvt_sim_new(kvt_env_u64("SEED", 1), nodes + 1, 4), .nodes = nodes};

    for (unsigned i = 0; i < nodes; i++)
        w.db[i] = open_at(&w, i);
    kv_sim_run(w.sim, 10 * SECOND);
    OK(kv_put(w.db[0], "first", 5, "", 0, NULL, NULL));
    return w;
}

static void restart(fixture *w, unsigned node)
{
    OK(kv_close(w->db[node]));
    w->db[node] = open_at(w, node);
    kv_sim_run(w->sim, 2 * SECOND);
}

/* --- clients ---------------------------------------------------------------------------------- */

/* Each client opens, puts one key, and closes. */
static void serve_clients(const fixture *w, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        kv *client = open_at(w, w->nodes);

        cr_assert_eq(kv_put(client, "status", 6, "fine", 4, NULL, NULL), KV_OK, "client %u: %s", i,
                     kv_error_detail());
        OK(kv_close(client));
        kv_sim_run(w->sim, 20 * MS);
    }
}

/* Returns the nodes' memory after a rest, without that for data. */
static uint64_t memory_at_rest(const fixture *w)
{
    uint64_t bytes = 0;

    kv_sim_run(w->sim, 120 * SECOND);
    for (unsigned i = 0; i < w->nodes; i++) {
        kv_statistics s = KV_STATISTICS_INIT;

        OK(kv_stats(w->db[i], &s));
        bytes += s.memory_used - s.memory_memtables - s.memory_cache - s.memory_tables;
    }
    return bytes;
}

Test(write_leftovers, memory_does_not_grow_with_clients_that_have_gone)
{
    enum { CLIENTS = 500, BYTES_PER_CLIENT = 64 };
    fixture w = form(NODES);
    uint64_t before, after;

    serve_clients(&w, CLIENTS / 5);
    before = memory_at_rest(&w);
    serve_clients(&w, CLIENTS);
    after = memory_at_rest(&w);
    kvt_sim_end(w.sim, w.db, w.nodes);
    cr_assert_leq(after, before + CLIENTS * BYTES_PER_CLIENT,
                  "the memory has grown from %llu to %llu bytes", (unsigned long long)before,
                  (unsigned long long)after);
}

Test(write_leftovers, new_clients_write_after_thousands_of_sessions)
{
    fixture w = form(1);

    serve_clients(&w, KVT_SCALED(8500));
    kvt_sim_end(w.sim, w.db, w.nodes);
}

/* --- contexts --------------------------------------------------------------------------------- */

/* Decodes the varint after the version byte. */
static unsigned actors_of(kv_slice context)
{
    const uint8_t *bytes = context.data;

    cr_assert(context.len > 3 && bytes[0] == 1, "the format of contexts has changed");
    return bytes[1] < 0x80 ? bytes[1] : (bytes[1] & 0x7fu) | (unsigned)bytes[2] << 7;
}

/* Each writer passes the context of its last put to its next one, and so keeps one sibling. */
Test(write_leftovers, contexts_that_are_passed_from_put_to_put_stay_short)
{
    enum { WRITERS = 4, RESTARTS = 90, ACTORS_MAX = 16 + 2 };
    kv_result last[WRITERS], all = KV_RESULT_INIT;
    fixture w = form(NODES);

    for (unsigned i = 0; i < WRITERS; i++) {
        last[i] = (kv_result)KV_RESULT_INIT;
        cr_assert_eq(kv_get(w.db[0], "k", 1, NULL, &last[i]), KV_ENOTFOUND);
    }
    for (unsigned round = 0; round < RESTARTS; round++) {
        restart(&w, 1 + round % 2);
        for (unsigned i = 0; i < WRITERS; i++) {
            kv_op op = KV_OP_INIT;

            op.context = last[i].context;
            OK(kv_put(w.db[(round + i) % NODES], "k", 1, &i, sizeof i, &op, &last[i]));
            cr_assert_leq(actors_of(last[i].context), ACTORS_MAX, "%u actors after %u restarts",
                          actors_of(last[i].context), round + 1);
        }
    }
    cr_assert_eq(kv_get(w.db[0], "k", 1, NULL, &all), KV_ESIBLINGS);
    cr_assert_eq(all.count, WRITERS, "%u values", all.count);
    kv_result_free(&all);
    for (unsigned i = 0; i < WRITERS; i++)
        kv_result_free(&last[i]);
    kvt_sim_end(w.sim, w.db, w.nodes);
}

/* The key is written every few seconds, in turn with a context and without. */
Test(write_leftovers, context_of_a_key_that_never_rests_stays_bounded)
{
    enum { RESTARTS = 1000, ACTORS_MAX = 256 + 32 };
    fixture w = form(NODES);

    for (unsigned round = 0; round < KVT_SCALED(RESTARTS); round++) {
        kv_result r = KV_RESULT_INIT;
        kv_op op = KV_OP_INIT;
        unsigned node = round % NODES;

        restart(&w, node);
        OK(kv_put(w.db[node], "k", 1, "plain", 5, NULL, NULL));
        kv_sim_run(w.sim, 2 * SECOND);
        OK(kv_get(w.db[node], "k", 1, NULL, &r));
        cr_assert_leq(actors_of(r.context), ACTORS_MAX, "%u actors after %u restarts",
                      actors_of(r.context), round + 1);
        op.context = r.context;
        OK(kv_put(w.db[node], "k", 1, "context", 7, &op, NULL));
        kv_result_free(&r);
    }
    kvt_sim_end(w.sim, w.db, w.nodes);
}

/* --- expiry ----------------------------------------------------------------------------------- */

/* All puts have the context of the absent key, so none replaces another. */
Test(write_leftovers, expired_values_do_not_count_as_siblings)
{
    kv_result absent = KV_RESULT_INIT, r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    fixture w = form(NODES);

    cr_assert_eq(kv_get(w.db[0], "k", 1, NULL, &absent), KV_ENOTFOUND);
    op.context = absent.context;
    op.ttl_ms = 10000;
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 0; i < SIBLINGS_MAX; i++)
            cr_assert_eq(kv_put(w.db[i % NODES], "k", 1, &i, sizeof i, &op, NULL), KV_OK,
                         "round %u, put %u: %s", round, i, kv_error_detail());
        cr_assert_eq(kv_get(w.db[0], "k", 1, NULL, &r), KV_ESIBLINGS);
        cr_assert_eq(r.count, SIBLINGS_MAX);
        kv_sim_run(w.sim, 15 * SECOND);
        cr_assert_eq(kv_get(w.db[0], "k", 1, NULL, &r), KV_ENOTFOUND);
    }
    kv_result_free(&absent);
    kv_result_free(&r);
    kvt_sim_end(w.sim, w.db, w.nodes);
}
