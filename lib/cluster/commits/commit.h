/*
 * A commit in memory: its bytes (commit_format.h), which never change, and what this node knows of
 * it. It is charged to the memory budget. Only the node's owner thread may take and drop
 * references.
 */
#ifndef KVI_COMMITS_COMMIT_H
#define KVI_COMMITS_COMMIT_H

#include "cluster/commits/commit_format.h"
#include "system/base/budget.h"
#include "system/base/hash.h"
#include "system/base/list.h"

typedef struct kvi_commit {
    kvi_list link; /* link in one of the lists that kvi_commit_copy has */
    kvi_commit_summary summary;
    kvi_slice entries;
    uint32_t op_count;
    uint32_t refs;
    bool decided;
    bool stored; /* this node's log on disk has this commit */
    kvi_buf bytes;
    kvi_budget *budget;
} kvi_commit;

/** Makes a commit with one reference. Takes over the memory of `bytes`, even if the call fails.
 *  Fails with KV_ECORRUPT, KV_EFORMAT or KV_ENOMEM. */
int kvi_commit_take(kvi_budget *budget, kvi_buf *bytes, kvi_commit **out) KVI_NODISCARD;
/** Like kvi_commit_take(), but copies the bytes. */
int kvi_commit_new(const kvi_mem *mem, kvi_budget *budget, kvi_slice bytes, kvi_commit **out)
    KVI_NODISCARD;
/** Makes a commit without entries. */
int kvi_commit_new_empty(const kvi_mem *mem, kvi_budget *budget, const kvi_commit_summary *s,
                         kvi_commit **out) KVI_NODISCARD;

/** Replaces the reference in *held. Either commit may be NULL. */
void kvi_commit_hold(kvi_commit **held, kvi_commit *c);

/** Returns the bytes of the commit without its entries. The result is itself a valid commit. */
static inline kvi_slice kvi_commit_without_entries(const kvi_commit *c)
{
    return kvi_slice_of(c->bytes.data + c->entries.len, c->bytes.len - c->entries.len);
}

/** Converts an offset of the log to a position, which also depends on the era: the ballot counter
 *  of the last recovery. After a restore, the offsets of lost commits are used again, but their
 *  positions are not. So the context of a lost value never matches a later value. */
static inline uint64_t kvi_commit_position(uint64_t era, uint64_t offset)
{
    return (era ? kvi_mix64(era) >> 1 : 0) + offset;
}

/** Returns the offset of a node's slot (the id of its last request) in `slots`, or slots.len if the
 *  node has none. */
size_t kvi_commit_find_slot(kvi_slice slots, uint64_t node);
/** Looks up a node in `slots`, and returns the request id that the node's next request must name as
 *  its predecessor. Returns 0 if the node has no slot. */
uint64_t kvi_commit_slot(kvi_slice slots, uint64_t node);

/** Time intervals that cover all pending expiries of values. They become
 *  kvi_commit_summary.expiries of the commit that is being built. */
typedef struct kvi_expiries {
    size_t count;
    uint8_t bytes[(KVI_COMMIT_SPANS_MAX + 1) * KVI_COMMIT_SPAN_LEN];
} kvi_expiries;

/** Initializes x with the previous commit's intervals of expiry times, but only those that end
 *  after time_ms. */
void kvi_expiries_init(kvi_expiries *x, kvi_slice previous, int64_t time_ms);
/** Extends the set of time intervals so that it covers expires_ms. If there are then too many
 *  intervals, the two closest are merged. */
void kvi_expiries_add(kvi_expiries *x, int64_t expires_ms);

/** Returns the time from which a read needs a newer commit, because a value may have expired;
 *  INT64_MAX if none will. The summary does not list each expiry, only time intervals that contain
 *  them. If the commit's time is inside such an interval, the next expiry is unknown, and the
 *  result is the commit's time plus slack_ms. */
int64_t kvi_commit_outdated_ms(const kvi_commit_summary *s, int64_t slack_ms);

#endif
