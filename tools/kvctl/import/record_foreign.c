/* The signatures of inputs that are not text: see record_foreign.h. */
#include "record_foreign.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PIPELINE  "; kv_migration(7) has the pipeline that imports its data"
#define LMDB      "an LMDB database" PIPELINE
#define MAGIC_MAX 16u

struct magic {
    size_t at;
    const char *bytes; /* NULL ends an array */
    const char *kind;
};

static const struct magic HEADS[] = {
    {0, "PK\3\4", "a workbook or a ZIP archive; save the sheet as CSV"},
    {0, "\xd0\xcf\x11\xe0", "an Excel workbook; save the sheet as CSV"},
    {0, "\x1f\x8b", "compressed; pipe it through gzip -d"},
    {0, "\x28\xb5\x2f\xfd", "compressed; pipe it through zstd -d"},
    {0, "*2\r\n$6\r\nSELECT\r\n", "an append-only file of Redis" PIPELINE},
    {0, "PRAGMA foreign_keys=OFF;", "a dump of SQLite" PIPELINE},
    {0},
};

/* A table may begin with such words, too, so these count only in a file that has a NUL. */
static const struct magic BINARY_HEADS[] = {
    {0, "SQLite format 3", "an SQLite database" PIPELINE},
    {0, "REDIS0", "a Redis snapshot (RDB)" PIPELINE},
    {0, "libkv dump\r\n", "a dump of libkv; use kvctl load"},
    {0, "PAR1", "a Parquet file; convert it to CSV or JSON Lines"},
    {12, "\xde\xc0\xef\xbe", LMDB}, /* 32 bits */
    {16, "\xde\xc0\xef\xbe", LMDB},
    {16, "\xed\xda\x0c\xed", "a bbolt database, as of etcd" PIPELINE},
    {0},
};

static bool has_at(int fd, off_t at, const char *bytes)
{
    char found[MAGIC_MAX];
    size_t len = strlen(bytes);

    return pread(fd, found, sizeof found, at) >= (ssize_t)len && memcmp(found, bytes, len) == 0;
}

static const char *kind_of_head(kv_slice head, const struct magic *m)
{
    for (; m->bytes; m++)
        if (head.len >= m->at + strlen(m->bytes) &&
            memcmp((const char *)head.data + m->at, m->bytes, strlen(m->bytes)) == 0)
            return m->kind;
    return NULL;
}

static const char *kind_of_directory(int fd)
{
    int current = openat(fd, "CURRENT", O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    if (current >= 0) {
        bool is_text = has_at(current, 0, "MANIFEST-");

        close(current);
        return is_text ? "a LevelDB or RocksDB database" PIPELINE
                       : "a directory; if it is a store of libkv, use kvctl dump or kvctl export";
    }
    if (faccessat(fd, "data.mdb", F_OK, 0) == 0)
        return LMDB;
    if (faccessat(fd, "member/snap", F_OK, 0) == 0)
        return "the data directory of etcd" PIPELINE;
    return "a directory";
}

const char *foreign_kind(int fd, kv_slice head)
{
    const char *kind = kind_of_head(head, HEADS);
    struct stat file;

    if (!kind && memchr(head.data, '\0', head.len))
        kind = kind_of_head(head, BINARY_HEADS);
    if (kind || fstat(fd, &file) != 0)
        return kind;
    if (S_ISDIR(file.st_mode))
        return kind_of_directory(fd);
    if (S_ISREG(file.st_mode) &&
        (has_at(fd, file.st_size - 8, "\x57\xfb\x80\x8b\x24\x75\x47\xdb") ||
         has_at(fd, file.st_size - 8, "\xf7\xcf\xf4\x85\xb7\x41\xe2\x88")))
        return "a table of a LevelDB or RocksDB database" PIPELINE;
    return NULL;
}
