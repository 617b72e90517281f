/*
 * Hinted handoff: this node delivers the hints that it keeps for other nodes (replica/hints.h) when
 * these are reachable again. See handoff.c for the steps.
 *
 * 1. A hint is deleted only after its owner has answered *durably* that it stores the object that
 *    was sent, and only if the object here is still the same. The object is deleted with its last
 *    hint if this node is not a replica of it. A hint that is discarded leaves the object alone,
 *    for rebalance/orphans.h. That happens if the hint is too old, if its owner has left the ring,
 *    or if the owner may no longer store the key (ring/preference.h).
 * 2. Delivery is limited per owner: KVI_HANDOFF_IN_FLIGHT_MAX hints in flight.
 *
 * Step functions of the node's owner thread.
 */
#ifndef KVI_HANDOFF_HANDOFF_H
#define KVI_HANDOFF_HANDOFF_H

#include "base/heap.h"
#include "port/timer.h"
#include "replica/replica.h"

#define KVI_HANDOFF_IN_FLIGHT_MAX 64u /* deliveries in flight, per owner */

/* A delivery without an answer is sent again, with doubled pauses; then other hints get their turn.
 * An owner that has refused one is left alone for a while, each time for longer. */
#define KVI_HANDOFF_RESEND_NS    (200 * KVI_MS_NS)
#define KVI_HANDOFF_RESENDS      6u
#define KVI_HANDOFF_PAUSE_NS     (100 * KVI_MS_NS)
#define KVI_HANDOFF_PAUSE_MAX_NS (30 * KVI_SECOND_NS)

typedef struct kvi_handoff {
    kvi_replica *replica;
    kvi_map replays; /* request id -> the delivery that waits for its answer */
    kvi_heap timers; /* when these are sent again */
} kvi_handoff;

void kvi_handoff_init(kvi_handoff *h, kvi_replica *r);
/** Forgets the deliveries that wait for an answer; no effect is pending. */
void kvi_handoff_deinit(kvi_handoff *h);

/** Resends what is due, and continues or starts the scans of the owners' hints. */
void kvi_handoff_tick(kvi_handoff *h);
/** Calls kvi_handoff_tick() for a kvi_handoff. */
extern const kvi_timer kvi_handoff_timer;
/** Takes an APPLY_ACK, which may be that of another module. */
void kvi_handoff_acked(kvi_handoff *h, uint64_t from, const kvi_wire_apply_ack *m);

/** Returns true if hints can be delivered to o now. There is a ring. */
bool kvi_handoff_reachable(const kvi_handoff *h, const kvi_hint_owner *o);

/* --- between handoff.c and delivery.c --------------------------------------------------------- */

/** Starts the work that is due for o. */
void kvi_handoff_pump(kvi_handoff *h, kvi_hint_owner *o);
/** Backs off from o, because it refused a hint or a step of its scan failed. */
void kvi_handoff_pause(kvi_handoff *h, kvi_hint_owner *o);
/** Forgets earlier failures of o, because a hint was settled. A pause in progress becomes as short
 *  as the first one, so the order of the answers to one scan does not matter. */
void kvi_handoff_shorten_pause(kvi_handoff *h, kvi_hint_owner *o);
/** Logs how many hints were delivered to o since the last such line, if any. */
void kvi_handoff_log_progress(kvi_handoff *h, kvi_hint_owner *o);

void kvi_delivery_tick(kvi_handoff *h);
/** Delivers the hint with this physical key, whose object has `bytes` bytes. KV_ENOMEM. */
int kvi_delivery_begin(kvi_handoff *h, kvi_hint_owner *o, kvi_slice physical, uint64_t bytes)
    KVI_NODISCARD;
/** Deletes the hint without delivering it, unless it was renewed after made_ms. KV_ENOMEM. */
int kvi_delivery_begin_discard(kvi_handoff *h, kvi_hint_owner *o, kvi_slice physical,
                               int64_t made_ms) KVI_NODISCARD;

#endif
