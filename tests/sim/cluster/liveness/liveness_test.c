/*
 * Liveness: some machines have failed for ever (down, cut off, unable to receive, unable to
 * send, or stopped). The others, a majority, are healthy. Every request at a running machine ends
 * within twice its timeout. If the failed machines can neither send nor receive, every put at a
 * healthy machine succeeds once the failure is known, because enough nodes can be reached.
 *
 * SEED: the first seed. SEEDS / 4 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/cluster/swarm/clients.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"

#define SEEDS     KVT_SCALED(20u)
#define WORTH     4u /* costs as much as four seeds of the cluster swarm (sim/scale.h) */
#define OPS       200u
#define FAULTY_NS (40 * SWARM_S)
#define KNOWN_NS  (20 * SWARM_S) /* by then all nodes know the failed ones */
#define DRAIN_NS  (11 * SWARM_S) /* more than twice the longest timeout */

enum breakage { DOWN, CUT_OFF, DEAF, MUTE, STILL, BREAKAGES };

typedef struct fixture {
    swarm_plan plan;
    swarm_cluster cluster;
    swarm_oracle oracle;
    swarm_clients clients;
    kvt_rng rng;
    bool broken[SWARM_MACHINES_MAX];
    bool half; /* some failed machine can still send or receive */
} fixture;

static void break_one(fixture *w, unsigned machine)
{
    enum breakage how = (enum breakage)kvt_rng_below(&w->rng, BREAKAGES);

    w->broken[machine] = true;
    w->half = w->half || how == DEAF || how == MUTE;
    if (how == DOWN)
        swarm_cluster_kill(&w->cluster, machine, false);
    else if (how == STILL)
        swarm_cluster_pause(&w->cluster, machine, true);
    for (unsigned i = 0; i < w->plan.machines; i++) {
        if (how == CUT_OFF || how == DEAF)
            kv_sim_cut(w->cluster.sim, i, machine, 1);
        if (how == CUT_OFF || how == MUTE)
            kv_sim_cut(w->cluster.sim, machine, i, 1);
    }
}

/* Breaks machines, but leaves a healthy majority. Machine 0 may fail too: the cluster already
 * serves. */
static void break_some(fixture *w)
{
    unsigned most = (w->plan.machines - 1) / 2, count = (unsigned)swarm_between(&w->rng, 1, most);

    while (count > 0) {
        unsigned i = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);

        if (w->broken[i])
            continue;
        break_one(w, i);
        count--;
    }
}

/* Checks the puts at healthy machines that began after all failures were known and were not
 * canceled. */
static void check_puts(fixture *w, uint64_t known_ns)
{
    for (unsigned i = 0; !w->half && i < w->oracle.count; i++) {
        const swarm_op *op = &w->oracle.ops[i];

        if (op->call == KV_REQUEST_PUT && op->begin_ns >= known_ns && !w->broken[op->machine] &&
            !op->primaries_only && op->w <= w->plan.n / 2 + 1 && op->err != KV_OK &&
            op->err != KV_ESIBLINGS && !op->canceled)
            oracle_report(&w->oracle, "request %u (put %s at machine %u, w %u) ended as %s", op->id,
                          swarm_key_name(op->key), op->machine, op->w, kv_strerror(op->err));
    }
}

static void play(fixture *w)
{
    uint64_t begin, end;

    if (!swarm_cluster_form(&w->cluster) || !swarm_clients_warm(&w->clients)) {
        oracle_report(&w->oracle, "the cluster does not serve: %s", w->cluster.why);
        return;
    }
    break_some(w);
    begin = kv_sim_now(w->cluster.sim);
    end = begin + FAULTY_NS;
    while (kv_sim_now(w->cluster.sim) < end && w->oracle.violations == 0) {
        swarm_clients_step(&w->clients);
        kv_sim_run(w->cluster.sim, kvt_rng_below(&w->rng, 2 * FAULTY_NS / OPS));
    }
    kv_sim_run(w->cluster.sim, DRAIN_NS);
    for (unsigned i = 0; i < w->oracle.count; i++)
        if (w->oracle.ops[i].end_ns == 0 && !w->cluster.machines[w->oracle.ops[i].machine].paused)
            oracle_report(&w->oracle, "live: request %u at machine %u has not ended", i + 1,
                          w->oracle.ops[i].machine);
    check_puts(w, begin + KNOWN_NS);
}

static bool run_seed(uint64_t seed, uint64_t *requests)
{
    fixture *w = calloc(1, sizeof *w);
    bool good;

    cr_assert_not_null(w);
    swarm_plan_draw(&w->plan, seed);
    w->plan.blocking = false; /* a blocking call would delay the other calls of its machine */
    kvt_rng_init(&w->rng, seed ^ 0xc6);
    cr_assert(swarm_cluster_init(&w->cluster, &w->plan), "%s", w->cluster.why);
    oracle_init(&w->oracle, &w->cluster);
    swarm_clients_init(&w->clients, &w->cluster, &w->oracle, seed);
    kvi_sim_net_tap(&w->cluster.sim->net, oracle_tap, &w->oracle);
    play(w);
    good = w->oracle.violations == 0;
    if (!good)
        fprintf(stderr, "liveness: SEED=%llu: %s\nliveness: again: make sim SEEDS=1 SEED=%llu\n",
                (unsigned long long)seed, w->oracle.why, (unsigned long long)seed);
    *requests += w->oracle.count;
    swarm_cluster_deinit(&w->cluster);
    swarm_clients_deinit(&w->clients);
    oracle_deinit(&w->oracle);
    free(w);
    return good;
}

Test(liveness, liveness)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS), requests = 0;
    unsigned failed = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        failed += !run_seed(seed, &requests);
    fprintf(stderr, "liveness: %llu seeds, %llu requests, %u failed\n", (unsigned long long)seeds,
            (unsigned long long)requests, failed);
    cr_assert_eq(failed, 0, "%u seeds failed", failed);
}
