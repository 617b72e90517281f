/*
 * The side of a watch in a placed store; see watch.h for the contract.
 */
#include "api/watch.h"

int kvi_api_placed_watch_open(kv_watch *w)
{
    (void)w;
    return kvi_error_set(KV_ENOTSUP, "this store has no watches");
}
