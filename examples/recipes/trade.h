/*
 * A trade changes two keys of a strong keyspace (KV_STRONG) together. Copy this file and trade.c
 * into your program. They use only kv.h, and keep no state. trading.c shows their use.
 *
 * 1. Both keys change or neither, once, and only if neither was written since it was read. That
 *    holds whenever hosts or nodes stop.
 * 2. There is no lock, clock or cleaner. A host that has stopped blocks no other.
 * 3. After an error other than KV_EUNCERTAIN, the bytes of both keys are unchanged by the call.
 *    Begin again with the gets. Competing hosts can undo each other's attempts (KV_ECONFLICT), so
 *    pause for a random time first.
 *
 * Use the keys only through these functions, and never delete them. Two gets are no snapshot. A
 * trade does not survive the loss of an acknowledged write, or a restore from dumps or checkpoints
 * that were taken during trades.
 *
 * The functions block, and return the codes of kv_get() and kv_put(). Three codes are their own,
 * and have no kv_error_detail(): KV_EFORMAT (other code has written a key), KV_ENOENT (the other
 * key of an unfinished trade was deleted) and KV_EINVAL (a value was not read, or a and b have the
 * same key).
 */
#ifndef EXAMPLES_RECIPES_TRADE_H
#define EXAMPLES_RECIPES_TRADE_H

#include <kv.h>

/** One version of a key. It may be used for any number of gets, and must not be copied. */
typedef struct trade_value {
    kv_slice key;   /* borrowed from the caller of the get; empty after a failed get */
    kv_slice bytes; /* the host's value; valid until the next get or trade_value_free() */
    kv_result read;
} trade_value;

/* clang-format off */
#define TRADE_VALUE_INIT {{NULL, 0}, {NULL, 0}, KV_RESULT_INIT}
/* clang-format on */

/** Releases the memory of a value. Call it before the store is closed. */
void trade_value_free(trade_value *value);

/** Creates a key without expiry. KV_ECONFLICT: it exists. KV_ENOTSUP: the keyspace is KV_AP. */
int trade_create(kv *strong, kv_slice key, kv_slice bytes);

/** Reads a key. If a trade of the key is unfinished, completes or cancels it first, so the caller
 *  needs the right to write. */
int trade_get(kv *strong, kv_slice key, trade_value *out);

/** Reads the two keys of a trade, in the order that lets a repeated trade succeed. */
int trade_get_both(kv *strong, kv_slice key_a, trade_value *a, kv_slice key_b, trade_value *b);

/** Changes one key. KV_ECONFLICT: it was written since it was read. */
int trade_put(kv *strong, const trade_value *read, kv_slice bytes);

/** Changes both keys. KV_ECONFLICT: one was written since it was read. KV_EUNCERTAIN: both may
 *  change. The next successful get of b ends that doubt for good. To learn the outcome from that
 *  get, put a receipt into new_b, such as the number of the order. */
int trade_commit(kv *strong, const trade_value *a, kv_slice new_a, const trade_value *b,
                 kv_slice new_b);

#endif
