/*
 * Which keys open a store, and what a key change or a conversion leaves on the disk.
 */
#include "engine/manifest/manifest_format.h"
#include "sim/engine/encryption/fixture.h"

static const uint32_t modes[] = {0, KV_READ_ONLY, KV_FROZEN, KV_SALVAGE};

static uint64_t old_bytes(vault *v)
{
    kv_statistics s = KV_STATISTICS_INIT;

    OK(kv_stats(v->m.db, &s));
    cr_assert_eq(s.encrypted, vault_shows(v, "kvvr\2", 5), "CURRENT has another format");
    return s.old_secret_bytes;
}

Test(store_keys, invalid_options_are_refused)
{
    char long_key[258] = "";
    kv *db;
    vault v;

    vault_begin(&v, NULL);
    memset(long_key, 'k', sizeof long_key - 1);
    FAILS(vault_open(&v, "", NULL, 0), KV_EINVAL, "store_key has 0 bytes");
    FAILS(vault_open(&v, "only 15 letters", NULL, 0), KV_EINVAL, "store_key has 15 bytes");
    FAILS(vault_open(&v, KEY_A, long_key, 0), KV_EINVAL, "old_store_key has 257 bytes");
    FAILS(vault_open(&v, NULL, KEY_A, 0), KV_EINVAL, "store_key is not set");
    FAILS(vault_open(&v, NULL, NULL, KV_ENCRYPT_EXISTING), KV_EINVAL, "store_key is not set");
    OK(vault_open(&v, long_key + 1, NULL, 0));
    FAILS(kv_open(NULL, &v.plan.options, &db), KV_EINVAL, "a store in memory");
    vault_end(&v);
}

Test(store_keys, key_needs_a_build_with_encryption)
{
    kvt_plan plan;
    kvt_machine m;

    kvt_plan_tiny(&plan);
    plan.options.store_key = kvi_slice_of(KEY_A, strlen(KEY_A));
    kvt_machine_init(&m, &plan, 1);
    cr_assert_eq(kvt_machine_open(&m), kvi_cipher_check() ? KV_ENOTSUP : KV_OK);
    cr_assert(m.db || kvi_sim_fs_get_counts(m.env.fs)->mutations == 0);
    OK(kvt_machine_close(&m));
    kvt_machine_deinit(&m);
}

Test(store_keys, wrong_key_changes_nothing_whichever_files_are_lost)
{
    static const char *const lost[] = {"CURRENT", "MANIFEST"};
    vault v;

    vault_begin(&v, NULL);
    OK(vault_open(&v, KEY_A, NULL, 0));
    vault_fill(&v);
    for (size_t i = 0; i < sizeof modes / sizeof modes[0]; i++) {
        FAILS(vault_open(&v, NULL, NULL, modes[i]), KV_EKEY, "store_key is not set");
        FAILS(vault_open(&v, KEY_B, NULL, modes[i] | KV_ENCRYPT_EXISTING), KV_EKEY, "key is not");
        FAILS(vault_open(&v, KEY_B, KEY_A "!", modes[i]), KV_EKEY, "neither");
    }
    for (size_t i = 0; i < sizeof lost / sizeof lost[0]; i++) {
        vault_remove(&v, lost[i]);
        FAILS(vault_open(&v, NULL, NULL, KV_SALVAGE), KV_EKEY, "store_key is not set");
        FAILS(vault_open(&v, KEY_B, NULL, KV_SALVAGE | KV_ENCRYPT_EXISTING), KV_EKEY, "key is not");
    }
    OK(vault_open(&v, KEY_A, NULL, KV_SALVAGE));
    vault_read(&v, KV_OK);
    vault_end(&v);
}

