/*
 * The file system interface on POSIX: directories and names. See os/fs.h for the contract,
 * fs_posix_lock.c for the directory lock and fs_posix_file.c for the bytes of an open file.
 *
 * 1. Names are resolved relative to the directory's descriptor, and links are followed only for
 *    reading (follows_links). So no file outside of the directory is changed, even if the directory
 *    is moved. The path of the directory itself may contain links.
 * 2. A child of fork() closes every descriptor that is opened here (os/fork.h).
 */
#include "system/base/posix/extensions.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/clock.h"
#include "system/os/posix/fork_handlers.h"
#include "system/os/posix/fs_posix_calls.h"
#include "system/os/posix/fs_posix_impl.h"
#include "system/os/posix/standard_descriptors.h"

#define DIR_FLAGS  (O_RDONLY | O_DIRECTORY | O_CLOEXEC)
/* O_NONBLOCK: do not block if the name is a pipe. For regular files it matters only if another
 * process holds a lease on the file. */
#define FILE_FLAGS (O_NOFOLLOW | O_CLOEXEC | O_NONBLOCK)
#define FILE_BITS  0666 /* the bits of a directory's mode that its files inherit */

/* Longest wait for another process to give up a lease. The kernel revokes it after
 * /proc/sys/fs/lease-break-time, by default 45 s. */
#define LEASE_WAIT_MS (5 * KVI_MINUTE_MS)
#define LEASE_STEP_MS 5u

typedef struct posix_dir {
    kvi_os_dir base;
    const kvi_mem *mem;
    int fd;
    int lock_fd; /* -1: not locked */
    bool follows_links;
    mode_t file_mode; /* permissions of new files */
    char path[];      /* as passed to open_dir(); for error details */
} posix_dir;

static bool is_plain_name(const char *name)
{
    size_t len = strlen(name);

    return len > 0 && len <= KVI_OS_NAME_MAX && !strchr(name, '/') && strcmp(name, ".") != 0 &&
           strcmp(name, "..") != 0;
}

/* Calls openat(2) relative to the directory `at`, or to the working directory (AT_FDCWD). Forked
 * children close the descriptor. */
static int open_fd(int at, const char *path, int flags, mode_t mode)
{
    int fd;

    kvi_os_fork_begin_fd_change();
    KVI_OS_RETRY(fd, KVI_OS_NEW_FD(openat(at, path, flags, mode)));
    return kvi_os_fork_end_fd_change(fd);
}

/* Opens name. Files opened for reading do not update their access time if the system allows that,
 * because checking whether an update is due makes each read a little slower. Only the owner of a
 * file may use O_NOATIME. */
static int open_quietly(const posix_dir *d, const char *name, int flags)
{
#if KVI_LINUX
    if (flags == O_RDONLY) {
        int fd = open_fd(d->fd, name, flags | FILE_FLAGS | O_NOATIME, 0);

        if (fd >= 0 || !kvi_os_is_refusal(errno))
            return fd;
    }
#endif
    return open_fd(d->fd, name, flags | FILE_FLAGS, d->file_mode);
}

/* Waits while another process holds a lease on the file, as a blocking open(2) does. The first
 * attempt has made the kernel request the lease back. */
static int open_leased(const posix_dir *d, const char *name, int flags)
{
    int fd = open_quietly(d, name, flags);

    for (unsigned ms = 0; fd < 0 && errno == EWOULDBLOCK && ms < LEASE_WAIT_MS;
         ms += LEASE_STEP_MS) {
        kvi_os_clock *clock = kvi_os_clock_real();

        clock->sleep_ns(clock, LEASE_STEP_MS * KVI_MS_NS);
        fd = open_quietly(d, name, flags);
    }
    return fd;
}

/* If root has created the new file fd, gives it to the owner of the store in d. If that fails,
 * closes and removes the file. Returns fd or a KV_E code, which is negative. */
static int give_file(const posix_dir *d, const char *name, int fd)
{
    int errnum = kvi_os_posix_give_file(fd, d->fd, name, d->lock_fd);

    if (!errnum)
        return fd;
    (void)kvi_os_fork_close(fd);
    (void)unlinkat(d->fd, name, 0);
    return kvi_os_posix_error(errnum, "give %s/%s to the owner of the store (run as that user)",
                              d->path, name);
}

/* Returns whether a symbolic link may be followed. A link that belongs to another user is followed
 * only to a file that the same user owns. Otherwise the owner of a store could make root copy any
 * file into a backup. */
static bool may_follow(const struct stat *link, const struct stat *file)
{
    return S_ISLNK(link->st_mode) && S_ISREG(file->st_mode) &&
           (link->st_uid == 0 || link->st_uid == geteuid() || link->st_uid == file->st_uid);
}

