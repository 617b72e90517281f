/*
 * Lets a new owner of partitions keep the Paxos promises of their old owners, the donors.
 *
 * A new owner copies the stored registers of its donors (replica/register_copy.h), but not the
 * promises that the donors have only in memory. A node's *floor* is the least ballot that the node
 * accepts. The new owner asks each old owner for its floor, and then raises its own floor above all
 * promises that the old owner may have given (replica/acceptor/ballot_floor.h).
 *
 * 1. The node asks only after all members have adopted the plan. So each later promise is given by
 *    a majority of the new owners, too.
 * 2. The request is a read of an arbitrary register that the old owner votes on, because every
 *    answer includes the floor.
 * 3. For each partition, the node waits for all old owners that are not lost. The node stops
 *    waiting earlier if the owners that have answered with valid votes (strong/electorate.h)
 *    overlap every majority. So each promise of a majority is inherited. The plan thus also waits
 *    for absent owners that may be the only ones to know a decision.
 * 4. The plan waits until the raised floor is durable. After a restart the node asks again.
 * 5. A restored node has forgotten its own promises (repair/restored.h). It uses a second
 *    kvi_donor_floors to inherit the promises of the other owners of its partitions. It waits for
 *    all owners that are not lost, as it does when it compares the registers.
 * 6. If the replica count n changes, the voters that stay also inherit the promises of the old
 *    owners. A new majority may consist of them alone, and need not overlap the old majority that
 *    has given a promise.
 *
 * Only replication uses this module. It runs on the node's owner thread.
 */
#ifndef KVI_REBALANCE_DONOR_FLOORS_H
#define KVI_REBALANCE_DONOR_FLOORS_H

#include "cluster/port/timer.h"
#include "cluster/replica/replica.h"
#include "system/base/retry.h"

/** The first pause before a resend; later ones double. */
#define KVI_DONOR_FLOORS_PAUSE_NS     (100 * KVI_MS_NS)
#define KVI_DONOR_FLOORS_PAUSE_MAX_NS KVI_SECOND_NS
#define KVI_DONOR_FLOORS_SILENT       5u /* tries after which an old owner is reported as silent */
/* Pause between checks that the raised lower limit for Paxos ballots (the floor) is durable. */
#define KVI_DONOR_FLOORS_POLL_NS      (10 * KVI_MS_NS)

enum kvi_donor_floors_state {
    KVI_DONOR_FLOORS_ASKING,
    KVI_DONOR_FLOORS_WRITING,
    KVI_DONOR_FLOORS_INHERITED
};

typedef struct kvi_donor_floors {
    kvi_replica *replica;
    bool restores;  /* this instance serves a node restored from a backup, not a new owner */
    uint64_t epoch; /* epoch of the ring that the fields below are for; 0: none */
    enum kvi_donor_floors_state state;
    uint64_t id;   /* the id of the requests to the old owners */
    kvi_map heard; /* the members that have answered */
    /* The members in `heard` that answered without error, and were not restored from a backup. */
    kvi_map trusted;
    uint64_t silent; /* an old owner whose answer is still needed; 0: none */
    uint32_t floor;  /* in state WRITING: the new minimum ballot that has to become durable */
    kvi_retry retry;
} kvi_donor_floors;

void kvi_donor_floors_init(kvi_donor_floors *f, kvi_replica *r, bool restores);
void kvi_donor_floors_deinit(kvi_donor_floors *f);

/** Starts to ask the old owners for the least Paxos ballot that they accept, under the current ring
 *  document. If the document has a plan, every member must have adopted it. Repeated calls do no
 *  harm. */
void kvi_donor_floors_start(kvi_donor_floors *f);
void kvi_donor_floors_answered(kvi_donor_floors *f, uint64_t from,
                               const kvi_wire_register_answer *m);

/** Returns true until this node has durably raised its minimum ballot above all promises of the old
 *  owners. A ring change, or the recovery of a restored node, waits until then. Sets *silent to a
 *  member that does not answer, or to 0. */
bool kvi_donor_floors_are_awaited(const kvi_donor_floors *f, uint64_t *silent);

/** The timer that asks the old owners for their ballots, and waits until this node's raised minimum
 *  ballot is durable. Its `module` argument is the kvi_donor_floors. */
extern const kvi_timer kvi_donor_floors_timer;

#endif
