/*
 * Key files on Windows: kvi_os_key_file_ops of os/fs.h.
 *
 * 1. Windows syncs only through a handle that may write. So a key file or a directory that this
 *    user may only read is skipped.
 * 2. Only the current user, the administrators and the system may access a new file. It is written
 *    and synced under a temporary name, and then renamed by a call that replaces no file.
 */
#include "system/os/windows/fs_impl.h"

#include <string.h>
#include <wchar.h>

#include "system/base/hash.h"

static const kvi_mem *mem_of(kvi_os_fs *fs)
{
    return KVI_CONTAINER_OF(fs, kvi_os_fs_posix, base)->mem;
}

static DWORD open_key(const WCHAR *path, DWORD access, DWORD flags, HANDLE *out)
{
    unsigned pauses = 0;
    DWORD error;

    do {
        *out = CreateFileW(path, access, KVI_OS_WIN_SHARE_ALL, NULL, OPEN_EXISTING, flags, NULL);
        error = kvi_os_win_result(*out != INVALID_HANDLE_VALUE);
    } while (kvi_os_win_pause_if_held(kvi_os_clock_real(), error, 0, &pauses));
    return error;
}

/* --- reading -------------------------------------------------------------------------------- */

static uint64_t stamp_of(HANDLE h)
{
    BY_HANDLE_FILE_INFORMATION info;
    FILE_BASIC_INFO times;
    uint64_t parts[5];

    if (GetFileType(h) != FILE_TYPE_DISK)
        return 0;
    if (!GetFileInformationByHandle(h, &info))
        memset(&info, 0, sizeof info);
    if (!GetFileInformationByHandleEx(h, FileBasicInfo, &times, sizeof times))
        memset(&times, 0, sizeof times);
    parts[0] = info.dwVolumeSerialNumber;
    parts[1] = (uint64_t)info.nFileIndexHigh << 32 | info.nFileIndexLow;
    parts[2] = info.nFileSizeLow;
    parts[3] = (uint64_t)times.LastWriteTime.QuadPart;
    parts[4] = (uint64_t)times.ChangeTime.QuadPart;
    return kvi_hash64(parts, sizeof parts, 0) | 1;
}

static DWORD read_all(HANDLE h, uint8_t *buf, size_t cap, size_t *len)
{
    DWORD n = 1;

    for (*len = 0; n > 0 && *len < cap; *len += n)
        if (!ReadFile(h, buf + *len, (DWORD)(cap - *len), &n, NULL))
            /* For a pipe, this error only means end of file. */
            return kvi_os_win_result(GetLastError() == ERROR_BROKEN_PIPE);
    return 0;
}

static int win_key_read(kvi_os_fs *fs, const kvi_os_key_file *file, void *buf, size_t cap,
                        size_t *len, uint64_t *stamp)
{
    WCHAR *path = NULL;
    DWORD error = kvi_os_win_full_path(mem_of(fs), file->path, &path);
    uint64_t found = 0;
    size_t got = 0;
    HANDLE h = NULL;

    if (!error)
        error = open_key(path, GENERIC_READ, 0, &h);
    kvi_mem_free(mem_of(fs), path);
    if (!error) {
        found = stamp_of(h);
        error = read_all(h, buf, cap, &got);
        (void)CloseHandle(h);
    }
    if (error)
        return kvi_os_win_error(error, "read %s", file->label);
    *len = got;
    *stamp = found;
    return KV_OK;
}

/* --- syncing -------------------------------------------------------------------------------- */

/* Syncs a file or a directory, unless this user may only read it. */
static DWORD sync_path(const WCHAR *path)
{
    static const DWORD SKIPPED[] = {
        ERROR_ACCESS_DENIED,  ERROR_WRITE_PROTECT,  ERROR_SHARING_VIOLATION,
        ERROR_FILE_NOT_FOUND, ERROR_PATH_NOT_FOUND, ERROR_INVALID_NAME,
        ERROR_BAD_PATHNAME,   ERROR_NOT_SUPPORTED,  ERROR_INVALID_FUNCTION};
    HANDLE h = NULL;
    DWORD error = open_key(path, GENERIC_WRITE, FILE_FLAG_BACKUP_SEMANTICS, &h);

    if (!error) {
        error = kvi_os_win_result(FlushFileBuffers(h));
        (void)CloseHandle(h);
    }
    for (size_t i = 0; i < sizeof SKIPPED / sizeof SKIPPED[0]; i++)
        if (error == SKIPPED[i])
            return 0;
    return error;
}

/* On NTFS, a sync of one directory writes the directory structure of its whole volume. So only the
 * file's own directory is synced, not its parents. */
static int win_key_sync(kvi_os_fs *fs, const kvi_os_key_file *file)
{
    WCHAR *path = NULL;
    DWORD error = kvi_os_win_full_path(mem_of(fs), file->path, &path);

    if (!error)
        error = sync_path(path);
    if (!error) {
        /* Keep the last backslash, because a root path without it names the volume, not the
         * directory. */
        wcsrchr(path, L'\\')[1] = L'\0';
        error = sync_path(path);
    }
    kvi_mem_free(mem_of(fs), path);
    return error ? kvi_os_win_error(error, "sync %s", file->label) : KV_OK;
}

/* --- creating ------------------------------------------------------------------------------- */

static DWORD create_at(const WCHAR *path, const WCHAR *temporary, kvi_slice key)
{
    SECURITY_ATTRIBUTES rights;
    DWORD error = kvi_os_win_private_rights(&rights), written = 0;
    unsigned pauses = 0;
    HANDLE h;

    if (error)
        return error;
    h = CreateFileW(temporary, GENERIC_WRITE, 0, &rights, CREATE_NEW, 0, NULL);
    error = kvi_os_win_result(h != INVALID_HANDLE_VALUE);
    (void)LocalFree(rights.lpSecurityDescriptor);
    if (error)
        return error;
    error = kvi_os_win_result(WriteFile(h, key.data, (DWORD)key.len, &written, NULL) &&
                              FlushFileBuffers(h));
    (void)CloseHandle(h);
    if (!error && written != key.len)
        error = ERROR_DISK_FULL;
    if (!error)
        do
            error = kvi_os_win_result(MoveFileExW(temporary, path, 0));
        while (kvi_os_win_pause_if_held(kvi_os_clock_real(), error, 0, &pauses));
    if (error)
        (void)DeleteFileW(temporary);
    return error;
}

static int win_key_create(kvi_os_fs *fs, const kvi_os_key_file *file, const char *temporary,
                          kvi_slice key)
{
    WCHAR *path = NULL, *beside = NULL;
    DWORD error = kvi_os_win_full_path(mem_of(fs), file->path, &path);

    if (!error) {
        size_t len = (size_t)(wcsrchr(path, L'\\') - path);

        beside = kvi_os_win_path_in(mem_of(fs), path, len, temporary);
        error = beside ? create_at(path, beside, key) : ERROR_NOT_ENOUGH_MEMORY;
    }
    kvi_mem_free(mem_of(fs), beside);
    kvi_mem_free(mem_of(fs), path);
    return error ? kvi_os_win_error(error, "create %s", file->label) : KV_OK;
}

const struct kvi_os_key_file_ops kvi_os_win_key_file_ops = {win_key_read, win_key_sync,
                                                            win_key_create};
