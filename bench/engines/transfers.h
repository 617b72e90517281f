/*
 * The rows "transfer" and "transfersync": transactions that move an amount between two random
 * accounts. Each reads both balances, writes both and commits; after a conflict it is repeated.
 *
 * 1. Each round has a new store, with one account for each record.
 * 2. A balance may become negative. So the order of the transfers does not matter, and the final
 *    balance of each account follows from the seed.
 *
 * The functions return false, with a message, if a call failed or a balance was wrong.
 */
#ifndef BENCH_ENGINE_TRANSFERS_H
#define BENCH_ENGINE_TRANSFERS_H

#include "engines/mixes.h"

/** Creates the store, lets it settle, and reads each account once. */
bool engine_transfers_prepare(engine_job *job, const engine_amount *e);
bool engine_transfers_run(engine_job *job, const engine_amount *e, engine_outcome *out);
/** Closes and opens the store, and checks each balance, and with that their total. */
bool engine_transfers_verify(engine_job *job, const engine_amount *e);

#endif
