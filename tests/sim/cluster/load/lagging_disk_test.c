/*
 * The memory of a node whose disk stalls while it coordinates writes. The other replicas confirm
 * them, so nothing slows the origins, and each write waits at that node for its disk.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>

#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/sim_builder.h"

#define MACHINES 4u
#define CLIENT   3u
#define LAGGING  0u
#define MEMORY   ((size_t)4 << 20)
#define PUTS     3000u
#define WINDOW   64u

static unsigned running;

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    cr_assert_eq(err, KV_OK, "%s", kv_error_detail());
    running--;
}

static void put(kv *db, unsigned key)
{
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_PUT;
    q.key = q.value = (kv_slice){&key, sizeof key};
    OK(kv_submit(db, &q, answered, NULL, NULL));
    running++;
}

static void write_at(unsigned origin)
{
    const kvt_setup setup = {
        .nodes = CLIENT, .creator_asks = true, .real_sizes = true, .options.memory = MEMORY};
    kv *db[MACHINES];
    kv_sim *sim;
    unsigned key = 0;
    size_t peak = 0;

    sim = kvt_sim_new(0, MACHINES, 6);
    kvt_sim_form(sim, setup, db, MACHINES, 5 * KVI_SECOND_NS);
    OK(kv_put(db[origin], "first", 5, "", 0, NULL, NULL));
    kv_sim_run(sim, KVI_SECOND_NS);
    kv_sim_disk_pause(sim, LAGGING, 1);
    for (unsigned ms = 0; ms < 1000 && key < PUTS; ms++) {
        while (running < WINDOW)
            put(db[origin], key++);
        kv_sim_run(sim, KVI_MS_NS);
        peak = kvi_max_size(peak, atomic_load(&sim->machines[LAGGING].env.alloc.bytes));
    }
    kv_sim_disk_pause(sim, LAGGING, 0);
    kv_sim_run(sim, KVI_SECOND_NS);
    cr_assert_eq(running, 0);
    kvt_sim_end(sim, db, MACHINES);
    cr_assert_leq(peak, MEMORY + MEMORY / 4, "the node has allocated %zu KiB", peak >> 10);
}

Test(lagging_disk, node_leaves_its_own_writes_to_other_coordinators)
{
    write_at(LAGGING);
}

Test(lagging_disk, node_stops_taking_forwarded_writes)
{
    write_at(CLIENT);
}
