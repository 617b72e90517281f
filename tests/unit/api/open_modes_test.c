/*
 * The modes of the files and directories that a store creates (KV_USE_UMASK).
 */
#include <dirent.h>
#include <sys/stat.h>

#include "support/tmpdir.h"
#include "unit/api/fixture.h"

static void expect_modes(const char *path, mode_t of_dir, mode_t of_files)
{
    DIR *dir = opendir(path);
    unsigned files = 0;
    struct stat st;

    cr_assert(dir && fstat(dirfd(dir), &st) == 0);
    cr_assert_eq(st.st_mode & 0777, of_dir);
    for (const struct dirent *e; (e = readdir(dir));) {
        cr_assert(fstatat(dirfd(dir), e->d_name, &st, 0) == 0);
        files += S_ISREG(st.st_mode);
        cr_assert(!S_ISREG(st.st_mode) || (st.st_mode & 0777) == of_files, "%s", e->d_name);
    }
    cr_assert(closedir(dir) == 0 && files >= 3);
}

Test(api_open_modes, a_group_can_read_the_files_only_if_the_host_asks_for_that)
{
    mode_t before = umask(027);
    kv_options options = KV_OPTIONS_INIT;
    char top[200], store[256], copy[256];

    kvt_tmpdir(top, sizeof top);
    (void)snprintf(store, sizeof store, "%s/store", top);
    options.mode = KV_STEPPED;
    (void)snprintf(copy, sizeof copy, "%s/copy", top);
    for (unsigned asks = 0; asks < 2; asks++) {
        kv *db;

        options.flags = asks ? KV_USE_UMASK : 0;
        OK(kv_open(store, &options, &db));
        kvt_put(db, "k", "v");
        OK(kv_checkpoint(db, copy));
        OK(kv_close(db));
        expect_modes(store, asks ? 0750 : 0700, asks ? 0640 : 0600);
        expect_modes(copy, asks ? 0750 : 0700, asks ? 0640 : 0600);
        OK(kv_remove(store));
        OK(kv_remove(copy));
    }
    (void)umask(before);
    kvt_rmtree(top);
}

static unsigned count_links(const char *path)
{
    DIR *dir = opendir(path);
    unsigned links = 0;
    struct stat st;

    for (const struct dirent *e; (e = readdir(dir));)
        links +=
            fstatat(dirfd(dir), e->d_name, &st, 0) == 0 && S_ISREG(st.st_mode) && st.st_nlink > 1;
    cr_assert_eq(closedir(dir), 0);
    return links;
}

/* Each session adds a table. Only those with the right mode are shared. */
Test(api_open_modes, a_checkpoint_has_the_modes_of_the_session_that_makes_it)
{
    mode_t before = umask(027);
    kv_options options = KV_OPTIONS_INIT;
    char top[200], store[256], copy[256];

    kvt_tmpdir(top, sizeof top);
    (void)snprintf(store, sizeof store, "%s/store", top);
    (void)snprintf(copy, sizeof copy, "%s/copy", top);
    options.mode = KV_STEPPED;
    for (unsigned session = 0; session < 3; session++) {
        char key[] = {(char)('a' + session), '\0'};
        bool asks = session == 1;
        kv *db;

        options.flags = asks ? KV_USE_UMASK : 0;
        OK(kv_open(store, &options, &db));
        kvt_put(db, key, "v");
        OK(kv_checkpoint(db, copy));
        OK(kv_close(db));
        expect_modes(copy, asks ? 0750 : 0700, asks ? 0640 : 0600);
        cr_assert_eq(count_links(copy), session / 2 + 1);
        OK(kv_open(copy, &options, &db));
        OK(kv_get(db, "a", 1, NULL, NULL));
        OK(kv_get(db, key, 1, NULL, NULL));
        OK(kv_close(db));
        OK(kv_remove(copy));
    }
    (void)umask(before);
    kvt_rmtree(top);
}
