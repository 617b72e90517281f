/*
 * A small store on a disk of a few hundred kilobytes. The test fills it until the disk is full,
 * deletes most entries, and fills it again. At random moments the process ends or the power fails.
 *
 * 1. At every moment, the store has all acknowledged writes and nothing else.
 * 2. On a full disk, reads and deletes work. A put returns KV_ENOSPC and has no other effect.
 * 3. After a quarter or more of the entries are deleted, there is space again without a restart.
 * 4. The store opens at every moment, however full the disk is.
 * 5. The same holds if other files took the rest of the disk while the store was closed.
 * 6. When puts are refused, the reserve is within the limit that kv.h states.
 * 7. Four fifths of the keys that fit can be overwritten for ever.
 *
 * SEED: the first seed. SEEDS / 100 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "support/has_cluster.h"

#define KEYS      20000u
#define VALUE_MAX 6000u
#define WORTH     100u /* costs as much as this many seeds of the cluster swarm */
#define SEEDS     (KVT_SCALED(2u) + 1)
#define ROUNDS    3u
#define DISK      (512u << 10)
#define PAUSE_NS  (20 * KVI_MS_NS) /* after this time a refused put checks the disk again */

typedef struct disk_run {
    kvt_machine m;
    kvt_plan plan;
    kvt_rng rng;
    uint64_t capacity; /* size of the disk */
    bool copies_on_write;
    uint32_t value_max; /* in bytes */
    bool batches;       /* some deletes come in batches with a put */
    bool keeps_up;      /* background tasks keep up, as with threads of their own */
    bool overwrites;    /* the run ends by overwriting four fifths of the keys that fit */
    bool in_order;      /* keys are written in ascending order; otherwise all over the key range */
    uint16_t len[KEYS]; /* length of the value plus 1; 0: no value */
    uint32_t edition[KEYS];
    uint32_t reopen_one_in; /* average number of operations between two restarts */
    uint64_t reopened;
} disk_run;

static uint64_t draw(disk_run *r, uint64_t n)
{
    return kvt_rng_below(&r->rng, n);
}

static void key_text(const disk_run *r, uint32_t key, char out[12])
{
    (void)snprintf(out, 12, "%08x", r->in_order ? key : key * 2654435761u);
}

static void value_fill(uint8_t *value, uint32_t key, uint32_t edition, size_t len)
{
    for (size_t i = 0; i < len; i++)
        value[i] = (uint8_t)(key * 31 + edition * 7 + i * i);
}

/* --- the expected contents ---------------------------------------------------------------- */

static void check_key(disk_run *r, uint32_t key)
{
    kv_result got = KV_RESULT_INIT;
    uint8_t value[VALUE_MAX];
    char text[12];
    int err;

    key_text(r, key, text);
    err = kv_get(r->m.db, text, 8, NULL, &got);
    cr_assert_eq(err, r->len[key] ? KV_OK : KV_ENOTFOUND, "key %u: %d (%s)", key, err,
                 kv_error_detail());
    if (r->len[key]) {
        size_t len = r->len[key] - 1u;

        value_fill(value, key, r->edition[key], len);
        cr_assert(kvi_slice_eq(kvi_slice_of(got.values[0].data, got.values[0].len),
                               kvi_slice_of(value, len)),
                  "key %u has another value than it was given", key);
    }
    kv_result_free(&got);
}

static uint32_t count_model(const disk_run *r)
{
    uint32_t n = 0;

    for (uint32_t key = 0; key < KEYS; key++)
        n += r->len[key] > 0;
    return n;
}

static void check_all(disk_run *r, uint32_t upto)
{
    uint32_t found = 0;
    kv_iter *it;

    cr_assert_eq(kv_iter_open(r->m.db, NULL, &it), KV_OK);
    while (kv_iter_next(it, NULL) == KV_OK)
        found++;
    kv_iter_close(it);
    cr_assert_eq(found, count_model(r));
    for (uint32_t key = 0; key < upto; key++)
        check_key(r, key);
}

/* --- restarts ----------------------------------------------------------------------------- */

