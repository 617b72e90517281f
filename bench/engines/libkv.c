/*
 * The adapter for libkv. Its memory budget covers everything.
 */
#include "engines/interface.h"

#include <stdio.h>
#include <stdlib.h>

#include "system/base/base.h"

#define STEP_NS (10 * KVI_MS_NS)

typedef struct session {
    kv *db;
    kv_result result;
    kv_batch *batch;
    kv_iter *iter;
    kv_txn *txn;
    kv_result *many; /* ENGINE_MANY_MAX of them, from the first get_many on */
} session;

static int failed(const char *what, int err)
{
    fprintf(stderr, "kv_bench: libkv: %s: %s: %s\n", what, kv_strerror(err), kv_error_detail());
    return err;
}

static void *open_with(const char *path, const engine_settings *s, bool create, uint32_t flags,
                       int compression, bool encrypted)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv *db;
    o.flags = flags | (create ? KV_MUST_CREATE : KV_MUST_EXIST);
    o.memory = s->memory;
    o.durability = s->sync ? KV_DISK : KV_OS;
    o.compression = s->compressed ? compression : KV_COMPRESS_NONE;
    if (s->in_memory) {
        path = NULL;
        o.flags = flags;
        o.durability = KV_MEMORY;
    }
    if (s->ttl_ms > 0) {
        policy.ttl_ms = s->ttl_ms;
        o.policy = &policy;
        o.mode = KV_STEPPED;
    }
    if (encrypted)
        o.store_key = (kv_slice){"only for kv_bench", 17};
    int err = kv_open(path, &o, &db);
    if (err == KV_OK)
        return db;
    failed("kv_open", err);
    return NULL;
}

static void *open_store(const char *path, const engine_settings *s, bool create)
{
    return open_with(path, s, create, 0, 0, false);
}

static void *open_mapped(const char *path, const engine_settings *s, bool create)
{
    return open_with(path, s, create, KV_MAP_FILES, 0, false);
}

static void *open_fast(const char *path, const engine_settings *s, bool create)
{
    return open_with(path, s, create, 0, KV_COMPRESS_FAST, false);
}

static void *open_plain(const char *path, const engine_settings *s, bool create)
{
    return open_with(path, s, create, 0, KV_COMPRESS_NONE, false);
}

static void *open_encrypted(const char *path, const engine_settings *s, bool create)
{
    return open_with(path, s, create, 0, 0, true);
}

static int close_store(void *store)
{
    int err = kv_close(store);
    return err == KV_OK ? KV_OK : failed("kv_close", err);
}

static int flush_store(void *store)
{
    int err = kv_flush(store);
    return err == KV_OK ? KV_OK : failed("kv_flush", err);
}

static int compact(void *store)
{
    int err = kv_compact(store, NULL, NULL, NULL, NULL);
    return err == KV_OK ? KV_OK : failed("kv_compact", err);
}

static uint64_t step(void *store)
{
    kv_step(store, STEP_NS);
    int64_t due_ns = kv_next_deadline(store);
    return due_ns < 0 ? UINT64_MAX : (uint64_t)due_ns;
}

static void stalls(void *store, engine_stalls *out)
{
    kv_statistics s = KV_STATISTICS_INIT;
    if (kv_stats(store, &s) == KV_OK)
        *out =
            (engine_stalls){s.stalls, s.stall_ns, s.stalls_memtable, s.stalls_level0, s.stalls_log};
}

static void *begin(void *store)
{
    session *s = calloc(1, sizeof *s);
    if (s == NULL)
        return NULL;
    s->db = store;
    s->result = (kv_result)KV_RESULT_INIT;
    return s;
}

static void end(void *of)
{
    session *s = of;
    kv_iter_close(s->iter);
    kv_txn_free(s->txn);
    kv_batch_free(s->batch);
    kv_result_free(&s->result);
    for (size_t i = 0; s->many != NULL && i < ENGINE_MANY_MAX; i++)
        kv_result_free(&s->many[i]);
    free(s->many);
    free(s);
}

static int put(void *of, kv_slice key, kv_slice value)
{
    session *s = of;
    return kv_put(s->db, key.data, key.len, value.data, value.len, NULL, NULL);
}

static int erase(void *of, kv_slice key)
{
    session *s = of;
    return kv_delete(s->db, key.data, key.len, NULL, NULL);
}

static int get(void *of, kv_slice key, kv_slice *value)
{
    session *s = of;
    int err = kv_get(s->db, key.data, key.len, NULL, &s->result);
    if (err == KV_OK)
        *value = (kv_slice){s->result.values[0].data, s->result.values[0].len};
    return err;
}

static int batch_put(void *of, kv_slice key, kv_slice value)
{
    session *s = of;
    int err = s->batch == NULL ? kv_batch_new(s->db, &s->batch) : KV_OK;
    return err != KV_OK ? err
                        : kv_batch_put(s->batch, key.data, key.len, value.data, value.len, NULL);
}

