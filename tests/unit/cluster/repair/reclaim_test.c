/*
 * A node frees the disk space of deleted values that the engine would keep (repair/reclaim.h). The
 * engine collects only garbage in tables, and only from half a memtable on (lsm/garbage.h). So the
 * memtable is large here, and the values are only in the log.
 */
#include <kv_sim.h>

#include "cluster/repair/reclaim.h"
#include "sim/sim_cluster.h"
#include "support/rng.h"
#include "unit/api/fixture.h"

#define KEYS      100u
#define VALUE_LEN 8000u

static const kvi_lsm_sizes SIZES = {
    .memtable_bytes = 2 << 20, .segment_bytes = 64 << 10, .idle_log_bytes = 64 << 10};

static kv_sim *sim;
static kv *node;

static uint64_t disk_bytes(void)
{
    return kvi_sim_fs_used(sim->machines[0].env.fs);
}

static uint64_t flushes(void)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    OK(kv_stats(node, &stats));
    return stats.flushes;
}

/* Opens a cluster of one node, and puts values that do not compress. */
static void begin(void)
{
    kv_sim_options machines = KV_SIM_OPTIONS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    machines.machines = 1;
    OK(kv_sim_new(&machines, &sim));
    policy.n = 1;
    o.policy = &policy;
    o.listen = "anything";
    o.start = KV_CREATE;
    o.memory = 16 << 20;
    OK(kvi_sim_open_sized(sim, 0, &o, &SIZES, &node));
    kv_sim_run(sim, 10 * KVI_SECOND_NS);
    for (unsigned key = 0; key < KEYS; key++) {
        uint8_t value[VALUE_LEN];

        for (size_t i = 0; i < sizeof value; i++)
            value[i] = (uint8_t)kvt_rng_below(&rng, 256);
        OK(kv_put(node, &key, sizeof key, value, sizeof value, NULL, NULL));
    }
    cr_assert_geq(disk_bytes(), (uint64_t)KEYS * VALUE_LEN);
}

static void end(void)
{
    OK(kv_close(node));
    kv_sim_free(sim);
}

static void delete_and_rest(unsigned keys)
{
    for (unsigned key = 0; key < keys; key++)
        OK(kv_delete(node, &key, sizeof key, NULL, NULL));
    kv_sim_run(sim, 3 * KVI_RECLAIM_POLL_NS);
}

Test(reclaim, deleted_values_leave_the_log, .init = begin, .fini = end)
{
    delete_and_rest(KEYS);
    cr_assert_lt(disk_bytes(), (uint64_t)KEYS * VALUE_LEN / 2, "the disk still holds %llu KiB",
                 (unsigned long long)disk_bytes() >> 10);
}

Test(reclaim, less_than_a_fifth_causes_no_rewrite, .init = begin, .fini = end)
{
    uint64_t before = flushes();

    delete_and_rest(KEYS / KVI_RECLAIM_PART - 2);
    cr_assert_eq(flushes(), before);
}