static void open_store(disk_run *r)
{
    kvi_sim_fs_faults faults = {.capacity = r->capacity, .copies_on_write = r->copies_on_write};

    kvi_sim_fs_set_faults(r->m.env.fs, &faults);
    cr_assert_eq(kvt_machine_open(&r->m), KV_OK, "after %llu openings, %llu bytes on the disk: %s",
                 (unsigned long long)r->reopened, (unsigned long long)kvi_sim_fs_used(r->m.env.fs),
                 kv_error_detail());
    r->reopened++;
}

static void create_store(disk_run *r, uint64_t seed)
{
    kvt_rng_init(&r->rng, seed);
    kvt_machine_init(&r->m, &r->plan, seed);
    open_store(r);
}

/** All writes are synced, so the power may fail as well. */
static void reopen(disk_run *r, uint32_t upto)
{
    enum kvi_sim_crash variant = (enum kvi_sim_crash)draw(r, KVI_SIM_CRASHES);
    uint64_t errors = r->m.env.log_counts[KV_LOG_ERROR];

    if (draw(r, 4) == 0) {
        cr_assert_eq(kvt_machine_close(&r->m), KV_OK, "%s", kv_error_detail());
        errors = r->m.env.log_counts[KV_LOG_ERROR];
        kvi_sim_env_restart(&r->m.env);
    } else if (draw(r, 2) == 0) {
        kvt_machine_kill(&r->m);
    } else {
        cr_assert_eq(kvi_sim_fs_power_off(r->m.env.fs), KV_OK);
        (void)kvt_machine_close(&r->m);
        cr_assert_eq(kvi_sim_env_crash(&r->m.env, variant, draw(r, UINT64_MAX)), KV_OK);
    }
    r->m.env.log_counts[KV_LOG_ERROR] = errors; /* a process logs nothing after its end */
    open_store(r);
    check_all(r, draw(r, 8) == 0 ? upto : upto / 50);
}

static void maybe(disk_run *r, uint32_t upto)
{
    if (draw(r, 20) == 0)
        (void)kvi_sim_exec_run_all(&r->m.env.exec, r->keeps_up ? 1000 : 1 + (size_t)draw(r, 4));
    if (draw(r, r->reopen_one_in) == 0)
        reopen(r, upto);
    kvi_sim_clock_advance(&r->m.env.clock, draw(r, 100000));
}

/* --- filling and emptying ----------------------------------------------------------------- */

static int put(disk_run *r, uint32_t key)
{
    uint8_t value[VALUE_MAX];
    uint32_t edition = r->edition[key] + 1;
    size_t len = (size_t)draw(r, r->value_max);
    char text[12];
    int err;

    key_text(r, key, text);
    value_fill(value, key, edition, len);
    err = kv_put(r->m.db, text, 8, value, len, NULL, NULL);
    if (err)
        return err;
    r->edition[key] = edition;
    r->len[key] = (uint16_t)(len + 1);
    return KV_OK;
}

/** The sizes are tiny, so half of the usual limit of the reserve stands for the budget. */
static void check_reserve(disk_run *r)
{
    kvi_lsm *l = r->m.db->store->lsm;
    kvi_version *v = kvi_lsm_version_current(l);
    uint64_t budget = l->shape.reserve_bytes / 2, table = 0;
    kv_statistics s = KV_STATISTICS_INIT;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            table = kvi_max_u64(table, v->level[level].files[i]->size);
    kvi_version_unref(v);
    cr_assert_eq(kv_stats(r->m.db, &s), KV_OK);
    cr_assert_leq(s.disk_reserve, budget + kvi_max_u64(budget, 4 * table),
                  "the reserve is %llu bytes, with a budget of %llu and tables of up to %llu",
                  (unsigned long long)s.disk_reserve, (unsigned long long)budget,
                  (unsigned long long)table);
}

/** Puts the keys from `key` on, until the disk is full and stays full after a pause. Returns the
 *  first refused key. */
static uint32_t fill(disk_run *r, uint32_t key)
{
    for (uint32_t in_a_row = 0; in_a_row < 3;) {
        int err = put(r, key);

        if (err == KV_OK) {
            maybe(r, ++key);
            cr_assert_lt(key, KEYS, "the disk is never full");
            in_a_row = 0;
            continue;
        }
        cr_assert_eq(err, KV_ENOSPC, "%d: %s", err, kv_error_detail());
        in_a_row++;
        kvi_sim_clock_advance(&r->m.env.clock, PAUSE_NS);
    }
    check_reserve(r);
    return key;
}

