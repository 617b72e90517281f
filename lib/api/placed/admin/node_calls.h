/*
 * Declarations shared by kv_cluster_health() and the calls that run on other nodes (node_calls.c).
 * They may be used on any thread that may wait for the node.
 */
#ifndef KVI_API_NODE_CALLS_H
#define KVI_API_NODE_CALLS_H

#include "api/placed/placed.h"

/** Runs count calls concurrently, and waits until all have ended. Sets their `done` and `user`.
 *  count is not 0. */
void kvi_api_node_calls_run(kvi_api_store *s, kvi_remote_call *calls, size_t count);

#endif
