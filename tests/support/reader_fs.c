/*
 * See reader_fs.h.
 */
#include "support/reader_fs.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "system/base/check.h"
#include "system/base/error.h"

/** An open file or directory. */
typedef struct handle {
    union {
        kvi_os_file file;
        kvi_os_dir dir;
    } base;
    kvt_reader_fs *fs;
    void *inner;
    char name[KVI_OS_NAME_MAX + 1];
} handle;

static handle *wrap(kvt_reader_fs *fs, void *inner, const char *name)
{
    handle *h = calloc(1, sizeof *h);

    KVI_ASSERT(h);
    h->fs = fs;
    h->inner = inner;
    (void)snprintf(h->name, sizeof h->name, "%s", name);
    return h;
}

/** Runs the hook, and returns the object of the shared disk. name NULL: that of the handle. */
static void *enter(void *object, const char *name)
{
    handle *h = object;

    if (h->fs->before)
        h->fs->before(h->fs, name ? name : h->name);
    return h->inner;
}

static int file_read(kvi_os_file *file, uint64_t offset, void *buf, size_t len, size_t *got)
{
    kvi_os_file *f = enter(file, NULL);

    return f->ops->read(f, offset, buf, len, got);
}

static int file_size(kvi_os_file *file, uint64_t *bytes)
{
    kvi_os_file *f = enter(file, NULL);

    return f->ops->size(f, bytes);
}

static int file_close(kvi_os_file *file)
{
    kvi_os_file *f = enter(file, NULL);

    free(file);
    return f->ops->close(f);
}

static int refuse(kvi_os_dir *dir, const char *name)
{
    ((handle *)(void *)dir)->fs->refused++;
    return kvi_error_set(KV_EACCES, "%s: a reader may not change it", name);
}

static int dir_open(kvi_os_dir *dir, const char *name, enum kvi_os_open how, kvi_os_file **out)
{
    static const struct kvi_os_file_ops ops = {
        .read = file_read, .size = file_size, .close = file_close};
    kvi_os_dir *d = enter(dir, name);
    int err = how == KVI_OS_READ ? d->ops->open(d, name, how, out) : refuse(dir, name);

    if (!err) {
        *out = &wrap(((handle *)(void *)dir)->fs, *out, name)->base.file;
        (*out)->ops = &ops;
    }
    return err;
}

static int dir_rename(kvi_os_dir *dir, const char *from, const char *to)
{
    (void)to;
    return refuse(dir, from);
}

static int dir_lock(kvi_os_dir *dir, const char *name, enum kvi_os_locked *locked_by)
{
    *locked_by = KVI_OS_LOCKED_BY_OTHER;
    return refuse(dir, name);
}

static int dir_link(kvi_os_dir *dir, const char *name, kvi_os_dir *to)
{
    int err = kvi_os_dir_lookup(dir, name);

    (void)to; /* it is on another disk */
    return err ? err : KV_ENOTSUP;
}

static int dir_list(kvi_os_dir *dir, kvi_os_list_fn *fn, void *user)
{
    kvi_os_dir *d = enter(dir, NULL);

    return d->ops->list(d, fn, user);
}

static int dir_stat(kvi_os_dir *dir, const char *name, kvi_os_entry *out)
{
    kvi_os_dir *d = enter(dir, name);

    return d->ops->stat(d, name, out);
}

static int dir_close(kvi_os_dir *dir)
{
    kvi_os_dir *d = enter(dir, NULL);

    free(dir);
    return d->ops->close(d);
}

static int open_dir(kvi_os_fs *base, const char *path, bool create, bool *created, kvi_os_dir **out)
{
    static const struct kvi_os_dir_ops ops = {
        .open = dir_open,
        .rename = dir_rename,
        .unlink = refuse,
        .link = dir_link,
        .list = dir_list,
        .lock = dir_lock,
        .share = dir_lock,
        .close = dir_close,
        .stat = dir_stat,
        .rename_new = dir_rename,
    };
    kvt_reader_fs *fs = KVI_CONTAINER_OF(base, kvt_reader_fs, base);
    int err;

    if (strcmp(path, fs->path) != 0)
        return fs->own->ops->open_dir(fs->own, path, create, created, out);
    fs->refused += create;
    err = fs->shared->ops->open_dir(fs->shared, path, false, created, out);
    if (!err) {
        *out = &wrap(fs, *out, "")->base.dir;
        (*out)->ops = &ops;
    }
    return err;
}

void kvt_reader_fs_init(kvt_reader_fs *fs, const char *path, kvi_os_fs *shared, kvi_os_fs *own)
{
    static const struct kvi_os_fs_ops ops = {open_dir, NULL};

    *fs = (kvt_reader_fs){.base = {&ops}, .path = path, .shared = shared, .own = own};
}
