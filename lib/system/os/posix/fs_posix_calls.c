/*
 * The calls on files of Linux, and their substitutes; see the header for the contract.
 */
#include "system/base/posix/extensions.h"

#include "system/os/posix/fs_posix_calls.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#else
#include <sys/param.h>

#include <sys/mount.h>
#endif

#include "system/base/hash.h"
#include "system/os/posix/refusal.h"

#define NO_REPLACE 1u   /* RENAME_NOREPLACE, which not every C library defines */
#define GET_SEALS  1034 /* F_GET_SEALS, which not every C library defines */

/* On macOS, fsync() leaves the data in the disk's cache. So fsync() is used only if the file system
 * lacks F_FULLFSYNC. After any other failure of F_FULLFSYNC, a successful fsync() would hide lost
 * data. A network file system reports a rejected write as EACCES or EPERM. */
int kvi_os_call_sync(int fd)
{
#ifdef F_FULLFSYNC
    if (fcntl(fd, F_FULLFSYNC) != -1)
        return 0;
    if (!kvi_os_is_refusal(errno) || errno == EACCES || errno == EPERM)
        return -1;
#endif
    return fsync(fd);
}

/* FUSE does not pass syncfs() on to its server, so fd itself is synced afterwards. Syncing fd is
 * also the fallback where syncfs() is not available. sync() is no suitable fallback, because it
 * waits for every mount of the machine. */
int kvi_os_call_sync_file_system(int fd)
{
#if KVI_LINUX
    if (syncfs(fd) < 0 && !kvi_os_is_refusal(errno))
        return -1;
#endif
    return kvi_os_call_sync(fd);
}

int kvi_os_call_rename_new(int dir_fd, const char *from, const char *to)
{
#if KVI_LINUX && defined(SYS_renameat2)
    return (int)syscall(SYS_renameat2, dir_fd, from, dir_fd, to, NO_REPLACE);
#else
    (void)dir_fd, (void)from, (void)to;
    errno = ENOSYS;
    return -1;
#endif
}

uint64_t kvi_os_call_changed_ns(const struct stat *st)
{
#ifdef __APPLE__
    const struct timespec *changed = &st->st_ctimespec;
#else
    const struct timespec *changed = &st->st_ctim;
#endif

    return (uint64_t)changed->tv_sec * KVI_SECOND_NS + (uint64_t)changed->tv_nsec;
}

void kvi_os_call_prefetch(int fd, off_t offset, size_t len)
{
#ifdef __APPLE__
    struct radvisory range = {.ra_offset = offset, .ra_count = (int)kvi_min_size(len, INT_MAX)};

    (void)fcntl(fd, F_RDADVISE, &range);
#else
    (void)posix_fadvise(fd, offset, (off_t)len, POSIX_FADV_WILLNEED);
#endif
}

void kvi_os_call_evict(int fd)
{
#if defined(__APPLE__) || defined(KVI_SUBSTITUTES)
    (void)fd;
#else
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
#endif
}

#if KVI_LINUX

/* Falls back to fsync() if a sandbox refuses fdatasync(). NFS and FUSE may report a lost write with
 * any errno, so an error counts as a refusal only if fdatasync(-1) fails with the same errno. */
int kvi_os_call_sync_data(int fd)
{
    int errnum = fdatasync(fd) < 0 ? errno : 0;

    if (kvi_os_is_refusal(errnum) && fdatasync(-1) < 0 && errno == errnum)
        return fsync(fd);
    errno = errnum;
    return errnum ? -1 : 0;
}

/* The f_type of fstatfs() alone does not identify a file system, because 9p reports the type of its
 * server's file system. So ext4 and XFS must also have a block device, which 9p lacks, and tmpfs is
 * recognized by its support for file seals. */
bool kvi_os_call_is_known_file_system(int fd)
{
    static const uint32_t ext4 = 0xef53, xfs = 0x58465342;
    struct statfs fs;
    struct stat st;

    if (fstat(fd, &st) < 0)
        return false;
    if (major(st.st_dev) == 0)
        return fcntl(fd, GET_SEALS) >= 0;
    return fstatfs(fd, &fs) == 0 && ((uint32_t)fs.f_type == ext4 || (uint32_t)fs.f_type == xfs);
}

/* POSIX and musl declare the request as an int, although Linux's ioctl request numbers need all 32
 * bits. */
#ifdef __GLIBC__
#define IOCTL_REQUEST(number) (number)
#else
#define IOCTL_REQUEST(number) ((int)(number))
#endif

