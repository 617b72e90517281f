/*
 * See fit.h.
 */
#include "sim/engine/space/fit.h"

#include <stdio.h>
#include <string.h>

#include "api/options.h"
#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/sim_disk.h"
#include "system/base/hash.h"

#define VALUE_MAX     (UINT32_C(8) << 20)
#define INTERRUPTIONS 150u

uint64_t kvt_fit_below(fit_run *r, uint64_t n)
{
    return kvt_rng_below(&r->rng, n);
}

kv_statistics kvt_fit_stats_of(fit_run *r)
{
    kv_statistics s = KV_STATISTICS_INIT;

    CHECK(r, kv_stats(r->m.db, &s) == KV_OK, "no statistics");
    return s;
}

/* --- entries ------------------------------------------------------------------------------ */

const char *kvt_fit_name_of(const fit_run *r, uint32_t key)
{
    static char name[KEY_MAX + 1];

    (void)snprintf(name, sizeof name, "records/%08x", r->in_order ? key : key * 2654435761u);
    for (uint32_t i = KEY_LEN; i < r->key_len; i++)
        name[i] = (char)kvi_mix64((uint64_t)key << 32 | i);
    return name;
}

const void *kvt_fit_value_of(uint32_t stamp, size_t len)
{
    static uint64_t words[VALUE_MAX / 8 + 1];

    for (size_t i = 0; i <= len / 8; i++)
        words[i] = kvi_mix64((uint64_t)stamp << 32 | i);
    return words;
}

uint32_t kvt_fit_size_for(uint64_t value_len)
{
    return (uint32_t)value_len + KEY_LEN + KVT_ROOM_ENTRY;
}

int kvt_fit_put(fit_run *r, uint32_t key, uint32_t len)
{
    uint32_t stamp = (uint32_t)kvt_rng_next(&r->rng);
    int err = kv_put(r->m.db, kvt_fit_name_of(r, key), r->key_len, kvt_fit_value_of(stamp, len),
                     len, NULL, NULL);

    if (err)
        return err;
    r->live = r->live - r->size[key] + kvt_fit_size_for(len);
    r->size[key] = kvt_fit_size_for(len);
    r->stamp[key] = stamp;
    return KV_OK;
}

void kvt_fit_erase(fit_run *r, uint32_t key)
{
    CHECK(r, kv_delete(r->m.db, kvt_fit_name_of(r, key), r->key_len, NULL, NULL) == KV_OK,
          "a delete fails");
    r->live -= r->size[key];
    r->size[key] = 0;
}

void kvt_fit_read_all(fit_run *r)
{
    kv_entry e = KV_ENTRY_INIT;
    uint64_t found = 0;
    kv_iter *it;

    CHECK(r, kv_iter_open(r->m.db, NULL, &it) == KV_OK, "no iterator");
    while (kv_iter_next(it, &e) == KV_OK)
        found += kvt_fit_size_for(e.value.len);
    kv_iter_close(it);
    CHECK(r, found == r->live, "a scan finds other data");
    for (uint32_t key = 0; key < KEYS; key++) {
        kv_result got = KV_RESULT_INIT;
        size_t len = r->size[key] - kvt_fit_size_for(0);

        if (r->size[key] == 0)
            continue;
        CHECK(r, kv_get(r->m.db, kvt_fit_name_of(r, key), r->key_len, NULL, &got) == KV_OK,
              "a get fails");
        CHECK(r,
              got.values[0].len == len &&
                  (len == 0 ||
                   !memcmp(got.values[0].data, kvt_fit_value_of(r->stamp[key], len), len)),
              "a value is wrong");
        kv_result_free(&got);
    }
}

/* --- the machine -------------------------------------------------------------------------- */

