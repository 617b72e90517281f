/*
 * Keeps a transport's descriptors off the numbers 0 to 2. It repeats
 * lib/system/os/posix/standard_descriptors.h, which has the contract, because transports include
 * only kv.h.
 */
#ifndef KVI_TRANSPORT_STANDARD_FDS_H
#define KVI_TRANSPORT_STANDARD_FDS_H

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#if defined(O_PATH) && !defined(KVI_SUBSTITUTES)
#define KVI_TRANSPORT_PLACEHOLDER (O_PATH | O_CLOEXEC)
#else
#define KVI_TRANSPORT_PLACEHOLDER (O_RDONLY | O_CLOEXEC)
#endif

/** Opens a placeholder at each of the descriptors 0 to 2 that is closed. Returns false and sets
 *  errno if one stays closed. */
static inline bool kvi_transport_fill_standard(void)
{
    for (int number = 0; number <= STDERR_FILENO; number++)
        while (fcntl(number, F_GETFD) < 0 && errno == EBADF) {
            int got = open("/dev/null", KVI_TRANSPORT_PLACEHOLDER);

            got = got < 0 ? open("/", KVI_TRANSPORT_PLACEHOLDER) : got;
            got = got < 0 ? open("/dev/null", O_RDONLY | O_CLOEXEC) : got;
            if (got < 0)
                return false;
            if (got > STDERR_FILENO) /* another thread has taken the number */
                (void)close(got);
        }
    return true;
}

/** Moves a new descriptor above 2, unless it is there or negative (a failed call). Returns its
 *  number. On failure closes it, sets errno and returns -1. */
static inline int kvi_transport_above_standard(int fd)
{
    int moved, error;

    if (fd < 0 || fd > STDERR_FILENO)
        return fd;
    moved = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    error = errno == EINVAL ? EMFILE : errno;
    (void)close(fd);
    errno = error;
    return moved;
}

/** Evaluates call, which returns a new descriptor or -1. The result is never 0, 1 or 2. */
#define KVI_TRANSPORT_NEW_FD(call) \
    ((void)kvi_transport_fill_standard(), kvi_transport_above_standard(call))

#endif
