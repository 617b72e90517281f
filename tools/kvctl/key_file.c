/*
 * Reads and replaces files of cluster keys: see key_file.h.
 */
#include "key_file.h"
#include "../tools.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/xattr.h>
#endif

#define FILE_MAX   ((size_t)1 << 20)
#define HEX_PREFIX "hex:"
#define BLANKS     " \t\r\n"
#define UTF8_MARK  "\xef\xbb\xbf"
#define LITTLE     "\xff\xfe" /* the marks of UTF-16 */
#define BIG        "\xfe\xff"

static bool is_wide(const key_file *file)
{
    return strlen(file->mark) == 2;
}

static bool is_line_end(uint16_t unit)
{
    return unit == '\n' || unit == '\r';
}

/** Returns whether libkv would start a node with the file. This opens no port. */
static int check_with_library(const char *path, const char *action, const char *name)
{
    kv_tcp_options options = KV_TCP_OPTIONS_INIT;
    kv_tcp *tcp = NULL;
    int code;

    options.cluster_key_file = path;
    code = kvctl_check(kv_tcp_new(&options, &tcp), "%s %s", action, name);
    kv_tcp_free(tcp);
    return code;
}

/* --- Lines --------------------------------------------------------------------------------- */

/** Returns the prefix and the bytes in hexadecimal. The caller frees the text. */
static char *hex_of(const char *prefix, const void *data, size_t len)
{
    size_t at = strlen(prefix);
    char *text = kvctl_resize(kvctl_copy(prefix, at), at + 2 * len + 1);

    for (size_t i = 0; i < len; i++)
        snprintf(text + at + 2 * i, 3, "%02x", ((const unsigned char *)data)[i]);
    return text;
}

static void find_words(key_line *line)
{
    char *text = kvctl_resize(NULL, line->len + 1), *word, *rest;
    size_t len;

    for (size_t i = 0; i < line->len; i++) /* only a comment has other characters than ASCII */
        text[i] = (char)(line->units[i] < 0x80 ? line->units[i] : '?');
    text[line->len] = '\0';
    word = text + strspn(text, BLANKS);
    len = *word == '#' ? 0 : strcspn(word, BLANKS);
    rest = word + len + strspn(word + len, BLANKS);
    line->role = kvctl_copy(rest, len > 0 ? strcspn(rest, BLANKS) : 0);
    if (strncmp(word, HEX_PREFIX, strlen(HEX_PREFIX)) == 0) {
        line->key = kvctl_copy(word + strlen(HEX_PREFIX), len - strlen(HEX_PREFIX));
        for (char *digit = line->key; *digit; digit++)
            *digit = (char)tolower((unsigned char)*digit);
    } else if (len > 0) {
        line->key = hex_of("", word, len);
    }
    free(text);
}

static void add_line(key_file *file, const uint16_t *units, size_t len)
{
    key_line line = {.units = kvctl_resize(NULL, len * sizeof *units), .len = len};

    memcpy(line.units, units, len * sizeof *units);
    find_words(&line);
    file->lines = kvctl_resize(file->lines, (file->count + 1) * sizeof *file->lines);
    file->lines[file->count++] = line;
}

void key_file_append(key_file *file, const key_line *line)
{
    size_t len = line->len;

    while (is_line_end(line->units[len - 1])) /* it gets the line end of its new file */
        len--;
    add_line(file, line->units, len);
}

void key_file_remove(key_file *file, size_t index)
{
    key_line *line = &file->lines[index];

    free(line->units);
    free(line->key);
    free(line->role);
    memmove(line, line + 1, (--file->count - index) * sizeof *line);
}

size_t key_file_find(const key_file *file, const char *key)
{
    size_t i = 0;

    while (i < file->count && !(file->lines[i].key && (!key || !strcmp(file->lines[i].key, key))))
        i++;
    return i;
}

void key_file_free(key_file *file)
{
    while (file->count > 0)
        key_file_remove(file, file->count - 1);
    free(file->lines);
}

/* --- Reading ------------------------------------------------------------------------------- */

