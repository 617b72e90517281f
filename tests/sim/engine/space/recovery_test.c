/*
 * A full disk is never final. One store runs a fixed workload, meets a full disk several times, and
 * runs the same workload again. The disk either copies on write, or refuses any change at random
 * with KV_ENOSPC: writes in place, syncs of files and of the directory, creates and renames.
 *
 * 1. A write returns KV_OK or KV_ENOSPC. It may return KV_EIO if a sync has failed, or if the old
 *    bytes of the log happen to complete its record. No write that failed is readable.
 * 2. After every kind of power loss, each synced write is present, and no refused one. A write that
 *    returned KV_EIO may be present, but only until the next write succeeds.
 * 3. When space returns, the workload has no error, without a reopening. It changes the disk at
 *    most 1.25 times as often as before, plus a constant.
 * 4. In the end the directory has no file that the store does not need.
 *
 * In one seed of three, some sessions end while the disk is full. In another, nothing is synced
 * while there is space, so that reused log segments have other old bytes in the page cache than on
 * the disk. SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/engine/power.h"
#include "sim/scale.h"

#define WORTH        5u
#define KEYS         200u
#define VALUE_MAX    600u
#define WORKLOAD_OPS 600u
#define EPISODES     8u
#define EPISODE_OPS  50u
#define CUT_ONE_IN   12u /* odds of a power loss at an ordinary step or disk change */
#define COST_SLACK   100u
#define PAGE         4096u
#define RETRY_NS     KVI_SECOND_NS /* the longest pause after a lack of space */

typedef struct trial {
    uint64_t seed;
    bool copies_on_write, restarts;
    kvt_plan plan;
    kvt_machine m;
    kvt_history h; /* has one write more than `shown` after KV_EIO */
    kvt_power power;
    kvt_rng rng;
    uint64_t shown, synced; /* states: the readable one, and the one that must survive */
    bool full;              /* calls may fail */
    bool has_failed;        /* the last write has failed */
    uint64_t refused, doubted;
} trial;

#define CHECK(t, holds, format, ...) \
    cr_assert(holds, "SEED=%llu: " format, (unsigned long long)(t)->seed, __VA_ARGS__)

static uint64_t draw(trial *t, uint64_t n)
{
    return kvt_rng_below(&t->rng, n);
}

static bool has_log(const trial *t)
{
    return t->plan.options.durability != KV_MEMORY;
}

static bool may_sync(const trial *t)
{
    return has_log(t) && (t->full || t->seed % 3 != 2);
}

static uint64_t mutations(const trial *t)
{
    return kvi_sim_fs_get_counts(t->m.env.fs)->mutations;
}

/* --- power losses ------------------------------------------------------------------------- */

static void cut(trial *t)
{
    kvt_power_cut(&t->power, t->m.env.fs, mutations(t), t->m.env.clock.now_ns, t->synced, t->synced,
                  t->h.writes);
}

static void cut_sometimes(void *user, kvi_sim_fs *disk, uint64_t n)
{
    (void)disk;
    if (n % CUT_ONE_IN == 0)
        cut(user);
}

static void judge(trial *t)
{
    CHECK(t, kvt_power_judge(&t->power), "%s", t->power.why);
}

static void compare(trial *t)
{
    char why[384];
    const char *wrong = kvt_history_compare(&t->h, 0, t->shown, kvt_machine_now_ms(&t->m), t->m.db,
                                            NULL, KVT_SCAN_GETS, why, sizeof why);

    CHECK(t, !wrong, "%s", wrong);
}

/* --- operations --------------------------------------------------------------------------- */

static void forget_doubted_write(trial *t)
{
    if (t->h.writes == t->shown)
        return;
    kvt_history_cut(&t->h, t->shown);
    kvt_power_forget(&t->power);
}

