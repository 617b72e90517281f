/*
 * A full store can be emptied by deletes, and then takes puts again at once. It has the sizes that
 * a host gets, and a disk or a quota of 512 KiB to 3 MiB.
 *
 * 1. That also holds with long keys, and if another program takes all free space. Under a snapshot
 *    or an iterator, a delete may be refused for that reason, but only until its end.
 * 2. It also holds for batches and transactions of deletes. One that is too large for the disk is
 *    refused with the advice to write less at once. kv_options.disk alone refuses none.
 * 3. It also holds if the limit is a quota that the free space does not show, or the number of
 *    inodes, and if another program takes all inodes.
 * 4. It also holds if the other program takes all free space at any moment at which the store is
 *    nearly full and busy.
 * 5. It also holds for a store with a few keys that shares its blocks with a copy.
 *
 * SEED: the first seed. SEEDS / 25 seeds run (sim/scale.h).
 */
#include <string.h>

#include "sim/engine/space/fit.h"

#define INODES_LEAST 13u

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

/** Draws a disk of at least this size, and entries of which more exist than fit. */
static void draw_disk(fit_run *r, uint64_t seed, uint64_t least)
{
    kvt_fit_draw_run(r, seed);
    r->least_room = r->disk = kvt_room_draw(&r->rng, least, QUICK_ROOM / 2);
    r->plan.options.disk = 0;
    r->value_max = (uint32_t)kvt_room_draw(&r->rng, r->least_room / 32768, 512);
    r->keys = KEYS;
}

static void empty_and_end(fit_run *r)
{
    kvt_fit_erase_all(r);
    CHECK(r, kvt_fit_put(r, 0, kvt_fit_draw_len(r)) == KV_OK, "an emptied store refuses a put");
    kvt_fit_end(r);
}

/** Checks that a store can be emptied with long keys, or after the other program took all space. */
static void run_emptying(uint64_t seed, bool hidden)
{
    /* The disk has ample space until the other program takes it. The tables exceed 128 KiB. */
    bool ample = seed % 12 == 4;
    /* The store is nearly full, refuses nothing, and has come to rest by then. */
    bool rested = seed % 12 == 10;
    static fit_run r;

    draw_disk(&r, seed, (ample || rested ? 4 : 2) * KVT_ROOM_LEAST);
    r.hidden = hidden;
    r.plan.options.disk = seed % 5 == 4 && !hidden ? r.disk : 0;
    r.disk += r.plan.options.disk;
    if (seed % 2)
        r.key_len = (uint32_t)kvt_room_draw(&r.rng, 500, kvi_min_u64(r.least_room / 256, KEY_MAX));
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
    empty_and_end(&r);
}

static void run_on_small_disk(uint64_t seed)
{
    run_emptying(seed, false);
}

Test(fit, a_full_store_can_be_emptied)
{
    kvt_each_seed(WORTH, SEEDS, run_on_small_disk);
}

static void run_under_quota(uint64_t seed)
{
    run_emptying(seed, true);
}

Test(fit, a_store_at_a_hidden_quota_can_be_emptied)
{
    kvt_each_seed(2 * WORTH, SEEDS / 2, run_under_quota);
}

/** The disk allocates space only by writing it, so the store finds its quota late. */
static void run_under_late_quota(uint64_t seed)
{
    static fit_run r;

    draw_disk(&r, seed, 4 * KVT_ROOM_LEAST);
    r.least_room = r.disk *= 8;
    r.value_max = 2048;
    r.hidden = r.allocates_by_writing = true;
    kvt_fit_begin(&r);
    kvt_fit_fill(&r);
    empty_and_end(&r);
}

Test(fit, a_store_that_finds_its_quota_late_can_be_emptied)
{
    kvt_each_seed(6 * WORTH, SEEDS / 4, run_under_late_quota);
}

/** The store reaches the limit of inodes by itself, or the other program takes all free ones. In
 *  half of the runs, the disk has more space than the store can fill. */
