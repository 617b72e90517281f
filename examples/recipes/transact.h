/*
 * Runs a function in a transaction until that commits, in a standalone store or a KV_SERIALIZABLE
 * cluster. Copy this file and transact.c into your program. They use only kv.h.
 */
#ifndef EXAMPLES_RECIPES_TRANSACT_H
#define EXAMPLES_RECIPES_TRANSACT_H

#include <kv.h>

/** Reads and writes with `op`, which names the transaction. KV_OK commits it. Any other code, which
 *  may be a positive one of the program, discards its writes. */
typedef int transact_fn(kv *db, const kv_op *op, void *user);

/** Repeats `attempt` after KV_ECONFLICT and KV_EUNCERTAIN, and otherwise returns its code or that
 *  of the commit. An uncertain commit may have taken effect. So the function must read a key that
 *  it writes, and recognize its own work by that: then at most one attempt takes effect. If a
 *  later attempt fails with a code of libkv, the result is KV_EUNCERTAIN. */
int transact(kv *db, transact_fn *attempt, void *user);

#endif
