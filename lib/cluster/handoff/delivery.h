/*
 * The deliveries in progress, one for each hint; handoff.c has the steps. A hint's *owner* is the
 * node that it is kept for. A delivery is counted in the owner's `active` and `active_bytes`, and
 * reports its outcome once. The caller then decides whether to pause or to read more hints.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_HANDOFF_DELIVERY_H
#define KVI_HANDOFF_DELIVERY_H

#include "cluster/replica/replica.h"
#include "system/base/heap.h"

/* A delivery without an answer is resent up to RESENDS times, with a pause that doubles. Then the
 * delivery fails, so that other hints get their turn. */
#define KVI_HANDOFF_RESEND_NS (200 * KVI_MS_NS)
#define KVI_HANDOFF_RESENDS   6u

enum kvi_delivery_outcome {
    KVI_DELIVERY_DELIVERED, /* the owner has the object, and the hint is deleted */
    KVI_DELIVERY_DISCARDED, /* the hint is deleted without a delivery */
    KVI_DELIVERY_POSTPONED, /* the hint stays: the object has changed, or the owner is away */
    KVI_DELIVERY_BUSY,      /* the owner has refused the object with KV_EBUSY */
    KVI_DELIVERY_FAILED     /* a refusal other than KV_EBUSY, no answer, or a local error */
};

/** Reports the outcome of a delivery, after the delivery was freed. If a delivery fails at once,
 *  this callback runs before kvi_delivery_begin() returns. */
typedef void kvi_delivery_done_fn(kvi_hint_owner *o, enum kvi_delivery_outcome outcome);

typedef struct kvi_deliveries {
    kvi_replica *replica;
    kvi_delivery_done_fn *done;
    kvi_map replays; /* request id -> the delivery that waits for its answer */
    kvi_heap timers; /* orders the deliveries by when they are sent again */
} kvi_deliveries;

void kvi_deliveries_init(kvi_deliveries *all, kvi_replica *r, kvi_delivery_done_fn *done);
/** Frees the unanswered deliveries without reporting an outcome. No effect may be pending. */
void kvi_deliveries_deinit(kvi_deliveries *all);

/** Handles an APPLY_ACK. Ignores one that answers the APPLY of another module. */
void kvi_deliveries_acked(kvi_deliveries *all, uint64_t from, const kvi_wire_apply_ack *m);
void kvi_deliveries_tick(kvi_deliveries *all);

/** Returns true if hints can be delivered to o now. Requires a ring. */
bool kvi_delivery_is_possible(const kvi_cluster *c, const kvi_hint_owner *o);

/** Delivers the hint with this physical key, whose object has `bytes` bytes. Fails with
 *  KV_ENOMEM. */
int kvi_delivery_begin(kvi_deliveries *all, kvi_hint_owner *o, kvi_slice physical, uint64_t bytes)
    KVI_NODISCARD;
/** Deletes the hint without delivering it, unless it was renewed after made_ms. KV_ENOMEM. */
int kvi_delivery_begin_discard(kvi_deliveries *all, kvi_hint_owner *o, kvi_slice physical,
                               int64_t made_ms) KVI_NODISCARD;

#endif
