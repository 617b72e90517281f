/*
 * Key files: when they are created and synced, and that no power loss leaves a store without its
 * key.
 */
#include "sim/engine/encryption/fixture.h"

#define NEW_DIR "new"
#define OLD_DIR "old"
#define NAME    "key"
#define NEW     NEW_DIR "/" NAME
#define OLD     OLD_DIR "/" NAME
#define BACKUP  "backup"
#define ZEROS   "0000000000000000\n"

/** Writes a key file as a shell does. Neither it nor a new directory is synced. */
static void save_key(vault *v, const char *path, const char *key)
{
    kvi_os_fs *fs = kvi_sim_fs_os(v->m.env.fs);
    int made = kvi_sim_fs_make_dir(v->m.env.fs, path);
    kvi_os_file *file;
    kvi_os_dir *dir;

    cr_assert(made == KV_OK || made == KV_EEXIST);
    OK(fs->ops->open_dir(fs, path, false, &(bool){false}, &dir));
    kvi_os_dir_unlink_quietly(dir, NAME);
    if (key) {
        OK(dir->ops->open(dir, NAME, KVI_OS_CREATE, &file));
        OK(*key ? file->ops->write(file, 0, key, strlen(key)) : KV_OK);
        OK(file->ops->close(file));
    }
    OK(dir->ops->close(dir));
}

static int open_with(vault *v, const char *file, const char *old_file, uint32_t flags)
{
    int err;

    v->plan.options.store_key_file = file;
    v->plan.options.old_store_key_file = old_file;
    err = vault_open(v, NULL, NULL, flags);
    v->plan.options.store_key_file = v->plan.options.old_store_key_file = NULL;
    return err;
}

static bool has_key_file(vault *v)
{
    return kvi_sim_fs_file_bytes(v->m.env.fs, NEW_DIR, NAME, &v->bytes) == KV_OK;
}

/** Makes a closed store. key NULL: a plain one. */
static void begin_filled(vault *v, const char *key)
{
    vault_begin(v, NULL);
    OK(vault_open(v, key, NULL, 0));
    vault_fill(v);
    vault_close(v);
}

Test(key_file, invalid_options_are_refused)
{
    char long_key[258] = "";
    kv *db;
    vault v;

    vault_begin(&v, NULL);
    FAILS(open_with(&v, "", NULL, 0), KV_EINVAL, "store_key_file is empty");
    FAILS(open_with(&v, NULL, OLD, 0), KV_EINVAL, "old_store_key_file is set, but");
    v.plan.options.store_key_file = NEW;
    FAILS(kv_open(NULL, &v.plan.options, &db), KV_EINVAL, "a store in memory");
    FAILS(vault_open(&v, KEY_A, NULL, 0), KV_EINVAL, "are both set");
    save_key(&v, NEW_DIR, "");
    FAILS(open_with(&v, NEW, NULL, 0), KV_EINVAL, "(kv_options.store_key_file): it has 0 bytes");
    save_key(&v, NEW_DIR, "only 15 letters");
    FAILS(open_with(&v, NEW, NULL, 0), KV_EINVAL, "it has 15 bytes");
    memset(long_key, 'k', sizeof long_key - 1);
    save_key(&v, OLD_DIR, long_key);
    FAILS(open_with(&v, NEW, OLD, 0), KV_EINVAL, "old_store_key_file): it has more than 256");
    FAILS(open_with(&v, "nowhere/key", NULL, 0), KV_ENOENT, "cannot create the key file");
    cr_assert_eq(kvi_sim_fs_each_file(v.m.env.fs, KVT_STORE_PATH, vault_note_name, &v), KV_ENOENT);
    vault_end(&v);
}

Test(key_file, all_its_bytes_are_the_key)
{
    static const char *const KEYS[] = {KEY_A, KEY_A "\n", KEY_A "\r\n", "\xef\xbb\xbf" KEY_A};

    for (size_t i = 0; i < sizeof KEYS / sizeof *KEYS; i++) {
        vault v;

        begin_filled(&v, KEYS[i]);
        save_key(&v, NEW_DIR, KEYS[i]);
        OK(open_with(&v, NEW, NULL, 0));
        vault_read(&v, KV_OK);
        save_key(&v, NEW_DIR, KEYS[(i + 1) % (sizeof KEYS / sizeof *KEYS)]);
        FAILS(open_with(&v, NEW, NULL, 0), KV_EKEY,
              i < 3 ? "store_key_file differs from its key only" : "not kv_options.store_key_file");
        vault_end(&v);
    }
}

