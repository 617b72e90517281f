/*
 * Translates between libkv and the file calls of Windows: paths from UTF-8 to UTF-16, and errors to
 * KV_E codes. See fs_impl.h for the contracts.
 *
 * A path with the prefix \\?\ may have 32,767 characters, whatever the settings of the machine and
 * of the program are. Windows takes such a path literally, so GetFullPathNameW() first resolves
 * "/", "." and "..".
 */
#include "system/os/windows/fs_impl.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <wchar.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/windows/error_text.h"

#define DRIVE_PREFIX  L"\\\\?\\"
#define DEVICE_PREFIX L"\\\\.\\"
#define SHARE_PREFIX  L"\\\\?\\UNC\\"
#define PREFIX_MAX    8u

#define QUOTA_EXCEEDED 1295 /* ERROR_DISK_QUOTA_EXCEEDED, which older headers lack */

static int code_of(DWORD error)
{
    switch (error) {
    case ERROR_FILE_NOT_FOUND:
    case ERROR_PATH_NOT_FOUND:
    case ERROR_INVALID_DRIVE:
    case ERROR_DELETE_PENDING:
        return KV_ENOENT;
    case ERROR_FILE_EXISTS:
    case ERROR_ALREADY_EXISTS:
        return KV_EEXIST;
    case ERROR_DIRECTORY:
        return KV_ENOTDIR;
    case ERROR_ACCESS_DENIED:
    case ERROR_WRITE_PROTECT:
    case ERROR_SHARING_VIOLATION:
        return KV_EACCES;
    case ERROR_DISK_FULL:
    case ERROR_HANDLE_DISK_FULL:
    case QUOTA_EXCEEDED:
    case ERROR_FILE_TOO_LARGE:
        return KV_ENOSPC;
    case ERROR_TOO_MANY_OPEN_FILES:
        return KV_EMFILE;
    case ERROR_NOT_ENOUGH_MEMORY:
    case ERROR_OUTOFMEMORY:
    case ERROR_NO_SYSTEM_RESOURCES:
    case ERROR_COMMITMENT_LIMIT:
        return KV_ENOMEM;
    case ERROR_INVALID_NAME:
    case ERROR_BAD_PATHNAME:
    case ERROR_FILENAME_EXCED_RANGE:
    case ERROR_NO_UNICODE_TRANSLATION:
        return KV_EINVAL;
    default:
        return KV_EIO;
    }
}

int kvi_os_win_error(DWORD error, const char *what, ...)
{
    char text[KVI_ERROR_DETAIL_MAX];
    kvi_os_win_cause cause;
    va_list args;

    va_start(args, what);
    if (vsnprintf(text, sizeof text, what, args) < 0)
        text[0] = '\0';
    va_end(args);
    return kvi_error_set(code_of(error), "cannot %s: %s", text,
                         error == ERROR_NO_UNICODE_TRANSLATION
                             ? "the path is not UTF-8"
                             : kvi_os_win_error_text(error, &cause));
}

static bool begins_with(const WCHAR *path, const WCHAR *prefix)
{
    return wcsncmp(path, prefix, wcslen(prefix)) == 0;
}

/* Adds the prefix for long paths to a full path, in place. Its buffer must have space for
 * PREFIX_MAX more characters. */
static void add_prefix(WCHAR *path)
{
    const WCHAR *prefix = DRIVE_PREFIX, *rest = path;

    if (begins_with(path, DRIVE_PREFIX) || begins_with(path, DEVICE_PREFIX)) {
        rest += wcslen(DRIVE_PREFIX);
    } else if (begins_with(path, L"\\\\")) {
        prefix = SHARE_PREFIX;
        rest += 2;
    }
    memmove(path + wcslen(prefix), rest, (wcslen(rest) + 1) * sizeof *path);
    memcpy(path, prefix, wcslen(prefix) * sizeof *path);
}

static DWORD make_full(const kvi_mem *mem, const WCHAR *path, WCHAR **out)
{
    DWORD cap = GetFullPathNameW(path, 0, NULL, NULL), len;
    WCHAR *full;

    if (cap == 0)
        return ERROR_BAD_PATHNAME;
    full = kvi_mem_zalloc(mem, (size_t)cap + PREFIX_MAX, sizeof *full);
    if (!full)
        return ERROR_NOT_ENOUGH_MEMORY;
    len = GetFullPathNameW(path, cap, full, NULL);
    if (len == 0 || len >= cap) { /* another thread has changed the working directory */
        kvi_mem_free(mem, full);
        return ERROR_BAD_PATHNAME;
    }
    add_prefix(full);
    *out = full;
    return 0;
}

DWORD kvi_os_win_full_path(const kvi_mem *mem, const char *path, WCHAR **out)
{
    int cap = MultiByteToWideChar(CP_UTF8, MB_ERR_INVALID_CHARS, path, -1, NULL, 0);
    DWORD error;
    WCHAR *wide;

    if (cap <= 0)
        return ERROR_NO_UNICODE_TRANSLATION;
    if (cap > UNICODE_STRING_MAX_CHARS)
        return ERROR_FILENAME_EXCED_RANGE;
    wide = kvi_mem_zalloc(mem, (size_t)cap, sizeof *wide);
    if (!wide)
        return ERROR_NOT_ENOUGH_MEMORY;
    (void)MultiByteToWideChar(CP_UTF8, 0, path, -1, wide, cap);
    error = make_full(mem, wide, out);
    kvi_mem_free(mem, wide);
    return error;
}

WCHAR *kvi_os_win_path_in(const kvi_mem *mem, const WCHAR *dir, size_t len, const char *name)
{
    WCHAR *path = kvi_mem_zalloc(mem, len + KVI_OS_NAME_MAX + 2, sizeof *path);

    KVI_ASSERT(strlen(name) <= KVI_OS_NAME_MAX);
    if (!path)
        return NULL;
    memcpy(path, dir, len * sizeof *path);
    if (path[len - 1] != L'\\')
        path[len++] = L'\\';
    (void)MultiByteToWideChar(CP_UTF8, 0, name, -1, path + len, KVI_OS_NAME_MAX + 1);
    return path;
}

WCHAR *kvi_os_win_path_of(const kvi_os_win_dir *d, const char *name)
{
    return kvi_os_win_path_in(d->mem, d->full_path, wcslen(d->full_path), name);
}
