/*
 * The handlers of messages: the functions that the rows of wire/kinds.h name. A handler passes a
 * message to the module that it is for. The caller has checked that the sender is allowed to send
 * the message (senders.h). Sender and message are borrowed for the call.
 *
 * handlers.c defines them, except that of FRAGMENT, which is in receive.c. They run on the node's
 * owner thread.
 */
#ifndef KVI_NODE_HANDLERS_H
#define KVI_NODE_HANDLERS_H

#include "cluster/node/senders.h"

typedef void kvi_node_handler(kvi_node *n, const kvi_sender *from, const kvi_wire_message *m);

#define KVI_NODE_DECLARE_HANDLER(number, name, type, member, codec, handler, ...) \
    kvi_node_handler handler;
KVI_WIRE_TABLE(KVI_NODE_DECLARE_HANDLER)

/** Calls the handler of a message, whose kind is known. Defined in receive.c. */
kvi_node_handler kvi_node_handle;

#endif
