/*
 * Changes to the files of an encrypted store that no checksum finds, because the checksums are
 * corrected, or because the bytes are those of a plain store with the same identity.
 */
#include "engine/journal/journal.h"
#include "engine/journal/journal_check.h"
#include "engine/manifest/manifest_format.h"
#include "sim/engine/encryption/fixture.h"

#define STRIDE 13u /* bytes */

static void make_store(vault *v, const vault *of, const char *key)
{
    vault_begin(v, of);
    OK(vault_open(v, key, NULL, of && key ? KV_ENCRYPT_EXISTING : 0));
    vault_fill(v);
    vault_fill(v);
    vault_close(v);
}

/** Returns the result of opening a copy of v in which one file has other bytes. */
static int open_with(vault *v, const char *name, const kvi_buf *bytes)
{
    vault copy;
    int err;

    vault_begin(&copy, v);
    vault_store(&copy, name, bytes);
    err = vault_open(&copy, KEY_A, NULL, 0);
    if (!err && vault_read(&copy, KV_ECORRUPT) > 0)
        err = KV_ECORRUPT;
    vault_end(&copy);
    return err;
}

static void correct_checksum(uint8_t *bytes, size_t len)
{
    kvi_put_u64(bytes + len - 8, kvi_hash64(bytes, len - 8, 0));
}

Test(tampering, current_is_authenticated)
{
    const size_t keyring = KVI_CURRENT_AT_KEYRING;
    vault v;

    make_store(&v, NULL, KEY_A);
    for (size_t at = KVI_CURRENT_AT_STORE; at < keyring + KVI_KEYRING_AT_CHECKSUM; at += 7) {
        bool names_key = at >= keyring && at < keyring + KVI_KEYRING_AT_LIST;

        vault_load(&v, "CURRENT");
        v.bytes.data[at] ^= 1;
        correct_checksum(v.bytes.data + keyring, KVI_KEYRING_LEN);
        correct_checksum(v.bytes.data, v.bytes.len);
        cr_assert_eq(open_with(&v, "CURRENT", &v.bytes), names_key ? KV_EKEY : KV_ECORRUPT);
    }
    vault_end(&v);
}

/* --- journals ------------------------------------------------------------------------------- */

/** Returns the length of the record or mark at p, or 0 at the end. */
static size_t length_at(const uint8_t *p)
{
    uint32_t len = kvi_get_u32(p);

    if (len & KVI_JOURNAL_MARK_BIT)
        return KVI_JOURNAL_MARK_LEN;
    return len ? kvi_journal_record_len(len) : 0;
}

/** Loads a journal, and clears the end marker of a log, which length_at() cannot tell. */
static const char *load_records(vault *v, const char *part)
{
    const char *name = vault_load(v, part);
    uint8_t *file = v->bytes.data;
    uint64_t seed = kvi_journal_seed(KVI_JOURNAL_LOG, file + KVI_JOURNAL_AT_STORE,
                                     kvi_get_u64(file + KVI_JOURNAL_AT_NUMBER));

    for (size_t at = KVI_JOURNAL_HEADER_LEN; at + KVI_JOURNAL_END_LEN <= v->bytes.len;
         at += KVI_JOURNAL_ALIGN)
        if (kvi_journal_end_decode(seed, at, kvi_get_u64(file + at)) <= at)
            memset(file + at, 0, KVI_JOURNAL_END_LEN);
    return name;
}

