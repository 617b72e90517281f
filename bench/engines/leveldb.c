/*
 * The adapter for LevelDB, using its C interface. Two write buffers get an eighth of the budget
 * each, the block cache gets the rest. The indexes and filters of open tables, and uncompressed
 * tables, which LevelDB maps, are not limited by any budget.
 */
#include "engines/interface.h"

#if defined(__has_include)
#if __has_include(<leveldb/c.h>)
#define BENCH_LEVELDB
#endif
#endif

#ifdef BENCH_LEVELDB

#include <leveldb/c.h>
#include <stdlib.h>

#define FILTER_BITS 10

typedef struct store {
    leveldb_t *db;
    leveldb_options_t *options;
    leveldb_cache_t *cache;
    leveldb_filterpolicy_t *filter;
    leveldb_writeoptions_t *write;
    leveldb_readoptions_t *read;
} store;

typedef struct session {
    const store *store;
    char *value;
    leveldb_writebatch_t *batch;
    leveldb_iterator_t *iter;
    bool moved; /* the iterator has moved since its seek */
} session;

#define LEVEL(x)   leveldb_##x
#define LEVEL_NAME "leveldb"
#include "engines/leveldb_api.h"

static int close_store(void *of)
{
    store *s = of;
    if (s->db != NULL)
        leveldb_close(s->db);
    leveldb_options_destroy(s->options);
    leveldb_filterpolicy_destroy(s->filter);
    leveldb_cache_destroy(s->cache);
    leveldb_writeoptions_destroy(s->write);
    leveldb_readoptions_destroy(s->read);
    free(s);
    return KV_OK;
}

static void *open_store(const char *path, const engine_settings *settings, bool create)
{
    char *error = NULL;
    store *s = calloc(1, sizeof *s);
    if (s == NULL)
        return NULL;
    s->options = leveldb_options_create();
    s->cache = leveldb_cache_create_lru(settings->memory / 4 * 3);
    s->filter = leveldb_filterpolicy_create_bloom(FILTER_BITS);
    leveldb_options_set_cache(s->options, s->cache);
    leveldb_options_set_filter_policy(s->options, s->filter);
    leveldb_options_set_create_if_missing(s->options, create);
    leveldb_options_set_error_if_exists(s->options, create);
    leveldb_options_set_write_buffer_size(s->options, settings->memory / 8);
    leveldb_options_set_compression(s->options, settings->compressed ? leveldb_snappy_compression
                                                                     : leveldb_no_compression);
    s->write = leveldb_writeoptions_create();
    leveldb_writeoptions_set_sync(s->write, settings->sync);
    s->read = leveldb_readoptions_create();
    leveldb_readoptions_set_verify_checksums(s->read, 1);
    s->db = leveldb_open(s->options, path, &error);
    if (checked(error) == KV_OK)
        return s;
    s->db = NULL;
    close_store(s);
    return NULL;
}

static int compact(void *of)
{
    store *s = of;
    leveldb_compact_range(s->db, NULL, 0, NULL, 0);
    return KV_OK;
}

static void release(session *s)
{
    if (s->value != NULL)
        leveldb_free(s->value);
    if (s->iter != NULL)
        leveldb_iter_destroy(s->iter);
    s->value = NULL;
    s->iter = NULL;
}

static int get(void *of, kv_slice key, kv_slice *value)
{
    session *s = of;
    char *error = NULL;
    release(s);
    s->value = leveldb_get(s->store->db, s->store->read, key.data, key.len, &value->len, &error);
    if (error != NULL)
        return checked(error);
    value->data = s->value;
    return s->value == NULL ? KV_ENOTFOUND : KV_OK;
}

static const char *version(void)
{
    static char text[32];
    snprintf(text, sizeof text, "%d.%d", leveldb_major_version(), leveldb_minor_version());
    return text;
}

const engine_ops engine_leveldb = {
    .name = "leveldb",
    .note = "3/4 of the budget for the block cache, 1/8 for each of 2 write buffers; mapped "
            "tables, indexes and filters are not part of it; Bloom filters of 10 bits; compressed "
            "rows use snappy",
    .version = version,
    .open = open_store,
    .close = close_store,
    .compact = compact,
    .reopens = true,
    .compresses = true,
    .begin = begin,
    .end = end,
    .put = put,
    .erase = erase,
    .get = get,
    .batch_put = batch_put,
    .batch_commit = batch_commit,
    .seek = seek,
    .next = next,
    .prev = prev,
    .batch_erase = batch_erase,
};

#else

const engine_ops engine_leveldb = {.name = "leveldb"};

#endif
