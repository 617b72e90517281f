/*
 * An open file on Windows: reads, writes and syncs. See os/fs.h for the contract.
 *
 * 1. The handle has FILE_FLAG_OVERLAPPED. Otherwise Windows would run the calls of all threads on
 *    it one after the other, and each write to the log would wait for a running sync. Each transfer
 *    waits for an event of its own.
 * 2. No file is mapped. Windows does not promise that a view agrees with ReadFile() and
 *    WriteFile(). It also refuses to delete a mapped file, so a reader could hold up the writer.
 */
#include "system/os/windows/fs_impl.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "system/base/check.h"
#include "system/base/error.h"

#define TRANSFER_MAX ((size_t)16 << 20) /* bytes per call; Windows may lock them in memory */

typedef struct win_file {
    kvi_os_file base;
    const kvi_mem *mem;
    kvi_os_clock *clock; /* for the pauses between retries of a failed call */
    HANDLE handle;
    bool writable;
    /* An event object for the next overlapped I/O; NULL: none, or in use. */
    _Atomic(HANDLE) spare_event;
    char path[]; /* for error messages; has space for any name that a rename may give the file */
} win_file;

static win_file *file_of(kvi_os_file *base)
{
    return KVI_CONTAINER_OF(base, win_file, base);
}

static void replace_spare_event(win_file *f, HANDLE event)
{
    HANDLE old = atomic_exchange(&f->spare_event, event);

    if (old)
        (void)CloseHandle(old);
}

/* Reads some bytes into `to` or, if that is NULL, writes some of `from`. Adds the number of bytes
 * transferred to *done. Returns ERROR_HANDLE_EOF if that number is 0. */
static DWORD transfer(win_file *f, uint64_t offset, void *to, const void *from, size_t len,
                      size_t *done)
{
    DWORD want = (DWORD)kvi_min_size(len, TRANSFER_MAX), got = 0, error;
    OVERLAPPED at = kvi_os_win_at(offset);

    at.hEvent = atomic_exchange(&f->spare_event, NULL);
    if (!at.hEvent)
        at.hEvent = CreateEventW(NULL, TRUE, FALSE, NULL);
    if (!at.hEvent)
        return ERROR_NO_SYSTEM_RESOURCES;
    error = kvi_os_win_result(to ? ReadFile(f->handle, to, want, NULL, &at)
                                 : WriteFile(f->handle, from, want, NULL, &at));
    if (!error || error == ERROR_IO_PENDING)
        error = kvi_os_win_result(GetOverlappedResult(f->handle, &at, &got, TRUE));
    replace_spare_event(f, at.hEvent);
    if (error)
        return error;
    *done += got;
    return got > 0 ? 0 : ERROR_HANDLE_EOF;
}

/* A corrupt file may contain offsets larger than any file can be. Reads at those find the end of
 * the file. */
static int win_read(kvi_os_file *base, uint64_t offset, void *buf, size_t len, size_t *got)
{
    win_file *f = file_of(base);
    DWORD error = offset > INT64_MAX || len > INT64_MAX - offset ? ERROR_HANDLE_EOF : 0;
    size_t done = 0;

    while (!error && done < len)
        error = transfer(f, offset + done, (char *)buf + done, NULL, len - done, &done);
    if (error && error != ERROR_HANDLE_EOF)
        return kvi_os_win_error(error, "read %s", f->path);
    *got = done;
    return KV_OK;
}

static HANDLE reopen_to_write(const win_file *f)
{
    unsigned pauses = 0;
    HANDLE h;

    do
        h = ReOpenFile(f->handle, GENERIC_WRITE, KVI_OS_WIN_SHARE_ALL, 0);
    while (h == INVALID_HANDLE_VALUE &&
           kvi_os_win_pause_if_held(f->clock, GetLastError(), 0, &pauses));
    return h;
}

/* FlushFileBuffers() needs a handle that may write. */
static int win_sync(kvi_os_file *base)
{
    const win_file *f = file_of(base);
    HANDLE h = f->writable ? f->handle : reopen_to_write(f);
    DWORD error = kvi_os_win_result(h != INVALID_HANDLE_VALUE && FlushFileBuffers(h));

    if (!f->writable && h != INVALID_HANDLE_VALUE)
        (void)CloseHandle(h);
    return error ? kvi_os_win_error(error, "sync %s", f->path) : KV_OK;
}