/** Corrects the checksums of all records and marks. Removes the watermarks, and so the notes. */
static void correct_journal(uint8_t *file)
{
    kvi_journal j = {.seed = kvi_journal_seed(kvi_get_u32(file + KVI_JOURNAL_AT_KIND),
                                              file + KVI_JOURNAL_AT_STORE,
                                              kvi_get_u64(file + KVI_JOURNAL_AT_NUMBER))};

    memset(file + KVI_JOURNAL_SLOT_A, 0, KVI_JOURNAL_HEADER_LEN - KVI_JOURNAL_SLOT_A);
    for (size_t at = KVI_JOURNAL_HEADER_LEN, len; (len = length_at(file + at)) > 0; at += len) {
        uint8_t *p = file + at;

        if (len > KVI_JOURNAL_MARK_LEN) {
            kvi_journal_seal(&j, p, at, kvi_get_u32(p), kvi_get_u32(p + 4));
            continue;
        }
        kvi_put_u64(p + KVI_JOURNAL_MARK_AT_CHECKSUM, kvi_journal_mark_sum(j.seed, at, p));
        j.seed = kvi_journal_seed_after(j.seed, kvi_get_u64(p));
    }
}

/** Changes bytes of each record. Also replaces each but the last by marks, if these fit. */
static void alter_records(vault *v, const char *part, const char *left_out_detail)
{
    const char *name = load_records(v, part);
    unsigned left_out = 0;

    correct_journal(v->bytes.data);
    OK(open_with(v, name, &v->bytes));
    for (size_t at = KVI_JOURNAL_HEADER_LEN, len; (len = length_at(v->bytes.data + at));
         at += len) {
        uint8_t *p = v->bytes.data + at;

        if (len == KVI_JOURNAL_MARK_LEN)
            continue;
        for (size_t i = KVI_JOURNAL_RECORD_AT_COUNT; i < KVI_JOURNAL_RECORD_HEADER + kvi_get_u32(p);
             i += STRIDE) {
            p[i] ^= 1;
            correct_journal(v->bytes.data);
            FAILS(open_with(v, name, &v->bytes), KV_ECORRUPT, "not authentic");
            p[i] ^= 1;
        }
        if (len % KVI_JOURNAL_MARK_LEN != 0 || length_at(p + len) == 0)
            continue;
        memset(p, 0xff, len);
        correct_journal(v->bytes.data);
        FAILS(open_with(v, name, &v->bytes), KV_ECORRUPT, left_out_detail);
        left_out++;
        load_records(v, part);
    }
    cr_assert_gt(left_out, 0);
}

Test(tampering, no_record_can_be_changed_or_left_out)
{
    for (int flushes = 0; flushes < 2; flushes++) {
        vault v;

        vault_begin(&v, NULL);
        OK(vault_open(&v, KEY_A, NULL, 0));
        for (size_t len = 1; len < 16; len += 3) { /* records of several lengths */
            OK(kv_put(v.m.db, "0123456789abcdef", len, "", 0, NULL, NULL));
            OK(flushes ? kv_flush(v.m.db) : KV_OK);
        }
        vault_close(&v);
        alter_records(&v, flushes ? "MANIFEST" : ".log", flushes ? "not authentic" : "sequence");
        vault_end(&v);
    }
}

/* --- plain files ---------------------------------------------------------------------------- */

/* Both stores continue one plain store, so their files have the same identity and checksums. */
Test(tampering, plain_file_is_no_substitute)
{
    unsigned tables = 0;
    vault origin, v;

    vault_begin(&origin, NULL);
    OK(vault_open(&origin, NULL, NULL, 0));
    vault_close(&origin);
    make_store(&v, &origin, KEY_A);
    vault_list(&v);
    for (unsigned round = 0; round < 8; round++) {
        OK(vault_open(&origin, NULL, NULL, 0));
        vault_fill(&origin);
    }
    vault_list(&origin);
    for (size_t i = 0; i < v.files; i++) {
        const char *name = v.names[i];

        if (!strstr(name, ".sst") ||
            kvi_sim_fs_file_bytes(origin.m.env.fs, KVT_STORE_PATH, name, &origin.bytes) != KV_OK)
            continue;
        cr_assert_eq(open_with(&v, name, &origin.bytes), KV_ECORRUPT, "%s", name);
        tables++;
    }
    cr_assert_gt(tables, 0);
    cr_assert_eq(open_with(&v, vault_load(&origin, "CURRENT"), &origin.bytes), KV_EKEY);
    vault_end(&v);
    vault_end(&origin);
}

