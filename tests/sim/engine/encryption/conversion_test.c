/*
 * A conversion or key change finishes by itself, however the store is used, and survives a power
 * loss at any change of the disk.
 */
#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/encryption/fixture.h"

#define BACKUP   "backup"
#define RESTORED "restored"
#define JOBS_MAX 100000u

static const char *const KEYS[] = {KEY_A, KEY_B};

static kv_statistics stats_of(vault *v)
{
    kv_statistics s = KV_STATISTICS_INIT;

    OK(kv_stats(v->m.db, &s));
    return s;
}

/** Lets time pass without a call of the store. */
static void idle(vault *v, uint64_t ns)
{
    for (;;) {
        uint64_t step;

        cr_assert_lt(kvi_sim_exec_run_all(&v->m.env.exec, JOBS_MAX), JOBS_MAX);
        if (ns == 0)
            return;
        step = kvi_min_u64(kvi_sim_exec_timer_ns(&v->m.env.exec), ns);
        kvi_sim_clock_advance(&v->m.env.clock, step);
        ns -= step;
    }
}

/** Makes a closed store with several tables that no compaction would touch. */
static void begin_cold(vault *v, const char *key, unsigned keys)
{
    vault_begin(v, NULL);
    v->plan.shape.table_bytes = 8 << 10;
    OK(vault_open(v, key, NULL, 0));
    vault_put(v, keys);
    OK(kv_compact(v->m.db, NULL, NULL, NULL, NULL));
    cr_assert_geq(stats_of(v).table_files[KV_LEVELS - 1], 3);
    vault_close(v);
}

static int change_key(vault *v, const char *old_key)
{
    return vault_open(v, KEY_B, old_key, old_key ? 0 : KV_ENCRYPT_EXISTING);
}

Test(conversion, idle_store_converts_at_a_low_rate_and_then_rests)
{
    for (unsigned i = 0; i < 4; i++) {
        uint64_t left;
        vault v;

        begin_cold(&v, i % 2 ? KEY_A : NULL, 2000);
        kvi_sim_env_set_slice(&v.m.env, i / 2 ? KVI_OS_SLICE : 0);
        OK(change_key(&v, i % 2 ? KEY_A : NULL));
        left = stats_of(&v).old_secret_bytes;
        idle(&v, KVI_SECOND_NS + left * KVI_SECOND_NS / (8 << 20)); /* too short at the limit */
        cr_assert(stats_of(&v).old_secret_bytes > 0 && stats_of(&v).old_secret_bytes < left);
        idle(&v, KVI_SECOND_NS);
        cr_assert(stats_of(&v).old_secret_bytes == 0 && !vault_shows(&v, MARK, strlen(MARK)));
        cr_assert_leq(stats_of(&v).compaction_read_bytes, left);
        idle(&v, 120 * KVI_SECOND_NS);
        cr_assert_eq(kvi_sim_exec_timer_ns(&v.m.env.exec), KVI_OS_STEP_NONE);
        vault_read(&v, KV_OK);
        vault_end(&v);
    }
}

Test(conversion, busy_store_converts)
{
    vault v;

    begin_cold(&v, NULL, 2000);
    v.plan.shape.level0_compact = 4;
    OK(change_key(&v, NULL));
    for (unsigned i = 0; i < 3000; i++) {
        OK(kv_put(v.m.db, &(char[100]){'z', (char)i, (char)(i >> 8)}, 100, "", 0, NULL, NULL));
        idle(&v, KVI_MS_NS);
    }
    cr_assert(stats_of(&v).old_secret_bytes == 0 && !vault_shows(&v, MARK, strlen(MARK)));
    vault_end(&v);
}

Test(conversion, sessions_without_any_time_convert)
{
    for (unsigned i = 0; i < 2; i++) {
        uint64_t left = UINT64_MAX;
        vault v;

        begin_cold(&v, NULL, 2000);
        v.plan.options.durability = i ? KV_MEMORY : KV_DISK;
        OK(change_key(&v, NULL));
        while (left > 0) {
            OK(vault_open(&v, KEY_B, NULL, 0));
            cr_assert_lt(stats_of(&v).old_secret_bytes, left);
            left = stats_of(&v).old_secret_bytes;
            vault_put(&v, 1);
            if (i) /* begins a rewrite, which the last flush abandons */
                (void)kvi_sim_exec_run_all(&v.m.env.exec, 1);
        }
        cr_assert(!vault_shows(&v, MARK, strlen(MARK)));
        vault_read(&v, KV_OK);
        vault_end(&v);
    }
}

