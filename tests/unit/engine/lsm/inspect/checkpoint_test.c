/* Checkpoints: their contents, and that neither a failure nor a crash leaves a wrong copy. */
#include "unit/engine/lsm/fixture.h"

#define COPY  "copy"
#define COUNT 1500u

static engine e;

static void fill(engine *g, unsigned salt)
{
    for (uint32_t i = 0; i < COUNT; i++) {
        char key[24], value[120];

        snprintf(key, sizeof key, "key-%06u", (unsigned)(i * 7919 % COUNT));
        snprintf(value, sizeof value, "%0100u", i + salt);
        OK(engine_put_pair(g, text(key), text(value)));
    }
}

static void setup(void)
{
    engine_start(&e, 4 << 20, kvt_small_sizes);
    for (unsigned round = 0; round < 2; round++) {
        fill(&e, round);
        OK(engine_flush(&e));
        engine_idle(&e);
    }
}

static void teardown(void)
{
    engine_end(&e);
}

#define CHECKPOINT_TEST(name) Test(lsm_checkpoint, name, .init = setup, .fini = teardown)

/* Opens the store at path while the original may be open. Returns KV_ENOENT, or checks that the
 * store holds exactly what setup wrote. */
static int try_copy(kvi_sim_env *env, const char *path)
{
    kvi_lsm_options o = {.env = &env->os, .path = path, .log = true, .shape = kvt_small_sizes};
    kvi_budget budget;
    kvi_lsm *l;
    kv_verify_report r = KV_VERIFY_REPORT_INIT;
    kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    kvi_lsm_iter *it;
    kvi_lsm_entry entry;
    uint32_t n = 0;
    bool created;
    int err;

    kvi_budget_init(&budget, 4 << 20);
    o.budget = &budget;
    o.compression = KV_COMPRESS_NONE;
    err = kvi_lsm_open(&o, &l, &created);
    if (err)
        return err;
    OK(kvi_lsm_verify(l, &r));
    OK(kvi_lsm_iter_open(l, &all, KVI_LSM_SEQ_LATEST, &it));
    for (err = kvi_lsm_iter_next(it, &entry); !err; err = kvi_lsm_iter_next(it, &entry), n++) {
        char key[24], value[120];

        snprintf(key, sizeof key, "key-%06u", (unsigned)n);
        cr_assert(kvi_slice_eq(entry.key, text(key)));
        snprintf(value, sizeof value, "%0100u", n * 179 % COUNT + 1); /* 7919 * 179 % COUNT is 1 */
        cr_assert(kvi_slice_eq(entry.value, text(value)));
    }
    cr_assert_eq(err, KV_ENOTFOUND);
    kvi_lsm_iter_close(it);
    cr_assert_eq(n, COUNT);
    return kvi_lsm_close(l);
}

static void expect_original(void)
{
    kv_verify_report r = KV_VERIFY_REPORT_INIT;

    OK(kvi_lsm_verify(e.l, &r));
    cr_assert(engine_has(&e, text("key-000000"), KVI_LSM_SEQ_LATEST, NULL) == false);
}

CHECKPOINT_TEST(it_opens_beside_the_original)
{
    uint64_t before = kvi_sim_fs_used(e.env.fs);

    OK(kvi_lsm_checkpoint(e.l, COPY));
    cr_assert_lt(kvi_sim_fs_used(e.env.fs), before + before / 8, "tables were copied");
    cr_assert_gt(kvi_sim_fs_get_counts(e.env.fs)->calls[KVI_SIM_CALL_LINK], 2);
    OK(try_copy(&e.env, COPY));
    expect_original();
    OK(try_copy(&e.env, COPY)); /* the copy is a store of its own, and opens again */
}

/* Later changes of the original do not affect the copy, and the other way round. */
CHECKPOINT_TEST(original_and_copy_are_independent)
{
    OK(kvi_lsm_checkpoint(e.l, COPY));
    for (unsigned round = 2; round < 5; round++) { /* compaction replaces all tables */
        fill(&e, round);
        OK(engine_flush(&e));
        engine_idle(&e);
    }
    OK(try_copy(&e.env, COPY));
    expect_original();
    OK(engine_close(&e));
    OK(try_copy(&e.env, COPY));
    engine_open(&e);
    engine_idle(&e);
    expect_original();
}

