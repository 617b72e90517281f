/*
 * The adapter for LMDB. Its only cache is the system's page cache, through a single mapping that is
 * large enough for all the data, so no budget limits it. It has no checksums and no compression.
 *
 * If writes need not survive a crash of the machine, it writes through the mapping and never syncs.
 * That is its fastest mode, and the mapping survives the process.
 */
#include "engines/interface.h"

#if defined(__has_include)
#if __has_include(<lmdb.h>)
#define BENCH_LMDB
#endif
#endif

#ifdef BENCH_LMDB

#include <lmdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* Size of the mapping. It uses address space, not memory. It is generous because a reader that is
 * delayed while others write fast prevents all pages from being reused, and a full mapping ends the
 * run. */
#define MAP_FACTOR  64u
#define MAP_LEAST   (UINT64_C(4) << 30)
#define READERS_MAX 256

typedef struct store {
    MDB_env *env;
    MDB_dbi dbi;
} store;

typedef struct session {
    const store *store;
    MDB_txn *read; /* NULL: none has begun yet */
    bool reading;  /* `read` is active, not reset */
    MDB_cursor *cursor;
    MDB_txn *batch;
    kv_slice first; /* the key of the last seek */
    MDB_cursor_op step;
} session;

static int checked(int err)
{
    if (err == 0)
        return KV_OK;
    if (err == MDB_NOTFOUND)
        return KV_ENOTFOUND;
    fprintf(stderr, "kv_bench: lmdb: %s\n", mdb_strerror(err));
    return KV_EIO;
}

static MDB_val val_of(kv_slice bytes)
{
    union {
        const void *in;
        void *out;
    } plain = {.in = bytes.data}; /* LMDB does not modify them */
    return (MDB_val){bytes.len, plain.out};
}

static int open_table(store *s)
{
    MDB_txn *txn;
    int err = mdb_txn_begin(s->env, NULL, 0, &txn);
    if (err != 0)
        return err;
    if ((err = mdb_dbi_open(txn, NULL, 0, &s->dbi)) == 0)
        return mdb_txn_commit(txn);
    mdb_txn_abort(txn);
    return err;
}

static void *open_store(const char *path, const engine_settings *settings, bool create)
{
    uint64_t map_bytes = settings->data_bytes * MAP_FACTOR;
    unsigned flags = MDB_NOTLS | (settings->sync ? 0 : MDB_NOSYNC | MDB_WRITEMAP) |
                     (settings->small_cache ? MDB_NORDAHEAD : 0);
    store *s = calloc(1, sizeof *s);
    if (s == NULL)
        return NULL;
    if (create && mkdir(path, 0700) != 0) {
        perror("kv_bench: lmdb: mkdir");
        free(s);
        return NULL;
    }
    int err = mdb_env_create(&s->env);
    if (err == 0)
        err = mdb_env_set_mapsize(s->env, (size_t)(map_bytes < MAP_LEAST ? MAP_LEAST : map_bytes));
    if (err == 0)
        err = mdb_env_set_maxreaders(s->env, READERS_MAX);
    if (err == 0)
        err = mdb_env_open(s->env, path, flags, 0600);
    if (err == 0)
        err = open_table(s);
    if (checked(err) == KV_OK)
        return s;
    mdb_env_close(s->env);
    free(s);
    return NULL;
}

static int close_store(void *of)
{
    store *s = of;
    mdb_env_close(s->env);
    free(s);
    return KV_OK;
}

static void *begin(void *of)
{
    session *s = calloc(1, sizeof *s);
    if (s != NULL)
        s->store = of;
    return s;
}

static void stop_reading(session *s)
{
    if (s->reading)
        mdb_txn_reset(s->read);
    s->reading = false;
}

/** Begins to read the current state, reusing the session's read transaction. */
static int start_reading(session *s)
{
    stop_reading(s);
    int err = s->read == NULL ? mdb_txn_begin(s->store->env, NULL, MDB_RDONLY, &s->read)
                              : mdb_txn_renew(s->read);
    s->reading = err == 0;
    return err;
}

static void end(void *of)
{
    session *s = of;
    if (s->cursor != NULL)
        mdb_cursor_close(s->cursor);
    if (s->read != NULL)
        mdb_txn_abort(s->read);
    if (s->batch != NULL)
        mdb_txn_abort(s->batch);
    free(s);
}

static int batch_put(void *of, kv_slice key, kv_slice value)
{
    session *s = of;
    MDB_val k = val_of(key);
    MDB_val v = val_of(value);
    stop_reading(s);
    int err = s->batch == NULL ? mdb_txn_begin(s->store->env, NULL, 0, &s->batch) : 0;
    return checked(err != 0 ? err : mdb_put(s->batch, s->store->dbi, &k, &v, 0));
}

static int batch_commit(void *of)
{
    session *s = of;
    MDB_txn *txn = s->batch;
    s->batch = NULL;
    return checked(mdb_txn_commit(txn));
}

