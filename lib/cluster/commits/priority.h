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
/* How long a node's first priority claim on a key lasts, in addition to round trips. */
#define KVI_CLAIM_NS     (10 * KVI_MS_NS)
#define KVI_CLAIM_MAX_NS (320 * KVI_MS_NS)

typedef struct kvi_priority {
    struct kvi_claim {
        uint64_t node; /* 0: the entry is free */
        kvi_buf key;
        uint64_t rank; /* the claims on a key are served in this order */
        /* How long the claim lasts, counted from when it becomes the oldest claim on its key. */
        uint64_t hold_ns;
        uint64_t until_ns; /* when the claim ends; 0: the claim has delayed no request yet */
        bool ended;
    } claims[KVI_CLAIMS_MAX];
    uint64_t ranks;
    unsigned count; /* the number of claims that have not ended */
} kvi_priority;

void kvi_priority_init(kvi_priority *p, const kvi_mem *mem);
void kvi_priority_deinit(kvi_priority *p);

/** Gives a node temporary priority (a claim) on a key on which it has lost a conflict. hold_ns is
 *  the duration of the node's first claim on the key. */
void kvi_priority_lost(kvi_priority *p, uint64_t node, kvi_slice key, uint64_t hold_ns);
/** Shortens the claims that were made when network round trips were slower. hold_ns is the current
 *  duration of a node's first claim on a key. */
void kvi_priority_shorten(kvi_priority *p, uint64_t hold_ns);
/** Called when a node's request with these operations is admitted to a commit. Ends the node's
 *  claim if the request depends on the claimed key. */
void kvi_priority_won(kvi_priority *p, uint64_t node, kvi_slice ops);
/** Returns the time until which a node's request must wait because another node has priority on one
 *  of its keys. Returns 0 if it need not wait. */
uint64_t kvi_priority_delay(kvi_priority *p, uint64_t node, kvi_slice ops, uint64_t now_ns);

#endif
