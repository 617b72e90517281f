/*
 * Own and foreign files on a real file system: names that are no regular files, remains of libkv
 * 0.1.0, and files that look like destroyed logs. faults/foreign_files_test.c has whole workloads.
 */
#include <criterion/criterion.h>
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/lsm/recovery/own_files.h"
#include "support/check.h"
#include "support/tmpdir.h"
#include "system/base/hash.h"

#define KEYS 300u

static char path[256];

/* Returns the path of a name in the store's directory. It is valid until the next call. */
static const char *inside(const char *name)
{
    static char joined[2 * sizeof path];

    (void)snprintf(joined, sizeof joined, "%s/%s", path, name);
    return joined;
}

static void setup(void)
{
    kvt_tmpdir(path, sizeof path);
}

static void teardown(void)
{
    kvt_rmtree(path);
}

static int open_store(uint32_t flags, kv **db)
{
    kv_options o = KV_OPTIONS_INIT;

    o.mode = KV_STEPPED;
    o.flags = flags;
    return kv_open(path, &o, db);
}

/** Opens the store, checks its keys if it has some, writes a table and one more key, and closes. */
static void use_store(bool filled)
{
    static const char value[100];
    kv *db;

    OK(open_store(0, &db));
    for (unsigned key = 0; key < KEYS; key++) {
        cr_assert_eq(kv_get(db, &key, sizeof key, NULL, NULL), filled ? KV_OK : KV_ENOTFOUND);
        OK(kv_put(db, &key, sizeof key, value, sizeof value, NULL, NULL));
    }
    OK(kv_flush(db));
    OK(kv_put(db, "last", 4, "", 0, NULL, NULL));
    OK(kv_close(db));
}

static void put(const char *name, const void *bytes, size_t len)
{
    int fd = open(inside(name), O_WRONLY | O_CREAT | O_TRUNC, 0600);

    cr_assert(fd >= 0 && write(fd, bytes, len) == (ssize_t)len && close(fd) == 0, "%s", name);
}

/** Returns the size of a file, or -1 if it is missing. */
static off_t size_of(const char *name)
{
    struct stat st;

    return lstat(inside(name), &st) == 0 ? st.st_size : -1;
}

/** Returns the number of names in the directory. *highest: the highest number of this kind. */
static unsigned count_names(const char *where, enum kvi_file_name_kind kind, uint64_t *highest)
{
    DIR *stream = opendir(where);
    unsigned count = 0;
    uint64_t number = 0;

    *highest = 0;
    for (const struct dirent *e; (e = readdir(stream)) != NULL; count += e->d_name[0] != '.')
        if (kvi_file_name_parse(e->d_name, &number) == kind)
            *highest = kvi_max_u64(*highest, number);
    (void)closedir(stream);
    return count;
}

/** Makes directories, links and pipes with every free name up to this number. Returns how many. */
static unsigned make_special(uint64_t from, uint64_t to)
{
    static void (*const names[])(kvi_file_name, uint64_t) = {
        kvi_file_name_log, kvi_file_name_table, kvi_file_name_manifest, kvi_file_name_kept,
        kvi_file_name_log_tmp};
    unsigned made = 0;

    for (uint64_t number = from; number <= to; number++)
        for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
            kvi_file_name name;

            names[i](name, number);
            made += (number % 4 == 0   ? mkdir(inside(name), 0700)
                     : number % 4 == 1 ? symlink("CURRENT", inside(name))
                     : number % 4 == 2 ? symlink("nowhere", inside(name))
                                       : mkfifo(inside(name), 0600)) == 0;
        }
    return made;
}

Test(lsm_own_files, directories_links_and_pipes_are_left_alone, .init = setup, .fini = teardown)
{
    unsigned made = make_special(1, 8);
    uint64_t unused;
    kv *db;

    use_store(false);
    made += make_special(9, 40);
    use_store(true);
    OK(unlink(inside("CURRENT")));
    OK(open_store(KV_SALVAGE, &db));
    OK(kv_close(db));
    use_store(true);
    OK(kv_remove(path));
    cr_assert_eq(count_names(path, KVI_FILE_NAME_OTHER, &unused), made);
}

Test(lsm_own_files, a_lock_file_of_another_program_keeps_its_contents, .init = setup,
     .fini = teardown)
{
    put("LOCK", "4711\n", 5);
    use_store(false);
    OK(kv_remove(path));
    cr_assert_eq(size_of("LOCK"), 5);
}

