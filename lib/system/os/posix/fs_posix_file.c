/*
 * An open file on a POSIX file system: reads, writes and syncs. See os/fs.h for the contract and
 * fs_posix.c for opening.
 *
 * 1. fd is open from kvi_os_posix_file_set() until close. Its position and flags never change, so
 *    threads can share it.
 * 2. Only the functions of kvi_os_map_ops use a mapping, because an access to it can raise SIGBUS
 *    in the host application's thread.
 * 3. No write exceeds the process's file size limit (RLIMIT_FSIZE), which would raise SIGXFSZ in
 *    the host application's thread. Each write reads the limit again, except an append without
 *    sync: a second system call would slow such an append down, so the append reads the limit once
 *    for each LIMIT_STEP of a file.
 */
#include "system/base/posix/extensions.h"

#include "system/os/posix/fs_posix_impl.h"

#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

/* preadv2() and pwritev2() exist if the C library itself defines RWF_NOWAIT. A definition of that
 * macro in the kernel's <linux/fs.h> would say nothing about the C library. */
#if KVI_LINUX && defined(RWF_NOWAIT)
#define HAS_RW_FLAGS
#endif

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/posix/errno_text.h"
#include "system/os/posix/fork_handlers.h"
#include "system/os/posix/fs_posix_calls.h"

#define LIMIT_STEP ((uint64_t)1 << 20)
/* Leading bytes of a record that distinguish it from older data; they include its checksum. */
#define HEAD_LEN   16u
/* Bytes of zeros per write; larger writes create larger units in the page cache. */
#define ZEROS      4096u

typedef struct posix_file {
    kvi_os_file base;
    const kvi_mem *mem;
    int fd;
    bool writable;
    bool is_known; /* the file is writable, and kvi_os_call_is_known_file_system() holds */
    kvi_os_posix_map map;
    _Atomic bool plain;           /* the system has refused RWF_DSYNC */
    _Atomic uint64_t writable_to; /* the file size limit has been checked up to this offset */
    char path[];                  /* for error messages; has space for the longest file name */
} posix_file;

/* Limits the length of one read or write. macOS refuses a longer transfer. Linux shortens it by
 * itself. */
static size_t per_call(size_t len)
{
    return KVI_LINUX ? len : kvi_min_size(len, INT_MAX);
}

static int code_of(int errnum)
{
    switch (errnum) {
    case ENOENT:
        return KV_ENOENT;
    case EEXIST:
        return KV_EEXIST;
    case ENOTDIR:
        return KV_ENOTDIR;
    case EACCES:
    case EPERM:
    case EROFS:
        return KV_EACCES;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
        return KV_ENOSPC;
    case EMFILE:
    case ENFILE:
        return KV_EMFILE;
    case ENOMEM:
        return KV_ENOMEM;
    case ENAMETOOLONG:
        return KV_EINVAL;
    default:
        return KV_EIO;
    }
}

int kvi_os_posix_error(int errnum, const char *what, ...)
{
    char text[KVI_ERROR_DETAIL_MAX];
    kvi_os_errno_text cause;
    va_list args;

    va_start(args, what);
    if (vsnprintf(text, sizeof text, what, args) < 0)
        text[0] = '\0';
    va_end(args);
    return kvi_error_set(code_of(errnum), "cannot %s: %s", text,
                         kvi_os_errno_format(errnum, &cause));
}

/* A corrupt file may contain offsets larger than any file can be. A read at such an offset reports
 * the end of the file. */
static int posix_read(kvi_os_file *base, uint64_t offset, void *buf, size_t len, size_t *got)
{
    posix_file *f = (posix_file *)(void *)base;
    size_t done = 0;

    if (offset > INT64_MAX || len > INT64_MAX - offset) {
        *got = 0;
        return KV_OK;
    }
    while (done < len) {
        ssize_t n;

        KVI_OS_RETRY(
            n, pread(f->fd, (char *)buf + done, per_call(len - done), (off_t)(offset + done)));
        if (n < 0)
            return kvi_os_posix_error(errno, "read %s", f->path);
        if (n == 0)
            break;
        done += (size_t)n;
    }
    *got = done;
    return KV_OK;
}

static bool posix_read_cached(kvi_os_file *base, uint64_t offset, void *buf, size_t len)
{
    ssize_t n = -1;

#ifdef HAS_RW_FLAGS
    const posix_file *f = (const posix_file *)(const void *)base;
    struct iovec piece = {buf, len};

    if (offset <= INT64_MAX && len <= INT64_MAX - offset)
        KVI_OS_RETRY(n, preadv2(f->fd, &piece, 1, (off_t)offset, RWF_NOWAIT));
#else
    (void)base;
    (void)offset;
    (void)buf;
#endif
    return n >= 0 && (size_t)n == len;
}

