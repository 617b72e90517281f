/*
 * The file system on Windows: paths, files that other programs hold, the lock, and errors. The
 * test of the same name in the folder above tests the contract.
 */
#include "system/os/windows/fs_impl.h"

#include "support/check.h"
#include "support/tags.h"
#include "unit/system/os/fs_posix_fixture.h"

#define TEST(name) Test(os_fs_windows, name, TAGS(clock), .init = setup, .fini = teardown)

static void create(kvi_os_dir *d, const char *name)
{
    kvi_os_file *f = create_file(d, name);

    OK(f->ops->write(f, 0, name, strlen(name)));
    OK(f->ops->close(f));
}

static void expect_detail(const char *part)
{
    cr_assert_not_null(strstr(kvi_error_detail(), part), "%s", kvi_error_detail());
}

/* --- paths -------------------------------------------------------------------------------- */

TEST(a_path_becomes_full_and_wide)
{
    static const struct {
        const char *given;
        const WCHAR *full;
    } paths[] = {
        {"C:/a/./b/../c", L"\\\\?\\C:\\a\\c"},
        {"C:\\", L"\\\\?\\C:\\"},
        {"\\\\?\\C:\\a", L"\\\\?\\C:\\a"},
        {"\\\\.\\C:\\a", L"\\\\?\\C:\\a"},
        {"//host/share/a", L"\\\\?\\UNC\\host\\share\\a"},
        {"C:/\xc3\xa4\xf0\x9f\x8e\xb2", L"\\\\?\\C:\\\xe4\xd83c\xdfb2"},
    };

    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        WCHAR *full;

        cr_assert_eq(kvi_os_win_full_path(&mem, paths[i].given, &full), 0);
        cr_assert_eq(wcscmp(full, paths[i].full), 0, "%s: %ls", paths[i].given, full);
        kvi_mem_free(&mem, full);
    }
}

TEST(a_store_works_at_a_long_path_in_utf8)
{
    char path[2000], copy[2100];
    kv *db;

    strcpy(path, root);
    while (strlen(path) < 1500)
        close_ok(
            open_ok(strcat(path, "\\Spielst\xc3\xa4nde \xe4\xbf\x9d\xe5\xad\x98 of all players")));
    (void)snprintf(copy, sizeof copy, "%s/../copy/", path);
    OK(kv_open(path, NULL, &db));
    OK(kv_put(db, "k", 1, "v", 1, NULL, NULL));
    OK(kv_flush(db));
    OK(kv_checkpoint(db, copy));
    OK(kv_close(db));
    OK(kv_remove(path));
    cr_assert_eq(kv_remove(path), KV_ENOENT);
    expect_detail("cannot open directory");
    OK(kv_open(copy, NULL, &db));
    OK(kv_get(db, "k", 1, NULL, NULL));
    OK(kv_close(db));
}

TEST(a_bad_path_is_refused)
{
    static char endless[40000];
    kv *db;

    cr_assert_eq(kv_open(at("\xe4"), NULL, &db), KV_EINVAL);
    expect_detail("not UTF-8");
    cr_assert_eq(kv_open(at("a?b"), NULL, &db), KV_EINVAL);
    cr_assert_eq(kv_open(memset(endless, 'a', sizeof endless - 1), NULL, &db), KV_EINVAL);
    cr_assert_eq(kv_open(at("a/b"), NULL, &db), KV_ENOENT);
    close_ok(open_ok(at("a")));
    write_text(at("a/file"), "text");
    cr_assert_eq(kv_open(at("a\\file"), NULL, &db), KV_ENOTDIR);
}

TEST(a_directory_is_no_file)
{
    kvi_os_dir *d = open_ok(root);
    kvi_os_entry entry;
    kvi_os_file *f;

    close_ok(open_ok(at("a")));
    OK(d->ops->stat(d, "a", &entry));
    cr_assert_eq(entry.type, KVI_OS_SPECIAL);
    cr_assert_eq(d->ops->open(d, "a", KVI_OS_READ, &f), KV_EIO);
    close_ok(d);
}

/* --- files that are held ------------------------------------------------------------------ */

/* A program that holds a file, and the clock by which the directory waits for it. */
static struct {
    kvi_os_clock clock;
    HANDLE file;
    uint64_t left_ns;
} scanner;

static void let_time_pass(kvi_os_clock *clock, uint64_t ns)
{
    (void)clock;
    cr_assert_gt(scanner.left_ns, 0, "a pause although the file is free");
    scanner.left_ns -= kvi_min_u64(ns, scanner.left_ns);
    if (scanner.left_ns == 0)
        cr_assert(CloseHandle(scanner.file));
}

static void hold(kvi_os_dir *d, const char *name, uint64_t ns)
{
    cr_assert_eq(scanner.left_ns, 0, "the last call has not waited");
    scanner.clock = *kvi_os_clock_real();
    scanner.clock.sleep_ns = let_time_pass;
    scanner.left_ns = ns;
    scanner.file = CreateFileA(at(name), GENERIC_READ, FILE_SHARE_READ, NULL, OPEN_EXISTING,
                               FILE_FLAG_BACKUP_SEMANTICS, NULL);
    cr_assert(scanner.file != INVALID_HANDLE_VALUE);
    kvi_os_win_dir_of(d)->clock = &scanner.clock;
}

