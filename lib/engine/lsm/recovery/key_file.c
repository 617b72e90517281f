/*
 * Reads, creates and syncs key files; see the header for the contract.
 */
#include "engine/lsm/recovery/key_file.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "engine/crypt/cipher.h"
#include "engine/lsm/recovery/foreign.h"
#include "engine/lsm/recovery/recover.h"
#include "engine/manifest/file_names.h"
#include "system/base/hash.h"

#define RECEIPT_PREFIX "KEY-SYNCED-"
#define RECEIPT_DIGITS 16u
/* The most receipts that are deleted. A receipt is a file that records that a key file was synced.
 * Repeated copies into one directory may have collected many. */
#define RECEIPTS_MAX   4096u
#define NEW_KEY_BYTES  ((size_t)32)

typedef char any_name[KVI_OS_NAME_MAX + 1];

typedef struct key_bytes {
    /* One extra byte, to detect a file that is too long. */
    uint8_t data[KVI_CRYPT_STORE_KEY_MAX + 1];
    size_t len;
} key_bytes;

typedef struct key_file {
    kvi_os_key_file os; /* os.path is NULL if the options name no such file */
    uint64_t stamp;     /* changes whenever the file does (os/fs.h); 0: there is nothing to sync */
    key_bytes key;
} key_file;

struct kvi_lsm_key_files {
    const kvi_os_env *env;
    key_file current, old;
    bool has_receipt;
    char paths[]; /* copies of the paths, to which `current` and `old` point */
};

/* --- receipts, which record that a key file was synced --------------------------------------- */

static void receipt_name(const key_file *k, any_name out)
{
    (void)snprintf(out, sizeof(any_name), RECEIPT_PREFIX "%016" PRIx64,
                   kvi_hash64(k->os.path, strlen(k->os.path), k->stamp));
}

static void note_receipt(void *user, const char *name)
{
    const size_t at = sizeof RECEIPT_PREFIX - 1;

    if (strncmp(name, RECEIPT_PREFIX, at) == 0 && strlen(name) == at + RECEIPT_DIGITS &&
        strspn(name + at, "0123456789abcdef") == RECEIPT_DIGITS)
        (void)snprintf(user, sizeof(any_name), "%s", name);
}

int kvi_lsm_key_files_remove_receipts(kvi_os_dir *dir)
{
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < RECEIPTS_MAX; i++) {
        any_name name = "";

        err = dir->ops->list(dir, note_receipt, name);
        if (err || !name[0])
            break;
        err = dir->ops->unlink(dir, name);
    }
    return err;
}

/** Records in the directory that the key file k was synced. A failure is ignored: the next session
 *  then syncs the key file again. */
static void write_receipt(const key_file *k, kvi_os_dir *dir)
{
    kvi_os_file *file;
    any_name name;

    receipt_name(k, name);
    if (kvi_lsm_key_files_remove_receipts(dir) == KV_OK &&
        dir->ops->open(dir, name, KVI_OS_CREATE, &file) == KV_OK)
        (void)file->ops->close(file); /* the file is empty, so an error loses nothing */
}

/* --- the store's directory ------------------------------------------------------------------ */

/** Sets *vacant to whether the directory has neither a store nor files of one. Only then may a key
 *  file be created. */
static int is_vacant(const kvi_lsm_options *o, kvi_os_dir *dir, bool *vacant)
{
    bool remains = true;
    int err = kvi_os_dir_lookup(dir, KVI_FILE_NAME_CURRENT);

    if (err == KV_ENOENT) {
        err = kvi_lsm_foreign_check(dir, o->path, KV_ENOENT, o->may_create);
        if (!err)
            err = kvi_lsm_find_store_files(o->env->mem, dir, &remains);
    } else if (err) {
        err = kvi_error_set(err, "cannot look for a store in %s: %s", o->path, kvi_error_name(err));
    }
    *vacant = !remains;
    return err;
}

/** Sets *vacant to the result of is_vacant() for the store's directory. Sets *has_receipt to
 *  whether the directory records that the key file k was synced. k may be NULL. */
static int look_at_store(const kvi_lsm_options *o, const key_file *k, bool *vacant,
                         bool *has_receipt)
{
    kvi_os_fs *fs = o->env->fs;
    kvi_os_dir *dir;
    any_name name;
    bool made;
    int err = fs->ops->open_dir(fs, o->path, false, &made, &dir);

    *vacant = true;
    *has_receipt = false;
    if (err)
        return err == KV_ENOENT ? KV_OK : kvi_lsm_foreign_explain(fs, o->path, err);
    err = is_vacant(o, dir, vacant);
    if (!err && !*vacant && k && k->stamp != 0) {
        receipt_name(k, name);
        *has_receipt = kvi_os_dir_lookup(dir, name) == KV_OK;
    }
    (void)dir->ops->close(dir); /* no write has used this handle */
    return err;
}

