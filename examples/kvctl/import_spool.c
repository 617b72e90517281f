/* Keeps the records of an import on disk: see import_spool.h. */
#include "import_spool.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define KEYS_MEMORY ((size_t)32 << 20)
#define NAME        "/kvctl-import-XXXXXX"

#define TABLE_BITS    19
#define TABLE_PROBES  8u /* slots in which a key may be, so that collisions cost bounded time */
#define ENTRIES_BYTES ((size_t)12 << 20)

struct spool_key {
    uint64_t line, len;
    char data[];
};

/* Precedes the key and the value of each record in the file. */
struct head {
    uint64_t line, key_len, value_len;
    int64_t expires_ms;
};

static const char *temporary_dir(void)
{
    const char *dir = getenv("TMPDIR");

    return dir && *dir ? dir : "/tmp";
}

static int fail(const char *reason)
{
    return kvctl_fail(KVCTL_FAILED,
                      "cannot keep the records in %s: %s; TMPDIR selects another directory",
                      temporary_dir(), reason);
}

static char *new_template(void)
{
    size_t size = strlen(temporary_dir()) + sizeof NAME;
    char *name = kvctl_resize(NULL, size);

    snprintf(name, size, "%s" NAME, temporary_dir());
    return name;
}

static int open_file(struct spool *spool)
{
    char *name = new_template();
    int code = KVCTL_OK, fd = mkstemp(name);

    if (fd < 0 || unlink(name) != 0 || !(spool->file = fdopen(fd, "w+")))
        code = fail(strerror(errno));
    if (code != KVCTL_OK && fd >= 0)
        close(fd);
    free(name);
    return code;
}

int spool_open(struct spool *spool)
{
    int code = open_file(spool);

    spool->found = (kv_result)KV_RESULT_INIT;
    if (code != KVCTL_OK)
        return code;
    spool->table = calloc(((size_t)1 << TABLE_BITS) + TABLE_PROBES, sizeof(struct spool_key *));
    spool->entries = malloc(ENTRIES_BYTES);
    if (!spool->table || !spool->entries)
        return kvctl_fail(KVCTL_FAILED, "out of memory");
    spool->dir = new_template();
    if (!mkdtemp(spool->dir)) {
        code = fail(strerror(errno));
        free(spool->dir);
        spool->dir = NULL;
    }
    return code;
}

static int open_store(struct spool *spool)
{
    kv_options options = KV_OPTIONS_INIT;

    options.memory = KEYS_MEMORY;
    options.durability = KV_MEMORY;
    options.compression = KV_COMPRESS_FAST;
    return kv_open(spool->dir, &options, &spool->keys) == KV_OK ? KVCTL_OK
                                                                : fail(kv_error_detail());
}

void spool_close(struct spool *spool)
{
    if (spool->file)
        fclose(spool->file);
    if (spool->keys)
        kv_result_free(&spool->found);
    (void)kv_close(spool->keys);
    if (spool->dir && kv_remove(spool->dir) != KV_OK && rmdir(spool->dir) != 0)
        kvctl_note("cannot remove the temporary directory %s: %s", spool->dir, strerror(errno));
    free(spool->dir);
    free(spool->table);
    free(spool->entries);
    *spool = (struct spool){0};
}

/* Hashes like FNV-1a, with a factor that also carries the last byte into the highest bits. */
static size_t first_slot(kv_slice key)
{
    uint64_t hash = key.len;

    for (size_t i = 0; i < key.len; i++)
        hash = (hash ^ ((const uint8_t *)key.data)[i]) * UINT64_C(0x9e3779b97f4a7c15);
    return (size_t)(hash >> (64 - TABLE_BITS));
}

/* Returns the key's entry in the table. A new one has the line 0. Returns NULL if the key does not
   fit. No entry is ever removed, so such a key does not fit later either. */
static struct spool_key *entry_of(struct spool *spool, kv_slice key)
{
    struct spool_key **slot = spool->table + first_slot(key), **end = slot + TABLE_PROBES;
    size_t size = sizeof **slot + (key.len + 7) / 8 * 8;

    for (; slot < end && *slot; slot++)
        if ((*slot)->len == key.len && memcmp((*slot)->data, key.data, key.len) == 0)
            return *slot;
    if (slot == end || size > ENTRIES_BYTES - spool->entries_len)
        return NULL;
    *slot = (void *)(spool->entries + spool->entries_len);
    **slot = (struct spool_key){.len = key.len};
    memcpy((*slot)->data, key.data, key.len);
    spool->entries_len += size;
    return *slot;
}

/* Sets *line to the line of the record that counts for the key, or to 0.
   entry is the result of entry_of(). */
static int look_up(struct spool *spool, kv_slice key, const struct spool_key *entry, uint64_t *line)
{
    int err;

    *line = entry ? entry->line : 0;
    if (entry)
        return KVCTL_OK;
    if (!spool->keys && open_store(spool) != KVCTL_OK)
        return KVCTL_FAILED;
    err = kv_get(spool->keys, key.data, key.len, NULL, &spool->found);
    if (err == KV_OK)
        memcpy(line, spool->found.values[0].data, sizeof *line);
    return err == KV_OK || err == KV_ENOTFOUND ? KVCTL_OK : fail(kv_error_detail());
}

int spool_add(struct spool *spool, const struct record *record, bool replace, uint64_t *earlier)
{
    kv_slice key = record->key, value = record->value;
    struct head head = {record->line, key.len, value.len, record->expires_ms};
    struct spool_key *entry = entry_of(spool, key);
    int code = look_up(spool, key, entry, earlier);

    if (code != KVCTL_OK || (*earlier > 0 && !replace))
        return code;
    if (entry)
        entry->line = head.line;
    else if (kv_put(spool->keys, key.data, key.len, &head.line, sizeof head.line, NULL, NULL) !=
             KV_OK)
        return fail(kv_error_detail());
    spool->replaced += *earlier > 0;
    if (fwrite(&head, sizeof head, 1, spool->file) != 1 ||
        fwrite(key.data, 1, key.len, spool->file) != key.len ||
        fwrite(value.data, 1, value.len, spool->file) != value.len)
        return fail(strerror(errno));
    return KVCTL_OK;
}

int spool_rewind(struct spool *spool)
{
    return fflush(spool->file) == 0 && fseek(spool->file, 0, SEEK_SET) == 0 ? KVCTL_OK
                                                                            : fail(strerror(errno));
}

static int read_record(struct spool *spool, struct record *record, struct bytes *data)
{
    struct head head;

    *record = (struct record){0};
    if (fread(&head, sizeof head, 1, spool->file) != 1)
        return ferror(spool->file) ? fail(strerror(errno)) : KVCTL_OK;
    data->len = data->capacity = (size_t)(head.key_len + head.value_len);
    data->data = kvctl_resize(data->data, data->len);
    if (fread(data->data, 1, data->len, spool->file) != data->len)
        return fail(ferror(spool->file) ? strerror(errno) : "the file is truncated");
    record->key = (kv_slice){data->data, (size_t)head.key_len};
    record->value = (kv_slice){data->data + record->key.len, (size_t)head.value_len};
    record->expires_ms = head.expires_ms;
    record->line = head.line;
    return KVCTL_OK;
}

int spool_next(struct spool *spool, struct record *record, struct bytes *data)
{
    for (;;) {
        int code = read_record(spool, record, data);
        uint64_t line;

        if (code != KVCTL_OK || record->line == 0 || spool->replaced == 0)
            return code;
        code = look_up(spool, record->key, entry_of(spool, record->key), &line);
        if (code != KVCTL_OK || line == record->line)
            return code;
    }
}
