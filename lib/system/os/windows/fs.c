/*
 * The file system interface on Windows: directories. See os/fs.h for the contract.
 *
 * 1. Files are named by full paths. These paths stay valid for two reasons. The links in the
 *    directory's path are resolved once. The directory cannot be moved, because it is open without
 *    FILE_SHARE_DELETE.
 * 2. On NTFS, FlushFileBuffers() on a directory writes "the directory structure" to disk ([MS-FSA],
 *    "Server Requests Flushing Cached Data"). That one call serves for sync and for sync_name.
 * 3. Only the current user, the administrators and the system may access a new directory, unless
 *    use_umask is set. Files inherit the rights of their directory. So a session of an
 *    administrator leaves no file that the user of the store cannot open.
 * 4. No handle is inherited by child processes.
 */
#include "system/os/windows/fs_impl.h"

#include <string.h>
#include <wchar.h>

#include "system/base/error.h"

static HANDLE open_handle(const kvi_os_win_dir *d, DWORD access)
{
    unsigned pauses = 0;
    HANDLE h;

    do
        h = CreateFileW(d->full_path, access, KVI_OS_WIN_SHARE_DATA, NULL, OPEN_EXISTING,
                        FILE_FLAG_BACKUP_SEMANTICS, NULL);
    while (h == INVALID_HANDLE_VALUE &&
           kvi_os_win_pause_if_held(d->clock, GetLastError(), 0, &pauses));
    return h;
}

static DWORD read_names(const WCHAR *pattern, kvi_os_list_fn *fn, void *user)
{
    WIN32_FIND_DATAW found;
    HANDLE search =
        FindFirstFileExW(pattern, FindExInfoBasic, &found, FindExSearchNameMatch, NULL, 0);
    char name[3 * MAX_PATH]; /* a unit of UTF-16 takes at most 3 bytes */
    DWORD error;

    /* The root of a drive has no "." entry, so the search may find nothing. */
    if (search == INVALID_HANDLE_VALUE)
        return kvi_os_win_result(GetLastError() == ERROR_FILE_NOT_FOUND);
    do {
        if (WideCharToMultiByte(CP_UTF8, 0, found.cFileName, -1, name, sizeof name, NULL, NULL) &&
            strcmp(name, ".") != 0 && strcmp(name, "..") != 0 &&
            strncmp(name, KVI_OS_WIN_DELETED, strlen(KVI_OS_WIN_DELETED)) != 0)
            fn(user, name);
    } while (FindNextFileW(search, &found));
    error = kvi_os_win_result(GetLastError() == ERROR_NO_MORE_FILES);
    (void)FindClose(search);
    return error;
}

static int win_list(kvi_os_dir *base, kvi_os_list_fn *fn, void *user)
{
    const kvi_os_win_dir *d = kvi_os_win_dir_of(base);
    WCHAR *pattern = kvi_os_win_path_of(d, "*");
    DWORD error = pattern ? read_names(pattern, fn, user) : ERROR_NOT_ENOUGH_MEMORY;

    kvi_mem_free(d->mem, pattern);
    return error ? kvi_os_win_error(error, "list %s", d->path) : KV_OK;
}

/* Opens a second handle, because the sync needs write access. The directory's own handle has no
 * write access, because a reader may lack that right. */
static int win_dir_sync(kvi_os_dir *base)
{
    const kvi_os_win_dir *d = kvi_os_win_dir_of(base);
    HANDLE h = open_handle(d, GENERIC_WRITE);
    DWORD error = kvi_os_win_result(h != INVALID_HANDLE_VALUE && FlushFileBuffers(h));

    if (h != INVALID_HANDLE_VALUE)
        (void)CloseHandle(h);
    return error ? kvi_os_win_error(error, "sync directory %s", d->path) : KV_OK;
}

/* An open lock file cannot be deleted, even by its holder, so the lock is released first. If
 * another store locks the file in between, the delete fails. */
static int win_unlink(kvi_os_dir *base, const char *name)
{
    kvi_os_win_dir *d = kvi_os_win_dir_of(base);

    if (strcmp(name, d->lock_name) == 0)
        kvi_os_win_unlock(d);
    return kvi_os_win_unlink(base, name);
}

static int win_free_space(kvi_os_dir *base, uint64_t *bytes)
{
    const kvi_os_win_dir *d = kvi_os_win_dir_of(base);
    WCHAR *path = kvi_os_win_path_of(d, ""); /* a network share's path must end with a backslash */
    ULARGE_INTEGER available;
    DWORD error = path ? kvi_os_win_result(GetDiskFreeSpaceExW(path, &available, NULL, NULL))
                       : ERROR_NOT_ENOUGH_MEMORY;

    kvi_mem_free(d->mem, path);
    if (error)
        return kvi_os_win_error(error, "get the free space of %s", d->path);
    *bytes = available.QuadPart;
    return KV_OK;
}

/* Frees d. If `remove` is set, also removes the directory if it is empty. */
static void free_dir(kvi_os_win_dir *d, bool remove)
{
    kvi_os_win_unlock(d);
    if (d->handle != INVALID_HANDLE_VALUE)
        (void)CloseHandle(d->handle);
    if (remove)
        (void)RemoveDirectoryW(d->full_path);
    kvi_mem_free(d->mem, d->full_path);
    kvi_mem_free(d->mem, d);
}

static int win_dir_close(kvi_os_dir *base)
{
    free_dir(kvi_os_win_dir_of(base), false);
    return KV_OK;
}

