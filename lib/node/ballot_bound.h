/*
 * Stores the bound below which this replica promises ballots without a sync
 * (replica/ballot_floor.h), as one of the node's own records. A node that has never voted on a
 * register has no such record.
 *
 * Functions of the node's owner thread.
 */
#ifndef KVI_NODE_BALLOT_BOUND_H
#define KVI_NODE_BALLOT_BOUND_H

#include "identity/identity.h"

typedef struct kvi_ballot_bound {
    kvi_identity *identity;
    kvi_record_write write; /* its bytes are the newest record; empty: there is none */
    uint32_t written;       /* the bound in these bytes, durable or not */
    bool busy;
} kvi_ballot_bound;

void kvi_ballot_bound_init(kvi_ballot_bound *b, kvi_identity *identity);
/** No write may be in progress. */
void kvi_ballot_bound_deinit(kvi_ballot_bound *b);

/** Makes the stored bound the floor of this session. May wait for the disk. KV_ECORRUPT, KV_EIO,
 *  KV_ENOMEM. */
int kvi_ballot_bound_open(kvi_ballot_bound *b, kvi_lsm *lsm) KVI_NODISCARD;

/** Writes a higher bound, and sets kvi_cluster.ballots.bound when it is durable. Does nothing while
 *  another one is being written, or if this one was tried before. */
void kvi_ballot_bound_raise(kvi_ballot_bound *b, uint32_t bound);

#endif
