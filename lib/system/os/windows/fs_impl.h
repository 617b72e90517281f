/*
 * Declarations shared by the files of the file system on Windows: fs.c (directories), fs_names.c
 * (opening, renaming and deleting), fs_lock.c (the directory lock), fs_file.c (the bytes of an open
 * file), fs_key_file.c (key files), fs_rights.c (access rights) and fs_path.c (paths and errors).
 *
 * A function that returns a DWORD returns 0 or an error of GetLastError().
 */
#ifndef KVI_OS_WINDOWS_FS_IMPL_H
#define KVI_OS_WINDOWS_FS_IMPL_H

#include "system/base/windows/win32.h"
#include "system/os/clock.h"
#include "system/os/fs.h"

#define KVI_OS_WIN_SHARE_DATA (FILE_SHARE_READ | FILE_SHARE_WRITE)
#define KVI_OS_WIN_SHARE_ALL  (KVI_OS_WIN_SHARE_DATA | FILE_SHARE_DELETE)
/* The prefix of the name that a deleted file gets while it is still open. Listings omit it. */
#define KVI_OS_WIN_DELETED    "~kv-deleted-"

typedef struct kvi_os_win_dir {
    kvi_os_dir base;
    const kvi_mem *mem;
    kvi_os_clock *clock; /* for the pauses between attempts */
    HANDLE handle;
    HANDLE lock; /* the lock file; NULL: not locked */
    bool is_lock_shared;
    bool follows_links;
    char lock_name[KVI_OS_NAME_MAX + 1];
    WCHAR *full_path; /* owned; begins with \\?\ */
    char path[];      /* as passed to open_dir(); for error details */
} kvi_os_win_dir;

static inline kvi_os_win_dir *kvi_os_win_dir_of(kvi_os_dir *base)
{
    return KVI_CONTAINER_OF(base, kvi_os_win_dir, base);
}

/** Returns 0 if `ok`, the result of a Windows call that was just made, is true. Otherwise returns
 *  that call's error code. */
static inline DWORD kvi_os_win_result(BOOL ok)
{
    return ok ? 0 : GetLastError();
}

static inline OVERLAPPED kvi_os_win_at(uint64_t offset)
{
    OVERLAPPED at = {0};

    at.Offset = (DWORD)offset;
    at.OffsetHigh = (DWORD)(offset >> 32);
    return at;
}

/* Implemented in fs_path.c: */

/** Converts an error to a KV_E code. Sets the thread's error detail to "cannot <what>: <cause>". */
int kvi_os_win_error(DWORD error, const char *what, ...) KVI_PRINTF(2, 3);

/** Converts a path in UTF-8 to a full one without the limit of MAX_PATH. The caller frees *out. */
DWORD kvi_os_win_full_path(const kvi_mem *mem, const char *path, WCHAR **out) KVI_NODISCARD;

/** Returns the full path of a name in d, which the caller frees, or NULL if out of memory. */
WCHAR *kvi_os_win_path_of(const kvi_os_win_dir *d, const char *name) KVI_NODISCARD;

/** Like kvi_os_win_path_of(), for a name in the directory whose full path is the first len units of
 *  dir. */
WCHAR *kvi_os_win_path_in(const kvi_mem *mem, const WCHAR *dir, size_t len, const char *name)
    KVI_NODISCARD;

/* fs_rights.c */

/** Sets *out to rights for only the user of the process, the administrators and the system. The
 *  caller frees out->lpSecurityDescriptor by LocalFree(). */
DWORD kvi_os_win_private_rights(SECURITY_ATTRIBUTES *out) KVI_NODISCARD;

/* fs_key_file.c */

extern const struct kvi_os_key_file_ops kvi_os_win_key_file_ops;

/* fs_names.c */

/** Decides whether to retry a call that has failed because another program holds the file. If so,
 *  pauses and returns true. A denied access is retried too, with at most denied_pauses pauses. The
 *  reason is that Windows also denies access to a file that is being deleted, that is mapped, or
 *  that is open and should be replaced. */
bool kvi_os_win_pause_if_held(kvi_os_clock *clock, DWORD error, unsigned denied_pauses,
                              unsigned *pauses);

/** Arguments of CreateFileW(). */
typedef struct kvi_os_win_how {
    DWORD access, share, creation, flags;
} kvi_os_win_how;

/** Opens the regular file name in d. Returns KV_OK or a KV_E code. */
int kvi_os_win_open_regular(const kvi_os_win_dir *d, const char *name, kvi_os_win_how how,
                            HANDLE *out) KVI_NODISCARD;

/* These implement kvi_os_dir_ops, as do the functions below that take a kvi_os_dir. */
int kvi_os_win_stat(kvi_os_dir *base, const char *name, kvi_os_entry *out);
int kvi_os_win_birth(kvi_os_dir *base, const char *name, uint64_t *number);
int kvi_os_win_rename(kvi_os_dir *base, const char *from, const char *to);
int kvi_os_win_rename_new(kvi_os_dir *base, const char *from, const char *to);
int kvi_os_win_link(kvi_os_dir *base, const char *name, kvi_os_dir *to_base);
/** Deletes a file. It must not be the lock file of an open directory. */
int kvi_os_win_unlink(kvi_os_dir *base, const char *name);

/* fs_file.c */

int kvi_os_win_open(kvi_os_dir *base, const char *name, enum kvi_os_open how, kvi_os_file **out);

/* fs_lock.c */

int kvi_os_win_lock(kvi_os_dir *base, const char *name, enum kvi_os_locked *locked_by);
int kvi_os_win_share(kvi_os_dir *base, const char *name, enum kvi_os_locked *locked_by);
/** Releases the lock, if d has one. */
void kvi_os_win_unlock(kvi_os_win_dir *d);

#endif
