/*
 * Decodes a file with cluster keys; see tls/key_file.h.
 */
#include "tls/key_file.h"

#include <stdio.h>
#include <string.h>

#include "tls/role.h"

#define HEX_PREFIX "hex:"

/* The code units of a text, after its byte order mark. */
struct units {
    const unsigned char *bytes;
    size_t count;
    unsigned width; /* bytes of a unit: 1 or 2 */
    bool big_endian;
};

static unsigned unit_at(const struct units *u, size_t i)
{
    const unsigned char *p = u->bytes + i * u->width;

    if (u->width == 1)
        return p[0];
    return u->big_endian ? (unsigned)p[0] << 8 | p[1] : (unsigned)p[1] << 8 | p[0];
}

static struct units units_of(kv_slice content)
{
    const unsigned char *p = content.data;
    size_t len = content.len;

    if (len >= 3 && memcmp(p, "\xef\xbb\xbf", 3) == 0)
        return (struct units){p + 3, len - 3, 1, false};
    if (len >= 2 && len % 2 == 0 &&
        (memcmp(p, "\xff\xfe", 2) == 0 || memcmp(p, "\xfe\xff", 2) == 0))
        return (struct units){p + 2, len / 2 - 1, 2, p[0] == 0xfe};
    return (struct units){p, len, 1, false};
}

static bool is_line_end(unsigned c)
{
    return c == '\n' || c == '\r';
}

static bool is_blank(unsigned c)
{
    return c == ' ' || c == '\t';
}

/* Nearly all random pairs of bytes are valid UTF-16, so such a text must be half ASCII. */
static bool is_text(const struct units *u)
{
    size_t ascii = 0;
    unsigned following = 0; /* UTF-8: bytes that the current character still needs */

    for (size_t i = 0; i < u->count; i++) {
        unsigned c = unit_at(u, i);

        if ((c < ' ' && !is_line_end(c) && !is_blank(c)) || c == 0x7f)
            return false;
        ascii += c < 0x80;
        if (u->width == 2)
            continue;
        if ((following > 0) != ((c & 0xc0) == 0x80) || c > 0xf4)
            return false;
        following = following > 0 ? following - 1 : c >= 0xf0 ? 3 : c >= 0xe0 ? 2 : c >= 0xc0;
    }
    return u->width == 2 ? ascii >= u->count / 2 : following == 0;
}

static int digit_of(unsigned c)
{
    if (c >= '0' && c <= '9')
        return (int)(c - '0');
    c |= 0x20; /* lower case */
    return c >= 'a' && c <= 'f' ? (int)(c - 'a') + 10 : -1;
}

static bool has_hex_prefix(const struct units *u, size_t from, size_t to)
{
    for (size_t i = 0; i < sizeof HEX_PREFIX - 1; i++)
        if (from + i == to || unit_at(u, from + i) != (unsigned char)HEX_PREFIX[i])
            return false;
    return true;
}

/* Decodes the key in the units [from, to). Returns NULL, or the reason why they are no key. */
static const char *decode_key(const struct units *u, size_t from, size_t to,
                              struct kvi_tls_secret *key)
{
    bool hex = has_hex_prefix(u, from, to);

    for (size_t i = from; i < to; i++)
        if (unit_at(u, i) <= ' ' || unit_at(u, i) > '~')
            return "a key has a space or a character that is not ASCII: write such a key as "
                   "\"" HEX_PREFIX "\" and its bytes in hexadecimal";
    if (hex)
        from += sizeof HEX_PREFIX - 1;
    if (hex && (to - from) % 2 != 0)
        return "the number of hexadecimal digits is odd";
    key->len = hex ? (to - from) / 2 : to - from;
    if (key->len < KVI_TLS_KEY_MIN || key->len > KVI_TLS_KEY_MAX)
        return "a key must have 16 to 256 bytes";
    for (size_t i = 0; !hex && i < key->len; i++)
        key->bytes[i] = (unsigned char)unit_at(u, from + i);
    for (size_t i = 0; hex && i < key->len; i++) {
        int high = digit_of(unit_at(u, from + 2 * i)), low = digit_of(unit_at(u, from + 2 * i + 1));

        if (high < 0 || low < 0)
            return "only hexadecimal digits may follow \"" HEX_PREFIX "\"";
        key->bytes[i] = (unsigned char)(high << 4 | low);
    }
    return NULL;
}

