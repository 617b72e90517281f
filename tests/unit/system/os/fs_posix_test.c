/*
 * The POSIX file system: behaviour that the contract of os/fs.h leaves open, and errors. fs_test.c
 * tests the contract.
 */
#include "support/skip.h"
#include "support/tags.h"
#include "unit/system/os/fs_posix_fixture.h"

#include <dirent.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/mount.h>
#endif

#include "unit/system/os/in_child.h"

static int count_fds(void)
{
    DIR *fds = opendir("/proc/self/fd");
    int n = 0;

    cr_assert_not_null(fds);
    while (readdir(fds))
        n++;
    closedir(fds);
    return n;
}

/* ---- directories ------------------------------------------------------------------------- */

Test(os_fs_posix, makes_one_level_for_the_owner_alone, TAGS(clock), .init = setup, .fini = teardown)
{
    mode_t before = umask(0);
    kvi_os_dir *d = NULL;
    kvi_os_file *f;
    bool created = false;

    cr_assert_eq(open_dir(at("new"), true, &created, &d), KV_OK);
    cr_assert(created);
    cr_assert_eq(mode_of(at("new")), 0700);
    f = create_file(d, "a");
    cr_assert_eq(mode_of(at("new/a")), 0600);
    (void)umask(before);
    cr_assert_eq(f->ops->close(f), KV_OK);
    close_ok(d);
}

Test(os_fs_posix, says_whether_it_made_it, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = NULL;
    bool created = true;

    cr_assert_eq(open_dir(root, true, &created, &d), KV_OK);
    cr_assert_not(created);
    close_ok(d);
    created = true;
    cr_assert_eq(open_dir(root, false, &created, &d), KV_OK);
    cr_assert_not(created);
    close_ok(d);
}

Test(os_fs_posix, a_file_keeps_its_birth_and_a_copy_has_another, TAGS(clock), .init = setup,
     .fini = teardown)
{
    kvi_os_dir *d = open_ok(root);
    uint64_t first, second = 0;
    kvi_os_file *f;

    cr_assert_eq(d->ops->birth(d, "a", &second), KV_ENOENT);
    f = create_file(d, "a");
    cr_assert_eq(f->ops->close(f), KV_OK);
    cr_assert_eq(d->ops->birth(d, "a", &first), KV_OK);
    cr_assert_eq(d->ops->rename(d, "a", "b"), KV_OK);
    cr_assert_eq(d->ops->birth(d, "b", &second), KV_OK);
    cr_assert_eq(second, first);
    /* Repeats until the clock has advanced. 0: births are not supported. */
    while (second == first && first != 0) {
        cr_assert_eq(d->ops->unlink(d, "b"), KV_OK);
        f = create_file(d, "b");
        cr_assert_eq(f->ops->close(f), KV_OK);
        cr_assert_eq(d->ops->birth(d, "b", &second), KV_OK);
    }
    close_ok(d);
}

/* Requires that opening the directory fails with this code and with cause in the detail. */
static void expect_no_dir(const char *path, bool create, int code, const char *cause)
{
    kvi_os_dir *untouched = (kvi_os_dir *)&fs, *d = untouched;
    bool created = true;

    kvi_error_clear();
    cr_assert_eq(open_dir(path, create, &created, &d), code, "%s", kvi_error_detail());
    cr_assert_not_null(strstr(kvi_error_detail(), cause), "%s", kvi_error_detail());
    cr_assert(d == untouched && created, "outputs are untouched");
}

Test(os_fs_posix, open_dir_errors, TAGS(clock), .init = setup, .fini = teardown)
{
    char long_path[5000];

    memset(long_path, 'x', sizeof long_path - 1);
    long_path[sizeof long_path - 1] = '\0';
    write_text(at("file"), "");
    expect_no_dir("", true, KV_EINVAL, "empty");
    expect_no_dir(long_path, true, KV_EINVAL, "xxx");
    expect_no_dir(at("file"), true, KV_ENOTDIR, at("file"));
    expect_no_dir(at("file/below"), true, KV_ENOTDIR, at("file/below"));
    expect_no_dir(at("none"), false, KV_ENOENT, at("none"));
    expect_no_dir(at("none/below"), true, KV_ENOENT, "No such file or directory");
    cr_assert_eq(access(at("none"), F_OK), -1, "nothing was made");
}

