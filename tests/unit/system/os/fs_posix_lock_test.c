/*
 * The lock of a directory: between stores, processes, and versions of libkv.
 */
#include "unit/system/os/fs_posix_fixture.h"

#include <fcntl.h>
#include <unistd.h>

#include "support/tags.h"
#include "unit/system/os/in_child.h"

static int try_lock(kvi_os_dir *d, enum kvi_os_locked *locked_by)
{
    return d->ops->lock(d, "LOCK", locked_by);
}

Test(os_fs_posix_lock, one_process_locks_once, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *first = open_ok(root), *second = open_ok(root), *third = open_ok(root);
    enum kvi_os_locked locked_by = KVI_OS_LOCKED_BY_OTHER;
    char pid[32];

    snprintf(pid, sizeof pid, "process %ld", (long)getpid());
    cr_assert_eq(try_lock(first, &locked_by), KV_OK);
    cr_assert_eq(mode_of(at("LOCK")), 0600);
    cr_assert_eq(try_lock(second, &locked_by), KV_EINUSE);
    cr_assert_eq(locked_by, KVI_OS_LOCKED_BY_US);
    cr_assert_not_null(strstr(kvi_error_detail(), pid), "%s", kvi_error_detail());
    close_ok(second);
    /* Closing a directory whose lock attempt failed must not release the lock. */
    locked_by = KVI_OS_LOCKED_BY_OTHER;
    cr_assert_eq(try_lock(third, &locked_by), KV_EINUSE);
    cr_assert_eq(locked_by, KVI_OS_LOCKED_BY_US);
    close_ok(first);
    cr_assert_eq(try_lock(third, &locked_by), KV_OK, "close gives it up");
    close_ok(third);
}

/* Returns 0: locked; 1: held by this process; 2: held by another. */
static int lock_in_child(void *arg)
{
    enum kvi_os_locked locked_by = KVI_OS_LOCKED_BY_US;
    kvi_os_dir *d = NULL;
    bool created;
    int err;

    (void)arg;
    if (open_dir(root, true, &created, &d) != KV_OK)
        return 100;
    err = try_lock(d, &locked_by);
    if (err == KV_OK)
        return 0;
    if (err != KV_EINUSE)
        return 101;
    return locked_by == KVI_OS_LOCKED_BY_US ? 1 : 2;
}

Test(os_fs_posix_lock, those_that_share_exclude_one_that_locks, TAGS(clock), .init = setup,
     .fini = teardown)
{
    kvi_os_dir *first = open_ok(root), *second = open_ok(root), *third = open_ok(root);
    enum kvi_os_locked locked_by = KVI_OS_LOCKED_BY_OTHER;
    struct stat before, after;

    cr_assert_eq(first->ops->share(first, "LOCK", &locked_by), KV_ENOENT);
    cr_assert_eq(access(at("LOCK"), F_OK), -1, "sharing makes no file");
    cr_assert_eq(try_lock(third, &locked_by), KV_OK);
    cr_assert_eq(first->ops->share(first, "LOCK", &locked_by), KV_EINUSE);
    cr_assert_eq(locked_by, KVI_OS_LOCKED_BY_US);
    close_ok(third);
    cr_assert_eq(stat(at("LOCK"), &before), 0);
    cr_assert_eq(first->ops->share(first, "LOCK", &locked_by), KV_OK);
    cr_assert_eq(second->ops->share(second, "LOCK", &locked_by), KV_OK);
    cr_assert_eq(stat(at("LOCK"), &after), 0);
    cr_assert(before.st_mtim.tv_nsec == after.st_mtim.tv_nsec && before.st_size == after.st_size);
    close_ok(first);
    third = open_ok(root);
    locked_by = KVI_OS_LOCKED_BY_OTHER;
    cr_assert_eq(try_lock(third, &locked_by), KV_EINUSE);
    cr_assert_eq(locked_by, KVI_OS_LOCKED_BY_US);
    cr_assert_not_null(strstr(kvi_error_detail(), "KV_READ_ONLY"), "%s", kvi_error_detail());
    cr_assert_eq(kvt_in_child(lock_in_child, NULL), 2);
    close_ok(second);
    cr_assert_eq(try_lock(third, &locked_by), KV_OK);
    close_ok(third);
}

Test(os_fs_posix_lock, another_process_is_kept_out, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(root);
    enum kvi_os_locked locked_by;

    cr_assert_eq(kvt_in_child(lock_in_child, NULL), 0);
    cr_assert_eq(try_lock(d, &locked_by), KV_OK, "the child's lock died with it");
    cr_assert_eq(kvt_in_child(lock_in_child, NULL), 2);
    close_ok(d);
    cr_assert_eq(kvt_in_child(lock_in_child, NULL), 0);
}

/* A process that takes the lock, reports it, and keeps it until its input is closed. */
typedef struct holder {
    int ready[2], release[2];
} holder;

static void hold_lock(holder *h)
{
    char byte = (char)lock_in_child(NULL);

    (void)close(h->release[1]);
    if (write(h->ready[1], &byte, 1) == 1)
        (void)read(h->release[0], &byte, 1);
    _exit(0);
}

