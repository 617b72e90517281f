/*
 * Error details and texts; see the header for the contract.
 */
#include "system/base/error.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* The text that describes this thread's last error (the error detail). It is empty in a new
 * thread. */
static thread_local char detail[KVI_ERROR_DETAIL_MAX];

static const char *const names[] = {
    [-KV_OK] = "KV_OK: success",
    [-KV_ENOTFOUND] = "KV_ENOTFOUND: no such key, or no more entries",
    [-KV_EINVAL] = "KV_EINVAL: invalid argument",
    [-KV_ETOOBIG] = "KV_ETOOBIG: key, value or batch over its limit",
    [-KV_ENOMEM] = "KV_ENOMEM: out of memory",
    [-KV_ENOSPC] = "KV_ENOSPC: no space left",
    [-KV_EIO] = "KV_EIO: the file system failed",
    [-KV_ECORRUPT] = "KV_ECORRUPT: stored data is damaged",
    [-KV_EFORMAT] = "KV_EFORMAT: written by a newer libkv, or by another engine",
    [-KV_ENOENT] = "KV_ENOENT: no such path or store",
    [-KV_EEXIST] = "KV_EEXIST: it exists already",
    [-KV_ENOTDIR] = "KV_ENOTDIR: not a directory",
    [-KV_EACCES] = "KV_EACCES: permission denied",
    [-KV_EINUSE] = "KV_EINUSE: in use by another process",
    [-KV_EOPEN] = "KV_EOPEN: already open in this process",
    [-KV_EMFILE] = "KV_EMFILE: no file descriptor left",
    [-KV_EBUSY] = "KV_EBUSY: in use, or overloaded",
    [-KV_EFORK] = "KV_EFORK: opened by the parent process, before fork()",
    [-KV_ECONFLICT] = "KV_ECONFLICT: a condition, context or policy does not match",
    [-KV_ENOTSUP] = "KV_ENOTSUP: not supported here",
    [-KV_ELAYOUT] = "KV_ELAYOUT: created with the other layout",
    [-KV_ESIBLINGS] = "KV_ESIBLINGS: concurrent writes left several values",
    [-KV_EUNCERTAIN] = "KV_EUNCERTAIN: the write may have been done or not",
    [-KV_EUNAVAILABLE] = "KV_EUNAVAILABLE: too few replicas could be reached",
    [-KV_ECANCELED] = "KV_ECANCELED: canceled before anything was written",
    [-KV_EDEADLK] = "KV_EDEADLK: a callback made a blocking call",
    [-KV_EREADONLY] = "KV_EREADONLY: the store is open read-only",
    [-KV_ERANGE] = "KV_ERANGE: the value is not a number, or the sum does not fit",
    [-KV_EKEY] = "KV_EKEY: the encryption key is wrong or missing",
};

void kvi_error_note(const char *fmt, ...)
{
    /* The text is formatted in a separate buffer, because the arguments may point into the old
     * detail. */
    char text[KVI_ERROR_DETAIL_MAX];
    va_list args;

    va_start(args, fmt);
    if (vsnprintf(text, sizeof text, fmt, args) < 0)
        text[0] = '\0';
    va_end(args);
    memcpy(detail, text, strlen(text) + 1);
}

void kvi_error_clear(void)
{
    detail[0] = '\0';
}

const char *kvi_error_detail(void)
{
    return detail;
}

const char *kvi_error_name(int err)
{
    const int count = (int)(sizeof names / sizeof names[0]);

    return err <= 0 && err > -count ? names[-err] : "not an error code of libkv";
}