/* Runs as a user without permission, because root may access everything. */
static int open_without_permission(void *arg)
{
    kvi_os_dir *d;
    bool created;

    if (geteuid() == 0 && seteuid(65534) != 0)
        return 100;
    return -open_dir(arg, true, &created, &d);
}

Test(os_fs_posix, permission_denied, TAGS(clock), .init = setup, .fini = teardown)
{
    cr_assert_eq(mkdir(at("closed"), 0700), 0);
    cr_assert_eq(mkdir(at("closed/below"), 0700), 0);
    cr_assert_eq(chmod(at("closed"), 0), 0);
    cr_assert_eq(kvt_in_child(open_without_permission, (void *)at("closed")), -KV_EACCES);
    cr_assert_eq(kvt_in_child(open_without_permission, (void *)at("closed/new")), -KV_EACCES);
    cr_assert_eq(chmod(at("closed"), 0700), 0);
}

/* Such a parent directory cannot be opened, so there is no descriptor to sync. */
Test(os_fs_posix, the_parent_may_be_one_that_cannot_be_listed, TAGS(clock), .init = setup,
     .fini = teardown)
{
    uid_t user = geteuid() == 0 ? 65534 : geteuid();

    cr_assert_eq(chmod(root, 0711), 0);
    cr_assert_eq(mkdir(at("box"), 0300), 0);
    cr_assert_eq(chown(at("box"), user, (gid_t)-1), 0);
    cr_assert_eq(kvt_in_child(open_without_permission, (void *)at("box/new")), KV_OK);
    cr_assert_eq(chmod(at("box"), 0700), 0);
    cr_assert_eq(access(at("box/new"), F_OK), 0);
}

Test(os_fs_posix, the_path_may_lead_through_links, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_file *f;
    kvi_os_dir *d;

    cr_assert_eq(mkdir(at("real"), 0700), 0);
    cr_assert_eq(symlink("real", at("link")), 0);
    d = open_ok(at("link"));
    f = create_file(d, "a");
    cr_assert_eq(f->ops->close(f), KV_OK);
    cr_assert_eq(access(at("real/a"), F_OK), 0);
    close_ok(d);
    d = open_ok(at("link/"));
    close_ok(d);
}

Test(os_fs_posix, works_after_the_directory_is_moved, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(at("before"));
    kvi_os_file *f;

    cr_assert_eq(rename(at("before"), at("after")), 0);
    f = create_file(d, "a");
    cr_assert_eq(f->ops->close(f), KV_OK);
    cr_assert_eq(d->ops->rename(d, "a", "b"), KV_OK);
    cr_assert_eq(d->ops->sync(d), KV_OK);
    cr_assert_eq(access(at("after/b"), F_OK), 0);
    cr_assert_eq(access(at("before"), F_OK), -1);
    close_ok(d);
}

static void count_name(void *user, const char *name)
{
    (void)name;
    ++*(int *)user;
}

Test(os_fs_posix, lists_files_of_other_programs, TAGS(clock), .init = setup, .fini = teardown)
{
    char long_name[201];
    kvi_os_dir *d = open_ok(root);
    int count = 0;

    memset(long_name, 'x', 200);
    long_name[200] = '\0';
    write_text(at(long_name), "");
    write_text(at(".hidden"), "");
    cr_assert_eq(mkdir(at("sub"), 0700), 0);
    cr_assert_eq(d->ops->list(d, count_name, &count), KV_OK);
    cr_assert_eq(count, 3);
    close_ok(d);
}