/* Returns KV_ENOSPC if a write up to offset end would exceed the process's file size limit. */
static int check_limit(posix_file *f, uint64_t end)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_FSIZE, &limit) < 0 || limit.rlim_cur == RLIM_INFINITY)
        limit.rlim_cur = INT64_MAX;
    atomic_store_explicit(&f->writable_to,
                          kvi_min_u64(kvi_align_up(end, LIMIT_STEP), (uint64_t)limit.rlim_cur),
                          memory_order_relaxed);
    if (end > (uint64_t)limit.rlim_cur)
        return kvi_error_set(KV_ENOSPC,
                             "cannot write %s: the process's file size limit is %llu bytes; raise "
                             "it (ulimit -f)",
                             f->path, (unsigned long long)limit.rlim_cur);
    return KV_OK;
}

static int posix_write(kvi_os_file *base, uint64_t offset, const void *data, size_t len)
{
    posix_file *f = (posix_file *)(void *)base;
    size_t done = 0;
    int err;

    KVI_ASSERT(f->writable && offset <= INT64_MAX && len <= INT64_MAX - offset);
    err = check_limit(f, offset + len);
    if (err)
        return err;
    while (done < len) {
        ssize_t n;

        KVI_OS_RETRY(n, pwrite(f->fd, (const char *)data + done, per_call(len - done),
                               (off_t)(offset + done)));
        if (n <= 0)
            return kvi_os_posix_error(n < 0 ? errno : EIO, "write %s", f->path);
        done += (size_t)n;
    }
    return KV_OK;
}

static int posix_sync(kvi_os_file *base)
{
    posix_file *f = (posix_file *)(void *)base;
    int rc;

    KVI_OS_RETRY(rc, kvi_os_call_sync_data(f->fd));
    return rc < 0 ? kvi_os_posix_error(errno, "sync %s", f->path) : KV_OK;
}

static int posix_size(kvi_os_file *base, uint64_t *bytes)
{
    posix_file *f = (posix_file *)(void *)base;
    struct stat st;

    if (fstat(f->fd, &st) < 0)
        return kvi_os_posix_error(errno, "stat %s", f->path);
    *bytes = (uint64_t)st.st_size;
    return KV_OK;
}

static uint64_t posix_id(kvi_os_file *base)
{
    const posix_file *f = (posix_file *)(void *)base;
    struct stat st;

    return fstat(f->fd, &st) == 0 ? st.st_ino : 0;
}

/* Like pwrite(2). synced: uses RWF_DSYNC, which writes and syncs in one system call. */
static ssize_t write_some(const posix_file *f, uint64_t offset, const void *data, size_t len,
                          bool synced)
{
    ssize_t n;

#ifdef HAS_RW_FLAGS
    if (synced) {
        struct iovec piece = {(void *)(uintptr_t)data, len};

        KVI_OS_RETRY(n, pwritev2(f->fd, &piece, 1, (off_t)offset, RWF_DSYNC));
        return n;
    }
#else
    KVI_ASSERT(!synced);
#endif
    KVI_OS_RETRY(n, pwrite(f->fd, data, per_call(len), (off_t)offset));
    return n;
}

/* Returns whether a failed write may have reached the file. That is so if the file has the first
 * bytes of `data` at `offset`, or cannot be read there. */
static bool may_have(kvi_os_file *f, uint64_t offset, const void *data, size_t len)
{
    uint8_t head[HEAD_LEN];
    size_t want = kvi_min_size(len, sizeof head), got = 0;

    return posix_read(f, offset, head, want, &got) != KV_OK ||
           (got == want && memcmp(head, data, want) == 0);
}

/* If a write with RWF_DSYNC fails, it is unknown whether the write or the sync has failed. So the
 * bytes are written again without the flag. The second write fails too if there is no disk space.
 * Otherwise the second write marks all of the bytes dirty for the sync that follows. If both writes
 * fail although the file contains the bytes, then it was the sync that failed, and all bytes count
 * as written. */
