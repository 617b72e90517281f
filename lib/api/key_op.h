/*
 * The checked arguments of a get, put, delete, addition or touch. Blocking calls and submitted
 * requests share this form; from there on, each kind of store (layout) takes its own path.
 *
 *     op.c          the public calls: have the arguments checked, then call one of
 *     ordered_op.c    the engine, in the caller's thread
 *     placed_op.c     the node's coordinator, by a request to the owner thread
 */
#ifndef KVI_API_KEY_OP_H
#define KVI_API_KEY_OP_H

#include "api/store.h"

/** A call on one key. Its bytes are borrowed from the caller, or owned by a kvi_api_submitted. */
typedef struct kvi_api_key_op {
    uint8_t call;         /* KV_REQUEST_… */
    kvi_slice key, value; /* for kv_add(), `value` holds the delta (base/number.h) */
    const kv_op *op;      /* NULL: all defaults */
} kvi_api_key_op;

/** Returns whether a KV_REQUEST_… is a call on one key. */
static inline bool kvi_api_is_on_key(uint8_t call)
{
    return (call >= KV_REQUEST_GET && call <= KV_REQUEST_ADD) || call == KV_REQUEST_TOUCH;
}

/** Returns whether a KV_REQUEST_… asks for a page of an iterator. */
static inline bool kvi_api_is_page(uint8_t call)
{
    return call == KV_REQUEST_NEXT || call == KV_REQUEST_PREV;
}

/** Checks the arguments of a call on db. `also` has the fields of kv_op (KVI_API_OP_…) that only
 *  the blocking form of the call supports, or is 0. */
int kvi_api_check_key_op(const kv *db, const kvi_api_key_op *ask, unsigned also) KVI_NODISCARD;

/** Returns true if a write that has failed with err has filled its result (KV_RETURN_CURRENT). */
static inline bool kvi_api_keeps_result(const kvi_api_key_op *ask, int err)
{
    return err == KV_ECONFLICT && ask->op && (ask->op->flags & KV_RETURN_CURRENT);
}

/** Returns true if err is the normal outcome of a read in a transaction. As for any read in a
 *  transaction, the result then gets no context, not even the special context that marks a failed
 *  call. err is tested first, because op may be invalid after other codes. */
static inline bool kvi_api_has_read_in_txn(const kvi_api_key_op *ask, int err)
{
    return ((err == KV_ENOTFOUND && ask->call == KV_REQUEST_GET) ||
            kvi_api_keeps_result(ask, err)) &&
           ask->op && ask->op->txn;
}

/** Counts an acknowledged write, in a standalone store or a cluster node. An addition or a touch
 *  counts as a put. */
void kvi_api_count_write(kvi_api_store *s, const kvi_api_key_op *ask);

/* ordered_op.c: db's store is standalone, and the arguments have been checked. result may be NULL.
 * After a failure other than KV_ENOTFOUND the caller clears the result, unless
 * kvi_api_keeps_result(). */

/** Runs a get. With memory_only (see kvi_lsm_get), it returns KVI_AGAIN instead of reading the
 *  disk. If sync_seq is NULL, it waits until the version that it has read is synced. Otherwise the
 *  caller must sync up to *sync_seq before it answers. */
int kvi_api_ordered_get(kv *db, const kvi_api_key_op *ask, uint8_t memory_only, kv_result *result,
                        uint64_t *sync_seq) KVI_NODISCARD;

/** Runs a write. On KV_OK it is readable, and result is filled. If sync_seq is NULL, a durable
 *  write is on disk on return, and a durable put or delete is on disk before any reader sees it.
 *  Otherwise the caller must sync up to *sync_seq, unless that is 0, before it reports any outcome.
 *  If the argument `later` is NULL, the call waits during a write stall. Otherwise it never sleeps,
 *  and returns KVI_PENDING as kvi_api_try_write() does. */
int kvi_api_ordered_write(kv *db, const kvi_api_key_op *ask, kvi_api_deferred_write *later,
                          kv_result *result, uint64_t *sync_seq) KVI_NODISCARD;

/** Checks that the causal context, if the call has one, belongs to this key. Runs before the write
 *  begins. */
int kvi_api_ordered_check_context(const kv *db, const kvi_api_key_op *ask) KVI_NODISCARD;

#endif
