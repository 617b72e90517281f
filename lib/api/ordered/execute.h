/*
 * Runs one submitted request of a standalone store, on the thread that has taken it.
 *
 * Requests run one after the other, with two exceptions. First, after a slow request the runner
 * prefetches what the following requests will read, so that their disk reads overlap. Second, while
 * the first request waits, later gets overtake it if they need no disk read. Such a get returns
 * what it would have returned without overtaking.
 */
#ifndef KVI_API_EXECUTE_H
#define KVI_API_EXECUTE_H

#include "api/object.h"

/** After running requests for this long, the worker turns to syncs and flushes. */
#define KVI_API_WORKER_SLICE_NS (10 * KVI_MS_NS)
/* A request that takes longer than this has probably waited for the disk. */
#define KVI_API_SLOW_NS         (50 * KVI_US_NS)

/* overtake.c */

/** Records the keys of a call that has just joined the queue, so that later calls with conflicting
 *  keys do not run before it. Requires calls.lock. */
void kvi_api_overtake_note(kvi_api_store *s, kvi_api_submitted *call);
/** Records a read of all keys, which later writes must not overtake. `ticket` is the ticket of the
 *  newest submitted request. Requires calls.lock. */
void kvi_api_overtake_note_reader(kvi_api_store *s, uint64_t ticket);
/** Returns the ticket of the last request that must run before a blocking call on a physical
 *  key. */
uint64_t kvi_api_overtake_ticket(kvi_api_store *s, kvi_slice key, enum kvi_api_access access);
/** Waits while another thread tries to answer the first request of the queue from memory. The
 *  caller owns the runner. */
void kvi_api_overtake_await_try(kvi_api_store *s);
/** Answers, from memory, the gets that need not wait for earlier queued requests. Stops at the
 *  monotonic time end_ns, but tries at least one get. */
void kvi_api_overtake(kvi_api_store *s, uint64_t end_ns);
/** Returns whether kvi_api_overtake() has work. */
bool kvi_api_may_overtake(kvi_api_store *s);

/* read_ahead.c */

/** Prefetches the data that the first queued calls will read. Waits for the disk only to open
 *  tables. The caller owns the runner. */
void kvi_api_read_ahead(kvi_api_store *s);

/** Starts the next disk read that a call needs, without waiting. Returns true if the call needs no
 *  disk read. */
bool kvi_api_prefetch(kvi_api_submitted *call);

/** For a call on one key, returns that key with its keyspace prefix. */
static inline kvi_slice kvi_api_key_of(const kvi_api_submitted *call)
{
    return kvi_slice_of(call + 1, call->space.prefix_len + call->ask.key.len);
}

/** Returns whether the call is a get outside a transaction. */
static inline bool kvi_api_is_plain_get(const kvi_api_submitted *call)
{
    return call->ask.call == KV_REQUEST_GET && !call->op.txn;
}

/** Returns whether the call may write to the engine. A write request that has a snapshot no longer
 *  writes. It has already failed with a conflict, and only reads the value for
 *  KV_RETURN_CURRENT. */
static inline bool kvi_api_is_write(const kvi_api_submitted *call)
{
    return call->ask.call != KV_REQUEST_GET && !kvi_api_is_page(call->ask.call) && !call->op.txn &&
           !call->op.snapshot;
}

/** Returns whether a single-key call has to read its key. */
static inline bool kvi_api_reads_key(const kvi_api_submitted *call)
{
    return call->ask.call == KV_REQUEST_GET || call->ask.call == KV_REQUEST_ADD ||
           call->ask.call == KV_REQUEST_TOUCH || call->op.condition != KV_ALWAYS ||
           call->op.context.len > 0;
}

/** Removes a call from its queue, so that it can no longer be canceled. Requires calls.lock. */
static inline kvi_api_submitted *kvi_api_runner_take_one(kvi_api_submitted *call)
{
    kvi_list_remove(&call->link);
    kvi_list_remove(&call->ordered.candidate);
    atomic_store_explicit(&call->state, KVI_API_SUBMITTED_RUNNING, memory_order_relaxed);
    return call;
}

/** Runs the call, but does not wait for a sync. If the call needs one, call->ordered.sync_seq
 *  receives the sequence number to sync. `later` is NULL unless the call writes. `later` and the
 *  return value are as in kvi_api_ordered_write(). */
KVI_NODISCARD static inline int kvi_api_execute(kvi_api_submitted *call,
                                                kvi_api_deferred_write *later)
{
    kvi_api_object *o = kvi_api_object_of(call);

    if (o)
        return o->ops->run(call, later);
    if (later)
        return kvi_api_ordered_write(&call->space, &call->ask, later, &call->ordered.result,
                                     &call->ordered.sync_seq);
    return kvi_api_ordered_get(&call->space, &call->ask, false, &call->ordered.result,
                               &call->ordered.sync_seq);
}

/** Updates the statistics for a call, and ends it. It must be a call that has run and is on no
 *  list. A call that needs a sync ends only after that sync. Batches, iterators and transactions
 *  count their own calls. */
static inline void kvi_api_execute_end(kvi_api_submitted *call, int err)
{
    kvi_api_store *s = call->space.store;

    if (call->ordered.sync_seq > 0) {
        kvi_api_step_sync_await(call, err);
        return;
    }
    if (kvi_api_is_plain_get(call))
        kvi_api_count_get(kvi_api_own_shard(&s->counters), err);
    else if (!err && !kvi_api_object_of(call))
        kvi_api_count_write(s, &call->ask);
    kvi_api_submitted_end_ordered(call, err);
}

/** Runs and ends a plain get if it can be answered without the disk. Otherwise returns false. */
static inline bool kvi_api_execute_in_memory(kvi_api_submitted *call)
{
    int err = kvi_api_ordered_get(&call->space, &call->ask, true, &call->ordered.result,
                                  &call->ordered.sync_seq);

    if (err != KVI_AGAIN)
        kvi_api_execute_end(call, err);
    return err != KVI_AGAIN;
}

#endif
