/*
 * Key files on the file system of the operating system. integration/kvctl/encrypt_test.c checks
 * their syncs, links and pipes.
 */
#include "support/check.h"
#include "support/tags.h"
#include "unit/system/os/fs_posix_fixture.h"

#define TEST(name) Test(os_key_file, name, TAGS(clock), .init = setup, .fini = teardown)

#define OPS       (fs.base.ops->key_files)
#define KEY(name) (&(kvi_os_key_file){at(name), "the key"})
/* Longer than the names in a store may be. */
#define LONG_NAME "a key file with a name that has many more than sixty-three letters and spaces"

static int create_key(const char *name, const char *text)
{
    return OPS->create(&fs.base, KEY(name), "temporary", kvi_slice_of(text, strlen(text)));
}

/** Requires these contents, and returns the stamp. */
static uint64_t expect_key(const char *name, const char *text)
{
    uint64_t stamp = 0;
    char bytes[8];
    size_t len;

    OK(OPS->read(&fs.base, KEY(name), bytes, sizeof bytes, &len, &stamp));
    cr_assert(len == strlen(text) && memcmp(bytes, text, len) == 0 && stamp != 0);
    return stamp;
}

TEST(is_created_once_and_keeps_its_stamp_until_it_changes)
{
    uint64_t stamp;
    struct stat status;

    OK(create_key(LONG_NAME, "first\r\n"));
    stamp = expect_key(LONG_NAME, "first\r\n");
    FAILS(create_key(LONG_NAME, "second"), KV_EEXIST, "cannot create the key");
    cr_assert_neq(stat(at("temporary"), &status), 0);
    OK(OPS->sync(&fs.base, KEY(LONG_NAME)));
    cr_assert_eq(expect_key(LONG_NAME, "first\r\n"), stamp);
    write_text(at(LONG_NAME), "more than is read");
    cr_assert_neq(expect_key(LONG_NAME, "more tha"), stamp);
}

TEST(missing_one_is_not_named_and_needs_no_sync)
{
    static const char *const NAMES[] = {"secret", "secret/secret"};
    uint64_t stamp;
    char bytes[8];
    size_t len;

    for (size_t i = 0; i < sizeof NAMES / sizeof *NAMES; i++) {
        FAILS(OPS->read(&fs.base, KEY(NAMES[i]), bytes, sizeof bytes, &len, &stamp), KV_ENOENT,
              "cannot read the key");
        cr_assert_null(strstr(kvi_error_detail(), "secret"));
        OK(OPS->sync(&fs.base, KEY(NAMES[i])));
    }
    FAILS(create_key("secret/secret", "text"), KV_ENOENT, "cannot create the key");
    cr_assert_null(strstr(kvi_error_detail(), "secret"));
}
