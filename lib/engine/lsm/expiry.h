/*
 * Reclaims the disk space of expired entries. A table is *dead* when all of its entries have
 * expired, and *stale* when half of the table has expired (sstable/expiry.h).
 *
 * 1. A dead table with nothing older beneath it hides nothing, and is removed without being read.
 * 2. A stale table is worth a rewrite without its expired entries (policy.h).
 * 3. The compaction task looks for stale and dead tables after each flush and compaction. A timer
 *    also starts this check when the next table becomes stale or dead (timer.c). That timer stops
 *    while the machine is suspended, so three more events trigger the check
 *    (kvi_lsm_expiry_check()): a write, a read that finds an expired entry, and a request for
 *    statistics.
 * 4. A snapshot judges expiry by the time at which it was taken. So a table is not dead while any
 *    snapshot still sees one of its entries as unexpired. When such a snapshot ends, the timer is
 *    set for another check.
 */
#ifndef KVI_LSM_EXPIRY_H
#define KVI_LSM_EXPIRY_H

#include "engine/lsm/lsm.h"

/** Removes completely expired tables that have no older data beneath them. The manifest records
 *  neither the expiry times of a table nor whether it is compressed less for faster reads
 *  (`loose`). So each call also reads these facts from a few table files, until they are known for
 *  all tables. Run by the compaction task between compactions. */
int kvi_lsm_expiry_remove_dead(kvi_lsm *l) KVI_NODISCARD;

#endif
