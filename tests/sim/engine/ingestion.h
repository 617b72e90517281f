/*
 * An ingestion (lsm/background/ingest.h) of keys of a history, for the workload and the twin.
 *
 * The history gets it as one write without sequence numbers. The engine decides which keys it
 * takes, but it may take none that has a value.
 * One thread.
 */
#ifndef KVT_SIM_INGESTION_H
#define KVT_SIM_INGESTION_H

#include "engine/lsm/background/ingest.h"
#include "sim/engine/history.h"
#include "sim/engine/machine.h"

typedef struct kvt_ingestion {
    kvt_history *h;
    unsigned space;
    size_t low;     /* index of the first key */
    uint32_t count; /* of adjacent keys */
    uint64_t write;
    kvi_lsm_ingest_entry *entries;
    bool *chosen; /* `taken` of each entry before the last step */
    kvi_lsm_waiter waiter;
    bool ended;
    int result;
} kvt_ingestion;

/** Begins a write of the history, and starts to ingest its values for count keys from low on. db is
 *  the handle of that keyspace. g must not move. */
void kvt_ingestion_begin(kvt_ingestion *g, kvt_history *h, kvt_rng *rng, kv *db, unsigned space,
                         size_t low, uint32_t count);

/** Runs one job of the machine, if the ingestion has not ended. */
void kvt_ingestion_step(kvt_ingestion *g, kvt_machine *m);

/** Adds the taken keys to the write, and frees g, which has ended. doubtful: adds those that the
 *  engine was about to take when it failed. Sets *taken to their number. Returns false if one of
 *  them had a value. */
bool kvt_ingestion_end(kvt_ingestion *g, int64_t now_ms, bool doubtful, uint32_t *taken);

#endif
