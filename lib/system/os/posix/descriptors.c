/*
 * This process's file descriptors; see os/descriptors.h and standard_descriptors.h.
 */
#include "system/base/posix/extensions.h"

#include "system/os/descriptors.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "system/os/cancel.h"
#include "system/os/posix/standard_descriptors.h"

#if defined(O_PATH) && !defined(KVI_SUBSTITUTES)
#define PLACEHOLDER_FLAGS (O_PATH | O_CLOEXEC)
#else
#define PLACEHOLDER_FLAGS (O_RDONLY | O_CLOEXEC)
#endif

uint32_t kvi_os_descriptors_max(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) < 0 || limit.rlim_cur > UINT32_MAX)
        return UINT32_MAX;
    return (uint32_t)limit.rlim_cur;
}

/* Opens /dev/null as a placeholder, at the lowest free descriptor number. Returns false if it
 * cannot. */
static bool add_placeholder(void)
{
    int cancel = kvi_os_cancel_defer(), fd = open("/dev/null", PLACEHOLDER_FLAGS);

    if (fd < 0) /* a chroot may have no /dev */
        fd = open("/", PLACEHOLDER_FLAGS);
    if (fd < 0) /* the system may refuse O_PATH (refusal.h) */
        fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (fd > STDERR_FILENO) /* another thread has meanwhile taken the free standard descriptor */
        (void)close(fd);
    kvi_os_cancel_restore(cancel);
    return fd >= 0;
}

void kvi_os_descriptors_fill_standard(void)
{
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        while (fcntl(fd, F_GETFD) < 0 && errno == EBADF)
            if (!add_placeholder())
                return;
}

int kvi_os_descriptors_above_standard(int fd)
{
    int cancel, above, errnum;

    if (KVI_LIKELY(fd < 0 || fd > STDERR_FILENO))
        return fd;
    cancel = kvi_os_cancel_defer();
    above = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    /* EINVAL: the descriptor limit allows no number above stderr. */
    errnum = errno == EINVAL ? EMFILE : errno;
    (void)close(fd);
    kvi_os_cancel_restore(cancel);
    errno = errnum;
    return above;
}
