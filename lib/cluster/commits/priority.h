/*
 * Fairness on a hot key. The sequencer's own node reads and commits sooner than any other, and
 * would win every conflict. So an origin that has lost a conflict gets a *claim* on the key. Writes
 * of other origins to that key wait until the claim ends, and the oldest claim goes first.
 *
 * 1. A claim ends when its origin commits a request that depends on the key, or after a short time,
 *    because the application need not try again.
 * 2. If the origin then loses on the same key again, its transaction is slow, and the time doubles.
 * 3. An origin has one claim at a time. Claims only delay requests, so losing one does no harm.
 *
 * Used by one thread at a time: the one that makes the commit.
 */
#ifndef KVI_COMMITS_PRIORITY_H
#define KVI_COMMITS_PRIORITY_H

#include "cluster/commits/commit_format.h"

#define KVI_CLAIMS_MAX   8u
#define KVI_CLAIM_NS     (10 * KVI_MS_NS) /* how long a first claim lasts, besides round trips */
#define KVI_CLAIM_MAX_NS (320 * KVI_MS_NS)

typedef struct kvi_priority {
    struct kvi_claim {
        uint64_t node; /* 0: the entry is free */
        kvi_buf key;
        uint64_t rank;     /* the claims on a key are served in this order */
        uint64_t hold_ns;  /* the claim's duration, from when it is the oldest on its key */
        uint64_t until_ns; /* when it ends; 0: it has delayed no request yet */
        bool ended;
    } claims[KVI_CLAIMS_MAX];
    uint64_t ranks;
    unsigned count; /* the number of claims that have not ended */
} kvi_priority;

void kvi_priority_init(kvi_priority *p, const kvi_mem *mem);
void kvi_priority_deinit(kvi_priority *p);

/** Gives a node a claim on the key on which it has lost a conflict. hold_ns is the duration of a
 *  first claim. */
void kvi_priority_lost(kvi_priority *p, uint64_t node, kvi_slice key, uint64_t hold_ns);
/** Shortens the claims that were made while network round trips took longer than now. hold_ns is
 *  the duration that a node's first claim on a key gets now. */
void kvi_priority_shorten(kvi_priority *p, uint64_t hold_ns);
/** Ends a node's claim if its admitted request, with these operations, depends on the claimed
 *  key. */
void kvi_priority_won(kvi_priority *p, uint64_t node, kvi_slice ops);
/** Returns until when a node's request must wait for another node's claim, or 0 if it need not. */
uint64_t kvi_priority_delay(kvi_priority *p, uint64_t node, kvi_slice ops, uint64_t now_ns);

#endif
