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
 * 6. Rule 2 also holds with long keys, and if the other program takes all free space. Under a
 *    snapshot or an iterator, a delete may be refused for that reason, but only until its end.
 * 7. Rule 2 also holds for batches and transactions of deletes. One that is too large for the disk
 *    is refused with the advice to write less at once. A quota alone refuses none.
 * 8. The other program can take the disk step by step, because the reserve shrinks with the room.
 *
 * SEED: the first seed. SEEDS / 25 seeds run (sim/scale.h). The live data is that of a room of
 * 6 MiB at most, unless FULL=1.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "api/options.h"
#include "sim/engine/machine.h"
#include "sim/engine/room.h"
#include "sim/scale.h"
#include "system/base/hash.h"

#define WORTH         25u /* costs as much as this many seeds of the cluster swarm */
#define SEEDS         KVT_SCALED(24u)
#define KEYS          60000u
#define KEY_LEN       16u
#define KEY_MAX       8000u
#define QUICK_ROOM    (UINT64_C(6) << 20)
#define VALUE_MAX     (UINT32_C(8) << 20)
#define PHASES        12u
#define INTERRUPTIONS 150u
#define SHRINK_STEPS  20u /* each can take more than half of the room */

typedef struct fit_run {
    kvt_machine m;
    kvt_plan plan;
    kvt_rng rng;
    uint64_t seed;
    uint64_t disk;       /* its size; 0: unlimited */
    uint64_t least_room; /* the least that the other program or the quota leaves */
    uint64_t capacity;   /* bytes that the other program leaves now */
    uint32_t key_len, value_max, jobs;
    bool in_order;
    uint32_t keys;        /* number of keys that the overwrites draw from */
    uint32_t size[KEYS];  /* of the entry; 0: there is none */
    uint32_t stamp[KEYS]; /* decides the bytes of its value */
    uint64_t live;
} fit_run;

#define CHECK(r, condition, what)                                                              \
    cr_assert(condition, "SEED=%llu: %s, with %llu live bytes in a room of at least %llu: %s", \
              (unsigned long long)(r)->seed, what, (unsigned long long)(r)->live,              \
              (unsigned long long)(r)->least_room, kv_error_detail())

static uint64_t below(fit_run *r, uint64_t n)
{
    return kvt_rng_below(&r->rng, n);
}

static kv_statistics stats_of(fit_run *r)
{
    kv_statistics s = KV_STATISTICS_INIT;

    CHECK(r, kv_stats(r->m.db, &s) == KV_OK, "no statistics");
    return s;
}

/* --- entries ------------------------------------------------------------------------------ */

static const char *name_of(const fit_run *r, uint32_t key)
{
    static char name[KEY_MAX + 1];

    (void)snprintf(name, sizeof name, "records/%08x", r->in_order ? key : key * 2654435761u);
    for (uint32_t i = KEY_LEN; i < r->key_len; i++)
        name[i] = (char)kvi_mix64((uint64_t)key << 32 | i);
    return name;
}

/** Returns bytes that do not compress. */
static const void *value_of(uint32_t stamp, size_t len)
{
    static uint64_t words[VALUE_MAX / 8 + 1];

    for (size_t i = 0; i <= len / 8; i++)
        words[i] = kvi_mix64((uint64_t)stamp << 32 | i);
    return words;
}

static uint32_t size_for(uint64_t value_len)
{
    return (uint32_t)value_len + KEY_LEN + KVT_ROOM_ENTRY;
}

static int put(fit_run *r, uint32_t key, uint32_t len)
{
    uint32_t stamp = (uint32_t)kvt_rng_next(&r->rng);
    int err = kv_put(r->m.db, name_of(r, key), r->key_len, value_of(stamp, len), len, NULL, NULL);

    if (err)
        return err;
    r->live = r->live - r->size[key] + size_for(len);
    r->size[key] = size_for(len);
    r->stamp[key] = stamp;
    return KV_OK;
}

static void erase(fit_run *r, uint32_t key)
{
    CHECK(r, kv_delete(r->m.db, name_of(r, key), r->key_len, NULL, NULL) == KV_OK,
          "a delete fails");
    r->live -= r->size[key];
    r->size[key] = 0;
}

