/*
 * See sqlite.h. The data is one table, and each write or batch is a transaction. As SQLite's manual
 * advises, the table has row ids only if its values are large.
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

enum statement {
    REPLACE,
    UPSERT,
    ERASE,
    ERASE_RANGE,
    GET,
    CONTAINS,
    FORWARD,
    BACKWARD,
    BEGIN,
    COMMIT,
    ALL
};

static const char *const sql[ALL] = {
    [REPLACE] = "REPLACE INTO t VALUES (?, ?)",
    [UPSERT] = "INSERT INTO t VALUES (?, ?) ON CONFLICT (k) DO UPDATE SET v = excluded.v",
    [ERASE] = "DELETE FROM t WHERE k = ?",
    [ERASE_RANGE] = "DELETE FROM t WHERE k >= ? AND k < ?",
    [GET] = "SELECT v FROM t WHERE k = ?",
    [CONTAINS] = "SELECT 1 FROM t WHERE k = ?",
    [FORWARD] = "SELECT v, k FROM t WHERE k >= ? ORDER BY k",
    [BACKWARD] = "SELECT v, k FROM t WHERE k < ? ORDER BY k DESC",
    [BEGIN] = "BEGIN",
    [COMMIT] = "COMMIT"};

typedef struct database {
    sqlite3 *db;
    enum statement put;            /* REPLACE would change a row id, and so write the index */
    sqlite3_stmt *statements[ALL]; /* each is prepared at its first use */
    sqlite3_stmt *current;         /* the last one that was run; NULL after a seek */
    kv_slice first;                /* the key of the last seek */
} database;

static int complain(const database *d)
{
    fprintf(stderr, "kv_bench: sqlite: %s\n", sqlite3_errmsg(d->db));
    return KV_EIO;
}

static int close_database(void *store)
{
    database *d = store;
    for (size_t i = 0; i < ALL; i++)
        (void)sqlite3_finalize(d->statements[i]);
    int err = sqlite3_close(d->db) == SQLITE_OK ? KV_OK : complain(d);
    free(d);
    return err;
}

static void *open_with(const char *path, const engine_settings *s, bool create, const char *pragmas)
{
    const char *schema = s->large_values
                             ? "CREATE TABLE t (k BLOB PRIMARY KEY, v BLOB)"
                             : "CREATE TABLE t (k BLOB PRIMARY KEY, v BLOB) WITHOUT ROWID";
    database *d = calloc(1, sizeof *d);
    if (d == NULL)
        return NULL;
    d->put = s->large_values ? UPSERT : REPLACE;
    if (sqlite3_open(s->in_memory ? ":memory:" : path, &d->db) == SQLITE_OK &&
        sqlite3_exec(d->db, pragmas, NULL, NULL, NULL) == SQLITE_OK &&
        (!create || sqlite3_exec(d->db, schema, NULL, NULL, NULL) == SQLITE_OK))
        return d;
    (void)complain(d);
    (void)close_database(d);
    return NULL;
}

static void *open_default(const char *path, const engine_settings *s, bool create)
{
    return open_with(path, s, create, "");
}

static void *open_wal(const char *path, const engine_settings *s, bool create)
{
    char pragmas[160];
    snprintf(pragmas, sizeof pragmas,
             "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; "
             "PRAGMA synchronous = %s; PRAGMA cache_size = -%zu",
             s->sync ? "FULL" : "OFF", s->memory >> 10);
    return open_with(path, s, create, pragmas);
}

static void *same(void *store)
{
    return store;
}

static void stop_reading(void *session)
{
    database *d = session;
    (void)sqlite3_reset(d->current); /* step() has reported its error */
    d->current = NULL;
}

/** Returns KV_ENOTFOUND if a query has no further row. */
static int step(const database *d)
{
    int code = sqlite3_step(d->current);
    if (code == SQLITE_DONE)
        return sqlite3_column_count(d->current) > 0 ? KV_ENOTFOUND : KV_OK;
    return code == SQLITE_ROW ? KV_OK : complain(d);
}

