/*
 * A client without recent writes: a node fails silently, and each of the client's next puts
 * returns KV_OK within half a second, whatever the client has done before.
 *
 * SEED: the first seed. SEEDS / 20 seeds run for each past (sim/scale.h).
 */
#include "cluster/clients/client_session.h"
#include "sim/cluster/liveness/sick_cluster.h"

#define SEEDS    KVT_SCALED(5u)
#define WORTH    20u
#define KEYS     20u
#define IN_TIME  (500 * MS)
#define VISITORS 70u /* clients, enough to make a witness drop the records of former ones */

enum past { NEW, READER, QUIET, CONGESTED, FORGOTTEN };

static void request_all(sick_cluster *w, unsigned machine, uint8_t call)
{
    for (unsigned key = 0; key < KEYS; key++)
        sick_submit(w, machine, call, key, 20);
    sick_await(w);
}

static void remove_client(sick_cluster *w, unsigned machine)
{
    OK(kv_close(w->db[machine]));
    OK(kv_sim_wipe(w->sim, machine));
}

static void write_during_congestion(sick_cluster *w)
{
    kv_sim_network slow = KV_SIM_NETWORK_INIT, usual = KV_SIM_NETWORK_INIT;

    slow.delay_min_ns = slow.delay_max_ns = 120 * MS;
    OK(kv_sim_set_network(w->sim, &slow));
    for (unsigned i = 0; i < 20; i++)
        request_all(w, w->nodes, KV_REQUEST_PUT);
    kv_sim_run(w->sim, SECOND);
    OK(kv_sim_set_network(w->sim, &usual));
}

static void outlast_sessions(sick_cluster *w)
{
    kv_sim_pause(w->sim, w->nodes, 1);
    kv_sim_run(w->sim, KVI_CLIENT_SESSION_TIMEOUT_NS + SECOND);
    for (unsigned i = 0; i < VISITORS; i++) {
        sick_open(w, w->nodes + 1);
        request_all(w, w->nodes + 1, KV_REQUEST_PUT);
        remove_client(w, w->nodes + 1);
    }
    kv_sim_pause(w->sim, w->nodes, 0);
}

static void live_through(sick_cluster *w, enum past past)
{
    if (past == NEW || past == READER) {
        remove_client(w, w->nodes);
        sick_open(w, w->nodes);
    }
    if (past == NEW)
        return;
    for (unsigned i = 0; i < 2; i++)
        request_all(w, w->nodes, past == READER ? KV_REQUEST_GET : KV_REQUEST_PUT);
    if (past == CONGESTED)
        write_during_congestion(w);
    if (past == FORGOTTEN)
        outlast_sessions(w);
    else
        kv_sim_run(w->sim, (past == READER ? 0 : 60 * SECOND) + sick_draw(w, 20000) * MS);
}

static void put_without(sick_cluster *w, unsigned failed)
{
    unsigned at_once = sick_draw(w, 2) ? KEYS : 1;

    kv_sim_pause(w->sim, failed, 1);
    for (unsigned key = 0; key < KEYS;) {
        uint64_t began_ns = kv_sim_now(w->sim), took_ns;

        for (unsigned i = 0; i < at_once; i++)
            sick_submit(w, w->nodes, KV_REQUEST_PUT, key++, 20);
        sick_await(w);
        took_ns = kv_sim_now(w->sim) - began_ns;
        SICK_ASSERT(w, w->failed == 0, "without node %u, put %u fails: %s", failed, key, w->error);
        SICK_ASSERT(w, took_ns <= IN_TIME, "without node %u, put %u takes %u ms", failed, key,
                    (unsigned)(took_ns / MS));
    }
    kv_sim_pause(w->sim, failed, 0);
    kv_sim_run(w->sim, 10 * SECOND);
}

static void run_seed(uint64_t seed, enum past past)
{
    sick_cluster w;

    sick_init(&w, seed);
    w.policy.mode = KV_AP;
    w.policy.w = sick_draw(&w, 4) ? 2 : 1;
    w.policy.conflict = sick_draw(&w, 4) ? KV_SIBLINGS : KV_LAST_WRITE_WINS;
    w.has_visitor = true;
    sick_begin(&w);
    for (unsigned node = 0; node < w.nodes; node++) { /* one of them coordinates the first put */
        live_through(&w, past);
        put_without(&w, node);
    }
    sick_end(&w);
}

static void run_seeds(enum past past)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run_seed(seed, past);
}

Test(liveness, a_new_client_fails_over_in_time)
{
    run_seeds(NEW);
}

Test(liveness, a_client_that_has_only_read_fails_over_in_time)
{
    run_seeds(READER);
}

Test(liveness, a_quiet_client_fails_over_in_time)
{
    run_seeds(QUIET);
}

Test(liveness, a_client_that_is_quiet_after_congestion_fails_over_in_time)
{
    run_seeds(CONGESTED);
}

Test(liveness, a_client_whose_sessions_have_ended_fails_over_in_time)
{
    run_seeds(FORGOTTEN);
}