/** Deletes keys first to first + 2 and puts the next one with an empty value, in one batch. */
static void delete_three_put_one(disk_run *r, uint32_t first)
{
    char text[12];
    kv_batch *b;

    cr_assert_eq(kv_batch_new(r->m.db, &b), KV_OK);
    for (uint32_t key = first; key < first + 3; key++) {
        key_text(r, key, text);
        cr_assert_eq(kv_batch_delete(b, text, 8), KV_OK);
        r->len[key] = 0;
    }
    key_text(r, first + 3, text);
    cr_assert_eq(kv_batch_put(b, text, 8, NULL, 0, NULL), KV_OK);
    r->len[first + 3] = 1;
    cr_assert_eq(kv_batch_commit(b, NULL, NULL), KV_OK, "a batch at key %u: %s", first,
                 kv_error_detail());
    kv_batch_free(b);
}

/** Deletes nine of ten keys. No delete may be refused. */
static void empty(disk_run *r, uint32_t upto)
{
    for (uint32_t key = 0; key < upto; key++) {
        char text[12];

        if (draw(r, 10) == 0)
            continue;
        if (r->batches && key + 4 <= upto && draw(r, 4) == 0) {
            delete_three_put_one(r, key);
            key += 3;
            continue;
        }
        key_text(r, key, text);
        cr_assert_eq(kv_delete(r->m.db, text, 8, NULL, NULL), KV_OK, "delete %u of %u: %s", key,
                     upto, kv_error_detail());
        r->len[key] = 0;
        maybe(r, upto);
    }
}

/** Deletes until a delete is refused. Returns the number of successful ones. */
static uint32_t delete_until_full(disk_run *r, uint32_t upto)
{
    for (uint32_t n = 0;; n++) {
        uint32_t key = (uint32_t)draw(r, upto);
        char text[12];
        int err;

        key_text(r, key, text);
        err = kv_delete(r->m.db, text, 8, NULL, NULL);
        if (err) {
            cr_assert_eq(err, KV_ENOSPC, "%d: %s", err, kv_error_detail());
            return n;
        }
        r->len[key] = 0;
    }
}

static void overwrite(disk_run *r, uint32_t keys)
{
    for (uint32_t i = 0; i < 4 * keys; i++) {
        cr_assert_eq(put(r, (uint32_t)draw(r, keys)), KV_OK, "overwrite: %s", kv_error_detail());
        maybe(r, keys);
    }
}

static void run(disk_run *r, uint64_t seed)
{
    uint32_t most = 0;

    create_store(r, seed);
    for (uint32_t round = 0; round < ROUNDS; round++) {
        uint32_t full = fill(r, 0);

        if (most == 0)
            most = full;
        cr_assert_gt(full, most / 2, "SEED=%llu: there is less and less room",
                     (unsigned long long)seed);
        check_all(r, full);
        empty(r, full);
        check_all(r, full);
        kvi_sim_clock_advance(&r->m.env.clock, PAUSE_NS);
    }
    if (r->overwrites)
        overwrite(r, most * 4 / 5);
    cr_assert_eq(r->m.env.log_counts[KV_LOG_ERROR], 0,
                 "SEED=%llu: background work has found no room %llu times",
                 (unsigned long long)seed, (unsigned long long)r->m.env.log_counts[KV_LOG_ERROR]);
    cr_assert_eq(kvt_machine_close(&r->m), KV_OK);
    kvt_machine_deinit(&r->m);
}

static void begin(disk_run *r)
{
    memset(r, 0, sizeof *r);
    kvt_plan_tiny(&r->plan);
    r->plan.options.durability = KV_DISK;
    r->capacity = DISK;
    r->value_max = 400;
    r->reopen_one_in = UINT32_MAX;
    r->batches = true;
}

static void run_seeds(uint32_t reopen_one_in)
{
    static disk_run r;
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin(&r);
        r.reopen_one_in = reopen_one_in;
        run(&r, seed);
    }
}

