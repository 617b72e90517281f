/*
 * Calls on other nodes under random faults: lost, duplicated and late messages, broken links,
 * hanging disks, failed allocations and crashes.
 *
 * 1. A call ends within its timeout, with KV_OK or an error that the faults explain.
 * 2. A call starts at most one task.
 * 3. After KV_OK, a checkpoint is complete, also after a power loss.
 * 4. When the faults have ended, the cluster is healthy and has all its keys.
 *
 * SEED: the first seed. SEEDS / 10 seeds run (sim/scale.h).
 */
#define MACHINES 4

#include "sim/scale.h"
#include "unit/api/node_calls_fixture.h"

#define SEEDS      4u
#define WORTH      10u /* costs as much as ten seeds of the cluster swarm (sim/scale.h) */
#define CALLS      40u
#define TIMEOUT_MS 2000u

static kvt_rng rng;
static unsigned long long seed;

static unsigned below(unsigned n)
{
    return (unsigned)kvt_rng_below(&rng, n);
}

static void begin_fault(unsigned caller, unsigned server)
{
    kv_sim_network bad = KV_SIM_NETWORK_INIT;

    switch (below(6)) {
    case 0:
        bad.loss_ppm = bad.duplicate_ppm = bad.slow_ppm = 200000;
        bad.slow_ns = SECOND;
        OK(kv_sim_set_network(sim, &bad));
        break;
    case 1:
        if (caller != server)
            kv_sim_cut(sim, server, caller, 1);
        break;
    case 2:
        if (caller != server)
            kv_sim_disk_pause(sim, server, 1);
        break;
    case 3:
        kvi_sim_alloc_reset(&sim->machines[server].env.alloc, below(30), false);
        break;
    default:
        break;
    }
}

static void end_fault(unsigned server)
{
    kvi_sim_alloc_reset(&sim->machines[server].env.alloc, KVI_SIM_ALLOC_NEVER, false);
    kv_sim_disk_pause(sim, server, 0);
    kv_sim_heal(sim);
    OK(kv_sim_set_network(sim, &(kv_sim_network)KV_SIM_NETWORK_INIT));
    if (below(5) == 0) {
        kv_sim_run(sim, below(2000) * UINT64_C(1000));
        OK(kv_sim_crash(sim, server, KV_SIM_POWER_LOSS));
        open_node(server);
    }
    kv_sim_run(sim, 3 * SECOND);
}

static int call(kv *db, uint64_t node, unsigned what, const char *name)
{
    static kv_statistics stats = KV_STATISTICS_INIT;
    const kv_op *op = within_ms(TIMEOUT_MS);

    switch (what) {
    case KVI_WIRE_CALL_STATUS:
        return kv_cluster_health(db, op, &(kv_health)KV_HEALTH_INIT, NULL, NULL);
    case KVI_WIRE_CALL_STATS:
        return kv_node_stats(db, node, op, &stats);
    case KVI_WIRE_CALL_REPAIR:
        return kv_node_repair(db, node, op, NULL);
    case KVI_WIRE_CALL_VERIFY:
        return kv_node_verify(db, node, op, NULL);
    case KVI_WIRE_CALL_COMPACT:
        return kv_node_compact(db, node, op, NULL);
    default:
        return kv_node_checkpoint(db, node, name, op);
    }
}

static void expect_checkpoint(unsigned server, const char *path)
{
    kvi_buf current;

    kvi_buf_init(&current, &sim->mem);
    OK(kvi_sim_fs_file_bytes(disk_of(server), path, KVI_FILE_NAME_CURRENT, &current));
    cr_assert_gt(current.len, 0, "SEED=%llu: %s", seed, path);
    kvi_buf_deinit(&current);
}

/** Returns whether the call has succeeded. */
static bool call_under_fault(unsigned number)
{
    unsigned caller = below(MACHINES), server = below(NODES - 1), started = tasks_started;
    unsigned what = KVI_WIRE_CALL_STATUS + below(KVI_WIRE_CALL_CHECKPOINT);
    uint64_t begin = kv_sim_now(sim);
    char path[32];
    int err;

    (void)snprintf(path, sizeof path, "backups/%u", number);
    begin_fault(caller, server);
    err = call(machines[caller], ids[server], what, path + strlen("backups/"));
    cr_assert(err == KV_OK || err == KV_EUNAVAILABLE || err == KV_EBUSY || err == KV_ENOMEM,
              "SEED=%llu: call %u: %s", seed, number, kv_error_detail());
    cr_assert_leq(kv_sim_now(sim) - begin, (TIMEOUT_MS + 10) * KVI_MS_NS, "SEED=%llu: call %u",
                  seed, number);
    end_fault(server);
    cr_assert_leq(tasks_started, started + 1, "SEED=%llu: call %u", seed, number);
    if (err == KV_OK && what == KVI_WIRE_CALL_CHECKPOINT)
        expect_checkpoint(server, path);
    return err == KV_OK;
}

static unsigned run_seed(void)
{
    kv_health health = KV_HEALTH_INIT;
    unsigned succeeded = 0;

    kvt_rng_init(&rng, seed);
    begin_nodes_with_seed(seed);
    OK(kv_cluster_health(machines[CLIENT], NULL, &health, NULL, NULL));
    for (unsigned i = 0; i < CALLS; i++)
        succeeded += call_under_fault(i);
    kv_sim_run(sim, 30 * SECOND);
    OK(kv_cluster_health(machines[CLIENT], NULL, &health, NULL, NULL));
    cr_assert_eq(health.problems, 0, "SEED=%llu: %s", seed, health.why);
    for (unsigned i = 0; i < NODES; i++)
        cr_assert_eq(kv_node_verify(machines[CLIENT], ids[i], NULL, NULL), KV_OK, "SEED=%llu: %s",
                     seed, kv_error_detail());
    cr_assert_eq(count_edition(CLIENT, KEYS, 1), KEYS, "SEED=%llu", seed);
    end_cluster();
    return succeeded;
}

Test(node_calls, end_in_time_and_do_no_harm_under_faults)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS), succeeded = 0;

    for (seed = first; seed < first + seeds; seed++)
        succeeded += run_seed();
    cr_assert_gt(succeeded, seeds * CALLS / 3);
}