/* Opens the target of a symbolic link for reading. Returns a descriptor or a negative KV_E code.
 * The check before the open avoids opening a device. The check after it catches a link that has
 * changed meanwhile. */
static int open_target(const posix_dir *d, const char *name)
{
    struct stat link, file;

    if (fstatat(d->fd, name, &link, AT_SYMLINK_NOFOLLOW) < 0 || fstatat(d->fd, name, &file, 0) < 0)
        return kvi_os_posix_error(errno, "follow the link %s/%s", d->path, name);
    if (may_follow(&link, &file)) {
        int fd = open_fd(d->fd, name, O_RDONLY | O_NOCTTY | (FILE_FLAGS & ~O_NOFOLLOW), 0);

        if (fd < 0)
            return kvi_os_posix_error(errno, "open %s/%s", d->path, name);
        if (fstat(fd, &file) == 0 && may_follow(&link, &file))
            return fd;
        (void)kvi_os_fork_close(fd);
    }
    return kvi_error_set(
        KV_EIO,
        "cannot follow the link %s/%s: its target is not a regular file of the link's owner",
        d->path, name);
}

/* Opens the regular file name in d. Returns its descriptor or a KV_E code, which is negative. */
static int open_name(posix_dir *d, const char *name, int flags)
{
    struct stat st;
    int fd, err;

    KVI_ASSERT(is_plain_name(name));
    /* Try O_EXCL first, because only that shows whether the file is new and needs its owner set. */
    fd = open_leased(d, name, flags & O_CREAT ? flags | O_EXCL : flags);
    if (fd >= 0 && flags & O_CREAT)
        return give_file(d, name, fd);
    if (fd < 0 && errno == EEXIST && !(flags & O_EXCL))
        fd = open_leased(d, name, flags);
    /* FreeBSD reports a symbolic link as EMLINK. */
    if (fd < 0 && (errno == ELOOP || errno == EMLINK))
        return d->follows_links && flags == O_RDONLY
                   ? open_target(d, name)
                   : kvi_error_set(KV_EIO,
                                   "cannot open %s/%s: it is a symbolic link, which needs "
                                   "KV_READ_ONLY; to write, copy the store with cp -rL",
                                   d->path, name);
    if (fd < 0)
        return kvi_os_posix_error(errno, "open %s/%s", d->path, name);
    if (fstat(fd, &st) < 0)
        err = kvi_os_posix_error(errno, "stat %s/%s", d->path, name);
    else if (!S_ISREG(st.st_mode))
        err = kvi_error_set(KV_EIO, "cannot open %s/%s: it is not a regular file", d->path, name);
    else
        return fd;
    (void)kvi_os_fork_close(fd);
    return err;
}

static int posix_open(kvi_os_dir *base, const char *name, enum kvi_os_open how, kvi_os_file **out)
{
    static const int flags[] = {
        [KVI_OS_READ] = O_RDONLY,
        [KVI_OS_WRITE] = O_RDWR,
        [KVI_OS_CREATE] = O_RDWR | O_CREAT | O_EXCL,
    };
    posix_dir *d = (posix_dir *)(void *)base;
    kvi_os_file *f = kvi_os_posix_file_new(d->mem, d->path, name, how != KVI_OS_READ);
    int fd;

    if (!f)
        return kvi_error_set(KV_ENOMEM, "cannot open %s/%s: out of memory", d->path, name);
    fd = open_name(d, name, flags[how]);
    if (fd < 0) {
        kvi_os_posix_file_free(f);
        return fd;
    }
    kvi_os_posix_file_set(f, fd);
    *out = f;
    return KV_OK;
}

static int posix_rename(kvi_os_dir *base, const char *from, const char *to)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int rc;

    KVI_ASSERT(is_plain_name(from) && is_plain_name(to));
    KVI_OS_RETRY(rc, renameat(d->fd, from, d->fd, to));
    return rc < 0 ? kvi_os_posix_error(errno, "rename %s/%s to %s", d->path, from, to) : KV_OK;
}

/* Older kernels, some sandboxes and some file systems, such as NFS, refuse RENAME_NOREPLACE. */
static int posix_rename_new(kvi_os_dir *base, const char *from, const char *to)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int rc;

    KVI_ASSERT(is_plain_name(from) && is_plain_name(to));
    KVI_OS_RETRY(rc, kvi_os_call_rename_new(d->fd, from, to));
    if (rc == 0)
        return KV_OK;
    if (!kvi_os_is_refusal(errno))
        return kvi_os_posix_error(errno, "rename %s/%s to %s", d->path, from, to);
    return kvi_os_dir_check_and_rename(base, from, to);
}

