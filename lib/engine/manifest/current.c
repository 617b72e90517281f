/*
 * CURRENT; see the header for the contract.
 */
#include "engine/manifest/current.h"

#include <inttypes.h>
#include <string.h>

#include "engine/manifest/file_names.h"
#include "engine/manifest/manifest_format.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

enum { ENCRYPTED_LEN = KVI_CURRENT_LEN + KVI_KEYRING_LEN };

static int corrupt(const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "%s: %s", KVI_FILE_NAME_CURRENT, why);
}

/* Reads the whole file, which has at most capacity bytes. */
static int read_all(kvi_os_dir *dir, uint8_t *bytes, size_t capacity, size_t *len)
{
    kvi_os_file *file;
    uint64_t size;
    int err = dir->ops->open(dir, KVI_FILE_NAME_CURRENT, KVI_OS_READ, &file);

    if (err)
        return err;
    err = file->ops->size(file, &size);
    if (!err && (size < KVI_CURRENT_LEN || size > capacity))
        err = kvi_error_set(KV_ECORRUPT, "%s: its size is %" PRIu64 " bytes, not %u",
                            KVI_FILE_NAME_CURRENT, size, KVI_CURRENT_LEN);
    if (!err)
        err = file->ops->read(file, 0, bytes, (size_t)size, len);
    if (!err && *len < size)
        err = kvi_error_set(KV_EIO, "%s: the file shrank while it was read", KVI_FILE_NAME_CURRENT);
    (void)file->ops->close(file); /* nothing was written */
    return err;
}

static int read_current(kvi_os_dir *dir, bool unlock, kvi_crypt *crypt, uint8_t store_id[16],
                        uint64_t *manifest_no)
{
    uint8_t bytes[KVI_CURRENT_LEN_MAX];
    uint32_t format;
    uint64_t number;
    size_t len = 0;
    bool encrypted;
    int err = read_all(dir, bytes, sizeof bytes, &len);

    if (err)
        return err;
    KVI_ASSERT(len >= KVI_CURRENT_LEN && len <= sizeof bytes);
    if (kvi_get_u64(bytes + len - 8) != kvi_hash64(bytes, len - 8, 0))
        return corrupt("the checksum does not match");
    if (kvi_get_u32(bytes + KVI_CURRENT_AT_MAGIC) != KVI_CURRENT_MAGIC)
        return corrupt("it was not written by libkv");
    format = kvi_get_u32(bytes + KVI_CURRENT_AT_FORMAT);
    encrypted = format == KVI_CRYPT_FORMAT && len == ENCRYPTED_LEN;
    if (format > KVI_CURRENT_FORMAT && !encrypted)
        return kvi_error_set(KV_EFORMAT,
                             "the store has format %" PRIu32
                             ", but this libkv supports formats up to %u, and %u for an encrypted "
                             "store: use a newer version",
                             format, KVI_CURRENT_FORMAT, KVI_CRYPT_FORMAT);
    number = kvi_get_u64(bytes + KVI_CURRENT_AT_NUMBER);
    if (format == 0 || (len != KVI_CURRENT_LEN && !encrypted) || number == 0 ||
        kvi_get_u64(bytes + KVI_CURRENT_AT_ZERO) != 0)
        return corrupt("its content is not valid in its format");
    if (unlock)
        err = kvi_crypt_unlock(crypt, bytes + KVI_CURRENT_AT_STORE,
                               encrypted ? bytes + KVI_CURRENT_AT_KEYRING : NULL);
    if (err)
        return err == KV_ECORRUPT ? corrupt(kvi_error_detail()) : err;
    memcpy(store_id, bytes + KVI_CURRENT_AT_STORE, 16);
    *manifest_no = number;
    return KV_OK;
}

int kvi_current_read(kvi_os_dir *dir, uint8_t store_id[16], uint64_t *manifest_no)
{
    return read_current(dir, false, NULL, store_id, manifest_no);
}

int kvi_current_unlock(kvi_os_dir *dir, kvi_crypt *crypt, uint8_t store_id[16],
                       uint64_t *manifest_no)
{
    return read_current(dir, true, crypt, store_id, manifest_no);
}

static int write_synced(kvi_os_dir *dir, const char *name, const uint8_t *bytes, size_t len)
{
    kvi_os_file *file;
    int err = dir->ops->open(dir, name, KVI_OS_CREATE, &file), close_err;

    if (err)
        return err;
    err = file->ops->write(file, 0, bytes, len);
    if (!err)
        err = file->ops->sync(file);
    close_err = file->ops->close(file);
    return err ? err : close_err;
}

int kvi_current_prepare(kvi_os_dir *dir, const uint8_t store_id[16], uint64_t manifest_no,
                        const kvi_crypt *crypt)
{
    const uint8_t *keyring = kvi_crypt_keyring(crypt);
    size_t len = keyring ? ENCRYPTED_LEN : KVI_CURRENT_LEN;
    uint8_t bytes[ENCRYPTED_LEN] = {0};
    int err;

    KVI_ASSERT(manifest_no > 0);
    kvi_put_u32(bytes + KVI_CURRENT_AT_MAGIC, KVI_CURRENT_MAGIC);
    kvi_put_u32(bytes + KVI_CURRENT_AT_FORMAT, keyring ? KVI_CRYPT_FORMAT : KVI_CURRENT_FORMAT);
    memcpy(bytes + KVI_CURRENT_AT_STORE, store_id, 16);
    kvi_put_u64(bytes + KVI_CURRENT_AT_NUMBER, manifest_no);
    if (keyring)
        memcpy(bytes + KVI_CURRENT_AT_KEYRING, keyring, KVI_KEYRING_LEN);
    kvi_put_u64(bytes + len - 8, kvi_hash64(bytes, len - 8, 0));

    err = dir->ops->unlink(dir, KVI_FILE_NAME_CURRENT_NEW);
    if (err && err != KV_ENOENT)
        return err;
    return write_synced(dir, KVI_FILE_NAME_CURRENT_NEW, bytes, len);
}

int kvi_current_switch(kvi_os_dir *dir)
{
    int err = dir->ops->rename(dir, KVI_FILE_NAME_CURRENT_NEW, KVI_FILE_NAME_CURRENT);

    return err ? err : dir->ops->sync(dir);
}