Test(conversion, rewrite_leaves_the_reserve_of_a_disk_alone)
{
    kvi_sim_fs_faults faults = {0};
    uint64_t left;
    vault v;

    begin_cold(&v, NULL, 2000);
    OK(vault_open(&v, NULL, NULL, 0));
    OK(kv_checkpoint(v.m.db, BACKUP)); /* its links keep the old tables */
    OK(change_key(&v, NULL));
    idle(&v, 0);
    left = stats_of(&v).old_secret_bytes;
    faults.capacity = kvi_sim_fs_used(v.m.env.fs) + stats_of(&v).disk_reserve + left / 2;
    kvi_sim_fs_set_faults(v.m.env.fs, &faults);
    idle(&v, 600 * KVI_SECOND_NS);
    cr_assert(stats_of(&v).old_secret_bytes > 0 && stats_of(&v).old_secret_bytes < left);
    cr_assert_geq(stats_of(&v).disk_left + 1024, stats_of(&v).disk_reserve);
    kvi_sim_fs_set_faults(v.m.env.fs, NULL);
    idle(&v, 600 * KVI_SECOND_NS);
    cr_assert_eq(stats_of(&v).old_secret_bytes, 0);
    vault_end(&v);
}

Test(conversion, table_that_cannot_be_deleted_still_counts)
{
    static const enum kvi_sim_fs_call CALLS[] = {KVI_SIM_CALL_UNLINK, KVI_SIM_CALL_SYNC_DIR};

    for (size_t i = 0; i < 2; i++) {
        kvi_sim_fs_faults faults = {
            .fail_call = CALLS[i], .fail_at = 1, .from_then_on = true, .fail_with = KV_EIO};
        vault v;

        begin_cold(&v, NULL, 2000);
        OK(change_key(&v, NULL));
        idle(&v, 0);
        kvi_sim_fs_reset_counts(v.m.env.fs);
        kvi_sim_fs_set_faults(v.m.env.fs, &faults);
        cr_assert_eq(kv_compact(v.m.db, NULL, NULL, NULL, NULL), KV_EIO);
        cr_assert_gt(stats_of(&v).old_secret_bytes, 0);
        if (CALLS[i] == KVI_SIM_CALL_UNLINK) {
            OK(vault_open(&v, KEY_B, NULL, 0));
            cr_assert_gt(stats_of(&v).old_secret_bytes, 0, "the orphans do not count");
        }
        kvi_sim_fs_set_faults(v.m.env.fs, NULL);
        OK(vault_open(&v, KEY_B, NULL, 0));
        OK(kv_compact(v.m.db, NULL, NULL, NULL, NULL));
        cr_assert(stats_of(&v).old_secret_bytes == 0 && !vault_shows(&v, MARK, strlen(MARK)));
        vault_end(&v);
    }
}

/* --- checkpoints ------------------------------------------------------------------------------ */

/** Requires that a checkpoint fails with err and this text before it has created anything. */
static void expect_no_checkpoint(vault *v, int err, const char *text)
{
    cr_assert_eq(kv_checkpoint(v->m.db, BACKUP), err, "%s", kv_error_detail());
    cr_assert(strstr(kv_error_detail(), text), "%s", kv_error_detail());
    cr_assert_eq(kvi_sim_fs_each_file(v->m.env.fs, BACKUP, vault_note_name, v), KV_ENOENT);
}

Test(conversion, reader_makes_no_checkpoint_with_old_files)
{
    for (unsigned i = 0; i < 4; i++) {
        const char *old_key = i % 2 ? KEY_A : NULL;
        uint32_t reader = i / 2 ? KV_FROZEN : KV_READ_ONLY;
        vault v;

        vault_begin(&v, NULL);
        OK(vault_open(&v, old_key, NULL, 0));
        vault_put(&v, 3); /* only the log has them */
        OK(vault_open(&v, KEY_B, old_key, reader | KV_ENCRYPT_EXISTING));
        expect_no_checkpoint(&v, KV_EREADONLY, "open it for writing");
        OK(vault_open(&v, old_key, NULL, 0));
        vault_fill(&v);
        OK(change_key(&v, old_key));
        OK(vault_open(&v, KEY_B, NULL, reader));
        expect_no_checkpoint(&v, KV_EREADONLY, "open it for writing");
        vault_end(&v);
    }
}

Test(conversion, checkpoint_takes_no_old_table_that_cannot_be_rewritten)
{
    const char *table;
    vault v;

    begin_cold(&v, NULL, 2000);
    OK(change_key(&v, NULL));
    table = vault_load(&v, ".sst");
    OK(kvi_sim_fs_set_bad_range(v.m.env.fs, KVT_STORE_PATH, table, 0, 1));
    expect_no_checkpoint(&v, KV_ECORRUPT, table);
    vault_end(&v);
}

Test(conversion, checkpoint_rewrites_only_old_tables)
{
    uint64_t old;
    vault v;

    begin_cold(&v, NULL, 2000);
    OK(change_key(&v, NULL));
    old = stats_of(&v).old_secret_bytes;
    vault_fill(&v);
    OK(kv_checkpoint(v.m.db, BACKUP));
    cr_assert_eq(stats_of(&v).compaction_read_bytes, old);
    vault_end(&v);
}

