/*
 * Write throttling: delays writers more and more as background work falls behind, so that they
 * rarely have to stall for a whole flush or compaction.
 *
 * 1. The limit is the lowest of three rates, and does not apply while level 0 is short and
 *    memtables are free.
 *    - Writers are throttled to the measured rate at which compactions empty level 0; time spent on
 *      deeper levels counts. Throttling starts when level 0 reaches a fifth of the stall threshold.
 *      It allows twice the measured rate at first, and tightens as level 0 fills, so that inflow
 *      and compaction balance.
 *    - If writers would stall before the tables now in level 0 are compacted, they are slowed down
 *      so that the remaining space lasts until the compaction ends.
 *    - While the last free memtable fills, writers may add somewhat less than flushes write, and
 *      less still as its space runs out. A flush that takes long lowers that rate before it ends.
 * 2. Bytes written ahead of the limit are a debt, which time pays off at the current rate, in the
 *    order of the writes. A writer waits until its own bytes are paid for, so its delay is in
 *    proportion to the size of its write. The writer recomputes its delay after
 *    KVI_LSM_THROTTLE_MAX_NS, because the rate changes. The debt is cancelled when the limit ends,
 *    and when background work has stopped after a failure. The engine itself never sleeps for this,
 *    least of all under a lock.
 * 3. No rate exceeds kv_options.write_rate, which also serves as the flush rate until a flush was
 *    measured. If that option is not set, and the clock stands still during background work, no
 *    rate is measured and no writer is delayed.
 * 4. All writes count: those of blocking calls (api/wait.c), of a stepped store
 *    (api/ordered/step_runner.c) and of a node (cluster/storage/write.c).
 * 5. All bytes are counted without compression, as writers add them.
 *
 * `write_lock` protects all of it.
 */
#ifndef KVI_LSM_THROTTLE_H
#define KVI_LSM_THROTTLE_H

#include "system/base/base.h"

#define KVI_LSM_THROTTLE_MIN_NS      KVI_MS_NS
#define KVI_LSM_THROTTLE_MAX_NS      (20 * KVI_MS_NS)
/* The size of level 0 is measured in fractions of a table. One table has this many. */
#define KVI_LSM_THROTTLE_TABLE_PARTS UINT64_C(1024)

typedef struct kvi_lsm kvi_lsm;

/** Reasons for a throttling delay. */
enum kvi_lsm_throttle_reason {
    KVI_LSM_THROTTLE_MEMTABLE,
    KVI_LSM_THROTTLE_LEVEL0,
    KVI_LSM_THROTTLE_COUNT
};

typedef struct kvi_lsm_throttle {
    uint64_t rate; /* bytes per second that writers may add; 0: no limit */
    enum kvi_lsm_throttle_reason why;
    /* Bytes written, and bytes that the rate has allowed so far; the excess is the debt. */
    uint64_t charged, paid;
    uint64_t paid_ns;               /* monotonic time up to which `paid` is computed */
    uint64_t lowered, compacted_us; /* bytes that left level 0 recently, and the time that took */
    /* The level 0 tables that the running compaction has merged, in units of 1 /
     * KVI_LSM_THROTTLE_TABLE_PARTS of a table. */
    uint64_t merged;
    /* The level 0 tables that are still to be merged, in the same units; 0: none. */
    uint64_t unmerged;
    uint64_t flush_rate; /* bytes per second of recent flushes; 0: unknown */
    /* disk_is_slow: the last flush has found the disk slower than compression. flush_was_late:
     * writers had to wait for the last flush. Both flags decide whether the next flush compresses
     * (background/flush.c, rule 6). Only the flush task uses them. */
    bool disk_is_slow, flush_was_late;
    _Atomic uint64_t flush_begin_ns; /* start of the running flush, or 0; set without a lock */
} kvi_lsm_throttle;

/** Starts throttling when the store is open and kv_options.write_rate is known. Takes `write_lock`,
 *  as do the functions below unless they say otherwise. */
void kvi_lsm_throttle_start(kvi_lsm *l);

/** Recomputes the allowed write rate. Called after a change in the number of level 0 tables, the
 *  number of full memtables, or a measured speed. Requires `write_lock`. */
void kvi_lsm_throttle_update(kvi_lsm *l);

/** Records that a compaction worked for ns and moved bytes out of level 0. `merged` and `unmerged`
 *  are the parts of its level 0 tables that are done and still to do, in
 *  KVI_LSM_THROTTLE_TABLE_PARTS per table. */
void kvi_lsm_throttle_compacted(kvi_lsm *l, uint64_t ns, uint64_t bytes, uint64_t merged,
                                uint64_t unmerged);

/** Records that a flush wrote bytes in ns. */
void kvi_lsm_throttle_flushed(kvi_lsm *l, uint64_t ns, uint64_t bytes);

/** Adds the bytes of a write to the debt, the bytes written ahead of the rate limit. Returns the
 *  value of kvi_lsm_delay.until that the writer has to wait for. Requires `write_lock`. lsm.h has
 *  the functions for writers. */
uint64_t kvi_lsm_throttle_charge(kvi_lsm *l, uint64_t bytes);

#endif
