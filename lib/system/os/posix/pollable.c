/*
 * A descriptor to poll; see the header for the contract.
 *
 * On Linux it is an eventfd, which is both the read and the write end. On other systems, or if
 * eventfd() is refused, it is a pipe.
 */
#include "system/base/posix/extensions.h"

#include "system/os/pollable.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <unistd.h>
#if KVI_LINUX
#include <sys/eventfd.h>
#endif

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/cancel.h"
#include "system/os/posix/errno_text.h"
#include "system/os/posix/fork_handlers.h"
#include "system/os/posix/refusal.h"
#include "system/os/posix/standard_descriptors.h"

/* The data that each read() or write() transfers. An eventfd requires 8 bytes, and adds up the
 * numbers. */
typedef uint64_t unit;

static bool prepare(int fd)
{
    int flags = fcntl(fd, F_GETFL);

    return flags >= 0 && fcntl(fd, F_SETFL, flags | O_NONBLOCK) == 0 &&
           fcntl(fd, F_SETFD, FD_CLOEXEC) == 0;
}

static int open_pair(int *fd, int *tx_fd)
{
    int ends[2];

#if KVI_LINUX
    ends[0] = KVI_OS_NEW_FD(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    if (ends[0] >= 0) {
        *fd = *tx_fd = ends[0];
        return 0;
    }
    if (!kvi_os_is_refusal(errno))
        return errno;
#endif
    kvi_os_descriptors_fill_standard();
    if (pipe(ends) != 0)
        return errno;
    ends[0] = kvi_os_descriptors_above_standard(ends[0]);
    ends[1] = kvi_os_descriptors_above_standard(ends[1]);
    if (!prepare(ends[0]) || !prepare(ends[1])) {
        int err = ends[0] < 0 || ends[1] < 0 ? EMFILE : errno;

        (void)close(ends[0]);
        (void)close(ends[1]);
        return err;
    }
    *fd = ends[0];
    *tx_fd = ends[1];
    return 0;
}

int kvi_os_pollable_open(int *fd, int *tx_fd)
{
    kvi_os_errno_text cause;
    int err, cancel = kvi_os_cancel_defer();

    kvi_os_fork_begin_fd_change();
    err = open_pair(fd, tx_fd);
    if (!err)
        kvi_os_fork_set_close(*tx_fd, true);
    (void)kvi_os_fork_end_fd_change(err ? -1 : *fd);
    kvi_os_cancel_restore(cancel);
    if (!err)
        return KV_OK;
    return kvi_error_set(err == EMFILE || err == ENFILE ? KV_EMFILE : KV_EIO,
                         "cannot create a descriptor to poll: %s",
                         kvi_os_errno_format(err, &cause));
}

void kvi_os_pollable_close(int fd, int tx_fd)
{
    (void)kvi_os_fork_close(fd);
    if (tx_fd != fd)
        (void)kvi_os_fork_close(tx_fd);
}

/* Makes the descriptor readable. The write fails only if other code has closed the library's
 * descriptor. */
void kvi_os_pollable_fill(int tx_fd)
{
    const unit one = 1;
    int cancel = kvi_os_cancel_defer();
    ssize_t n;

    do
        n = write(tx_fd, &one, sizeof one);
    while (n < 0 && errno == EINTR);
    kvi_os_cancel_restore(cancel);
    KVI_ASSERT(n == (ssize_t)sizeof one);
}

/* Empties the descriptor. EAGAIN is not an error, because the host application's event loop may
 * have read the descriptor already. */
void kvi_os_pollable_drain(int fd)
{
    int cancel = kvi_os_cancel_defer();
    unit got;
    ssize_t n;

    do
        n = read(fd, &got, sizeof got);
    while (n < 0 && errno == EINTR);
    kvi_os_cancel_restore(cancel);
    KVI_ASSERT(n == (ssize_t)sizeof got || (n < 0 && errno == EAGAIN));
}

bool kvi_os_readable(int fd, uint64_t wait_ns)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    int n;

    do
        n = poll(&p, 1, (int)(wait_ns / KVI_MS_NS));
    while (n < 0 && errno == EINTR);
    return n > 0 && (p.revents & POLLIN);
}
