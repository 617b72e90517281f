/*
 * The recent writes of a sequencer: the last write of each key, and the deleted ranges, from some
 * offset of the log on. The sequencer uses them to validate the reads of transactions, and to read
 * the writes of the commit that it is building. When the set is full, it is cleared between two
 * commits. The only cost of clearing it is that some transactions must then be validated by the
 * member that sent them, on its own copy of the data.
 *
 * Used by one thread at a time: the one that makes the commit.
 */
#ifndef KVI_COMMITS_RECENT_H
#define KVI_COMMITS_RECENT_H

#include "cluster/commits/commit_format.h"
#include "system/base/key_map.h"

#define KVI_RECENT_RANGES_MAX 64u

typedef struct kvi_recent_writes {
    kvi_key_pool pool;
    /* Each key's entry has the log offset of the write as its note. Its value is the expiry of a
     * put, or empty for a delete. */
    kvi_key_map keys;
    struct kvi_recent_range {
        kvi_slice from, to;
        uint64_t offset;
    } ranges[KVI_RECENT_RANGES_MAX];
    unsigned range_count;
    uint64_t since; /* all writes from this log offset on are recorded, unless `full` is true */
    bool full;      /* a write did not fit, so no further request can be validated */
} kvi_recent_writes;

/** Initializes an empty set that may use `bytes` of memory. Does not allocate. */
void kvi_recent_init(kvi_recent_writes *r, const kvi_mem *mem, kvi_budget *budget, size_t bytes);
void kvi_recent_deinit(kvi_recent_writes *r);
void kvi_recent_clear(kvi_recent_writes *r, uint64_t since);

/** Records a put, a delete or a range delete among the recent writes. If there is no space for it,
 *  sets r->full instead. */
void kvi_recent_add(kvi_recent_writes *r, const kvi_commit_op *op, uint64_t offset);

enum kvi_recent_found {
    KVI_RECENT_UNCHANGED,
    /* A key has a value that is newer than the given offset of the commit log. */
    KVI_RECENT_CHANGED,
    /* Keys were deleted, or their new values have expired. That is a change only if they had values
     * at the log offset that was searched from. */
    KVI_RECENT_DELETED
};

/** Searches the keys in [from, to) for writes at or after a log offset, which must not be below
 *  r->since. Unless the result is KVI_RECENT_UNCHANGED, *key is a written key, valid until the next
 *  call. */
enum kvi_recent_found kvi_recent_find_change(const kvi_recent_writes *r, kvi_slice from,
                                             kvi_slice to, uint64_t offset, int64_t now_ms,
                                             kvi_slice *key);

/** Returns the commit log offset of the last put, delete or range delete of a key; 0: there is
 *  none. */
uint64_t kvi_recent_last_write(const kvi_recent_writes *r, kvi_slice key);

#endif