/** Refuses an all-zero encryption key for a new store. kvi_crypt_change() refuses it too, but only
 *  after the directory was created. */
static int refuse_zeros(const kvi_lsm_options *o)
{
    bool vacant, has_receipt;
    int err;

    if (!o->may_create || !kvi_crypt_is_zeros(o->keys.key))
        return KV_OK;
    err = look_at_store(o, NULL, &vacant, &has_receipt);
    return !err && vacant ? kvi_crypt_check_new_key(&o->keys) : err;
}

/* --- one file ------------------------------------------------------------------------------- */

static int read_bytes(const kvi_os_env *env, const key_file *k, key_bytes *out, uint64_t *stamp)
{
    return env->fs->ops->key_files->read(env->fs, &k->os, out->data, sizeof out->data, &out->len,
                                         stamp);
}

/** Reads a key file, and checks the length of the key. Returns KV_ENOENT if the file does not
 *  exist. */
static int read_key(const kvi_os_env *env, key_file *k)
{
    int err = read_bytes(env, k, &k->key, &k->stamp);
    bool is_long = k->key.len > KVI_CRYPT_STORE_KEY_MAX;

    if (err || (k->key.len >= KVI_CRYPT_STORE_KEY_MIN && !is_long))
        return err;
    return kvi_error_set(KV_EINVAL,
                         "cannot use %s: it has %s%zu bytes, but a key has %u to %u, including "
                         "its line end; kvctl keygen makes one",
                         k->os.label, is_long ? "more than " : "", k->key.len - is_long,
                         KVI_CRYPT_STORE_KEY_MIN, KVI_CRYPT_STORE_KEY_MAX);
}

/** Creates a key file with a random key. The key is a line of hexadecimal digits, so that editors
 *  and clipboards do not alter it. */
static int write_new_key(const kvi_os_env *env, const key_file *k)
{
    static const char DIGITS[] = "0123456789abcdef";
    uint8_t bytes[NEW_KEY_BYTES];
    char line[2 * NEW_KEY_BYTES + 1];
    any_name temporary;
    uint64_t number;
    int err = kvi_os_rand_numbers(env->rand, &number, 1);

    if (!err)
        err = env->rand->fill(env->rand, bytes, sizeof bytes);
    if (err)
        return err;
    for (size_t i = 0; i < NEW_KEY_BYTES; i++) {
        line[2 * i] = DIGITS[bytes[i] >> 4];
        line[2 * i + 1] = DIGITS[bytes[i] & 15];
    }
    line[sizeof line - 1] = '\n';
    (void)snprintf(temporary, sizeof temporary, "key-%016" PRIx64 ".tmp", number);
    err = env->fs->ops->key_files->create(env->fs, &k->os, temporary,
                                          kvi_slice_of(line, sizeof line));
    kvi_cipher_wipe(bytes, sizeof bytes);
    kvi_cipher_wipe(line, sizeof line);
    return err;
}

/** Handles a key file that was not found: creates it if the store is new, and reads it again.
 *  Another process may have created the file and the store meanwhile. */
static int read_missing_key(const kvi_lsm_options *o, key_file *k)
{
    bool vacant, has_receipt;
    int err = kvi_cipher_check();

    if (!err)
        err = look_at_store(o, NULL, &vacant, &has_receipt);
    if (err)
        return err;
    if (vacant && !o->may_create)
        return kvi_error_set(KV_ENOENT, "cannot open %s: it contains no store", o->path);
    if (vacant && (err = write_new_key(o->env, k)) == KV_OK)
        kvi_os_log(o->env, KV_LOG_INFO, "store-key-created",
                   kvi_log_text("step", "back up the key file: without it, the data is lost"));
    if (err && err != KV_EEXIST)
        return err;
    err = read_key(o->env, k);
    if (err != KV_ENOENT)
        return err;
    return kvi_error_set(KV_EKEY, "cannot read %s: %s", k->os.label,
                         vacant ? "it is a symbolic link whose target does not exist"
                                : "it does not exist, and is created only for a new store; restore "
                                  "the file, or for a new key make it with kvctl keygen");
}

static int sync_key(const kvi_os_env *env, const key_file *k)
{
    return k->stamp != 0 ? env->fs->ops->key_files->sync(env->fs, &k->os) : KV_OK;
}

