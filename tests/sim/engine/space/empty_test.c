/*
 * A full store can be emptied by deletes, and then takes puts again at once. It has the sizes that
 * a host gets, and a disk or a quota of 512 KiB to 3 MiB.
 *
 * 1. That also holds with long keys, and if another program takes all free space. Under a snapshot
 *    or an iterator, a delete may be refused for that reason, but only until its end.
 * 2. It also holds for batches and transactions of deletes. One that is too large for the disk is
 *    refused with the advice to write less at once. kv_options.disk alone refuses none.
 *
 * SEED: the first seed. SEEDS / 25 seeds run (sim/scale.h).
 */
#include <string.h>

#include "sim/engine/space/fit.h"

/** Deletes keys under a snapshot or an iterator, until that is refused. */
static void erase_pinned(fit_run *r)
{
    kv_snap *snapshot = NULL;
    kv_iter *it = NULL;
    int err =
        kvt_fit_below(r, 2) ? kv_snapshot(r->m.db, &snapshot) : kv_iter_open(r->m.db, NULL, &it);

    CHECK(r, err == KV_OK, "no snapshot");
    for (uint32_t key = 0; key < KEYS && !err; key++) {
        if (r->size[key] == 0)
            continue;
        err = kv_delete(r->m.db, kvt_fit_name_of(r, key), r->key_len, NULL, NULL);
        CHECK(r, !err || (err == KV_ENOSPC && strstr(kv_error_detail(), "snapshot or iterator")),
              "a delete under a snapshot gives another error");
        if (!err) {
            r->live -= r->size[key];
            r->size[key] = 0;
        }
        (void)kvi_sim_exec_run_all(&r->m.env.exec, r->jobs);
    }
    kv_iter_close(it);
    kv_snapshot_free(snapshot);
}

/** The other program takes all free space, while the store is open or closed. */
static void lose_free_space(fit_run *r)
{
    bool closed = !r->m.db || kvt_fit_below(r, 2);

    if (closed) {
        CHECK(r, !r->m.db || kvt_machine_close(&r->m) == KV_OK, "the close fails");
        kvi_sim_env_restart(&r->m.env);
    }
    kvt_fit_set_capacity(r, kvi_sim_fs_used(r->m.env.fs));
    if (closed)
        CHECK(r, kvt_machine_open(&r->m) == KV_OK, "the store does not open");
}

/** Checks that a store can be emptied with long keys, or after the other program took all space. */
static void run_emptying(uint64_t seed)
{
    /* The disk has ample space until the other program takes it. The tables exceed 128 KiB. */
    bool ample = seed % 12 == 4;
    /* The store is nearly full, refuses nothing, and has come to rest by then. */
    bool rested = seed % 12 == 10;
    static fit_run r;

    kvt_fit_draw_run(&r, seed);
    r.least_room = r.disk =
        kvt_room_draw(&r.rng, (ample || rested ? 4 : 2) * KVT_ROOM_LEAST, QUICK_ROOM / 2);
    r.plan.options.disk = seed % 5 == 4 ? r.disk : 0;
    r.disk += r.plan.options.disk;
    r.value_max = (uint32_t)kvt_room_draw(&r.rng, r.least_room / 32768, 512);
    if (seed % 2)
        r.key_len = (uint32_t)kvt_room_draw(&r.rng, 500, kvi_min_u64(r.least_room / 256, KEY_MAX));
    r.keys = KEYS;
    kvt_fit_begin(&r);
    if (ample) {
        for (uint32_t key = 0; key < r.least_room / 4 / (r.key_len + r.value_max); key++)
            CHECK(&r, kvt_fit_put(&r, key, r.value_max) == KV_OK, "a put is refused");
    } else if (rested) {
        for (uint32_t key = 0; key < KEYS && r.live < kvt_room_share(r.least_room); key++)
            CHECK(&r, kvt_fit_put(&r, key, r.value_max) == KV_OK, "a put is refused");
        for (uint32_t key = 0; key < KEYS && r.size[key] > 0; key++)
            CHECK(&r, kvt_fit_put(&r, key, r.value_max) == KV_OK, "a put is refused");
        if (seed % 24 == 10)
            kvt_fit_rest(&r);
        else
            CHECK(&r, kvt_machine_close(&r.m) == KV_OK, "the close fails");
    } else {
        kvt_fit_fill(&r);
    }
    if (seed % 3 == 0)
        erase_pinned(&r);
    else if (seed % 3 == 1)
        lose_free_space(&r);
    if (seed % 3 == 2 || (seed % 3 == 1 && kvt_fit_below(&r, 2)))
        kvt_fit_erase_in_batches(&r, false);
    kvt_fit_erase_all(&r);
    CHECK(&r, kvt_fit_put(&r, 0, kvt_fit_draw_len(&r)) == KV_OK, "an emptied store refuses a put");
    kvt_fit_read_all(&r);
    CHECK(&r, kvt_machine_close(&r.m) == KV_OK, "the close fails");
    kvt_machine_deinit(&r.m);
}

Test(fit, a_full_store_can_be_emptied)
{
    uint64_t seed = kvt_env_u64("SEED", 1);

    for (uint64_t i = 0, seeds = kvt_seeds(WORTH, SEEDS); i < seeds; i++)
        run_emptying(seed + i);
}
