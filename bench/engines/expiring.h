/*
 * The row of kv_bench --data for records that expire. Random keys are put at a steady rate, none
 * twice, and engine_amount.records of them are alive at any time. Time is skipped (skipped_time.h).
 *
 * 1. The row begins a new store, and writes for four times the time to live. It measures the
 *    second half, in which as much data expires as is written.
 * 2. An engine without engine_ops.expires gets a delete for each record that expires.
 * 3. The writer waits for the background work, which would have had enough time. The files are
 *    synced every 30 seconds of skipped time, as the kernel's writeback would do.
 * 4. Gets of random records that are alive follow at once, because real time passes, too.
 *    Then the row verifies that the first records are gone.
 *
 * One thread.
 */
#ifndef BENCH_ENGINE_EXPIRING_H
#define BENCH_ENGINE_EXPIRING_H

#include "engines/rows.h"

#define ENGINE_TTL_SECONDS 300u

/** Returns false, with a message, if a call failed or a result was wrong. */
bool engine_expiring_run(engine_store *s, const engine_amount *e, engine_outcome *out);

#endif
