/*
 * A client learns at once that a member is back, however young the client is, and whichever members
 * it gets its lists from (clients/client_session.h, 13).
 */
#include <criterion/criterion.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "support/check.h"
#include "support/rng.h"

#define NODES  5u
#define CLIENT NODES
#define MS     KVI_MS_NS

Test(client_sources, a_new_client_follows_a_rolling_restart)
{
    const kvt_setup setup = {.nodes = NODES, .seeds = 1, .unlisted_clients = true};
    kv_sim *sim = kvt_sim_new(kvt_env_u64("SEED", 1), NODES + 1, 6);
    kv *db[NODES + 1];

    kvt_use_connections(sim);
    kvt_sim_form(sim, setup, db, NODES, 10000 * MS);
    OK(kvt_sim_open(sim, setup, CLIENT, &db[CLIENT]));
    OK(kv_put(db[CLIENT], "key", 3, "value", 5, NULL, NULL));
    for (unsigned i = 0; i < 2 * NODES; i++) {
        unsigned machine = i % NODES;
        uint64_t node = db[machine]->store->node->cluster.self;

        OK(kv_close(db[machine]));
        kv_sim_run(sim, 20 * MS);
        OK(kvt_sim_open(sim, setup, machine, &db[machine]));
        kv_sim_run(sim, 60 * MS);
        cr_assert_eq(kvi_gossip_state(db[CLIENT]->store->node->gossip, node), KVI_GOSSIP_ALIVE,
                     "the client has missed restart %u", i);
    }
    kvt_sim_end(sim, db, NODES + 1);
}
