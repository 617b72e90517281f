/*
 * The file descriptors of open tables: the limit that the stores of a process share, and how a
 * thread waits when it lacks a descriptor.
 *
 * 1. The members of a pool together keep at most pool->max tables open, including those that are
 *    closing (tables.h, 7). Only tables that are in use, and a few for each store, can exceed the
 *    limit, so no store fails or waits for the limit.
 * 2. A store that opens a table at the limit first tries to evict a table of the next store in the
 *    pool, by advancing that store's clock hand. So idle stores lose all their tables to busy ones.
 *    If the other store has more open tables than the opening store, it loses one even if all are
 *    in demand. Otherwise the opening store may have to close one of its own.
 * 3. The opening thread closes the other store's table itself, because that store may have no
 *    thread. Meanwhile the thread holds no lock, and keeps the other store from leaving the pool.
 * 4. A table is *awaited* while it has a descriptor, but is neither in the eviction list (the
 *    *clock*) nor used by a cursor. Calls that are already running will add such a table to the
 *    clock or close it, without the help of the application. A thread that lacks a descriptor
 *    sleeps only for such tables.
 *
 * Any thread.
 */
#ifndef KVI_LSM_TABLE_DESCRIPTORS_H
#define KVI_LSM_TABLE_DESCRIPTORS_H

#include "engine/lsm/tables/tables.h"

#define KVI_LSM_TABLES_OPEN_MIN 4u /* tables that a store may always keep open */

/** Returns how many tables this store may keep open now, within the limit that it shares with
 *  others. Requires t->lock. */
uint32_t kvi_lsm_tables_open_limit(const kvi_lsm_tables *t);

/** Sleeps until another thread may have finished opening or closing a table. Returns false at once
 *  if no table is being opened or closed. */
bool kvi_lsm_tables_await(kvi_lsm_tables *t);

/** Records whether threads that lack a descriptor may wait for this table to be opened or closed.
 *  Such threads never wait for a table that a cursor holds. */
void kvi_lsm_table_set_awaited(kvi_lsm_table *table, bool awaited);

/** Wakes the threads that wait for a file descriptor, so that they run epoch-based reclamation,
 *  which closes evicted tables. */
void kvi_lsm_tables_wake(kvi_lsm_tables *t);

#endif
