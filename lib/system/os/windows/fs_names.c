/*
 * The names in a directory on Windows: opening, describing, renaming, deleting and linking. See
 * os/fs.h for the contract.
 *
 * 1. Renames and deletes ask for POSIX semantics, which NTFS has. The name is then free at once,
 *    and other handles keep the file.
 * 2. On other file systems, a deleted file keeps its name until its last handle is closed. So such
 *    a file is first renamed to a name that listings leave out. An open file cannot be replaced on
 *    those file systems, so a rename over it is retried after pauses (see 3). A replacement is
 *    never split into two steps, because a crash could come between them.
 * 3. Virus scanners, indexers and backup programs hold files for moments. A call that fails because
 *    of such a program is tried again, after pauses that double.
 * 4. Symbolic links and junctions are followed only for reading (follows_links). Other reparse
 *    points, such as those of deduplicated files, are regular files.
 */
#include "system/os/windows/fs_impl.h"

#include <stdio.h>
#include <string.h>
#include <wchar.h>

#include "system/base/error.h"
#include "system/base/hash.h"

#define FIRST_PAUSE_NS KVI_MS_NS
#define HELD_PAUSES    12u /* retries while another handle holds the file open; 4 seconds in all */
/* Retries if an open is denied; their pauses total an eighth of a second. */
#define DENIED_PAUSES  7u
#define RIGHTS_MAX     1024u /* limit on the bytes compared of two security descriptors */

/* FileDispositionInfoEx, FileRenameInfoEx and their flags, which older headers lack. */
#define DISPOSITION_EX    ((FILE_INFO_BY_HANDLE_CLASS)21)
#define RENAME_EX         ((FILE_INFO_BY_HANDLE_CLASS)22)
#define DELETE_OR_REPLACE 0x1u
#define POSIX_SEMANTICS   0x2u

static const kvi_os_win_how to_describe = {
    FILE_READ_ATTRIBUTES, KVI_OS_WIN_SHARE_ALL, OPEN_EXISTING,
    FILE_FLAG_OPEN_REPARSE_POINT | FILE_FLAG_BACKUP_SEMANTICS};
static const kvi_os_win_how to_move = {DELETE | FILE_READ_ATTRIBUTES, KVI_OS_WIN_SHARE_ALL,
                                       OPEN_EXISTING, FILE_FLAG_OPEN_REPARSE_POINT};

bool kvi_os_win_pause_if_held(kvi_os_clock *clock, DWORD error, unsigned denied_pauses,
                              unsigned *pauses)
{
    bool is_held = error == ERROR_SHARING_VIOLATION || error == ERROR_LOCK_VIOLATION ||
                   error == ERROR_USER_MAPPED_FILE;

    if (*pauses >= (is_held ? HELD_PAUSES : error == ERROR_ACCESS_DENIED ? denied_pauses : 0))
        return false;
    clock->sleep_ns(clock, FIRST_PAUSE_NS << (*pauses)++);
    return true;
}

static bool is_unsupported(DWORD error)
{
    return error == ERROR_INVALID_PARAMETER || error == ERROR_NOT_SUPPORTED ||
           error == ERROR_INVALID_FUNCTION || error == ERROR_CALL_NOT_IMPLEMENTED;
}

/* --- opening ------------------------------------------------------------------------------ */

static DWORD open_once(const kvi_os_win_dir *d, const char *name, kvi_os_win_how how, HANDLE *out)
{
    WCHAR *path;
    DWORD error;

    if (strpbrk(name, "/\\:")) /* callers split a user's path only at '/' */
        return ERROR_INVALID_NAME;
    path = kvi_os_win_path_of(d, name);
    if (!path)
        return ERROR_NOT_ENOUGH_MEMORY;
    *out = CreateFileW(path, how.access, how.share, NULL, how.creation, how.flags, NULL);
    error = kvi_os_win_result(*out != INVALID_HANDLE_VALUE);
    kvi_mem_free(d->mem, path);
    return error;
}

/* Opens the file with this name, and reads its attributes into *info. */
static DWORD open_name(const kvi_os_win_dir *d, const char *name, kvi_os_win_how how, HANDLE *out,
                       BY_HANDLE_FILE_INFORMATION *info)
{
    unsigned pauses = 0;
    DWORD error;

    do
        error = open_once(d, name, how, out);
    while (kvi_os_win_pause_if_held(d->clock, error, DENIED_PAUSES, &pauses));
    if (error)
        return error;
    error = kvi_os_win_result(GetFileInformationByHandle(*out, info));
    if (error)
        (void)CloseHandle(*out);
    return error;
}

