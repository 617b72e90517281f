/*
 * Submits one request and waits for it, so that a test of a blocking call can draw the submitted
 * form instead. One thread for each kvt_awaited.
 */
#ifndef KVT_AWAITED_H
#define KVT_AWAITED_H

#include "system/os/event.h"

/** Zeroed at first, except for the settings. */
typedef struct kvt_awaited {
    /* Settings. step lets the store run for a moment; NULL: another thread runs the callbacks. */
    kv *db;
    void (*step)(void *user);
    void *user;
    uint64_t limit; /* of the pages of kvt_await_entry() */
    /* A copy of the last answer, without its context. Its values are in `entries`. */
    kv_result result;
    kv_entry *entries;
    /* private */
    uint32_t taken;
    bool pages, ended;
    kvi_os_event event;
} kvt_awaited;

/** Returns the error of kv_submit(), or the code that the callback has received. */
int kvt_await(kvt_awaited *a, const kv_request *q);

/** Work like kv_batch_commit(), and like kv_txn_commit() with this durability. */
int kvt_await_batch(kvt_awaited *a, kv_batch *batch, const kv_op *op);
int kvt_await_commit(kvt_awaited *a, kv_txn *txn, uint8_t durability);

/** Returns the next entry of the last page, or of a new one. call: KV_REQUEST_NEXT or
 *  KV_REQUEST_PREV. The entry is valid until the next call. */
int kvt_await_entry(kvt_awaited *a, kv_iter *it, uint8_t call, kv_entry *e);

/** Frees the last answer. */
void kvt_awaited_clear(kvt_awaited *a);

/** A callback for kv_submit() that stores the code of the request in the int at user. */
static inline void kvt_keep_code(void *user, uint64_t id, int err, const kv_result *result)
{
    (void)id, (void)result;
    *(int *)user = err;
}

#endif