static int win_append(kvi_os_file *base, uint64_t offset, const void *data, size_t len, bool synced,
                      size_t *done)
{
    win_file *f = file_of(base);
    DWORD error = 0;

    KVI_ASSERT(f->writable && offset <= INT64_MAX && len <= INT64_MAX - offset);
    *done = 0;
    while (!error && *done < len)
        error = transfer(f, offset + *done, NULL, (const char *)data + *done, len - *done, done);
    if (error)
        return kvi_os_win_error(error, "write %s", f->path);
    return synced ? win_sync(base) : KV_OK;
}

static int win_write(kvi_os_file *base, uint64_t offset, const void *data, size_t len)
{
    size_t done;

    return win_append(base, offset, data, len, false, &done);
}

static int win_size(kvi_os_file *base, uint64_t *bytes)
{
    const win_file *f = file_of(base);
    LARGE_INTEGER size;

    if (!GetFileSizeEx(f->handle, &size))
        return kvi_os_win_error(GetLastError(), "stat %s", f->path);
    *bytes = (uint64_t)size.QuadPart;
    return KV_OK;
}

/* Windows allocates disk space up to the end of a file, unless it is sparse or compressed. Bytes
 * past the last written one, the "valid data length", read as zeros. */
static int win_reserve(kvi_os_file *base, uint64_t len)
{
    const win_file *f = file_of(base);
    FILE_END_OF_FILE_INFO end;

    KVI_ASSERT(f->writable && len > 0 && len <= INT64_MAX);
    end.EndOfFile.QuadPart = (LONGLONG)len;
    if (SetFileInformationByHandle(f->handle, FileEndOfFileInfo, &end, sizeof end))
        return KV_OK;
    return kvi_os_win_error(GetLastError(), "allocate %llu bytes for %s", (unsigned long long)len,
                            f->path);
}

static void win_renamed(kvi_os_file *base, const char *name)
{
    (void)snprintf(strrchr(file_of(base)->path, '/') + 1, KVI_OS_NAME_MAX + 1, "%s", name);
}

static int win_close(kvi_os_file *base)
{
    win_file *f = file_of(base);
    int err =
        CloseHandle(f->handle) ? KV_OK : kvi_os_win_error(GetLastError(), "close %s", f->path);

    replace_spare_event(f, NULL);
    kvi_mem_free(f->mem, f);
    return err;
}

int kvi_os_win_open(kvi_os_dir *base, const char *name, enum kvi_os_open how, kvi_os_file **out)
{
    static const struct kvi_os_file_ops ops = {
        .read = win_read,
        .write = win_write,
        .sync = win_sync,
        .size = win_size,
        .close = win_close,
        .append = win_append,
        .reserve = win_reserve,
        .renamed = win_renamed,
    };
    const kvi_os_win_how arguments = {
        how == KVI_OS_READ ? GENERIC_READ : GENERIC_READ | GENERIC_WRITE, KVI_OS_WIN_SHARE_ALL,
        how == KVI_OS_CREATE ? CREATE_NEW : OPEN_EXISTING, FILE_FLAG_OVERLAPPED};
    const kvi_os_win_dir *d = kvi_os_win_dir_of(base);
    size_t cap = strlen(d->path) + KVI_OS_NAME_MAX + 2;
    win_file *f = kvi_mem_zalloc(d->mem, 1, sizeof *f + cap);
    int err;

    if (!f)
        return kvi_error_set(KV_ENOMEM, "cannot open %s/%s: out of memory", d->path, name);
    err = kvi_os_win_open_regular(d, name, arguments, &f->handle);
    if (err) {
        kvi_mem_free(d->mem, f);
        return err;
    }
    f->base.ops = &ops;
    f->mem = d->mem;
    f->clock = d->clock;
    f->writable = how != KVI_OS_READ;
    (void)snprintf(f->path, cap, "%s/%s", d->path, name);
    *out = &f->base;
    return KV_OK;
}
