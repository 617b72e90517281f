/*
 * The implementation of a kv_inbox, to which a transport delivers the messages of a store.
 *
 * kv_deliver() checks its arguments and calls `deliver`. The node's mailbox implements it; a test
 * can do so, too, and receive messages without a node.
 */
#ifndef KVI_NODE_INBOX_H
#define KVI_NODE_INBOX_H

#include "system/base/base.h"

#define KVI_INBOX_ADDRESS_MAX 255u

/** The base struct. Each implementation of an inbox has it as its first field. */
struct kv_inbox {
    /** Implements kv_deliver(). from and message are not NULL, and len is at least 1. Called on the
     *  thread from which the transport delivers. */
    int (*deliver)(struct kv_inbox *inbox, const kv_peer *from, const void *message, size_t len);
    /** Implements kv_unreachable(), which has checked the address. May be NULL. */
    void (*note_unreachable)(struct kv_inbox *inbox, const char *address);
    /** Implements kv_connect_failed(), which has checked the arguments. May be NULL. */
    void (*connect_failed)(struct kv_inbox *inbox, const char *address, int err, const char *why);
    /** Implements kv_report_credential(), which has checked the role. May be NULL. */
    void (*credential)(struct kv_inbox *inbox, unsigned role, uint64_t ends);
};

#endif