/** Syncs a key file, and checks that the disk has the key that was read. If an earlier sync has
 *  failed, the key that was read may exist only in the page cache. If the file is gone, it was a
 *  temporary copy, which is no error. */
static int sync_and_compare(const kvi_os_env *env, const key_file *k)
{
    key_bytes on_disk = {.len = 0};
    uint64_t stamp;
    int err = sync_key(env, k);

    if (err || k->stamp == 0)
        return err;
    err = read_bytes(env, k, &on_disk, &stamp);
    if (!err && (on_disk.len != k->key.len || memcmp(on_disk.data, k->key.data, k->key.len) != 0))
        err = kvi_error_set(KV_EIO,
                            "cannot sync %s: it has changed meanwhile, or the disk has lost it; "
                            "check the file, and open the store again",
                            k->os.label);
    kvi_cipher_wipe(&on_disk, sizeof on_disk);
    return err == KV_ENOENT ? KV_OK : err;
}

/* --- both files ----------------------------------------------------------------------------- */

static int read_keys(kvi_lsm_key_files *f, kvi_lsm_options *o)
{
    int err = KV_OK;

    if (f->old.os.path) {
        err = read_key(f->env, &f->old);
        if (err == KV_ENOENT)
            err = kvi_error_set(KV_EKEY,
                                "cannot read %s: it does not exist; leave it out if the key has "
                                "been changed",
                                f->old.os.label);
        o->keys.old_key = kvi_slice_of(f->old.key.data, f->old.key.len);
    }
    if (!err && f->current.os.path) {
        err = read_key(f->env, &f->current);
        if (err == KV_ENOENT)
            err = read_missing_key(o, &f->current);
        o->keys.key = kvi_slice_of(f->current.key.data, f->current.key.len);
    }
    return err;
}

static int prepare(kvi_lsm_key_files *f, kvi_lsm_options *o)
{
    bool vacant;
    int err = read_keys(f, o);

    if (!err)
        err = refuse_zeros(o);
    if (!err)
        err = look_at_store(o, &f->current, &vacant, &f->has_receipt);
    if (err)
        return err;
    if (f->has_receipt && o->keys.old_key.len == 0 && !o->keys.accepts_plain)
        f->current.stamp = 0;
    if (o->read_only)
        return KV_OK;
    /* The old key file is synced too: the store needs it until the key change is durable, and the
     * file may be a recent copy that is not on disk yet. */
    err = sync_and_compare(f->env, &f->old);
    return err ? err : sync_and_compare(f->env, &f->current);
}

int kvi_lsm_key_files_new(kvi_lsm_options *o, kvi_lsm_key_files **out)
{
    const char *path = o->keys.file, *old_path = o->keys.old_file;
    size_t len = path ? strlen(path) + 1 : 0, old_len = old_path ? strlen(old_path) + 1 : 0;
    kvi_lsm_key_files *f;
    int err;

    if (!path && !old_path) {
        *out = NULL;
        return refuse_zeros(o);
    }
    f = kvi_mem_zalloc(o->env->mem, 1, sizeof *f + len + old_len);
    if (!f)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the store's key");
    f->env = o->env;
    if (path)
        f->current.os = (kvi_os_key_file){memcpy(f->paths, path, len),
                                          "the key file (kv_options.store_key_file)"};
    if (old_path)
        f->old.os = (kvi_os_key_file){memcpy(f->paths + len, old_path, old_len),
                                      "the key file (kv_options.old_store_key_file)"};
    err = prepare(f, o);
    if (err)
        kvi_lsm_key_files_free(f);
    else
        *out = f;
    return err;
}

static void wipe_keys(kvi_lsm_key_files *f)
{
    kvi_cipher_wipe(&f->current.key, sizeof f->current.key);
    kvi_cipher_wipe(&f->old.key, sizeof f->old.key);
}

void kvi_lsm_key_files_opened(kvi_lsm_key_files *f, kvi_lsm *l)
{
    if (!f)
        return;
    wipe_keys(f);
    if (l->read_only)
        return;
    if (f->current.stamp != 0 && !f->has_receipt)
        write_receipt(&f->current, l->dir);
    f->current.stamp = f->old.stamp = 0;
}

int kvi_lsm_key_files_sync(const kvi_lsm_key_files *f)
{
    int err = f ? sync_key(f->env, &f->old) : KV_OK;

    return err || !f ? err : sync_key(f->env, &f->current);
}

void kvi_lsm_key_files_free(kvi_lsm_key_files *f)
{
    if (!f)
        return;
    wipe_keys(f);
    kvi_mem_free(f->env->mem, f);
}
