/*
 * Key files on POSIX: kvi_os_key_file_ops of os/fs.h.
 *
 * 1. The open of a named pipe waits for its writer, which may be a child that is not forked yet. So
 *    a key file is opened without kvi_os_fork_begin_fd_change(), which would make fork() wait for
 *    the open.
 * 2. A new file is written and synced under a temporary name. It gets its own name by a call that
 *    replaces no file, because another store may already depend on that file.
 */
#include "system/base/posix/extensions.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/os/posix/fork_handlers.h"
#include "system/os/posix/fs_posix_calls.h"
#include "system/os/posix/fs_posix_impl.h"
#include "system/os/posix/standard_descriptors.h"

#define LINKS_MAX   40 /* symbolic links in one path, as on Linux */
#define READ_FLAGS  (O_RDONLY | O_NOCTTY | O_CLOEXEC)
#define CREATE_MODE 0600

/** Memory for two paths, allocated on the heap because it is too large for the stack of some
 *  applications. */
typedef struct two_paths {
    char first[PATH_MAX], second[PATH_MAX];
} two_paths;

static const kvi_mem *mem_of(kvi_os_fs *fs)
{
    return KVI_CONTAINER_OF(fs, kvi_os_fs_posix, base)->mem;
}

static int open_key(const char *path, int flags)
{
    int fd;

    KVI_OS_RETRY(fd, KVI_OS_NEW_FD(openat(AT_FDCWD, path, flags, CREATE_MODE)));
    return fd;
}

static void close_key(int fd)
{
    int cancel = kvi_os_cancel_defer();

    (void)close(fd); /* nothing was written through it */
    kvi_os_cancel_restore(cancel);
}

/* --- reading -------------------------------------------------------------------------------- */

/* Returns a number that changes with the file. It uses ctime, because no program can set that time,
 * and each write or rename advances it. */
static uint64_t stamp_of(const struct stat *st)
{
    const uint64_t parts[] = {(uint64_t)st->st_dev, (uint64_t)st->st_ino, (uint64_t)st->st_size,
                              kvi_os_call_changed_ns(st)};

    return S_ISREG(st->st_mode) ? kvi_hash64(parts, sizeof parts, 0) | 1 : 0;
}

/* Returns 0 or an errno. On some systems /dev/stdin shares the position of the standard input, so a
 * second read of a regular file needs pread(2). */
static int read_all(int fd, bool has_offsets, uint8_t *buf, size_t cap, size_t *len)
{
    ssize_t n = 1;

    for (*len = 0; n > 0 && *len < cap; *len += (size_t)n) {
        if (has_offsets)
            KVI_OS_RETRY(n, pread(fd, buf + *len, cap - *len, (off_t)*len));
        if (!has_offsets || (n < 0 && errno == ESPIPE))
            KVI_OS_RETRY(n, read(fd, buf + *len, cap - *len));
        if (n < 0)
            return errno;
    }
    return 0;
}

static int posix_key_read(kvi_os_fs *fs, const kvi_os_key_file *file, void *buf, size_t cap,
                          size_t *len, uint64_t *stamp)
{
    int fd = open_key(file->path, READ_FLAGS), errnum;
    struct stat st;
    size_t got = 0;

    (void)fs;
    if (fd < 0)
        return kvi_os_posix_error(errno, "read %s", file->label);
    errnum = fstat(fd, &st) < 0 ? errno : read_all(fd, S_ISREG(st.st_mode), buf, cap, &got);
    close_key(fd);
    if (errnum)
        return kvi_os_posix_error(errnum, "read %s", file->label);
    *len = got;
    *stamp = stamp_of(&st);
    return KV_OK;
}

/* --- syncing -------------------------------------------------------------------------------- */

/* Returns whether errnum means that a sync is not possible here, as opposed to a failed sync. For
 * example, a mount may be read-only, and a directory may be searchable without being readable. A
 * link in /proc may name a file that is deleted, or not visible here. */
static bool has_no_sync(int errnum)
{
    return kvi_os_is_refusal(errnum) || errnum == EROFS || errnum == ENODEV || errnum == EBADF ||
           errnum == ENOENT;
}

/* Syncs a file or a directory, if it can be synced. Returns 0 or an errno. */
static int sync_path(const char *path, bool evicts)
{
    int fd = open_key(path, READ_FLAGS | O_NONBLOCK), rc = -1, errnum;

    if (fd >= 0)
        KVI_OS_RETRY(rc, kvi_os_call_sync(fd));
    errnum = rc == 0 || has_no_sync(errno) ? 0 : errno;
    if (rc == 0 && evicts)
        kvi_os_call_evict(fd);
    if (fd >= 0)
        close_key(fd);
    return errnum;
}

/* If the path component way[*at, end) is a symbolic link, replaces the component in `way` by the
 * link's target, and sets *at to the start of the target. Returns false otherwise, or if the result
 * would be too long. */
static bool follow_link(char way[PATH_MAX], char target[PATH_MAX], size_t *at, size_t end)
{
    size_t rest = strlen(way + end) + 1, kept;
    char after = way[end];
    ssize_t len;

    way[end] = '\0';
    len = readlinkat(AT_FDCWD, way, target, PATH_MAX);
    way[end] = after;
    if (len <= 0)
        return false;
    kept = target[0] == '/' ? 0 : *at;
    if (kept + (size_t)len + rest > PATH_MAX)
        return false;
    memmove(way + kept + len, way + end, rest);
    memcpy(way + kept, target, (size_t)len);
    *at = kept;
    return true;
}

