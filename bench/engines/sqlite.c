/*
 * See sqlite.h. The data is one table without row ids, and each write is a transaction.
 */
#include "engines/sqlite.h"

#if defined(__has_include)
#if __has_include(<sqlite3.h>)
#define BENCH_SQLITE
#endif
#endif

#ifdef BENCH_SQLITE

#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>

typedef struct database {
    sqlite3 *db;
    sqlite3_stmt *put, *erase;
} database;

static int complain(const database *d)
{
    fprintf(stderr, "kv_small: sqlite: %s\n", sqlite3_errmsg(d->db));
    return KV_EIO;
}

static int close_database(void *store)
{
    database *d = store;
    int err;

    (void)sqlite3_finalize(d->put);
    (void)sqlite3_finalize(d->erase);
    err = sqlite3_close(d->db) == SQLITE_OK ? KV_OK : complain(d);
    free(d);
    return err;
}

static void *open_database(const char *path, const engine_settings *settings, bool create)
{
    static const char schema[] = "CREATE TABLE t (k BLOB PRIMARY KEY, v BLOB) WITHOUT ROWID";
    database *d = calloc(1, sizeof *d);

    (void)settings;
    if (!d)
        return NULL;
    if (sqlite3_open(path, &d->db) == SQLITE_OK &&
        (!create || sqlite3_exec(d->db, schema, NULL, NULL, NULL) == SQLITE_OK) &&
        sqlite3_prepare_v2(d->db, "REPLACE INTO t VALUES (?, ?)", -1, &d->put, NULL) == SQLITE_OK &&
        sqlite3_prepare_v2(d->db, "DELETE FROM t WHERE k = ?", -1, &d->erase, NULL) == SQLITE_OK)
        return d;
    (void)complain(d);
    (void)close_database(d);
    return NULL;
}

static void *same(void *store)
{
    return store;
}

static void nothing(void *session)
{
    (void)session;
}

static int execute(const database *d, sqlite3_stmt *statement, kv_slice key)
{
    bool done = sqlite3_bind_blob64(statement, 1, key.data, key.len, SQLITE_STATIC) == SQLITE_OK &&
                sqlite3_step(statement) == SQLITE_DONE;

    return sqlite3_reset(statement) == SQLITE_OK && done ? KV_OK : complain(d);
}

static int put_row(void *session, kv_slice key, kv_slice value)
{
    database *d = session;

    if (sqlite3_bind_blob64(d->put, 2, value.data, value.len, SQLITE_STATIC) != SQLITE_OK)
        return complain(d);
    return execute(d, d->put, key);
}

static int delete_row(void *session, kv_slice key)
{
    database *d = session;

    return execute(d, d->erase, key);
}

const engine_ops engine_sqlite = {.name = "SQLite",
                                  .version = sqlite3_libversion,
                                  .open = open_database,
                                  .close = close_database,
                                  .begin = same,
                                  .end = nothing,
                                  .put = put_row,
                                  .erase = delete_row};

#else

const engine_ops engine_sqlite = {.name = "SQLite"};

#endif
