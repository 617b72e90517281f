/*
 * The interface of the engines. The adapter of an engine is one table of these functions.
 *
 * 1. A store is used by one process and any number of threads, a session by one thread. Sessions
 *    are closed before their store.
 * 2. Calls return KV_OK, KV_ENOTFOUND or another negative code. Before they return another code,
 *    they print a message to standard error; for libkv itself the message is in kv_error_detail().
 * 3. Data returned by get and next is valid until the next call on the session. The key of a seek
 *    must stay valid until the first next has returned.
 * 4. A read sees everything that was written before it began: get and seek never use an old
 *    snapshot.
 * 5. An acknowledged write survives the end of the process. With engine_settings.sync it also
 *    survives a crash of the machine. Checksums are enabled if the engine has any.
 */
#ifndef BENCH_ENGINE_INTERFACE_H
#define BENCH_ENGINE_INTERFACE_H

#include <kv.h>
#include <string.h>

#include "common/record.h"

#define ENGINE_MEMORY_LEAST ((size_t)4 << 20) /* the smallest budget that libkv accepts */
#define ENGINE_MANY_MAX     100u

/** The parameters for opening a store. */
typedef struct engine_settings {
    /* Budget for the block cache, write buffers and everything else that the engine can limit. */
    size_t memory;
    bool compressed;
    bool sync;
    bool transactions;   /* the store is opened for engine_ops.transfer */
    bool small_cache;    /* the page cache holds only a small part of the data */
    bool default_codec;  /* compress as the engine does by default, and not by zstd */
    bool large_values;   /* values have several KB */
    bool in_memory;      /* nothing need survive the close: the engine avoids files if it can */
    uint64_t data_bytes; /* upper bound for the keys and values that the store will contain */
    /* The time to live of all records; 0: none. If it is set, data_bytes of records are alive at
     * any time, and an engine with engine_ops.step has no threads of its own. */
    uint64_t ttl_ms;
} engine_settings;

/** Writes that had to wait since the store was opened. */
typedef struct engine_stalls {
    uint64_t count, ns;
    uint64_t memtable, level0, log; /* by cause */
} engine_stalls;

/** A transfer between two accounts, which differ. The value of an account is its balance: an
 *  int64_t in the byte order of the machine. */
typedef struct engine_transfer {
    char keys[2][RECORD_KEY_LEN];
    int64_t changes[2];
} engine_transfer;

#define ENGINE_FIRST ((kv_slice){NULL, 0}) /* for engine_ops.seek */

/** Returns a key of record.h as a slice, which borrows it. */
static inline kv_slice engine_key(const char key[RECORD_KEY_LEN])
{
    return (kv_slice){key, RECORD_KEY_LEN};
}

/** For adapters: adds change to the balance in value. KV_ECORRUPT: the value is no balance. */
static inline int engine_balance_after(kv_slice value, int64_t change, int64_t *out)
{
    if (value.len != sizeof *out)
        return KV_ECORRUPT;
    memcpy(out, value.data, sizeof *out);
    *out += change;
    return KV_OK;
}

typedef struct engine_ops {
    const char *name;
    /* Information that readers need to interpret the figures. */
    const char *note;
    /** Returns the version of the library that is loaded. Static storage. */
    const char *(*version)(void);
    void *(*open)(const char *path, const engine_settings *s, bool create); /* NULL: failed */
    int (*close)(void *store);
    /** Writes the data in memory to tables. NULL: closing and opening the store does that, or it is
     *  not necessary. */
    int (*flush)(void *store);
    /** Compacts the whole store. NULL: the engine has no compaction. */
    int (*compact)(void *store);
    /** Runs the background work of a store with a time to live. Returns the time in ns until more
     *  is due, or UINT64_MAX. NULL: the engine's threads do that work. */
    uint64_t (*step)(void *store);
    void (*stalls)(void *store, engine_stalls *out); /* NULL: not available */
    bool reopens;                                    /* closing and opening flushes */
    bool unbounded;                                  /* it uses all available memory */
    bool compresses;                                 /* it supports compression */
    bool expires;     /* it removes records after engine_settings.ttl_ms, without a delete */
    bool variant;     /* it is libkv with other options, and not one of the other engines */
    bool packed_only; /* it takes part only in rows with compression */

    void *(*begin)(void *store); /* creates a session; NULL: failed */
    void (*end)(void *session);
    int (*put)(void *session, kv_slice key, kv_slice value);
    int (*erase)(void *session, kv_slice key);
    int (*get)(void *session, kv_slice key, kv_slice *value);
    int (*batch_put)(void *session, kv_slice key, kv_slice value);
    int (*batch_commit)(void *session);
    int (*seek)(void *session, kv_slice key); /* an empty key: to the first entry */
    int (*next)(void *session, kv_slice *key, kv_slice *value);
    /** Reads both balances, writes both and commits, in one serializable transaction. Returns
     *  KV_ECONFLICT, without a message, if it has to be repeated. NULL: there are no transactions.
     */
    int (*transfer)(void *session, const engine_transfer *t);
    int (*batch_erase)(void *session, kv_slice key); /* needed only without erase_range */
    /** In place of next: returns the entries before the key of the seek, in descending order. */
    int (*prev)(void *session, kv_slice *key, kv_slice *value);

    /* Each of these is NULL if the engine has nothing better than the calls above. */
    int (*contains)(void *session, kv_slice key);
    /** Reads up to ENGINE_MANY_MAX keys from one state. A missing key has an empty value. */
    int (*get_many)(void *session, const kv_slice *keys, size_t count, kv_slice *values);
    /** Adds 1 to a decimal number; a missing key counts as 0. */
    int (*increment)(void *session, kv_slice key, int64_t *sum);
    int (*erase_range)(void *session, kv_slice from, kv_slice to);
} engine_ops;

extern const engine_ops engine_kv;
/** Variants of libkv: with KV_MAP_FILES, KV_COMPRESS_FAST, KV_COMPRESS_NONE, and a store_key. */
extern const engine_ops engine_kv_mapped, engine_kv_fast, engine_kv_plain, engine_kv_encrypted;
/** If an engine's headers were not available at build time, its table has no functions (open is
 *  NULL). */
extern const engine_ops engine_rocksdb;
extern const engine_ops engine_leveldb;
extern const engine_ops engine_lmdb;

#endif