void kvt_fit_set_capacity(fit_run *r, uint64_t bytes)
{
    r->capacity = bytes;
    kvt_room_set(r->m.env.fs, bytes);
    r->m.env.fs->faults.hides_capacity = r->hidden;
    r->m.env.fs->faults.allocates_by_writing = r->allocates_by_writing;
    r->m.env.fs->faults.inodes = r->inodes;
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
static void check_log(fit_run *r, const kv_statistics *s, uint64_t tombstones)
{
    struct {
        fit_run *r;
        uint64_t bytes;
    } sum = {r, 0};
    uint64_t contents = r->live + tombstones;

    for (size_t level = 0; level < KV_LEVELS; level++)
        contents += s->table_bytes[level];
    cr_assert_eq(kvi_sim_fs_each_file(r->m.env.fs, KVT_STORE_PATH, add_log_bytes, &sum), KV_OK);
    if (s->disk_left >= s->disk_reserve)
        CHECK(r, sum.bytes <= kvi_max_u64(5 * contents, 64 << 10), "the log stays large");
}

void kvt_fit_restart(fit_run *r)
{
    uint8_t durability = r->plan.options.durability;
    uint64_t how = kvt_fit_below(r, durability == KV_MEMORY ? 1 : durability == KV_OS ? 2 : 3);

    if (how == 0) {
        kv_statistics s = kvt_fit_stats_of(r);
        uint64_t unflushed = kvi_lsm_view_unflushed_bytes(atomic_load(&r->m.db->store->lsm->view));

        CHECK(r, kvt_machine_close(&r->m) == KV_OK, "the close fails");
        if (s.log_bytes > 0)
            check_log(r, &s, kvi_min_u64(r->erased, unflushed));
        kvi_sim_env_restart(&r->m.env);
    } else if (how == 1) {
        kvt_machine_kill(&r->m);
    } else {
        enum kvi_sim_crash variant = (enum kvi_sim_crash)kvt_fit_below(r, KVI_SIM_CRASHES);

        cr_assert_eq(kvi_sim_fs_power_off(r->m.env.fs), KV_OK);
        (void)kvt_machine_close(&r->m);
        cr_assert_eq(kvi_sim_env_crash(&r->m.env, variant, kvt_rng_next(&r->rng)), KV_OK);
    }
    kvt_fit_set_capacity(r, r->capacity);
    CHECK(r, kvt_machine_open(&r->m) == KV_OK, "the store does not open");
}

/** The other program takes or frees space. */
static void move_neighbour(fit_run *r)
{
    uint64_t wanted =
        kvt_fit_below(r, 2) ? r->least_room : kvt_room_draw(&r->rng, r->least_room, r->disk);

    kvt_fit_set_capacity(r, kvi_min_u64(r->disk, kvi_max_u64(wanted, kvt_room_needed(&r->m))));
}

void kvt_fit_pass(fit_run *r, bool neighbour)
{
    if (kvt_fit_below(r, 4) == 0)
        (void)kvi_sim_exec_run_all(&r->m.env.exec, r->jobs);
    if (kvt_fit_below(r, r->keys / 2 + 20) == 0)
        kvt_fit_restart(r);
    if (neighbour && r->disk > 0 && kvt_fit_below(r, r->keys / 4 + 10) == 0)
        move_neighbour(r);
    kvi_sim_clock_advance(&r->m.env.clock, kvt_fit_below(r, 20 * KVI_US_NS));
}

/* --- phases ------------------------------------------------------------------------------- */

uint32_t kvt_fit_draw_len(fit_run *r)
{
    return r->value_max / 2 + (uint32_t)kvt_fit_below(r, r->value_max / 2 + 1);
}

void kvt_fit_erase_all(fit_run *r)
{
    uint64_t habit = kvt_fit_below(r, 4), period = kvt_room_draw(&r->rng, 1, 512), count = 0;

    for (uint32_t key = 0; key < KEYS; key++) {
        if (r->size[key] == 0)
            continue;
        kvt_fit_erase(r, key);
        r->erased += r->key_len;
        kvt_fit_pass(r, false);
        if (++count % period != 0 || count / period > INTERRUPTIONS)
            continue;
        if (habit == 0)
            kvt_fit_restart(r);
        else if (habit == 1)
            CHECK(r, kv_flush(r->m.db) == KV_OK, "a flush of deletes fails");
    }
    r->erased = 0;
}

/** Deletes the keys from `first` to `end` in one write. A transaction reads the first one. */
static int erase_at_once(fit_run *r, uint32_t first, uint32_t end, bool transacts)
{
    kv_result got = KV_RESULT_INIT;
    kv_batch *batch = NULL;
    kv_op op = KV_OP_INIT;
    int err = transacts ? kv_txn_new(r->m.db, &op.txn) : kv_batch_new(r->m.db, &batch);

    if (!err && transacts &&
        kv_get(r->m.db, kvt_fit_name_of(r, first), r->key_len, &op, &got) == KV_OK)
        kv_result_free(&got);
    for (uint32_t key = first; key < end && !err; key++)
        err = transacts ? kv_delete(r->m.db, kvt_fit_name_of(r, key), r->key_len, &op, NULL)
                        : kv_batch_delete(batch, kvt_fit_name_of(r, key), r->key_len);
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

void kvt_fit_erase_in_batches(fit_run *r, bool disk_is_ample)
{
    uint32_t end = KEYS, count;
    bool transacts = kvt_fit_below(r, 2);

    while (end > 1 && r->size[end - 1] == 0)
        end--;
    count = 1 + (uint32_t)(kvt_fit_below(r, 2) ? kvt_fit_below(r, end)
                                               : kvt_room_draw(&r->rng, 1, end));
    for (uint32_t key = 0; key < end; kvt_fit_pass(r, false)) {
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

void kvt_fit_fill(fit_run *r)
{
    int err = KV_OK;

    if (r->plan.options.disk == 0)
        kvt_fit_set_capacity(
            r, kvi_min_u64(r->disk, kvi_max_u64(r->least_room, kvt_room_needed(&r->m))));
    for (uint32_t key = 0; key < KEYS && !err; key++) {
        err = kvt_fit_put(r, key, kvt_fit_draw_len(r));
        if (!err)
            kvt_fit_pass(r, false);
    }
    CHECK(r, err == KV_OK || (err == KV_ENOSPC && strstr(kv_error_detail(), "delete keys")),
          "a full store gives another error");
}

void kvt_fit_rest(fit_run *r)
{
    kv_statistics s;

    for (unsigned second = 0; second < 30; second++) {
        kvi_sim_clock_advance(&r->m.env.clock, KVI_SECOND_NS);
        (void)kvi_sim_exec_run_all(&r->m.env.exec, SIZE_MAX);
    }
    s = kvt_fit_stats_of(r);
    if (s.log_bytes > (64 << 10)) /* otherwise the log may be that of a crashed session */
        check_log(r, &s, 0);
}

void kvt_fit_draw_run(fit_run *r, uint64_t seed)
{
    static const uint8_t durabilities[] = {KV_DISK, KV_DISK, KV_OS, KV_OS, KV_MEMORY};
    static const uint32_t jobs[] = {0, 1, 3, 1000};
    kv_options *o = &r->plan.options;
    uint64_t filled;

    *r = (fit_run){.plan.options = KV_OPTIONS_INIT, .seed = seed, .key_len = KEY_LEN};
    kvt_rng_init(&r->rng, seed);
    r->disk = kvt_room_draw(&r->rng, KVT_ROOM_LEAST, KVT_ROOM_MOST);
    filled = kvt_env_u64("FULL", 0) ? r->disk : kvi_min_u64(r->disk, QUICK_ROOM);
    r->least_room = kvt_fit_below(r, 2) ? filled : kvt_room_draw(&r->rng, KVT_ROOM_LEAST, filled);
    if (kvt_fit_below(r, 4) == 0) {
        o->disk = r->least_room;
        r->disk = 0;
    }
    o->memory = kvt_fit_below(r, 4) == 0 ? KVI_API_MEMORY_MIN_ALONE : KVI_API_MEMORY_DEFAULT;
    o->durability = durabilities[kvt_fit_below(r, 5)];
    r->jobs = jobs[kvt_fit_below(r, 4)];
    r->in_order = kvt_fit_below(r, 4) == 0;
    r->value_max = (uint32_t)kvt_room_draw(&r->rng, r->least_room / 16384,
                                           kvi_min_u64(r->least_room / 64, o->memory / 8));
    r->keys = (uint32_t)(kvt_room_share(r->least_room) / kvt_fit_size_for(r->value_max * 2 / 3));
}

void kvt_fit_begin(fit_run *r)
{
    kvt_machine_init(&r->m, &r->plan, r->seed);
    kvi_sim_env_set_slice(&r->m.env, kvt_fit_below(r, 3) == 0 ? KVI_OS_SLICE : 0);
    kvt_fit_set_capacity(r, r->disk);
    CHECK(r, kvt_machine_open(&r->m) == KV_OK, "no store is created");
}

void kvt_fit_end(fit_run *r)
{
    kvt_fit_read_all(r);
    CHECK(r, kvt_machine_close(&r->m) == KV_OK, "the close fails");
    kvt_machine_deinit(&r->m);
}
