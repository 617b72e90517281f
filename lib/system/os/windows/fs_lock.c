/*
 * The lock of a store's directory on Windows: one handle locks it to write, or any number share it
 * to read. See os/fs.h for the contract.
 *
 * 1. A lock of LockFileEx() belongs to a handle, so two stores in one process exclude each other
 *    just as two processes do. Windows releases it when the process ends.
 * 2. Such a lock also stops programs that copy the file. So the locked range lies far past the
 *    file's end.
 * 3. Every holder locks the byte LOCK_AT. A writer also locks the N bytes after LOCK_AT, where N is
 *    its process id. A reader also locks the byte READERS_AT plus its process id. So others can
 *    identify the holder although nothing is written, and a full disk cannot prevent locking.
 * 4. The lock file is open without FILE_SHARE_DELETE, so no program can delete or replace it.
 */
#include "system/os/windows/fs_impl.h"

#include <stdio.h>

#include "system/base/check.h"
#include "system/base/error.h"

#define LOCK_AT    (UINT64_C(1) << 40)
#define READERS_AT (UINT64_C(1) << 41)

static DWORD lock_range(HANDLE h, uint64_t offset, uint64_t len, bool shared)
{
    DWORD flags = LOCKFILE_FAIL_IMMEDIATELY | (shared ? 0u : LOCKFILE_EXCLUSIVE_LOCK);
    OVERLAPPED at = kvi_os_win_at(offset);

    return kvi_os_win_result(LockFileEx(h, flags, 0, (DWORD)len, (DWORD)(len >> 32), &at));
}

static void unlock_range(HANDLE h, uint64_t offset, uint64_t len)
{
    OVERLAPPED at = kvi_os_win_at(offset);

    (void)UnlockFileEx(h, 0, (DWORD)len, (DWORD)(len >> 32), &at);
}

/* Windows has no call that describes the locks of others, so this tries to lock the byte. */
static bool can_lock(HANDLE h, uint64_t offset, bool shared)
{
    if (lock_range(h, offset, 1, shared))
        return false;
    unlock_range(h, offset, 1);
    return true;
}

/* Returns the process id of the writer, which is encoded in the length of the byte range that the
 * writer has locked. Finds that length by binary search. 0: no writer. */
static DWORD find_writer(HANDLE h)
{
    DWORD id = 0;

    for (DWORD bit = (DWORD)1 << 31; bit > 0; bit >>= 1)
        if (!can_lock(h, LOCK_AT + (id | bit), true))
            id |= bit;
    return id;
}

/* Returns KV_EINUSE with an error detail that names the holder of the lock file, and sets
 * *locked_by. */
static int report_holder(HANDLE h, const char *dir_path, enum kvi_os_locked *locked_by)
{
    DWORD writer = find_writer(h), self = GetCurrentProcessId();
    bool ours = writer ? writer == self : !can_lock(h, READERS_AT + self, false);

    *locked_by = ours ? KVI_OS_LOCKED_BY_US : KVI_OS_LOCKED_BY_OTHER;
    if (writer)
        return kvi_error_set(KV_EINUSE, "cannot open %s: process %lu has it open", dir_path,
                             writer);
    if (can_lock(h, LOCK_AT, false)) /* the lock's holder has closed the store meanwhile */
        return kvi_error_set(KV_EINUSE, "cannot open %s: another process has it open", dir_path);
    return kvi_error_set(KV_EINUSE, "cannot open %s for writing: it is open with KV_READ_ONLY",
                         dir_path);
}

static uint64_t range_len(bool shared)
{
    return shared ? 1 : 1 + (uint64_t)GetCurrentProcessId();
}

static int take_lock(kvi_os_win_dir *d, const char *name, bool shared,
                     enum kvi_os_locked *locked_by)
{
    const kvi_os_win_how how = {shared ? GENERIC_READ : GENERIC_READ | GENERIC_WRITE,
                                KVI_OS_WIN_SHARE_DATA, shared ? OPEN_EXISTING : OPEN_ALWAYS, 0};
    HANDLE h = NULL;
    int err = kvi_os_win_open_regular(d, name, how, &h);
    DWORD error;

    KVI_ASSERT(!d->lock);
    if (err)
        return err;
    error = lock_range(h, LOCK_AT, range_len(shared), shared);
    if (error) {
        err = error == ERROR_LOCK_VIOLATION ? report_holder(h, d->path, locked_by)
                                            : kvi_os_win_error(error, "lock %s/%s", d->path, name);
        (void)CloseHandle(h);
        return err;
    }
    if (shared) /* if this fails, this reader is later mistaken for a reader in another process */
        (void)lock_range(h, READERS_AT + GetCurrentProcessId(), 1, true);
    d->lock = h;
    d->is_lock_shared = shared;
    (void)snprintf(d->lock_name, sizeof d->lock_name, "%s", name);
    return KV_OK;
}

int kvi_os_win_lock(kvi_os_dir *base, const char *name, enum kvi_os_locked *locked_by)
{
    return take_lock(kvi_os_win_dir_of(base), name, false, locked_by);
}

int kvi_os_win_share(kvi_os_dir *base, const char *name, enum kvi_os_locked *locked_by)
{
    return take_lock(kvi_os_win_dir_of(base), name, true, locked_by);
}

/* Closing the handle would release the locks too, but Windows does not promise when. */
void kvi_os_win_unlock(kvi_os_win_dir *d)
{
    if (!d->lock)
        return;
    if (d->is_lock_shared)
        unlock_range(d->lock, READERS_AT + GetCurrentProcessId(), 1);
    unlock_range(d->lock, LOCK_AT, range_len(d->is_lock_shared));
    (void)CloseHandle(d->lock);
    d->lock = NULL;
}