/** This must be the rule of libkv, or a key would change its meaning. It is less strict than
 *  kvctl_is_utf8(). */
static bool is_text(const key_file *file, const uint16_t *units, size_t count)
{
    size_t others = 0, owed = 0; /* units that are not ASCII; bytes that a character still needs */

    for (const uint16_t *u = units; u < units + count; u++) {
        bool continues = *u >= 0x80 && *u < 0xc0;

        if (*u == 0x7f || (*u < ' ' && *u != '\t' && !is_line_end(*u)))
            return false;
        if (is_wide(file))
            others += *u >= 0x80;
        else if (continues != (owed > 0) || *u > 0xf4)
            return false;
        else
            owed = continues ? owed - 1 : (size_t)(*u >= 0xc0) + (*u >= 0xe0) + (*u >= 0xf0);
    }
    return owed == 0 && count - others >= count / 2;
}

/** Finds the encoding. The caller frees the result. */
static uint16_t *units_of(key_file *file, const unsigned char *bytes, size_t len, size_t *count)
{
    uint16_t *units = kvctl_resize(NULL, len * sizeof *units);
    size_t width, high;

    file->mark = "";
    if (len >= 3 && memcmp(bytes, UTF8_MARK, 3) == 0)
        file->mark = UTF8_MARK;
    else if (len >= 2 && len % 2 == 0)
        file->mark = !memcmp(bytes, LITTLE, 2) ? LITTLE : !memcmp(bytes, BIG, 2) ? BIG : "";
    width = is_wide(file) ? 2 : 1;
    high = strcmp(file->mark, LITTLE) == 0;
    *count = 0;
    for (size_t at = strlen(file->mark); at < len; at += width)
        units[(*count)++] =
            (uint16_t)(width == 1 ? bytes[at] : bytes[at + high] << 8 | bytes[at + 1 - high]);
    return units;
}

static void split(key_file *file, const unsigned char *bytes, size_t len)
{
    size_t count, from = 0;
    uint16_t *units = units_of(file, bytes, len, &count);

    if (!is_text(file, units, count)) {
        char *line = hex_of(HEX_PREFIX, bytes, len);

        free(units);
        units = units_of(file, (const unsigned char *)line, strlen(line), &count);
        free(line);
    }
    for (size_t to = 1; to <= count; to++)
        if (to == count || units[to - 1] == '\n' || (units[to - 1] == '\r' && units[to] != '\n')) {
            add_line(file, units + from, to - from);
            from = to;
        }
    free(units);
}

int key_file_read(key_file *file, const char *path)
{
    unsigned char *bytes;
    size_t len;
    FILE *in;
    int code = check_with_library(path, "use", path);

    file->path = path;
    if (code != KVCTL_OK)
        return code;
    bytes = kvctl_resize(NULL, FILE_MAX + 1);
    in = fopen(path, "re");
    len = in ? fread(bytes, 1, FILE_MAX + 1, in) : 0;
    if (!in || ferror(in))
        code = kvctl_fail_system("read", path);
    else if (len <= FILE_MAX)
        split(file, bytes, len);
    if (code == KVCTL_OK && key_file_find(file, NULL) == file->count)
        code = kvctl_fail(KVCTL_FAILED, "cannot read %s again: it must be a regular file", path);
    if (in)
        fclose(in);
    free(bytes);
    return code;
}

/* --- Writing ------------------------------------------------------------------------------- */

static void write_unit(const key_file *file, uint16_t unit, FILE *out)
{
    if (strcmp(file->mark, BIG) == 0)
        putc(unit >> 8, out);
    putc(unit & 0xff, out);
    if (strcmp(file->mark, LITTLE) == 0)
        putc(unit >> 8, out);
}