static bool is_regular(HANDLE h, const BY_HANDLE_FILE_INFORMATION *info)
{
    FILE_ATTRIBUTE_TAG_INFO tag;

    if (info->dwFileAttributes & FILE_ATTRIBUTE_DIRECTORY)
        return false;
    return !(info->dwFileAttributes & FILE_ATTRIBUTE_REPARSE_POINT) ||
           (GetFileInformationByHandleEx(h, FileAttributeTagInfo, &tag, sizeof tag) &&
            !IsReparseTagNameSurrogate(tag.ReparseTag));
}

int kvi_os_win_open_regular(const kvi_os_win_dir *d, const char *name, kvi_os_win_how how,
                            HANDLE *out)
{
    kvi_os_win_how unfollowed = how;
    BY_HANDLE_FILE_INFORMATION info;
    HANDLE h = NULL;
    DWORD error;

    unfollowed.flags |= to_describe.flags;
    if (d->follows_links && how.access == GENERIC_READ)
        unfollowed.flags &= ~(DWORD)FILE_FLAG_OPEN_REPARSE_POINT;
    error = open_name(d, name, unfollowed, &h, &info);
    if (!error && !is_regular(h, &info)) {
        (void)CloseHandle(h);
        return kvi_error_set(KV_EIO, "cannot open %s/%s: it is not a regular file", d->path, name);
    }
    if (!error && info.dwFileAttributes & FILE_ATTRIBUTE_REPARSE_POINT) {
        (void)CloseHandle(h); /* reopen: this handle bypasses the reparse point's driver */
        error = open_name(d, name, how, &h, &info);
    }
    if (error)
        return kvi_os_win_error(error, "open %s/%s", d->path, name);
    *out = h;
    return KV_OK;
}

static uint64_t file_id(const BY_HANDLE_FILE_INFORMATION *info)
{
    return (uint64_t)info->nFileIndexHigh << 32 | info->nFileIndexLow;
}

/* Returns the file's change time. FAT does not record one, and reports 0. */
static uint64_t changed_ns(HANDLE h)
{
    static const uint64_t tick_ns = 100;
    FILE_BASIC_INFO times;

    if (!GetFileInformationByHandleEx(h, FileBasicInfo, &times, sizeof times))
        return 0;
    return (uint64_t)times.ChangeTime.QuadPart * tick_ns;
}

/* Gets the file's attributes by opening it, because the size in a directory entry may be
 * outdated. */
static int describe(const kvi_os_win_dir *d, const char *name, bool follows, kvi_os_entry *out)
{
    kvi_os_win_how how = to_describe;
    BY_HANDLE_FILE_INFORMATION info;
    HANDLE h = NULL;
    DWORD error;

    if (follows)
        how.flags &= ~(DWORD)FILE_FLAG_OPEN_REPARSE_POINT;
    error = open_name(d, name, how, &h, &info);
    if (error == ERROR_FILE_NOT_FOUND || error == ERROR_DELETE_PENDING) {
        *out = (kvi_os_entry){.type = KVI_OS_ABSENT};
        return KV_OK;
    }
    if (error)
        return kvi_os_win_error(error, "stat %s/%s", d->path, name);
    *out = (kvi_os_entry){KVI_OS_SPECIAL, 0, info.nNumberOfLinks, file_id(&info), changed_ns(h)};
    if (is_regular(h, &info)) {
        out->type = KVI_OS_REGULAR;
        out->size = (uint64_t)info.nFileSizeHigh << 32 | info.nFileSizeLow;
    }
    (void)CloseHandle(h);
    return KV_OK;
}

int kvi_os_win_stat(kvi_os_dir *base, const char *name, kvi_os_entry *out)
{
    const kvi_os_win_dir *d = kvi_os_win_dir_of(base);
    kvi_os_entry target;
    int err;

    if (strcmp(name, KVI_OS_NAME_SELF) == 0) {
        *out = (kvi_os_entry){.type = KVI_OS_SPECIAL, .changed_ns = changed_ns(d->handle)};
        return KV_OK;
    }
    err = describe(d, name, d->follows_links, out);
    if (!err && out->type == KVI_OS_SPECIAL && describe(d, name, true, &target) == KV_OK)
        out->size = target.size;
    return err;
}

/* *number tells a file from its copies. A copy may get the creation time of its original, so the
 * number also depends on the file's id. But that id can change on FAT. Unlike NTFS and ReFS, FAT
 * has no access control, which is how it is recognized. */
