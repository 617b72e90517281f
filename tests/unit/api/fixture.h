/*
 * A store on a simulated machine, and short forms of calls that must succeed.
 *
 * The machine has one thread, a clock that only the test advances, and a disk that outlives the
 * store (path "store"). All runs are identical. Tests that need threads, processes or the real file
 * system use kv_open() instead.
 */
#ifndef KVT_UNIT_API_FIXTURE_H
#define KVT_UNIT_API_FIXTURE_H

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>

#include "api/calls/open.h"
#include "api/context.h"
#include "sim/sim_env.h"
#include "support/check.h"
#include "support/small_sizes.h"

typedef struct kvt_store {
    kvi_mem real;
    kvi_sim_env env;
    kv *db;
} kvt_store;

static inline void kvt_machine_start(kvt_store *t)
{
    memset(t, 0, sizeof *t);
    kvi_mem_init(&t->real, NULL);
    OK(kvi_sim_env_init(&t->env, &t->real, 1));
}

static inline void kvt_store_start(kvt_store *t, const kv_options *o)
{
    kvt_machine_start(t);
    OK(kvi_api_open("store", o, &t->env.os, NULL, &t->db));
}

/** Closes and reopens the store. */
static inline void kvt_store_reopen(kvt_store *t, const kv_options *o)
{
    OK(kv_close(t->db));
    t->db = NULL;
    kvi_sim_env_restart(&t->env);
    OK(kvi_api_open("store", o, &t->env.os, NULL, &t->db));
}

static inline void kvt_store_end(kvt_store *t)
{
    OK(kv_close(t->db));
    kvi_sim_env_deinit(&t->env);
}

static inline void kvt_pass_ms(kvt_store *t, uint64_t ms)
{
    kvi_sim_clock_advance(&t->env.clock, ms * KVI_MS_NS);
}

static inline kv_statistics kvt_stats(kv *db)
{
    kv_statistics s = KV_STATISTICS_INIT;

    OK(kv_stats(db, &s));
    return s;
}

static inline void kvt_put(kv *db, const char *key, const char *value)
{
    OK(kv_put(db, key, strlen(key), value, strlen(value), NULL, NULL));
}

static inline void kvt_put_for(kv *db, const char *key, const char *value, uint64_t ttl_ms)
{
    kv_op op = KV_OP_INIT;

    op.ttl_ms = ttl_ms;
    OK(kv_put(db, key, strlen(key), value, strlen(value), &op, NULL));
}

static inline void kvt_delete(kv *db, const char *key)
{
    OK(kv_delete(db, key, strlen(key), NULL, NULL));
}

/** Returns whether key has this value or, if value is NULL, whether it has none. */
static inline bool kvt_has(kv *db, const char *key, const char *value)
{
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(db, key, strlen(key), NULL, &r);
    size_t len = value ? strlen(value) : 0;
    bool has;

    if (value)
        has = err == KV_OK && r.count == 1 && r.values[0].len == len &&
              (len == 0 || memcmp(r.values[0].data, value, len) == 0);
    else
        has = err == KV_ENOTFOUND && r.count == 0 && r.values == NULL;
    kv_result_free(&r);
    return has;
}

/** Returns whether context is that of a failed call. */
static inline bool kvt_has_failed(kv_slice context)
{
    return kvi_slice_eq(context, kvi_api_failed_context());
}

static inline bool kvt_slice_is(kv_slice s, const char *text)
{
    return s.len == strlen(text) && memcmp(s.data, text, s.len) == 0;
}

#endif
