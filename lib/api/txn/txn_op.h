/*
 * The calls on keys within a transaction (txn_state.h). Their arguments have been checked, so the
 * store is ordered, and the transaction belongs to it.
 */
#ifndef KVI_API_TXN_OP_H
#define KVI_API_TXN_OP_H

#include "api/key_op.h"

/** Runs a get, put, delete or addition in ask->op->txn. Fills or clears result, which may be
 *  NULL. sync_seq is as `later` in kvi_api_answer_after_sync(). */
int kvi_api_txn_run(kv *db, const kvi_api_key_op *ask, kv_result *result, uint64_t *sync_seq)
    KVI_NODISCARD;

/** Returns whether such a call reads its physical key from the snapshot, or takes that. At a
 *  client, kv_txn.fetched then has to have the answer. */
bool kvi_api_txn_reads_snapshot(const kvi_api_key_op *ask, kvi_slice key);

/** Deletes a range of db; NULL: all its keys. */
int kvi_api_txn_delete_range(kv_txn *t, const kv *db, const kv_range *range) KVI_NODISCARD;

/** Begins to read several physical keys: the caller reads them from the engine at *seq and
 *  *now_ms. */
int kvi_api_txn_begin_reads(kv_txn *t, const kvi_slice *keys, size_t count, uint64_t *seq,
                            int64_t *now_ms) KVI_NODISCARD;
/** Ends one of these reads, from which an expired value was dropped. Replaces its answer if the
 *  transaction has written the key. */
void kvi_api_txn_end_read(kv_txn *t, kvi_lsm_read *read);

/** For a blocking call that may read in an idle transaction. If that is its first read, waits for
 *  the earlier requests that its snapshot must have (api/order.h). Only a KV_SERIALIZABLE member
 *  uses op, which may be NULL, and can fail. */
int kvi_api_txn_follow(kv_txn *t, const kv_op *op) KVI_NODISCARD;

#endif