/* --- names of other things than files --------------------------------------------------- */

static void expect_not_a_file(kvi_os_dir *d, const char *name, const char *cause)
{
    static const enum kvi_os_open hows[] = {KVI_OS_READ, KVI_OS_WRITE};
    kvi_os_file *f = NULL;

    for (size_t i = 0; i < 2; i++) {
        kvi_error_clear();
        cr_assert_eq(d->ops->open(d, name, hows[i], &f), KV_EIO, "%s %zu", name, i);
        cr_assert_not_null(strstr(kvi_error_detail(), cause), "%s", kvi_error_detail());
        cr_assert_not_null(strstr(kvi_error_detail(), name), "%s", kvi_error_detail());
    }
    cr_assert_eq(d->ops->open(d, name, KVI_OS_CREATE, &f), KV_EEXIST);
    cr_assert_null(f);
}

Test(os_fs_posix, no_link_is_followed_inside, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(at("store"));
    enum kvi_os_locked locked_by;

    write_text(at("outside"), "mine");
    cr_assert_eq(symlink("../outside", at("store/link")), 0);
    cr_assert_eq(symlink("../missing", at("store/dangling")), 0);
    expect_not_a_file(d, "link", "symbolic link");
    expect_not_a_file(d, "dangling", "symbolic link");
    cr_assert_eq(d->ops->lock(d, "link", &locked_by), KV_EIO);
    cr_assert_eq(d->ops->lock(d, "dangling", &locked_by), KV_EIO);
    cr_assert_eq(access(at("missing"), F_OK), -1);
    cr_assert_eq(d->ops->unlink(d, "link"), KV_OK, "the link, not what it names");
    expect_text(at("outside"), "mine");
    close_ok(d);
}

Test(os_fs_posix, pipes_and_directories_are_no_files, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(at("store"));
    int fds = count_fds();
    kvi_os_file *f = NULL;

    cr_assert_eq(mkfifo(at("store/pipe"), 0600), 0);
    cr_assert_eq(mkdir(at("store/sub"), 0700), 0);
    expect_not_a_file(d, "pipe", "not a regular file");
    cr_assert_eq(d->ops->open(d, "sub", KVI_OS_READ, &f), KV_EIO);
    cr_assert_eq(d->ops->open(d, "sub", KVI_OS_WRITE, &f), KV_EIO);
    cr_assert_null(f);
    cr_assert_eq(count_fds(), fds, "nothing stays open");
    close_ok(d);
}

static int open_path_as_name(void *arg)
{
    kvi_os_dir *d = arg;
    kvi_os_file *f;

    return -d->ops->open(d, "../a", KVI_OS_READ, &f);
}

Test(os_fs_posix, a_name_with_a_path_is_a_bug, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(root);

    cr_assert_eq(kvt_in_child(open_path_as_name, d), KVT_CHILD_DIED);
    close_ok(d);
}

/* ---- descriptors ------------------------------------------------------------------------- */

Test(os_fs_posix, descriptors_close_on_exec_and_on_close, TAGS(clock), .init = setup,
     .fini = teardown)
{
    int before = count_fds(), open_fds = 0;
    kvi_os_dir *d = open_ok(at("store"));
    kvi_os_file *f = create_file(d, "a");
    enum kvi_os_locked locked_by;

    cr_assert_eq(d->ops->lock(d, "LOCK", &locked_by), KV_OK);
    for (int fd = 0; fd < 1024; fd++) {
        char link[64], target[256];
        ssize_t len;

        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        len = readlink(link, target, sizeof target);
        if (len <= 0 || (size_t)len < strlen(root) || strncmp(target, root, strlen(root)) != 0)
            continue;
        open_fds++;
        cr_assert(fcntl(fd, F_GETFD) & FD_CLOEXEC, "descriptor %d", fd);
    }
    cr_assert_eq(open_fds, 3, "directory, lock and file");
    cr_assert_eq(f->ops->close(f), KV_OK);
    close_ok(d);
    cr_assert_eq(count_fds(), before);
}

