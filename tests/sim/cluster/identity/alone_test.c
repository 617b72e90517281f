/*
 * A cluster of one node is copied, and both copies are used. From then on each one has its own data
 * and accepts members of its own (identity/directory.h, 4). A store that waits to join becomes a
 * cluster of its own only if it is asked to (membership/membership.c).
 */
#define MACHINES 4

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"
#include "sim/sim_disk.h"
#include "unit/api/machines.h"

#define STORE "store"

static void open_at(unsigned machine, const char *seed)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    o.listen = "anything";
    o.start = seed ? KV_JOIN : KV_CREATE;
    policy.n = 1;
    o.policy = seed ? NULL : &policy;
    o.seeds = &seed;
    o.seed_count = seed ? 1 : 0;
    OK(kv_sim_open(sim, machine, &o, &machines[machine]));
}

static void begin_alone(void)
{
    sim = kvt_sim_new(7, MACHINES, 6);
    open_at(0, NULL);
    OK(kv_put(machines[0], "both", 4, "value", 5, NULL, NULL));
}

static void copy_file(void *user, const char *name)
{
    kvi_buf *bytes = user;

    OK(kvi_sim_fs_file_bytes(sim->machines[0].env.fs, "backup", name, bytes));
    OK(kvi_sim_fs_put_file(sim->machines[1].env.fs, STORE, name, bytes->data, bytes->len));
}

/* Gives machine 1 a copy of the directory of machine 0. */
static void copy_store(void)
{
    kvi_buf bytes;

    kvi_buf_init(&bytes, &sim->mem);
    OK(kv_checkpoint(machines[0], "backup"));
    open_at(1, "m2"); /* creates the directory */
    OK(kv_sim_crash(sim, 1, KV_SIM_PROCESS_END));
    OK(kv_sim_wipe(sim, 1));
    OK(kvi_sim_fs_each_file(sim->machines[0].env.fs, "backup", copy_file, &bytes));
    kvi_buf_deinit(&bytes);
}

static const kvi_ring *ring_of(unsigned machine)
{
    return kvi_node_ring(machines[machine]->store->node);
}

static uint32_t members_of(unsigned machine)
{
    uint32_t count;

    (void)kvi_ring_members(ring_of(machine), &count);
    return count;
}

Test(alone, a_copy_of_the_only_node_is_a_cluster_of_its_own, .init = begin_alone,
     .fini = end_cluster)
{
    static const char *const seeds[] = {"m0", "m1"};

    copy_store();
    open_at(1, "m0");
    kv_sim_run(sim, 20 * SECOND);
    cr_assert_eq(machines[1]->store->node->cluster.self, machines[0]->store->node->cluster.self);
    cr_assert_neq(memcmp(kvi_ring_uuid(ring_of(0)), kvi_ring_uuid(ring_of(1)), 16), 0,
                  "they take each other for one cluster");
    for (unsigned i = 0; i < 2; i++) {
        OK(kv_put(machines[i], "own", 3, seeds[i], 2, NULL, NULL));
        open_at(2 + i, seeds[i]);
    }
    kv_sim_run(sim, 60 * SECOND);
    close_machine(1);
    open_at(1, "m0");
    cr_assert_eq(machines[1]->store->node->cluster.self, machines[0]->store->node->cluster.self,
                 "the directory still counts as a copy");
    for (unsigned i = 0; i < 2; i++) {
        kv_result r = KV_RESULT_INIT;

        cr_assert_eq(members_of(i), 2);
        OK(kv_get(machines[2 + i], "both", 4, NULL, NULL));
        OK(kv_get(machines[2 + i], "own", 3, NULL, &r));
        cr_assert(r.count == 1 && memcmp(r.values[0].data, seeds[i], 2) == 0);
        kv_result_free(&r);
    }
}

enum { CLIENT = 1, NO_LISTEN = 2, NO_BIRTH_TIMES = 4, COPY = 8 };

/* Machine 1 starts while it cannot reach its seed. Then tools open it without a network. */
static void joins_after_requests_without_a_network(unsigned variant)
{
    kv_options usual = KV_OPTIONS_INIT, tool = KV_OPTIONS_INIT;

    usual.listen = variant & NO_LISTEN ? NULL : "anything";
    usual.flags = variant & CLIENT ? KV_CLIENT : variant & COPY ? KV_REJOIN : 0;
    usual.seeds = (const char *const[]){"m0"};
    usual.seed_count = 1;
    if (variant & COPY)
        copy_store();
    sim->machines[1].env.fs->no_birth_times = variant & NO_BIRTH_TIMES;
    isolate_machine(1);
    OK(kv_sim_open(sim, 1, &usual, &machines[1]));
    OK(kv_sim_crash(sim, 1, KV_SIM_POWER_LOSS));
    for (unsigned i = 0; i < 2; i++) {
        tool.layout = i == 0 ? KV_LAYOUT_DEFAULT : KV_PLACED;
        OK(kv_sim_open(sim, 1, &tool, &machines[1]));
        cr_assert_eq(kv_get(machines[1], "both", 4, NULL, NULL), KV_EUNAVAILABLE, "%u", variant);
        FAILS(kv_put(machines[1], "own", 3, "value", 5, NULL, NULL), KV_EUNAVAILABLE,
              "has not joined");
        close_machine(1);
    }
    tool.flags = KV_READ_ONLY;
    OK(kv_sim_open(sim, 1, &tool, &machines[1]));
    cr_assert_eq(kv_get(machines[1], "both", 4, NULL, NULL), variant & COPY ? KV_OK : KV_ENOTFOUND);
    close_machine(1);
    kv_sim_heal(sim);
    OK(kv_sim_open(sim, 1, &usual, &machines[1]));
    kv_sim_run(sim, 20 * SECOND);
    OK(kv_get(machines[1], "both", 4, NULL, NULL));
}

Test(alone, a_store_that_has_not_joined_refuses_requests)
{
    static const unsigned roles[] = {0, CLIENT, CLIENT | NO_LISTEN, COPY};

    for (unsigned i = 0; i < 2 * sizeof roles / sizeof *roles; i++) {
        begin_alone();
        joins_after_requests_without_a_network(roles[i / 2] | (i % 2 ? NO_BIRTH_TIMES : 0));
        end_cluster();
    }
}

Test(alone, a_store_that_has_not_joined_creates_a_cluster_if_asked, .init = begin_alone,
     .fini = end_cluster)
{
    kv_options o = KV_OPTIONS_INIT;

    open_at(1, "m2");
    OK(kv_sim_crash(sim, 1, KV_SIM_PROCESS_END));
    o.start = KV_CREATE;
    o.layout = KV_PLACED;
    OK(kv_sim_open(sim, 1, &o, &machines[1]));
    OK(kv_put(machines[1], "own", 3, "value", 5, NULL, NULL));
    OK(kv_sim_crash(sim, 1, KV_SIM_POWER_LOSS));
    o.start = KV_JOIN;
    OK(kv_sim_open(sim, 1, &o, &machines[1]));
    OK(kv_get(machines[1], "own", 3, NULL, NULL));
}