/** Runs a statement up to its first row. arguments has one slice for each of its parameters. */
static int run(database *d, enum statement which, const kv_slice *arguments)
{
    sqlite3_stmt **s = &d->statements[which];
    stop_reading(d);
    if (*s == NULL && sqlite3_prepare_v2(d->db, sql[which], -1, s, NULL) != SQLITE_OK)
        return complain(d);
    for (int i = 0; arguments != NULL && i < sqlite3_bind_parameter_count(*s); i++)
        if (sqlite3_bind_blob64(*s, i + 1, arguments[i].len > 0 ? arguments[i].data : "",
                                arguments[i].len, SQLITE_STATIC) != SQLITE_OK)
            return complain(d);
    d->current = *s;
    return step(d);
}

static kv_slice column(const database *d, int index)
{
    const void *data = sqlite3_column_blob(d->current, index);
    return (kv_slice){data, (size_t)sqlite3_column_bytes(d->current, index)};
}

static int put(void *session, kv_slice key, kv_slice value)
{
    database *d = session;
    return run(d, d->put, (kv_slice[]){key, value});
}

static int erase(void *session, kv_slice key)
{
    return run(session, ERASE, &key);
}

static int erase_range(void *session, kv_slice from, kv_slice to)
{
    return run(session, ERASE_RANGE, (kv_slice[]){from, to});
}

static int get(void *session, kv_slice key, kv_slice *value)
{
    int err = run(session, GET, &key);
    if (err == KV_OK)
        *value = column(session, 0);
    return err;
}

static int contains(void *session, kv_slice key)
{
    return run(session, CONTAINS, &key);
}

static int batch_put(void *session, kv_slice key, kv_slice value)
{
    database *d = session;
    int err = sqlite3_get_autocommit(d->db) ? run(d, BEGIN, NULL) : KV_OK;
    return err != KV_OK ? err : put(d, key, value);
}

static int batch_commit(void *session)
{
    return run(session, COMMIT, NULL);
}

static int seek(void *session, kv_slice key)
{
    database *d = session;
    stop_reading(d);
    d->first = key;
    return KV_OK;
}

static int move(database *d, enum statement way, kv_slice *key, kv_slice *value)
{
    int err = d->current == NULL ? run(d, way, &d->first) : step(d);
    if (err == KV_OK) {
        *value = column(d, 0);
        *key = column(d, 1);
    }
    return err;
}

static int next(void *session, kv_slice *key, kv_slice *value)
{
    return move(session, FORWARD, key, value);
}

static int prev(void *session, kv_slice *key, kv_slice *value)
{
    return move(session, BACKWARD, key, value);
}

static int transfer(void *session, const engine_transfer *t)
{
    int64_t balances[2];
    kv_slice value;
    int err = run(session, BEGIN, NULL);
    for (unsigned i = 0; err == KV_OK && i < 2; i++)
        if ((err = get(session, engine_key(t->keys[i]), &value)) == KV_OK)
            err = engine_balance_after(value, t->changes[i], &balances[i]);
    for (unsigned i = 0; err == KV_OK && i < 2; i++)
        err = put(session, engine_key(t->keys[i]), (kv_slice){&balances[i], sizeof *balances});
    return err != KV_OK ? err : batch_commit(session);
}

#define COMMON                                                                                    \
    .version = sqlite3_libversion, .close = close_database, .begin = same, .end = stop_reading,   \
    .put = put, .erase = erase, .get = get, .batch_put = batch_put, .batch_commit = batch_commit, \
    .seek = seek, .next = next, .prev = prev, .transfer = transfer, .contains = contains,         \
    .erase_range = erase_range

const engine_ops engine_sqlite = {.name = "SQLite", .open = open_default, COMMON};
const engine_ops engine_sqlite_wal = {.name = "sqlite", .open = open_wal, COMMON};

#else

const engine_ops engine_sqlite = {.name = "SQLite"};
const engine_ops engine_sqlite_wal = {.name = "sqlite"};

#endif