static int open_without_descriptors(void *arg)
{
    struct rlimit none = {0, 0};
    kvi_os_dir *d = arg;
    kvi_os_file *f;
    bool created;

    if (setrlimit(RLIMIT_NOFILE, &none) != 0)
        return 100;
    if (open_dir(root, true, &created, &d) != KV_EMFILE ||
        !strstr(kvi_error_detail(), "raise RLIMIT_NOFILE, which is 0"))
        return 1;
    d = arg;
    if (d->ops->open(d, "a", KVI_OS_CREATE, &f) != KV_EMFILE)
        return 2;
    if (d->ops->list(d, count_name, &f) != KV_EMFILE)
        return 3;
    return 0;
}

Test(os_fs_posix, out_of_descriptors, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(root);

    if (!getenv("KVT_WRAPPER")) /* valgrind enforces the limit itself, and has spare descriptors */
        cr_assert_eq(kvt_in_child(open_without_descriptors, d), 0);
    close_ok(d);
}

/* --- other processes and file systems ------------------------------------------------------- */

#ifdef __linux__
static int leased = -1;

static void give_back(int signal_number)
{
    (void)signal_number;
    (void)fcntl(leased, F_SETLEASE, F_UNLCK);
}

/* Acts like a file server: takes a lease, reports it, and returns it when the kernel asks. */
static void serve_file(int ready)
{
    char ok;

    (void)alarm(KVT_BYSTANDER_S);
    (void)signal(SIGIO, give_back);
    leased = open(at("a"), O_RDWR);
    ok = fcntl(leased, F_SETLEASE, F_WRLCK) == 0;
    (void)!write(ready, &ok, 1);
    for (;;)
        (void)pause();
}

Test(os_fs_posix, waits_for_a_lease, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *d = open_ok(root);
    kvi_os_file *f = create_file(d, "a");
    int ready[2];
    char ok = 0;
    pid_t server;

    cr_assert_eq(f->ops->close(f), KV_OK);
    cr_assert_eq(pipe(ready), 0);
    fflush(NULL);
    server = fork();
    if (server == 0)
        serve_file(ready[1]);
    cr_assert_eq(read(ready[0], &ok, 1), 1);
    if (ok) {
        cr_assert_eq(d->ops->open(d, "a", KVI_OS_WRITE, &f), KV_OK, "%s", kvi_error_detail());
        cr_assert_eq(f->ops->close(f), KV_OK);
    }
    kvt_bystander_end(server);
    cr_assert(close(ready[0]) == 0 && close(ready[1]) == 0);
    close_ok(d);
    if (!ok)
        SKIP("this file system has no leases");
}

/* Returns 0: correct; 77: this machine does not allow mounts. */
static int ask_unlimited(void *arg)
{
    kvi_os_dir *d = NULL;
    uint64_t bytes = 0;
    bool created;

    (void)arg;
    if (unshare(CLONE_NEWNS) || mount("", "/", "", MS_REC | MS_PRIVATE, NULL) ||
        mount("tmpfs", root, "tmpfs", 0, "size=0"))
        return 77;
    if (open_dir(root, false, &created, &d))
        return 1;
    return d->ops->free_space(d, &bytes) == KV_OK && bytes == UINT64_MAX ? 0 : 2;
}

Test(os_fs_posix, a_disk_that_reports_no_size_is_not_full, TAGS(clock), .init = setup,
     .fini = teardown)
{
    int result = kvt_in_child(ask_unlimited, NULL);

    if (result == 77)
        SKIP("no permission to mount");
    cr_assert_eq(result, 0);
}

