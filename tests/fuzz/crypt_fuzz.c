/*
 * Fuzzes the readers of an encrypted store's files.
 *
 * No fuzzer finds a valid tag, so the input is a series of edits to a valid file. The first byte
 * selects the file (bits 0 to 2), and whether its checksums are corrected after the edits (bit 3).
 * The list of secrets is edited before its encryption, so that it reaches its parser.
 *
 * A reader accepts an unchanged file. From any other, it returns only what was written there.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/crypt/cipher.h"
#include "engine/crypt/crypt_file.h"
#include "engine/journal/journal.h"
#include "engine/manifest/current.h"
#include "engine/manifest/manifest_format.h"
#include "support/memfile.h"
#include "support/reseal.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define NUMBER     7u
#define EDIT_LEN   5u /* kind u8, offset u16, argument u16 */
#define RECORDS    6u
#define TABLE_LEN  (5 * KVI_CRYPT_PART_LEN + 100)
#define MUST(call) KVI_ASSERT((call) == KV_OK)

enum { CURRENT, LIST, LOG, MANIFEST, WHICH = 7, SEALED = 8 }; /* 4 to 7: a table */

static const uint8_t STORE[16] = "the id of store";
static const kvi_crypt_keys KEYS = {.key = {"sixteen letters!", 16}};

static kvi_mem mem;
static kvi_os_env env;
static kvi_crypt *secrets;
static kvt_memfile file, original;
static uint8_t plain[TABLE_LEN];

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/** Changes bytes, copies runs of up to a page, and truncates. */
static void apply(kvi_slice edits)
{
    const uint8_t *e = edits.data;

    kvt_memfile_set(&original, file.data, file.len);
    for (size_t left = edits.len; left >= EDIT_LEN && file.len > 0;
         left -= EDIT_LEN, e += EDIT_LEN) {
        size_t at = kvi_get_u16(e + 1) % file.len, from = kvi_get_u16(e + 3) % file.len;

        if (e[0] == 0)
            file.len = at;
        else if (e[0] <= 12)
            memmove(file.data + at, file.data + from,
                    kvi_min_size((size_t)1 << e[0], file.len - kvi_max_size(at, from)));
        else
            file.data[at] ^= e[3];
    }
}

static bool is_unchanged(size_t at, size_t len)
{
    len = kvi_min_size(len, original.len - at);
    return at + len <= file.len && memcmp(file.data + at, original.data + at, len) == 0;
}

static void put_checksum(uint8_t *bytes, size_t len)
{
    kvi_put_u64(bytes + len - 8, kvi_hash64(bytes, len - 8, 0));
}

static int open_file(kvi_os_dir *dir, const char *name, enum kvi_os_open how, kvi_os_file **out)
{
    (void)dir, (void)name, (void)how;
    *out = &file.base;
    return KV_OK;
}

static int unlink_file(kvi_os_dir *dir, const char *name)
{
    (void)dir, (void)name;
    return KV_ENOENT;
}

static void fuzz_current(kvi_slice edits, bool sealed)
{
    static const struct kvi_os_dir_ops ops = {.open = open_file, .unlink = unlink_file};
    kvi_os_dir dir = {.ops = &ops};
    kvi_crypt *reader;
    uint64_t number;
    uint8_t id[16];
    int err;

    MUST(kvi_current_prepare(&dir, STORE, NUMBER, secrets));
    apply(edits);
    if (sealed && file.len >= 8) {
        put_checksum(file.data + KVI_CURRENT_AT_KEYRING, KVI_KEYRING_LEN);
        put_checksum(file.data, file.len);
    }
    MUST(kvi_crypt_new(&env, &KEYS, &reader));
    err = kvi_current_unlock(&dir, reader, id, &number);
    if (err == KV_OK)
        KVI_ASSERT(memcmp(id, STORE, 16) == 0 &&
                   is_unchanged(KVI_CURRENT_AT_KEYRING, KVI_KEYRING_LEN));
    else
        KVI_ASSERT(!is_unchanged(0, original.len) && !kvi_crypt_keyring(reader) &&
                   (err == KV_ECORRUPT || (sealed && (err == KV_EKEY || err == KV_EFORMAT))));
    kvi_crypt_free(reader);
}

