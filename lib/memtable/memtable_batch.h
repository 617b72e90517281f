/*
 * Collects entries whose bytes do not outlive a call, and adds them to a memtable together. That is
 * faster than one by one (kvi_memtable_add_many()). One thread at a time.
 */
#ifndef KVI_MEMTABLE_MEMTABLE_BATCH_H
#define KVI_MEMTABLE_MEMTABLE_BATCH_H

#include "memtable/memtable.h"

/** Zeroed, it is empty. */
typedef struct kvi_memtable_batch {
    kvi_memtable_addition entries[KVI_MEMTABLE_ADDITIONS_MAX];
    unsigned count;
    uint8_t bytes[4096]; /* copies of their keys and values */
    size_t used;
} kvi_memtable_batch;

/** Adds an entry to m, now or with kvi_memtable_batch_end(). The caller has claimed its
 *  space. */
void kvi_memtable_batch_add(kvi_memtable_batch *b, kvi_memtable *m,
                            const kvi_memtable_addition *entry);

/** Adds the entries that are left. Called before m is read, or the batch is used for another
 *  one. */
void kvi_memtable_batch_end(kvi_memtable_batch *b, kvi_memtable *m);

#endif