Test(store_keys, conversion_needs_its_flag_and_ends_with_a_compaction)
{
    vault v;

    vault_begin(&v, NULL);
    OK(vault_open(&v, NULL, NULL, 0));
    vault_fill(&v);
    OK(kv_compact(v.m.db, NULL, NULL, NULL, NULL)); /* no garbage is left to cause a rewrite */
    cr_assert_eq(old_bytes(&v), 0);
    for (size_t i = 0; i < sizeof modes / sizeof modes[0]; i++)
        FAILS(vault_open(&v, KEY_A, NULL, modes[i]), KV_EKEY, "KV_ENCRYPT_EXISTING");
    OK(vault_open(&v, KEY_A, NULL, KV_ENCRYPT_EXISTING | KV_READ_ONLY));
    cr_assert_gt(old_bytes(&v), 0);
    OK(vault_open(&v, KEY_A, NULL, KV_ENCRYPT_EXISTING));
    OK(vault_open(&v, KEY_A, NULL, 0));
    cr_assert(old_bytes(&v) > 0 && vault_shows(&v, MARK, strlen(MARK)));
    OK(kv_compact(v.m.db, NULL, NULL, NULL, NULL));
    cr_assert(old_bytes(&v) == 0 && !vault_shows(&v, MARK, strlen(MARK)));
    vault_read(&v, KV_OK);
    vault_end(&v);
}

/** Quarantines a table, and puts newer tables above it, which it blocks. They replace a few of its
 *  lost keys. Returns how many stay lost. */
static unsigned lose_a_block(vault *v, const char *key, unsigned newer_tables)
{
    const char *name;

    OK(vault_open(v, key, NULL, 0));
    vault_put(v, 500);
    OK(kv_compact(v->m.db, NULL, NULL, NULL, NULL));
    vault_close(v);
    name = vault_load(v, ".sst");
    v->bytes.data[KVI_CRYPT_PAGE_LEN / (key ? 1 : 2)] ^= 1; /* after the store's own records */
    vault_store(v, name, &v->bytes);
    OK(vault_open(v, key, NULL, 0));
    OK(kv_compact(v->m.db, NULL, NULL, NULL, NULL));
    for (unsigned i = 0; i < newer_tables; i++) {
        v->count = 0;
        vault_put(v, 20);
        OK(kv_compact(v->m.db, NULL, NULL, NULL, NULL));
    }
    v->count = 500;
    OK(vault_open(v, KEY_B, key, KV_ENCRYPT_EXISTING | KV_READ_ONLY));
    return vault_read(v, KV_ECORRUPT);
}

Test(store_keys, lost_keys_do_not_keep_a_change_from_completing)
{
    for (unsigned i = 0; i < 6; i++) {
        const char *old_key = i % 2 ? KEY_A : NULL;
        unsigned lost;
        vault v;

        vault_begin(&v, NULL);
        lost = lose_a_block(&v, old_key, i / 2);
        cr_assert_gt(lost, 0);
        vault_close(&v);
        vault_remove(&v, ".damaged");
        OK(vault_open(&v, KEY_B, old_key, KV_ENCRYPT_EXISTING));
        OK(kv_compact(v.m.db, NULL, NULL, NULL, NULL));
        cr_assert_eq(old_bytes(&v), 0, "case %u", i);
        OK(vault_open(&v, KEY_B, NULL, 0));
        cr_assert(!vault_shows(&v, MARK, strlen(MARK)), "case %u", i);
        cr_assert_eq(vault_read(&v, KV_ECORRUPT), lost);
        vault_end(&v);
    }
}

Test(store_keys, more_changes_than_the_keyring_has_entries_succeed)
{
    const char *keys[] = {KEY_A, KEY_B};
    vault v;

    vault_begin(&v, NULL);
    for (unsigned i = 0; i < KVI_KEYRING_ENTRIES; i++) {
        OK(vault_open(&v, keys[i % 2], keys[1 - i % 2], 0));
        vault_put(&v, 1);
        OK(kv_flush(v.m.db));
    }
    OK(vault_open(&v, KEY_A, KEY_B, 0));
    OK(kv_compact(v.m.db, NULL, NULL, NULL, NULL));
    for (unsigned i = 0; i < 2 * KVI_KEYRING_ENTRIES; i++) /* secrets without tables are dropped */
        OK(vault_open(&v, keys[i % 2], keys[1 - i % 2], 0));
    vault_read(&v, KV_OK);
    vault_end(&v);
}

