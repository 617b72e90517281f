/*
 * Recognizes the files of libkv by their contents; see the header for the contract.
 */
#include "engine/lsm/files/file_proof.h"

#include <string.h>

#include "engine/journal/journal.h"
#include "engine/lsm/space/ballast.h"
#include "engine/manifest/manifest_format.h"
#include "engine/sstable/block.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "system/base/hash.h"

#define MAGIC_LEN  4u
#define HEAD_LEN   512u
#define BLOCKS_LEN (64u << 10) /* bytes of a table that are searched for a block */
#define TRIES_MAX  64u /* limit of the checksums that are computed in the search for a block */

/** Returns whether the first bytes of a table contain a data block of this store and this file. A
 *  compressed block does not store its length, so it is assumed to begin after the previous block's
 *  trailer. */
static bool has_block(const uint8_t store_id[16], uint64_t number, const uint8_t *bytes, size_t len)
{
    const kvi_sst_env env = {.store_seed = kvi_hash64(store_id, 16, 0)};
    size_t previous = 0;
    unsigned tries = 0;

    for (size_t at = 1; at + KVI_SST_TRAILER_LEN <= len && tries < TRIES_MAX; at++) {
        const uint8_t *trailer = bytes + at;
        size_t raw_len, from, end = at + KVI_SST_TRAILER_LEN;
        kvi_sst_stored unused;
        bool plain;

        if (kvi_get_u32(trailer) >> 8 != KVI_SST_DATA || trailer[0] > KVI_SST_COLUMNS)
            continue;
        raw_len = kvi_get_u32(trailer + 4);
        plain = trailer[0] == KVI_SST_PLAIN;
        if (raw_len == 0 || (plain ? raw_len : previous) > at)
            continue;
        from = plain ? at - raw_len : previous;
        if (kvi_sst_block_check(&env, number, from, KVI_SST_DATA,
                                kvi_slice_of(bytes + from, end - from), &unused) == KV_OK)
            return true;
        previous = end;
        tries++;
    }
    return false;
}

/** Sets *own, meaning that the file is this store's, if the table has a footer or an encrypted
 *  page. Failing that, looks for a data block, because two kinds of tables may lack a footer: a
 *  damaged one, and one that libkv 0.1.0 was writing at a crash. */
static int prove_table(const kvi_lsm_prover *p, kvi_os_file *file, uint64_t number, uint64_t size,
                       bool *own)
{
    uint8_t magic[MAGIC_LEN];
    size_t got = 0, len = (size_t)kvi_min_u64(size, BLOCKS_LEN);
    kvi_buf head;
    int err = KV_OK;

    if (size >= KVI_SST_FOOTER_LEN)
        err = file->ops->read(file, size - KVI_LSM_FOOTER_MAGIC, magic, sizeof magic, &got);
    *own = !err && got == sizeof magic && kvi_get_u32(magic) == KVI_SST_MAGIC;
    if (!err && !*own)
        err = kvi_crypt_file_recognize(file, size, own);
    if (err || *own || !p->store_id)
        return err;
    kvi_buf_init(&head, p->mem);
    err = kvi_buf_reserve(&head, len);
    if (!err)
        err = file->ops->read(file, 0, head.data, len, &got);
    *own = !err && has_block(p->store_id, number, head.data, got);
    kvi_buf_deinit(&head);
    return err;
}

static bool is_journal(const kvi_lsm_prover *p, const uint8_t head[HEAD_LEN])
{
    return kvi_get_u32(head + KVI_JOURNAL_AT_MAGIC) == KVI_JOURNAL_MAGIC ||
           (p->store_id && memcmp(head + KVI_JOURNAL_AT_STORE, p->store_id, 16) == 0);
}

static bool is_ballast(const uint8_t head[HEAD_LEN], uint64_t size)
{
    static const uint8_t zeros[HEAD_LEN];

    return size % KVI_LSM_OLD_BALLAST_CHUNK == 0 && memcmp(head, zeros, HEAD_LEN) == 0;
}

static int prove_head(const kvi_lsm_prover *p, kvi_os_file *file, const kvi_dir_entry *f,
                      uint64_t size, bool *own)
{
    uint8_t head[HEAD_LEN] = {0};
    size_t got;
    int err = file->ops->read(file, 0, head, sizeof head, &got);

    if (err)
        return err;
    if (f->number == 0)
        *own = kvi_get_u32(head + KVI_CURRENT_AT_MAGIC) == KVI_CURRENT_MAGIC;
    else if (f->kind == KVI_FILE_NAME_IS_TMP && f->number == KVI_LSM_OLD_BALLAST_NO)
        *own = is_ballast(head, size);
    else
        *own = is_journal(p, head);
    return KV_OK;
}

