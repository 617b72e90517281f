/*
 * Delivers messages to the modules of a replica without a network.
 */
#ifndef KVT_SUPPORT_RECEIVE_H
#define KVT_SUPPORT_RECEIVE_H

#include "cluster/node/replication.h"

/** Calls the node's handler for a message that is meant for these modules, as if the member `from`
 *  had sent it. r need not belong to a node. */
void kvt_receive(kvi_replication *r, uint64_t from, const kvi_wire_message *m);

#endif
