/*
 * A client of some servers on this machine, which it starts as children of its process. One client
 * for each process. Any failure ends the process.
 */
#ifndef BENCH_WIDE_CLIENT_H
#define BENCH_WIDE_CLIENT_H

#include "wide/worker.h"

#define CLIENT_TAG_KEYS  100u
#define CLIENT_SCAN_KEYS 10u

/** Puts or checked gets of the records first to first + count - 1, in the order of a shuffle. */
typedef struct requests {
    bool put;
    unsigned in_flight; /* 1: blocking calls */
    uint64_t first;
    shuffle order;
    size_t len;       /* of a value */
    uint64_t version; /* is added to the number of a record to give that of its value */
} requests;

typedef struct client_ops {
    /** Returns false if the system is not installed. A write needs a majority of the nodes.
     *  mode is that of libkv's policy. */
    bool (*start)(const char *dir, unsigned nodes, bool synced, uint8_t mode);
    void (*stop)(void);
    void (*run)(const requests *r);
    /** Writes the records 0 to CLIENT_TAG_KEYS - 1 under a hash tag, with client_tag_value(). */
    void (*write_tag)(uint64_t tag);
    /** Reads them by one scan, and checks them. */
    void (*scan_tag)(uint64_t tag);
    /** Writes the records 0 to count - 1 for scans in order, with client_listed(). */
    void (*write_list)(uint64_t count);
    /** Reads and checks CLIENT_SCAN_KEYS of them by one scan, which begins at this record. */
    void (*scan_list)(uint64_t first);
} client_ops;

/** Without hiredis at build time, client_redis has no functions. */
extern const client_ops client_kv, client_redis;

/** Sets the key of request i, and returns its value. */
static inline kv_slice client_record(const requests *r, uint64_t i, char key[RECORD_KEY_LEN])
{
    uint64_t number = r->first + shuffle_at(&r->order, i);
    record_key(key, number);
    return worker_value(number + r->version, r->len);
}

static inline kv_slice client_tag_value(uint64_t tag, uint64_t number)
{
    return worker_value(tag * CLIENT_TAG_KEYS + number, 100);
}

static inline kv_slice client_listed(uint64_t number)
{
    return worker_value(number, 100);
}

#endif
