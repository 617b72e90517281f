/* Keeps the records of an import on disk: see import_spool.h. */
#include "import_spool.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#define KEYS_MEMORY ((size_t)32 << 20)
#define CHUNK_BYTES ((size_t)64 << 10)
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

static int check(int err)
{
    return err == KV_OK ? KVCTL_OK : fail(kv_error_detail());
}

static int open_store(struct spool *spool, kv_slice store_key)
{
    kv_options options = KV_OPTIONS_INIT;

    options.memory = KEYS_MEMORY;
    options.durability = KV_MEMORY;
    options.compression = KV_COMPRESS_FAST;
    options.store_key = store_key;
    return check(kv_open(spool->dir, &options, &spool->keys));
}

static int open_chunks(struct spool *spool)
{
    tool_key key = {.len = TOOL_KEY_MAX};
    int code = getentropy(key.bytes, key.len) == 0
                   ? open_store(spool, (kv_slice){key.bytes, key.len})
                   : fail(strerror(errno));

    tool_wipe_key(&key);
    if (code != KVCTL_OK)
        return code;
    spool->chunks.bytes = kvctl_resize(NULL, CHUNK_BYTES);
    return check(kv_space(spool->keys, "chunks", NULL, &spool->chunks.space));
}

int spool_open(struct spool *spool, bool encrypted)
{
    int code = encrypted ? KVCTL_OK : open_file(spool);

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
    return code == KVCTL_OK && encrypted ? open_chunks(spool) : code;
}

void spool_close(struct spool *spool)
{
    if (spool->file)
        fclose(spool->file);
    if (spool->keys)
        kv_result_free(&spool->found);
    (void)kv_close(spool->chunks.space);
    (void)kv_close(spool->keys);
    if (spool->dir && kv_remove(spool->dir) != KV_OK && rmdir(spool->dir) != 0)
        kvctl_note("cannot remove the temporary directory %s: %s", spool->dir, strerror(errno));
    free(spool->dir);
    free(spool->chunks.bytes);
    free(spool->table);
    free(spool->entries);
    *spool = (struct spool){0};
}

/* The names ascend, so compactions need not rewrite the chunks. */
static kvctl_short_text next_chunk_name(struct spool *spool)
{
    kvctl_short_text name = {""};

    snprintf(name.text, sizeof name.text, "%016" PRIx64, spool->chunks.number++);
    return name;
}

static int put_chunk(struct spool *spool)
{
    kvctl_short_text name = next_chunk_name(spool);
    size_t len = spool->chunks.len;

    spool->chunks.len = 0;
    return check(
        kv_put(spool->chunks.space, &name, sizeof name, spool->chunks.bytes, len, NULL, NULL));
}

static int get_chunk(struct spool *spool)
{
    kvctl_short_text name = next_chunk_name(spool);
    int err = kv_get(spool->chunks.space, &name, sizeof name, NULL, &spool->found);

    if (err == KV_OK) {
        spool->chunks.at = 0;
        spool->chunks.len = spool->found.values[0].len;
        memcpy(spool->chunks.bytes, spool->found.values[0].data, spool->chunks.len);
    }
    return check(err);
}

static int write_bytes(struct spool *spool, const void *data, size_t len)
{
    if (spool->file)
        return fwrite(data, 1, len, spool->file) == len ? KVCTL_OK : fail(strerror(errno));
    for (size_t done = 0, part; done < len; done += part) {
        if (spool->chunks.len == CHUNK_BYTES && put_chunk(spool) != KVCTL_OK)
            return KVCTL_FAILED;
        part = CHUNK_BYTES - spool->chunks.len;
        part = part < len - done ? part : len - done;
        memcpy(spool->chunks.bytes + spool->chunks.len, (const char *)data + done, part);
        spool->chunks.len += part;
    }
    return KVCTL_OK;
}

static int read_bytes(struct spool *spool, void *out, size_t len)
{
    if (spool->file)
        return fread(out, 1, len, spool->file) == len
                   ? KVCTL_OK
                   : fail(ferror(spool->file) ? strerror(errno) : "the file is truncated");
    for (size_t done = 0, part; done < len; done += part) {
        if (spool->chunks.at == spool->chunks.len && get_chunk(spool) != KVCTL_OK)
            return KVCTL_FAILED;
        part = spool->chunks.len - spool->chunks.at;
        part = part < len - done ? part : len - done;
        memcpy((char *)out + done, spool->chunks.bytes + spool->chunks.at, part);
        spool->chunks.at += part;
    }
    return KVCTL_OK;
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
    if (!spool->keys && open_store(spool, (kv_slice){0}) != KVCTL_OK)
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
    spool->unread++;
    code = write_bytes(spool, &head, sizeof head);
    if (code == KVCTL_OK)
        code = write_bytes(spool, key.data, key.len);
    return code == KVCTL_OK ? write_bytes(spool, value.data, value.len) : code;
}

int spool_rewind(struct spool *spool)
{
    int code;

    if (spool->file)
        return fflush(spool->file) == 0 && fseek(spool->file, 0, SEEK_SET) == 0
                   ? KVCTL_OK
                   : fail(strerror(errno));
    code = put_chunk(spool);
    spool->chunks.number = 0;
    return code;
}

static int read_record(struct spool *spool, struct record *record, struct bytes *data)
{
    struct head head;

    *record = (struct record){0};
    if (spool->unread == 0)
        return KVCTL_OK;
    spool->unread--;
    if (read_bytes(spool, &head, sizeof head) != KVCTL_OK)
        return KVCTL_FAILED;
    data->len = data->capacity = (size_t)(head.key_len + head.value_len);
    data->data = kvctl_resize(data->data, data->len);
    if (read_bytes(spool, data->data, data->len) != KVCTL_OK)
        return KVCTL_FAILED;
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
