/*
 * Checks what a store has after a power loss, from copies of its disk that were taken at any moment
 * of a run.
 *
 *     in the hook:     kvt_power_cut(&p, disk, …)     copies the disk in every variant
 *     after the call:  kvt_power_judge(&p)            recovers the copies and checks them
 *
 * 1. Each copy opens. It has a state of the history (a prefix of the writes, each complete), at
 *    least state low, and no file that the store does not refer to. It has the same state when it
 *    is opened again after a close, and after a power loss that drops everything that recovery did
 *    not sync. For copies with an interrupted recovery, only some are opened again.
 * 2. For one copy in nested_every, recovery itself is interrupted at each change of the disk, in
 *    every variant. The result must be the same state.
 * 3. A copy that equals an earlier one is not opened again, only compared with its bounds.
 * Copies are checked after the call in progress has returned, because locks may be held inside of
 * it. One thread.
 */
#ifndef KVT_SIM_POWER_H
#define KVT_SIM_POWER_H

#include "sim/engine/history.h"
#include "sim/engine/machine.h"

typedef struct kvt_cut {
    kvi_sim_fs *disk;
    enum kvi_sim_crash variant;
    uint64_t mutation; /* number of the disk change before which it was taken */
    uint64_t now_ns;
    uint64_t low, high; /* the states that it may have */
} kvt_cut;

typedef struct kvt_verdict {
    uint64_t hash, state; /* state + 1; 0: a free place */
} kvt_verdict;

typedef struct kvt_power {
    const kvt_plan *plan;       /* borrowed, like the history */
    const kvt_history *history; /* with a single space */
    uint64_t seed;
    uint64_t nested_every; /* one distinct copy in this many has its recovery interrupted too */
    uint64_t disk;         /* size of the disk; 0: unlimited */
    uint64_t room;         /* what another program leaves of it */
    bool shallow;          /* most copies are opened only once */
    kvt_cut *cuts;         /* not yet checked */
    size_t cut_count, cut_cap;
    kvt_verdict *known; /* hash table with open addressing */
    size_t known_count, known_cap;
    uint64_t points, copies, distinct, opened, nested, nested_copies; /* statistics */
    char why[768];                                                    /* describes the failure */
} kvt_power;

void kvt_power_init(kvt_power *p, const kvt_plan *plan, const kvt_history *history, uint64_t seed);
void kvt_power_deinit(kvt_power *p);

/** Copies the disk in all variants. After a power loss the store must have at least state
 *  low_synced. After the mere end of the process it must have at least low_written. */
void kvt_power_cut(kvt_power *p, kvi_sim_fs *disk, uint64_t mutation, uint64_t now_ns,
                   uint64_t low_synced, uint64_t low_written, uint64_t high);

/** Checks the copies. Returns false if one is wrong, and describes it in why. */
bool kvt_power_judge(kvt_power *p);

/** Forgets all verdicts. Call it after kvt_history_cut(), because state numbers may have another
 *  meaning then. */
void kvt_power_forget(kvt_power *p);

#endif
