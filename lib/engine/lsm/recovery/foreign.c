/*
 * Recognizes the stores of other storage engines by the names and the first bytes of their files;
 * see the header for the contract.
 */
#include "engine/lsm/recovery/foreign.h"

#include <stdio.h>
#include <string.h>

#include "engine/manifest/file_names.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

#define HEAD_LEN  24u /* leading bytes needed to recognize another engine's file */
#define PEEKS_MAX 8u  /* most files opened to recognize another engine */

/* --- by the first bytes of a file --------------------------------------------------------- */

/** Returns whether the four bytes are this number, in either byte order. */
static bool is_number(const uint8_t *p, uint32_t number)
{
    return kvi_get_u32(p) == number || kvi_get_be32(p) == number;
}

/** Returns the name of the other database engine whose files begin with these bytes, or NULL. */
static const char *engine_of_bytes(const uint8_t *p, size_t len)
{
    static const char sqlite[] = "SQLite format 3"; /* the signature includes the NUL */

    if (len >= sizeof sqlite && memcmp(p, sqlite, sizeof sqlite) == 0)
        return "SQLite";
    if (len < HEAD_LEN)
        return NULL;
    if (is_number(p + 16, UINT32_C(0xbeefc0de)) || is_number(p + 12, UINT32_C(0xbeefc0de)))
        return "LMDB";
    if (is_number(p + 12, 0x053162) || is_number(p + 12, 0x061561) || is_number(p + 12, 0x042253))
        return "Berkeley DB";
    return is_number(p, 0x13579ace) || is_number(p, 0x13579acf) ? "GNU dbm" : NULL;
}

static const char *engine_of_file(kvi_os_dir *dir, const char *name)
{
    uint8_t head[HEAD_LEN];
    kvi_os_file *file;
    size_t len = 0;

    if (dir->ops->open(dir, name, KVI_OS_READ, &file) < 0)
        return NULL;
    if (file->ops->read(file, 0, head, sizeof head, &len) < 0)
        len = 0;
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return engine_of_bytes(head, len);
}

/* --- by the file names in a directory ----------------------------------------------------- */

typedef struct evidence {
    const char *engine; /* name of another engine whose database is this whole directory, or NULL */
    /* Names of the remaining foreign files, which may be databases of single-file engines. */
    char others[PEEKS_MAX][KVI_OS_NAME_MAX + 1];
    size_t other_count;
} evidence;

/** Matches a name. In the pattern, '#' is a digit, and a leading '*' matches anything. */
static bool matches(const char *name, const char *pattern)
{
    size_t len = strlen(name), tail = strlen(pattern) - 1;

    if (*pattern == '*' && len >= tail) {
        name += len - tail;
        pattern++;
    }
    for (; *pattern; name++, pattern++)
        if (*pattern == '#' ? *name < '0' || *name > '9' : *name != *pattern)
            return false;
    return !*name;
}

static void see(void *user, const char *name)
{
    static const struct {
        const char *pattern, *engine;
    } names[] = {
        {"data.mdb", "LMDB"},
        {"__db.###", "Berkeley DB"},
        {"log.##########", "Berkeley DB"},
        {"WiredTiger", "WiredTiger"},
        {"######.ldb", "LevelDB"},
        {"OPTIONS-######", "RocksDB"},
        {"*.bitcask.data", "Bitcask"},
    };
    evidence *s = user;
    uint64_t number;

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (matches(name, names[i].pattern))
            s->engine = names[i].engine;
    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_OTHER && s->other_count < PEEKS_MAX &&
        strlen(name) <= KVI_OS_NAME_MAX)
        (void)snprintf(s->others[s->other_count++], sizeof s->others[0], "%s", name);
}

/** Returns whether CURRENT is a line of text with the name of a manifest, as in LevelDB and
 *  RocksDB. */
static bool has_text_current(kvi_os_dir *dir)
{
    static const char begin[] = "MANIFEST-";
    char head[sizeof begin - 1];
    kvi_os_file *file;
    size_t len = 0;

    if (dir->ops->open(dir, KVI_FILE_NAME_CURRENT, KVI_OS_READ, &file) < 0)
        return false;
    if (file->ops->read(file, 0, head, sizeof head, &len) < 0)
        len = 0;
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return len == sizeof head && memcmp(head, begin, len) == 0;
}

static int refuse(const char *path, const char *engine)
{
    return kvi_error_set(
        KV_EFORMAT,
        "cannot open %s: it contains data of %s, not a libkv store; use another directory", path,
        engine);
}

int kvi_lsm_foreign_check(kvi_os_dir *dir, const char *path, int current, bool may_create)
{
    evidence s = {.engine = NULL};

    if (dir->ops->list(dir, see, &s) < 0)
        return KV_OK;
    if (has_text_current(dir))
        return refuse(path, s.engine ? s.engine : "LevelDB or RocksDB");
    /* Treat an existing CURRENT as a damaged libkv file, whatever other files exist. */
    if (current != KV_ENOENT)
        return KV_OK;
    if (s.engine)
        return refuse(path, s.engine);
    for (size_t i = 0; !may_create && i < s.other_count; i++) {
        const char *engine = engine_of_file(dir, s.others[i]);

        if (engine)
            return refuse(path, engine);
    }
    return KV_OK;
}

int kvi_lsm_foreign_explain(kvi_os_fs *fs, const char *path, int err)
{
    char parent[KVI_ERROR_DETAIL_MAX];
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path, *engine;
    size_t len = slash ? (size_t)(slash - path) + 1 : 0;
    kvi_os_dir *dir;
    bool made;

    if (err != KV_ENOTDIR || !*name || strlen(name) > KVI_OS_NAME_MAX || len >= sizeof parent)
        return err;
    (void)snprintf(parent, sizeof parent, "%.*s", (int)len, path);
    (void)snprintf(parent + len, sizeof parent - len, "%s", len ? "" : ".");
    if (fs->ops->open_dir(fs, parent, false, &made, &dir) < 0)
        return kvi_error_set(err, "cannot open %s: a part of the path is not a directory", path);
    engine = engine_of_file(dir, name);
    (void)dir->ops->close(dir);
    return kvi_error_set(err, "cannot open %s: it is a file%s%s, not a directory", path,
                         engine ? " of " : "", engine ? engine : "");
}