CHECKPOINT_TEST(it_survives_power_loss_once_it_has_returned)
{
    OK(kvi_sim_fs_make_dir(e.env.fs, "prepared")); /* by the host, without a sync */
    OK(kvi_lsm_checkpoint(e.l, "prepared"));
    OK(kvi_lsm_checkpoint(e.l, COPY));
    for (int v = KVI_SIM_DROP; v < KVI_SIM_CRASHES; v++) {
        kvi_sim_fs *left;
        kvi_sim_env env;

        OK(kvi_sim_fs_crash_copy(e.env.fs, (enum kvi_sim_crash)v, 1, &left));
        kvi_sim_env_init_on(&env, engine_mem(), 1, left);
        OK(try_copy(&env, COPY));
        OK(try_copy(&env, "prepared"));
        kvi_sim_env_deinit(&env);
    }
}

CHECKPOINT_TEST(without_links_tables_are_copied)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_LINK, .fail_with = KV_ENOTSUP, .from_then_on = true};
    kvi_sim_fs *left;
    kvi_sim_env env;

    kvi_sim_fs_set_faults(e.env.fs, &faults);
    OK(kvi_lsm_checkpoint(e.l, COPY));
    cr_assert_eq(kvi_sim_fs_get_counts(e.env.fs)->calls[KVI_SIM_CALL_LINK], 1);
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    OK(kvi_sim_fs_crash_copy(e.env.fs, KVI_SIM_DROP, 1, &left));
    kvi_sim_env_init_on(&env, engine_mem(), 1, left);
    OK(try_copy(&env, COPY));
    kvi_sim_env_deinit(&env);
}

CHECKPOINT_TEST(only_an_empty_directory_is_taken)
{
    OK(kvi_sim_fs_put_file(e.env.fs, "mine", "letter", "x", 1));
    cr_assert_eq(kvi_lsm_checkpoint(e.l, "mine"), KV_EEXIST);
    cr_assert_not_null(strstr(kvi_error_detail(), "mine: the directory is not empty"));
    OK(kvi_sim_fs_remove_file(e.env.fs, "mine", "letter"));
    OK(kvi_lsm_checkpoint(e.l, "mine"));
    OK(try_copy(&e.env, "mine"));
    cr_assert_eq(kvi_lsm_checkpoint(e.l, "mine"), KV_EEXIST);
    cr_assert_eq(kvi_lsm_checkpoint(e.l, ENGINE_PATH), KV_EEXIST);
    OK(kvi_sim_fs_put_file(e.env.fs, "held", "x", "x", 1));
    OK(kvi_sim_fs_remove_file(e.env.fs, "held", "x"));
    OK(kvi_sim_fs_set_foreign_lock(e.env.fs, "held", true));
    cr_assert_eq(kvi_lsm_checkpoint(e.l, "held"), KV_EINUSE);
    expect_original();
}

/* --- failures ----------------------------------------------------------------------------- */

static void count_name(void *user, const char *name)
{
    unsigned *n = user;

    (void)name;
    (*n)++;
}