static void fuzz_list(kvi_slice edits)
{
    uint8_t keyring[KVI_KEYRING_LEN], key[KVI_CRYPT_KEY_LEN], *list = keyring + KVI_KEYRING_AT_LIST;
    kvi_cipher *cipher;
    int err;

    memcpy(keyring, kvi_crypt_keyring(secrets), sizeof keyring);
    MUST(kvi_cipher_new(&env, &cipher));
    MUST(kvi_cipher_derive(KEYS.key, kvi_slice_of(keyring, KVI_KEYRING_SALT_LEN),
                           kvi_slice_of(KVI_KEYRING_INFO, strlen(KVI_KEYRING_INFO)), key,
                           sizeof key));
    MUST(kvi_cipher_decrypt(cipher, key, kvi_slice_of(STORE, 16), list, KVI_KEYRING_LIST_LEN));
    kvt_memfile_set(&file, list, KVI_KEYRING_LIST_LEN);
    apply(edits);
    memcpy(list, file.data, file.len);
    MUST(kvi_cipher_encrypt(cipher, key, kvi_slice_of(STORE, 16), list, KVI_KEYRING_LIST_LEN));
    kvi_cipher_free(cipher);
    put_checksum(keyring, sizeof keyring);
    err = kvi_crypt_unlock(secrets, STORE, keyring);
    KVI_ASSERT(err == KV_OK || (err == KV_ECORRUPT && !is_unchanged(0, original.len)));
    /* New files are encrypted, and a key change can follow. */
    KVI_ASSERT(kvi_crypt_covers(secrets, kvi_crypt_newest_from(secrets)));
    for (uint64_t number = 1; number <= 2 * KVI_KEYRING_ENTRIES; number++)
        kvi_crypt_keep(secrets, number);
    if (kvi_crypt_newest_from(secrets) < UINT64_MAX) {
        err = kvi_crypt_change(secrets, STORE, UINT64_MAX);
        KVI_ASSERT(err == KV_OK || err == KV_EBUSY);
    }
}

/** Record i has the count i, and 20 bytes of plain from i on. So each takes 64 bytes. */
static void write_journal(enum kvi_journal_kind kind)
{
    uint64_t at = KVI_JOURNAL_HEADER_LEN;
    uint8_t record[64];
    const uint32_t len = sizeof record - KVI_JOURNAL_RECORD_HEADER;
    kvi_journal j;

    MUST(kvi_journal_begin(&j, &file.base, kind, STORE, NUMBER, secrets));
    for (uint32_t i = 1; i <= RECORDS; i++, at += sizeof record) {
        memcpy(record + KVI_JOURNAL_RECORD_HEADER, plain + i, len);
        MUST(kvi_journal_encrypt(&j, record, at, len, i));
        kvi_journal_seal(&j, record, at, len, i);
        MUST(kvi_journal_write(&j, at, record, sizeof record));
    }
    MUST(kvi_journal_watermark(&j, at));
}

static void fuzz_journal(enum kvi_journal_kind kind, kvi_slice edits, bool sealed)
{
    kvi_journal_record record;
    kvi_journal_reader r;
    uint32_t found = 0;
    int err;

    write_journal(kind);
    apply(edits);
    if (sealed && file.len >= KVI_JOURNAL_HEADER_LEN)
        kvt_reseal_journal(kind, STORE, NUMBER, file.data, file.len);
    if (kvi_journal_reader_open(&r, &mem, &file.base, "fuzz", kind, STORE, NUMBER, secrets) ==
        KV_OK) {
        do {
            while ((err = kvi_journal_reader_next(&r, &record)) == KV_OK) {
                KVI_ASSERT(record.offset == KVI_JOURNAL_HEADER_LEN + (record.count - 1) * 64);
                KVI_ASSERT(kvi_slice_cmp(record.payload, kvi_slice_of(plain + record.count, 20)) ==
                           0);
                found++; /* no edit of a manifest may be skipped */
                KVI_ASSERT(kind == KVI_JOURNAL_LOG || record.count == found);
            }
        } while (err == KV_ECORRUPT && kvi_journal_reader_skip_damage(&r) == KV_OK);
        kvi_journal_reader_close(&r);
    }
    KVI_ASSERT(found == RECORDS || !is_unchanged(0, original.len));
}