/* So few deletes do not fill level 0, and the later puts replace nothing. So the space returns only
 * if a full disk makes the store compact the tombstones with the entries that they hide. */
static void run_with_few_deletes(uint64_t seed)
{
    static disk_run r;
    uint32_t full, added;

    begin(&r);
    create_store(&r, seed);
    full = fill(&r, 0);
    for (uint32_t key = 0; key < full; key += 4) {
        char text[12];

        key_text(&r, key, text);
        cr_assert_eq(kv_delete(r.m.db, text, 8, NULL, NULL), KV_OK, "%s", kv_error_detail());
        r.len[key] = 0;
    }
    added = fill(&r, full) - full;
    cr_assert_gt(added, full / 8, "SEED=%llu: %u deletes have made space for only %u puts",
                 (unsigned long long)seed, full / 4, added);
    check_all(&r, full + added);
    cr_assert_eq(kvt_machine_close(&r.m), KV_OK);
    kvt_machine_deinit(&r.m);
}

Test(full_disk, writes_resume_when_disk_space_is_freed)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run_with_few_deletes(seed);
    run_seeds(UINT32_MAX);
}

static void run_large(uint64_t seed, bool in_order)
{
    static disk_run r;

    begin(&r);
    r.value_max = VALUE_MAX;
    r.plan.options.compression = KV_COMPRESS_NONE;
    r.in_order = in_order;
    r.capacity = 4 * DISK;
    run(&r, seed);
}

/* A table of tombstones is small, but may cover more data than the disk can hold at a time. */
Test(full_disk, deleting_large_values_frees_disk_space)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        run_large(seed, false);
        run_large(seed, true);
    }
}

/* A memtable takes the deletes of many tables, and the values lie in deep levels. So on most
 * seeds, space returns only if a table of deletes is split first. */
Test(full_disk, table_of_deletes_over_many_tables_is_split)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(2 * WORTH, SEEDS);
    static disk_run r;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin(&r);
        r.value_max = VALUE_MAX;
        r.plan.options.compression = KV_COMPRESS_NONE;
        r.plan.shape.memtable_bytes = 32 << 10;
        r.in_order = true;
        r.capacity = 8 * DISK;
        run(&r, seed);
    }
}

/* The sizes are in the proportions of a host's. Whole runs exceed the reserve. */
static void begin_like_a_host(disk_run *r, uint64_t seed)
{
    kvi_lsm_sizes *s = &r->plan.shape;

    begin(r);
    r->plan.options.compression = KV_COMPRESS_NONE;
    r->value_max = VALUE_MAX;
    r->capacity = 5 * DISK;
    r->keeps_up = seed % 2 == 1;
    r->in_order = seed % 4 == 0;
    s->table_bytes = s->segment_bytes = s->memtable_bytes = 32 << 10;
    s->reserve_bytes = 16 * s->memtable_bytes;
    s->merge_tables = 10;
    s->level0_compact = 8;
    s->level0_stall = 48;
}

Test(full_disk, compactions_are_divided_to_fit_the_reserve)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(2 * WORTH, 1);
    static disk_run r;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin_like_a_host(&r, seed);
        run(&r, seed);
        begin_like_a_host(&r, seed);
        r.capacity *= 2;
        r.overwrites = true;
        run(&r, seed);
    }
}

/* Regression test: a compaction began while the tables that the previous one had replaced still
 * existed, and found no space beside them. */
Test(full_disk, replaced_tables_count_as_free_space)
{
    run_large(118, false);
}

static void run_placed(uint64_t capacity)
{
    static disk_run r;

    begin(&r);
    r.plan.options.layout = KV_PLACED;
    r.plan.options.mode = KV_STEPPED;
    r.batches = false; /* the keys of a batch would be in different partitions */
    r.capacity = capacity;
    r.reopen_one_in = 400;
    run(&r, kvt_env_u64("SEED", 1));
}

Test(full_disk, placed)
{
    NEEDS_CLUSTER();
    run_placed(DISK / 2);
    run_placed(DISK);
}

Test(full_disk, opens_at_any_point)
{
    run_seeds(200);
}

/* Other files take all free space, and are deleted later. Nothing is lost, and the store recovers
 * without a restart. */
