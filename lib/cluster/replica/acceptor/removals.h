/*
 * Which registers a tombstone collection may have removed, as far as this replica can tell.
 *
 * A register is removed with its history (register.h). Suppose that a generation begins while the
 * first write of a key is being proposed. The voters then refuse the write and show no history. But
 * they would also show none if the write had taken effect, and the key had been deleted and removed
 * since. The notes here tell the two cases apart, so that a collection makes no write uncertain.
 *
 * 1. No register is removed before all its voters have agreed. A voter that agrees notes the
 *    counter of the tombstone here.
 * 2. Each vote reports an upper bound for the counters of the key's removed versions. If a majority
 *    reports bounds below a write's ballot, then no history that contains the write was removed.
 * 3. The notes are in memory. The removals of earlier sessions are bounded by the generation that
 *    the partition had before this session's first collection. If there are too many notes, only
 *    the highest counter of each partition is kept.
 *
 * Registers are identified by a hash with a secret seed. Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_REMOVALS_H
#define KVI_REPLICA_REMOVALS_H

#include "cluster/replica/stored/generations.h"
#include "cluster/replica/stored/register.h"

#define KVI_REMOVALS_KEYS_MAX 4096u

/* If this bit is set in a vote's kvi_wire_register_answer.epoch, the other bits are an upper bound
 * of the ballot counters of removed versions. */
#define KVI_REMOVALS_REPORTED (UINT64_C(1) << 63)

typedef struct kvi_removals {
    const kvi_generations *generations;
    kvi_map keys; /* maps a register's hash to the highest ballot counter of its removed versions */
    /* kvi_ring_range() -> upper bound of those counters for the partition's registers that are not
     * in `keys`. */
    kvi_map ranges;
} kvi_removals;

void kvi_removals_init(kvi_removals *r, const kvi_generations *generations);
void kvi_removals_deinit(kvi_removals *r);

/** Called before a tombstone collection begins a new generation of a partition. This node no longer
 *  knows which registers its earlier sessions have removed. So this function records the
 *  partition's current generation as the upper bound for the ballots of those registers. */
void kvi_removals_prepare(kvi_removals *r, uint32_t range);

/** Notes that the register with this hash may be removed. `counter` is the counter of its version's
 *  dot. After KV_ENOMEM the register must not be removed. */
int kvi_removals_note(kvi_removals *r, uint64_t token, uint64_t hash, uint64_t counter)
    KVI_NODISCARD;

/** Returns an upper bound for the ballot counters of the register's removed versions. Requires a
 *  ring. */
uint64_t kvi_removals_bound(const kvi_removals *r, uint64_t token, uint64_t hash);

/** A vote's epoch field may carry an upper bound for the ballot counters of the register's removed
 *  versions. Returns that bound, or UINT64_MAX if the vote carries none. */
static inline uint64_t kvi_removals_reported(uint64_t epoch)
{
    return epoch & KVI_REMOVALS_REPORTED ? epoch & ~KVI_REMOVALS_REPORTED : UINT64_MAX;
}

#endif
