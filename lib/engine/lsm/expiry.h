/*
 * Reclaims the disk space of expired entries. A table is *dead* when all of it has expired, and
 * *stale* when half has (sstable/expiry.h).
 *
 * 1. A dead table with nothing older beneath it hides nothing, and is removed without being read.
 * 2. A stale table is worth a rewrite without its expired entries (policy.h).
 * 3. Tables are checked after each flush and compaction, and by a timer when the next one becomes
 *    stale or dead (timer.c). The timer stops while the machine is suspended. So writes,
 *    reads that find an expired entry, and the statistics trigger the check too
 *    (kvi_lsm_expiry_check()).
 * 4. A table is dead only if it has expired by the time of every snapshot that can see one of its
 *    entries. The end of a snapshot that keeps expired values sets the timer.
 */
#ifndef KVI_LSM_EXPIRY_H
#define KVI_LSM_EXPIRY_H

#include "engine/lsm/lsm.h"

/** Removes completely expired tables that have nothing beneath them. After the open, each call also
 *  reads the expiry times and the `loose` flag of a few more tables. Run by the compaction task
 *  between compactions. */
int kvi_lsm_expiry_remove_dead(kvi_lsm *l) KVI_NODISCARD;

#endif
