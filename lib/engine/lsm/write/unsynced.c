/*
 * The durable writes that are readable before their sync; see kvi_lsm_unsynced() in lsm.h.
 *
 * Their sequence numbers are kept as ranges, because the writes between these ranges have asked for
 * no sync. A reader of such a write need not wait for a sync.
 *
 * 1. A write is noted before it is published, so no reader can miss it.
 * 2. If all ranges are in use, or if a write was undone, a range may include other sequence
 *    numbers. That only makes a reader wait.
 */
#include "engine/lsm/write/write_impl.h"

/** Removes the ranges of sequence numbers that are synced. */
static void drop_synced(kvi_lsm_unsynced_writes *u, uint64_t synced)
{
    uint32_t gone = 0;

    while (gone < u->count && u->ranges[gone].last <= synced)
        gone++;
    u->count -= gone;
    if (gone > 0)
        memmove(u->ranges, u->ranges + gone, u->count * sizeof *u->ranges);
}

void kvi_lsm_unsynced_note(kvi_lsm *l, const kvi_lsm_write *w)
{
    kvi_lsm_unsynced_writes *u = &l->unsynced;
    kvi_lsm_seq_range add = {w->last_seq - w->count + 1, w->last_seq};

    drop_synced(u, atomic_load(&l->synced_seq));
    if (u->count == KVI_LSM_UNSYNCED_RANGES ||
        (u->count > 0 && u->ranges[u->count - 1].last + 1 >= add.first)) {
        const kvi_lsm_seq_range *newest = &u->ranges[--u->count];

        add = (kvi_lsm_seq_range){kvi_min_u64(newest->first, add.first),
                                  kvi_max_u64(newest->last, add.last)};
    }
    u->ranges[u->count++] = add;
    atomic_store_explicit(&u->last, add.last, memory_order_release);
}

KVI_NOINLINE static uint64_t search(kvi_lsm *l, uint64_t from, uint64_t to)
{
    const kvi_lsm_unsynced_writes *u = &l->unsynced;
    uint64_t found = 0;

    kvi_os_mutex_lock(&l->write_lock);
    for (const kvi_lsm_seq_range *r = u->ranges; r < u->ranges + u->count; r++)
        if (r->first <= to && r->last >= from)
            found = kvi_max_u64(found, kvi_min_u64(r->last, to));
    kvi_os_mutex_unlock(&l->write_lock);
    return found;
}

uint64_t kvi_lsm_unsynced(kvi_lsm *l, uint64_t from, uint64_t to)
{
    uint64_t last = atomic_load_explicit(&l->unsynced.last, memory_order_acquire);

    from = kvi_max_u64(from, atomic_load(&l->synced_seq) + 1);
    if (KVI_LIKELY(from > last || from > to))
        return 0;
    to = kvi_min_u64(to, atomic_load(&l->published));
    return from <= to ? search(l, from, to) : 0;
}