/* --- many key changes ------------------------------------------------------------------------- */

/** Adds tables whose keys follow all others, so that no merge is worth its cost. */
static void append(vault *v, unsigned day, unsigned tables)
{
    for (unsigned i = 0; i < tables; i++) {
        static const char VALUE[5000];
        char key[32];

        OK(kv_put(v->m.db, key, (size_t)snprintf(key, sizeof key, "day%03u-%u", day, i), VALUE,
                  sizeof VALUE, NULL, NULL));
        OK(kv_flush(v->m.db));
    }
}

/** Fills the keyring: each key has more tables than the sessions after it convert. */
static void begin_full_keyring(vault *v)
{
    begin_cold(v, KEY_A, 12000);
    for (unsigned day = 1; day < KVI_KEYRING_ENTRIES; day++) {
        OK(vault_open(v, KEYS[day % 2], KEYS[1 - day % 2], 0));
        vault_put(v, 1);
        OK(kv_flush(v->m.db));
    }
    vault_close(v);
}

Test(conversion, daily_key_change_never_stops_a_store)
{
    for (uint64_t open_ns = 0; open_ns <= 2 * KVI_SECOND_NS; open_ns += 2 * KVI_SECOND_NS) {
        unsigned days = open_ns ? 40 : 365;
        vault v;

        begin_cold(&v, NULL, 12000);
        v.plan.shape.level0_compact = 2;
        for (unsigned day = 0; day < days; day++) {
            OK(vault_open(&v, KEYS[day % 2], KEYS[1 - day % 2], KV_ENCRYPT_EXISTING));
            append(&v, day, 2);
            idle(&v, open_ns);
            cr_assert(open_ns == 0 || stats_of(&v).old_secret_bytes == 0);
        }
        vault_read(&v, KV_OK);
        cr_assert(kvi_crypt_covers(v.m.db->store->lsm->store.crypt, 1), "a table is plain");
        vault_end(&v);
    }
}

Test(conversion, full_keyring_costs_only_the_smallest_secret)
{
    uint64_t bytes;
    vault v;

    begin_full_keyring(&v);
    bytes = kvi_sim_fs_used(v.m.env.fs);
    kvi_sim_fs_reset_counts(v.m.env.fs);
    OK(vault_open(&v, KEY_A, KEY_B, 0));
    cr_assert_lt(kvi_sim_fs_get_counts(v.m.env.fs)->read_bytes, bytes / 2);
    vault_read(&v, KV_OK);
    vault_end(&v);
}

Test(conversion, unreadable_table_does_not_block_a_key_change)
{
    vault v;

    begin_full_keyring(&v);
    vault_list(&v);
    for (size_t i = 0, small = 0; i < v.files; i++) {
        OK(kvi_sim_fs_file_bytes(v.m.env.fs, KVT_STORE_PATH, v.names[i], &v.bytes));
        if (strstr(v.names[i], ".sst") && v.bytes.len < 1000 && small++ < 5)
            OK(kvi_sim_fs_set_bad_range(v.m.env.fs, KVT_STORE_PATH, v.names[i], 0, 1));
    }
    OK(vault_open(&v, KEY_A, KEY_B, 0));
    vault_end(&v);
}

/* --- power loss ------------------------------------------------------------------------------- */

/** What a procedure has reported so far. */
typedef struct procedure {
    vault *v;
    const char *old_key, *key;
    bool changed, backed_up, restored;
    bool complete;      /* old_secret_bytes is 0 */
    uint64_t first_new; /* 0, or the number of the first file with the new secret */
    kvi_sim_fs *disk;   /* after a power loss at that moment */
} procedure;

static void check_name(void *user, const char *name)
{
    const procedure *p = user;
    const char *digits = strpbrk(name, "0123456789");

    cr_assert(!digits || strtoull(digits, NULL, 10) >= p->first_new, "%s is back", name);
}

/** Checks a backup or a restored store, which is whole if it exists. */
static void check_copy(const procedure *p, vault *after, const char *path, bool reported)
{
    kv_options o = after->plan.options;
    int err;

    o.flags = KV_READ_ONLY;
    err = kvi_api_open(path, &o, &after->m.env.os, &after->plan.shape, &after->m.db);
    cr_assert(err == KV_OK || (err == KV_ENOENT && !reported), "%s: %s", path, kv_error_detail());
    if (err)
        return;
    OK(kvi_sim_fs_each_file(after->m.env.fs, path, check_name, (void *)p));
    vault_read(after, KV_OK);
    OK(kv_close(after->m.db));
    after->m.db = NULL;
}

