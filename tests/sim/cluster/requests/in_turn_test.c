/*
 * Puts of one key without a context, each at another node or client than the last one, and after
 * that has returned. Each replaces the last one, although messages are late or a node hangs.
 *
 * SEED: the first seed. SEEDS / 20 seeds run (sim/scale.h).
 */
#include "sim/cluster/liveness/sick_cluster.h"

#define SEEDS  KVT_SCALED(5u)
#define WORTH  20u
#define KEYS   60u
#define PUTS   12u /* of each key */
#define NOBODY UINT32_MAX

static void put_in_turn(sick_cluster *w, unsigned key, bool hangs)
{
    unsigned hung = NOBODY, machine = 0, hangs_at = hangs ? 1 + sick_draw(w, PUTS - 1) : PUTS;
    kv_result r = KV_RESULT_INIT;
    kv_op all = KV_OP_INIT;
    const unsigned last = PUTS - 1;
    int err;

    for (unsigned i = 0; i < PUTS; i++) {
        if (i == hangs_at) {
            hung = sick_draw(w, w->nodes);
            kv_sim_pause(w->sim, hung, 1);
        }
        do
            machine = (machine + 1 + sick_draw(w, w->nodes)) % (w->nodes + 1);
        while (machine == hung);
        err = kv_put(w->db[machine], &key, sizeof key, &i, sizeof i, w->op, NULL);
        SICK_ASSERT(w, err == KV_OK, "put %u of key %u: %s", i, key, kv_error_detail());
    }
    if (hangs)
        kv_sim_pause(w->sim, hung, 0);
    kv_sim_run(w->sim, hangs ? 10 * SECOND : 0);
    all.r = KV_ALL;
    err = kv_get(w->db[0], &key, sizeof key, &all, &r);
    SICK_ASSERT(w, err == KV_OK && memcmp(r.values[0].data, &last, sizeof last) == 0,
                "key %u has %u values, and not just the last one", key, r.count);
    kv_result_free(&r);
}

static void run_seeds(bool hangs)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        kv_sim_network network = KV_SIM_NETWORK_INIT;
        kv_op op = KV_OP_INIT;
        sick_cluster w;

        sick_init(&w, seed);
        w.policy.mode = KV_AP;
        w.op = &op;
        op.durability = sick_draw(&w, 2) ? KV_OS : KV_DISK;
        sick_begin(&w);
        network.slow_ppm = hangs ? 0 : 10000;
        network.slow_ns = sick_draw(&w, 2) ? SECOND : SECOND / 4;
        OK(kv_sim_set_network(w.sim, &network));
        for (unsigned key = 0; key < (hangs ? KEYS : 5 * KEYS); key++)
            put_in_turn(&w, key, hangs);
        sick_end(&w);
    }
}

Test(puts_in_turn, replace_each_other_although_messages_are_late)
{
    run_seeds(false);
}

Test(puts_in_turn, replace_each_other_although_a_node_hangs)
{
    run_seeds(true);
}
