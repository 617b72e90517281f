/*
 * Collects entries whose bytes do not outlive a call, and adds them to a memtable together. That is
 * faster than one by one (kvi_lsm_memtable_add_many()). One thread at a time.
 */
#ifndef KVI_LSM_MEMTABLE_BATCH_H
#define KVI_LSM_MEMTABLE_BATCH_H

#include "lsm/memtable.h"

/** Zeroed, it is empty. */
typedef struct kvi_lsm_memtable_batch {
    kvi_lsm_addition entries[KVI_LSM_ADDITIONS_MAX];
    unsigned count;
    uint8_t bytes[4096]; /* copies of their keys and values */
    size_t used;
} kvi_lsm_memtable_batch;

/** Adds an entry to m, now or with kvi_lsm_memtable_batch_end(). The caller has claimed its
 *  space. */
void kvi_lsm_memtable_batch_add(kvi_lsm_memtable_batch *b, kvi_lsm_memtable *m,
                                const kvi_lsm_addition *entry);

/** Adds the entries that are left. Called before m is read, or the batch is used for another
 *  one. */
void kvi_lsm_memtable_batch_end(kvi_lsm_memtable_batch *b, kvi_lsm_memtable *m);

#endif
