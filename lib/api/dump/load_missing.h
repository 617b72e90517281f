/*
 * The part of kv_load_missing() that differs from kv_load(): it writes the entries whose keys have
 * no value, and compares the others with the store. It takes KVI_LOAD_WINDOW keys at a time.
 *
 * 1. A standalone store writes the missing keys at once, in a write that checks only these keys for
 *    conflicts (lsm/read/read_set.h). So writes to keys that exist cause no retry.
 * 2. A cluster reads the keys, and then puts the missing ones. In a strong keyspace the puts have
 *    KV_IF_ABSENT. In other keyspaces the puts have the causal context of the get, so a value that
 *    the get has not seen stays as a sibling.
 * 3. With KV_LAST_WRITE_WINS the put would replace a value that the get has not seen, so the get
 *    asks all primary replicas. No request can protect a value that is written between the get and
 *    the put.
 * 4. A key differs if its set of values does. Expiry times are not compared, because a load into a
 *    cluster shifts them by the duration of its put.
 * 5. The store's values may be far larger than the dump's. The gets of a window keep only as many
 *    bytes as fit into a part of the budget, and larger values are read again one by one.
 * 6. The callback runs in the order of the dump, while no request or snapshot is open.
 *
 * Runs on the calling thread, and may block.
 */
#ifndef KVI_API_LOAD_MISSING_H
#define KVI_API_LOAD_MISSING_H

#include "api/dump/dump_stream.h"

/** The state of one kv_load_missing(). The caller sets the first five fields, and zeroes the
 *  rest. */
typedef struct kvi_load_missing {
    const kvi_dump_stream *in; /* the dump being loaded; its user pointer is passed to `differs` */
    kv_differs_fn *differs;    /* may be NULL */
    kv *space;                 /* the current keyspace */
    const char *name;          /* name of the current keyspace */
    const kv_policy *policy;   /* policy of the current keyspace */
    uint64_t written, kept, differing;
    /* In a standalone store: a sync up to this sequence number makes all loaded keys durable. That
     * includes keys that already existed and were kept, because an earlier load may have written
     * them and then failed before its sync. */
    uint64_t last_seq;
} kvi_load_missing;

/** Loads entries of the dump, no two of which have the same key. Skips those that have expired, and
 *  counts the others. */
int kvi_load_missing_entries(kvi_load_missing *m, const kvi_dump_entry *entries, size_t count)
    KVI_NODISCARD;

/** `siblings` are the `count` concurrent values that the dump has for one key. Reads that key from
 *  the store, into `found`. If the store has a value for the key, counts and reports the key, and
 *  sets *kept. Otherwise the caller writes the siblings with the context of `found`. */
int kvi_load_missing_find(kvi_load_missing *m, const kvi_dump_entry *siblings, size_t count,
                          kv_result *found, bool *kept) KVI_NODISCARD;

#endif