Test(key_file, is_created_only_for_a_new_store)
{
    static const uint32_t FLAGS[] = {KV_MUST_EXIST, KV_READ_ONLY,   KV_FROZEN,          0,
                                     KV_SALVAGE,    KV_MUST_CREATE, KV_ENCRYPT_EXISTING};
    vault v;

    for (unsigned kind = 0; kind < 3; kind++) {
        begin_filled(&v, kind ? KEY_A : NULL);
        save_key(&v, NEW_DIR, NULL);
        save_key(&v, OLD_DIR, KEY_A);
        if (kind == 2)
            vault_remove(&v, "CURRENT");
        for (size_t i = 0; i < 2 * sizeof FLAGS / sizeof *FLAGS; i++)
            FAILS(open_with(&v, NEW, i % 2 ? OLD : NULL, FLAGS[i / 2]), KV_EKEY, "only for a new");
        vault_end(&v);
    }
    vault_begin(&v, NULL);
    save_key(&v, NEW_DIR, NULL);
    for (size_t i = 0; FLAGS[i] != 0; i++)
        FAILS(open_with(&v, NEW, NULL, FLAGS[i]), KV_ENOENT, "no store");
    FAILS(open_with(&v, NEW, OLD, 0), KV_EKEY, "old_store_key_file): it does not exist");
    OK(kvi_sim_fs_put_file(v.m.env.fs, KVT_STORE_PATH, "CURRENT", "MANIFEST-000004\n", 16));
    cr_assert(open_with(&v, NEW, NULL, 0) < 0 && !has_key_file(&v));
    vault_remove(&v, "CURRENT");
    OK(kvi_sim_fs_put_file(v.m.env.fs, KVT_STORE_PATH, "20270105.log", "of a program\n", 13));
    OK(open_with(&v, NEW, NULL, 0));
    vault_fill(&v);
    cr_assert(!vault_shows(&v, MARK, strlen(MARK)) && has_key_file(&v) && v.bytes.len == 65);
    OK(kvi_buf_append(&v.bytes, "", 1));
    OK(vault_open(&v, (const char *)v.bytes.data, NULL, 0));
    vault_read(&v, KV_OK);
    vault_end(&v);
}

Test(key_file, new_key_of_zeros_is_refused)
{
    vault v;

    vault_begin(&v, NULL);
    save_key(&v, NEW_DIR, "\xef\xbb\xbf" ZEROS);
    FAILS(open_with(&v, NEW, NULL, 0), KV_EINVAL, "store_key_file as a new key: it has only zeros");
    FAILS(vault_open(&v, ZEROS, NULL, 0), KV_EINVAL, "only zeros");
    cr_assert_eq(kvi_sim_fs_each_file(v.m.env.fs, KVT_STORE_PATH, vault_note_name, &v), KV_ENOENT);
    vault_end(&v);
    for (unsigned i = 0; i < 2; i++) {
        uint64_t before;

        begin_filled(&v, i ? KEY_A : NULL);
        before = vault_hash(&v);
        FAILS(vault_open(&v, ZEROS, KEY_A, KV_ENCRYPT_EXISTING), KV_EINVAL, "only zeros");
        cr_assert_eq(vault_hash(&v), before);
        vault_end(&v);
    }
}

/** Gives a store a key of zeros, as releases before 0.6.0 did: the key becomes one between its
 *  check and its use, when the salt of the keyring is drawn. */
typedef struct spoiler {
    kvi_os_rand base, *real;
    char key[sizeof ZEROS];
} spoiler;

static int spoil_key(kvi_os_rand *base, void *buf, size_t len)
{
    spoiler *s = KVI_CONTAINER_OF(base, spoiler, base);

    if (len == KVI_KEYRING_SALT_LEN)
        memcpy(s->key, ZEROS, sizeof ZEROS);
    return s->real->fill(s->real, buf, len);
}