static int posix_append(kvi_os_file *base, uint64_t offset, const void *data, size_t len,
                        bool synced, size_t *done)
{
    posix_file *f = (posix_file *)(void *)base;
    bool at_once = false, again = false;
    int err;

    KVI_ASSERT(f->writable && offset <= INT64_MAX && len <= INT64_MAX - offset);
    *done = 0;
    if (synced || offset + len > atomic_load_explicit(&f->writable_to, memory_order_relaxed)) {
        err = check_limit(f, offset + len);
        if (err)
            return err;
    }
#ifdef HAS_RW_FLAGS
    at_once = synced && f->is_known && !atomic_load_explicit(&f->plain, memory_order_relaxed);
#endif
    while (*done < len) {
        ssize_t n = write_some(f, offset + *done, (const char *)data + *done, len - *done, at_once);

        if (n > 0) {
            *done += (size_t)n;
        } else if (n < 0 && at_once && kvi_os_is_refusal(errno)) {
            atomic_store(&f->plain, true);
            at_once = false;
        } else if (n < 0 && at_once && code_of(errno) == KV_ENOSPC) {
            at_once = false;
            again = true;
        } else {
            err = kvi_os_posix_error(n < 0 ? errno : EIO, "write %s", f->path);
            if (again && *done == 0 && may_have(base, offset, data, len))
                *done = len;
            return err;
        }
    }
    return synced && !at_once ? posix_sync(base) : KV_OK;
}

/* Writes zeros if the file system cannot allocate space without data. */
static int posix_reserve(kvi_os_file *base, uint64_t len)
{
    static const uint8_t zeros[ZEROS];
    posix_file *f = (posix_file *)(void *)base;
    int err = check_limit(f, len), rc;

    KVI_ASSERT(f->writable && len > 0 && len <= INT64_MAX);
    if (err)
        return err;
    KVI_OS_RETRY(rc, kvi_os_call_allocate(f->fd, (off_t)len));
    if (rc == 0)
        return KV_OK;
    if (!kvi_os_is_refusal(errno))
        return kvi_os_posix_error(errno, "allocate %llu bytes for %s", (unsigned long long)len,
                                  f->path);
    for (uint64_t at = 0; !err && at < len; at += ZEROS)
        err = posix_write(base, at, zeros, (size_t)kvi_min_u64(ZEROS, len - at));
    return err;
}

/* Tests for disk space by writing zeros to fd. Returns 0 or an errno. A network file system may
 * report a lack of space only at the sync. */
static int try_writing(int fd, uint64_t len)
{
    static const uint8_t zeros[ZEROS];
    ssize_t n = 0;

    for (uint64_t at = 0; n >= 0 && at < len; at += ZEROS)
        KVI_OS_RETRY(n, pwrite(fd, zeros, (size_t)kvi_min_u64(ZEROS, len - at), (off_t)at));
    if (n >= 0)
        KVI_OS_RETRY(n, kvi_os_call_sync_data(fd));
    return n < 0 ? errno : 0;
}

/* Allocates len bytes and frees them again. Returns 0 or an errno. A truncation frees the space at
 * once, whereas XFS frees that of a deleted file in the background. */
static int try_allocation(int fd, uint64_t len, bool may_write)
{
    int rc, errnum;

    KVI_OS_RETRY(rc, kvi_os_call_allocate(fd, (off_t)len));
    errnum = rc < 0 ? errno : 0;
    if (may_write && kvi_os_is_refusal(errnum))
        errnum = try_writing(fd, len);
    KVI_OS_RETRY(rc, ftruncate(fd, 0));
    return rc < 0 ? errno : errnum;
}