static int put(void *of, kv_slice key, kv_slice value)
{
    int err = batch_put(of, key, value);
    return err != KV_OK ? err : batch_commit(of);
}

static int erase(void *of, kv_slice key)
{
    session *s = of;
    MDB_val k = val_of(key);
    stop_reading(s);
    int err = mdb_txn_begin(s->store->env, NULL, 0, &s->batch);
    if (err == 0)
        err = mdb_del(s->batch, s->store->dbi, &k, NULL);
    return checked(err) != KV_OK ? KV_EIO : batch_commit(s);
}

static int erase_range(void *of, kv_slice from, kv_slice to)
{
    session *s = of;
    MDB_val k = val_of(from), last = val_of(to), v;
    MDB_cursor *c; /* the end of the transaction frees it */
    stop_reading(s);
    int err = mdb_txn_begin(s->store->env, NULL, 0, &s->batch);
    if (err == 0 && (err = mdb_cursor_open(s->batch, s->store->dbi, &c)) == 0)
        err = mdb_cursor_get(c, &k, &v, MDB_SET_RANGE);
    while (err == 0 && mdb_cmp(s->batch, s->store->dbi, &k, &last) < 0)
        if ((err = mdb_cursor_del(c, 0)) == 0)
            err = mdb_cursor_get(c, &k, &v, MDB_NEXT);
    return err == 0 || err == MDB_NOTFOUND ? batch_commit(s) : checked(err);
}

static int get(void *of, kv_slice key, kv_slice *value)
{
    session *s = of;
    MDB_val k = val_of(key);
    MDB_val v;
    int err = start_reading(s);
    if (err == 0)
        err = mdb_get(s->read, s->store->dbi, &k, &v);
    if (err == 0)
        *value = (kv_slice){v.mv_data, v.mv_size};
    return checked(err);
}

static int seek(void *of, kv_slice key)
{
    session *s = of;
    int err = start_reading(s);
    if (err == 0)
        err = s->cursor == NULL ? mdb_cursor_open(s->read, s->store->dbi, &s->cursor)
                                : mdb_cursor_renew(s->read, s->cursor);
    s->first = key;
    s->step = key.len == 0 ? MDB_FIRST : MDB_SET_RANGE;
    return checked(err);
}

static int next(void *of, kv_slice *key, kv_slice *value)
{
    session *s = of;
    MDB_val k = val_of(s->first);
    MDB_val v;
    int err = mdb_cursor_get(s->cursor, &k, &v, s->step);
    s->step = MDB_NEXT;
    if (err == 0) {
        *key = (kv_slice){k.mv_data, k.mv_size};
        *value = (kv_slice){v.mv_data, v.mv_size};
    }
    return checked(err);
}

static int prev(void *of, kv_slice *key, kv_slice *value)
{
    session *s = of;
    int err = s->step == MDB_NEXT ? KV_OK : next(s, key, value);
    s->step = err == KV_OK ? MDB_PREV : MDB_LAST;
    return err == KV_OK || err == KV_ENOTFOUND ? next(s, key, value) : err;
}

static int read_balance(session *s, const char *key, int64_t change, int64_t *out)
{
    MDB_val k = val_of(engine_key(key));
    MDB_val v;
    int err = checked(mdb_get(s->batch, s->store->dbi, &k, &v));
    return err != KV_OK ? err : engine_balance_after((kv_slice){v.mv_data, v.mv_size}, change, out);
}

/** Write transactions run one at a time, so none conflicts. */
static int transfer(void *of, const engine_transfer *t)
{
    session *s = of;
    int64_t balances[2];
    stop_reading(s);
    int err = checked(mdb_txn_begin(s->store->env, NULL, 0, &s->batch));
    if (err != KV_OK)
        return err;
    for (unsigned i = 0; err == KV_OK && i < 2; i++)
        err = read_balance(s, t->keys[i], t->changes[i], &balances[i]);
    for (unsigned i = 0; err == KV_OK && i < 2; i++)
        err = batch_put(s, engine_key(t->keys[i]), (kv_slice){&balances[i], sizeof *balances});
    if (err == KV_OK)
        return batch_commit(s);
    mdb_txn_abort(s->batch); /* the other threads wait for its lock */
    s->batch = NULL;
    return err;
}

static const char *version(void)
{
    static char text[32];
    int major, minor, patch;
    mdb_version(&major, &minor, &patch);
    snprintf(text, sizeof text, "%d.%d.%d", major, minor, patch);
    return text;
}

const engine_ops engine_lmdb = {
    .name = "lmdb",
    .note = "the budget does not limit it: its cache is the page cache, through a map that is "
            "large enough; no checksums, no compression; MDB_NOSYNC and MDB_WRITEMAP unless synced",
    .version = version,
    .open = open_store,
    .close = close_store,
    .unbounded = true,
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
    .erase_range = erase_range,
    .transfer = transfer,
};

#else

const engine_ops engine_lmdb = {.name = "lmdb"};

#endif