static const struct kvi_os_dir_ops dir_ops = {
    .open = kvi_os_win_open,
    .rename = kvi_os_win_rename,
    .unlink = win_unlink,
    .link = kvi_os_win_link,
    .list = win_list,
    .sync = win_dir_sync,
    .lock = kvi_os_win_lock,
    .share = kvi_os_win_share,
    .close = win_dir_close,
    .free_space = win_free_space,
    .birth = kvi_os_win_birth,
    .sync_name = win_dir_sync,
    .stat = kvi_os_win_stat,
    .rename_new = kvi_os_win_rename_new,
};

/* --- opening ------------------------------------------------------------------------------ */

static DWORD create_private(const WCHAR *path)
{
    SECURITY_ATTRIBUTES rights;
    DWORD error = kvi_os_win_private_rights(&rights);

    if (error)
        return error;
    error = kvi_os_win_result(CreateDirectoryW(path, &rights));
    (void)LocalFree(rights.lpSecurityDescriptor);
    return error;
}

/* Replaces the full path by one without links. Some drivers cannot resolve links; then the path
 * stays unchanged. */
static DWORD resolve_links(kvi_os_win_dir *d)
{
    DWORD cap = GetFinalPathNameByHandleW(d->handle, NULL, 0, 0) + 1, len;
    WCHAR *path = kvi_mem_zalloc(d->mem, cap, sizeof *path), *unused = path;

    if (!path)
        return ERROR_NOT_ENOUGH_MEMORY;
    len = GetFinalPathNameByHandleW(d->handle, path, cap, 0);
    if (len > 0 && len < cap) {
        unused = d->full_path;
        d->full_path = path;
    }
    kvi_mem_free(d->mem, unused);
    return 0;
}

/* Returns whether a parent in the path is a file. Windows reports that with the same error as a
 * missing parent. */
static bool leads_through_file(WCHAR *path)
{
    DWORD attributes = INVALID_FILE_ATTRIBUTES;
    size_t begin = wcslen(L"\\\\?\\C:\\");

    for (size_t end = wcslen(path); end > begin && attributes == INVALID_FILE_ATTRIBUTES; end--)
        if (path[end] == L'\\') {
            path[end] = L'\0';
            attributes = GetFileAttributesW(path);
            path[end] = L'\\';
        }
    return attributes != INVALID_FILE_ATTRIBUTES && !(attributes & FILE_ATTRIBUTE_DIRECTORY);
}

static DWORD open_existing(kvi_os_win_dir *d)
{
    BY_HANDLE_FILE_INFORMATION info;

    d->handle = open_handle(d, GENERIC_READ);
    if (d->handle == INVALID_HANDLE_VALUE || !GetFileInformationByHandle(d->handle, &info))
        return GetLastError();
    return info.dwFileAttributes & FILE_ATTRIBUTE_DIRECTORY ? resolve_links(d) : ERROR_DIRECTORY;
}

static int open_path(kvi_os_win_dir *d, bool create, bool is_private, bool *made)
{
    DWORD error = kvi_os_win_full_path(d->mem, d->path, &d->full_path);

    if (error)
        return kvi_os_win_error(error, "open directory %s", d->path);
    error = open_existing(d);
    if (error == ERROR_PATH_NOT_FOUND && leads_through_file(d->full_path))
        error = ERROR_DIRECTORY;
    if (create && (error == ERROR_FILE_NOT_FOUND || error == ERROR_PATH_NOT_FOUND)) {
        error = is_private ? create_private(d->full_path)
                           : kvi_os_win_result(CreateDirectoryW(d->full_path, NULL));
        if (error && error != ERROR_ALREADY_EXISTS)
            return kvi_os_win_error(error, "create directory %s", d->path);
        *made = !error;
        error = open_existing(d);
    }
    if (error)
        return kvi_os_win_error(error, "open directory %s", d->path);
    return *made ? win_dir_sync(&d->base) : KV_OK;
}

static int win_open_dir(kvi_os_fs *base, const char *path, bool create, bool *created,
                        kvi_os_dir **out)
{
    const kvi_os_fs_posix *fs = KVI_CONTAINER_OF(base, kvi_os_fs_posix, base);
    size_t cap = strlen(path) + 1;
    kvi_os_win_dir *d;
    bool made = false;
    int err;

    if (cap == 1)
        return kvi_error_set(KV_EINVAL, "path is empty");
    d = kvi_mem_zalloc(fs->mem, 1, sizeof *d + cap);
    if (!d)
        return kvi_error_set(KV_ENOMEM, "cannot open directory %s: out of memory", path);
    d->base.ops = &dir_ops;
    d->mem = fs->mem;
    d->follows_links = fs->follows_links;
    d->clock = kvi_os_clock_real();
    d->handle = INVALID_HANDLE_VALUE;
    memcpy(d->path, path, cap);
    err = open_path(d, create, !fs->use_umask, &made);
    if (err) {
        free_dir(d, made);
        return err;
    }
    *created = made;
    *out = &d->base;
    return KV_OK;
}

void kvi_os_fs_posix_init(kvi_os_fs_posix *fs, const kvi_mem *mem)
{
    static const struct kvi_os_fs_ops ops = {win_open_dir, &kvi_os_win_key_file_ops};

    *fs = (kvi_os_fs_posix){.base = {&ops}, .mem = mem};
}

/* Checks the path first, because RemoveDirectoryW() would remove a link or a mount point, whatever
 * its target contains. */
void kvi_os_posix_remove_empty_dir(const char *path)
{
    WCHAR *full = NULL;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    if (!kvi_os_win_full_path(&mem, path, &full) &&
        !(GetFileAttributesW(full) & FILE_ATTRIBUTE_REPARSE_POINT))
        (void)RemoveDirectoryW(full);
    kvi_mem_free(&mem, full);
}