static int posix_stat(kvi_os_dir *base, const char *name, kvi_os_entry *out)
{
    posix_dir *d = (posix_dir *)(void *)base;
    struct stat st;
    int rc;

    KVI_ASSERT(is_plain_name(name) || strcmp(name, KVI_OS_NAME_SELF) == 0);
    KVI_OS_RETRY(rc, fstatat(d->fd, name, &st, d->follows_links ? 0 : AT_SYMLINK_NOFOLLOW));
    if (rc < 0 && errno != ENOENT && errno != ELOOP)
        return kvi_os_posix_error(errno, "stat %s/%s", d->path, name);
    *out = (kvi_os_entry){.type = KVI_OS_ABSENT};
    if (rc < 0)
        return KV_OK;
    out->type = S_ISREG(st.st_mode) ? KVI_OS_REGULAR : KVI_OS_SPECIAL;
    out->links = st.st_nlink;
    out->id = st.st_ino;
    out->changed_ns = kvi_os_call_changed_ns(&st);
    if (S_ISLNK(st.st_mode) && fstatat(d->fd, name, &st, 0) < 0)
        return KV_OK;
    out->size = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
    return KV_OK;
}

static int posix_unlink(kvi_os_dir *base, const char *name)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int rc;

    KVI_ASSERT(is_plain_name(name));
    KVI_OS_RETRY(rc, unlinkat(d->fd, name, 0));
    return rc < 0 ? kvi_os_posix_error(errno, "remove %s/%s", d->path, name) : KV_OK;
}

/* Returns whether hard links are impossible here: different file systems, no support for links, too
 * many links to the file, or a file of another user (Linux's protected_hardlinks). */
static bool cannot_link(int errnum)
{
    return errnum == EXDEV || errnum == EMLINK || kvi_os_is_refusal(errnum);
}

/* Returns whether other users have the same permissions on the file as on a new file in the
 * directory `to`. The lock file of `to` serves as the example of a new file, because no thread can
 * read the umask without changing it. */
static bool has_rights_of_new(const posix_dir *d, const char *name, const posix_dir *to)
{
    struct stat file, lock;

    if (fstatat(d->fd, name, &file, AT_SYMLINK_NOFOLLOW) < 0)
        return true;           /* linkat() will report the error */
    if (S_ISLNK(file.st_mode)) /* the new name would be a symbolic link, too */
        return false;
    if (to->lock_fd < 0 || fstat(to->lock_fd, &lock) < 0)
        return true;
    if (geteuid() == 0 && lock.st_uid != 0 && file.st_uid != lock.st_uid)
        return false;
    return ((file.st_mode ^ lock.st_mode) & (S_IRWXG | S_IRWXO)) == 0 &&
           (file.st_gid == lock.st_gid || !(lock.st_mode & S_IRWXG));
}

static int posix_link(kvi_os_dir *base, const char *name, kvi_os_dir *to_base)
{
    posix_dir *d = (posix_dir *)(void *)base;
    posix_dir *to = (posix_dir *)(void *)to_base;
    int rc;

    KVI_ASSERT(is_plain_name(name) && to->base.ops == d->base.ops);
    if (!has_rights_of_new(d, name, to))
        return kvi_error_set(KV_ECONFLICT,
                             "%s/%s has another mode, owner or group than the files of %s", d->path,
                             name, to->path);
    KVI_OS_RETRY(rc, linkat(d->fd, name, to->fd, name, 0));
    if (rc < 0 && cannot_link(errno))
        return kvi_error_set(KV_ENOTSUP, "cannot hard-link files from %s to %s", d->path, to->path);
    return rc < 0 ? kvi_os_posix_error(errno, "link %s/%s to %s", d->path, name, to->path) : KV_OK;
}

/* Calls fn for each name. Returns 0 or an errno. */
static int read_names(DIR *stream, kvi_os_list_fn *fn, void *user)
{
    const struct dirent *entry;

    for (;;) {
        errno = 0;
        entry = readdir(stream);
        if (!entry)
            return errno;
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            fn(user, entry->d_name);
    }
}

/* Opens a new descriptor, because a duplicate would share its read position in the directory with
 * the original. */