static int batch_commit(void *of)
{
    session *s = of;
    return kv_batch_commit(s->batch, NULL, NULL);
}

static int seek(void *of, kv_slice key)
{
    session *s = of;
    int err = s->iter == NULL ? kv_iter_open(s->db, NULL, &s->iter) : kv_iter_renew(s->iter, NULL);
    return err != KV_OK ? err : kv_iter_seek(s->iter, key.data, key.len);
}

static int move(int (*call)(kv_iter *, kv_entry *), session *s, kv_slice *key, kv_slice *value)
{
    kv_entry e = KV_ENTRY_INIT;
    int err = call(s->iter, &e);
    if (err == KV_OK) {
        *key = e.key;
        *value = (kv_slice){e.value.data, e.value.len};
    }
    return err;
}

static int next(void *of, kv_slice *key, kv_slice *value)
{
    return move(kv_iter_next, of, key, value);
}

static int prev(void *of, kv_slice *key, kv_slice *value)
{
    return move(kv_iter_prev, of, key, value);
}

static int contains(void *of, kv_slice key)
{
    session *s = of;
    return kv_get(s->db, key.data, key.len, NULL, NULL);
}

static int get_many(void *of, const kv_slice *keys, size_t count, kv_slice *values)
{
    session *s = of;
    if (s->many == NULL) {
        if ((s->many = malloc(ENGINE_MANY_MAX * sizeof *s->many)) == NULL)
            return KV_ENOMEM;
        for (size_t i = 0; i < ENGINE_MANY_MAX; i++)
            s->many[i] = (kv_result)KV_RESULT_INIT;
    }
    int err = kv_get_many(s->db, keys, count, NULL, s->many, NULL);
    for (size_t i = 0; err == KV_OK && i < count; i++) {
        const kv_result *r = &s->many[i];
        values[i] = r->count > 0 ? (kv_slice){r->values[0].data, r->values[0].len} : (kv_slice){};
    }
    return err;
}

static int increment(void *of, kv_slice key, int64_t *sum)
{
    session *s = of;
    int err = kv_add(s->db, key.data, key.len, 1, NULL, &s->result);
    *sum = s->result.sum;
    return err;
}

static int erase_range(void *of, kv_slice from, kv_slice to)
{
    session *s = of;
    const kv_range range = {.size = sizeof range, .from = from, .to = to};
    return kv_delete_range(s->db, &range, NULL, NULL);
}

static int transfer(void *of, const engine_transfer *t)
{
    session *s = of;
    kv_op op = KV_OP_INIT;
    int64_t balances[2];
    int err = s->txn == NULL ? kv_txn_new(s->db, &s->txn) : KV_OK;
    op.txn = s->txn;
    for (unsigned i = 0; err == KV_OK && i < 2; i++) {
        err = kv_get(s->db, t->keys[i], RECORD_KEY_LEN, &op, &s->result);
        if (err == KV_OK)
            err =
                engine_balance_after((kv_slice){s->result.values[0].data, s->result.values[0].len},
                                     t->changes[i], &balances[i]);
    }
    for (unsigned i = 0; err == KV_OK && i < 2; i++)
        err = kv_put(s->db, t->keys[i], RECORD_KEY_LEN, &balances[i], sizeof *balances, &op, NULL);
    return err != KV_OK ? err : kv_txn_commit(s->txn, NULL, NULL);
}

/* What all variants have in common. */
#define COMMON                                                                              \
    .version = kv_version, .close = close_store, .flush = flush_store, .stalls = stalls,    \
    .compresses = true, .begin = begin, .end = end, .put = put, .erase = erase, .get = get, \
    .batch_put = batch_put, .batch_commit = batch_commit, .seek = seek, .next = next,       \
    .transfer = transfer, .compact = compact, .step = step, .expires = true, .prev = prev,  \
    .contains = contains, .get_many = get_many, .increment = increment, .erase_range = erase_range

const engine_ops engine_kv = {
    .name = "libkv",
    .note = "the budget covers all of its memory; compressed rows use zstd level 1",
    .open = open_store,
    COMMON,
};

const engine_ops engine_kv_mapped = {
    .name = "mapped",
    .note = "libkv with KV_MAP_FILES; its peak memory includes the mapped pages",
    .open = open_mapped,
    .variant = true,
    COMMON,
};

const engine_ops engine_kv_fast = {
    .name = "fast",
    .note = "libkv with KV_COMPRESS_FAST, in compressed rows",
    .open = open_fast,
    .variant = true,
    .packed_only = true,
    COMMON,
};

const engine_ops engine_kv_plain = {
    .name = "plain",
    .note = "libkv without compression, for comparison in compressed rows",
    .open = open_plain,
    .variant = true,
    .packed_only = true,
    COMMON,
};

const engine_ops engine_kv_encrypted = {
    .name = "aes",
    .note = "libkv with encryption at rest",
    .open = open_encrypted,
    .variant = true,
    COMMON,
};
