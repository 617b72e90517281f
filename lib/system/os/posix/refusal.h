/*
 * The rule for optional system calls and flags, which kv_security(7) lists. Any thread.
 *
 * 1. After a refusal, libkv uses the substitute. Seccomp filters answer EPERM or ENOSYS, security
 *    modules EACCES, emulators EINVAL, and file systems ENOTSUP or ENOTTY. Any of them counts for
 *    any call. If it had another cause, the substitute fails too, and its error is reported.
 * 2. Any other error is real, and is reported.
 * 3. A sync reports lost data only once, so its substitute would succeed. An error of a sync counts
 *    as a refusal only if the call cannot have run.
 * 4. A hint, or a faster way to read, needs no test: its caller goes on after any error.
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
