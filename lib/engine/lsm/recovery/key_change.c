/*
 * The steps that a key change adds to recovery; see the header for the contract.
 */
#include "engine/lsm/recovery/key_change.h"

#include "engine/lsm/policy/requested.h"

int kvi_lsm_key_change_begin(kvi_lsm *l, const kvi_version *v)
{
    l->conversion.overdue = kvi_crypt_keyring(l->store.crypt) && kvi_lsm_old_bytes(l, v) > 0;
    if (l->read_only || !kvi_crypt_needs_change(l->store.crypt))
        return KV_OK;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            kvi_crypt_keep(l->store.crypt, v->level[level].files[i]->number);
    return kvi_crypt_change(l->store.crypt, l->store.id, l->first_file);
}

bool kvi_lsm_key_change_is_begun(const kvi_lsm *l)
{
    return kvi_crypt_newest_from(l->store.crypt) == l->first_file;
}

int kvi_lsm_key_change_unlink(kvi_lsm *l, const kvi_dir_entry *f, const char *name)
{
    /* The size is 1, so that a table of unknown size still counts as not deleted. */
    kvi_os_entry table = {.size = 1};
    int r = l->dir->ops->unlink(l->dir, name);

    if (f->kind != KVI_FILE_NAME_IS_TABLE || !kvi_crypt_is_old(l->store.crypt, f->number))
        return r;
    if (r < 0)
        (void)l->dir->ops->stat(l->dir, name, &table);
    atomic_fetch_add(&l->conversion.left, table.size);
    kvi_lsm_conversion_deleted(l, table.size, r);
    return r;
}

/** Returns whether f may be a log or a manifest. A file with a temporary name may be one, too. */
static bool may_be_journal(const kvi_dir_entry *f)
{
    return f->kind == KVI_FILE_NAME_IS_LOG || f->kind == KVI_FILE_NAME_IS_MANIFEST ||
           f->kind == KVI_FILE_NAME_IS_NEW;
}

/** Counts the bytes of the files that are not encrypted with the newest key, for a read-only store.
 *  Such a store deletes no unused files, so all such files count, whether or not they are in
 *  use. */
static void count_old_files(kvi_lsm *l, const kvi_dir_listing *files)
{
    bool all = kvi_crypt_needs_change(l->store.crypt);
    uint64_t bytes = 0;

    for (const kvi_dir_entry *f = files->files; f < files->files + files->count; f++) {
        kvi_os_entry file = {.size = 1}; /* if stat fails, count the file as 1 byte, not as 0 */
        kvi_file_name name;

        if ((f->kind != KVI_FILE_NAME_IS_TABLE && !may_be_journal(f)) ||
            !(all || kvi_crypt_is_old(l->store.crypt, f->number)))
            continue;
        kvi_dir_entry_name(f, name);
        if (l->dir->ops->stat(l->dir, name, &file) != KV_ENOENT)
            bytes += file.size;
    }
    atomic_store(&l->conversion.left, kvi_max_u64(bytes, atomic_load(&l->conversion.left)));
}

int kvi_lsm_key_change_finish(kvi_lsm *l, const kvi_dir_listing *files)
{
    const kvi_crypt_keys keys = kvi_crypt_keys_of(l->store.crypt);
    int r;

    if (l->read_only)
        count_old_files(l, files);
    if (l->read_only || (keys.old_key.len == 0 && !keys.accepts_plain))
        return KV_OK;
    for (size_t i = 0; i < files->count; i++) {
        const kvi_dir_entry *f = &files->files[i];
        kvi_file_name name;

        if (!may_be_journal(f) || f->number >= kvi_crypt_newest_from(l->store.crypt))
            continue;
        kvi_dir_entry_name(f, name);
        if (kvi_os_dir_lookup(l->dir, name) != KV_ENOENT)
            return kvi_error_set(KV_EIO,
                                 "cannot complete the change of the store's key: %s could not be "
                                 "deleted; open the store again",
                                 name);
    }
    r = l->dir->ops->sync(l->dir);
    if (r == KV_OK && kvi_lsm_key_change_is_begun(l))
        kvi_os_log(&l->env, KV_LOG_INFO, "store-key-changed",
                   kvi_log_number("first-file", l->first_file));
    return r;
}

/* --- a full keyring -------------------------------------------------------------------------- */

/** Finds the old encryption secret whose tables have the fewest bytes, and returns the file number
 *  of one of these tables. Returns 0 if some secret has no table left, or if each secret has a
 *  table that cannot be rewritten. */
static uint64_t table_of_smallest_secret(kvi_lsm *l)
{
    uint64_t bytes[KVI_KEYRING_ENTRIES] = {0}, table[KVI_KEYRING_ENTRIES] = {0};
    kvi_version *v = kvi_lsm_version_current(l);
    uint32_t least = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];
            uint32_t s;

            if (!kvi_crypt_covers(l->store.crypt, f->number))
                continue;
            s = kvi_crypt_secret_of(l->store.crypt, f->number);
            bytes[s] = bytes[s] == UINT64_MAX || atomic_load(&f->incomplete) ? UINT64_MAX
                                                                             : bytes[s] + f->size;
            table[s] = bytes[s] == UINT64_MAX ? 0 : f->number;
        }
    kvi_version_unref(v);
    for (uint32_t s = 1; s < KVI_KEYRING_ENTRIES - 1; s++)
        least = bytes[s] < bytes[least] ? s : least;
    return table[least];
}

typedef struct rewrite {
    kvi_lsm_waiter waiter;
    kvi_os_event done;
} rewrite;

static void wake(kvi_lsm_waiter *waiter, int result)
{
    kvi_os_event_set(&KVI_CONTAINER_OF(waiter, rewrite, waiter)->done, result);
}

int kvi_lsm_key_change_free_secret(kvi_lsm *l)
{
    int err = KV_OK;

    /* Suspend all other compactions until the store closes, so that the application does not wait
     * for them. */
    kvi_lsm_request_hold(l);
    for (uint64_t table; !err && (table = table_of_smallest_secret(l)) != 0;) {
        kvi_lsm_request r = {.table = table};
        rewrite w = {.waiter.wake = wake};

        kvi_os_event_init(&w.done);
        err = kvi_lsm_request_step(l, &r, &w.waiter);
        if (err == KVI_PENDING && (err = kvi_os_event_wait(&w.done, l->env.exec)) < 0)
            err = kvi_lsm_restore_failure_detail(l, err);
        kvi_os_event_deinit(&w.done);
    }
    return err;
}
