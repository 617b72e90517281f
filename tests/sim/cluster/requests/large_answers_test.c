/*
 * A replica that may lack writes says so in its answer (replica/answers/behind.h). Large answers
 * fill several envelopes, and the network reorders these. So a separate warning could arrive too
 * late.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>

#include "sim/scale.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/base.h"

enum { PRIMARIES = 3, NODES = 5, WRITER = NODES, READER, MACHINES, RUNS = 20 };

static kv_sim *sim;
static kv *db[MACHINES];

static void note_first_byte(void *byte, uint64_t, int err, const kv_result *result)
{
    *(int *)byte = err ? err : *(const uint8_t *)result->values[0].data;
}

static void pause_replica(const kv_replica *replica, int paused)
{
    kv_sim_pause(sim, (unsigned)(replica->address[1] - '0'), paused);
}

static void run_up_to(kvt_rng *rng, unsigned ms)
{
    kv_sim_run(sim, kvt_rng_below(rng, ms) * KVI_MS_NS);
}

/* Fallback replicas take a put while all primaries are paused. Then two of these resume, and answer
 * each repetition of a waiting get. */
static void run(uint64_t seed)
{
    const kv_request get = {.size = sizeof get, .call = KV_REQUEST_GET, .key = {"key", 3}};
    kv_result first = KV_RESULT_INIT;
    static uint8_t value[20000];
    kv_replica replicas[NODES];
    kv_op op = KV_OP_INIT;
    int byte = 0;
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    sim = kvt_sim_new(seed, MACHINES, 7);
    kvt_sim_form(sim, (kvt_setup){.nodes = NODES, .creator_asks = true}, db, MACHINES,
                 10 * KVI_SECOND_NS);
    for (unsigned i = 0; i < NODES; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    value[0] = 1;
    OK(kv_put(db[WRITER], "key", 3, value, sizeof value, NULL, &first));
    OK(kv_explain(db[WRITER], "key", 3, NULL, replicas, &(size_t){NODES}));
    if (seed % 2) /* otherwise the reader is new to the primaries */
        OK(kv_explain(db[READER], "key", 3, NULL, replicas, &(size_t){NODES}));
    kv_sim_run(sim, KVI_SECOND_NS);
    for (unsigned i = 0; i < PRIMARIES; i++)
        pause_replica(&replicas[i], 1);
    value[0] = 2;
    op.context = first.context;
    OK(kv_put(db[WRITER], "key", 3, value, sizeof value, &op, NULL));
    OK(kv_submit(db[READER], &get, note_first_byte, &byte, NULL));
    run_up_to(&rng, 1000);
    pause_replica(&replicas[0], 0);
    run_up_to(&rng, 300);
    pause_replica(&replicas[2], 0);
    kv_sim_run(sim, 6 * KVI_SECOND_NS);
    cr_assert_eq(byte, 2, "seed %llu: the get returns %d", (unsigned long long)seed, byte);
    pause_replica(&replicas[1], 0);
    kv_result_free(&first);
    kvt_sim_end(sim, db, MACHINES);
}

Test(large_answers, are_not_stale_after_a_pause_of_the_primaries)
{
    for (uint64_t i = 0; i < RUNS; i++)
        run(kvt_env_u64("SEED", 1) + i);
}
