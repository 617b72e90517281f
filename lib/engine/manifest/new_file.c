/*
 * Creates the files of a store; see the header for the contract.
 */
#include "engine/manifest/new_file.h"

uint64_t kvi_new_file_number(kvi_os_dir *dir, _Atomic uint64_t *next, kvi_file_name_fn *name_of)
{
    for (;;) {
        uint64_t number = atomic_fetch_add(next, 1);
        kvi_file_name name;

        name_of(name, number);
        if (kvi_os_dir_lookup(dir, name) != KV_OK)
            return number;
    }
}

int kvi_new_file_create(kvi_os_dir *dir, uint64_t number, kvi_os_file **out)
{
    kvi_file_name name;
    int err;

    kvi_file_name_new(name, number);
    err = dir->ops->open(dir, name, KVI_OS_CREATE, out);
    if (err != KV_EEXIST)
        return err;
    err = dir->ops->unlink(dir, name);
    return err ? err : dir->ops->open(dir, name, KVI_OS_CREATE, out);
}

int kvi_new_file_rename(kvi_os_dir *dir, const char *from, const char *to)
{
    int err = dir->ops->rename_new(dir, from, to);

    /* A failed rename may have taken effect. */
    if (err == KV_EIO && kvi_os_dir_lookup(dir, from) == KV_ENOENT)
        kvi_os_dir_unlink_quietly(dir, to);
    return err;
}

int kvi_new_file_name(kvi_os_dir *dir, uint64_t number, const char *name, kvi_os_file *file)
{
    kvi_file_name now;
    int err;

    kvi_file_name_new(now, number);
    err = kvi_new_file_rename(dir, now, name);
    if (!err && file && file->ops->renamed)
        file->ops->renamed(file, name);
    return err;
}

void kvi_new_file_abandon(kvi_os_dir *dir, uint64_t number)
{
    kvi_file_name name;

    kvi_file_name_new(name, number);
    kvi_os_dir_unlink_quietly(dir, name);
}