static void write_one(trial *t)
{
    size_t key = (size_t)draw(t, t->h.key_count);
    uint32_t len = 1 + (uint32_t)draw(t, VALUE_MAX);
    bool deletes = draw(t, 4) == 0, durable = draw(t, 2) == 0 && may_sync(t);
    kvi_slice k = t->h.keys[key];
    uint8_t value[VALUE_MAX];
    kv_op op = KV_OP_INIT;
    int err;

    op.durability = durable ? KV_DISK : KV_DEFAULT;
    kvt_value_fill(value, t->shown + 1, key, len);
    err = deletes ? kv_delete(t->m.db, k.data, k.len, &op, NULL)
                  : kv_put(t->m.db, k.data, k.len, value, len, &op, NULL);
    CHECK(t, err == KV_OK || t->full, "a write fails although there is space: %d (%s)", err,
          kv_error_detail());
    CHECK(t, err == KV_OK || err == KV_ENOSPC || err == KV_EIO, "a write returns %d (%s)", err,
          kv_error_detail());
    t->refused += err == KV_ENOSPC;
    t->doubted += err == KV_EIO;
    if (err != KV_ENOSPC) {
        forget_doubted_write(t);
        kvt_history_begin(&t->h, 1);
        if (deletes)
            kvt_history_delete(&t->h, 0, key);
        else
            kvt_history_put(&t->h, 0, key, len, 0);
    }
    t->shown += err == KV_OK;
    if (err == KV_OK && durable)
        t->synced = t->shown;
    if (t->has_failed != (err != KV_OK) || (t->full && mutations(t) % CUT_ONE_IN == 0))
        cut(t);
    t->has_failed = err != KV_OK;
}

static void make_durable(trial *t, int (*call)(kv *))
{
    int err = call(t->m.db);

    CHECK(t, err == KV_OK || (t->full && err == KV_ENOSPC), "a sync or flush returns %d (%s)", err,
          kv_error_detail());
    if (err == KV_OK)
        t->synced = t->shown;
    if (err == KV_OK && t->full)
        cut(t);
}

/** The history learns of a write only after its call, so the power does not fail inside of it. */
static void step(trial *t)
{
    uint64_t dice = draw(t, 100);

    kvi_sim_fs_set_hook(t->m.env.fs, t->full && dice >= 70 ? cut_sometimes : NULL, t);
    if (dice < 70)
        write_one(t);
    else if (dice < 76 && may_sync(t))
        make_durable(t, kv_sync);
    else if (dice < 78 && (dice >= 76 || !has_log(t)))
        make_durable(t, kv_flush);
    else
        (void)kvi_sim_exec_run_all(&t->m.env.exec, 1 + (size_t)draw(t, 20));
    kvi_sim_fs_set_hook(t->m.env.fs, NULL, NULL);
    judge(t);
    kvi_sim_clock_advance(&t->m.env.clock, t->full ? draw(t, 100 * KVI_MS_NS) : KVI_MS_NS);
}

/** Runs the fixed workload. Returns how often it has changed the disk. */
static uint64_t run_workload(trial *t)
{
    uint64_t before = mutations(t);
    kvt_rng rng = t->rng;

    kvt_rng_init(&t->rng, t->seed);
    for (unsigned i = 0; i < WORKLOAD_OPS; i++)
        step(t);
    t->rng = rng;
    compare(t);
    return mutations(t) - before;
}

/* --- the full disk ------------------------------------------------------------------------ */

static void fill_disk(trial *t)
{
    static const enum kvi_sim_fs_call calls[] = {KVI_SIM_CALL_WRITE, KVI_SIM_CALL_SYNC,
                                                 KVI_SIM_CALL_SYNC_DIR, KVI_SIM_CALL_CREATE,
                                                 KVI_SIM_CALL_RENAME};
    static const uint32_t rates_ppm[] = {0, 0, 30000, 200000, 1000000};
    kvi_sim_fs_faults f = {.error = KV_ENOSPC, .copies_on_write = t->copies_on_write};

    if (t->copies_on_write)
        f.capacity = kvi_sim_fs_used(t->m.env.fs) + draw(t, 8 * PAGE);
    for (size_t i = 0; !t->copies_on_write && i < sizeof calls / sizeof calls[0]; i++)
        f.error_ppm[calls[i]] = rates_ppm[draw(t, sizeof rates_ppm / sizeof rates_ppm[0])];
    f.evict = draw(t, 2) == 0;
    kvi_sim_fs_set_faults(t->m.env.fs, &f);
    t->full = true;
}

static void free_disk(trial *t)
{
    kvi_sim_fs_set_faults(t->m.env.fs, NULL);
    t->full = false;
}

/** Ends the session on the full disk, and begins the next one with space. */
static void restart(trial *t)
{
    int err = KV_ECANCELED;

    if (draw(t, 2) == 0)
        kvt_machine_kill(&t->m);
    else
        err = kvt_machine_close(&t->m);
    CHECK(t, err != KV_EIO, "the close has failed: %s", kv_error_detail());
    if (err == KV_OK)
        t->synced = t->shown;
    cut(t);
    judge(t);
    free_disk(t);
    kvi_sim_env_restart(&t->m.env);
    CHECK(t, kvt_machine_open(&t->m) == KV_OK, "it does not open: %s", kv_error_detail());
    CHECK(t, kvt_machine_find_state(&t->m, &t->h, &t->shown) && t->shown >= t->synced,
          "it opens without write %llu", (unsigned long long)t->synced);
    t->synced = t->shown;
    forget_doubted_write(t);
    cut(t);
    judge(t);
}

