/*
 * The adapter for RocksDB, using its C interface. Two write buffers get an eighth of the budget
 * each. The block cache, which also contains indexes and filters, gets the rest.
 *
 * Transfers use optimistic transactions in their quickest form: a session reuses its transaction,
 * reads for update without a snapshot, and the memtables have Bloom filters, which the reads and
 * the check for conflicts ask. Commits are validated in parallel, which lets them share a sync.
 */
#include "engines/interface.h"

#if defined(__has_include)
#if __has_include(<rocksdb/c.h>)
#define BENCH_ROCKSDB
#endif
#endif

#ifdef BENCH_ROCKSDB

#include <dlfcn.h>
#include <limits.h>
#include <rocksdb/c.h>
#include <stdlib.h>
#include <string.h>

#define FILTER_BITS      10
#define BACKGROUND_JOBS  2
#define WRITEBACK_BYTES  (1u << 20)
#define MEMTABLE_FILTER  0.02 /* share of a write buffer */
#define BOTTOMMOST_FORCE 2    /* BottommostLevelCompaction::kForce, which the C interface lacks */

typedef struct store {
    rocksdb_t *db;
    rocksdb_optimistictransactiondb_t *optimistic; /* owns db; NULL: no transactions */
    rocksdb_optimistictransaction_options_t *txn_options;
    rocksdb_options_t *options;
    rocksdb_writeoptions_t *write;
    rocksdb_readoptions_t *read;
} store;

typedef struct session {
    const store *store;
    rocksdb_pinnableslice_t *pinned;
    rocksdb_writebatch_t *batch;
    rocksdb_iterator_t *iter;
    rocksdb_transaction_t *txn;
    bool moved; /* the iterator has moved since its seek */
} session;

#define LEVEL(x)   rocksdb_##x
#define LEVEL_NAME "rocksdb"
#include "engines/leveldb_api.h"

/** Sets the options for data beyond the page cache. With the defaults, a cache miss would read a
 *  whole index, and each few small flushes would rewrite a level 1 of 256 MiB. */
static void tune_for_disk(rocksdb_options_t *o, rocksdb_block_based_table_options_t *table,
                          size_t memory)
{
    rocksdb_block_based_options_set_index_type(
        table, rocksdb_block_based_table_index_type_two_level_index_search);
    rocksdb_block_based_options_set_partition_filters(table, 1);
    rocksdb_options_set_max_bytes_for_level_base(o, memory);
    rocksdb_options_set_target_file_size_base(o, memory / 4);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(o, 1);
    rocksdb_options_set_bytes_per_sync(o, WRITEBACK_BYTES);
}

/** FIFO compaction merges nothing, and deletes the oldest table when all exceed a size. The rate of
 *  puts is steady, so a size stands for an age. It has room for indexes and for one more table. */
static void expire_by_fifo(rocksdb_options_t *o, const engine_settings *s)
{
    rocksdb_fifo_compaction_options_t *fifo = rocksdb_fifo_compaction_options_create();
    rocksdb_fifo_compaction_options_set_max_table_files_size(
        fifo, s->data_bytes + s->data_bytes / 20 + s->memory / 8);
    rocksdb_options_set_compaction_style(o, rocksdb_fifo_compaction);
    rocksdb_options_set_fifo_compaction_options(o, fifo);
    rocksdb_fifo_compaction_options_destroy(fifo);
}

static rocksdb_options_t *make_options(const engine_settings *s, bool create)
{
    rocksdb_options_t *o = rocksdb_options_create();
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();
    rocksdb_cache_t *cache = rocksdb_cache_create_lru(s->memory / 4 * 3);
    rocksdb_block_based_options_set_block_cache(table, cache);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(table, 1);
    rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(table, 1);
    rocksdb_block_based_options_set_filter_policy(
        table, rocksdb_filterpolicy_create_bloom_full(FILTER_BITS));
    if (s->small_cache)
        tune_for_disk(o, table, s->memory);
    if (s->ttl_ms > 0)
        expire_by_fifo(o, s);
    rocksdb_options_set_block_based_table_factory(o, table);
    rocksdb_options_set_create_if_missing(o, create);
    rocksdb_options_set_error_if_exists(o, create);
    rocksdb_options_set_write_buffer_size(o, s->memory / 8);
    rocksdb_options_set_max_write_buffer_number(o, 2);
    rocksdb_options_set_max_background_jobs(o, BACKGROUND_JOBS);
    if (!s->default_codec)
        rocksdb_options_set_compression(o, s->compressed ? rocksdb_zstd_compression
                                                         : rocksdb_no_compression);
    if (s->transactions) {
        rocksdb_options_set_memtable_prefix_bloom_size_ratio(o, MEMTABLE_FILTER);
        rocksdb_options_set_memtable_whole_key_filtering(o, 1);
    }
    rocksdb_cache_destroy(cache); /* the table options hold a reference */
    rocksdb_block_based_options_destroy(table);
    return o;
}

static int close_store(void *of)
{
    store *s = of;
    if (s->optimistic != NULL) {
        rocksdb_optimistictransaction_options_destroy(s->txn_options);
        rocksdb_optimistictransactiondb_close_base_db(s->db);
        rocksdb_optimistictransactiondb_close(s->optimistic);
    } else if (s->db != NULL) {
        rocksdb_close(s->db);
    }
    rocksdb_options_destroy(s->options);
    rocksdb_writeoptions_destroy(s->write);
    rocksdb_readoptions_destroy(s->read);
    free(s);
    return KV_OK;
}

static rocksdb_t *open_optimistic(store *s, const char *path, char **error)
{
    s->optimistic = rocksdb_optimistictransactiondb_open(s->options, path, error);
    if (s->optimistic == NULL)
        return NULL;
    s->txn_options = rocksdb_optimistictransaction_options_create();
    return rocksdb_optimistictransactiondb_get_base_db(s->optimistic);
}