TEST(calls_wait_for_a_scanner)
{
    kvi_os_dir *d = open_ok(root);
    kvi_os_file *f;

    create(d, "a");
    create(d, "c");
    hold(d, ".", 3 * KVI_SECOND_NS);
    OK(d->ops->sync(d));
    hold(d, "a", 3 * KVI_SECOND_NS);
    OK(d->ops->open(d, "a", KVI_OS_READ, &f));
    OK(f->ops->sync(f));
    OK(f->ops->close(f));
    hold(d, "a", 3 * KVI_SECOND_NS);
    OK(d->ops->open(d, "a", KVI_OS_WRITE, &f));
    OK(f->ops->close(f));
    hold(d, "a", 3 * KVI_SECOND_NS);
    OK(d->ops->rename_new(d, "a", "b"));
    hold(d, "c", 3 * KVI_SECOND_NS);
    OK(d->ops->rename(d, "b", "c"));
    expect_text(at("c"), "a");
    hold(d, "c", 3 * KVI_SECOND_NS);
    OK(d->ops->unlink(d, "c"));
    cr_assert_eq(kvi_os_dir_lookup(d, "c"), KV_ENOENT);
    close_ok(d);
}

TEST(calls_give_up_and_change_nothing)
{
    kvi_os_dir *d = open_ok(root);

    create(d, "a");
    create(d, "b");
    hold(d, "a", 15 * KVI_SECOND_NS);
    cr_assert_eq(d->ops->rename(d, "a", "b"), KV_EACCES);
    cr_assert_eq(d->ops->rename(d, "b", "a"), KV_EACCES);
    cr_assert_eq(d->ops->unlink(d, "a"), KV_EACCES);
    expect_detail("/a: ");
    let_time_pass(NULL, UINT64_MAX);
    expect_text(at("a"), "a");
    expect_text(at("b"), "b");
    close_ok(d);
}

static void refuse_name(void *user, const char *name)
{
    (void)user;
    cr_assert_fail("%s is listed", name);
}

TEST(a_deleted_file_frees_its_name_and_ends_with_its_reader)
{
    kvi_os_dir *d = open_ok(at("dir"));
    kvi_os_file *f;
    char text[8];
    size_t got;

    create(d, "a");
    OK(d->ops->open(d, "a", KVI_OS_READ, &f));
    OK(f->ops->sync(f));
    OK(d->ops->unlink(d, "a"));
    OK(d->ops->list(d, refuse_name, NULL));
    create(d, "a");
    cr_assert(SetFileAttributesA(at("dir/a"), FILE_ATTRIBUTE_READONLY));
    OK(d->ops->unlink(d, "a"));
    OK(f->ops->read(f, 0, text, sizeof text, &got));
    cr_assert(got == 1 && text[0] == 'a');
    OK(f->ops->close(f));
    close_ok(d);
    cr_assert(RemoveDirectoryA(at("dir")));
}

/* --- the rest ----------------------------------------------------------------------------- */

TEST(the_lock_names_its_holder_and_keeps_its_file)
{
    kvi_os_dir *writer = open_ok(root), *first = open_ok(root), *second = open_ok(root);
    enum kvi_os_locked by = KVI_OS_LOCKED_BY_OTHER;
    char process[32];

    (void)snprintf(process, sizeof process, "process %lu has", GetCurrentProcessId());
    cr_assert_eq(first->ops->share(first, "LOCK", &by), KV_ENOENT);
    OK(writer->ops->lock(writer, "LOCK", &by));
    cr_assert_eq(first->ops->lock(first, "LOCK", &by), KV_EINUSE);
    cr_assert_eq(first->ops->share(first, "LOCK", &by), KV_EINUSE);
    cr_assert_eq(by, KVI_OS_LOCKED_BY_US);
    expect_detail(process);
    cr_assert_not(DeleteFileA(at("LOCK")));
    close_ok(writer);
    OK(first->ops->share(first, "LOCK", &by));
    OK(second->ops->share(second, "LOCK", &by));
    close_ok(first);
    writer = open_ok(root);
    cr_assert_eq(writer->ops->lock(writer, "LOCK", &by), KV_EINUSE);
    cr_assert_eq(by, KVI_OS_LOCKED_BY_US);
    expect_detail("KV_READ_ONLY");
    close_ok(second);
    OK(writer->ops->lock(writer, "LOCK", &by));
    close_ok(writer);
}

TEST(a_link_has_the_birth_of_its_file_and_a_copy_has_another)
{
    kvi_os_dir *d = open_ok(at("d")), *to = open_ok(at("to"));
    uint64_t original, other;
    enum kvi_os_locked by;

    create(d, "a");
    OK(to->ops->lock(to, "LOCK", &by));
    OK(d->ops->link(d, "a", to));
    cr_assert_eq(d->ops->link(d, "a", to), KV_EEXIST);
    OK(d->ops->birth(d, "a", &original));
    OK(to->ops->birth(to, "a", &other));
    cr_assert_eq(other, original);
    cr_assert(CopyFileA(at("d/a"), at("d/b"), TRUE));
    OK(d->ops->birth(d, "b", &other));
    cr_assert_neq(other, original);
    close_ok(d);
    close_ok(to);
}

TEST(a_long_transfer_past_4_gib_is_complete)
{
    const uint64_t offset = (UINT64_C(1) << 32) - 5;
    const size_t len = 20 << 20;
    kvi_os_dir *d = open_ok(root);
    kvi_os_file *f = create_file(d, "a");
    char *bytes = malloc(2 * len + 1);
    kvi_os_entry entry;
    size_t got;

    for (size_t i = 0; i < len; i++)
        bytes[i] = (char)(i % 251);
    OK(f->ops->write(f, offset, bytes, len));
    OK(f->ops->read(f, offset, bytes + len, len + 1, &got));
    cr_assert(got == len && memcmp(bytes, bytes + len, len) == 0);
    OK(d->ops->stat(d, "a", &entry));
    cr_assert_eq(entry.size, offset + len);
    free(bytes);
    OK(f->ops->close(f));
    close_ok(d);
}