/* The attributes of ioctl_iflags(2). <linux/fs.h> defines them, but in the amalgamation that header
 * would make fs_posix_file.c use calls that the C library may lack. */
#define GET_ATTRIBUTES   IOCTL_REQUEST(_IOR('f', 1, long))
#define SET_ATTRIBUTES   IOCTL_REQUEST(_IOW('f', 2, long))
#define NO_COPY_ON_WRITE 0x00800000

/* Makes btrfs overwrite the file's blocks in place, unless they have been cloned. btrfs accepts the
 * flag for this only for an empty file. */
static void write_in_place(int fd)
{
    static const uint32_t btrfs = 0x9123683e;
    struct statfs st;
    int flags = 0;

    if (fstatfs(fd, &st) < 0 || (uint32_t)st.f_type != btrfs ||
        ioctl(fd, GET_ATTRIBUTES, &flags) < 0)
        return;
    flags |= NO_COPY_ON_WRITE;
    /* If this fails, the file stays copy-on-write, so deleting keys may fail on a full disk. */
    (void)ioctl(fd, SET_ATTRIBUTES, &flags);
}

int kvi_os_call_allocate(int fd, off_t len)
{
    write_in_place(fd);
    return fallocate(fd, 0, 0, len);
}

int kvi_os_call_free_space(int fd, uint64_t *bytes)
{
    struct statvfs st;

    if (fstatvfs(fd, &st) < 0)
        return -1;
    /* A file system that reports no blocks does not limit its size, for example tmpfs without a
     * limit. */
    *bytes = st.f_blocks == 0 ? UINT64_MAX : (uint64_t)st.f_bavail * st.f_frsize;
    return 0;
}

/* Identifies the file by its creation time. On Linux no program can set that time, so each copy of
 * a file has a different one. The inode number is not used, because some file systems renumber
 * files at each mount. */
int kvi_os_call_birth(int dir_fd, const char *name, uint64_t *number)
{
#ifdef STATX_BTIME
    struct statx st;

    if (statx(dir_fd, name, AT_SYMLINK_NOFOLLOW, STATX_BTIME, &st) < 0)
        return -1;
    *number = st.stx_mask & STATX_BTIME
                  ? (uint64_t)st.stx_btime.tv_sec * KVI_SECOND_NS + st.stx_btime.tv_nsec
                  : 0;
#else
    (void)dir_fd, (void)name;
    *number = 0;
#endif
    return 0;
}

#else

/* FreeBSD's fdatasync() need not write the metadata that leads to the data. */
int kvi_os_call_sync_data(int fd)
{
    return kvi_os_call_sync(fd);
}

bool kvi_os_call_is_known_file_system(int fd)
{
    (void)fd;
    return false;
}

int kvi_os_call_allocate(int fd, off_t len)
{
#ifdef __APPLE__
    fstore_t space = {.fst_flags = F_ALLOCATEALL, .fst_posmode = F_PEOFPOSMODE, .fst_length = len};
    int errnum = fcntl(fd, F_PREALLOCATE, &space) == -1 || ftruncate(fd, len) < 0 ? errno : 0;
#else
    int errnum = posix_fallocate(fd, 0, len);
#endif

    errno = errnum;
    return errnum ? -1 : 0;
}

/* On macOS, fstatvfs() counts blocks in 32 bits. On FreeBSD, f_bavail is negative while root uses
 * its reserve. */
int kvi_os_call_free_space(int fd, uint64_t *bytes)
{
    struct statfs st;

    if (fstatfs(fd, &st) < 0)
        return -1;
    if (st.f_blocks == 0)
        *bytes = UINT64_MAX;
    else
        *bytes = (int64_t)st.f_bavail < 0 ? 0 : (uint64_t)st.f_bavail * (uint64_t)st.f_bsize;
    return 0;
}

#ifdef __linux__
#define BORN st_mtim /* equals the creation time if the file is never written */
#else
#define BORN st_birthtimespec
#endif

/* On these systems, a program that copies a file can copy its creation time, so *number, which
 * tells a file from its copies, also depends on the inode number. */
int kvi_os_call_birth(int dir_fd, const char *name, uint64_t *number)
{
    struct stat st;
    uint64_t ns;

    if (fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return -1;
    ns = (uint64_t)st.BORN.tv_sec * KVI_SECOND_NS + (uint64_t)st.BORN.tv_nsec;
    *number = st.BORN.tv_sec > 0 ? kvi_hash64(&ns, sizeof ns, st.st_ino) | 1 : 0;
    return 0;
}

#endif