static void run_without_inodes(uint64_t seed)
{
    static fit_run r;
    uint64_t most;
    int err = KV_OK;

    draw_disk(&r, seed, 2 * KVT_ROOM_LEAST);
    most = r.disk;
    if (kvt_fit_below(&r, 2))
        r.least_room = r.disk = kvt_room_draw(&r.rng, r.disk, 8 * KVT_ROOM_MOST);
    r.inodes = seed % 3 ? (uint32_t)kvt_room_draw(&r.rng, INODES_LEAST, 50) : 0;
    kvt_fit_begin(&r);
    for (uint32_t key = 0; key < KEYS && r.live < most && !err; key++) {
        err = kvt_fit_put(&r, key, kvt_fit_draw_len(&r));
        (void)kvi_sim_exec_run_all(&r.m.env.exec, r.jobs);
    }
    CHECK(&r, !err || (err == KV_ENOSPC && strstr(kv_error_detail(), "delete keys")),
          "a full store gives another error");
    if (r.inodes == 0) {
        r.inodes = kvi_sim_fs_inodes(r.m.env.fs);
        kvt_fit_set_capacity(&r, r.capacity);
    }
    kvt_fit_erase_all(&r);
    r.inodes = (uint32_t)kvi_max_u64(r.inodes, INODES_LEAST);
    kvt_fit_set_capacity(&r, r.capacity);
    empty_and_end(&r);
}

Test(fit, a_store_without_inodes_can_be_emptied)
{
    kvt_each_seed(2 * WORTH, SEEDS / 2, run_without_inodes);
}

/** The store is filled, loses up to a tenth of its keys, and is then overwritten for a while. */
static void run_beside_neighbour(uint64_t seed)
{
    static fit_run r;
    uint32_t count = 0;

    draw_disk(&r, seed, 4 * KVT_ROOM_LEAST);
    r.value_max = (uint32_t)kvt_room_draw(&r.rng, r.least_room / 16384, 2048);
    kvt_fit_begin(&r);
    kvt_fit_fill(&r);
    while (count < KEYS && r.size[count] > 0)
        count++;
    for (uint64_t n = kvt_fit_below(&r, count / 10); n > 0; n--)
        kvt_fit_erase(&r, --count);
    for (uint64_t n = kvt_fit_below(&r, count / 2); n > 0; n--) {
        int err = kvt_fit_put(&r, (uint32_t)kvt_fit_below(&r, count), kvt_fit_draw_len(&r));

        CHECK(&r, !err || err == KV_ENOSPC, "a put gives another error");
        kvt_fit_pass(&r, false);
    }
    (void)kvi_sim_exec_run_all(&r.m.env.exec, kvt_fit_below(&r, 10));
    kvt_fit_set_capacity(&r, kvi_sim_fs_used(r.m.env.fs));
    empty_and_end(&r);
}

Test(fit, a_busy_store_can_be_emptied_after_another_program_fills_the_disk)
{
    kvt_each_seed(2 * WORTH, SEEDS / 2, run_beside_neighbour);
}

/** A copy shares the blocks of a store with a few keys, and the other program takes all free space.
 *  Puts may use what is left to the store. Deleting the keys frees nothing. */
static void run_with_shared_blocks(uint64_t seed)
{
    static fit_run r;
    uint32_t count;
    int err = KV_OK;

    kvt_fit_draw_run(&r, seed);
    r.disk = kvt_room_draw(&r.rng, KVT_ROOM_LEAST, 8 * KVT_ROOM_MOST);
    r.plan.options.disk = 0;
    count = (uint32_t)kvt_room_draw(&r.rng, 1, 50);
    kvt_fit_begin(&r);
    for (uint32_t key = 0; key < count; key++) {
        if (kvt_fit_below(&r, count) == 0)
            kvt_fit_restart(&r);
        CHECK(&r, kvt_fit_put(&r, key, 200) == KV_OK, "a put is refused");
    }
    (void)kvi_sim_exec_run_all(&r.m.env.exec, SIZE_MAX);
    if (kvt_fit_below(&r, 2))
        kvt_fit_rest(&r);
    kvi_sim_fs_clone_files(r.m.env.fs);
    kvt_fit_set_capacity(&r, kvi_sim_fs_used(r.m.env.fs));
    for (uint32_t key = count; key < count + 1000 && !err; key++) {
        err = kvt_fit_put(&r, key, 200);
        (void)kvi_sim_exec_run_all(&r.m.env.exec, r.jobs);
    }
    CHECK(&r, !err || err == KV_ENOSPC, "a put gives another error");
    for (uint32_t key = 0; key < count; key++)
        kvt_fit_erase(&r, key);
    kvt_fit_set_capacity(&r, r.capacity + r.disk);
    kvi_sim_clock_advance(&r.m.env.clock, KVI_SECOND_NS);
    empty_and_end(&r);
}

Test(fit, a_store_with_shared_blocks_can_be_emptied)
{
    kvt_each_seed(WORTH, SEEDS, run_with_shared_blocks);
}
