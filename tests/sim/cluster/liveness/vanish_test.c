/*
 * Clients that come and go. One after the other opens a store as KV_CLIENT at one of a few
 * machines, writes, reads and deletes, and disappears in the middle of that, mostly without
 * closing. Meanwhile a fourth node joins, nodes restart, and tombstones are collected.
 *
 * 1. A client never becomes a member. The ring document changes only for the fourth node, which
 *    gets its data.
 * 2. Every write that was acknowledged to a client is present, and every deleted key stays deleted.
 * 3. Tombstones are collected although clients continue to disappear.
 * 4. After a long silence no session of a client is left.
 *
 * SEED: the first seed. SEEDS / 100 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/node/replication.h"
#include "sim/scale.h"
#include "support/check.h"
#include "support/rng.h"
#include "support/sim_builder.h"
#include "system/base/error.h"

#define SEEDS   2u
#define WORTH   100u
#define NODES   4u
#define PLACES  6u /* machines on which clients run */
#define CLIENTS KVT_SCALED(150u)
#define KEYS    4u /* of each client */
#define SECOND  KVI_SECOND_NS
#define RIPE_S  900u /* after this time tombstones may be collected */
#define DELETED 1u

typedef struct fixture {
    kvt_rng rng;
    kv_sim *sim;
    kv *db[NODES + PLACES];
    bool there[CLIENTS][KEYS]; /* acknowledged, and not deleted */
} fixture;

static fixture *w;

static void open_at(unsigned i, uint32_t flags)
{
    const kvt_setup setup = {
        .seeds = 3, .unlisted_clients = i % 2, .options = {.flags = flags, .memory = 4 << 20}};

    OK(kvt_sim_open(w->sim, setup, i, &w->db[i]));
}

static void run(unsigned ms)
{
    kv_sim_run(w->sim, ms * (SECOND / 1000));
}

static kvi_node *node_at(unsigned i)
{
    return w->db[i]->store->node;
}

static uint32_t members(void)
{
    uint32_t count;

    (void)kvi_ring_members(kvi_node_ring(node_at(0)), &count);
    return count;
}

static void done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result;
}

static size_t key_of(unsigned client, unsigned key, char out[24])
{
    return (size_t)snprintf(out, 24, "c%u-%u", client, key);
}

/* Leaves a put in progress when the client ends. It may be done or not, and is not checked. */
static void leave_one_in_flight(kv *db, unsigned client)
{
    kv_request q = KV_REQUEST_INIT;
    char key[24];

    q.call = KV_REQUEST_PUT;
    q.key.data = key;
    q.key.len = key_of(client, KEYS, key);
    q.value = q.key;
    cr_assert_eq(kv_submit(db, &q, done, NULL, NULL), KV_OK, "%s", kv_error_detail());
    run((unsigned)kvt_rng_below(&w->rng, 3));
}

static void live(unsigned client)
{
    unsigned at = NODES + client % PLACES;
    unsigned before = (unsigned)kvt_rng_below(&w->rng, client + 1);
    kv_op op = KV_OP_INIT;
    char key[24];

    op.timeout_ms = 30000;
    open_at(at, KV_CLIENT);
    for (unsigned k = 0; k < KEYS; k++) {
        size_t len = key_of(client, k, key);
        int err = kv_put(w->db[at], key, len, key, len, &op, NULL);

        cr_assert_eq(err, KV_OK, "client %u cannot write: %s", client, kv_error_detail());
        w->there[client][k] = true;
    }
    for (unsigned k = 0; k < KEYS && w->there[before][DELETED]; k++) {
        int err = kv_get(w->db[at], key, key_of(before, k, key), NULL, NULL);

        cr_assert_eq(err, KV_OK, "client %u has lost a write of client %u: %s", client, before,
                     kv_error_detail());
    }
    if (kvt_rng_below(&w->rng, 2) == 0) {
        int err = kv_delete(w->db[at], key, key_of(before, DELETED, key), &op, NULL);

        cr_assert_eq(err, KV_OK, "client %u cannot delete: %s", client, kv_error_detail());
        w->there[before][DELETED] = false;
    }
    leave_one_in_flight(w->db[at], client);
    if (kvt_rng_below(&w->rng, 8) == 0)
        cr_assert_eq(kv_close(w->db[at]), KV_OK);
    else
        kv_sim_crash(w->sim, at, KV_SIM_PROCESS_END);
    w->db[at] = NULL;
    if (kvt_rng_below(&w->rng, 2) == 0) /* otherwise the same client returns */
        cr_assert_eq(kv_sim_wipe(w->sim, at), KV_OK);
}

static void restart(unsigned i)
{
    cr_assert_eq(kv_close(w->db[i]), KV_OK);
    open_at(i, 0);
    run(10000); /* a write to its former session may be uncertain */
}

static uint64_t collected(void)
{
    uint64_t all = 0;

    for (unsigned i = 0; i < NODES; i++)
        all += kvi_node_replication(node_at(i))->gc.removed;
    return all;
}

static void check_all(unsigned at)
{
    char key[24];

    for (unsigned c = 0; c < CLIENTS; c++)
        for (unsigned k = 0; k < KEYS; k++) {
            int err = kv_get(w->db[at], key, key_of(c, k, key), NULL, NULL);

            cr_assert_eq(err, w->there[c][k] ? KV_OK : KV_ENOTFOUND,
                         "key %u of client %u at machine %u: %s", k, c, at, kvi_error_name(err));
        }
}

static void run_seed(uint64_t seed)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    w = calloc(1, sizeof *w);
    cr_assert_not_null(w);
    kvt_rng_init(&w->rng, seed);
    w->sim = kvt_sim_new(seed, NODES + PLACES, 6);
    for (unsigned i = 0; i < NODES - 1; i++)
        open_at(i, 0);
    run(5000);
    for (unsigned c = 0; c < CLIENTS; c++) {
        if (c == CLIENTS / 4)
            open_at(NODES - 1, 0);
        if (c > CLIENTS / 2 && c % 16 == 0)
            restart((unsigned)kvt_rng_below(&w->rng, NODES - 1));
        live(c);
        cr_assert_leq(members(), NODES, "a client is a member of the ring");
        run(c % 8 == 0 ? 1000 * RIPE_S / (CLIENTS / 16) : 200);
    }
    cr_assert_eq(members(), NODES);
    cr_assert_eq(kv_ring_progress(w->db[0], NULL, &status), KV_OK);
    cr_assert_eq(status.stage, KV_RING_SETTLED, "the fourth node has no data: %s", status.why);
    cr_assert_gt(collected(), 0, "clients that are gone hold up the collection");
    check_all(1);
    run(1000 * RIPE_S);
    for (unsigned i = 0; i < NODES; i++)
        cr_assert_eq(node_at(i)->peers.client_count, 0, "a session has outlived its client");
    kvt_sim_end(w->sim, w->db, NODES);
    free(w);
}

Test(vanish, clients_leave_no_trace)
{
    kvt_each_seed(WORTH, SEEDS, run_seed);
}
