/*
 * Repeats a transaction; see the header.
 */
#include "transact.h"

#include <stdbool.h>

static int try_once(kv *db, transact_fn *attempt, void *user)
{
    kv_op op = KV_OP_INIT;
    int err = kv_txn_new(db, &op.txn);

    if (err == KV_OK)
        err = attempt(db, &op, user);
    if (err == KV_OK)
        err = kv_txn_commit(op.txn, NULL, NULL);
    kv_txn_free(op.txn);
    return err;
}

int transact(kv *db, transact_fn *attempt, void *user)
{
    bool uncertain = false;
    int err;

    while ((err = try_once(db, attempt, user)) == KV_ECONFLICT || err == KV_EUNCERTAIN)
        uncertain |= err == KV_EUNCERTAIN;
    return err < 0 && uncertain ? KV_EUNCERTAIN : err;
}
