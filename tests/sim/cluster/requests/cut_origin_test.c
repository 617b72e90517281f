/*
 * The origin of a put loses its links for a moment, while all other nodes stay connected. To the
 * origin, healthy primaries then look silent. They do not know that, so fallback replicas must not
 * take their place (jobs/peer.h, 3).
 *
 * Each trial begins the cut in another phase of the put, and gives it another length.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/check.h"
#include "system/base/base.h"

#define NODES    7u
#define CLIENT   NODES
#define MACHINES (NODES + 1)
#define TRIALS   100u
#define MS       KVI_MS_NS

static kv_sim *sim;
static kv *db[MACHINES];
static int outcome; /* of the put; 1: it is in progress */

static void begin(void)
{
    const kvt_setup setup = {.nodes = NODES, .creator_asks = true};

    sim = kvt_sim_new(kvt_env_u64("SEED", 1), MACHINES, 7);
    kvt_sim_form(sim, setup, db, MACHINES, 10000 * MS);
    OK(kv_put(db[0], "first", 5, "", 0, NULL, NULL));
}

static void end(void)
{
    kvt_sim_end(sim, db, MACHINES);
}

static void note_outcome(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    outcome = err;
}

static void put_across_cut(unsigned origin, kv_slice key, const kv_op *op, unsigned trial)
{
    const kv_request q = {
        .size = sizeof q, .call = KV_REQUEST_PUT, .key = key, .value = {"new", 3}, .op = op};

    outcome = 1;
    OK(kv_submit(db[origin], &q, note_outcome, NULL, NULL));
    if (trial % 4 > 0)
        kv_sim_run(sim, trial % 4 * MS * 3 / 4);
    kvt_cut_off(sim, origin, MACHINES);
    kv_sim_run(sim, (450 + trial * 12) * MS);
    kv_sim_heal(sim);
    while (outcome == 1)
        kv_sim_run(sim, MS / 10);
}

static void run_trials(unsigned origin, bool with_context)
{
    unsigned stored = 0;

    for (unsigned trial = 0; trial < TRIALS; trial++) {
        kv_result result = KV_RESULT_INIT;
        kv_op op = KV_OP_INIT;
        int err;

        OK(kv_put(db[1], &trial, sizeof trial, "old", 3, NULL, &result));
        kv_sim_run(sim, 5000 * MS);
        if (with_context)
            op.context = result.context;
        put_across_cut(origin, (kv_slice){&trial, sizeof trial}, &op, trial);
        for (unsigned look = 0; outcome == KV_OK && look < 2; look++) {
            err = kv_get(db[1], &trial, sizeof trial, NULL, &result);
            cr_assert(err == KV_OK && *(const char *)result.values[0].data == 'n',
                      "trial %u: the get %s", trial, err ? kv_strerror(err) : "is stale");
            kv_sim_run(sim, 1000 * MS);
        }
        stored += outcome == KV_OK;
        kv_result_free(&result);
    }
    cr_assert_gt(stored, TRIALS * 9 / 10);
}

Test(cut_origin, put_at_a_client, .init = begin, .fini = end)
{
    run_trials(CLIENT, false);
}

Test(cut_origin, put_with_a_context_at_a_client, .init = begin, .fini = end)
{
    run_trials(CLIENT, true);
}

Test(cut_origin, put_at_a_node, .init = begin, .fini = end)
{
    run_trials(0, false);
}

Test(cut_origin, put_with_a_context_at_a_node, .init = begin, .fini = end)
{
    run_trials(0, true);
}
