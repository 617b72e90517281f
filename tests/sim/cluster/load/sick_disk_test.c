/*
 * A steady stream of puts with KV_ALL while the disk of one node hangs or has failed. The puts of
 * that node's keys need a fallback replica. They must not fill the admission window of their origin
 * for so long that it refuses any put, and they must soon be quick again.
 *
 * SEED: the seed.
 */
#include "cluster/port/cluster.h"
#include "sim/cluster/liveness/ward.h"

#define SICK      1u
#define VALUE_LEN 1000u
#define RUN_MS    5000u /* one put begins in each millisecond */
/* Puts in progress at a time, once the node's state is known. That is a mean latency of 50 ms. */
#define FEW       50u

static void put_beside(bool hangs, uint8_t durability, bool at_client)
{
    kv_op op = KV_OP_INIT;
    ward w;

    ward_init(&w, kvt_env_u64("SEED", 1));
    w.nodes = WARD_NODES_MAX;
    w.policy.mode = KV_AP;
    w.memory = 64u << 20;
    ward_begin(&w);
    ward_note(&w, "durability, client", durability, at_client);
    op.w = KV_ALL;
    op.durability = durability;
    w.op = &op;
    kv_sim_disk_pause(w.sim, SICK, hangs);
    kv_sim_disk_errors(w.sim, SICK, hangs ? 0 : 1000000);
    for (unsigned ms = 0; ms < RUN_MS; ms++) {
        ward_submit(&w, at_client ? w.nodes : 0, KV_REQUEST_PUT, ms, VALUE_LEN);
        kv_sim_run(w.sim, MS);
        if (w.failed > 0 || (ms * MS > KVI_DISK_HANGS_NS && w.running > FEW))
            WARD_ASSERT(&w, false, "after %u ms, %u puts wait and %u have failed: %s", ms,
                        w.running, w.failed, w.error);
    }
    ward_await(&w);
    WARD_ASSERT(&w, w.failed == 0, "%u puts fail: %s", w.failed, w.error);
    kv_sim_disk_pause(w.sim, SICK, 0);
    kv_sim_disk_errors(w.sim, SICK, 0);
    OK(kv_sim_crash(w.sim, SICK, KV_SIM_PROCESS_END)); /* a failed store cannot close cleanly */
    ward_open(&w, SICK);
    ward_end(&w);
}

Test(sick_disk, hanging_disk_makes_no_synced_put_fail)
{
    put_beside(true, KV_DISK, false);
    put_beside(true, KV_DISK, true);
}

Test(sick_disk, hanging_disk_makes_no_unsynced_put_fail)
{
    put_beside(true, KV_OS, false);
    put_beside(true, KV_OS, true);
}

Test(sick_disk, failed_disk_makes_no_put_fail)
{
    put_beside(false, KV_OS, false);
    put_beside(false, KV_DISK, true);
}