/* Syncs the parent directory of each component of the path p->first. Overwrites that path. Returns
 * 0 or an errno. */
static int sync_directories(two_paths *p)
{
    char *way = p->first;
    int links = 0, errnum = 0;

    for (size_t at = 0; !errnum && way[at += strspn(way + at, "/")] != '\0';) {
        size_t end = at + strcspn(way + at, "/");

        (void)snprintf(p->second, sizeof p->second, "%.*s", (int)at, way);
        errnum = sync_path(at > 0 ? p->second : ".", false);
        if (links < LINKS_MAX && follow_link(way, p->second, &at, end))
            links++;
        else
            at = end;
    }
    return errnum;
}

static int posix_key_sync(kvi_os_fs *fs, const kvi_os_key_file *file)
{
    two_paths *p = kvi_mem_alloc(mem_of(fs), sizeof *p);
    int errnum = p ? sync_path(file->path, true) : ENOMEM;

    /* Make a relative path absolute, because the working directory and its parents may be new, and
     * need a sync too. */
    if (!errnum &&
        (file->path[0] == '/' || !getcwd(p->second, sizeof p->second) ||
         snprintf(p->first, sizeof p->first, "%s/%s", p->second, file->path) >= PATH_MAX))
        (void)snprintf(p->first, sizeof p->first, "%s", file->path);
    if (!errnum)
        errnum = sync_directories(p);
    kvi_mem_free(mem_of(fs), p);
    return errnum ? kvi_os_posix_error(errnum, "sync %s", file->label) : KV_OK;
}

/* --- creating ------------------------------------------------------------------------------- */

/* Renames, but fails with EEXIST if `to` exists. Returns 0 or an errno, and `from` may still exist
 * afterwards. If the file system has neither a non-replacing rename nor hard links, an empty file
 * claims the name first. */
static int publish(const char *from, const char *to)
{
    int rc;

    KVI_OS_RETRY(rc, kvi_os_call_rename_new(AT_FDCWD, from, to));
    if (rc < 0 && kvi_os_is_refusal(errno))
        KVI_OS_RETRY(rc, linkat(AT_FDCWD, from, AT_FDCWD, to, 0));
    if (rc == 0 || !kvi_os_is_refusal(errno))
        return rc == 0 ? 0 : errno;
    rc = open_key(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC);
    if (rc < 0)
        return errno;
    close_key(rc);
    KVI_OS_RETRY(rc, renameat(AT_FDCWD, from, AT_FDCWD, to));
    return rc == 0 ? 0 : errno;
}

/* If root has created the file fd, tries to change the file's owner to the owner of its
 * directory. */
static void give_to_owner(int fd, const char *dir, const char *name)
{
    int dir_fd = open_key(dir, READ_FLAGS | O_DIRECTORY);

    if (dir_fd < 0)
        return;
    (void)!kvi_os_posix_give_file(fd, dir_fd, name, -1);
    close_key(dir_fd);
}

/* Creates the key file. p->first is the path of its directory, p->second that of the temporary
 * file. */
static int create_in(const kvi_mem *mem, const kvi_os_key_file *file, const two_paths *p,
                     const char *temporary, kvi_slice key)
{
    kvi_os_file *f = kvi_os_posix_file_new(mem, p->first, temporary, true);
    int fd, err, closed, errnum;

    if (!f)
        return kvi_os_posix_error(ENOMEM, "create %s", file->label);
    kvi_os_fork_begin_fd_change();
    fd = kvi_os_fork_end_fd_change(open_key(p->second, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC));
    if (fd < 0) {
        err = kvi_os_posix_error(errno, "create %s", file->label);
        kvi_os_posix_file_free(f);
        return err;
    }
    kvi_os_posix_file_set(f, fd);
    give_to_owner(fd, p->first, temporary);
    err = f->ops->write(f, 0, key.data, key.len);
    if (!err)
        err = f->ops->sync(f);
    closed = f->ops->close(f);
    if (err || closed)
        err = kvi_error_set(err ? err : closed, "cannot create %s: %s", file->label,
                            kvi_error_detail());
    else if ((errnum = publish(p->second, file->path)) != 0)
        err = kvi_os_posix_error(errnum, "create %s", file->label);
    (void)unlinkat(AT_FDCWD, p->second, 0);
    return err;
}

static int posix_key_create(kvi_os_fs *fs, const kvi_os_key_file *file, const char *temporary,
                            kvi_slice key)
{
    const char *slash = strrchr(file->path, '/'), *dir = slash ? file->path : ".";
    int len = slash && slash > dir ? (int)kvi_min_size((size_t)(slash - dir), PATH_MAX) : 1, err;
    two_paths *p = kvi_mem_alloc(mem_of(fs), sizeof *p);

    if (!p)
        return kvi_os_posix_error(ENOMEM, "create %s", file->label);
    if (snprintf(p->first, sizeof p->first, "%.*s", len, dir) >= PATH_MAX ||
        snprintf(p->second, sizeof p->second, "%.*s/%s", len, dir, temporary) >= PATH_MAX)
        err = kvi_os_posix_error(ENAMETOOLONG, "create %s", file->label);
    else
        err = create_in(mem_of(fs), file, p, temporary, key);
    kvi_mem_free(mem_of(fs), p);
    return err;
}

const struct kvi_os_key_file_ops kvi_os_posix_key_file_ops = {posix_key_read, posix_key_sync,
                                                              posix_key_create};
