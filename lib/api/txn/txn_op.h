/*
 * The calls on keys within a transaction (txn_state.h). Their arguments have been checked, so the
 * store supports transactions, and the transaction belongs to it.
 */
#ifndef KVI_API_TXN_OP_H
#define KVI_API_TXN_OP_H

#include "api/key_op.h"

/** Runs a get, put, delete or addition in ask->op->txn. Fills or clears result, which may be
 *  NULL. sync_seq has the same meaning as the parameter `later` of kvi_api_answer_after_sync(). */
int kvi_api_txn_run(kv *db, const kvi_api_key_op *ask, kv_result *result, uint64_t *sync_seq)
    KVI_NODISCARD;

/** Returns whether a call in a transaction needs the snapshot, either because the call reads the
 *  physical key `key` from it, or because the call is the transaction's first read. A client must
 *  then set kv_txn.fetched before it runs the call. */
bool kvi_api_txn_reads_snapshot(const kvi_api_key_op *ask, kvi_slice key);

/** Deletes a range of the keyspace db in the transaction. If range is NULL, deletes all keys of
 *  db. */
int kvi_api_txn_delete_range(kv_txn *t, const kv *db, const kv_range *range) KVI_NODISCARD;

/** Begins to read several physical keys: the caller reads them from the engine at *seq and
 *  *now_ms. */
int kvi_api_txn_begin_reads(kv_txn *t, const kvi_slice *keys, size_t count, uint64_t *seq,
                            int64_t *now_ms) KVI_NODISCARD;
/** Ends one read of kvi_api_txn_begin_reads(), after the caller has dropped an expired value.
 *  Replaces the answer if the transaction has written the key. */
void kvi_api_txn_end_read(kv_txn *t, kvi_lsm_read *read);

/** Prepares for a blocking call that may read in the transaction t, which must have no request in
 *  flight. Before the first read, waits for the earlier requests that the snapshot must include
 *  (api/order.h). Only a KV_SERIALIZABLE member uses op, which may be NULL, and only at such a
 *  member can this function fail. */
int kvi_api_txn_follow(kv_txn *t, const kv_op *op) KVI_NODISCARD;

#endif
