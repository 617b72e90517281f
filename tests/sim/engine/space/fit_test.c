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
 * 7. Rules 1 to 5 also hold under a quota that the free space does not show.
 * 8. Rule 1 also holds if keys arrive in order and few of them stay, so that tables become tiny.
 * 9. At rest, the tables are in proportion to the live data, however well each value compresses.
 *
 * SEED: the first seed. SEEDS / 25 seeds run (sim/scale.h). The live data is that of a room of
 * 6 MiB at most, unless FULL=1.
 */
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/space/fit.h"

#define TTL_MS       600000u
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
    r.hidden = r.disk > 0 && seed % 4 == 3;
    if (r.hidden)
        r.disk = r.least_room;
    kvt_fit_begin(&r);
    overwrite(&r);
    for (unsigned i = 0; i < PHASES; i++)
        phases[kvt_fit_below(&r, sizeof phases / sizeof *phases)](&r);
    kvt_fit_end(&r);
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
        kvt_fit_end(&r);
    }
}

/** Puts or deletes an entry that the model lacks. ttl_ms 0: it never expires. */
static void write_other(fit_run *r, uint32_t number, const kv_slice *value, uint32_t ttl_ms)
{
    kv_op op = KV_OP_INIT;
    char key[KEY_LEN + 1];

    (void)snprintf(key, sizeof key, "event/%010u", (unsigned)number);
    op.ttl_ms = ttl_ms;
    CHECK(r,
          (value ? kv_put(r->m.db, key, KEY_LEN, value->data, value->len, &op, NULL)
                 : kv_delete(r->m.db, key, KEY_LEN, NULL, NULL)) == KV_OK,
          "a write is refused");
    (void)kvi_sim_exec_run_all(&r->m.env.exec, r->jobs);
}

static void end_other(fit_run *r)
{
    CHECK(r, kvt_machine_close(&r->m) == KV_OK, "the close fails");
    kvt_machine_deinit(&r->m);
}

/** Writes events in rounds. After each round, all but a few of them expire or are deleted. */
static void run_events(uint64_t seed)
{
    static fit_run r;
    uint32_t len, round, kept;
    bool expires;

    kvt_fit_draw_run(&r, seed);
    r.least_room = r.disk = kvt_room_draw(&r.rng, KVT_ROOM_LEAST, 4 * KVT_ROOM_LEAST);
    r.plan.options.disk = 0;
    len = (uint32_t)kvt_room_draw(&r.rng, 100, 400);
    round = (uint32_t)(kvt_room_share(r.disk) / kvt_fit_size_for(len) / 3);
    kept = (uint32_t)kvt_room_draw(&r.rng, 30, 100);
    expires = kvt_fit_below(&r, 3) > 0;
    kvt_fit_begin(&r);
    for (uint32_t first = 0; first < kept * round / 2; first += round) {
        for (uint32_t n = first; n < first + round; n++)
            write_other(&r, n, &(kv_slice){kvt_fit_value_of(n, len), len},
                        expires && n % kept ? TTL_MS : 0);
        for (uint32_t n = first; n < first + round && !expires; n++)
            if (n % kept)
                write_other(&r, n, NULL, 0);
        kvi_sim_clock_advance(&r.m.env.clock, TTL_MS * KVI_MS_NS + KVI_SECOND_NS);
    }
    end_other(&r);
}

Test(fit, few_survivors_of_keys_in_order_fit)
{
    kvt_each_seed(2 * WORTH, SEEDS / 2, run_events);
}

static uint64_t table_bytes(fit_run *r)
{
    kv_statistics s = kvt_fit_stats_of(r);
    uint64_t bytes = 0;

    for (size_t level = 0; level < KV_LEVELS; level++)
        bytes += s.table_bytes[level];
    return bytes;
}

/** Returns the bytes of the tables in level 0 that a flush has left uncompressed, as it does while
 *  writers wait for it. A compaction shrinks these even if they have no garbage. */
static uint64_t uncompressed_bytes(const fit_run *r)
{
    const kvi_version *v = atomic_load(&r->m.db->store->lsm->view)->version;
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < v->level[0].count; i++)
        bytes += v->level[0].files[i]->has_compression ? 0 : v->level[0].files[i]->size;
    return r->plan.options.compression == KV_COMPRESS_NONE ? 0 : bytes;
}

/** Returns a value of which only the first random_len bytes differ from those of other values. The
 *  rest is zeros, or compresses only beside another such value. */
static kv_slice mixed_value(uint32_t stamp, size_t len, size_t random_len, bool zeros)
{
    static uint8_t value[4000];

    memcpy(value, kvt_fit_value_of(0, len), len);
    if (zeros)
        memset(value, 0, len);
    memcpy(value, kvt_fit_value_of(stamp + 1, random_len), random_len);
    return (kv_slice){value, len};
}

/** Values that compress well alternate with short ones that do not. Those of one kind then expire,
 *  are deleted, or are replaced by empty ones. */
static void run_garbage(uint64_t seed)
{
    static fit_run r;
    uint32_t len[2], random_len[2], dead, fate, count;
    uint64_t at_rest;
    bool zeros;

    kvt_fit_draw_run(&r, seed);
    r.least_room = r.disk = kvt_room_draw(&r.rng, 4 * KVT_ROOM_LEAST, QUICK_ROOM);
    r.plan.options.disk = 0;
    zeros = kvt_fit_below(&r, 2);
    len[0] = (uint32_t)kvt_room_draw(&r.rng, 500, zeros ? 4000 : 1000);
    random_len[0] = (uint32_t)kvt_fit_below(&r, 30);
    len[1] = random_len[1] = (uint32_t)kvt_room_draw(&r.rng, 100, 400);
    dead = kvt_fit_below(&r, 4) > 0;
    fate = (uint32_t)kvt_fit_below(&r, 3);
    count = (uint32_t)(r.disk / 4 / len[1]);
    kvt_fit_begin(&r);
    for (uint32_t n = 0; n < count; n++) {
        kv_slice value = mixed_value(n, len[n % 2], random_len[n % 2], zeros);

        write_other(&r, n, &value, fate == 0 && n % 2 == dead ? TTL_MS : 0);
    }
    kvt_fit_rest(&r);
    for (uint32_t n = dead; n < count && fate > 0; n += 2)
        write_other(&r, n, fate == 1 ? NULL : &(kv_slice){"", 0}, 0);
    kvi_sim_clock_advance(&r.m.env.clock, TTL_MS * KVI_MS_NS);
    for (unsigned i = 0; i < 5; i++)
        kvt_fit_rest(&r);
    at_rest = table_bytes(&r) - uncompressed_bytes(&r);
    CHECK(&r, kv_compact(r.m.db, NULL, NULL, NULL, NULL) == KV_OK, "a compaction fails");
    r.live = table_bytes(&r);
    CHECK(&r, at_rest <= r.live * 3 / 2 + r.disk / 64 * 3 / 4, "garbage stays");
    end_other(&r);
}

Test(fit, garbage_goes_however_well_it_compresses)
{
    kvt_each_seed(WORTH, SEEDS, run_garbage);
}
