/*
 * The rows of kv_bench --data that use a data set (engine_amount.data). They run in this order:
 *
 * 1. ENGINE_LOAD writes the data set to a new store, and waits until the store has settled.
 * 2. ENGINE_COMPACT compacts the whole store. After the measurement it reopens the store with a
 *    budget of a tenth of the data, and verifies every record.
 * 3. ENGINE_GET_UNCACHED gets random records. They miss the engine's cache, but are in the system's
 *    page cache, so the CPU time is that of reading, verifying and decompressing a block.
 * 4. ENGINE_GET_EVICTED and ENGINE_SEEK_EVICTED drop the store's files from the page cache before
 *    each request. Only their bytes are meaningful, because their times include the eviction.
 *
 * One thread.
 */
#ifndef BENCH_ENGINE_DATA_ROWS_H
#define BENCH_ENGINE_DATA_ROWS_H

#include "engines/rows.h"

/** Returns false, with a message, if a call failed or a result was wrong. */
bool engine_data_row_run(engine_store *s, const engine_amount *e, engine_row row,
                         engine_outcome *out);

#endif