static void read_all(fit_run *r)
{
    kv_entry e = KV_ENTRY_INIT;
    uint64_t found = 0;
    kv_iter *it;

    CHECK(r, kv_iter_open(r->m.db, NULL, &it) == KV_OK, "no iterator");
    while (kv_iter_next(it, &e) == KV_OK)
        found += size_for(e.value.len);
    kv_iter_close(it);
    CHECK(r, found == r->live, "a scan finds other data");
    for (uint32_t key = 0; key < KEYS; key++) {
        kv_result got = KV_RESULT_INIT;
        size_t len = r->size[key] - size_for(0);

        if (r->size[key] == 0)
            continue;
        CHECK(r, kv_get(r->m.db, name_of(r, key), r->key_len, NULL, &got) == KV_OK, "a get fails");
        CHECK(r,
              got.values[0].len == len &&
                  (len == 0 || !memcmp(got.values[0].data, value_of(r->stamp[key], len), len)),
              "a value is wrong");
        kv_result_free(&got);
    }
}

/* --- the machine -------------------------------------------------------------------------- */

static void set_capacity(fit_run *r, uint64_t bytes)
{
    r->capacity = bytes;
    kvt_room_set(r->m.env.fs, bytes);
}

static void add_log_bytes(void *user, const char *name)
{
    struct {
        fit_run *r;
        uint64_t bytes;
    } *sum = user;
    kvi_buf file;

    kvi_buf_init(&file, kvt_machine_mem());
    if (strstr(name, ".log") && !strstr(name, ".tmp"))
        cr_assert_eq(kvi_sim_fs_file_bytes(sum->r->m.env.fs, KVT_STORE_PATH, name, &file), KV_OK);
    sum->bytes += file.len;
    kvi_buf_deinit(&file);
}

/** Checks the size of the log. Tables count with their garbage; the memtable is only sampled. */
static void check_log(fit_run *r, const kv_statistics *s)
{
    struct {
        fit_run *r;
        uint64_t bytes;
    } sum = {r, 0};
    uint64_t contents = r->live;

    for (size_t level = 0; level < KV_LEVELS; level++)
        contents += s->table_bytes[level];
    cr_assert_eq(kvi_sim_fs_each_file(r->m.env.fs, KVT_STORE_PATH, add_log_bytes, &sum), KV_OK);
    if (s->disk_left >= s->disk_reserve)
        CHECK(r, sum.bytes <= kvi_max_u64(5 * contents, 64 << 10), "the log stays large");
}

static void restart(fit_run *r)
{
    uint8_t durability = r->plan.options.durability;
    uint64_t how = below(r, durability == KV_MEMORY ? 1 : durability == KV_OS ? 2 : 3);

    if (how == 0) {
        kv_statistics s = stats_of(r);

        CHECK(r, kvt_machine_close(&r->m) == KV_OK, "the close fails");
        if (s.log_bytes > 0)
            check_log(r, &s);
        kvi_sim_env_restart(&r->m.env);
    } else if (how == 1) {
        kvt_machine_kill(&r->m);
    } else {
        enum kvi_sim_crash variant = (enum kvi_sim_crash)below(r, KVI_SIM_CRASHES);

        cr_assert_eq(kvi_sim_fs_power_off(r->m.env.fs), KV_OK);
        (void)kvt_machine_close(&r->m);
        cr_assert_eq(kvi_sim_env_crash(&r->m.env, variant, kvt_rng_next(&r->rng)), KV_OK);
    }
    set_capacity(r, r->capacity);
    CHECK(r, kvt_machine_open(&r->m) == KV_OK, "the store does not open");
}

/** The other program takes or frees space. */
static void move_neighbour(fit_run *r)
{
    uint64_t wanted = below(r, 2) ? r->least_room : kvt_room_draw(&r->rng, r->least_room, r->disk);

    set_capacity(r, kvi_min_u64(r->disk, kvi_max_u64(wanted, kvt_room_needed(&r->m))));
}

/** Runs what happens between two writes. Background work may keep up, or fall behind. */
static void pass(fit_run *r, bool neighbour)
{
    if (below(r, 4) == 0)
        (void)kvi_sim_exec_run_all(&r->m.env.exec, r->jobs);
    if (below(r, r->keys / 2 + 20) == 0)
        restart(r);
    if (neighbour && r->disk > 0 && below(r, r->keys / 4 + 10) == 0)
        move_neighbour(r);
    kvi_sim_clock_advance(&r->m.env.clock, below(r, 20 * KVI_US_NS));
}

/* --- phases ------------------------------------------------------------------------------- */

