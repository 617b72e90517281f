/*
 * Finds the entries that range tombstones hide from a reader (range_read.c, iter/range_cursor.c).
 */
#ifndef KVI_LSM_RANGE_READ_H
#define KVI_LSM_RANGE_READ_H

#include "engine/lsm/view.h"
#include "engine/sstable/cursor.h"

typedef struct kvi_lsm kvi_lsm;

/** Returns the sequence of the newest range tombstone that hides the entry (key, entry_seq) from a
 *  reader of the view at reader_seq; 0: none does. The caller is within an epoch. */
uint64_t kvi_lsm_ranges_hide(const kvi_lsm_view *v, kvi_slice key, uint64_t entry_seq,
                             uint64_t reader_seq);

/** The range tombstones that one reader sees, for checking many keys in a row. */
typedef struct kvi_lsm_range_filter {
    uint64_t seq; /* sequence of the reader */
    uint32_t count;
    struct kvi_lsm_range_filter_part {
        kvi_range_tombstones *ranges; /* one sorted run of tombstones; holds a reference */
        /* The fragment that contains the most recently checked key
         * (memtable/range_tombstones.h). */
        uint32_t place;
        /* Sequence of the newest tombstone that covers the fragment `place`; 0: none. */
        uint64_t newest;
    } of[KVI_LSM_FULL_MAX + 1 + KVI_RANGE_RUNS_MAX];
} kvi_lsm_range_filter;

/** Collects the range tombstones for a reader of v at seq. The caller holds v, and must have loaded
 *  seq after v. */
void kvi_lsm_range_filter_init(kvi_lsm_range_filter *s, kvi_lsm *l, const kvi_lsm_view *v,
                               uint64_t seq);
void kvi_lsm_range_filter_deinit(kvi_lsm_range_filter *s);
/** Copies a filter. The copy takes its own references to the tombstones. */
void kvi_lsm_range_filter_copy(kvi_lsm_range_filter *to, const kvi_lsm_range_filter *from);
/** Returns the sequence of the newest tombstone in s->of[i] that covers key; 0: none. Remembers the
 *  position of key in that set of tombstones, for the next call. */
uint64_t kvi_lsm_range_filter_newest(kvi_lsm_range_filter *s, uint32_t i, kvi_slice key);
/** Wraps *tables, a level cursor over these files, in a cursor that skips the tables which range
 *  tombstones hide completely. Such tables are hidden from all later readers, too. Closes *tables
 *  on failure. */
int kvi_lsm_range_filter_cursor(const kvi_mem *mem, const kvi_lsm_range_filter *filter,
                                kvi_version_file *const *files, uint32_t count, kvi_cursor **tables)
    KVI_NODISCARD;
/** Returns whether a tombstone hides the entry of key with entry_seq. */
bool kvi_lsm_range_filter_hides(kvi_lsm_range_filter *s, kvi_slice key, uint64_t entry_seq);

#endif