int kvi_os_posix_probe(int fd, const char *dir_path, uint64_t most, bool may_write, uint64_t *bytes)
{
    uint64_t fits = 0, fails = most, len = most;
    struct rlimit limit;

    if (getrlimit(RLIMIT_FSIZE, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY &&
        (uint64_t)limit.rlim_cur < most)
        return kvi_error_set(KV_ENOTSUP, "cannot test %s for space: the size of files is limited",
                             dir_path);
    do {
        int errnum = try_allocation(fd, len, may_write);

        if (kvi_os_is_refusal(errnum) || errnum == EFBIG)
            return kvi_error_set(KV_ENOTSUP, "cannot allocate space in %s without writing it",
                                 dir_path);
        if (errnum && errnum != ENOSPC && errnum != EDQUOT)
            return kvi_os_posix_error(errnum, "allocate space in %s", dir_path);
        *(errnum ? &fails : &fits) = len;
        len = (fits + (fails - fits) / 2) / ZEROS * ZEROS;
    } while (len > fits && fails - fits > fits / 16);
    *bytes = fits;
    return KV_OK;
}

static void posix_prefetch(kvi_os_file *base, uint64_t offset, size_t len)
{
    const posix_file *f = (const posix_file *)(const void *)base;

    if (offset <= INT64_MAX && len <= INT64_MAX - offset)
        kvi_os_call_prefetch(f->fd, (off_t)offset, len);
}

static void posix_evict(kvi_os_file *base)
{
    const posix_file *f = (const posix_file *)(const void *)base;

    kvi_os_call_evict(f->fd);
}

static void posix_write_back(kvi_os_file *base, uint64_t offset, size_t len)
{
#if KVI_LINUX && defined(SYNC_FILE_RANGE_WRITE)
    const posix_file *f = (const posix_file *)(const void *)base;

    int cancel = kvi_os_cancel_defer();

    if (offset <= INT64_MAX && len <= INT64_MAX - offset)
        (void)sync_file_range(f->fd, (off_t)offset, (off_t)len, SYNC_FILE_RANGE_WRITE);
    kvi_os_cancel_restore(cancel);
#else
    (void)base;
    (void)offset;
    (void)len;
#endif
}

static void posix_map(kvi_os_file *base)
{
    posix_file *f = (posix_file *)(void *)base;

    KVI_ASSERT(!f->writable);
    kvi_os_posix_map_open(&f->map, f->fd, false);
}

static const uint8_t *posix_mapped_bytes(kvi_os_file *base, uint64_t offset, size_t len)
{
    return kvi_os_posix_map_at(&((posix_file *)(void *)base)->map, offset, len);
}

static bool posix_populate(kvi_os_file *base, uint64_t offset, size_t len)
{
    posix_file *f = (posix_file *)(void *)base;

    KVI_ASSERT(f->writable);
    if (!f->is_known)
        return false;
    kvi_os_posix_map_open(&f->map, f->fd, true);
    return kvi_os_posix_map_populate(&f->map, offset, len);
}

static int posix_store(kvi_os_file *base, uint64_t offset, const void *data, size_t len)
{
    uint8_t *to = kvi_os_posix_map_at(&((posix_file *)(void *)base)->map, offset, len);

    KVI_ASSERT(to);
    memcpy(to, data, len);
    return KV_OK;
}

static void posix_renamed(kvi_os_file *base, const char *name)
{
    posix_file *f = (posix_file *)(void *)base;

    (void)snprintf(strrchr(f->path, '/') + 1, KVI_OS_NAME_MAX + 1, "%s", name);
}

/* Does not retry after EINTR: the descriptor is closed already, and another thread may have reused
 * its number. */
static int close_file(kvi_os_file *base)
{
    posix_file *f = (posix_file *)(void *)base;
    int err = KV_OK;

    kvi_os_posix_map_close(&f->map);
    if (kvi_os_fork_close(f->fd) < 0 && errno != EINTR)
        err = kvi_os_posix_error(errno, "close %s", f->path);
    kvi_mem_free(f->mem, f);
    return err;
}

kvi_os_file *kvi_os_posix_file_new(const kvi_mem *mem, const char *dir_path, const char *name,
                                   bool writable)
{
    static const struct kvi_os_map_ops mapping = {posix_map, posix_mapped_bytes, posix_populate,
                                                  posix_store};
    static const struct kvi_os_file_ops ops = {
        posix_read,  posix_write,      posix_sync,    posix_size,    posix_prefetch,
        close_file,  posix_write_back, posix_append,  posix_reserve, posix_read_cached,
        posix_evict, &mapping,         posix_renamed, posix_id,
    };
    size_t cap = strlen(dir_path) + KVI_OS_NAME_MAX + 2;
    posix_file *f = kvi_mem_zalloc(mem, 1, sizeof *f + cap);

    if (!f)
        return NULL;
    f->base.ops = &ops;
    f->mem = mem;
    f->fd = -1;
    f->writable = writable;
    (void)snprintf(f->path, cap, "%s/%s", dir_path, name);
    return &f->base;
}

void kvi_os_posix_file_set(kvi_os_file *base, int fd)
{
    posix_file *f = (posix_file *)(void *)base;

    KVI_ASSERT(f->fd < 0 && fd >= 0);
    f->fd = fd;
    f->is_known = f->writable && kvi_os_call_is_known_file_system(fd);
}

void kvi_os_posix_file_free(kvi_os_file *base)
{
    posix_file *f = (posix_file *)(void *)base;

    KVI_ASSERT(f->fd < 0);
    kvi_mem_free(f->mem, f);
}
