/*
 * The sizes of memtables, tables, log segments and the reserve. They derive from the memory budget,
 * and shrink to fit the disk.
 *
 * 1. The *room* is what the store's files take plus the free space of the disk, or a quota or
 *    kv_options.disk if that is less. The store's own writes do not change the room. Other programs
 *    do, so each measurement of the disk space (disk_space.h) recomputes the sizes.
 * 2. A *unit* is 1/64 of the room. A memtable and a table take one unit, a log segment half of one,
 *    and the reserve eight. Each size has a minimum, because files take whole blocks.
 * 3. No size exceeds the one that the memory budget gives. So no size shrinks if the room is at
 *    least 16 times the memory budget and at least 256 MiB. With less, the room is *tight*, which
 *    other comments call a *small disk*.
 * 4. Files that were made for a larger room stay until disk space is low. Then the log is replaced
 *    (log_shrink.h), and each large table is split once, because the reserve is a multiple of the
 *    largest table. The split also applies to the table of a memtable that was filled before the
 *    room shrank.
 * 5. Recovery uses the sizes that the memory budget gives, so that it need not write a table on a
 *    full disk. So the recovered memtable may also become a table that has to be split.
 *
 * The sizes of a store in memory or read-only, and those of a test that sets its own, are fixed.
 */
#ifndef KVI_LSM_SIZES_H
#define KVI_LSM_SIZES_H

#include <stdatomic.h>

#include "engine/lsm/lsm.h"

struct kvi_version_file;

typedef struct kvi_lsm_room {
    /* Fixed after open: */
    bool followed; /* the sizes adapt to the disk space, and an idle log shrinks if the data does */
    kvi_lsm_sizes ample; /* the sizes that the memory budget gives on a large disk */
    /* The fields below are written under `write_lock`, as is kvi_lsm_sizes. */
    uint64_t unit;      /* 1/64 of the disk space for the store, in bytes; 0: not measured yet */
    _Atomic bool tight; /* the engine's sizes are limited by disk space, not by the memory budget */
    /* Tables with file numbers below this one may have been made when the disk had more space, and
     * may need a split. */
    _Atomic uint64_t split_below;
} kvi_lsm_room;

/** Derives the sizes that the options leave at 0 from the memory budget. Called by the open. */
void kvi_lsm_sizes_init(kvi_lsm *l, const kvi_lsm_options *o);

/** Decides how much of the budget the block cache and the pinned indexes leave free. That depends
 *  on the store's kvi_lsm_traits, so the opening thread calls it after recovery, and before any
 *  task runs. */
void kvi_lsm_sizes_limit_cache(kvi_lsm *l);

/** Returns the least disk space, in bytes, at which none of the engine's sizes has to shrink to fit
 *  the disk. */
uint64_t kvi_lsm_sizes_ample_room(const kvi_lsm *l);

/** Adapts the sizes to `room`, the bytes of the store's files plus the free space. Takes
 *  `write_lock`. */
void kvi_lsm_sizes_fit(kvi_lsm *l, uint64_t room);

/** Notes that a flush has written this table, so that it can be split if it is too large for a
 *  small disk. Takes `write_lock`. */
void kvi_lsm_sizes_note_flush(kvi_lsm *l, const struct kvi_version_file *table);

/** Returns whether the table is too large for the present disk space, and can be split. */
bool kvi_lsm_sizes_is_oversized(const kvi_lsm *l, const struct kvi_version_file *table);

#endif