static void *open_store(const char *path, const engine_settings *settings, bool create)
{
    char *error = NULL;
    store *s = calloc(1, sizeof *s);
    if (s == NULL)
        return NULL;
    s->options = make_options(settings, create);
    s->write = rocksdb_writeoptions_create();
    rocksdb_writeoptions_set_sync(s->write, settings->sync);
    rocksdb_writeoptions_disable_WAL(s->write, settings->in_memory);
    s->read = rocksdb_readoptions_create();
    rocksdb_readoptions_set_verify_checksums(s->read, 1);
    s->db = settings->transactions ? open_optimistic(s, path, &error)
                                   : rocksdb_open(s->options, path, &error);
    if (checked(error) == KV_OK)
        return s;
    s->db = NULL;
    close_store(s);
    return NULL;
}

static int flush_store(void *of)
{
    store *s = of;
    char *error = NULL;
    rocksdb_flushoptions_t *o = rocksdb_flushoptions_create();
    rocksdb_flushoptions_set_wait(o, 1);
    rocksdb_flush(s->db, o, &error);
    rocksdb_flushoptions_destroy(o);
    return checked(error);
}

static int compact(void *of)
{
    store *s = of;
    rocksdb_compactoptions_t *o = rocksdb_compactoptions_create();
    rocksdb_compactoptions_set_bottommost_level_compaction(o, BOTTOMMOST_FORCE);
    rocksdb_compact_range_opt(s->db, o, NULL, 0, NULL, 0);
    rocksdb_compactoptions_destroy(o);
    return KV_OK;
}

static void release(session *s)
{
    if (s->pinned != NULL)
        rocksdb_pinnableslice_destroy(s->pinned);
    if (s->iter != NULL)
        rocksdb_iter_destroy(s->iter);
    s->pinned = NULL;
    s->iter = NULL;
}

static int get(void *of, kv_slice key, kv_slice *value)
{
    session *s = of;
    char *error = NULL;
    release(s);
    s->pinned = rocksdb_get_pinned(s->store->db, s->store->read, key.data, key.len, &error);
    if (error != NULL)
        return checked(error);
    if (s->pinned == NULL)
        return KV_ENOTFOUND;
    value->data = rocksdb_pinnableslice_value(s->pinned, &value->len);
    return KV_OK;
}

static int read_balance(session *s, const char *key, int64_t change, int64_t *out)
{
    char *error = NULL;
    kv_slice value;
    release(s);
    s->pinned = rocksdb_transaction_get_pinned_for_update(s->txn, s->store->read, key,
                                                          RECORD_KEY_LEN, 1, &error);
    if (error != NULL)
        return checked(error);
    if (s->pinned == NULL)
        return KV_ENOTFOUND;
    value.data = rocksdb_pinnableslice_value(s->pinned, &value.len);
    return engine_balance_after(value, change, out);
}

/** The C interface has only the text of a status. "Try again" means that the memtables are too
 *  young to rule out a conflict. */
static int commit(session *s)
{
    char *error = NULL;
    rocksdb_transaction_commit(s->txn, &error);
    if (error == NULL ||
        (strstr(error, "Resource busy") == NULL && strstr(error, "Try again") == NULL))
        return checked(error);
    rocksdb_free(error);
    return KV_ECONFLICT;
}

static int transfer(void *of, const engine_transfer *t)
{
    session *s = of;
    const store *db = s->store;
    int64_t balances[2];
    int err = KV_OK;
    s->txn =
        rocksdb_optimistictransaction_begin(db->optimistic, db->write, db->txn_options, s->txn);
    for (unsigned i = 0; err == KV_OK && i < 2; i++)
        err = read_balance(s, t->keys[i], t->changes[i], &balances[i]);
    for (unsigned i = 0; err == KV_OK && i < 2; i++) {
        char *error = NULL;
        rocksdb_transaction_put(s->txn, t->keys[i], RECORD_KEY_LEN, (const char *)&balances[i],
                                sizeof *balances, &error);
        err = checked(error);
    }
    return err != KV_OK ? err : commit(s);
}

static void end_with_txn(void *of)
{
    session *s = of;
    if (s->txn != NULL)
        rocksdb_transaction_destroy(s->txn);
    end(s);
}

/** The C interface has no version, so it is taken from the file name of the library. */
static const char *version(void)
{
    static char path[PATH_MAX];
    const char *suffix = NULL;
    Dl_info info;
    if (dladdr(dlsym(RTLD_DEFAULT, "rocksdb_open"), &info) != 0 &&
        realpath(info.dli_fname, path) != NULL)
        suffix = strstr(strrchr(path, '/'), ".so.");
    return suffix != NULL ? suffix + strlen(".so.") : "?";
}

const engine_ops engine_rocksdb = {
    .name = "rocksdb",
    .note = "3/4 of the budget for the block cache (with indexes and filters), 1/8 for each of 2 "
            "write buffers; Bloom filters of 10 bits; compressed rows use zstd; "
            "transactions are optimistic",
    .version = version,
    .open = open_store,
    .close = close_store,
    .flush = flush_store,
    .compact = compact,
    .expires = true,
    .compresses = true,
    .begin = begin,
    .end = end_with_txn,
    .put = put,
    .erase = erase,
    .get = get,
    .batch_put = batch_put,
    .batch_commit = batch_commit,
    .seek = seek,
    .next = next,
    .prev = prev,
    .batch_erase = batch_erase,
    .transfer = transfer,
};

#else

const engine_ops engine_rocksdb = {.name = "rocksdb"};

#endif
