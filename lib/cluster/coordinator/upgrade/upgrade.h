/*
 * The writes of a cluster that still has nodes or clients of 0.5.0. That release does not know
 * PREPARE: its origins forward a whole write to a primary, which makes the version. Only
 * dispatch/coordinator.c calls the code in this folder. The code is needed only while upgrades from
 * 0.5.0 are supported.
 *
 * 1. While a reachable primary of a key runs 0.5.0, the first such primary makes all versions of
 *    the key, so that concurrent puts still replace each other. This node forwards its writes there
 *    (forward.c). No other node takes over such a write, so it is uncertain if that primary fails.
 * 2. A write that 0.5.0 forwards to this node runs here like one of this node's own, at most once
 *    (serve.c). If the origin has reserved the right to retry the write at another node, the origin
 *    must first give up that right.
 * 3. A primary of 0.5.0 may *offer* a version that it has made. This node refuses an offer that
 *    would bypass it, and the primary then forwards its write instead. All other offers are
 *    accepted, because otherwise their sender would turn concurrent puts into siblings. Only the
 *    APPLY_ACK confirms such a version.
 * 4. This node does not remember offers. So it never lets an origin retry a write elsewhere.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_COORDINATOR_UPGRADE_H
#define KVI_COORDINATOR_UPGRADE_H

#include "cluster/coordinator/impl.h"
#include "cluster/coordinator/upgrade/dedup.h"

typedef struct kvi_upgrade {
    void (*begin)(kvi_coordinator *c, kvi_request *request);
    kvi_dedup *dedup;
    size_t served_bytes; /* the memory of the writes that run for other nodes */
    kvi_map forwards;    /* sequence number -> the kvi_job that waits for the answer */
    uint64_t next_seq;   /* 0: nothing was forwarded yet */
    uint64_t least_seq;  /* a lower bound of the sequence numbers in `forwards` */
} kvi_upgrade;

/** Sets c->upgrade and c->divert. `begin` starts a forwarded write. Fails with KV_ENOMEM. */
int kvi_upgrade_open(kvi_coordinator *c, const kvi_mem *mem,
                     void (*begin)(kvi_coordinator *c, kvi_request *request)) KVI_NODISCARD;
void kvi_upgrade_close(kvi_coordinator *c);
/** Handles a message that exists only for compatibility with nodes of release 0.5.0. Returns false
 *  for any other message. */
bool kvi_upgrade_receive(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                         const kvi_wire_message *m);

#endif