/** Keeps the disks for later, because the store may hold locks now. */
static void lose_power(void *user, kvi_sim_fs *fs, uint64_t n)
{
    procedure loss = *(procedure *)user;

    loss.complete = loss.changed && atomic_load(&loss.v->m.db->store->lsm->conversion.left) == 0;
    for (size_t i = 0; i < 2; i++) {
        OK(kvi_sim_fs_crash_copy(fs, i ? 1 + n % (KVI_SIM_CRASHES - 1) : KVI_SIM_DROP, n,
                                 &loss.disk));
        OK(kvi_buf_append(&loss.v->bytes, &loss, sizeof loss));
    }
}

static void check_loss(procedure *p)
{
    vault after;

    vault_begin_on(&after, p->v, p->disk);
    if (p->complete)
        OK(kvi_sim_fs_each_file(p->disk, KVT_STORE_PATH, check_name, p));
    cr_assert(!p->complete || !vault_shows(&after, MARK, strlen(MARK)));
    /* A reader deletes nothing, so its count must include what a writer would delete. */
    OK(vault_open(&after, p->key, p->old_key, KV_READ_ONLY | KV_ENCRYPT_EXISTING));
    if (stats_of(&after).old_secret_bytes == 0) {
        procedure read = {.first_new = kvi_crypt_newest_from(after.m.db->store->lsm->store.crypt)};

        OK(kvi_sim_fs_each_file(p->disk, KVT_STORE_PATH, check_name, &read));
        vault_close(&after);
        OK(vault_open(&after, p->key, NULL, KV_READ_ONLY));
    }
    vault_close(&after);
    if (p->changed)
        OK(vault_open(&after, p->key, NULL, KV_MUST_EXIST));
    else
        OK(vault_open(&after, p->key, p->old_key, KV_MUST_EXIST | KV_ENCRYPT_EXISTING));
    vault_read(&after, KV_OK);
    vault_close(&after);
    after.plan.options.old_store_key = (kv_slice){NULL, 0};
    check_copy(p, &after, BACKUP, p->backed_up);
    check_copy(p, &after, RESTORED, p->restored);
    vault_end(&after);
}

/** What completes the conversion of a procedure. */
enum converter { BY_REST, BY_COMPACTION, BY_CHECKPOINT, CONVERTERS };

/** Changes the key, converts the store, backs up and restores. */
static void run_procedure(vault *v, const char *old_key, const char *key, enum converter by)
{
    procedure p = {.v = v, .old_key = old_key, .key = key};
    kv_options o;
    kv *backup;

    kvi_buf_clear(&v->bytes);
    kvi_sim_fs_set_hook(v->m.env.fs, lose_power, &p);
    OK(vault_open(v, key, old_key, old_key ? 0 : KV_ENCRYPT_EXISTING));
    p.changed = true;
    p.first_new = kvi_crypt_newest_from(v->m.db->store->lsm->store.crypt);
    if (by == BY_COMPACTION)
        OK(kv_compact(v->m.db, NULL, NULL, NULL, NULL));
    else if (by == BY_REST)
        idle(v, 2 * KVI_SECOND_NS);
    cr_assert_eq(stats_of(v).old_secret_bytes > 0, by == BY_CHECKPOINT);
    OK(kv_checkpoint(v->m.db, BACKUP));
    p.backed_up = true;
    o = v->plan.options;
    o.flags = KV_READ_ONLY;
    OK(kvi_api_open(BACKUP, &o, &v->m.env.os, &v->plan.shape, &backup));
    OK(kv_checkpoint(backup, RESTORED));
    OK(kv_close(backup));
    p.restored = true;
    lose_power(&p, v->m.env.fs, 0);
    kvi_sim_fs_set_hook(v->m.env.fs, NULL, NULL);
    cr_assert_gt(v->bytes.len / sizeof p, 50);
    for (size_t at = 0; at < v->bytes.len; at += sizeof p) {
        memcpy(&p, v->bytes.data + at, sizeof p);
        check_loss(&p);
    }
}

Test(conversion, power_loss_at_each_mutation_of_a_procedure)
{
    for (unsigned i = 0; i < 2 * CONVERTERS; i++) {
        const char *old_key = i % 2 ? KEY_A : NULL;
        vault v;

        begin_cold(&v, old_key, 700);
        OK(vault_open(&v, old_key, NULL, 0));
        vault_fill(&v);
        vault_close(&v);
        run_procedure(&v, old_key, KEY_B, (enum converter)(i / 2));
        vault_end(&v);
    }
}

Test(conversion, power_loss_while_a_full_keyring_is_freed)
{
    vault v;

    begin_full_keyring(&v);
    v.count = 50;                 /* reading all keys after each power loss would take long */
    v.plan.shape.table_bytes = 0; /* many new tables would take long, too */
    run_procedure(&v, KEY_B, KEY_A, BY_COMPACTION);
    vault_end(&v);
}
