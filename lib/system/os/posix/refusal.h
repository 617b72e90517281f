/*
 * The rule for optional system calls and flags, which kv_security(7) lists. Any thread.
 *
 * 1. If the system refuses an optional call or flag, libkv uses a substitute for it. Seccomp
 *    filters answer EPERM or ENOSYS, security modules EACCES, emulators EINVAL, and file systems
 *    ENOTSUP or ENOTTY. Each of these errors counts as a refusal for every call. If the error had
 *    another cause, the substitute fails too, and its error is reported.
 * 2. Any other error is real, and is reported.
 * 3. A sync reports lost data only once, so a substitute for a failed sync would succeed and hide
 *    the loss. So an error of a sync counts as a refusal only if the call cannot have run.
 * 4. A call that is only a hint, or a faster way to read, needs no test for a refusal: its caller
 *    goes on after any error.
 */
#ifndef KVI_OS_REFUSAL_H
#define KVI_OS_REFUSAL_H

#include <errno.h>

static inline bool kvi_os_is_refusal(int errnum)
{
#if ENOTSUP != EOPNOTSUPP
    if (errnum == EOPNOTSUPP)
        return true;
#endif
    return errnum == ENOSYS || errnum == EPERM || errnum == EACCES || errnum == EINVAL ||
           errnum == ENOTSUP || errnum == ENOTTY;
}

#endif
