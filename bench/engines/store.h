/*
 * The store of one engine, in a separate process: its contents and its resource use.
 *
 * 1. It contains records 0 … records - 1, each in a version between `least` and `latest`. A row
 *    that overwrites records begins the next version, and raises `least` when all are written.
 * 2. A store has settled when there is no background work and none of its files has dirty pages.
 *
 * One thread makes all calls, except that any thread may check values.
 */
#ifndef BENCH_ENGINE_STORE_H
#define BENCH_ENGINE_STORE_H

#include <stdatomic.h>

#include "common/options.h"
#include "common/temp_store.h"
#include "engines/interface.h"

typedef struct engine_store {
    const engine_ops *ops;
    const place *place;
    engine_settings settings;
    uint64_t seed;
    size_t value_size;
    unsigned number; /* of the next store in this place */
    char path[PLACE_PATH_MAX];
    void *db; /* NULL: not open */
    uint64_t records;
    uint64_t mixes;                  /* number of rows with random requests begun so far */
    uint32_t least, latest;          /* versions */
    atomic_uint_fast64_t insertions; /* by the current row, in addition to `records` */
    /* Maps record numbers to keys; count 0: the key is that of the number. */
    shuffle scatter;
    bool paced;           /* puts call engine_store_pace() */
    size_t unpaced_bytes; /* bytes put since engine_store_pace() last waited */
    bool warm;            /* all records were read since the last write */
    bool confined;        /* the system limits the process's memory */
    /* One for each thread, and one for the background writer. */
    void *sessions[BENCH_THREADS_MAX + 1];
} engine_store;

/** The resource use of the process so far. */
typedef struct engine_usage {
    uint64_t cpu_ns;
    uint64_t written; /* bytes written to disk */
    uint64_t read;    /* bytes read by system calls, also from the page cache */
    /* `written` without the dirty pages of deleted files, which never reach the device. */
    uint64_t device_written;
    uint64_t device_read;  /* including read-ahead */
    uint64_t call_written; /* bytes passed to system calls that write */
} engine_usage;

engine_usage engine_usage_now(void);
/** Subtracts the processor time that a measuring thread has spent from all later figures. */
void engine_usage_exclude(uint64_t cpu_ns);
/** Returns the peak resident memory in bytes since the last reset; 0: unknown. */
uint64_t engine_peak(void);
void engine_peak_reset(void);

/** Removes the current store, if any, and creates a new one. */
bool engine_store_begin(engine_store *s, bool sync);
bool engine_store_close(engine_store *s);
bool engine_store_open(engine_store *s);
bool engine_store_drop(engine_store *s);
/** Limits the total memory of this process (memory_limit.h). The store must not be open. */
bool engine_store_confine(engine_store *s, size_t bytes);

bool engine_store_sessions(engine_store *s, unsigned count);
void engine_store_end_sessions(engine_store *s);

/** Flushes the store and waits until it has settled. Sets *ns to the time until the last
 *  activity. */
bool engine_store_settle(engine_store *s, uint64_t *ns);
/** Counts a put of the only writer. Several times for each memtable, waits until no other thread of
 *  the process has work. So the bytes that compactions write do not depend on their speed. */
void engine_store_pace(engine_store *s);
/** Returns the disk usage of the store's files in bytes. */
uint64_t engine_store_disk(const engine_store *s);
/** Returns the disk usage of the store's tables, without logs and manifests. */
uint64_t engine_store_tables(const engine_store *s);
void engine_store_sync(const engine_store *s);
/** Drops the clean pages of the store's files from the system's page cache, also mapped ones. */
void engine_store_evict(const engine_store *s);

void engine_store_key(const engine_store *s, char key[RECORD_KEY_LEN], uint64_t number);
void engine_store_value(const engine_store *s, unsigned char *value, uint64_t number,
                        uint32_t version);
/** scratch must have space for one value. */
bool engine_store_is_value(const engine_store *s, kv_slice value, unsigned char *scratch,
                           uint64_t number);

#endif
