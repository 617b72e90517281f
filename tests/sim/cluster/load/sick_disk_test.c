/*
 * A steady stream of puts with KV_ALL while the disk of one node hangs or has failed. The puts of
 * that node's keys need a fallback replica. While they occupy the admission window of their origin,
 * it must refuse no put. Their latency must soon return to normal.
 *
 * If the disks of two primaries hang, fallback replicas take their writes. Reads must find these
 * writes, also just after the disks have recovered. If all disks hang, keys must stay readable.
 *
 * SEED: the seed.
 */
#include "cluster/port/cluster.h"
#include "sim/cluster/liveness/sick_cluster.h"

#define SICK      1u
#define VALUE_LEN 1000u
#define RUN_MS    5000u /* one put begins in each millisecond */
/* Puts in progress at a time, once the node's state is known. That is a mean latency of 50 ms. */
#define FEW       50u
#define KEYS      60u
#define OLD_LEN   1u /* the length of a value tells its version */
#define NEW_LEN   2u

static void put_beside(bool hangs, uint8_t durability, bool at_client)
{
    kv_op op = KV_OP_INIT;
    sick_cluster w;

    sick_init(&w, kvt_env_u64("SEED", 1));
    w.nodes = SICK_NODES_MAX;
    w.policy.mode = KV_AP;
    w.memory = 64u << 20;
    sick_begin(&w);
    sick_note(&w, "durability, client", durability, at_client);
    op.w = KV_ALL;
    op.durability = durability;
    w.op = &op;
    kv_sim_disk_pause(w.sim, SICK, hangs);
    kv_sim_disk_errors(w.sim, SICK, hangs ? 0 : 1000000);
    for (unsigned ms = 0; ms < RUN_MS; ms++) {
        sick_submit(&w, at_client ? w.nodes : 0, KV_REQUEST_PUT, ms, VALUE_LEN);
        kv_sim_run(w.sim, MS);
        if (w.failed > 0 || (ms * MS > KVI_DISK_HANGS_NS && w.running > FEW))
            SICK_ASSERT(&w, false, "after %u ms, %u puts wait and %u have failed: %s", ms,
                        w.running, w.failed, w.error);
    }
    sick_await(&w);
    SICK_ASSERT(&w, w.failed == 0, "%u puts fail: %s", w.failed, w.error);
    kv_sim_disk_pause(w.sim, SICK, 0);
    kv_sim_disk_errors(w.sim, SICK, 0);
    OK(kv_sim_crash(w.sim, SICK, KV_SIM_PROCESS_END)); /* a failed store cannot close cleanly */
    sick_open(&w, SICK);
    sick_end(&w);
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

/* The keys below `deleted` must be absent. */
static void expect_gets(sick_cluster *w, unsigned machine, unsigned deleted, size_t value_len)
{
    kv_result r = KV_RESULT_INIT;

    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        int err =
            kv_get(w->db[machine], key, (size_t)snprintf(key, sizeof key, "k%u", i), NULL, &r);

        SICK_ASSERT(w, i < deleted ? err == KV_ENOTFOUND : !err && r.values->len == value_len,
                    "a get of %s at %u is stale: %s", key, machine, kv_strerror(err));
    }
    kv_result_free(&r);
}

/* A scan needs the disks of its replicas, so it may fail while they hang. */
static void expect_scan(sick_cluster *w, unsigned machine, bool hangs, unsigned count,
                        size_t value_len)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry entry = KV_ENTRY_INIT;
    unsigned found = 0;
    kv_iter *iter;
    int err;

    range.prefix = (kv_slice){"k", 1};
    OK(kv_iter_open(w->db[machine], &range, &iter));
    while ((err = kv_iter_next(iter, &entry)) == KV_OK && entry.value.len == value_len)
        found++;
    SICK_ASSERT(w, err == KV_ENOTFOUND ? found == count : hangs && err == KV_EUNAVAILABLE,
                "a scan at %u ends after %u keys: %s", machine, found, kv_strerror(err));
    kv_iter_close(iter);
}

/* The scans go first, because gets repair the replicas. */
static void expect_keys(sick_cluster *w, bool hangs, unsigned deleted, size_t value_len)
{
    for (unsigned machine = 0; machine <= w->nodes; machine++)
        expect_scan(w, machine, hangs, KEYS - deleted, value_len);
    for (unsigned machine = 0; machine <= w->nodes; machine++)
        expect_gets(w, machine, deleted, value_len);
}

/* value_len: 0 deletes the keys. */
static void write_keys(sick_cluster *w, unsigned count, size_t value_len)
{
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        size_t len = (size_t)snprintf(key, sizeof key, "k%u", i);

        OK(value_len ? kv_put(w->db[w->nodes], key, len, "vv", value_len, w->op, NULL)
                     : kv_delete(w->db[i % (w->nodes + 1)], key, len, w->op, NULL));
    }
}

/* Lets the first disks hang, and writes other keys until their nodes refuse writes. */
static void hang_disks(sick_cluster *w, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        kv_sim_disk_pause(w->sim, i, 1);
    for (unsigned key = 0; key < 1500; key++) {
        sick_submit(w, w->nodes, KV_REQUEST_PUT, key, 4000);
        if (key % 100 == 99)
            sick_await(w);
    }
    kv_sim_run(w->sim, KVI_DISK_HANGS_NS);
}

/* meanwhile: keys are read and deleted while the disks hang, which may also repair replicas. */
static void read_beside(unsigned hanging, uint8_t durability, bool meanwhile)
{
    bool writable = hanging < SICK_NODES_MAX;
    unsigned deleted = writable && meanwhile ? KEYS / 2 : 0;
    size_t value_len = writable ? NEW_LEN : OLD_LEN;
    kv_op op = KV_OP_INIT;
    sick_cluster w;

    sick_init(&w, kvt_env_u64("SEED", 1));
    w.nodes = SICK_NODES_MAX;
    w.policy.mode = KV_AP;
    w.memory = 8u << 20;
    sick_begin(&w);
    sick_note(&w, "hanging disks, durability", hanging, durability);
    op.durability = durability;
    w.op = &op;
    write_keys(&w, KEYS, OLD_LEN);
    kv_sim_run(w.sim, SECOND);
    hang_disks(&w, hanging);
    write_keys(&w, writable ? KEYS : 0, NEW_LEN);
    if (meanwhile)
        expect_keys(&w, true, 0, value_len);
    kv_sim_run(w.sim, 90 * SECOND); /* hinted handoff now pauses as long as it can */
    write_keys(&w, deleted, 0);
    for (unsigned i = 0; i < hanging; i++)
        kv_sim_disk_pause(w.sim, i, 0);
    for (unsigned i = 0; i < 7; i++) {
        kv_sim_run(w.sim, (20 * MS) << 2 * i);
        expect_keys(&w, false, deleted, value_len);
    }
    sick_end(&w);
}

Test(sick_disk, two_hanging_disks_hide_no_synced_write)
{
    read_beside(2, KV_DISK, true);
    read_beside(2, KV_DISK, false);
}

Test(sick_disk, two_hanging_disks_hide_no_unsynced_write)
{
    read_beside(2, KV_OS, true);
    read_beside(2, KV_OS, false);
}

Test(sick_disk, keys_stay_readable_if_all_disks_hang)
{
    read_beside(SICK_NODES_MAX, KV_DISK, true);
}