/* Returns 0: correct; 77: this machine does not allow mounts. */
static int probe_small_disk(void *arg)
{
    const uint64_t size = 1 << 20;
    uint64_t all = 0, part = 0, left = 0;
    kvi_os_dir *d = NULL;
    bool created;

    (void)arg;
    if (unshare(CLONE_NEWNS) || mount("", "/", "", MS_REC | MS_PRIVATE, NULL) ||
        mount("tmpfs", root, "tmpfs", 0, "size=1m"))
        return 77;
    if (open_dir(root, false, &created, &d) || d->ops->probe(d, "p", 5 * size, false, &all) ||
        d->ops->probe(d, "p", size / 3, false, &part) || d->ops->free_space(d, &left))
        return 1;
    if (left != size || kvi_os_dir_lookup(d, "p") != KV_ENOENT)
        return 2;
    return all <= size && all >= size - size / 16 && part == size / 3 ? 0 : 3;
}

Test(os_fs_posix, a_probe_finds_the_space_and_leaves_it_free, TAGS(clock), .init = setup,
     .fini = teardown)
{
    int result = kvt_in_child(probe_small_disk, NULL);

    if (result == 77)
        SKIP("no permission to mount");
    cr_assert_eq(result, 0);
}
#endif

/* --- links ---------------------------------------------------------------------------------- */

static kvi_os_file *open_file(kvi_os_dir *d, const char *name, enum kvi_os_open how)
{
    kvi_os_file *f = NULL;

    cr_assert_eq(d->ops->open(d, name, how, &f), KV_OK, "%s", kvi_error_detail());
    return f;
}

Test(fs_posix, a_link_is_a_second_name, TAGS(clock), .init = setup, .fini = teardown)
{
    kvi_os_dir *from = open_ok(at("from")), *to = open_ok(at("to"));
    kvi_os_file *f = open_file(from, "a", KVI_OS_CREATE);
    struct stat one, other;
    char got[8];
    size_t n = 0;

    cr_assert_eq(f->ops->write(f, 0, "bytes", 5), KV_OK);
    cr_assert_eq(f->ops->close(f), KV_OK);
    cr_assert_eq(from->ops->link(from, "a", to), KV_OK, "%s", kvi_error_detail());
    cr_assert(stat(at("from/a"), &one) == 0 && stat(at("to/a"), &other) == 0);
    cr_assert(one.st_ino == other.st_ino && one.st_nlink == 2);
    cr_assert_eq(from->ops->link(from, "a", to), KV_EEXIST);
    cr_assert_eq(from->ops->link(from, "b", to), KV_ENOENT);
    cr_assert_not_null(strstr(kvi_error_detail(), "from/b"));
    cr_assert_eq(from->ops->unlink(from, "a"), KV_OK);
    f = open_file(to, "a", KVI_OS_READ);
    cr_assert_eq(f->ops->read(f, 0, got, sizeof got, &n), KV_OK);
    cr_assert(n == 5 && memcmp(got, "bytes", 5) == 0);
    cr_assert_eq(f->ops->close(f), KV_OK);
    cr_assert_eq(from->ops->close(from), KV_OK);
    cr_assert_eq(to->ops->close(to), KV_OK);
}

/* Skipped if the machine has no second writable file system. */
Test(fs_posix, there_are_no_links_to_another_file_system, TAGS(clock), .init = setup,
     .fini = teardown)
{
    struct stat here, there;
    kvi_os_dir *from, *to = NULL;
    kvi_os_file *f;
    bool made;

    if (stat(root, &here) < 0 || stat("/dev/shm", &there) < 0 || here.st_dev == there.st_dev ||
        open_dir("/dev/shm", false, &made, &to) != KV_OK)
        SKIP("/dev/shm is no second file system");
    from = open_ok(at("from"));
    f = open_file(from, "a", KVI_OS_CREATE);
    cr_assert_eq(f->ops->close(f), KV_OK);
    cr_assert_eq(from->ops->link(from, "a", to), KV_ENOTSUP);
    cr_assert_eq(from->ops->close(from), KV_OK);
    cr_assert_eq(to->ops->close(to), KV_OK);
}
