/*
 * The files of certificates and keys on Windows; see tls/impl.h for the contract. Paths are
 * UTF-8, and have less than KVI_TCP_PATH_MAX characters.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <uv.h>

#define PREFIX_MAX 8u

/* Returns the full path with the prefix that lifts the limit of MAX_PATH, which it writes before
 * `full`. */
static const WCHAR *with_prefix(WCHAR *full)
{
    const WCHAR *prefix = L"\\\\?\\";

    if (full[0] == L'\\') {
        if (full[2] == L'?' || full[2] == L'.')
            return full;
        prefix = L"\\\\?\\UNC";
        full++;
    }
    return memcpy(full - wcslen(prefix), prefix, wcslen(prefix) * sizeof *prefix);
}

/* Opens and describes a file or a directory. Returns 0 or an error of Windows. */
static DWORD open_file(const char *path, DWORD access, HANDLE *out,
                       BY_HANDLE_FILE_INFORMATION *info)
{
    WCHAR given[KVI_TCP_PATH_MAX], full[PREFIX_MAX + KVI_TCP_PATH_MAX];
    DWORD len = 0;

    if (MultiByteToWideChar(CP_UTF8, MB_ERR_INVALID_CHARS, path, -1, given, KVI_TCP_PATH_MAX))
        len = GetFullPathNameW(given, KVI_TCP_PATH_MAX, full + PREFIX_MAX, NULL);
    if (len == 0 || len >= KVI_TCP_PATH_MAX)
        return ERROR_BAD_PATHNAME;
    *out = CreateFileW(with_prefix(full + PREFIX_MAX), access,
                       FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE, NULL, OPEN_EXISTING,
                       FILE_FLAG_BACKUP_SEMANTICS, NULL);
    if (*out == INVALID_HANDLE_VALUE)
        return GetLastError();
    if (GetFileType(*out) != FILE_TYPE_DISK || !GetFileInformationByHandle(*out, info))
        info->dwFileAttributes = FILE_ATTRIBUTE_DEVICE;
    return 0;
}

static int file_error(const char *where, DWORD error)
{
    int cause = uv_translate_sys_error((int)error);

    if (error == ERROR_BAD_PATHNAME)
        return kvi_tls_fail(KV_EINVAL, "%s: the path is malformed, too long, or not UTF-8", where);
    if (cause == UV_ENOENT)
        return kvi_tls_fail(KV_ENOENT, "%s: No such file or directory", where);
    return kvi_tls_fail(cause == UV_EPERM || cause == UV_EACCES || cause == UV_EBUSY ? KV_EACCES
                        : cause == UV_ENOMEM                                         ? KV_ENOMEM
                                                                                     : KV_EIO,
                        "%s: %s (error %lu)", where, uv_strerror(cause), error);
}

static int read_all(struct kvi_tls_text *t, const kv_allocator *memory, HANDLE file,
                    const BY_HANDLE_FILE_INFORMATION *info)
{
    DWORD got;

    if (info->dwFileAttributes & (FILE_ATTRIBUTE_DIRECTORY | FILE_ATTRIBUTE_DEVICE))
        return kvi_tls_fail(KV_EINVAL, "%s: not a regular file", t->where);
    if (info->nFileSizeHigh > 0 || info->nFileSizeLow == 0 || info->nFileSizeLow > KVI_TLS_TEXT_MAX)
        return kvi_tls_fail(KV_EINVAL, "%s: empty, or over 1 MiB", t->where);
    t->owned_len = info->nFileSizeLow;
    t->owned = kvi_tls_alloc(memory, t->owned_len);
    if (!t->owned)
        return kvi_tls_fail(KV_ENOMEM, "%s: out of memory", t->where);
    if (!ReadFile(file, t->owned, info->nFileSizeLow, &got, NULL))
        return file_error(t->where, GetLastError());
    t->slice = (kv_slice){t->owned, got};
    return KV_OK;
}

int kvi_tls_file_read(struct kvi_tls_text *t, const kv_allocator *memory)
{
    BY_HANDLE_FILE_INFORMATION info = {0};
    HANDLE file = NULL;
    DWORD error = open_file(t->file, GENERIC_READ, &file, &info);
    int err;

    if (error)
        return file_error(t->where, error);
    err = read_all(t, memory, file, &info);
    (void)CloseHandle(file);
    return err;
}

/* Stamps are only compared, so the times keep the units of Windows. */
struct kvi_tls_stamp kvi_tls_file_stamp(const char *path)
{
    BY_HANDLE_FILE_INFORMATION info = {0};
    FILE_BASIC_INFO times = {0};
    HANDLE file = NULL;
    DWORD error = open_file(path, FILE_READ_ATTRIBUTES, &file, &info);

    if (error)
        return (struct kvi_tls_stamp){.error = error};
    (void)GetFileInformationByHandleEx(file, FileBasicInfo, &times, sizeof times);
    (void)CloseHandle(file);
    return (struct kvi_tls_stamp){
        .inode = (int64_t)((uint64_t)info.nFileIndexHigh << 32 | info.nFileIndexLow),
        .size = info.nFileSizeLow,
        .mtime_ns = times.LastWriteTime.QuadPart,
        .ctime_ns = times.ChangeTime.QuadPart,
    };
}

void kvi_tls_current_directory(char out[KVI_TCP_PATH_MAX + 1])
{
    WCHAR wide[KVI_TCP_PATH_MAX];
    DWORD len = GetCurrentDirectoryW(KVI_TCP_PATH_MAX, wide);

    if (len > 0 && len < KVI_TCP_PATH_MAX &&
        WideCharToMultiByte(CP_UTF8, 0, wide, -1, out, KVI_TCP_PATH_MAX, NULL, NULL))
        memcpy(out + strlen(out), "\\", 2);
    else
        out[0] = '\0';
}

/* "\a" and "C:a" count as absolute too, because no directory can be put before them. */
bool kvi_tls_path_is_absolute(const char *path)
{
    return path[0] == '/' || path[0] == '\\' || (path[0] != '\0' && path[1] == ':');
}

#endif