static void write_lines(const key_file *file, FILE *out)
{
    bool has_cr = false;

    for (const key_line *l = file->lines; l < file->lines + file->count; l++)
        has_cr |= l->len >= 2 && l->units[l->len - 2] == '\r';
    fputs(file->mark, out);
    for (const key_line *l = file->lines; l < file->lines + file->count; l++) {
        for (size_t i = 0; i < l->len; i++)
            write_unit(file, l->units[i], out);
        if (is_line_end(l->units[l->len - 1]))
            continue;
        if (has_cr)
            write_unit(file, '\r', out);
        write_unit(file, '\n', out);
    }
}

/** Gives fd the access control list of the file at path, or none. The mode alone could reveal the
 *  keys: its group bits are the mask of a list, and fd may have inherited a list from its
 *  directory. Returns false and sets errno if that fails. */
static bool copy_acl([[maybe_unused]] const char *path, [[maybe_unused]] int fd)
{
#ifdef __linux__
    static const char NAME[] = "system.posix_acl_access";
    char list[64 << 10]; /* the limit of Linux for an extended attribute */
    ssize_t len = getxattr(path, NAME, list, sizeof list);

    if (len >= 0)
        return fsetxattr(fd, NAME, list, (size_t)len, 0) == 0;
    if (errno == ENODATA && fremovexattr(fd, NAME) == 0)
        return true;
    return errno == ENODATA || errno == ENOTSUP;
#else
    return true;
#endif
}

/** Fills and closes fd, which will replace the file at real. Returns false and sets errno if that
 *  fails. */
static bool fill(const key_file *file, int fd, const char *real, const struct stat *old)
{
    FILE *out = fdopen(fd, "w");
    bool done;
    int error;

    if (out)
        write_lines(file, out);
    done = out && fflush(out) == 0 && !ferror(out) && fchown(fd, old->st_uid, old->st_gid) == 0 &&
           copy_acl(real, fd) && fchmod(fd, old->st_mode & 07777) == 0 && tool_sync(fd) == 0;
    error = errno;
    if ((out ? fclose(out) : close(fd)) != 0 && done)
        return false;
    errno = error;
    return done;
}

static int replace(const key_file *file, const char *real, int dir_fd)
{
    char *partial = NULL;
    struct stat old;
    int code, fd = stat(real, &old) == 0 ? kvctl_create_partial(real, &partial) : -1;

    code = fd >= 0 && fill(file, fd, real, &old) ? check_with_library(partial, "change", file->path)
                                                 : kvctl_fail_system("replace", file->path);
    if (code == KVCTL_OK && rename(partial, real) != 0)
        code = kvctl_fail_system("replace", file->path);
    if (code != KVCTL_OK && fd >= 0)
        unlink(partial);
    if (code == KVCTL_OK && tool_sync(dir_fd) != 0)
        code = kvctl_fail(KVCTL_FAILED, "%s is changed, but a power loss may undo that: %s",
                          file->path, strerror(errno));
    free(partial);
    return code;
}

/** Returns a descriptor that holds the lock of the file, or -1 if the file cannot be read. It has
 *  no lock if the file system refuses one, as NFS may. Each repetition follows a finished edit of
 *  another process, which has replaced the file. */
static int lock_file(const char *path)
{
    for (;;) {
        int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
        struct stat held, named;

        if (fd < 0 || flock(fd, LOCK_EX) != 0 || fstat(fd, &held) != 0 || stat(path, &named) != 0 ||
            held.st_ino == named.st_ino)
            return fd;
        close(fd);
    }
}

int key_file_edit(const char *path, key_file_edit_fn *edit, void *user)
{
    char *real = realpath(path, NULL), *copy = real ? kvctl_copy(real, strlen(real)) : NULL;
    int code, dir_fd = real ? open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    key_file file = {0};
    bool changed = false;

    if (dir_fd < 0) {
        code = kvctl_fail_system("replace", path);
    } else {
        int lock_fd = lock_file(real);

        code = key_file_read(&file, path);
        if (code == KVCTL_OK)
            code = edit(&file, user, &changed);
        if (code == KVCTL_OK && changed)
            code = replace(&file, real, dir_fd);
        if (lock_fd >= 0)
            close(lock_fd);
        close(dir_fd);
    }
    key_file_free(&file);
    free(copy);
    free(real);
    return code;
}
