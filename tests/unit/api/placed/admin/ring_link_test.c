/*
 * A change of the ring while one connection is broken. A newcomer gets the data from another
 * replica if there is one. Otherwise the change waits, and the status and the log name both ends of
 * the connection.
 */
#include <kv_sim.h>
#include <string.h>

#include "unit/api/fixture.h"

#define KEYS   100u
#define SECOND KVI_SECOND_NS

static kv_sim *sim;
static kv *node[4];
static unsigned named;

static void note(void *user, int level, const char *line)
{
    (void)user;
    named += level == KV_LOG_WARN && strncmp(line, "ring-change-waits", 17) == 0 &&
             strstr(line, " at m0") && strstr(line, " at m3");
}

static void open_node(unsigned i, unsigned replicas)
{
    kv_policy policy = KV_POLICY_INIT;
    static const char *const seeds[] = {"m0", "m1", "m2"};
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "here";
    o.flags = KV_TRUSTED_NETWORK;
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    policy.n = (uint8_t)replicas;
    o.policy = i == 0 ? &policy : NULL;
    o.seeds = i == 0 ? NULL : seeds;
    o.seed_count = i;
    OK(kv_sim_open(sim, i, &o, &node[i]));
    for (size_t members = 0, tries = 0; members <= i; tries++) {
        cr_assert_lt(tries, 60);
        kv_sim_run(sim, SECOND);
        OK(kv_members(node[i ? 1 : 0], NULL, &members));
    }
}

/* Node 3 joins, and cannot reach node 0. */
static void begin(unsigned replicas)
{
    kv_sim_options so = KV_SIM_OPTIONS_INIT;

    so.machines = 4;
    so.partitions_log2 = 7;
    so.log = note;
    OK(kv_sim_new(&so, &sim));
    for (unsigned i = 0; i < 3; i++)
        open_node(i, replicas);
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_put(node[0], &key, sizeof key, "value", 5, NULL, NULL));
    kv_sim_cut(sim, 0, 3, 1);
    kv_sim_cut(sim, 3, 0, 1);
    open_node(3, replicas);
    kv_sim_run(sim, 120 * SECOND);
}

static void end(void)
{
    for (unsigned i = 0; i < 4; i++)
        if (node[i])
            OK(kv_close(node[i]));
    kv_sim_free(sim);
}

Test(api_ring_link, both_ends_of_a_broken_link_are_named)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    begin(1);
    OK(kv_ring_progress(node[1], NULL, &status));
    cr_assert_neq(status.stage, KV_RING_SETTLED);
    cr_assert(strstr(status.why, " at m0") && strstr(status.why, " at m3"),
              "it does not name both ends: %s", status.why);
    cr_assert_gt(named, 0, "the log does not name both ends");
    kv_sim_heal(sim);
    kv_sim_run(sim, 60 * SECOND);
    OK(kv_ring_progress(node[1], NULL, &status));
    cr_assert_eq(status.stage, KV_RING_SETTLED, "%s", status.why);
    end();
}

Test(api_ring_link, a_newcomer_gets_the_data_of_an_owner_that_it_does_not_reach)
{
    kv_ring_status status = KV_RING_STATUS_INIT;
    kv_op all = KV_OP_INIT;

    begin(3);
    OK(kv_ring_progress(node[1], NULL, &status));
    cr_assert_eq(status.stage, KV_RING_SETTLED, "the newcomer waits: %s", status.why);
    OK(kv_close(node[0]));
    node[0] = NULL;
    kv_sim_run(sim, 20 * SECOND);
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_get(node[3], &key, sizeof key, &all, NULL));
    end();
}