int kvi_os_win_birth(kvi_os_dir *base, const char *name, uint64_t *number)
{
    const kvi_os_win_dir *d = kvi_os_win_dir_of(base);
    BY_HANDLE_FILE_INFORMATION info;
    HANDLE h = NULL;
    DWORD error = open_name(d, name, to_describe, &h, &info), features = 0;

    if (error)
        return kvi_os_win_error(error, "stat %s/%s", d->path, name);
    (void)CloseHandle(h);
    (void)GetVolumeInformationByHandleW(d->handle, NULL, 0, NULL, NULL, &features, NULL, 0);
    *number = features & FILE_PERSISTENT_ACLS
                  ? kvi_hash64(&info.ftCreationTime, sizeof info.ftCreationTime, file_id(&info))
                  : 0;
    return KV_OK;
}

/* --- renaming ----------------------------------------------------------------------------- */

static DWORD set_info(HANDLE h, FILE_INFO_BY_HANDLE_CLASS what, void *info, size_t len)
{
    return kvi_os_win_result(SetFileInformationByHandle(h, what, info, (DWORD)len));
}

static DWORD set_name(const kvi_os_win_dir *d, HANDLE h, const char *name, bool replace)
{
    WCHAR *path = kvi_os_win_path_of(d, name);
    size_t len = path ? wcslen(path) * sizeof *path : 0;
    FILE_RENAME_INFO *info = path ? kvi_mem_zalloc(d->mem, 1, sizeof *info + len) : NULL;
    DWORD error = ERROR_NOT_ENOUGH_MEMORY;

    if (info) {
        info->FileNameLength = (DWORD)len;
        memcpy((char *)info + offsetof(FILE_RENAME_INFO, FileName), path, len);
        /* With RENAME_EX, Windows reads ReplaceIfExists as the lowest byte of a flags field. */
        info->ReplaceIfExists = replace ? DELETE_OR_REPLACE | POSIX_SEMANTICS : 0;
        error = set_info(h, RENAME_EX, info, sizeof *info + len);
        info->ReplaceIfExists = replace;
        if (is_unsupported(error))
            error = set_info(h, FileRenameInfo, info, sizeof *info + len);
    }
    kvi_mem_free(d->mem, info);
    kvi_mem_free(d->mem, path);
    return error;
}

static int rename_file(const kvi_os_win_dir *d, const char *from, const char *to, bool replace)
{
    unsigned pauses = 0;
    HANDLE h = NULL;
    DWORD error;

    do {
        error = open_once(d, from, to_move, &h);
        if (!error) {
            error = set_name(d, h, to, replace);
            (void)CloseHandle(h);
        }
    } while (kvi_os_win_pause_if_held(d->clock, error, HELD_PAUSES, &pauses));
    return error ? kvi_os_win_error(error, "rename %s/%s to %s", d->path, from, to) : KV_OK;
}

int kvi_os_win_rename(kvi_os_dir *base, const char *from, const char *to)
{
    return rename_file(kvi_os_win_dir_of(base), from, to, true);
}

int kvi_os_win_rename_new(kvi_os_dir *base, const char *from, const char *to)
{
    return rename_file(kvi_os_win_dir_of(base), from, to, false);
}

/* --- deleting ----------------------------------------------------------------------------- */

/* Deletes without POSIX semantics. The file is first opened for deletion and then renamed. So it is
 * deleted even if the process is killed after the rename, or if the rename fails. */
static DWORD delete_aside(const kvi_os_win_dir *d, const char *name)
{
    char aside[KVI_OS_NAME_MAX + 1];
    BY_HANDLE_FILE_INFORMATION info;
    kvi_os_win_how how = to_move;
    HANDLE h = NULL;
    DWORD error;

    how.flags |= FILE_FLAG_DELETE_ON_CLOSE;
    error = open_once(d, name, how, &h);
    if (error)
        return error;
    if (GetFileInformationByHandle(h, &info)) {
        (void)snprintf(aside, sizeof aside, KVI_OS_WIN_DELETED "%llx-%llx",
                       (unsigned long long)file_id(&info),
                       (unsigned long long)kvi_os_mono_ns(d->clock));
        (void)set_name(d, h, aside, false);
    }
    (void)CloseHandle(h);
    return 0;
}