static uint32_t draw_len(fit_run *r)
{
    return r->value_max / 2 + (uint32_t)below(r, r->value_max / 2 + 1);
}

/** Checks that no put is refused with the live data at its limit. More keys exist than fit. */
static void overwrite(fit_run *r)
{
    uint64_t most = kvt_room_share(r->least_room);

    for (uint32_t i = 0; i < 2 * r->keys; i++) {
        uint32_t key = (uint32_t)below(r, r->keys), len = draw_len(r);

        if (r->live - r->size[key] + size_for(len) <= most)
            CHECK(r, put(r, key, len) == KV_OK, "a put is refused");
        else
            erase(r, (uint32_t)below(r, r->keys));
        pass(r, true);
    }
}

/** A few keys change often, like settings. */
static void change_few(fit_run *r)
{
    for (uint32_t i = 0; i < 2000; i++) {
        uint32_t key = (uint32_t)below(r, kvi_min_u64(r->keys, 50));

        if (r->size[key] > 0 && r->size[key] < 4096)
            CHECK(r, put(r, key, r->size[key] - size_for(0)) == KV_OK, "a put is refused");
        pass(r, true);
    }
}

/** Some programs flush or restart after every few deletes, up to INTERRUPTIONS times. */
static void erase_all(fit_run *r)
{
    uint64_t habit = below(r, 4), period = kvt_room_draw(&r->rng, 1, 512), count = 0;

    for (uint32_t key = 0; key < KEYS; key++) {
        if (r->size[key] == 0)
            continue;
        erase(r, key);
        pass(r, false);
        if (++count % period != 0 || count / period > INTERRUPTIONS)
            continue;
        if (habit == 0)
            restart(r);
        else if (habit == 1)
            CHECK(r, kv_flush(r->m.db) == KV_OK, "a flush of deletes fails");
    }
}

/** Deletes the keys from `first` to `end` in one write. A transaction reads the first one. */
static int erase_at_once(fit_run *r, uint32_t first, uint32_t end, bool transacts)
{
    kv_result got = KV_RESULT_INIT;
    kv_batch *batch = NULL;
    kv_op op = KV_OP_INIT;
    int err = transacts ? kv_txn_new(r->m.db, &op.txn) : kv_batch_new(r->m.db, &batch);

    if (!err && transacts && kv_get(r->m.db, name_of(r, first), r->key_len, &op, &got) == KV_OK)
        kv_result_free(&got);
    for (uint32_t key = first; key < end && !err; key++)
        err = transacts ? kv_delete(r->m.db, name_of(r, key), r->key_len, &op, NULL)
                        : kv_batch_delete(batch, name_of(r, key), r->key_len);
    if (!err)
        err = transacts ? kv_txn_commit(op.txn, NULL, NULL) : kv_batch_commit(batch, NULL, NULL);
    kv_txn_free(op.txn);
    kv_batch_free(batch);
    for (uint32_t key = first; key < end && !err; key++) {
        r->live -= r->size[key];
        r->size[key] = 0;
    }
    return err;
}

/** Empties the store by writes of any size up to all keys, which get smaller after a refusal. */
static void erase_in_batches(fit_run *r, bool disk_is_ample)
{
    uint32_t end = KEYS, count;
    bool transacts = below(r, 2);

    while (end > 1 && r->size[end - 1] == 0)
        end--;
    count = 1 + (uint32_t)(below(r, 2) ? below(r, end) : kvt_room_draw(&r->rng, 1, end));
    for (uint32_t key = 0; key < end; pass(r, false)) {
        uint32_t last = (uint32_t)kvi_min_u64(key + count, end);
        int err = erase_at_once(r, key, last, transacts);

        CHECK(r,
              !err || (count > 1 && (err == KV_ETOOBIG || err == KV_ENOMEM ||
                                     (err == KV_ENOSPC && !disk_is_ample &&
                                      strstr(kv_error_detail(), "write less at once")))),
              "a write of deletes fails");
        if (err)
            count -= (count + 3) / 4;
        else
            key = last;
    }
}

static void fill(fit_run *r)
{
    int err = KV_OK;

    if (r->plan.options.disk == 0)
        set_capacity(r, kvi_min_u64(r->disk, kvi_max_u64(r->least_room, kvt_room_needed(&r->m))));
    for (uint32_t key = 0; key < KEYS && !err; key++) {
        err = put(r, key, draw_len(r));
        if (!err)
            pass(r, false);
    }
    CHECK(r, err == KV_OK || (err == KV_ENOSPC && strstr(kv_error_detail(), "delete keys")),
          "a full store gives another error");
}