/** An attacker with old_key and an old copy of the store can forge the tables of that copy. */
static void put_back_old_files(const char *old_key)
{
    const uint32_t converts = old_key ? 0 : KV_ENCRYPT_EXISTING;
    uint64_t manifest;
    vault old, v;

    make_store(&old, NULL, old_key);
    vault_begin(&v, &old);
    OK(vault_open(&v, KEY_A, old_key, converts));
    vault_fill(&v);
    OK(vault_open(&v, KEY_A, NULL, 0));
    manifest = kvt_machine_manifest(&v.m);
    OK(kv_compact(v.m.db, NULL, NULL, NULL, NULL));
    cr_assert_neq(kvt_machine_manifest(&v.m), manifest, "its first record names old tables");
    vault_close(&v);

    vault_store(&v, vault_load(&old, ".sst"), &old.bytes);
    vault_remove(&v, "MANIFEST");
    vault_store(&v, vault_load(&old, "MANIFEST"), &old.bytes);
    vault_load(&v, "CURRENT");
    memcpy(v.bytes.data + KVI_CURRENT_AT_NUMBER, old.bytes.data + KVI_JOURNAL_AT_NUMBER, 8);
    correct_checksum(v.bytes.data, v.bytes.len);
    vault_store(&v, "CURRENT", &v.bytes);
    FAILS(vault_open(&v, KEY_A, NULL, 0), KV_ECORRUPT, "older than the store's key");
    FAILS(vault_open(&v, KEY_A, NULL, KV_SALVAGE), KV_EKEY, "no manifest names it");
    OK(vault_open(&v, KEY_A, old_key, KV_SALVAGE | converts));
    vault_read(&v, KV_OK);
    vault_end(&v);
    vault_end(&old);
}

Test(tampering, converted_store_never_returns_to_its_plain_files)
{
    put_back_old_files(NULL);
}

Test(tampering, store_never_returns_to_the_files_of_its_old_key)
{
    put_back_old_files(KEY_B);
}

/* --- tables --------------------------------------------------------------------------------- */

Test(tampering, damaged_page_costs_two_blocks_and_shows_no_key)
{
    const unsigned block_keys = 4096 / (2 * sizeof MARK + 16);
    const char *name;
    vault v;

    make_store(&v, NULL, KEY_A);
    OK(vault_open(&v, KEY_A, NULL, 0));
    vault_put(&v, 500);
    OK(kv_compact(v.m.db, NULL, NULL, NULL, NULL));
    vault_close(&v);
    name = vault_load(&v, ".sst");
    cr_assert_gt(v.bytes.len, 8 * KVI_CRYPT_PAGE_LEN);
    for (size_t at = 0; at < v.bytes.len; at += KVI_CRYPT_PAGE_LEN) {
        unsigned lost;
        vault copy;

        vault_begin(&copy, &v);
        v.bytes.data[at] ^= 1;
        vault_store(&copy, name, &v.bytes);
        v.bytes.data[at] ^= 1;
        OK(vault_open(&copy, KEY_A, NULL, 0));
        lost = vault_read(&copy, KV_ECORRUPT);
        cr_assert_leq(lost, 2 * block_keys, "%u keys at %zu", lost, at);
        cr_assert_eq(kv_verify(copy.m.db, &(kv_verify_report)KV_VERIFY_REPORT_INIT), KV_ECORRUPT);
        (void)kvi_sim_exec_run_all(&copy.m.env.exec, SIZE_MAX);
        OK(vault_open(&copy, KEY_A, NULL, KV_SALVAGE));
        cr_assert_leq(vault_read(&copy, KV_ENOTFOUND), lost);
        vault_end(&copy);
    }
    vault_end(&v);
}
