/*
 * A thread that puts a large value once a second, while a load of small requests runs on the same
 * store. The puts go to several keys in turn, so that different nodes coordinate them.
 */
#ifndef BENCH_CLUSTER_LARGE_PUTS_H
#define BENCH_CLUSTER_LARGE_PUTS_H

#include <kv.h>
#include <pthread.h>

#include "cluster/load.h"

typedef struct large_puts {
    kv *db;
    const load *load;
    unsigned char *value; /* NULL: the load has no large puts */
    pthread_t thread;
    int err;
} large_puts;

/** Starts the thread if the load has large_bytes. KV_ENOMEM. */
int large_puts_start(large_puts *p, kv *db, const load *l);

/** Waits for the last put. Returns the error of the first one that failed. */
int large_puts_end(large_puts *p);

#endif
