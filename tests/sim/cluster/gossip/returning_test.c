/*
 * A node that returns from a network partition has taken healthy members for dead. No other node or
 * client follows it in that, even if it has just started.
 *
 * SEED: the first seed. SEEDS / 5 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/rng.h"
#include "system/base/base.h"

#define NODES_MAX 6u
#define MACHINES  (NODES_MAX + 1) /* the client follows the nodes */
#define SECOND    KVI_SECOND_NS

typedef struct cluster {
    kv_sim *sim;
    kv *db[MACHINES];
    unsigned nodes;
    unsigned faulty; /* a bit for each machine that is cut off or restarts */
    char wrong[200]; /* the first false report of a healthy machine */
} cluster;

static cluster c;

static void judge_event(void *user, int, const char *line)
{
    const char *address = strstr(line, "address=m");

    if (user && address && !c.wrong[0] && !(c.faulty >> (address[9] - '0') & 1) &&
        (strstr(line, "member-suspect") || strstr(line, "member-dead")))
        (void)snprintf(c.wrong, sizeof c.wrong, "m%d: %s", (int)((kv **)user - c.db), line);
}

static void open_store(unsigned machine, bool judged)
{
    const kvt_setup setup = {.nodes = c.nodes, .seeds = 3, .unlisted_clients = true};

    c.sim->machines[machine].env.os.log_user = judged ? &c.db[machine] : NULL;
    OK(kvt_sim_open(c.sim, setup, machine, &c.db[machine]));
}

static void run_seed(uint64_t seed)
{
    unsigned away, stopped;
    bool restarts;
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    c = (cluster){.nodes = 3 + (unsigned)kvt_rng_below(&rng, NODES_MAX - 2)};
    away = (unsigned)kvt_rng_below(&rng, c.nodes);
    stopped = (away + 1) % c.nodes;
    restarts = kvt_rng_below(&rng, 2);
    c.faulty = 1u << away | (unsigned)restarts << stopped;
    c.sim = kvt_sim_new_logged(seed, MACHINES, 6, judge_event, NULL);
    for (unsigned i = 0; i <= c.nodes; i++) {
        open_store(i, i != away);
        kv_sim_run(c.sim, i + 1 == c.nodes ? 10 * SECOND : 0);
    }
    OK(kv_put(c.db[c.nodes], "key", 3, "value", 5, NULL, NULL));
    kv_sim_run(c.sim, 5 * SECOND);
    if (restarts)
        OK(kv_close(c.db[stopped]));
    /* In half of the seeds the client stays in touch with the node, and gets its member lists. */
    kvt_cut_off(c.sim, away, c.nodes + (unsigned)kvt_rng_below(&rng, 2));
    kv_sim_run(c.sim, SECOND + kvt_rng_below(&rng, SECOND << kvt_rng_below(&rng, 6)));
    kv_sim_heal(c.sim);
    if (restarts)
        open_store(stopped, true);
    kv_sim_run(c.sim, 35 * SECOND);
    cr_expect(!c.wrong[0], "SEED=%llu: %s", (unsigned long long)seed, c.wrong);
    kvt_sim_end(c.sim, c.db, MACHINES);
}

Test(returning, no_healthy_store_suspects_a_healthy_member)
{
    kvt_each_seed(5, KVT_SCALED(24), run_seed);
}