/* Returns the role that the units [from, to) name; -1: none. */
static int role_of(const struct units *u, size_t from, size_t to)
{
    char name[KVI_TLS_ROLE_NAME_MAX];

    if (to - from > sizeof name)
        return -1;
    for (size_t i = from; i < to; i++)
        name[i - from] = (char)(unit_at(u, i) < 0x80 ? unit_at(u, i) : '?');
    return kvi_tls_role_named(name, to - from);
}

/* Decodes the units [from, to), which neither begin nor end with a blank: a key, and its role. */
static const char *decode_key_and_role(const struct units *u, size_t from, size_t to,
                                       struct kvi_tls_secret *key)
{
    size_t end = from, word;

    while (end < to && !is_blank(unit_at(u, end)))
        end++;
    word = end;
    while (word < to && is_blank(unit_at(u, word)))
        word++;
    key->role = word == to ? KV_ROLE_NODE : role_of(u, word, to);
    if (key->role < 0)
        return "a key has a space, or its role is not node, admin, writer or reader: write a key "
               "with a space as \"" HEX_PREFIX "\" and its bytes in hexadecimal";
    return decode_key(u, from, end, key);
}

/* Returns whether an earlier line gives the same key another role. That is an error, because the
 * key's holder could choose the stronger role. */
static bool has_two_roles(const struct kvi_tls_key_file *file, const struct kvi_tls_secret *key)
{
    for (const struct kvi_tls_secret *other = file->keys; other < key; other++)
        if (other->role != key->role && other->len == key->len &&
            memcmp(other->bytes, key->bytes, key->len) == 0)
            return true;
    return false;
}

static const char *decode_line(const struct units *u, size_t from, size_t to,
                               struct kvi_tls_key_file *out)
{
    struct kvi_tls_secret *key;
    const char *why;

    while (from < to && is_blank(unit_at(u, from)))
        from++;
    while (from < to && is_blank(unit_at(u, to - 1)))
        to--;
    if (from == to || unit_at(u, from) == '#')
        return NULL;
    if (out->count == KVI_TLS_KEYS_MAX)
        return "there are more than 32 keys";
    key = &out->keys[out->count++];
    why = decode_key_and_role(u, from, to, key);
    if (!why && has_two_roles(out, key))
        return "an earlier line has this key with another role: make a key for each role";
    return why;
}

/* Returns KV_EINVAL with a detail that names the line. Line 0 stands for the whole file. */
static int refuse(const char *where, size_t line, const char *why)
{
    char detail[512]; /* kv_fail() truncates to this length */

    if (line > 0)
        (void)snprintf(detail, sizeof detail, "%.256s, line %zu: %s", where, line, why);
    else
        (void)snprintf(detail, sizeof detail, "%.256s: %s", where, why);
    return kv_fail(KV_EINVAL, detail);
}

int kvi_tls_key_file_decode(kv_slice content, const char *where, struct kvi_tls_key_file *out)
{
    struct units u = units_of(content);

    out->count = 0;
    if (!is_text(&u)) {
        if (content.len < KVI_TLS_KEY_MIN || content.len > KVI_TLS_KEY_MAX)
            return refuse(where, 0, "it is neither text nor one key of 16 to 256 bytes");
        out->count = 1;
        out->keys[0].role = KV_ROLE_NODE;
        out->keys[0].len = content.len;
        memcpy(out->keys[0].bytes, content.data, content.len);
        return KV_OK;
    }
    for (size_t from = 0, to, line = 1; from < u.count; from = to + 1, line++) {
        const char *why;

        to = from;
        while (to < u.count && !is_line_end(unit_at(&u, to)))
            to++;
        why = decode_line(&u, from, to, out);
        if (why)
            return refuse(where, line, why);
        if (to + 1 < u.count && unit_at(&u, to) == '\r' && unit_at(&u, to + 1) == '\n')
            to++;
    }
    return out->count > 0 ? KV_OK : refuse(where, 0, "it contains no key");
}