/** Makes file system call n of a key change fail. Returns whether there was one. */
static bool change_with_failure(vault *before, uint64_t n, int err)
{
    const kvi_sim_fs_faults faults = {.fail_at = n, .fail_with = err};
    bool failed;
    vault v;

    vault_begin(&v, before);
    kvi_sim_fs_set_faults(v.m.env.fs, &faults);
    err = vault_open(&v, KEY_B, KEY_A, 0);
    failed = kvi_sim_fs_get_counts(v.m.env.fs)->failed > 0;
    kvi_sim_fs_set_faults(v.m.env.fs, NULL);
    if (err)
        OK(vault_open(&v, KEY_B, KEY_A, 0));
    kvt_machine_kill(&v.m);
    OK(kvi_sim_env_crash(&v.m.env, KVI_SIM_DROP, n));
    FAILS(vault_open(&v, KEY_A, NULL, 0), KV_EKEY, "key is not");
    if (err) /* a failed sync of the directory may have lost deletions for good */
        OK(vault_open(&v, KEY_B, NULL, 0));
    vault_load(before, "CURRENT");
    cr_assert(!vault_shows(&v, before->bytes.data + KVI_CURRENT_AT_KEYRING, KVI_KEYRING_SALT_LEN),
              "call %llu fails, and the old keyring stays", (unsigned long long)n);
    OK(vault_open(&v, KEY_B, NULL, 0));
    vault_read(&v, KV_OK);
    vault_end(&v);
    return failed;
}

Test(store_keys, successful_change_leaves_no_old_keyring)
{
    uint64_t n = 0;
    vault v;

    vault_begin(&v, NULL);
    OK(vault_open(&v, KEY_A, NULL, 0));
    vault_fill(&v);
    OK(vault_open(&v, KEY_B, KEY_A, KV_FROZEN));
    vault_close(&v);
    while (change_with_failure(&v, n / 2, n % 2 ? KV_ENOSPC : KV_EIO))
        n++;
    cr_assert_gt(n, 0);
    vault_end(&v);
}

Test(store_keys, salvage_prefers_the_newest_keyring)
{
    vault v, old;

    vault_begin(&old, NULL);
    OK(vault_open(&old, KEY_A, NULL, 0));
    vault_fill(&old);
    vault_close(&old);
    vault_begin(&v, &old);
    OK(vault_open(&v, KEY_B, KEY_A, 0));
    vault_fill(&v);
    vault_close(&v);
    vault_store(&v, vault_load(&old, "CURRENT"), &old.bytes);
    FAILS(vault_open(&v, KEY_A, NULL, KV_SALVAGE), KV_EKEY, "key is not");
    OK(vault_open(&v, KEY_B, KEY_A, KV_SALVAGE));
    vault_read(&v, KV_OK);
    vault_end(&v);
    vault_end(&old);
}

Test(store_keys, salvage_ignores_the_current_of_another_store)
{
    static const char *const keys[][2] = {
        {NULL, NULL}, {KEY_A, KEY_A}, {KEY_A, NULL}, {KEY_A, KEY_B}};

    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        vault v, other;

        vault_begin(&v, NULL);
        vault_begin(&other, &v); /* with other random numbers */
        OK(vault_open(&other, keys[i][1], NULL, 0));
        if (i == 2) /* the conversion gives the manifest another number than CURRENT has */
            OK(vault_open(&v, NULL, NULL, 0));
        OK(vault_open(&v, keys[i][0], NULL, i == 2 ? KV_ENCRYPT_EXISTING : 0));
        vault_fill(&v);
        vault_close(&v);
        vault_store(&v, vault_load(&other, "CURRENT"), &other.bytes);
        if (i >= 2) {
            FAILS(vault_open(&v, keys[i][1], NULL, KV_SALVAGE), KV_EKEY, "cannot decrypt");
            vault_remove(&v, "CURRENT");
        }
        OK(vault_open(&v, keys[i][0], NULL, KV_SALVAGE));
        vault_read(&v, KV_OK);
        vault_end(&v);
        vault_end(&other);
    }
}
