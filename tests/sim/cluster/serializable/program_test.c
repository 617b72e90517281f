/*
 * The program of a single writer (single_writer/program.h) at a node and at a client of a
 * KV_SERIALIZABLE cluster, under the faults of outages.h.
 *
 * SEED: the first seed. SEEDS / WORTH: their number in each test. FAILURES: a test stops after this
 * many failing seeds. LOG=1 prints the calls, the faults and the logs of the machines.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/cluster/serializable/outages.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "sim/single_writer/program.h"

#define WORTH          8u
#define SEEDS          4u
#define COVERED_SEEDS  60u /* this many seeds have every kind of failure */
#define CALLS          1000u
#define SPARE          (OPERATED_MACHINES - 1) /* opens copies */
#define DEFAULT_MEMORY ((size_t)64 << 20)

typedef struct fixture {
    kvt_operated cluster;
    kvt_outages outages;
} fixture;

static void step(void *user)
{
    fixture *w = user;

    kv_sim_run(w->cluster.sim, 1 + kvt_rng_below(&w->cluster.rng, 400 * KVI_US_NS));
}

static bool disturb(void *user, bool ends)
{
    fixture *w = user;

    return kvt_outages_step(&w->outages, ends);
}

static int open_copy(void *user, const char *checkpoint, kv **out)
{
    const fixture *w = user;
    const kv_options o = {
        .size = sizeof o, .flags = checkpoint ? KV_READ_ONLY : 0, .memory = DEFAULT_MEMORY};
    kv_sim *sim = w->cluster.sim;
    int err = checkpoint ? kv_sim_restore(sim, w->outages.writer, checkpoint, SPARE)
                         : kv_sim_wipe(sim, SPARE);

    return err ? err : kv_sim_open(sim, SPARE, &o, out);
}

/* On a quarter of the seeds, all stores have the simulator's small budget. */
static void form(kvt_operated *c, unsigned members)
{
    static const uint32_t TIMEOUTS_MS[] = {0, 0, 1000, 20000};

    c->sim->workers = c->seed % 2 ? 2 : 0;
    if (kvt_rng_below(&c->rng, 2))
        kvt_use_connections(c->sim);
    c->policy.n = (uint8_t)(members == 4 ? 3 : members);
    c->options.seed_count = members;
    c->options.memory = kvt_rng_below(&c->rng, 4) == 0 ? 0 : DEFAULT_MEMORY;
    c->options.timeout_ms = TIMEOUTS_MS[kvt_rng_below(&c->rng, 4)];
    kvt_operated_form(c, members);
}

/* Half of the clients know one member at first, and do not know the mode of their cluster. */
static void open_client(kvt_operated *c, unsigned machine)
{
    kv_options o = c->options;

    o.flags = KV_CLIENT;
    o.listen = NULL;
    if (kvt_rng_below(&c->rng, 2)) {
        o.policy = NULL;
        o.seed_count = 1;
    }
    MUST(c, kv_sim_open(c->sim, machine, &o, &c->db[machine]));
}

static bool run_seed(uint64_t seed, bool client, kvt_failures *failures, uint64_t *faults)
{
    static const unsigned MEMBERS[] = {1, 2, 3, 3, 3, 3, 4, 5};
    fixture w;
    kvt_stage stage = {.kind = KVT_SERIALIZABLE,
                       .client = client,
                       .mode = "under faults",
                       .now_ms = KVI_SIM_EPOCH_MS,
                       .dir = "",
                       .user = &w,
                       .step = step,
                       .open_copy = open_copy,
                       .disturb = disturb,
                       .failures = failures};
    unsigned members, writer;
    bool passed;

    kvt_operated_begin(&w.cluster, seed);
    kvt_rng_init(&w.cluster.rng, ~seed); /* the program draws from the seed itself */
    members = MEMBERS[kvt_rng_below(&w.cluster.rng, sizeof MEMBERS / sizeof *MEMBERS)];
    writer = client ? members : (unsigned)kvt_rng_below(&w.cluster.rng, members);
    form(&w.cluster, members);
    if (client)
        open_client(&w.cluster, writer);
    kvt_outages_init(&w.outages, &w.cluster, members, writer);
    stage.db = w.cluster.db[writer];
    passed = kvt_program_run(&stage, seed, CALLS);
    *faults += w.outages.faults;
    kvt_operated_end(&w.cluster);
    return passed;
}

static void run_seeds(bool client)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, KVT_SCALED(SEEDS));
    uint64_t wrong = 0, most = kvt_env_u64("FAILURES", 1), faults = 0;
    kvt_failures f = {};

    for (uint64_t seed = first; seed < first + seeds && wrong < most; seed++)
        wrong += !run_seed(seed, client, &f, &faults);
    fprintf(stderr,
            "%llu seeds, %llu faults; calls: %llu unavailable, %llu uncertain, %llu of readers\n",
            (unsigned long long)seeds, (unsigned long long)faults,
            (unsigned long long)f.unavailable, (unsigned long long)f.uncertain,
            (unsigned long long)f.readers);
    cr_assert_eq(wrong, 0, "an answer differs from that of the map");
    cr_assert(seeds < COVERED_SEEDS || (f.unavailable > 0 && f.uncertain > 0 && f.readers > 0),
              "the faults have ended too few calls");
}

Test(serializable_program, a_node_answers_like_a_standalone_store_under_faults)
{
    run_seeds(false);
}

Test(serializable_program, a_client_answers_like_a_standalone_store_under_faults)
{
    run_seeds(true);
}