Test(os_fs_posix_lock, another_process_keeps_us_out, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(root);
    enum kvi_os_locked locked_by = KVI_OS_LOCKED_BY_US;
    char text[64], state = 9;
    struct stat before, after;
    holder h;
    pid_t child;

    cr_assert(pipe(h.ready) == 0 && pipe(h.release) == 0);
    fflush(NULL);
    child = fork();
    if (child == 0)
        hold_lock(&h);
    cr_assert_gt(child, 0);
    cr_assert(read(h.ready[0], &state, 1) == 1 && state == 0);
    cr_assert_eq(stat(at("LOCK"), &before), 0);
    cr_assert_eq(try_lock(d, &locked_by), KV_EINUSE);
    cr_assert_eq(locked_by, KVI_OS_LOCKED_BY_OTHER);
#ifdef KVI_SUBSTITUTES /* flock() does not name the holder */
    snprintf(text, sizeof text, "another process");
#else
    snprintf(text, sizeof text, "process %ld", (long)child);
#endif
    cr_assert_not_null(strstr(kvi_error_detail(), text), "%s", kvi_error_detail());
    cr_assert_eq(stat(at("LOCK"), &after), 0);
    cr_assert(before.st_size == after.st_size && before.st_mtim.tv_sec == after.st_mtim.tv_sec &&
                  before.st_mtim.tv_nsec == after.st_mtim.tv_nsec,
              "the lock file is as it was");
    for (int i = 0; i < 2; i++)
        cr_assert(close(h.release[i]) == 0 && close(h.ready[i]) == 0);
    cr_assert_eq(waitpid(child, NULL, 0), child);
    cr_assert_eq(try_lock(d, &locked_by), KV_OK);
    close_ok(d);
}

/* Users delete the lock file of a running store because they think that it is stale. */
Test(os_fs_posix_lock, holds_after_its_file_was_removed, TAGS(clock), .init = setup,
     .fini = teardown)
{
    kvi_os_dir *first = open_ok(root), *second = open_ok(root);
    enum kvi_os_locked locked_by = KVI_OS_LOCKED_BY_OTHER;
    char pid[32];

    snprintf(pid, sizeof pid, "process %ld", (long)getpid());
    cr_assert_eq(try_lock(first, &locked_by), KV_OK);
    cr_assert_eq(unlink(at("LOCK")), 0);
    cr_assert_eq(try_lock(second, &locked_by), KV_EINUSE);
    cr_assert_eq(locked_by, KVI_OS_LOCKED_BY_US);
    cr_assert_not_null(strstr(kvi_error_detail(), pid), "%s", kvi_error_detail());
    cr_assert_eq(unlink(at("LOCK")), 0);
    cr_assert_eq(second->ops->share(second, "LOCK", &locked_by), KV_EINUSE, "without a file, too");
    cr_assert_eq(kvt_in_child(lock_in_child, NULL), 2);
    cr_assert_eq(second->ops->share(second, "LOCK", &locked_by), KV_EINUSE);
    close_ok(first);
    cr_assert_eq(second->ops->share(second, "LOCK", &locked_by), KV_OK);
    cr_assert_eq(unlink(at("LOCK")), 0);
    first = open_ok(root);
    cr_assert_eq(try_lock(first, &locked_by), KV_EINUSE, "readers hold it, too");
    cr_assert_eq(kvt_in_child(lock_in_child, NULL), 2);
    close_ok(second);
    cr_assert_eq(try_lock(first, &locked_by), KV_OK);
    close_ok(first);
}

/* Older versions wrote the holder's process id to the file. That process may be gone, and its id
 * may belong to another one, even to this one. */
Test(os_fs_posix_lock, an_old_lock_file_locks_nothing, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(root);
    enum kvi_os_locked locked_by;

    write_text(at("LOCK"), "1 in 1\n");
    cr_assert_eq(try_lock(d, &locked_by), KV_OK);
    close_ok(d);
}

#ifndef KVI_SUBSTITUTES /* those versions ran only on Linux */
/* Locks like a version of libkv that wrote its process id to the file. */
Test(os_fs_posix_lock, the_lock_of_an_older_libkv_counts, TAGS(clock), .init = setup,
     .fini = teardown)
{
    struct flock whole = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    kvi_os_dir *d = open_ok(root);
    enum kvi_os_locked locked_by = KVI_OS_LOCKED_BY_US;
    int fd = open(at("LOCK"), O_RDWR | O_CREAT | O_CLOEXEC, 0600);

    cr_assert_eq(fcntl(fd, F_OFD_SETLK, &whole), 0);
    cr_assert_eq(try_lock(d, &locked_by), KV_EINUSE);
    cr_assert_eq(locked_by, KVI_OS_LOCKED_BY_OTHER);
    cr_assert_eq(d->ops->share(d, "LOCK", &locked_by), KV_EINUSE);
    cr_assert_eq(close(fd), 0);
    cr_assert_eq(try_lock(d, &locked_by), KV_OK);
    cr_assert_eq(fcntl(fd = open(at("LOCK"), O_RDWR), F_OFD_SETLK, &whole), -1, "and ours, there");
    cr_assert_eq(close(fd), 0);
    close_ok(d);
}
#endif
