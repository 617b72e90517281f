/*
 * Adapter code shared by LevelDB and RocksDB, whose C interfaces have many functions in common that
 * differ only in their prefix. The file that includes this one defines LEVEL(x), which adds the
 * prefix to x, and LEVEL_NAME, the name of the engine. Before the inclusion it defines the types
 * store (db, write, read) and session (store, batch, iter, moved); after it, release(), which frees
 * everything that the session has lent.
 */
#ifndef BENCH_ENGINE_LEVELDB_API_H
#define BENCH_ENGINE_LEVELDB_API_H

#include <stdio.h>
#include <stdlib.h>

#include "engines/interface.h"

static void release(session *s);

static int checked(char *error)
{
    if (error == NULL)
        return KV_OK;
    fprintf(stderr, "kv_bench: %s: %s\n", LEVEL_NAME, error);
    LEVEL(free)(error);
    return KV_EIO;
}

static void *begin(void *of)
{
    session *s = calloc(1, sizeof *s);
    if (s == NULL)
        return NULL;
    s->store = of;
    s->batch = LEVEL(writebatch_create)();
    return s;
}

static void end(void *of)
{
    session *s = of;
    release(s);
    LEVEL(writebatch_destroy)(s->batch);
    free(s);
}

static int put(void *of, kv_slice key, kv_slice value)
{
    session *s = of;
    char *error = NULL;
    LEVEL(put)(s->store->db, s->store->write, key.data, key.len, value.data, value.len, &error);
    return checked(error);
}

static int erase(void *of, kv_slice key)
{
    session *s = of;
    char *error = NULL;
    LEVEL(delete)(s->store->db, s->store->write, key.data, key.len, &error);
    return checked(error);
}

static int batch_put(void *of, kv_slice key, kv_slice value)
{
    session *s = of;
    LEVEL(writebatch_put)(s->batch, key.data, key.len, value.data, value.len);
    return KV_OK;
}

static int batch_erase(void *of, kv_slice key)
{
    session *s = of;
    LEVEL(writebatch_delete)(s->batch, key.data, key.len);
    return KV_OK;
}

static int batch_commit(void *of)
{
    session *s = of;
    char *error = NULL;
    LEVEL(write)(s->store->db, s->store->write, s->batch, &error);
    LEVEL(writebatch_clear)(s->batch);
    return checked(error);
}

static int seek(void *of, kv_slice key)
{
    session *s = of;
    release(s); /* the C interface cannot refresh an iterator */
    s->iter = LEVEL(create_iterator)(s->store->db, s->store->read);
    s->moved = false;
    if (key.len == 0)
        LEVEL(iter_seek_to_first)(s->iter);
    else
        LEVEL(iter_seek)(s->iter, key.data, key.len);
    return KV_OK;
}

static int arrive(session *s, kv_slice *key, kv_slice *value)
{
    char *error = NULL;
    s->moved = true;
    if (!LEVEL(iter_valid)(s->iter)) {
        LEVEL(iter_get_error)(s->iter, &error);
        return error != NULL ? checked(error) : KV_ENOTFOUND;
    }
    key->data = LEVEL(iter_key)(s->iter, &key->len);
    value->data = LEVEL(iter_value)(s->iter, &value->len);
    return KV_OK;
}

static int next(void *of, kv_slice *key, kv_slice *value)
{
    session *s = of;
    if (s->moved)
        LEVEL(iter_next)(s->iter);
    return arrive(s, key, value);
}

static int prev(void *of, kv_slice *key, kv_slice *value)
{
    session *s = of;
    if (s->moved || LEVEL(iter_valid)(s->iter))
        LEVEL(iter_prev)(s->iter);
    else
        LEVEL(iter_seek_to_last)(s->iter);
    return arrive(s, key, value);
}

#endif
