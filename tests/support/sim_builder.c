/* See sim_builder.h. */
#include "support/sim_builder.h"

#include <stdio.h>
#include <stdlib.h>

#include "sim/sim_cluster.h"
#include "support/check.h"

/* The simulation that was created last, and its seed, for logs and failures. */
static kv_sim *latest;
static uint64_t latest_seed;

static void print_event(void *user, int level, const char *line)
{
    (void)user;
    (void)level;
    fprintf(stderr, "%.3f %s\n", (double)kv_sim_now(latest) / 1e9, line);
}

kv_sim *kvt_sim_new(uint64_t seed, unsigned machines, uint8_t partitions_log2)
{
    return kvt_sim_new_logged(seed, machines, partitions_log2, getenv("LOG") ? print_event : NULL,
                              NULL);
}

kv_sim *kvt_sim_new_logged(uint64_t seed, unsigned machines, uint8_t partitions_log2,
                           kv_log_fn *log, void *user)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;

    o.seed = seed;
    o.machines = machines;
    o.partitions_log2 = partitions_log2;
    o.log = log;
    o.user = user;
    OK(kv_sim_new(&o, &latest));
    latest_seed = seed;
    return latest;
}

int kvt_sim_open(kv_sim *sim, kvt_setup setup, unsigned machine, kv **out)
{
    static const char *const ADDRESSES[] = {"m0", "m1", "m2", "m3", "m4", "m5"};
    static const kvi_lsm_sizes BY_BUDGET = {};
    kv_options o = setup.options;
    bool is_client = (o.flags & KV_CLIENT) || (setup.nodes > 0 && machine >= setup.nodes);
    bool creates = machine == 0 && !setup.joins && !is_client;

    cr_assert_leq(setup.seeds, sizeof ADDRESSES / sizeof *ADDRESSES, "too many seed nodes");
    o.size = sizeof o;
    o.flags |= is_client ? KV_CLIENT : 0;
    o.listen = is_client && setup.unlisted_clients ? NULL : "here"; /* replaced by the simulator */
    o.start = creates ? KV_CREATE : KV_JOIN;
    o.seeds = ADDRESSES;
    o.seed_count = creates && !setup.creator_asks ? 0 : setup.seeds > 0 ? setup.seeds : 1;
    if (creates && setup.policy)
        o.policy = setup.policy;
    return setup.real_sizes ? kvi_sim_open_sized(sim, machine, &o, &BY_BUDGET, out)
                            : kv_sim_open(sim, machine, &o, out);
}

void kvt_sim_form(kv_sim *sim, kvt_setup setup, kv **stores, unsigned count, uint64_t wait_ns)
{
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(kvt_sim_open(sim, setup, i, &stores[i]), KV_OK,
                     "SEED=%llu: cannot open machine %u: %s", (unsigned long long)latest_seed, i,
                     kv_error_detail());
    kv_sim_run(sim, wait_ns);
}

void kvt_sim_end(kv_sim *sim, kv *const *stores, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        OK(kv_close(stores[i]));
    kv_sim_free(sim);
}