/** Checks that a full store can be read and emptied, and then takes puts again. */
static void fill_and_empty(fit_run *r)
{
    fill(r);
    read_all(r);
    if (below(r, 2))
        erase_in_batches(r, r->disk == 0);
    erase_all(r);
    CHECK(r, put(r, 0, draw_len(r)) == KV_OK, "an emptied store refuses a put");
}

/** Deletes keys under a snapshot or an iterator, until that is refused. */
static void erase_pinned(fit_run *r)
{
    kv_snap *snapshot = NULL;
    kv_iter *it = NULL;
    int err = below(r, 2) ? kv_snapshot(r->m.db, &snapshot) : kv_iter_open(r->m.db, NULL, &it);

    CHECK(r, err == KV_OK, "no snapshot");
    for (uint32_t key = 0; key < KEYS && !err; key++) {
        if (r->size[key] == 0)
            continue;
        err = kv_delete(r->m.db, name_of(r, key), r->key_len, NULL, NULL);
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
    bool closed = !r->m.db || below(r, 2);

    if (closed) {
        CHECK(r, !r->m.db || kvt_machine_close(&r->m) == KV_OK, "the close fails");
        kvi_sim_env_restart(&r->m.env);
    }
    set_capacity(r, kvi_sim_fs_used(r->m.env.fs));
    if (closed)
        CHECK(r, kvt_machine_open(&r->m) == KV_OK, "the store does not open");
}

/** Checks that a write that is refused for its size leaves the store usable. */
static void write_large(fit_run *r)
{
    uint64_t most = kvi_min_u64(r->plan.options.memory / 8, r->least_room);
    int err = put(r, KEYS - 1, (uint32_t)kvt_room_draw(&r->rng, most / 64, most));

    CHECK(r, err == KV_OK || (err == KV_ENOSPC && strstr(kv_error_detail(), "write less at once")),
          "a large write gives another error");
    if (!err)
        CHECK(r, kv_flush(r->m.db) == KV_OK, "a large write cannot be flushed");
    erase(r, KEYS - 1);
}

static void rest(fit_run *r)
{
    kv_statistics s;

    for (unsigned second = 0; second < 30; second++) {
        kvi_sim_clock_advance(&r->m.env.clock, KVI_SECOND_NS);
        (void)kvi_sim_exec_run_all(&r->m.env.exec, SIZE_MAX);
    }
    s = stats_of(r);
    if (s.log_bytes > (64 << 10)) /* otherwise the log may be that of a crashed session */
        check_log(r, &s);
}

static void draw_run(fit_run *r, uint64_t seed)
{
    static const uint8_t durabilities[] = {KV_DISK, KV_DISK, KV_OS, KV_OS, KV_MEMORY};
    static const uint32_t jobs[] = {0, 1, 3, 1000};
    kv_options *o = &r->plan.options;
    uint64_t filled;

    *r = (fit_run){.plan.options = KV_OPTIONS_INIT, .seed = seed, .key_len = KEY_LEN};
    kvt_rng_init(&r->rng, seed);
    r->disk = kvt_room_draw(&r->rng, KVT_ROOM_LEAST, KVT_ROOM_MOST);
    filled = kvt_env_u64("FULL", 0) ? r->disk : kvi_min_u64(r->disk, QUICK_ROOM);
    r->least_room = below(r, 2) ? filled : kvt_room_draw(&r->rng, KVT_ROOM_LEAST, filled);
    if (below(r, 4) == 0) {
        o->disk = r->least_room;
        r->disk = 0;
    }
    o->memory = below(r, 4) == 0 ? KVI_API_MEMORY_MIN_ALONE : KVI_API_MEMORY_DEFAULT;
    o->durability = durabilities[below(r, 5)];
    r->jobs = jobs[below(r, 4)];
    r->in_order = below(r, 4) == 0;
    r->value_max = (uint32_t)kvt_room_draw(&r->rng, r->least_room / 16384,
                                           kvi_min_u64(r->least_room / 64, o->memory / 8));
    r->keys = (uint32_t)(kvt_room_share(r->least_room) / size_for(r->value_max * 2 / 3));
}

/** Creates the store. In a third of the runs it works in slices, as a stepped store does. */
static void begin(fit_run *r)
{
    kvt_machine_init(&r->m, &r->plan, r->seed);
    kvi_sim_env_set_slice(&r->m.env, below(r, 3) == 0 ? KVI_OS_SLICE : 0);
    set_capacity(r, r->disk);
    CHECK(r, kvt_machine_open(&r->m) == KV_OK, "no store is created");
}

static void run(uint64_t seed)
{
    static void (*const phases[])(fit_run *) = {
        overwrite, overwrite, overwrite, change_few, erase_all, fill_and_empty, write_large, rest,
    };
    static fit_run r;

    draw_run(&r, seed);
    begin(&r);
    overwrite(&r);
    for (unsigned i = 0; i < PHASES; i++)
        phases[below(&r, sizeof phases / sizeof *phases)](&r);
    read_all(&r);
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
        draw_run(&r, seed + i);
        if (r.disk == 0)
            continue;
        begin(&r);
        for (uint32_t step = 0; step < SHRINK_STEPS && r.capacity > r.least_room; step++) {
            CHECK(&r, put(&r, 0, draw_len(&r)) == KV_OK, "a put is refused");
            CHECK(&r, kv_flush(r.m.db) == KV_OK, "a flush fails");
            rest(&r);
            set_capacity(&r, kvi_max_u64(r.least_room, kvt_room_needed(&r.m)));
        }
        CHECK(&r, r.capacity == r.least_room, "the reserve does not shrink");
        read_all(&r);
        CHECK(&r, kvt_machine_close(&r.m) == KV_OK, "the close fails");
        kvt_machine_deinit(&r.m);
    }
}