Test(lsm_own_files, names_alone_make_no_store, .init = setup, .fini = teardown)
{
    static const char *const names[] = {"CURRENT", "LOCK", "MANIFEST-000001", "000002.log"};
    uint64_t unused;
    kv *db;

    for (size_t i = 0; i < 4; i++)
        put(names[i], "some text", 9);
    cr_assert_eq(open_store(KV_SALVAGE, &db), KV_ECORRUPT);
    cr_assert_eq(kv_remove(path), KV_ENOENT);
    cr_assert_eq(count_names(path, KVI_FILE_NAME_OTHER, &unused), 4);
    for (size_t i = 0; i < 4; i++)
        cr_assert_eq(size_of(names[i]), 9);
}

/** Opens a store in the new directory original, and makes the test's store a checkpoint of it. */
static kv *open_original(char original[256])
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    kvt_tmpdir(original, 256);
    o.mode = KV_STEPPED;
    OK(kv_open(original, &o, &db));
    OK(kv_put(db, "key", 3, "", 0, NULL, NULL));
    OK(kv_checkpoint(db, path));
    return db;
}

/* libkv 0.1.0 wrote a table under its real name. */
Test(lsm_own_files, a_table_without_its_end_is_an_orphan, .init = setup, .fini = teardown)
{
    static uint8_t bytes[10000];
    char original[256], table[400];
    kv *db = open_original(original);
    kvi_file_name name;
    uint64_t number;
    int fd;

    for (size_t i = 0; i < sizeof bytes; i++) /* libkv 0.1.0 did not compress its flushes */
        bytes[i] = (uint8_t)kvi_mix64(i);
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_put(db, &key, sizeof key, bytes + (size_t)key % 100 * 100, 100, NULL, NULL));
    OK(kv_flush(db));
    OK(kv_close(db));
    (void)count_names(original, KVI_FILE_NAME_IS_TABLE, &number);
    kvi_file_name_table(name, number);
    (void)snprintf(table, sizeof table, "%s/%s", original, name);
    fd = open(table, O_RDONLY);
    cr_assert(read(fd, bytes, sizeof bytes) == sizeof bytes && close(fd) == 0);
    kvt_rmtree(original);
    memset(bytes, 0, 512); /* the first sector was lost, too */
    cr_assert_eq(size_of(name), -1);
    put(name, bytes, sizeof bytes);
    OK(open_store(0, &db));
    OK(kv_close(db));
    cr_assert_eq(size_of(name), -1);
}

Test(lsm_own_files, a_destroyed_file_that_the_manifest_names_is_damage, .init = setup,
     .fini = teardown)
{
    kvi_file_name name;
    uint64_t number;
    kv *db;

    use_store(false);
    (void)count_names(path, KVI_FILE_NAME_IS_LOG, &number);
    kvi_file_name_log(name, number);
    put(name, "some text", 9);
    cr_assert_eq(open_store(0, &db), KV_ECORRUPT);
    (void)count_names(path, KVI_FILE_NAME_IS_TABLE, &number);
    kvi_file_name_table(name, number);
    put(name, "", 0);
    OK(kv_remove(path));
    cr_assert_eq(access(path, F_OK), -1);
}

/* A checkpoint is not marked as closed, so it is like a store after a crash. */
Test(lsm_own_files, an_ambiguous_file_is_reported_but_not_changed, .init = setup, .fini = teardown)
{
    kvi_file_name near, far;
    char original[256];
    kv *db = open_original(original);
    uint64_t manifest;

    OK(kv_close(db));
    kvt_rmtree(original);
    (void)count_names(path, KVI_FILE_NAME_IS_MANIFEST, &manifest);
    kvi_file_name_log(near, manifest + 1 + KVI_LSM_LOG_DISTANCE_MAX);
    kvi_file_name_log(far, manifest + 2 + KVI_LSM_LOG_DISTANCE_MAX);
    put(far, "", 0);
    OK(open_store(KV_READ_ONLY, &db));
    OK(kv_close(db));
    put(near, "", 0);
    cr_assert_eq(open_store(0, &db), KV_ECORRUPT);
    cr_assert_not_null(strstr(kv_error_detail(), near));
    OK(open_store(KV_SALVAGE, &db));
    OK(kv_close(db));
    OK(open_store(0, &db));
    OK(kv_get(db, "key", 3, NULL, NULL));
    OK(kv_close(db));
    OK(kv_remove(path));
    cr_assert(size_of(near) == 0 && size_of(far) == 0);
}
