/*
 * The order of the calls of a store, in every layout and mode:
 *
 *     A call takes effect after each earlier submitted request that has a key in common with it,
 *     unless both only read.
 *
 * A blocking call has ended before its thread makes the next one. So each key sees the calls of a
 * thread in the order in which they were made. A call on a range counts as one on each key of that
 * range. A snapshot, a transaction and a maintenance call count as calls on all keys of the store.
 * A call may wait for more requests than these, but never for a callback.
 *
 * A standalone store runs its submitted requests one after the other, and decides which gets and
 * blocking calls may overtake that queue (ordered/overtake.c). A node runs its requests
 * concurrently, and decides which requests must wait (cluster/jobs/order.h). In a node, blocking
 * calls are requests too, so they wait in the same way.
 *
 * A call *follows* the requests that must take effect before it. The kvi_api_follow…() functions
 * block until those requests have run, so callbacks must not use these functions.
 */
#ifndef KVI_API_ORDER_H
#define KVI_API_ORDER_H

#include "api/layout.h"

/** Called before a call that accesses all keys. Waits for the submitted requests that must take
 *  effect before that call. */
static inline void kvi_api_follow(kvi_api_store *s, enum kvi_api_access access)
{
    s->layout->follow(s, access);
}

/** Returns whether a standalone store may have a submitted request that must run before this kind
 *  of call. */
static inline bool kvi_api_has_earlier(const kvi_api_store *s, enum kvi_api_access access)
{
    return KVI_UNLIKELY(s->runner.newest[access] > s->runner.steps.ran);
}

/** Waits for the submitted requests of a standalone store that must run before a call on this
 *  physical key. */
static inline void kvi_api_follow_key(kvi_api_store *s, kvi_slice key, enum kvi_api_access access)
{
    if (kvi_api_has_earlier(s, access))
        kvi_api_runner_follow_key(s, key, access);
}

/** Returns true if this access to the key need not wait for any earlier submitted request, so that
 *  kvi_api_follow_key() would return at once. */
static inline bool kvi_api_key_is_free(kvi_api_store *s, kvi_slice key, enum kvi_api_access access)
{
    return !kvi_api_has_earlier(s, access) || kvi_api_runner_is_past_key(s, key, access);
}

#endif