/** A read returns the plaintext, unless it touches a page that is not authentic. */
static void read_table(kvi_os_file *f, size_t offset, size_t len)
{
    uint8_t *bytes = malloc(len); /* of the exact size, for the sanitizer */
    bool authentic = true;
    uint64_t size;
    size_t got, wanted;

    MUST(f->ops->size(f, &size));
    wanted = offset < size ? (size_t)kvi_min_u64(len, size - offset) : 0;
    for (size_t at = offset; at < offset + wanted;
         at += KVI_CRYPT_PART_LEN - at % KVI_CRYPT_PART_LEN) {
        size_t page = at / KVI_CRYPT_PART_LEN * KVI_CRYPT_PAGE_LEN;
        size_t end = kvi_min_size(page + KVI_CRYPT_PAGE_LEN, original.len);

        authentic &= end <= file.len && is_unchanged(page, end - page - sizeof(uint32_t));
    }
    KVI_ASSERT(f->ops->read(f, offset, bytes, len, &got) == (authentic ? KV_OK : KV_ECORRUPT));
    KVI_ASSERT(!authentic || (got == wanted && memcmp(bytes, plain + offset, got) == 0));
    free(bytes);
}

static void fuzz_table(kvi_slice edits)
{
    const uint8_t *e = edits.data;
    kvi_os_file *f = &file.base;
    kvi_budget budget;
    bool recognized;

    kvi_budget_init(&budget, 4 << 20);
    MUST(kvi_crypt_file_writer(secrets, &mem, &budget, NUMBER, &f));
    MUST(f->ops->write(f, 0, plain, sizeof plain));
    MUST(f->ops->sync(f));
    MUST(f->ops->close(f));
    apply(edits);
    f = &file.base;
    MUST(kvi_crypt_file_recognize(f, file.len, &recognized));
    KVI_ASSERT(recognized || !is_unchanged(0, KVI_CRYPT_PAGE_LEN));
    MUST(kvi_crypt_file_reader(secrets, &mem, NUMBER, &f));
    read_table(f, 0, sizeof plain);
    for (size_t i = 0; i + EDIT_LEN <= edits.len; i += EDIT_LEN)
        read_table(f, kvi_get_u16(e + i + 3) % sizeof plain, kvi_get_u16(e + i + 1) + 1u);
    MUST(f->ops->close(f));
}

/** Is not random, so that an input repeats its run. */
static int fill(kvi_os_rand *rand, void *out, size_t len)
{
    (void)rand;
    memcpy(out, plain, len);
    return KV_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static kvi_os_rand rand = {.fill = fill};
    kvi_slice edits;
    unsigned which;

    if (size == 0)
        return 0;
    if (!env.mem) {
        for (size_t i = 0; i < sizeof plain; i++)
            plain[i] = (uint8_t)kvi_mix64(i);
        kvi_mem_init(&mem, NULL);
        env = (kvi_os_env){.mem = &mem, .rand = &rand};
    }
    which = data[0] & WHICH;
    edits = kvi_slice_of(data + 1, size - 1);
    MUST(kvi_crypt_new(&env, &KEYS, &secrets));
    MUST(kvi_crypt_create(secrets, STORE));
    kvt_memfile_init(&file);
    kvt_memfile_init(&original);
    if (which == CURRENT)
        fuzz_current(edits, data[0] & SEALED);
    else if (which == LIST)
        fuzz_list(edits);
    else if (which <= MANIFEST)
        fuzz_journal(which == LOG ? KVI_JOURNAL_LOG : KVI_JOURNAL_MANIFEST, edits,
                     data[0] & SEALED);
    else
        fuzz_table(edits);
    kvt_memfile_deinit(&original);
    kvt_memfile_deinit(&file);
    kvi_crypt_free(secrets);
    return 0;
}
