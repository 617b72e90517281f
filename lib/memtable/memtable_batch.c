/*
 * Batches of additions to a memtable; see the header for the contract.
 */
#include "memtable/memtable_batch.h"

#include <string.h>

static kvi_slice keep(kvi_memtable_batch *b, kvi_slice bytes)
{
    uint8_t *copy = b->bytes + b->used;

    if (bytes.len > 0)
        memcpy(copy, bytes.data, bytes.len);
    b->used += bytes.len;
    return kvi_slice_of(copy, bytes.len);
}

void kvi_memtable_batch_add(kvi_memtable_batch *b, kvi_memtable *m,
                            const kvi_memtable_addition *entry)
{
    kvi_memtable_addition *e = &b->entries[b->count++];

    *e = *entry;
    if (b->count == KVI_MEMTABLE_ADDITIONS_MAX ||
        e->key.len + e->value.len > sizeof b->bytes - b->used) {
        kvi_memtable_batch_end(b, m); /* the last entry needs no copy */
        return;
    }
    e->key = keep(b, e->key);
    e->value = keep(b, e->value);
}

void kvi_memtable_batch_end(kvi_memtable_batch *b, kvi_memtable *m)
{
    if (b->count > 0)
        kvi_memtable_add_many(m, b->entries, b->count);
    b->count = 0;
    b->used = 0;
}
