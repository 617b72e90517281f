/*
 * Reclaims the disk space of expired entries. sstable/expiry.h defines when a table is dead or
 * stale.
 *
 * 1. A dead table with nothing older beneath it hides nothing, and is removed without being read.
 * 2. A stale table is worth a rewrite without its expired entries (policy.h).
 * 3. Tables are checked after each flush and compaction, and by a timer when the next one becomes
 *    stale or dead (timer.c). The timer does not follow a jump of the wall clock. So writes,
 *    reads that find an expired entry, and the statistics trigger the check too
 *    (kvi_lsm_expiry_check()).
 */
#ifndef KVI_LSM_EXPIRY_H
#define KVI_LSM_EXPIRY_H

#include "engine/lsm/lsm.h"

/** Removes dead tables that have nothing beneath them. After the store was opened, also reads when
 *  the next few tables expire. Run by the compaction task between compactions. */
int kvi_lsm_expiry_remove_dead(kvi_lsm *l) KVI_NODISCARD;

/** Notes that a value is about to be removed because it has expired at expires_ms. Any thread. */
static inline void kvi_lsm_expiry_note_removed(_Atomic int64_t *removed_ms, int64_t expires_ms)
{
    int64_t before = atomic_load(removed_ms);

    while (before < expires_ms && !atomic_compare_exchange_weak(removed_ms, &before, expires_ms))
        continue;
}

/** Returns a time by which all values had expired that this session has removed, or 0. Snapshots
 *  without a time do not keep expired values, so a reader that judges expiry by an earlier time may
 *  miss some. Any thread. */
int64_t kvi_lsm_expiry_removed_ms(kvi_lsm *l);
/** Sets kvi_lsm_expiry_removed_ms() back to the present if the wall clock has gone back, so that it
 *  shows the next removal. A reader calls it before it chooses its time. Any thread. */
void kvi_lsm_expiry_rewind(kvi_lsm *l);

#endif
