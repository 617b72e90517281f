/*
 * Relayed comparisons: a node that fetches partitions (incoming.h) may be unable to reach an old
 * owner, because a single link is broken. It then asks another old owner of the partition to
 * compare with the unreached one.
 *
 * 1. The request (COMPARE) names the epoch of the plan. All members have adopted the plan by then,
 *    so each new write also goes to the new owners. The asked owner answers (COMPARED) once it has
 *    fetched all earlier writes of the unreached owner.
 * 2. So the new owner has everything once it has compared with the asked owner after that answer.
 * 3. For an owner that no node reaches, the plan waits.
 * 4. Owner A *covers* owner B once A has fetched the data of B. The new owner must still compare
 *    with A, or with an owner that covers A by a later relay. So an answer from A cancels earlier
 *    answers that cover A. Otherwise two owners could each count as covered by the other, and the
 *    new owner would compare with neither.
 *
 * incoming.c and the node use this module. It runs on the node's owner thread.
 */
#ifndef KVI_REBALANCE_RELAY_H
#define KVI_REBALANCE_RELAY_H

#include "cluster/antientropy/exchange.h"

/* How long a partition's old owner may be silent before this node asks another old owner to fetch
 * the silent owner's data. */
#define KVI_RELAY_PATIENCE_NS (5 * KVI_SECOND_NS)
/* Longest wait for an old owner's answer (COMPARED) to a request to relay a comparison. Then the
 * next owner is asked. */
#define KVI_RELAY_WAIT_NS     (30 * KVI_SECOND_NS)
#define KVI_RELAY_RESEND_NS   (2 * KVI_SECOND_NS)
#define KVI_RELAY_PAIRS       64u
#define KVI_RELAY_JOBS        16u /* most requests of other nodes that run at a time */

/** A completed relayed comparison: the member `by` has everything that `owner` had. */
typedef struct kvi_relay_pair {
    uint64_t owner, by;
} kvi_relay_pair;

typedef struct kvi_relay {
    kvi_replica *replica;
    kvi_exchanges *sync;
    uint64_t epoch; /* epoch of the ring that the fields below are for */
    kvi_relay_pair pairs[KVI_RELAY_PAIRS];
    uint32_t pair_count;

    /* The pending request. */
    uint64_t id; /* the request's id; 0: none is pending */
    kvi_relay_pair asked;
    uint64_t resend_ns, until_ns;
    uint32_t tries; /* number of requests so far; selects the next member to ask */

    kvi_list jobs; /* the comparisons that other nodes have requested from this node */
    uint32_t job_count;
} kvi_relay;

void kvi_relay_init(kvi_relay *relay, kvi_replica *r, kvi_exchanges *sync);
/** Frees the memory of the relay. The data comparisons that it runs for other nodes must have
 *  ended. */
void kvi_relay_deinit(kvi_relay *relay);

/** Returns true if the member `by` has compared its data with that of `owner`, for the ring of this
 *  epoch. */
bool kvi_relay_has(const kvi_relay *relay, uint64_t epoch, uint64_t owner, uint64_t by);
/** Asks one of these members to compare its data with that of `owner`, an old owner that this node
 *  cannot reach. If a request about `owner` is pending, only resends it when that is due. */
void kvi_relay_ask(kvi_relay *relay, uint64_t epoch, uint64_t owner, const uint64_t *members,
                   uint32_t count);

/** Handles a COMPARE: fetches what this node lacks from the named owner, then sends COMPARED. */
void kvi_relay_asked(kvi_relay *relay, uint64_t from, const kvi_wire_compare *m);
/** Handles a COMPARED message. Returns true if it reports that the pending comparison has
 *  succeeded. */
bool kvi_relay_answered(kvi_relay *relay, uint64_t from, const kvi_wire_compared *m);

#endif
