/*
 * The program of a single writer (program.h) on simulated machines, without faults. Its store is
 * stepped, with workers on odd seeds. integration/engine/single_writer_test.c has real threads.
 *
 * SEED: the first seed. SEEDS: their number in each test. FAILURES: a test stops after this many
 * failing seeds.
 */
#include <criterion/criterion.h>

#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "sim/single_writer/program.h"
#include "support/check.h"
#include "support/has_cluster.h"

#define NODES_MAX      5u
#define CALLS          1000u
#define SEEDS          24u
#define DEFAULT_MEMORY ((size_t)64 << 20)

typedef struct fixture {
    kv_sim *sim;
    kvt_rng rng;
    enum kvt_column kind;
    unsigned writer, spare; /* machines; the spare one opens copies */
    kv *stores[NODES_MAX + 1];
} fixture;

static void step(void *user)
{
    fixture *w = user;

    kv_sim_run(w->sim, 1 + kvt_rng_below(&w->rng, 400 * KVI_US_NS));
}

static int open_copy(void *user, const char *checkpoint, kv **out)
{
    fixture *w = user;
    const kv_options o = {.size = sizeof o,
                          .flags = checkpoint && w->kind == KVT_SERIALIZABLE ? KV_READ_ONLY : 0,
                          .memory = DEFAULT_MEMORY};
    int err = checkpoint ? kv_sim_restore(w->sim, w->writer, checkpoint, w->spare)
                         : kv_sim_wipe(w->sim, w->spare);

    return err ? err : kv_sim_open(w->sim, w->spare, &o, out);
}

/* On half of the seeds, messages often overtake each other. */
static void begin_fixture(fixture *w, uint64_t seed)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;
    kv_sim_options o = KV_SIM_OPTIONS_INIT;

    if (kvt_rng_below(&w->rng, 2)) {
        network.slow_ppm = 100000;
        network.slow_ns = 10 * KVI_MS_NS;
    }
    o.seed = seed;
    o.machines = w->spare + 1;
    o.partitions_log2 = 4;
    o.network = &network;
    OK(kv_sim_new(&o, &w->sim));
    w->sim->workers = seed % 2 ? 2 : 0;
}

/* On a quarter of the seeds, the writer has the simulator's small budget. Then requests meet
 * backpressure, and reads wait until earlier results are delivered. */
static void open_store(fixture *w, unsigned machine, const kvt_stage *stage)
{
    static const char *const FOUNDER[] = {"m0"};
    kv_policy policy = kvt_policy_of(stage->kind);
    unsigned nodes = w->spare - stage->client;
    kv_options o = KV_OPTIONS_INIT;

    if (stage->kind == KVT_SERIALIZABLE && nodes < 3)
        policy.n = (uint8_t)nodes; /* a cluster forms only with n nodes */
    o.memory = machine == w->writer && kvt_rng_below(&w->rng, 4) == 0 ? 0 : DEFAULT_MEMORY;
    if (stage->kind != KVT_STANDALONE) {
        o.listen = "m";
        o.start = machine ? KV_JOIN : KV_CREATE;
        o.policy = machine && stage->kind != KVT_SERIALIZABLE ? NULL : &policy;
        o.seeds = FOUNDER;
        o.seed_count = machine ? 1 : 0;
        o.flags = stage->client && machine == w->writer ? KV_CLIENT : 0;
    }
    OK(kv_sim_open(w->sim, machine, &o, &w->stores[machine]));
}

static unsigned draw_nodes(fixture *w)
{
    unsigned least = w->kind == KVT_SERIALIZABLE ? 1 : 3;

    if (w->kind == KVT_STANDALONE)
        return 1;
    return least + (unsigned)kvt_rng_below(&w->rng, NODES_MAX - least + 1);
}

static bool run_seed(uint64_t seed, enum kvt_column kind, bool client)
{
    fixture w = {.kind = kind};
    kvt_stage stage = {.kind = kind,
                       .client = client,
                       .mode = seed % 2 ? "stepped with workers" : "stepped",
                       .now_ms = KVI_SIM_EPOCH_MS,
                       .dir = "",
                       .user = &w,
                       .step = step,
                       .open_copy = open_copy};
    char address[16];
    unsigned nodes;
    bool passed;

    kvt_rng_init(&w.rng, ~seed);
    nodes = draw_nodes(&w);
    w.writer = client ? nodes : (unsigned)kvt_rng_below(&w.rng, nodes);
    w.spare = nodes + client;
    begin_fixture(&w, seed);
    for (unsigned i = 0; i < w.spare; i++)
        open_store(&w, i, &stage);
    kv_sim_run(w.sim, 5 * KVI_SECOND_NS);
    stage.db = w.stores[w.writer];
    (void)snprintf(address, sizeof address, "m%u", w.writer);
    stage.address = nodes > 3 && kind != KVT_SERIALIZABLE ? address : NULL;
    passed = kvt_program_run(&stage, seed, CALLS);
    for (unsigned i = w.spare; i-- > 0;)
        OK(kv_close(w.stores[i]));
    kv_sim_free(w.sim);
    return passed;
}

static void run_seeds(enum kvt_column kind, bool client)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(1, KVT_SCALED(SEEDS));
    uint64_t failures = 0, most = kvt_env_u64("FAILURES", 1);

    if (kind != KVT_STANDALONE)
        NEEDS_CLUSTER();
    for (uint64_t seed = first; seed < first + seeds && failures < most; seed++)
        failures += !run_seed(seed, kind, client);
    cr_assert_eq(failures, 0, "an answer differs from that of the map");
}

Test(single_writer, a_standalone_store_answers_like_a_map)
{
    run_seeds(KVT_STANDALONE, false);
}

Test(single_writer, a_node_with_siblings_answers_like_a_map)
{
    run_seeds(KVT_SIBLINGS, false);
}

Test(single_writer, a_node_with_last_write_wins_answers_like_a_map)
{
    run_seeds(KVT_LAST_WRITE_WINS, false);
}

Test(single_writer, a_node_with_strong_keys_answers_like_a_map)
{
    run_seeds(KVT_STRONG, false);
}

Test(single_writer, a_serializable_node_answers_like_a_standalone_store)
{
    run_seeds(KVT_SERIALIZABLE, false);
}

Test(single_writer, a_serializable_client_answers_like_a_standalone_store)
{
    run_seeds(KVT_SERIALIZABLE, true);
}

Test(single_writer, a_client_with_siblings_answers_like_a_map)
{
    run_seeds(KVT_SIBLINGS, true);
}

Test(single_writer, a_client_with_last_write_wins_answers_like_a_map)
{
    run_seeds(KVT_LAST_WRITE_WINS, true);
}

Test(single_writer, a_client_with_strong_keys_answers_like_a_map)
{
    run_seeds(KVT_STRONG, true);
}
