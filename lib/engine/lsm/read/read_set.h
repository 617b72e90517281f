/*
 * A read set: the keys and gaps that a transaction has read from its snapshot. A write can depend
 * on it, and then takes effect only if all those reads would still find the same versions (Kung,
 * Robinson, "On Optimistic Methods for Concurrency Control", 1981). That takes three steps:
 *
 * 1. An observer (observer.h) is registered. It marks the set stale if a write that is published
 *    from then on *meets* the set, which means that the write puts or deletes one of the set's
 *    keys. A range delete counts, too.
 * 2. Without a lock, the current state is compared with the snapshot. That covers the writes that
 *    were published before step 1.
 * 3. Under `write_lock` the write is reserved, unless the set is stale, a write that is reserved
 *    but not published meets the set, or a value that was read has expired.
 *
 * So every write with a lower sequence has been checked, and no writer waits for a comparison. A
 * write that meets the set may fail, or change nothing. Hence only step 2 finds conflicts, and a
 * refusal in step 3 means that all steps are repeated.
 *
 * One thread at a time. Keys are not added between kvi_lsm_read_set_check() and
 * kvi_lsm_read_set_clear().
 */
#ifndef KVI_LSM_READ_SET_H
#define KVI_LSM_READ_SET_H

#include "engine/lsm/observer.h"
#include "system/base/key_map.h"

/** This value of kvi_lsm_precondition.slot means that the precondition is a read set. */
#define KVI_LSM_PRECONDITION_READS UINT32_MAX

/** A read set. Its address must not change. */
typedef struct kvi_lsm_read_set {
    /* A snapshot for the set to use instead of taking its own, or NULL. The owner may set this
     * while the set has no snapshot yet. The snapshot must be taken before the first read, and must
     * last until the set is cleared. */
    const kvi_lsm_snapshot *borrowed;
    /* private to the engine */
    kvi_lsm *lsm;
    kvi_key_map spans;
    kvi_lsm_snapshot snapshot;
    bool has_snapshot;
    int64_t expires_ms; /* earliest expiry of the values that were read; 0: none */
    kvi_buf scratch;
    /* While the observer is registered, `write_lock` protects the fields below. */
    kvi_lsm_observer observer;
    bool registered, stale;
    uint64_t awaited; /* sequence of the unpublished write that has blocked the commit; 0: none */
} kvi_lsm_read_set;

/** Makes an empty set, which will store its keys in pool. Does not allocate. */
void kvi_lsm_read_set_init(kvi_lsm_read_set *r, kvi_lsm *l, kvi_key_pool *pool);
void kvi_lsm_read_set_deinit(kvi_lsm_read_set *r);
/** Empties the set, and drops its snapshot. Call it before clearing the memory pool that holds the
 *  set's keys. */
void kvi_lsm_read_set_clear(kvi_lsm_read_set *r);

/** Returns the snapshot. The snapshot is taken at the first call. */
const kvi_lsm_snapshot *kvi_lsm_read_set_snapshot(kvi_lsm_read_set *r);

static inline uint64_t kvi_lsm_read_set_seq(kvi_lsm_read_set *r)
{
    return kvi_lsm_read_set_snapshot(r)->seq;
}

/** These two functions add a key, or the range from <= key < to, to the read set, after it was read
 *  from the set's snapshot. `from` must be below `to`. Both fail like kvi_key_pool_take(). */
int kvi_lsm_read_set_add_key(kvi_lsm_read_set *r, kvi_slice key) KVI_NODISCARD;
int kvi_lsm_read_set_add(kvi_lsm_read_set *r, kvi_slice from, kvi_slice to) KVI_NODISCARD;
/** Adds the expiry of a value that was read; 0: it has none. */
void kvi_lsm_read_set_add_expiry(kvi_lsm_read_set *r, int64_t expires_ms);

/** Reads a key from the snapshot like kvi_lsm_get_value(), at the snapshot's time, and adds the key
 *  to the set. If copy is NULL, a small value is valid until the next call on the set. */
int kvi_lsm_read_set_get(kvi_lsm_read_set *r, kvi_slice key, kvi_buf *copy, kvi_lsm_value *out)
    KVI_NODISCARD;

/** Validates the read set. Registers its observer of writes, compares the current state with its
 *  snapshot, and gives w the precondition that kvi_lsm_write_ops() checks. Returns KV_OK,
 *  KV_ECONFLICT, or the error of a read. */
int kvi_lsm_read_set_check(kvi_lsm_read_set *r, kvi_lsm_write *w) KVI_NODISCARD;

/** After KVI_STALE, returns the sequence of the unpublished write that conflicts with the read set,
 *  or 0 if the commit was refused for another reason. Until that write has ended
 *  (kvi_lsm_await_write()), another attempt would be refused again. */
static inline uint64_t kvi_lsm_read_set_blocker(const kvi_lsm_read_set *r)
{
    return r->awaited;
}

/** Checks that the reads would find the same versions now, for a commit without writes. Returns
 *  like kvi_lsm_read_set_check(). Sets *seq to the sequence of the set's snapshot, or to 0 if it
 *  has none. */
int kvi_lsm_read_set_compare(kvi_lsm_read_set *r, uint64_t *seq) KVI_NODISCARD;

/** Returns whether the write that depends on this read set may proceed. It may if no other write
 *  has touched the set's keys since the check began, and no value that was read has expired.
 *  Requires `write_lock`. */
bool kvi_lsm_read_set_holds(kvi_lsm_read_set *r);

#endif