int kvi_lsm_file_prove(const kvi_lsm_prover *p, const kvi_dir_entry *f, bool *own)
{
    kvi_file_name name;

    kvi_dir_entry_name(f, name);
    return kvi_lsm_file_prove_renamed(p, f, name, own);
}

int kvi_lsm_file_prove_renamed(const kvi_lsm_prover *p, const kvi_dir_entry *f, const char *name,
                               bool *own)
{
    kvi_os_file *file;
    kvi_os_entry entry;
    int err;

    *own = false;
    err = p->dir->ops->stat(p->dir, name, &entry);
    if (err || entry.type != KVI_OS_REGULAR)
        return err;
    *own = f->kind == KVI_FILE_NAME_IS_NEW || f->kind == KVI_FILE_NAME_IS_LOCK;
    if (*own || entry.size < MAGIC_LEN)
        return KV_OK;
    err = p->dir->ops->open(p->dir, name, KVI_OS_READ, &file);
    if (err)
        return err;
    if (f->kind == KVI_FILE_NAME_IS_TABLE || f->kind == KVI_FILE_NAME_IS_KEPT)
        err = prove_table(p, file, f->number, entry.size, own);
    else
        err = prove_head(p, file, f, entry.size, own);
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err;
}

int kvi_lsm_file_prove_headless(const kvi_lsm_prover *p, uint64_t log, bool *own)
{
    kvi_journal_reader reader;
    kvi_journal_record first;
    kvi_os_file *file;
    kvi_file_name name;
    int err;

    *own = false;
    kvi_file_name_log(name, log);
    err = p->dir->ops->open(p->dir, name, KVI_OS_READ, &file);
    if (err)
        return err;
    err = kvi_journal_reader_open_headless(&reader, p->mem, file, name, KVI_JOURNAL_LOG,
                                           p->store_id, log, NULL);
    if (!err) {
        err = reader.synced > 0 ? KV_OK : kvi_journal_reader_next(&reader, &first);
        *own = err == KV_OK;
        kvi_journal_reader_close(&reader);
    }
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err == KV_ENOTFOUND ? KV_OK : err;
}

int kvi_lsm_file_check_complete(kvi_os_dir *dir, const kvi_version_file *f)
{
    static const uint8_t zeros[KVI_SST_FOOTER_LEN];
    uint8_t end[sizeof zeros];
    size_t len = (size_t)kvi_min_u64(f->size, sizeof end), got = 0;
    kvi_os_file *file;
    kvi_file_name name;
    int err;

    kvi_file_name_table(name, f->number);
    err = dir->ops->open(dir, name, KVI_OS_READ, &file);
    if (err)
        return err == KV_ENOENT ? kvi_error_set(KV_ECORRUPT, "table %s is missing", name) : err;
    err = file->ops->read(file, f->size - len, end, len, &got);
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    if (err || (got == len && memcmp(end, zeros, len) != 0))
        return err;
    return kvi_error_set(KV_ECORRUPT, "table %s is incomplete: it should have %llu bytes", name,
                         (unsigned long long)f->size);
}

int kvi_lsm_manifest_was_used(const kvi_mem *mem, kvi_os_dir *dir, uint64_t number,
                              uint8_t *store_id, bool *used)
{
    kvi_journal_reader reader;
    kvi_os_file *file;
    kvi_file_name name;
    size_t got;
    int err;

    kvi_file_name_manifest(name, number);
    err = dir->ops->open(dir, name, KVI_OS_READ, &file);
    if (err)
        return err;
    memset(store_id, 0, 16);
    err = file->ops->read(file, KVI_JOURNAL_AT_STORE, store_id, 16, &got);
    if (!err)
        err = kvi_journal_reader_open_headless(&reader, mem, file, name, KVI_JOURNAL_MANIFEST,
                                               store_id, number, NULL);
    if (!err) {
        *used = reader.synced > 0 && (reader.generation > 1 || reader.file_size != reader.synced);
        kvi_journal_reader_close(&reader);
    }
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err;
}
