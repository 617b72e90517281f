/*
 * The owner of the files and directories that root creates. Without these rules, one session of
 * root would leave files that the user of the store cannot open.
 *
 * 1. A new file gets the user and the group of its directory. If the directory is root's and not
 *    writable for all, the file gets the user and the group of the lock file.
 * 2. A new directory gets the user and the group of its parent, unless users share the parent (the
 *    sticky bit).
 * 3. Only the descriptor of a new file or directory is used to change its owner, never its name.
 *    The owner of the directory could make a name lead to another file.
 * 4. Root may be unable to give a file away, as in a container or on NFS. That is an error only if
 *    it would lock the owner out: the lock file is the owner's, and the new file is private.
 *
 * Any thread.
 */
#include "system/base/posix/extensions.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "system/os/posix/fs_posix_impl.h"

/* Changes the owner of the file fd, which is `name` in dir_fd, to that of *owner. Returns 0 or an
 * errno. Undoes the change of owner if root lacks the capability to open the files of other
 * users. */
static int give(int fd, int dir_fd, const char *name, const struct stat *owner)
{
    int rc;

    KVI_OS_RETRY(rc, fchown(fd, owner->st_uid, owner->st_gid));
    if (rc < 0)
        return errno;
    if (faccessat(dir_fd, name, R_OK | W_OK, AT_EACCESS) == 0 || errno != EACCES)
        return 0;
    if (faccessat(AT_FDCWD, "/", F_OK, AT_EACCESS) < 0) /* the call itself is refused */
        return 0;
    KVI_OS_RETRY(rc, fchown(fd, 0, (gid_t)-1));
    return EACCES;
}

int kvi_os_posix_give_file(int fd, int dir_fd, const char *name, int lock_fd)
{
    struct stat owner, file, lock = {0};
    int errnum;

    if (geteuid() != 0)
        return 0;
    if (fstat(dir_fd, &owner) < 0 || fstat(fd, &file) < 0 ||
        (lock_fd >= 0 && fstat(lock_fd, &lock) < 0))
        return errno;
    if (owner.st_uid == 0 && !(owner.st_mode & S_IWOTH))
        owner = lock;
    if (owner.st_uid == 0 || owner.st_uid == file.st_uid)
        return 0;
    errnum = give(fd, dir_fd, name, &owner);
    return lock.st_uid == owner.st_uid && !(file.st_mode & (S_IWGRP | S_IWOTH)) ? errnum : 0;
}

void kvi_os_posix_give_dir(int fd)
{
    struct stat parent;

    if (fstatat(fd, "..", &parent, 0) == 0 && parent.st_uid != 0 && !(parent.st_mode & S_ISVTX))
        (void)give(fd, fd, ".", &parent);
}
