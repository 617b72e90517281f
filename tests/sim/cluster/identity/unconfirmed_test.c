/*
 * A node that was reset to a snapshot cannot know that while it reaches no member. A client that
 * reaches both sides must not carry its deleted keys to the others.
 */
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/check.h"
#include "support/rng.h"
#include "system/base/base.h"

enum { HEALTHY, DOWN, RESET, CLIENT, SNAPSHOT, MACHINES };

static kv_sim *sim;
static kv *stores[MACHINES];

static void start(unsigned machine)
{
    const kvt_setup setup = {.nodes = CLIENT, .seeds = 3, .creator_asks = true};

    OK(kvt_sim_open(sim, setup, machine, &stores[machine]));
}

static void check_seed(uint64_t seed)
{
    const kv_policy strong = KV_POLICY_STRONG_INIT;
    const kv_op brief = {.size = sizeof brief, .timeout_ms = 500};
    kv *space;

    sim = kvt_sim_new(seed, MACHINES, 6);
    for (unsigned i = 0; i <= CLIENT; i++)
        start(i);
    kv_sim_run(sim, 10 * KVI_SECOND_NS);
    OK(kv_space(stores[CLIENT], "locks", &strong, &space));
    OK(kv_put(space, "k", 1, "v", 1, NULL, NULL));
    kv_sim_run(sim, 5 * KVI_SECOND_NS);
    OK(kv_sim_copy_disk(sim, RESET, SNAPSHOT));
    OK(kv_delete(space, "k", 1, NULL, NULL));
    kv_sim_run(sim, 1500 * KVI_SECOND_NS); /* the tombstone is collected */

    OK(kv_sim_crash(sim, RESET, KV_SIM_PROCESS_END));
    OK(kv_sim_copy_disk(sim, SNAPSHOT, RESET));
    OK(kv_close(stores[DOWN]));
    kvt_cut_link(sim, HEALTHY, RESET, true);
    start(RESET);
    for (unsigned i = 0; i < 20; i++) {
        kv_sim_run(sim, 200 * KVI_MS_NS);
        cr_assert_neq(kv_get(space, "k", 1, &brief, NULL), KV_OK, "seed %u", (unsigned)seed);
    }
    kv_sim_heal(sim);
    start(DOWN);
    kv_sim_run(sim, 20 * KVI_SECOND_NS);
    cr_assert_eq(kv_get(space, "k", 1, NULL, NULL), KV_ENOTFOUND, "seed %u", (unsigned)seed);
    OK(kv_close(space));
    kvt_sim_end(sim, stores, CLIENT + 1);
}

Test(unconfirmed, a_client_revives_no_strong_key_of_a_reset_node)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + kvt_seeds(8, 8); seed++)
        check_seed(seed);
}