static int posix_list(kvi_os_dir *base, kvi_os_list_fn *fn, void *user)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int cancel = kvi_os_cancel_defer();
    int fd = open_fd(d->fd, ".", DIR_FLAGS, 0);
    DIR *stream = fd >= 0 ? fdopendir(fd) : NULL;
    int errnum = stream ? read_names(stream, fn, user) : errno;

    if (stream) {
        kvi_os_fork_begin_fd_change();
        kvi_os_fork_set_close(fd, false);
        (void)closedir(stream);
        (void)kvi_os_fork_end_fd_change(-1);
    } else if (fd >= 0) {
        (void)kvi_os_fork_close(fd);
    }
    kvi_os_cancel_restore(cancel);
    return errnum ? kvi_os_posix_error(errnum, "list %s", d->path) : KV_OK;
}

static int sync_fd(int fd, const char *what, const char *path)
{
    int rc;

    KVI_OS_RETRY(rc, kvi_os_call_sync(fd));
    return rc < 0 ? kvi_os_posix_error(errno, "sync %s %s", what, path) : KV_OK;
}

static int posix_dir_sync(kvi_os_dir *base)
{
    posix_dir *d = (posix_dir *)(void *)base;

    return sync_fd(d->fd, "directory", d->path);
}

/* Opens the lock file with these flags and locks it with take(). */
static int lock_with(posix_dir *d, const char *name, int flags, enum kvi_os_locked *locked_by,
                     int (*take)(int fd, int dir_fd, const char *dir_path, const char *name,
                                 enum kvi_os_locked *locked_by))
{
    int fd, err;

    KVI_ASSERT(d->lock_fd < 0);
    err = kvi_os_posix_begin_lock(d->fd, flags == O_RDONLY, d->path, locked_by);
    fd = err ? err : open_name(d, name, flags);
    if (fd < 0)
        return fd;
    err = take(fd, d->fd, d->path, name, locked_by);
    if (err)
        (void)kvi_os_fork_close(fd);
    else
        d->lock_fd = fd;
    return err;
}

static int posix_lock(kvi_os_dir *base, const char *name, enum kvi_os_locked *locked_by)
{
    return lock_with((posix_dir *)(void *)base, name, O_RDWR | O_CREAT, locked_by,
                     kvi_os_posix_lock);
}

static int posix_share(kvi_os_dir *base, const char *name, enum kvi_os_locked *locked_by)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int err = lock_with(d, name, O_RDONLY, locked_by, kvi_os_posix_share);
    int writer = err == KV_ENOENT ? kvi_os_posix_find_writer(d->fd, d->path, locked_by) : KV_OK;

    return writer ? writer : err;
}

static int posix_dir_close(kvi_os_dir *base)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int err = KV_OK;

    if (d->lock_fd >= 0)
        kvi_os_posix_unlock(d->lock_fd, d->fd);
    if (kvi_os_fork_close(d->fd) < 0 && errno != EINTR)
        err = kvi_os_posix_error(errno, "close directory %s", d->path);
    kvi_mem_free(d->mem, d);
    return err;
}

static int posix_free_space(kvi_os_dir *base, uint64_t *bytes)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int rc;

    KVI_OS_RETRY(rc, kvi_os_call_free_space(d->fd, bytes));
    return rc < 0 ? kvi_os_posix_error(errno, "get the free space of %s", d->path) : KV_OK;
}

static int posix_probe(kvi_os_dir *base, const char *name, uint64_t most, bool may_write,
                       uint64_t *bytes)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int fd = open_name(d, name, O_RDWR | O_CREAT | O_EXCL), err;

    if (fd < 0)
        return fd;
    err = kvi_os_posix_probe(fd, d->path, most, may_write, bytes);
    (void)kvi_os_fork_close(fd);
    kvi_os_dir_unlink_quietly(base, name);
    return err;
}

static int posix_birth(kvi_os_dir *base, const char *name, uint64_t *number)
{
    posix_dir *d = (posix_dir *)(void *)base;
    int rc;

    KVI_ASSERT(is_plain_name(name));
    KVI_OS_RETRY(rc, kvi_os_call_birth(d->fd, name, number));
    if (rc < 0 && !kvi_os_is_refusal(errno))
        return kvi_os_posix_error(errno, "stat %s/%s", d->path, name);
    if (rc < 0)
        *number = 0;
    return KV_OK;
}

static int sync_file_system(int fd, const char *path)
{
    int rc;

    KVI_OS_RETRY(rc, kvi_os_call_sync_file_system(fd));
    return rc < 0 ? kvi_os_posix_error(errno, "sync the file system of directory %s", path) : KV_OK;
}

/* Syncs the directory entry of fd by syncing the parent directory. If this user may not read the
 * parent, it cannot be opened, and the whole file system is synced instead. */
