/*
 * The operating system's entropy; see the header for the contract.
 */
#include "system/base/posix/extensions.h"

#include "system/os/rand.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#ifdef __APPLE__
#include <sys/random.h>
#endif

#include "system/base/error.h"
#include "system/os/cancel.h"
#include "system/os/posix/errno_text.h"
#include "system/os/posix/refusal.h"
#include "system/os/posix/standard_descriptors.h"

/* The most bytes that getentropy() returns in one call. */
#define RAND_CHUNK 256

/* Returns 0 or an errno. /dev/urandom never shortens a read of at most RAND_CHUNK bytes. */
static int read_device(void *out, size_t len)
{
    int fd = KVI_OS_NEW_FD(open("/dev/urandom", O_RDONLY | O_CLOEXEC));
    ssize_t got = fd < 0 ? -1 : read(fd, out, len);
    int errnum = got < 0 ? errno : (size_t)got < len ? EIO : 0;

    if (fd >= 0)
        (void)close(fd);
    return errnum;
}

static int real_fill(kvi_os_rand *r, void *buf, size_t len)
{
    kvi_os_errno_text cause;
    uint8_t *out = buf;

    (void)r;
    while (len > 0) {
        size_t n = kvi_min_size(len, RAND_CHUNK);
        int cancel = kvi_os_cancel_defer(); /* in some C libraries this is a cancellation point */
        int errnum = getentropy(out, n) != 0 ? errno : 0;

        if (kvi_os_is_refusal(errnum))
            errnum = read_device(out, n);
        kvi_os_cancel_restore(cancel);
        if (errnum)
            return kvi_error_set(KV_EIO, "cannot get random bytes from the operating system: %s",
                                 kvi_os_errno_format(errnum, &cause));
        out += n;
        len -= n;
    }
    return KV_OK;
}

kvi_os_rand *kvi_os_rand_real(void)
{
    static const kvi_os_rand real = {real_fill};

    /* The object has no state, so it is never written to. The interface is not const because other
     * sources have state. */
    return (kvi_os_rand *)(uintptr_t)&real;
}
