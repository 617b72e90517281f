/*
 * A client whose cluster replaces all the members that it knows.
 *
 * A run draws the number of these members, and whether the client listens. While they are replaced,
 * the client is closed, cut off, or runs. One of its seeds is a new member. Then the client must
 * read its key, and write another one.
 *
 * SEED: the first seed. SEEDS / 10 seeds run (sim/scale.h).
 */
#include "sim/cluster/ring/plan_cluster.h"
#include "sim/scale.h"

#define SEEDS  KVT_SCALED(20u)
#define WORTH  10u
#define FIRST  3u /* machine of the first new member */
#define NEW    2u /* members */
#define CLIENT (PLAN_MACHINES - 1)

enum absence { CLOSED, CUT_OFF, RUNS, ABSENCES };

static void open_client(plan_cluster *w, bool listens)
{
    static const char *const seeds[] = {"m0", "m3"};
    kv_options o = KV_OPTIONS_INIT;

    o.flags = KV_CLIENT;
    o.listen = listens ? "anything" : NULL;
    o.seeds = seeds;
    o.seed_count = 2;
    PLAN_OK(w, kv_sim_open(w->sim, CLIENT, &o, &w->db[CLIENT][0]));
}

static void replace_members(plan_cluster *w)
{
    for (unsigned i = FIRST; i < FIRST + NEW; i++)
        plan_open(w, i, 0);
    kv_sim_run(w->sim, 10 * KVI_SECOND_NS);
    plan_settle(w, 60);
    for (unsigned i = 0; i < w->old; i++) {
        PLAN_OK(w, kv_leave(w->db[i][0], NULL));
        plan_close(w, i);
    }
}

static void run_seed(plan_cluster *w, uint64_t seed)
{
    kv_policy policy = KV_POLICY_INIT;
    kv_result result = KV_RESULT_INIT;
    enum absence absence;
    bool listens;

    plan_init(w, seed);
    policy.n = (uint8_t)(1 + plan_draw(w, NEW));
    w->policy = &policy;
    plan_form(w, policy.n + plan_draw(w, FIRST - NEW + 1), false);
    absence = (enum absence)plan_draw(w, ABSENCES);
    listens = plan_draw(w, 2);
    open_client(w, listens);
    PLAN_OK(w, kv_put(w->db[CLIENT][0], "before", 6, "value", 5, NULL, NULL));
    if (absence == CLOSED)
        plan_close(w, CLIENT);
    for (unsigned i = 0; absence == CUT_OFF && i < CLIENT; i++)
        kv_sim_cut(w->sim, i, CLIENT, 1);

    replace_members(w);
    kv_sim_heal(w->sim);
    if (absence == CLOSED)
        open_client(w, listens);
    kv_sim_run(w->sim, 10 * KVI_SECOND_NS);
    PLAN_OK(w, kv_get(w->db[CLIENT][0], "before", 6, NULL, &result));
    kv_result_free(&result);
    PLAN_OK(w, kv_put(w->db[CLIENT][0], "after", 5, "value", 5, NULL, NULL));
    plan_deinit(w);
}

Test(turnover, client_finds_the_new_members_by_its_seeds)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static plan_cluster w;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run_seed(&w, seed);
}
