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

typedef struct paths {
    char top[200], store[256], copy[256];
    mode_t umask_before;
} paths;

/* Sets the umask 027. Returns the options of the store. */
static kv_options begin(paths *p)
{
    kv_options options = KV_OPTIONS_INIT;

    p->umask_before = umask(027);
    kvt_tmpdir(p->top, sizeof p->top);
    (void)snprintf(p->store, sizeof p->store, "%s/store", p->top);
    (void)snprintf(p->copy, sizeof p->copy, "%s/copy", p->top);
    options.mode = KV_STEPPED;
    return options;
}

static void end(const paths *p)
{
    (void)umask(p->umask_before);
    kvt_rmtree(p->top);
}

Test(api_open_modes, a_group_can_read_the_files_only_if_the_host_asks_for_that)
{
    paths p;
    kv_options options = begin(&p);

    for (unsigned asks = 0; asks < 2; asks++) {
        kv *db;

        options.flags = asks ? KV_USE_UMASK : 0;
        OK(kv_open(p.store, &options, &db));
        kvt_put(db, "k", "v");
        OK(kv_checkpoint(db, p.copy));
        OK(kv_close(db));
        expect_modes(p.store, asks ? 0750 : 0700, asks ? 0640 : 0600);
        expect_modes(p.copy, asks ? 0750 : 0700, asks ? 0640 : 0600);
        OK(kv_remove(p.store));
        OK(kv_remove(p.copy));
    }
    end(&p);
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
    paths p;
    kv_options options = begin(&p);

    for (unsigned session = 0; session < 3; session++) {
        char key[] = {(char)('a' + session), '\0'};
        bool asks = session == 1;
        kv *db;

        options.flags = asks ? KV_USE_UMASK : 0;
        OK(kv_open(p.store, &options, &db));
        kvt_put(db, key, "v");
        OK(kv_checkpoint(db, p.copy));
        OK(kv_close(db));
        expect_modes(p.copy, asks ? 0750 : 0700, asks ? 0640 : 0600);
        cr_assert_eq(count_links(p.copy), session / 2 + 1);
        OK(kv_open(p.copy, &options, &db));
        OK(kv_get(db, "a", 1, NULL, NULL));
        OK(kv_get(db, key, 1, NULL, NULL));
        OK(kv_close(db));
        OK(kv_remove(p.copy));
    }
    end(&p);
}