Test(key_file, store_with_a_key_of_zeros_opens_with_a_warning_until_it_gets_another)
{
    spoiler s = {.base = {spoil_key}, .key = "1000000000000000\n"};
    vault v;

    begin_filled(&v, NULL);
    s.real = v.m.env.os.rand;
    v.m.env.os.rand = &s.base;
    OK(vault_open(&v, s.key, NULL, KV_ENCRYPT_EXISTING));
    save_key(&v, OLD_DIR, ZEROS);
    save_key(&v, NEW_DIR, KEY_B);
    v.warnings = 0;
    OK(open_with(&v, OLD, NULL, 0));
    cr_assert_eq(v.warnings, 1);
    OK(open_with(&v, NEW, OLD, 0));
    cr_assert_eq(v.warnings, 1);
    vault_read(&v, KV_OK);
    vault_end(&v);
}

static uint64_t syncs_of_session(vault *v, const char *key, const char *file, uint32_t flags)
{
    const kvi_sim_fs_counts *counts = kvi_sim_fs_get_counts(v->m.env.fs);

    kvi_sim_fs_reset_counts(v->m.env.fs);
    OK(file ? open_with(v, file, NULL, flags) : vault_open(v, key, NULL, flags));
    vault_close(v);
    return counts->calls[KVI_SIM_CALL_SYNC] + counts->calls[KVI_SIM_CALL_SYNC_DIR];
}

Test(key_file, is_synced_once_and_the_store_is_removed_whole)
{
    uint64_t usual;
    vault v;

    begin_filled(&v, KEY_A);
    (void)syncs_of_session(&v, KEY_A, NULL, 0);
    usual = syncs_of_session(&v, KEY_A, NULL, 0);
    for (unsigned i = 0; i < 3; i++) {
        save_key(&v, NEW_DIR, KEY_A);
        cr_assert_eq(syncs_of_session(&v, NULL, NEW, KV_READ_ONLY), 0);
        cr_assert_gt(syncs_of_session(&v, NULL, NEW, 0), usual);
        cr_assert_eq(syncs_of_session(&v, NULL, NEW, 0), usual);
    }
    vault_remove(&v, "KEY-SYNCED-");
    vault_list(&v);
    for (size_t i = 0; i < v.files; i++)
        cr_assert(!strstr(v.names[i], "KEY"), "%s is left", v.names[i]);
    cr_assert_gt(syncs_of_session(&v, NULL, NEW, 0), usual);
    OK(kvi_lsm_remove(kvi_sim_fs_os(v.m.env.fs), kvt_machine_mem(), KVT_STORE_PATH));
    vault_list(&v);
    cr_assert(v.files == 0 && has_key_file(&v));
    vault_end(&v);
}

/* --- failures --------------------------------------------------------------------------------- */

enum procedure { CREATES_KEY, CREATES_STORE, CONVERTS, CHANGES_KEY, COPIES_KEY, BACKS_UP, ALL };

typedef struct loss {
    vault *v;
    size_t files;     /* of the store before the procedure */
    bool has_begun;   /* the procedure has added a file to the store, or acknowledged a write */
    unsigned count;   /* of the keys that are acknowledged */
    kvi_sim_fs *disk; /* after a power loss at that moment */
} loss;

static void count_file(void *user, const char *name)
{
    (void)name;
    ++*(size_t *)user;
}

static size_t files_of(kvi_sim_fs *fs, const char *path)
{
    size_t count = 0;

    return kvi_sim_fs_each_file(fs, path, count_file, &count) == KV_OK ? count : 0;
}

static void prepare(vault *v, enum procedure p)
{
    if (p == CREATES_KEY || p == CREATES_STORE)
        vault_begin(v, NULL);
    else
        begin_filled(v, p == CONVERTS ? NULL : p == CHANGES_KEY ? KEY_A : KEY_B);
    if (p == COPIES_KEY) { /* the store has the receipt of an earlier file at that path */
        OK(kvi_sim_fs_put_file(v->m.env.fs, NEW_DIR, NAME, KEY_B, strlen(KEY_B)));
        OK(open_with(v, NEW, NULL, 0));
        vault_close(v);
        OK(kvi_sim_fs_remove_file(v->m.env.fs, NEW_DIR, NAME));
    }
    save_key(v, NEW_DIR, p == CREATES_KEY ? NULL : KEY_B);
    save_key(v, OLD_DIR, KEY_A);
}

static int begin_procedure(vault *v, enum procedure p)
{
    return open_with(v, NEW, p == CHANGES_KEY ? OLD : NULL,
                     p == CONVERTS   ? KV_ENCRYPT_EXISTING
                     : p == BACKS_UP ? KV_READ_ONLY
                                     : 0);
}