/* Makes each call of the disk fail once, with or without support for hard links. */
static void fail_each_call(bool links)
{
    bool failed = true;
    unsigned n, whole = 0;

    for (n = 0; failed; n++) {
        kvi_sim_fs_faults faults = {.fail_call = KVI_SIM_CALL_ANY,
                                    .fail_with = n % 2 ? KV_EIO : KV_ENOSPC};
        char path[32];
        int err, opened;

        snprintf(path, sizeof path, "copy-%u", n);
        faults.fail_at = kvi_sim_fs_get_counts(e.env.fs)->calls[KVI_SIM_CALL_ANY] + n;
        if (!links) { /* fail_call is in use for the other error */
            faults.error_ppm[KVI_SIM_CALL_LINK] = 1000000;
            faults.error = KV_ENOTSUP;
        }
        kvi_sim_fs_set_faults(e.env.fs, &faults);
        err = kvi_lsm_checkpoint(e.l, path);
        failed = kvi_sim_fs_get_counts(e.env.fs)->calls[KVI_SIM_CALL_ANY] > faults.fail_at;
        kvi_sim_fs_set_faults(e.env.fs, NULL);
        cr_assert(failed || err == KV_OK);
        opened = try_copy(&e.env, path);
        whole += err && !opened;
        cr_assert(opened == KV_OK || (err && opened == KV_ENOENT), "call %u: %s", n,
                  kvi_error_detail());
        expect_original();
    }
    cr_assert_gt(n, links ? 20 : 30);
    cr_assert_leq(whole, 2, "%u failures left a whole copy", whole);
}

CHECKPOINT_TEST(a_failed_call_leaves_no_wrong_store)
{
    fail_each_call(true);
}

CHECKPOINT_TEST(a_failed_call_of_a_copy_leaves_no_wrong_store)
{
    fail_each_call(false);
}

/* After a failed attempt only the directory remains, empty. */
CHECKPOINT_TEST(remains_of_a_failure_do_not_block_the_next_checkpoint)
{
    kvi_sim_fs_faults faults = {.fail_call = KVI_SIM_CALL_LINK, .fail_with = KV_ENOSPC};
    unsigned names = 0;

    faults.fail_at = kvi_sim_fs_get_counts(e.env.fs)->calls[KVI_SIM_CALL_LINK] + 2;
    kvi_sim_fs_set_faults(e.env.fs, &faults);
    cr_assert_eq(kvi_lsm_checkpoint(e.l, COPY), KV_ENOSPC);
    kvi_sim_fs_set_faults(e.env.fs, NULL);
    OK(kvi_sim_fs_each_file(e.env.fs, COPY, count_name, &names));
    cr_assert_eq(names, 0);
    OK(kvi_lsm_checkpoint(e.l, COPY));
    OK(try_copy(&e.env, COPY));
}

CHECKPOINT_TEST(fails_cleanly_without_memory)
{
    size_t n = 0;
    int err;

    do {
        kvi_sim_alloc_reset(&e.env.alloc, n++, false);
        err = kvi_lsm_checkpoint(e.l, COPY);
        cr_assert(err == KV_OK || err == KV_ENOMEM, "%s", kvi_error_detail());
        kvi_sim_alloc_reset(&e.env.alloc, KVI_SIM_ALLOC_NEVER, false);
        cr_assert(err == KV_OK || try_copy(&e.env, COPY) == KV_ENOENT);
    } while (err);
    cr_assert_gt(n, 1);
    OK(try_copy(&e.env, COPY));
}

/* --- power loss during a checkpoint ------------------------------------------------------- */

#define DISKS_MAX 400u

static kvi_sim_fs *disks[DISKS_MAX];
static unsigned disk_count;

static void keep_disks(void *user, kvi_sim_fs *fs, uint64_t n)
{
    (void)user;
    for (int v = KVI_SIM_DROP; v < KVI_SIM_CRASHES && disk_count < DISKS_MAX; v++)
        OK(kvi_sim_fs_crash_copy(fs, (enum kvi_sim_crash)v, n, &disks[disk_count++]));
}

/* Checks and frees the disks. Returns the number with a whole copy; the others have none. */
static unsigned judge_disks(void)
{
    unsigned whole = 0;

    cr_assert_lt(disk_count, DISKS_MAX);
    for (unsigned i = 0; i < disk_count; i++) {
        kvi_sim_env env;
        int err;

        kvi_sim_env_init_on(&env, engine_mem(), i, disks[i]);
        err = try_copy(&env, COPY);
        cr_assert(err == KV_OK || err == KV_ENOENT, "%s", kvi_error_detail());
        whole += err == KV_OK;
        kvi_sim_env_restart(&env);
        OK(try_copy(&env, ENGINE_PATH));
        kvi_sim_env_deinit(&env);
    }
    return whole;
}