static void run_episode(trial *t)
{
    fill_disk(t);
    for (uint64_t ops = 1 + draw(t, EPISODE_OPS); ops > 0; ops--)
        step(t);
    compare(t);
    if (t->restarts && draw(t, 2) == 0)
        restart(t);
    free_disk(t);
    (void)kvi_sim_exec_run_all(&t->m.env.exec, SIZE_MAX); /* work in progress may still fail */
    kvi_sim_clock_advance(&t->m.env.clock, RETRY_NS);
    for (uint64_t ops = draw(t, EPISODE_OPS); ops > 0; ops--)
        step(t);
}

static void rest(trial *t, unsigned seconds)
{
    for (unsigned i = 0; i < seconds; i++) {
        kvi_sim_clock_advance(&t->m.env.clock, KVI_SECOND_NS);
        (void)kvi_sim_exec_run_all(&t->m.env.exec, SIZE_MAX);
    }
}

static void begin(trial *t, uint64_t seed, bool copies_on_write)
{
    static const kvt_key_shape keys = {.count = KEYS, .len_max = 20, .letters = 5};

    *t = (trial){.seed = seed, .copies_on_write = copies_on_write, .restarts = seed % 3 == 1};
    kvt_rng_init(&t->rng, ~seed);
    kvt_plan_tiny(&t->plan);
    t->plan.shape.segment_bytes <<= draw(t, 4);
    t->plan.shape.manifest_bytes <<= draw(t, 2) * 4;
    t->plan.options.durability = draw(t, 8) == 0 ? KV_MEMORY : KV_OS;
    t->plan.options.flags = draw(t, 4) == 0 ? KV_MAP_FILES : 0;
    kvt_history_init(&t->h, &t->rng, &keys, 1, KVT_SEQ_CREATED);
    kvt_power_init(&t->power, &t->plan, &t->h, seed);
    t->power.shallow = true;
    kvt_machine_begin_secrecy(seed, &t->h);
    kvt_secrecy_change(1);
    kvt_secrecy_settle();
    kvt_machine_init(&t->m, &t->plan, seed);
    CHECK(t, kvt_machine_open(&t->m) == KV_OK, "%s", kv_error_detail());
}

static void run(trial *t)
{
    uint64_t before, after;
    char why[256];

    (void)run_workload(t); /* the store reaches its size */
    before = run_workload(t);
    for (unsigned i = 0; i < EPISODES; i++)
        run_episode(t);
    rest(t, t->seed % 2 == 0 ? 60 : 0);
    after = run_workload(t);
    CHECK(t, after <= before + before / 4 + COST_SLACK,
          "the workload changes the disk %llu times, and %llu times before it was full",
          (unsigned long long)after, (unsigned long long)before);
    rest(t, 1);
    CHECK(t, kvt_machine_is_tidy(&t->m, why, sizeof why), "%s", why);
    /* With copy-on-write no sync fails, and old bytes complete one record in many thousands. */
    CHECK(t, !t->copies_on_write || t->doubted <= 1, "%llu refused writes have returned KV_EIO",
          (unsigned long long)t->doubted);
    CHECK(t, kvt_machine_close(&t->m) == KV_OK, "%s", kv_error_detail());
}

static void run_seeds(bool copies_on_write)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, KVT_SCALED(40));
    uint64_t refused = 0, doubted = 0, copies = 0;
    static trial t;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin(&t, seed, copies_on_write);
        run(&t);
        kvt_secrecy_end();
        refused += t.refused;
        doubted += t.doubted;
        copies += t.power.copies;
        kvt_machine_deinit(&t.m);
        kvt_power_deinit(&t.power);
        kvt_history_deinit(&t.h);
    }
    fprintf(
        stderr,
        "full_disk_recovery: %llu seeds: %llu writes refused, %llu in doubt, %llu power losses\n",
        (unsigned long long)seeds, (unsigned long long)refused, (unsigned long long)doubted,
        (unsigned long long)copies);
    cr_assert(refused > 0 || seeds < 5, "the disk was never full");
}

Test(full_disk_recovery, disk_that_copies_on_write)
{
    run_seeds(true);
}

Test(full_disk_recovery, disk_that_refuses_any_change)
{
    run_seeds(false);
}
