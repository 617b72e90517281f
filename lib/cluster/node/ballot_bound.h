/*
 * Stores the ballot bound (replica/acceptor/ballot_floor.h) as one of the node's own records. This
 * replica promises Paxos ballots below the bound without a sync, and refuses them all after a
 * restart. A node that has never voted on a register has no such record.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_NODE_BALLOT_BOUND_H
#define KVI_NODE_BALLOT_BOUND_H

#include "cluster/identity/identity.h"

typedef struct kvi_ballot_bound {
    kvi_identity *identity;
    kvi_record_write write; /* holds the newest encoded record; empty if there is none */
    /* The ballot bound in the newest record that was written, whether or not it is durable yet. */
    uint32_t written;
    bool busy;
    uint64_t retry_ns; /* after a failure, no write begins before this time */
    kvi_unwritten unwritten;
} kvi_ballot_bound;

void kvi_ballot_bound_init(kvi_ballot_bound *b, kvi_identity *identity);
/** Frees the memory of b. No write may be in progress. */
void kvi_ballot_bound_deinit(kvi_ballot_bound *b);

/** Reads the stored bound on Paxos ballots. This session refuses all ballots below the bound. May
 *  wait for the disk. KV_ECORRUPT, KV_EIO, KV_ENOMEM. */
int kvi_ballot_bound_open(kvi_ballot_bound *b, kvi_lsm *lsm) KVI_NODISCARD;

/** Writes a higher bound for Paxos ballots to disk, and sets kvi_cluster.ballots.bound when it is
 *  durable. Does nothing while another bound is being written, or within a second of a failed
 *  write, so the caller must retry. */
void kvi_ballot_bound_raise(kvi_ballot_bound *b, uint32_t bound);

#endif
