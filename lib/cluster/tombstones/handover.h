/*
 * Hands the tombstone generations (replica/stored/generations.h) over to a node that a plan adds to
 * the bounded preference lists of some partitions (ring/preference.h). The node has missed their
 * collections, so it asks nodes of the old lists for the generations. Without them it would accept
 * a late message with a deleted value whose tombstone is gone.
 *
 * 1. A donor is a node of the old list that was neither declared lost nor replaced while away. One
 *    donor is enough, because each takes part in every collection. It answers only after it has
 *    adopted the plan. From then on it refuses collections of earlier documents, so the generation
 *    cannot rise any more.
 * 2. This node stores nothing of the new partitions until all their generations are durable here
 *    (replica/placement.h), and the plan does not cut over earlier. So every node of a list has the
 *    generation of the partition's last collection.
 * 3. The progress is not stored. After a restart the node asks again, unless the plan has cut over.
 *
 * Used by gc.c alone, on the node's owner thread.
 */
#ifndef KVI_TOMBSTONES_HANDOVER_H
#define KVI_TOMBSTONES_HANDOVER_H

#include "cluster/port/timer.h"
#include "cluster/replica/replica.h"
#include "system/base/retry.h"

/* Pause before other donors are asked. It doubles each time, up to the maximum. */
#define KVI_HANDOVER_PAUSE_NS     (20 * KVI_MS_NS)
#define KVI_HANDOVER_PAUSE_MAX_NS KVI_SECOND_NS
#define KVI_HANDOVER_POLL_NS      (2 * KVI_MS_NS) /* between checks that the answers are durable */

/** A partition whose tombstone generation this node has not received and synced yet. */
typedef struct kvi_handover_item {
    uint32_t partition;
    bool asked; /* a donor was asked in the current round */
    bool answered;
    uint64_t generation; /* the donor's generation; valid if `answered` */
} kvi_handover_item;

typedef struct kvi_handover {
    kvi_replica *replica;
    uint64_t epoch;           /* epoch of the document that the items are for; 0: none */
    kvi_handover_item *items; /* sorted by partition */
    uint32_t count;
    kvi_retry ask;  /* schedules the requests; each retry asks other donors */
    kvi_retry poll; /* schedules the checks whether the answers are durable */
} kvi_handover;

void kvi_handover_init(kvi_handover *h, kvi_replica *r);
void kvi_handover_deinit(kvi_handover *h);

/** The timer that repeats the requests, and reacts to new ring documents. Its module is the
 *  kvi_handover. */
extern const kvi_timer kvi_handover_timer;

void kvi_handover_receive(kvi_handover *h, uint64_t from, const kvi_wire_handover *m);

#endif
