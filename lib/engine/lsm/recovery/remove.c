/*
 * Deletes the files of a store (kvi_lsm_remove()).
 *
 * 1. Of the files in use, CURRENT is deleted first, and durably. So no crash leaves a store that
 *    opens with a part of its data.
 * 2. The lock file is deleted last. So after a crash, the lock file shows that the remaining files
 *    belong to a store, and are not stray copies of store files.
 * 3. Only the store's own files are deleted (own_files.h). Files whose owner is uncertain stay.
 */
#include <stdio.h>
#include <string.h>

#include "engine/lsm/lsm.h"
#include "engine/lsm/recovery/foreign.h"
#include "engine/lsm/recovery/key_file.h"
#include "engine/lsm/recovery/own_files.h"
#include "engine/lsm/space/ballast.h"
#include "engine/manifest/current.h"
#include "system/base/error.h"

static void free_table(kvi_version_file *f, void *mem)
{
    kvi_mem_free(*(const kvi_mem **)mem, f);
}

/* Lists the store's own files. If the manifest can be read, the list includes the files that it
 * names, however damaged they are. */
static int list_own(kvi_lsm_known *known, kvi_dir_listing *out)
{
    kvi_lsm_prover *p = &known->prover;
    kvi_manifest_state state = {.version = NULL};
    int err = p->store_id ? kvi_manifest_load(p->mem, p->dir, NULL, free_table, &p->mem, &state)
                          : KV_ENOENT;

    if (err == KV_ENOMEM || err == KV_EMFILE)
        return err;
    known->whole = err == KV_OK;
    known->state = known->whole ? &state : NULL;
    err = kvi_lsm_own_files_read(out, known);
    if (known->whole)
        kvi_version_unref(state.version);
    known->state = NULL;
    return err;
}

/* Lists the directory's files, if they belong to a store whose format this version of libkv
 * supports. */
static int list_store(kvi_os_dir *dir, const kvi_mem *mem, const char *path, kvi_dir_listing *out)
{
    const kvi_dir_entry lock = {0, KVI_FILE_NAME_IS_LOCK};
    kvi_lsm_known known = {.prover = {mem, dir, NULL}};
    uint8_t id[16];
    int current = kvi_current_read(dir, id, &known.manifest_no), err = current;

    if (current == KV_ENOENT || current == KV_ECORRUPT)
        err = kvi_lsm_foreign_check(dir, path, current, false);
    known.prover.store_id = current ? NULL : id;
    kvi_dir_listing_init(out, mem);
    if (!err)
        err = list_own(&known, out);
    if (err || !current || (out->count > 1 && kvi_dir_entries_have(out->files, out->count, &lock)))
        return err;
    kvi_dir_listing_free(out);
    return kvi_error_set(KV_ENOENT, "cannot remove %s: it contains no store", path);
}

static int unlink_if_there(kvi_os_dir *dir, const char *name)
{
    int err = dir->ops->unlink(dir, name);

    return err == KV_ENOENT ? KV_OK : err;
}

/* Deletes the file LOCK or PLACE if it is empty. The store leaves these files empty, so a file with
 * contents belongs to another program. */
static int unlink_if_empty(kvi_os_dir *dir, const char *name)
{
    kvi_os_entry entry;
    int err = dir->ops->stat(dir, name, &entry);

    if (err || entry.type != KVI_OS_REGULAR || entry.size > 0)
        return err;
    return unlink_if_there(dir, name);
}

typedef struct kept_journals {
    kvi_dir_listing listing; /* the damaged logs and manifests, under their former names */
    int err;
} kept_journals;

static void note_kept_journal(void *user, const char *name)
{
    kept_journals *kept = user;
    const char *suffix = strrchr(name, '.');
    kvi_dir_entry f = {0, KVI_FILE_NAME_OTHER};
    kvi_file_name former;

    if (kept->err || !suffix || strcmp(suffix, KVI_LSM_KEPT_SUFFIX) != 0)
        return;
    (void)snprintf(former, sizeof former, "%.*s", (int)(suffix - name), name);
    f.kind = kvi_file_name_parse(former, &f.number);
    if (f.kind == KVI_FILE_NAME_IS_LOG || f.kind == KVI_FILE_NAME_IS_MANIFEST)
        kept->err = kvi_buf_append(&kept->listing.bytes, &f, sizeof f);
}

