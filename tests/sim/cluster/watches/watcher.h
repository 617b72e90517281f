/*
 * A host that keeps a copy of some keys by a watch, in callbacks. Its keys are a prefix and two
 * digits. It judges what needs no knowledge of the writes (kv_watch_open(3)):
 *
 * 1. Each event is for a key of its range, and none repeats the last one of its key.
 * 2. KV_EVENT_CURRENT comes first of all, after events, or after an error; at no other time.
 * 3. An error comes once before each KV_EVENT_CURRENT at most, and none ends the watch.
 * 4. On request: the copy equals the results of gets.
 */
#ifndef KVT_SIM_WATCHER_H
#define KVT_SIM_WATCHER_H

#include <kv.h>

#define KVT_WATCHER_KEYS    64u
#define KVT_WATCHER_KEY_MAX 32u

/** A key of the copy, as hashes. */
typedef struct kvt_watched {
    uint64_t values; /* 0: it has none */
    uint64_t context;
} kvt_watched;

typedef struct kvt_watcher {
    /* Set by the caller: */
    const char *prefix;
    unsigned first, count; /* its keys; count 1: it watches that key, otherwise the prefix */
    bool strong;           /* a version has one context */
    bool restamps;         /* last write wins: one put may have several versions */
    /** Takes each event of a key. result has no values if the key is gone. May be NULL. */
    void (*seen)(struct kvt_watcher *w, unsigned key, const kv_result *result);
    void *user;
    bool sleeps; /* it asks for no further event until kvt_watcher_wake() */

    kv *db;
    kv_watch *watch; /* NULL: it is closed */
    bool asking;     /* a callback is still to come */
    bool current;    /* the last answer was KV_EVENT_CURRENT */
    int err;         /* that it has had since the last KV_EVENT_CURRENT */
    uint64_t events, errors;
    kvt_watched copy[KVT_WATCHER_KEYS];
    char why[256]; /* the first violation; empty: none */
} kvt_watcher;

/** Begins with an empty copy. The watcher is closed, and not asking. */
void kvt_watcher_open(kvt_watcher *w, kv *db);
/** Does nothing if it is closed. */
void kvt_watcher_close(kvt_watcher *w);
void kvt_watcher_wake(kvt_watcher *w);

/** Writes the name of a key to out, and returns it. */
kv_slice kvt_watcher_key(const char *prefix, unsigned key, char out[KVT_WATCHER_KEY_MAX]);

/** Makes a get of a key at the watcher's store. KV_OK: the copy has its result. KV_ECONFLICT: it
 *  has not. Otherwise the error of the get. */
int kvt_watcher_compare_key(kvt_watcher *w, unsigned key);
/** Makes a get of each key at the watcher's store. KV_OK: the copy has caught up, and is equal.
 *  KV_ECONFLICT: it is not; *key is one that differs. Otherwise the error of a get. */
int kvt_watcher_compare(kvt_watcher *w, unsigned *key);

#endif
