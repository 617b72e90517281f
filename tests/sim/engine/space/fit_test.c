/*
 * A store with the sizes that a host gets, on a disk or with a quota of 256 KiB to 256 MiB. Another
 * program takes and frees space meanwhile. Sessions end by a close, a kill or a power loss.
 *
 * 1. No put is refused while the live data is within the share that kv_production(7) states, also
 *    directly after a crash. The other program leaves what that page asks for.
 * 2. A full store can be read, and emptied by deletes. Then it takes puts again at once.
 * 3. A write that is refused for its size leaves the store as usable as before.
 * 4. The log of a store at rest, or closed, is in proportion to its contents.
 * 5. The store always has all acknowledged writes, and nothing else.
 * 6. The other program can take the disk step by step, because the reserve shrinks with the room.
 *
 * SEED: the first seed. SEEDS / 25 seeds run (sim/scale.h). The live data is that of a room of
 * 6 MiB at most, unless FULL=1.
 */
#include <string.h>

#include "sim/engine/space/fit.h"

#define PHASES       12u
#define SHRINK_STEPS 20u /* each can take more than half of the room */

/** Checks that no put is refused with the live data at its limit. More keys exist than fit. */
static void overwrite(fit_run *r)
{
    uint64_t most = kvt_room_share(r->least_room);

    for (uint32_t i = 0; i < 2 * r->keys; i++) {
        uint32_t key = (uint32_t)kvt_fit_below(r, r->keys), len = kvt_fit_draw_len(r);

        if (r->live - r->size[key] + kvt_fit_size_for(len) <= most)
            CHECK(r, kvt_fit_put(r, key, len) == KV_OK, "a put is refused");
        else
            kvt_fit_erase(r, (uint32_t)kvt_fit_below(r, r->keys));
        kvt_fit_pass(r, true);
    }
}

/** A few keys change often, like settings. */
static void change_few(fit_run *r)
{
    for (uint32_t i = 0; i < 2000; i++) {
        uint32_t key = (uint32_t)kvt_fit_below(r, kvi_min_u64(r->keys, 50));

        if (r->size[key] > 0 && r->size[key] < 4096)
            CHECK(r, kvt_fit_put(r, key, r->size[key] - kvt_fit_size_for(0)) == KV_OK,
                  "a put is refused");
        kvt_fit_pass(r, true);
    }
}

/** Checks that a full store can be read and emptied, and then takes puts again. */
static void fill_and_empty(fit_run *r)
{
    kvt_fit_fill(r);
    kvt_fit_read_all(r);
    if (kvt_fit_below(r, 2))
        kvt_fit_erase_in_batches(r, r->disk == 0);
    kvt_fit_erase_all(r);
    CHECK(r, kvt_fit_put(r, 0, kvt_fit_draw_len(r)) == KV_OK, "an emptied store refuses a put");
}

/** Checks that a write that is refused for its size leaves the store usable. */
static void write_large(fit_run *r)
{
    uint64_t most = kvi_min_u64(r->plan.options.memory / 8, r->least_room);
    int err = kvt_fit_put(r, KEYS - 1, (uint32_t)kvt_room_draw(&r->rng, most / 64, most));

    CHECK(r, err == KV_OK || (err == KV_ENOSPC && strstr(kv_error_detail(), "write less at once")),
          "a large write gives another error");
    if (!err)
        CHECK(r, kv_flush(r->m.db) == KV_OK, "a large write cannot be flushed");
    kvt_fit_erase(r, KEYS - 1);
}

static void run(uint64_t seed)
{
    static void (*const phases[])(fit_run *) = {
        overwrite,         overwrite,      overwrite,   change_few,
        kvt_fit_erase_all, fill_and_empty, write_large, kvt_fit_rest,
    };
    static fit_run r;

    kvt_fit_draw_run(&r, seed);
    kvt_fit_begin(&r);
    overwrite(&r);
    for (unsigned i = 0; i < PHASES; i++)
        phases[kvt_fit_below(&r, sizeof phases / sizeof *phases)](&r);
    kvt_fit_read_all(&r);
    CHECK(&r, kvt_machine_close(&r.m) == KV_OK, "the close fails");
    kvt_machine_deinit(&r.m);
}

Test(fit, a_store_fits_its_disk)
{
    uint64_t seed = kvt_env_u64("SEED", 1);

    for (uint64_t i = 0, seeds = kvt_seeds(WORTH, SEEDS); i < seeds; i++)
        run(seed + i);
}

Test(fit, an_open_store_gives_way_to_another_program)
{
    uint64_t seed = kvt_env_u64("SEED", 1);
    static fit_run r;

    for (uint64_t i = 0, seeds = kvt_seeds(WORTH, SEEDS); i < seeds; i++) {
        kvt_fit_draw_run(&r, seed + i);
        if (r.disk == 0)
            continue;
        kvt_fit_begin(&r);
        for (uint32_t step = 0; step < SHRINK_STEPS && r.capacity > r.least_room; step++) {
            CHECK(&r, kvt_fit_put(&r, 0, kvt_fit_draw_len(&r)) == KV_OK, "a put is refused");
            CHECK(&r, kv_flush(r.m.db) == KV_OK, "a flush fails");
            kvt_fit_rest(&r);
            kvt_fit_set_capacity(&r, kvi_max_u64(r.least_room, kvt_room_needed(&r.m)));
        }
        CHECK(&r, r.capacity == r.least_room, "the reserve does not shrink");
        kvt_fit_read_all(&r);
        CHECK(&r, kvt_machine_close(&r.m) == KV_OK, "the close fails");
        kvt_machine_deinit(&r.m);
    }
}