static int sync_parent(int fd, const char *path)
{
    int parent = open_fd(fd, "..", DIR_FLAGS, 0), err;

    if (parent < 0 && kvi_os_is_refusal(errno))
        return sync_file_system(fd, path);
    if (parent < 0)
        return kvi_os_posix_error(errno, "open the parent of directory %s", path);
    err = sync_fd(parent, "the parent of directory", path);
    (void)kvi_os_fork_close(parent);
    return err;
}

/* Does nothing for a mount point. The name of a mount point is not a part of the mounted file
 * system, and the parent directory may be on a file system that cannot be synced. */
static int posix_sync_name(kvi_os_dir *base)
{
    posix_dir *d = (posix_dir *)(void *)base;
    struct stat own, parent;

    if (fstat(d->fd, &own) == 0 && fstatat(d->fd, "..", &parent, 0) == 0 &&
        own.st_dev != parent.st_dev)
        return KV_OK;
    return sync_parent(d->fd, d->path);
}

static const struct kvi_os_dir_ops dir_ops = {
    posix_open,     posix_rename,    posix_unlink, posix_link,       posix_list,
    posix_dir_sync, posix_lock,      posix_share,  posix_dir_close,  posix_free_space,
    posix_birth,    posix_sync_name, posix_stat,   posix_rename_new, posix_probe,
};

/* Opens path, which was just created, and syncs its parent. Returns a descriptor or a KV_E code,
 * which is negative. */
static int open_made(const char *path)
{
    int fd = open_fd(AT_FDCWD, path, DIR_FLAGS, 0), err;

    if (fd < 0)
        return kvi_os_posix_error(errno, "open directory %s", path);
    err = sync_parent(fd, path);
    if (!err)
        return fd;
    (void)kvi_os_fork_close(fd);
    return err;
}

/* Opens path, and creates it first if it is missing and `create` is set. Returns a descriptor or a
 * KV_E code, which is negative. */
static int open_path(const char *path, bool create, mode_t mode, bool *made)
{
    int fd, rc;

    *made = false;
    fd = open_fd(AT_FDCWD, path, DIR_FLAGS, 0);
    if (fd >= 0)
        return fd;
    if (errno != ENOENT || !create)
        return kvi_os_posix_error(errno, "open directory %s", path);
    KVI_OS_RETRY(rc, mkdir(path, mode));
    if (rc < 0 && errno != EEXIST)
        return kvi_os_posix_error(errno, "create directory %s", path);
    *made = rc == 0;
    fd = open_made(path);
    if (fd < 0 && *made)
        (void)rmdir(path);
    return fd;
}

static void note_not_empty(void *user, const char *name)
{
    (void)name;
    *(bool *)user = false;
}

/* If root has created the directory, changes its owner to the owner of the parent directory. That
 * owner may meanwhile have put another directory in its place, so the directory is given away only
 * if it is still empty. */
static void give_dir(posix_dir *d)
{
    bool empty = true;

    if (geteuid() == 0 && posix_list(&d->base, note_not_empty, &empty) == KV_OK && empty)
        kvi_os_posix_give_dir(d->fd);
}

static int posix_open_dir(kvi_os_fs *base, const char *path, bool create, bool *created,
                          kvi_os_dir **out)
{
    kvi_os_fs_posix *fs = (kvi_os_fs_posix *)(void *)base;
    size_t cap = strlen(path) + 1;
    mode_t mode = fs->use_umask ? 0777 : 0700;
    posix_dir *d;
    int fd;
    bool made;

    if (cap == 1)
        return kvi_error_set(KV_EINVAL, "path is empty");
    d = kvi_mem_zalloc(fs->mem, 1, sizeof *d + cap);
    if (!d)
        return kvi_error_set(KV_ENOMEM, "cannot open directory %s: out of memory", path);
    fd = open_path(path, create, mode, &made);
    if (fd < 0) {
        kvi_mem_free(fs->mem, d);
        return fd;
    }
    d->base.ops = &dir_ops;
    d->mem = fs->mem;
    d->fd = fd;
    d->lock_fd = -1;
    d->follows_links = fs->follows_links;
    d->file_mode = mode & FILE_BITS;
    memcpy(d->path, path, cap);
    if (made)
        give_dir(d);
    *created = made;
    *out = &d->base;
    return KV_OK;
}

void kvi_os_fs_posix_init(kvi_os_fs_posix *fs, const kvi_mem *mem)
{
    static const struct kvi_os_fs_ops ops = {posix_open_dir, &kvi_os_posix_key_file_ops};

    *fs = (kvi_os_fs_posix){.base = {&ops}, .mem = mem};
}

void kvi_os_posix_remove_empty_dir(const char *path)
{
    (void)rmdir(path);
}