/** Keeps the disks for later, because the store may hold locks now. */
static void lose_power(void *user, kvi_sim_fs *fs, uint64_t n)
{
    loss *now = user;

    now->has_begun |= files_of(fs, KVT_STORE_PATH) > now->files || files_of(fs, BACKUP) > 0;
    for (int variant = 0; variant < KVI_SIM_CRASHES; variant++) {
        OK(kvi_sim_fs_crash_copy(fs, (enum kvi_sim_crash)variant, n, &now->disk));
        OK(kvi_buf_append(&now->v->bytes, now, sizeof *now));
    }
}

/** Repeats the procedure with the files that are left. Before it has begun, the program that has
 *  written a key file still has the key, and writes it again. */
static void check_loss(const loss *l, enum procedure p)
{
    vault after;

    vault_begin_on(&after, l->v, l->disk);
    after.count = l->count;
    if (!l->has_begun && p != CREATES_KEY) {
        save_key(&after, NEW_DIR, KEY_B);
        save_key(&after, OLD_DIR, KEY_A);
    }
    if (p == CREATES_KEY && !l->has_begun) {
        int made = kvi_sim_fs_make_dir(l->disk, NEW_DIR);

        cr_assert(made == KV_OK || made == KV_EEXIST);
    }
    cr_assert(!l->has_begun || has_key_file(&after), "procedure %d has lost the key file", p);
    cr_assert_eq(begin_procedure(&after, p), KV_OK, "procedure %d: %s", p, kv_error_detail());
    vault_read(&after, KV_OK);
    vault_end(&after);
}

static void check_losses(vault *v, enum procedure p)
{
    for (size_t at = 0; at < v->bytes.len; at += sizeof(loss)) {
        loss l;

        memcpy(&l, v->bytes.data + at, sizeof l);
        check_loss(&l, p);
    }
}

/** Makes the open store acknowledge something, and then loses power. */
static void end_procedure(loss *now, enum procedure p)
{
    if (p == BACKS_UP)
        OK(kv_checkpoint(now->v->m.db, BACKUP));
    else
        vault_put(now->v, 1);
    now->count = now->v->count;
    now->has_begun = true;
    lose_power(now, now->v->m.env.fs, 0);
}

Test(key_file, power_loss_at_each_mutation_leaves_the_key)
{
    for (enum procedure p = 0; p < ALL; p++) {
        vault v;
        loss now = {.v = &v};

        prepare(&v, p);
        now.files = files_of(v.m.env.fs, KVT_STORE_PATH);
        now.count = v.count;
        kvi_buf_clear(&v.bytes);
        kvi_sim_fs_set_hook(v.m.env.fs, lose_power, &now);
        OK(begin_procedure(&v, p));
        end_procedure(&now, p);
        kvi_sim_fs_set_hook(v.m.env.fs, NULL, NULL);
        check_losses(&v, p);
        vault_end(&v);
    }
}

/* After a failed sync, a later one succeeds although the page cache has the only copy. */
Test(key_file, no_store_depends_on_a_key_whose_sync_has_failed)
{
    for (enum procedure p = 0; p < BACKS_UP; p++)
        for (uint64_t seed = 0; seed < 8; seed++) {
            const kvi_sim_fs_faults faults = {
                .fail_call = KVI_SIM_CALL_SYNC, .fail_at = p == CHANGES_KEY, .fail_with = KV_EIO};
            vault v;
            loss now = {.v = &v};
            int err;

            prepare(&v, p);
            now.files = files_of(v.m.env.fs, KVT_STORE_PATH);
            kvi_sim_fs_restart(v.m.env.fs, seed);
            kvi_sim_fs_set_faults(v.m.env.fs, &faults);
            FAILS(begin_procedure(&v, p), KV_EIO, "the key file (kv_options.store_key_file)");
            cr_assert_eq(files_of(v.m.env.fs, KVT_STORE_PATH), now.files);
            cr_assert_eq(files_of(v.m.env.fs, NEW_DIR), p != CREATES_KEY);
            kvi_sim_fs_set_faults(v.m.env.fs, NULL);
            err = begin_procedure(&v, p);
            cr_assert(err == KV_OK || (p != CREATES_KEY && strstr(kv_error_detail(), "lost it")));
            kvi_buf_clear(&v.bytes);
            if (!err)
                end_procedure(&now, p);
            check_losses(&v, p);
            vault_end(&v);
        }
}