/** Checks that a store can be emptied with long keys, or after the other program took all space. */
static void run_emptying(uint64_t seed)
{
    /* The disk has ample space until the other program takes it. The tables exceed 128 KiB. */
    bool ample = seed % 12 == 4;
    /* The store is nearly full, refuses nothing, and has come to rest by then. */
    bool rested = seed % 12 == 10;
    static fit_run r;

    draw_run(&r, seed);
    r.least_room = r.disk =
        kvt_room_draw(&r.rng, (ample || rested ? 4 : 2) * KVT_ROOM_LEAST, QUICK_ROOM / 2);
    r.plan.options.disk = seed % 5 == 4 ? r.disk : 0;
    r.disk += r.plan.options.disk;
    r.value_max = (uint32_t)kvt_room_draw(&r.rng, r.least_room / 32768, 512);
    if (seed % 2)
        r.key_len = (uint32_t)kvt_room_draw(&r.rng, 500, kvi_min_u64(r.least_room / 256, KEY_MAX));
    r.keys = KEYS;
    begin(&r);
    if (ample) {
        for (uint32_t key = 0; key < r.least_room / 4 / (r.key_len + r.value_max); key++)
            CHECK(&r, put(&r, key, r.value_max) == KV_OK, "a put is refused");
    } else if (rested) {
        for (uint32_t key = 0; key < KEYS && r.live < kvt_room_share(r.least_room); key++)
            CHECK(&r, put(&r, key, r.value_max) == KV_OK, "a put is refused");
        for (uint32_t key = 0; key < KEYS && r.size[key] > 0; key++)
            CHECK(&r, put(&r, key, r.value_max) == KV_OK, "a put is refused");
        if (seed % 24 == 10)
            rest(&r);
        else
            CHECK(&r, kvt_machine_close(&r.m) == KV_OK, "the close fails");
    } else {
        fill(&r);
    }
    if (seed % 3 == 0)
        erase_pinned(&r);
    else if (seed % 3 == 1)
        lose_free_space(&r);
    if (seed % 3 == 2 || (seed % 3 == 1 && below(&r, 2)))
        erase_in_batches(&r, false);
    erase_all(&r);
    CHECK(&r, put(&r, 0, draw_len(&r)) == KV_OK, "an emptied store refuses a put");
    read_all(&r);
    CHECK(&r, kvt_machine_close(&r.m) == KV_OK, "the close fails");
    kvt_machine_deinit(&r.m);
}

Test(fit, a_full_store_can_be_emptied)
{
    uint64_t seed = kvt_env_u64("SEED", 1);

    for (uint64_t i = 0, seeds = kvt_seeds(WORTH, SEEDS); i < seeds; i++)
        run_emptying(seed + i);
}