static DWORD delete_once(const kvi_os_win_dir *d, const char *name)
{
    HANDLE h = NULL;
    DWORD error = open_once(d, name, to_move, &h), flags = DELETE_OR_REPLACE | POSIX_SEMANTICS;

    if (error)
        return error;
    error = set_info(h, DISPOSITION_EX, &flags, sizeof flags);
    (void)CloseHandle(h);
    return is_unsupported(error) ? delete_aside(d, name) : error;
}

/* A file that was copied from a read-only medium may have an attribute that forbids deleting it. */
static void make_deletable(const kvi_os_win_dir *d, const char *name)
{
    WCHAR *path = kvi_os_win_path_of(d, name);
    DWORD attributes = path ? GetFileAttributesW(path) : INVALID_FILE_ATTRIBUTES;

    if (attributes != INVALID_FILE_ATTRIBUTES && attributes & FILE_ATTRIBUTE_READONLY)
        (void)SetFileAttributesW(path, FILE_ATTRIBUTE_NORMAL);
    kvi_mem_free(d->mem, path);
}

int kvi_os_win_unlink(kvi_os_dir *base, const char *name)
{
    const kvi_os_win_dir *d = kvi_os_win_dir_of(base);
    unsigned pauses = 0;
    DWORD error;

    do {
        error = delete_once(d, name);
        if (error == ERROR_ACCESS_DENIED)
            make_deletable(d, name);
    } while (kvi_os_win_pause_if_held(d->clock, error, HELD_PAUSES, &pauses));
    return error ? kvi_os_win_error(error, "remove %s/%s", d->path, name) : KV_OK;
}

/* --- linking ------------------------------------------------------------------------------ */

/* Returns whether the file has the access control list that a new file in `to` would get. The lock
 * file in `to` serves as the model. All hard links of a file share one list. */
static bool has_rights_of_new(const WCHAR *path, const kvi_os_win_dir *to)
{
    uint64_t file[RIGHTS_MAX / sizeof(uint64_t)] = {0}, lock[RIGHTS_MAX / sizeof(uint64_t)] = {0};
    DWORD len;

    if (!to->lock)
        return true;
    if (!GetFileSecurityW(path, DACL_SECURITY_INFORMATION, file, sizeof file, &len))
        return GetLastError() == ERROR_FILE_NOT_FOUND; /* the link call will report that */
    return GetKernelObjectSecurity(to->lock, DACL_SECURITY_INFORMATION, lock, sizeof lock, &len) &&
           memcmp(file, lock, sizeof file) == 0;
}

static int link_paths(const kvi_os_win_dir *d, const char *name, const kvi_os_win_dir *to,
                      const WCHAR *old_path, const WCHAR *new_path)
{
    DWORD attributes = GetFileAttributesW(old_path), error;
    unsigned pauses = 0;

    if (d->follows_links && attributes != INVALID_FILE_ATTRIBUTES &&
        attributes & FILE_ATTRIBUTE_REPARSE_POINT)
        return kvi_error_set(KV_ECONFLICT, "%s/%s may be a symbolic link", d->path, name);
    if (!has_rights_of_new(old_path, to))
        return kvi_error_set(KV_ECONFLICT, "%s/%s gives other rights than the files of %s", d->path,
                             name, to->path);
    do
        error = kvi_os_win_result(CreateHardLinkW(new_path, old_path, NULL));
    while (kvi_os_win_pause_if_held(d->clock, error, 0, &pauses));
    /* Windows refuses the link if the user has only read access to the file. */
    if (is_unsupported(error) || error == ERROR_NOT_SAME_DEVICE || error == ERROR_TOO_MANY_LINKS ||
        error == ERROR_ACCESS_DENIED)
        return kvi_error_set(KV_ENOTSUP, "cannot hard-link files from %s to %s", d->path, to->path);
    return error ? kvi_os_win_error(error, "link %s/%s to %s", d->path, name, to->path) : KV_OK;
}

int kvi_os_win_link(kvi_os_dir *base, const char *name, kvi_os_dir *to_base)
{
    const kvi_os_win_dir *d = kvi_os_win_dir_of(base), *to = kvi_os_win_dir_of(to_base);
    WCHAR *old_path = kvi_os_win_path_of(d, name), *new_path = kvi_os_win_path_of(to, name);
    int err = old_path && new_path
                  ? link_paths(d, name, to, old_path, new_path)
                  : kvi_error_set(KV_ENOMEM, "cannot link %s/%s: out of memory", d->path, name);

    kvi_mem_free(d->mem, old_path);
    kvi_mem_free(to->mem, new_path);
    return err;
}
