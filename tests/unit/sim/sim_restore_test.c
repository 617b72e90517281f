/* A host tests its restores with kv_sim.h alone: copies of disks, and checkpoints. */
#include <kv_sim.h>

#include "support/check.h"

#define NODES  3u
#define SECOND UINT64_C(1000000000)

static kv_sim *sim;
static kv *db[2 * NODES];

static void set_up(void)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;

    o.machines = 2 * NODES;
    o.partitions_log2 = 6;
    OK(kv_sim_new(&o, &sim));
}

static void crash(unsigned machine)
{
    OK(kv_sim_crash(sim, machine, KV_SIM_POWER_LOSS));
}

static void tear_down(void)
{
    for (unsigned i = 0; i < 2 * NODES; i++)
        crash(i);
    kv_sim_free(sim);
}

static void put(unsigned machine, const char *key)
{
    kv_op unsynced = KV_OP_INIT;

    unsynced.durability = KV_OS;
    OK(kv_put(db[machine], key, strlen(key), "", 0, &unsynced, NULL));
}

static void expect_early_state(unsigned machine)
{
    OK(kv_get(db[machine], "early", 5, NULL, NULL));
    cr_assert_eq(kv_get(db[machine], "late", 4, NULL, NULL), KV_ENOTFOUND);
}

static void open_cluster(unsigned first, uint32_t flags)
{
    static const char *const addresses[] = {"m0", "m1", "m2", "m3", "m4", "m5"};

    for (unsigned i = first; i < first + NODES; i++) {
        kv_options o = KV_OPTIONS_INIT;

        o.flags = flags;
        o.listen = "m";
        o.start = i == 0 ? KV_CREATE : KV_JOIN;
        o.seeds = addresses + first;
        o.seed_count = i == 0 ? 0 : NODES;
        OK(kv_sim_open(sim, i, &o, &db[i]));
    }
    kv_sim_run(sim, 20 * SECOND);
}

Test(sim_restore, copy_of_a_running_disk_has_unsynced_writes_and_no_later_ones, .init = set_up,
     .fini = tear_down)
{
    OK(kv_sim_open(sim, 0, NULL, &db[0]));
    put(0, "early");
    OK(kv_sim_copy_disk(sim, 0, 1));
    put(0, "late");
    OK(kv_close(db[0]));
    OK(kv_sim_copy_disk(sim, 1, 0));
    for (unsigned i = 0; i < 2; i++) {
        crash(i);
        OK(kv_sim_open(sim, i, NULL, &db[i]));
        expect_early_state(i);
        put(i, "late");
    }
}

Test(sim_restore, checkpoint_replaces_the_store_any_number_of_times, .init = set_up,
     .fini = tear_down)
{
    OK(kv_sim_open(sim, 0, NULL, &db[0]));
    put(0, "early");
    OK(kv_checkpoint(db[0], "backup"));
    for (unsigned i = 0; i < 3; i++) {
        put(0, "late");
        OK(kv_close(db[0]));
        OK(kv_sim_restore(sim, 0, "backup", 0));
        crash(0);
        OK(kv_sim_open(sim, 0, NULL, &db[0]));
        expect_early_state(0);
    }
}

Test(sim_restore, backups_serve_a_drill_and_then_replace_all_disks, .init = set_up,
     .fini = tear_down)
{
    open_cluster(0, 0);
    put(0, "early");
    for (unsigned i = 0; i < NODES; i++) {
        OK(kv_checkpoint(db[i], "backup"));
        OK(kv_sim_copy_disk(sim, i, NODES + i));
        OK(kv_sim_restore(sim, i, "backup", NODES + i));
    }
    put(0, "late");
    open_cluster(NODES, KV_NEW_CLUSTER);
    expect_early_state(NODES);
    OK(kv_get(db[1], "late", 4, NULL, NULL));

    for (unsigned i = 0; i < NODES; i++) {
        crash(i);
        OK(kv_sim_wipe(sim, i));
        OK(kv_sim_restore(sim, NODES + i, "backup", i));
    }
    open_cluster(0, KV_RESTORED);
    expect_early_state(1);
}

Test(sim_restore, refused_call_leaves_the_store, .init = set_up, .fini = tear_down)
{
    OK(kv_sim_open(sim, 0, NULL, &db[0]));
    OK(kv_checkpoint(db[0], "backup"));
    put(0, "early");
    FAILS(kv_sim_copy_disk(sim, 1, 0), KV_EOPEN, "machine 0");
    FAILS(kv_sim_restore(sim, 0, "backup", 0), KV_EOPEN, "machine 0");
    OK(kv_close(db[0]));
    FAILS(kv_sim_copy_disk(NULL, 1, 0), KV_EINVAL, "sim");
    FAILS(kv_sim_copy_disk(sim, 9, 0), KV_EINVAL, "machine 9");
    FAILS(kv_sim_copy_disk(sim, 0, 9), KV_EINVAL, "machine 9");
    FAILS(kv_sim_restore(sim, 9, "backup", 0), KV_EINVAL, "machine 9");
    FAILS(kv_sim_restore(sim, 0, "backup", 9), KV_EINVAL, "machine 9");
    FAILS(kv_sim_restore(sim, 0, NULL, 0), KV_EINVAL, "dir");
    FAILS(kv_sim_restore(sim, 1, "backup", 0), KV_ENOENT, "backup");
    OK(kv_sim_open(sim, 0, NULL, &db[0]));
    expect_early_state(0);
}