CHECKPOINT_TEST(power_loss_leaves_none_or_a_whole_one)
{
    unsigned whole;

    disk_count = 0;
    kvi_sim_fs_set_hook(e.env.fs, keep_disks, NULL);
    OK(kvi_lsm_checkpoint(e.l, COPY));
    kvi_sim_fs_set_hook(e.env.fs, NULL, NULL);
    cr_assert_gt(disk_count, 50);
    whole = judge_disks();
    cr_assert(disk_count - whole > 10 && whole > 0, "%u of %u whole", whole, disk_count);
}

/* Makes a checkpoint step by step, as kv_node_checkpoint() does, and cuts the power at each change
 * of the disk in one step of every few, and in the last one. After the second step, compactions
 * replace the tables that the checkpoint has yet to take. Returns the result of the last step. */
static int step_with_power_losses(unsigned cancel_at)
{
    kvi_lsm_copying *state = NULL;
    int err = KVI_AGAIN;

    for (unsigned step = 0; err == KVI_AGAIN; step++) {
        disk_count = 0;
        kvi_sim_fs_set_hook(e.env.fs, keep_disks, NULL);
        err = kvi_lsm_checkpoint_step(e.l, COPY, &state, step == cancel_at);
        kvi_sim_fs_set_hook(e.env.fs, NULL, NULL);
        while (err == KVI_AGAIN && step % 16 > 1 && disk_count > 0)
            kvi_sim_fs_free(disks[--disk_count]);
        cr_assert(judge_disks() == 0 || err == KV_OK, "step %u has left a store", step);
        for (unsigned round = 0; step == 1 && round < 3; round++) {
            fill(&e, 1);
            OK(engine_flush(&e));
            engine_idle(&e);
        }
    }
    disk_count = 0;
    keep_disks(NULL, e.env.fs, 0);
    cr_assert_eq(judge_disks(), err ? 0 : disk_count, "a power loss has changed the result");
    return err;
}

CHECKPOINT_TEST(power_loss_in_steps_leaves_none_or_a_whole_one)
{
    OK(step_with_power_losses(UINT32_MAX));
}

CHECKPOINT_TEST(power_loss_in_steps_that_copy_leaves_none_or_a_whole_one)
{
    kvi_sim_fs_faults faults = {
        .fail_call = KVI_SIM_CALL_LINK, .fail_with = KV_ENOTSUP, .from_then_on = true};

    kvi_sim_fs_set_faults(e.env.fs, &faults);
    OK(step_with_power_losses(UINT32_MAX));
}

CHECKPOINT_TEST(power_loss_in_canceled_steps_leaves_none)
{
    cr_assert_eq(step_with_power_losses(3), KV_ECANCELED);
}

/* One file descriptor is missing, at each place in turn. */
CHECKPOINT_TEST(gives_up_tables_for_the_descriptors_that_it_needs)
{
    uint64_t failed = 1;

    for (uint64_t n = 0; failed > 0; n++) {
        static const enum kvi_sim_fs_call calls[] = {KVI_SIM_CALL_OPEN_DIR, KVI_SIM_CALL_LIST,
                                                     KVI_SIM_CALL_LOCK, KVI_SIM_CALL_CREATE};
        kvi_sim_fs_faults faults = {.fail_with = KV_EMFILE};
        char path[24];

        failed = 0;
        for (size_t i = 0; i < sizeof calls / sizeof calls[0]; i++) {
            snprintf(path, sizeof path, "copy-%u-%u", (unsigned)n, (unsigned)i);
            engine_open_tables(&e);
            faults.fail_call = calls[i];
            faults.fail_at = n;
            kvi_sim_fs_reset_counts(e.env.fs);
            kvi_sim_fs_set_faults(e.env.fs, &faults);
            OK(kvi_lsm_checkpoint(e.l, path));
            failed += kvi_sim_fs_get_counts(e.env.fs)->failed;
            kvi_sim_fs_set_faults(e.env.fs, NULL);
            OK(try_copy(&e.env, path));
        }
        cr_assert(failed > 0 || n > 1);
    }
}
