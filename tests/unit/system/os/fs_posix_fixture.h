/*
 * A private directory on the disk, and helpers for tests of files.
 */
#ifndef KVT_UNIT_OS_FS_POSIX_FIXTURE_H
#define KVT_UNIT_OS_FS_POSIX_FIXTURE_H

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "support/tmpdir.h"
#include "system/base/error.h"
#include "system/os/fs.h"

static kvi_mem mem;
static kvi_os_fs_posix fs;
static char root[200]; /* a private directory of the test */

static inline void setup(void)
{
    kvi_mem_init(&mem, NULL);
    kvi_os_fs_posix_init(&fs, &mem);
    kvt_tmpdir(root, sizeof root);
}

static inline void teardown(void)
{
    kvt_rmtree(root);
}

/* Returns the path root/name. It is valid for the next three calls. */
static inline const char *at(const char *name)
{
    static char paths[4][512];
    static unsigned turn;
    char *path = paths[turn++ % 4];

    snprintf(path, sizeof paths[0], "%s/%s", root, name);
    return path;
}

static inline int open_dir(const char *path, bool create, bool *created, kvi_os_dir **out)
{
    return fs.base.ops->open_dir(&fs.base, path, create, created, out);
}

static inline kvi_os_dir *open_ok(const char *path)
{
    kvi_os_dir *d = NULL;
    bool created;

    cr_assert_eq(open_dir(path, true, &created, &d), KV_OK, "%s", kvi_error_detail());
    return d;
}

static inline void close_ok(kvi_os_dir *d)
{
    cr_assert_eq(d->ops->close(d), KV_OK);
}

static inline kvi_os_file *create_file(kvi_os_dir *d, const char *name)
{
    kvi_os_file *f = NULL;

    cr_assert_eq(d->ops->open(d, name, KVI_OS_CREATE, &f), KV_OK, "%s", kvi_error_detail());
    return f;
}

static inline mode_t mode_of(const char *path)
{
    struct stat st;

    cr_assert_eq(lstat(path, &st), 0, "%s", path);
    return st.st_mode & 0777;
}

static inline void write_text(const char *path, const char *text)
{
    FILE *f = fopen(path, "w");

    cr_assert_not_null(f);
    cr_assert(fputs(text, f) >= 0);
    cr_assert_eq(fclose(f), 0);
}

static inline void expect_text(const char *path, const char *expected)
{
    char text[256] = "";
    FILE *f = fopen(path, "r");

    cr_assert_not_null(f);
    (void)fread(text, 1, sizeof text - 1, f);
    cr_assert_eq(fclose(f), 0);
    cr_assert_str_eq(text, expected);
}

#endif
