/*
 * The iterator of a transaction (txn_state.h): it merges the transaction's writes with an engine
 * iterator over the snapshot, and adds the key ranges that it moves over to the transaction's read
 * set.
 *
 * 1. Each move sees the writes that the transaction has made by then.
 * 2. The keys from the start of a move up to the returned entry count as read, except those that
 *    the transaction has written. Keys that the engine's iterator has read beyond that entry do not
 *    count.
 * 3. A failed move leaves the position unchanged.
 * 4. After the transaction has ended, moves and seeks fail. The last entry stays valid.
 *
 * Keys are physical. The caller owns the engine's iterator, and moves it only through this one.
 */
#ifndef KVI_API_TXN_ITER_H
#define KVI_API_TXN_ITER_H

#include "api/store.h"

typedef struct kvi_api_txn_iter kvi_api_txn_iter;

/** Makes an unpositioned iterator within b. The caller opens the engine's iterator with the same
 *  bounds, at the transaction's snapshot. Fails with KV_ENOMEM or KV_EBUSY. */
int kvi_api_txn_iter_new(kv_txn *t, const kvi_lsm_bounds *b, kvi_api_txn_iter **out) KVI_NODISCARD;
/** Frees the iterator, which may be NULL. */
void kvi_api_txn_iter_free(kvi_api_txn_iter *it);

/** Returns the transaction, or NULL if that has ended. */
kv_txn *kvi_api_txn_iter_txn(const kvi_api_txn_iter *it);

/** Makes the iterator unpositioned again. */
int kvi_api_txn_iter_rewind(kvi_api_txn_iter *it) KVI_NODISCARD;

/** An iterator over a transaction's snapshot. It is either an engine iterator or a client's cursor.
 *  Its functions work like kvi_lsm_iter_next(), kvi_lsm_iter_prev() and kvi_lsm_iter_seek(). */
typedef struct kvi_api_walk {
    void *self;
    int (*move)(void *self, bool reverse, kvi_lsm_entry *out);
    int (*seek)(void *self, kvi_slice key);
} kvi_api_walk;

/** These two functions work like `move` and `seek` of kvi_api_walk. If walk->move returns
 *  KVI_AGAIN, the move returns KVI_AGAIN too, and its next attempt continues after the keys that
 *  were skipped. */
int kvi_api_txn_iter_move(kvi_api_txn_iter *it, const kvi_api_walk *walk, bool reverse,
                          kvi_lsm_entry *out) KVI_NODISCARD;
int kvi_api_txn_iter_seek(kvi_api_txn_iter *it, kvi_slice key) KVI_NODISCARD;

#endif
