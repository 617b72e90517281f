/*
 * A replica without a log that crashes between its vote and the end of the request.
 */
#define MACHINES 4

#include "sim/cluster/simulation.h"
#include "support/awaited.h"
#include "unit/api/machines.h"

#define WRITER 3u /* a client; the other machines have the replicas */

static void open_without_log(unsigned machine)
{
    const kv_policy policy = {.size = sizeof policy, .mode = KV_STRONG};
    const kvt_setup setup = {
        .seeds = 3,
        .policy = &policy,
        .options = {.flags = machine == WRITER ? KV_CLIENT : 0, .durability = KV_MEMORY}};

    OK(kvt_sim_open(sim, setup, machine, &machines[machine]));
}

static void begin(void)
{
    sim = kvt_sim_new(0, MACHINES, 6);
    for (unsigned i = 0; i < MACHINES; i++)
        open_without_log(i);
    kv_sim_run(sim, 10 * SECOND);
}

/* Lets one replica accept a put and crash. A second one gets the put only after this pause, and is
 * cut off when the put has ended. deaf: the writer hears nothing of the restart. */
static void put_across_a_crash(uint32_t timeout_ms, uint64_t pause_ns, bool deaf)
{
    static int err;
    kv_op how = KV_OP_INIT;
    const unsigned edition = 2;
    kv_request put = KV_REQUEST_INIT;

    put_edition(0, 1, 1);
    put_edition(WRITER, 1, 1); /* its next write needs no promises */
    kv_sim_run(sim, SECOND / 10);
    OK(kv_flush(machines[0]));
    kvt_cut_link(sim, WRITER, 1, true);
    kvt_cut_link(sim, WRITER, 2, true);
    err = 1;
    how.timeout_ms = timeout_ms;
    put.op = &how;
    put.call = KV_REQUEST_PUT;
    put.key = (kv_slice){"key0", 4};
    put.value = (kv_slice){&edition, sizeof edition};
    OK(kv_submit(machines[WRITER], &put, kvt_keep_code, &err, NULL));
    kv_sim_run(sim, SECOND / 50);
    OK(kv_sim_crash(sim, 0, KV_SIM_PROCESS_END));
    kvt_cut_link(sim, WRITER, 0, deaf);
    open_without_log(0);
    kv_sim_run(sim, pause_ns);
    kvt_cut_link(sim, WRITER, 1, false);
    for (unsigned i = 0; i < 3000 && err == 1; i++)
        kv_sim_run(sim, SECOND / 100);
    cr_assert(err == KV_OK || err == KV_EUNCERTAIN, "%s", kv_strerror(err));
    for (unsigned i = 0; i < MACHINES; i++)
        kvt_cut_link(sim, 1, i, i != 1);
    cr_assert(err != KV_OK || count_edition(2, 1, 1) == 0, "the acknowledged write is undone");
    kv_sim_heal(sim);
    kv_sim_run(sim, 30 * SECOND);
    cr_assert(err != KV_OK || count_edition(2, 1, edition) == 1);
}

/* Whether gossip reports the restart before the put is sent again depends on the pause. */
Test(unlogged, the_comparison_waits_for_requests_in_progress)
{
    for (uint64_t pause_ns = SECOND / 10; pause_ns < 2 * SECOND; pause_ns += SECOND / 10) {
        begin();
        put_across_a_crash(0, pause_ns, true);
        end_cluster();
    }
}

Test(unlogged, a_long_request_drops_a_vote_from_before_a_crash, .init = begin, .fini = end_cluster)
{
    put_across_a_crash(30000, 8 * SECOND, false);
}
