/*
 * Measures the peak disk usage of a store while a row writes to it. A separate thread adds up the
 * sizes of its files every 10 ms, or less often if they are many. Its processor time does not
 * count as the engine's, or a store of many files would never seem to have settled.
 */
#ifndef BENCH_ENGINE_DISK_GAUGE_H
#define BENCH_ENGINE_DISK_GAUGE_H

#include <pthread.h>

#include "engines/store.h"

typedef struct engine_disk_gauge {
    /* Must stay the same store until the end, so this cannot be used for a row that fills a new
     * one. */
    const engine_store *store;
    pthread_t thread;
    atomic_bool stopping;
    uint64_t most; /* bytes; used only by the thread until it has ended */
} engine_disk_gauge;

/** Starts the thread. Returns false, with a message, if that fails. */
bool engine_disk_gauge_start(engine_disk_gauge *g, const engine_store *s);
/** Ends the thread. Returns the peak disk usage in bytes. */
uint64_t engine_disk_gauge_stop(engine_disk_gauge *g);

#endif
