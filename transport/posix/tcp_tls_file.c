/*
 * The files of certificates and keys on POSIX; see tls/impl.h for the contract.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "standard_fds.h"

#ifdef __APPLE__
#define MODIFIED st_mtimespec
#define CHANGED  st_ctimespec
#else
#define MODIFIED st_mtim
#define CHANGED  st_ctim
#endif

static int file_error(const char *where, int error)
{
    char reason[64];
    int err = error == ENOENT || error == ENOTDIR  ? KV_ENOENT
              : error == EACCES || error == EPERM  ? KV_EACCES
              : error == EMFILE || error == ENFILE ? KV_EMFILE
              : error == ENOMEM                    ? KV_ENOMEM
                                                   : KV_EIO;

#if defined(__GLIBC__) && defined(_GNU_SOURCE)
    return kvi_tls_fail(err, "%s: %s", where, strerror_r(error, reason, sizeof reason));
#else /* the POSIX form of strerror_r(), which returns a number */
    if (strerror_r(error, reason, sizeof reason) != 0)
        return kvi_tls_fail(err, "%s: errno %d", where, error);
    return kvi_tls_fail(err, "%s: %s", where, reason);
#endif
}

static int read_all(struct kvi_tls_text *t, int fd)
{
    size_t got = 0;

    while (got < t->owned_len) {
        ssize_t n = read(fd, t->owned + got, t->owned_len - got);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return file_error(t->where, errno);
        if (n == 0)
            break;
        got += (size_t)n;
    }
    t->slice = (kv_slice){t->owned, got};
    return KV_OK;
}

int kvi_tls_file_read(struct kvi_tls_text *t, const kv_allocator *memory)
{
    struct stat st;
    int fd = KVI_TRANSPORT_NEW_FD(open(t->file, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK));
    int err = KV_OK;

    if (fd < 0)
        return file_error(t->where, errno);
    if (fstat(fd, &st))
        err = file_error(t->where, errno);
    else if (!S_ISREG(st.st_mode))
        err = kvi_tls_fail(KV_EINVAL, "%s: not a regular file", t->where);
    else if (st.st_size <= 0 || (uintmax_t)st.st_size > KVI_TLS_TEXT_MAX)
        err = kvi_tls_fail(KV_EINVAL, "%s: empty, or over 1 MiB", t->where);
    if (!err) {
        t->owned_len = (size_t)st.st_size;
        t->owned = kvi_tls_alloc(memory, t->owned_len);
        err = t->owned ? read_all(t, fd) : kvi_tls_fail(KV_ENOMEM, "%s: out of memory", t->where);
    }
    close(fd);
    return err;
}

struct kvi_tls_stamp kvi_tls_file_stamp(const char *path)
{
    struct stat st;

    if (stat(path, &st) != 0)
        return (struct kvi_tls_stamp){.error = errno};
    return (struct kvi_tls_stamp){0,
                                  (int64_t)st.st_ino,
                                  st.st_size,
                                  st.MODIFIED.tv_sec,
                                  st.MODIFIED.tv_nsec,
                                  st.CHANGED.tv_sec,
                                  st.CHANGED.tv_nsec};
}

void kvi_tls_current_directory(char out[KVI_TCP_PATH_MAX + 1])
{
    if (getcwd(out, KVI_TCP_PATH_MAX))
        memcpy(out + strlen(out), "/", 2);
    else
        out[0] = '\0';
}

bool kvi_tls_path_is_absolute(const char *path)
{
    return path[0] == '/';
}

#endif
