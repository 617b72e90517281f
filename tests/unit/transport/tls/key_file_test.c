/*
 * The format of a file with cluster keys.
 */
#include <criterion/criterion.h>

#include <string.h>

#include "support/tags.h"
#include "tls/key_file.h"

#define ONE   "0123456789abcdef"
#define OTHER "c2VjcmV0+c2VjcmV0/c2VjcmV0=="

static struct kvi_tls_key_file file;

static void must_decode(const void *bytes, size_t len, unsigned count)
{
    cr_assert_eq(kvi_tls_key_file_decode((kv_slice){bytes, len}, "f", &file), KV_OK, "%s",
                 kv_error_detail());
    cr_assert_eq(file.count, count);
}

static bool key_is(unsigned i, const void *bytes, size_t len)
{
    return file.keys[i].len == len && memcmp(file.keys[i].bytes, bytes, len) == 0;
}

static void must_have_both(const void *bytes, size_t len)
{
    must_decode(bytes, len, 2);
    cr_assert(key_is(0, ONE, strlen(ONE)) && key_is(1, OTHER, strlen(OTHER)));
}

Test(tls_key_file, keys_are_the_same_however_the_text_is_saved, TAGS(clock))
{
    static const char *const texts[] = {
        ONE "\n" OTHER,
        ONE "\n" OTHER "\n",
        ONE "\r" OTHER "\r",
        "\xef\xbb\xbf" ONE "\r\n" OTHER "\r\n\r\n",
        "# Schl\xc3\xbcssel\n\n \t" ONE " \n################\n" OTHER "\t\n",
        ("hex:30313233343536373839616263646566\n" OTHER),
    };
    static const char plain[] = "# keys\r\n" ONE "\r\n" OTHER "\r\n";

    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++)
        must_have_both(texts[i], strlen(texts[i]));
    for (unsigned big = 0; big < 2; big++) {
        unsigned char wide[2 * sizeof plain] = {0};

        wide[big] = 0xff;
        wide[1 - big] = 0xfe;
        for (size_t i = 0; plain[i]; i++)
            wide[2 + 2 * i + big] = (unsigned char)plain[i];
        must_have_both(wide, sizeof wide);
    }
}

Test(tls_key_file, a_file_that_is_not_text_is_one_key, TAGS(clock))
{
    static const char *const keys[] = {
        "\x01" ONE "\n", ONE "\n\x80" OTHER, ONE "\xc3", "\xff\xfe" ONE, "\xef\xbb\xbf\x7f" ONE,
    };
    static const char hex[] = "hex:000aFf20000000000000000000000000";

    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        must_decode(keys[i], strlen(keys[i]), 1);
        cr_assert(key_is(0, keys[i], strlen(keys[i])), "%zu", i);
    }
    must_decode(hex, strlen(hex), 1);
    cr_assert(key_is(0, "\0\n\xff \0\0\0\0\0\0\0\0\0\0\0\0", 16));
}

static void must_refuse(const char *text, const char *why)
{
    cr_assert_eq(kvi_tls_key_file_decode((kv_slice){text, strlen(text)}, "f", &file), KV_EINVAL);
    cr_assert_not_null(strstr(kv_error_detail(), why), "%s", kv_error_detail());
    cr_assert_null(strstr(kv_error_detail(), "0123"), "the detail quotes a key");
}

#define FOUR ONE "\n" ONE "\n" ONE "\n" ONE "\n"
#define FULL FOUR FOUR FOUR FOUR FOUR FOUR FOUR FOUR

Test(tls_key_file, a_mistake_is_named_with_its_line, TAGS(clock))
{
    char longest[KVI_TLS_KEY_MAX + 2] = {0};

    must_refuse("# none\n\n", "f: it contains no key");
    must_refuse(ONE "\r\n\r\n0123456789abcde\r\n", "f, line 3: a key must have 16 to 256 bytes");
    must_refuse(ONE " # old\n", "line 1: a key has a space");
    must_refuse(ONE "\xc2\xa0\n", "line 1: a key has a space or a character that is not ASCII");
    must_refuse("hex:" ONE ONE "0", "odd");
    must_refuse("hex:" ONE ONE "0g", "only hexadecimal digits");
    must_refuse("\x01short", "neither text nor one key");
    must_decode(FULL, strlen(FULL), KVI_TLS_KEYS_MAX);
    must_refuse(FULL ONE, "line 33: there are more than 32 keys");
    memset(longest, 'k', KVI_TLS_KEY_MAX + 1);
    must_decode(longest, KVI_TLS_KEY_MAX, 1);
    must_refuse(longest, "16 to 256 bytes");
    longest[0] = '\x01';
    must_decode(longest, KVI_TLS_KEY_MAX, 1);
    must_refuse(longest, "16 to 256 bytes");
}

Test(tls_key_file, a_role_may_follow_a_key, TAGS(clock))
{
    static const char text[] =
        ONE "\n" OTHER " \treader \r\n" ONE "1 writer\n" ONE "2 admin\n" ONE " node";
    static const int roles[] = {KV_ROLE_NODE, KV_ROLE_READER, KV_ROLE_WRITER, KV_ROLE_ADMIN,
                                KV_ROLE_NODE};

    must_decode(text, strlen(text), 5);
    cr_assert(key_is(1, OTHER, strlen(OTHER)));
    for (unsigned i = 0; i < 5; i++)
        cr_assert_eq(file.keys[i].role, roles[i]);
    must_refuse(ONE " read\n", "its role is not node, admin, writer or reader");
    must_refuse(ONE " readers\n", "its role is not");
    must_refuse(ONE " reader admin\n", "its role is not");
    must_refuse("reader " ONE "\n", "its role is not");
    must_refuse(ONE "\n" ONE " reader\n", "line 2: an earlier line has this key with another role");
}