static int unlink_kept_journal(const kvi_lsm_prover *p, const kvi_dir_entry *f)
{
    char name[sizeof(kvi_file_name) + sizeof KVI_LSM_KEPT_SUFFIX];
    bool own;
    int err;

    kvi_dir_entry_name(f, name);
    memcpy(name + strlen(name), KVI_LSM_KEPT_SUFFIX, sizeof KVI_LSM_KEPT_SUFFIX);
    err = kvi_lsm_file_prove_renamed(p, f, name, &own);
    if (err == KV_ENOMEM || err == KV_EMFILE) /* after any other error, the file is left alone */
        return err;
    return own ? unlink_if_there(p->dir, name) : KV_OK;
}

/* Deletes the damaged logs and manifests that a salvage has kept, which no listing of the store
 * includes. Recognizing them may need the store's id in CURRENT, so they are deleted before
 * CURRENT. */
static int unlink_kept_journals(kvi_os_dir *dir, const kvi_mem *mem)
{
    kept_journals kept = {.err = KV_OK};
    uint64_t manifest_no;
    uint8_t id[16];
    int err = kvi_current_read(dir, id, &manifest_no);
    const kvi_lsm_prover prover = {mem, dir, err ? NULL : id};

    if (err && err != KV_ENOENT && err != KV_ECORRUPT)
        return err;
    kvi_dir_listing_init(&kept.listing, mem);
    err = dir->ops->list(dir, note_kept_journal, &kept);
    kvi_dir_listing_sort(&kept.listing);
    for (size_t i = 0; !err && i < kept.listing.count; i++)
        err = unlink_kept_journal(&prover, &kept.listing.files[i]);
    kvi_dir_listing_free(&kept.listing);
    return err ? err : kept.err;
}

static int unlink_all(kvi_os_dir *dir, const kvi_dir_listing *l)
{
    int err = unlink_if_there(dir, KVI_FILE_NAME_CURRENT);

    if (!err)
        err = dir->ops->sync(dir);
    if (!err)
        err = unlink_if_empty(dir, KVI_FILE_NAME_BIRTH_MARK);
    if (!err)
        err = kvi_lsm_key_files_remove_receipts(dir);
    if (!err)
        err = kvi_lsm_ballast_remove(dir);
    for (size_t i = 0; !err && i < l->count; i++) {
        kvi_file_name name;

        if (l->files[i].kind == KVI_FILE_NAME_IS_LOCK ||
            l->files[i].kind == KVI_FILE_NAME_IS_CURRENT)
            continue;
        kvi_dir_entry_name(&l->files[i], name);
        err = unlink_if_there(dir, name);
    }
    if (!err)
        err = dir->ops->sync(dir);
    return err ? err : unlink_if_empty(dir, KVI_FILE_NAME_LOCK);
}

/* Removes the store from an open directory. Checks that there is a store before it locks the
 * directory, because locking creates a file. Lists the files again afterwards, because another
 * process may have used the store meanwhile. */
static int remove_in(kvi_os_dir *dir, const kvi_mem *mem, const char *path)
{
    enum kvi_os_locked locked_by = KVI_OS_LOCKED_BY_OTHER;
    kvi_dir_listing listing;
    int err = list_store(dir, mem, path, &listing);

    if (err)
        return err;
    kvi_dir_listing_free(&listing);
    err = dir->ops->lock(dir, KVI_FILE_NAME_LOCK, &locked_by);
    if (err == KV_EINUSE && locked_by == KVI_OS_LOCKED_BY_US)
        return kvi_error_set(KV_EOPEN, "cannot remove %s: this process has opened it", path);
    if (!err)
        err = list_store(dir, mem, path, &listing);
    if (err)
        return err;
    err = unlink_kept_journals(dir, mem);
    if (!err)
        err = unlink_all(dir, &listing);
    kvi_dir_listing_free(&listing);
    return err;
}

int kvi_lsm_remove(kvi_os_fs *fs, const kvi_mem *mem, const char *path)
{
    kvi_os_dir *dir;
    bool made;
    int err = fs->ops->open_dir(fs, path, false, &made, &dir);

    if (err)
        return kvi_lsm_foreign_explain(fs, path, err);
    err = remove_in(dir, mem, path);
    /* Nothing was written through this handle, so an error loses nothing. */
    (void)dir->ops->close(dir);
    return err;
}
