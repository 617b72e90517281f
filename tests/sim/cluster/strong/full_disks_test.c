/*
 * A strong keyspace (KV_STRONG) whose replicas run out of disk space. Public headers alone.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "support/check.h"
#include "support/rng.h"
#include "support/sim_builder.h"
#include "system/base/base.h"

#define MACHINES 3
#define SMALL    (4u << 20)
#define MS       KVI_MS_NS

static kv_sim *sim;
static kv *db[MACHINES + 1];

static void open_machine(unsigned i, uint64_t disk)
{
    const kv_policy policy = {.size = sizeof policy, .mode = KV_STRONG};
    const kvt_setup setup = {.options = {.policy = &policy, .memory = SMALL, .disk = disk}};

    OK(kvt_sim_open(sim, setup, i, &db[i]));
}

static void begin_with(uint64_t first_disk)
{
    sim = kvt_sim_new(0, MACHINES + 1, 7);
    for (unsigned i = 0; i < MACHINES; i++)
        open_machine(i, i == 0 ? first_disk : SMALL);
    kv_sim_run(sim, 3000 * MS);
}

static void begin(void)
{
    begin_with(SMALL);
}

static void end(void)
{
    kvt_sim_end(sim, db, MACHINES);
}

/* Puts a value that cannot be compressed. The answer must come long before the timeout. */
static int put(uint32_t key)
{
    static uint64_t value[2048];
    uint64_t begun = kv_sim_now(sim);
    kvt_rng rng;
    int err;

    kvt_rng_init(&rng, key);
    for (size_t i = 0; i < sizeof value / sizeof *value; i++)
        value[i] = kvt_rng_next(&rng);
    err = kv_put(db[key % MACHINES], &key, sizeof key, value, sizeof value, NULL, NULL);
    cr_assert_lt(kv_sim_now(sim) - begun, 500 * MS, "put %u has waited: %s", key,
                 kv_error_detail());
    return err;
}

Test(strong_full, puts_are_refused_at_once_until_keys_are_deleted, .init = begin, .fini = end)
{
    uint32_t full = 0, key;

    while (put(full) == KV_OK)
        cr_assert_lt(++full, 1000);
    kv_sim_run(sim, 1000 * MS);
    for (key = full + 1; put(key) != KV_ENOSPC; key++)
        cr_assert_lt(key, 2 * full, "no put is refused: %s", kv_error_detail());
    cr_assert_eq(kv_get(db[0], &key, sizeof key, NULL, NULL), KV_ENOTFOUND);
    for (key = 0; key < full; key++) {
        cr_assert_eq(kv_get(db[0], &key, sizeof key, NULL, NULL), KV_OK, "%s", kv_error_detail());
        cr_assert_eq(kv_delete(db[0], &key, sizeof key, NULL, NULL), KV_OK, "%s",
                     kv_error_detail());
    }
    for (unsigned seconds = 0; put(0) != KV_OK; seconds++) {
        cr_assert_lt(seconds, 120, "%s", kv_error_detail());
        kv_sim_run(sim, 1000 * MS);
    }
}

static void begin_with_one_large_disk(void)
{
    begin_with(16 * SMALL);
}

/* The last writer of a key proposes without asking first. So only the large disk takes its puts,
 * and these keys cannot move before a full disk has accepted them, too. */
Test(strong_full, a_full_cluster_grows_in_spite_of_undecided_puts,
     .init = begin_with_one_large_disk, .fini = end)
{
    kv_ring_status status = KV_RING_STATUS_INIT;
    uint32_t full = 0, undecided = 0;

    for (unsigned failed = 0; failed < 6; full++) {
        cr_assert_lt(full, 1000);
        failed = put(full) ? failed + 1 : 0;
    }
    for (uint32_t key = full - 30; key < full - 6; key++)
        undecided += put(key) == KV_EUNCERTAIN;
    cr_assert_geq(undecided, 8);
    open_machine(MACHINES, 16 * SMALL);
    kv_sim_run(sim, 10000 * MS);
    cr_assert_eq(kv_ring_progress(db[0], NULL, &status), KV_OK);
    cr_assert_eq(status.stage, KV_RING_SETTLED, "the cluster cannot grow: %s", status.why);
    cr_assert_eq(kv_close(db[MACHINES]), KV_OK);
}

/* Only the large disk has the newest versions, and the only other replica that runs is full. */
Test(strong_full, gets_go_on_with_one_full_and_one_dead_replica, .init = begin_with_one_large_disk,
     .fini = end)
{
    uint32_t full = 0;

    for (unsigned failed = 0; failed < 6; full++) {
        cr_assert_lt(full, 1000);
        failed = put(full) ? failed + 1 : 0;
    }
    for (uint32_t key = full - 12; key < full - 6; key++)
        (void)put(key);
    cr_assert_eq(kv_close(db[2]), KV_OK);
    db[2] = NULL;
    kv_sim_run(sim, 20000 * MS);
    for (uint32_t key = full - 12; key < full - 6; key++) {
        int err = kv_get(db[0], &key, sizeof key, NULL, NULL);

        cr_assert(err == KV_OK || err == KV_ENOTFOUND, "key %u cannot be read: %s", key,
                  kv_error_detail());
    }
}