Test(full_disk, survives_others_that_fill_it)
{
    static disk_run r;
    kvi_sim_fs_faults faults = {0};
    uint32_t key = 0, deletes = 0;

    begin(&r);
    create_store(&r, 1);
    for (uint32_t round = 1; round <= 20; round++) {
        for (uint32_t i = 0; i < 60; i++)
            cr_assert_eq(put(&r, key++), KV_OK, "%s", kv_error_detail());
        faults.capacity = 1;
        kvi_sim_fs_set_faults(r.m.env.fs, &faults);
        deletes += delete_until_full(&r, key);
        for (int i = 0; i < 10; i++) {
            kvi_sim_clock_advance(&r.m.env.clock, PAUSE_NS);
            cr_assert_eq(put(&r, key), KV_ENOSPC);
        }
        check_all(&r, key);
        faults.capacity = 0;
        kvi_sim_fs_set_faults(r.m.env.fs, &faults);
        kvi_sim_clock_advance(&r.m.env.clock, KVI_SECOND_NS);
    }
    cr_assert_gt(deletes, 500, "%u: they go on as long as log and memory have room", deletes);
    cr_assert_eq(kvt_machine_close(&r.m), KV_OK);
    kvt_machine_deinit(&r.m);
}

/* The store fills the disk and is closed. Then other files take the remaining space. Deletes make
 * the store usable again. Half of the seeds have larger runs, which are not compressed. */
Test(full_disk, recovers_after_others_took_the_rest)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static disk_run r;

    for (uint64_t seed = first; seed < first + kvi_max_u64(2 * seeds, 4); seed++) {
        uint32_t full;

        begin(&r);
        r.in_order = seed % 2 == 0;
        r.keeps_up = true;
        r.capacity = 4 * DISK;
        if (seed % 4 < 2) {
            r.plan.shape.memtable_bytes = 16 << 10;
            r.plan.shape.level0_compact = 4;
            r.plan.options.compression = KV_COMPRESS_NONE;
        }
        create_store(&r, seed);
        full = fill(&r, 0);
        cr_assert_eq(kvt_machine_close(&r.m), KV_OK);
        kvi_sim_env_restart(&r.m.env);
        r.capacity = kvi_sim_fs_used(r.m.env.fs);
        open_store(&r);
        check_all(&r, full);
        empty(&r, full);
        for (uint32_t i = 0; i < 100 && put(&r, 0) != KV_OK; i++)
            kvi_sim_clock_advance(&r.m.env.clock, 5 * PAUSE_NS);
        cr_assert_eq(put(&r, 1), KV_OK, "SEED=%llu: %s", (unsigned long long)seed,
                     kv_error_detail());
        check_all(&r, full);
        cr_assert_eq(kvt_machine_close(&r.m), KV_OK);
        kvt_machine_deinit(&r.m);
    }
}

/* The recovery needs the ballast to write in place, so the log must not need a segment before. */
Test(full_disk, opens_after_a_crash_on_a_disk_that_copies_on_write)
{
    static disk_run r;
    uint32_t full;

    begin(&r);
    r.keeps_up = true;
    create_store(&r, 1);
    full = fill(&r, 0);
    while (kvi_lsm_segment_newest(r.m.db->store->lsm)->used > r.plan.shape.segment_bytes * 2 / 3)
        cr_assert_eq(kv_delete(r.m.db, "none", 4, NULL, NULL), KV_OK);
    cr_assert_eq(kvt_machine_close(&r.m), KV_OK);
    kvi_sim_env_restart(&r.m.env);
    r.capacity = kvi_sim_fs_used(r.m.env.fs);
    open_store(&r);
    cr_assert_eq(kv_delete(r.m.db, "none", 4, NULL, NULL), KV_OK);
    cr_assert(r.m.db->store->lsm->disk_space.held > 0, "there is no ballast");
    kvt_machine_kill(&r.m);
    r.capacity = kvi_sim_fs_used(r.m.env.fs);
    r.copies_on_write = true;
    open_store(&r);
    check_all(&r, full);
    cr_assert_eq(kvt_machine_close(&r.m), KV_OK);
    kvt_machine_deinit(&r.m);
}
