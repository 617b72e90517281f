/*
 * Key files on the simulated disk: kvi_os_key_file_ops of os/fs.h.
 *
 * A path is a directory and a name, split at the last '/'; without one, the directory is ".". Each
 * step is a call of the directory or of the file, so it counts as a mutation, and can fail like any
 * other call.
 */
#include <stdio.h>
#include <string.h>

#include "sim/sim_disk.h"
#include "system/base/error.h"
#include "system/base/hash.h"

#define DIR_PATH_MAX 256u

/** The open directory of a key file, and the open file. Each is NULL until it has been opened. */
typedef struct place {
    kvi_os_dir *dir;
    kvi_os_file *file;
    const char *name;
} place;

static int enter(kvi_os_fs *fs, const kvi_os_key_file *file, place *p)
{
    const char *slash = strrchr(file->path, '/');
    char path[DIR_PATH_MAX] = ".";
    int len = slash ? (int)(slash - file->path) : 0;

    *p = (place){.name = slash ? slash + 1 : file->path};
    if (len >= (int)sizeof path || !*p->name || strlen(p->name) > KVI_OS_NAME_MAX)
        return kvi_error_set(KV_EINVAL, "the simulated disk cannot have that name");
    if (slash)
        (void)snprintf(path, sizeof path, "%.*s", len, file->path);
    return fs->ops->open_dir(fs, path, false, NULL, &p->dir);
}

/* Closes what is open, and returns err. All written data was synced, so a close loses nothing. */
static int leave(place *p, int err, const char *action, const kvi_os_key_file *file)
{
    if (p->file)
        (void)p->file->ops->close(p->file);
    if (p->dir)
        (void)p->dir->ops->close(p->dir);
    return err ? kvi_error_set(err, "cannot %s %s: %s (simulated)", action, file->label,
                               kvi_error_name(err))
               : KV_OK;
}

static uint64_t stamp_of(kvi_os_file *f)
{
    const kvi_sim_inode *node = KVI_CONTAINER_OF(f, kvi_sim_file_handle, base)->node;

    return kvi_mix64(node->born + node->changed) | 1;
}

static int key_read(kvi_os_fs *fs, const kvi_os_key_file *file, void *buf, size_t cap, size_t *len,
                    uint64_t *stamp)
{
    place p;
    int err = enter(fs, file, &p);

    if (!err)
        err = p.dir->ops->open(p.dir, p.name, KVI_OS_READ, &p.file);
    if (!err)
        err = p.file->ops->read(p.file, 0, buf, cap, len);
    if (!err)
        *stamp = stamp_of(p.file);
    return leave(&p, err, "read", file);
}

static int key_sync(kvi_os_fs *fs, const kvi_os_key_file *file)
{
    place p;
    int err = enter(fs, file, &p);

    if (!err)
        err = p.dir->ops->open(p.dir, p.name, KVI_OS_READ, &p.file);
    if (err == KV_ENOENT)
        return leave(&p, KV_OK, "sync", file);
    if (!err)
        err = p.file->ops->sync(p.file);
    if (!err) {
        p.file->ops->evict(p.file);
        err = p.dir->ops->sync(p.dir);
    }
    if (!err)
        err = kvi_os_dir_sync_name(p.dir);
    return leave(&p, err, "sync", file);
}

static int key_create(kvi_os_fs *fs, const kvi_os_key_file *file, const char *temporary,
                      kvi_slice key)
{
    place p;
    int err = enter(fs, file, &p);

    if (!err)
        err = p.dir->ops->open(p.dir, temporary, KVI_OS_CREATE, &p.file);
    if (!err)
        err = p.file->ops->write(p.file, 0, key.data, key.len);
    if (!err)
        err = p.file->ops->sync(p.file);
    if (!err)
        err = p.dir->ops->rename_new(p.dir, temporary, p.name);
    if (err && p.file)
        kvi_os_dir_unlink_quietly(p.dir, temporary);
    return leave(&p, err, "create", file);
}

const struct kvi_os_key_file_ops kvi_sim_key_file_ops = {key_read, key_sync, key_create};
