/*
 * The commands of kv_node that concern watches (node.h). Each applies to the records
 * base … base + count - 1 of a load. Their values are those of the load's seed, which the sender
 * raises by 1 for each change.
 *
 * The node's main thread makes all calls. They return KV_OK or an error of libkv; KV_ECORRUPT,
 * with a message, for a wrong event. Times are those of clock_ns(), which all processes share.
 */
#ifndef BENCH_CLUSTER_WATCHER_H
#define BENCH_CLUSTER_WATCHER_H

#include <kv.h>

#include "cluster/load.h"

/** The open watches of a node. Must be zeroed before its first use. */
typedef struct watcher {
    kv_watch **watches;
    size_t count;
} watcher;

/** Closes the watches that w has, opens one for each record, and waits until all are current. The
 *  records must not exist yet. */
int watcher_open(watcher *w, kv *db, const load *l);
/** Waits until each watch has reported the value of its record. *at_ns: the time of the last of
 *  these events. */
int watcher_await(const watcher *w, const load *l, uint64_t *at_ns);
void watcher_close(watcher *w);

/** Pauses for l->warm_ns, then puts the records one by one. *at_ns: the start of the first put. */
int watcher_change(kv *db, const load *l, uint64_t *at_ns);

#endif
