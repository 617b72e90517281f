/*
 * Decides which entries a flush or compaction keeps. It drops an entry only if no present or future
 * reader can notice.
 *
 * Entries are passed in ascending order of their keys, newest first for each key. An entry is kept
 * if it is visible at some live snapshot s: seq <= s, and both the next newer entry of the key and
 * every range tombstone that covers it have a sequence above s. The latest published sequence
 * counts as a snapshot. An entry above that sequence is always kept. A value becomes a delete if it
 * has expired for every snapshot at or above its sequence. A delete is dropped if its sequence is
 * at or below that of every snapshot, and no table outside the input can have an older entry of the
 * key. While there is a snapshot of kvi_lsm_snapshot_take_keeping(), each sequence above it counts
 * as a snapshot.
 */
#ifndef KVI_LSM_RETENTION_H
#define KVI_LSM_RETENTION_H

#include "engine/lsm/lsm.h"
#include "engine/memtable/range_tombstones.h"
#include "system/base/buf.h"

/** Returns whether a table that is not part of the compaction's input may have an older entry of
 *  key. */
typedef bool kvi_lsm_has_older_fn(void *user, kvi_slice key);

typedef struct kvi_lsm_retention {
    /* The snapshots' sequence numbers (uint64_t), ascending; the last element is the newest
     * readable sequence. */
    kvi_buf snapshots;
    /* One int64_t for each element of `snapshots` except the last. Each is the minimum of the times
     * of that snapshot and of all later snapshots in the array. */
    kvi_buf times;
    uint64_t kept_from; /* every sequence from this one on is treated as if a snapshot read at it */
    int64_t now_ms;
    kvi_lsm_has_older_fn *beneath;
    void *user;
    kvi_buf key;    /* key of the previous entry */
    bool any;       /* there was a previous entry */
    uint64_t newer; /* sequence of the previous entry */
    /* Borrowed, set after init: range tombstones that hide entries, or NULL. */
    const kvi_range_tombstones *ranges;
    /* For each sorted run of `ranges`, the index of the key interval (fragment) that had the
     * previous entry. */
    uint32_t places[KVI_RANGE_RUNS_MAX];
} kvi_lsm_retention;

/** Records the snapshots that exist now. The caller calls kvi_lsm_retention_deinit(), even after a
 *  failure. */
int kvi_lsm_retention_init(kvi_lsm_retention *s, kvi_lsm *l, kvi_lsm_has_older_fn *beneath,
                           void *user) KVI_NODISCARD;
void kvi_lsm_retention_deinit(kvi_lsm_retention *s);

/** Returns whether there is a snapshot at or above `seq` and below `newer`. Also returns true if
 *  both sequences are above the latest published sequence, because a snapshot between them may
 *  still be taken. */
bool kvi_lsm_retention_has_snapshot(const kvi_lsm_retention *s, uint64_t seq, uint64_t newer);

/** Returns the sequence of the oldest snapshot at or above seq. If there is none, returns the
 *  latest published sequence. */
uint64_t kvi_lsm_retention_first_reader(const kvi_lsm_retention *s, uint64_t seq);

/** Returns the value of kvi_version_file.cleared_seq for a new table with the entries that s has
 *  kept. seq_min: the lowest sequence in the table. */
uint64_t kvi_lsm_retention_cleared_seq(const kvi_lsm_retention *s, uint64_t seq_min);

/** Decides whether the next entry is kept. If *keep is true, the caller writes the entry with *tag
 *  and *value, which this call changes if the value has expired. Fails with KV_ENOMEM, or with
 *  KV_ECORRUPT if the entries are out of order. */
int kvi_lsm_retention_check(kvi_lsm_retention *s, kvi_slice key, uint64_t *tag, kvi_slice *value,
                            bool *keep) KVI_NODISCARD;

/** Returns the cutoff time for values with a sequence of at least seq: such a value may be removed
 *  if it has expired by that time. The cutoff is the earliest time of the snapshots at or above
 *  seq, or the present if there are none. */
int64_t kvi_lsm_retention_time(const kvi_lsm_retention *s, uint64_t seq);

#endif
