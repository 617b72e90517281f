/*
 * Hinted handoff: this node delivers the hints that it keeps for other nodes (replica/hints.h) when
 * those nodes, the hints' *owners*, are reachable again. See handoff.c for the steps.
 *
 * 1. A delivered hint is deleted only once its owner has stored the object durably, and only if the
 *    local object is unchanged. If this node is not a replica of the key, the object is deleted
 *    together with its last hint. The object of a discarded hint stays until rebalance/orphans.h
 *    finds it. A hint is discarded if it is too old, if its owner has left the ring, or if the
 *    owner may no longer store the key (ring/preference.h).
 * 2. Delivery to an owner has no more bytes in flight than the link needs, and yields to requests
 *    (port/background.h).
 * 3. A *window* limits the number of hints in flight to an owner. The window grows by an eighth in
 *    each round trip. The window exceeds its initial size only for a distant owner, as far as the
 *    link and the memory budget allow. Each failed delivery reduces the window by one. The window
 *    falls below its initial size only if the owner is busy, as with a slow disk.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_HANDOFF_HANDOFF_H
#define KVI_HANDOFF_HANDOFF_H

#include "cluster/handoff/delivery.h"
#include "cluster/port/timer.h"
#include "cluster/replica/replica.h"

/* The initial number of hints that may be in flight to one owner, and the bounds of that window. */
#define KVI_HANDOFF_WINDOW     64u
#define KVI_HANDOFF_WINDOW_MIN 8u
#define KVI_HANDOFF_WINDOW_MAX 1024u

/* After an owner refuses a hint, delivery to it pauses. The pause grows with each refusal, within
 * these bounds. */
#define KVI_HANDOFF_PAUSE_NS     (100 * KVI_MS_NS)
#define KVI_HANDOFF_PAUSE_MAX_NS (30 * KVI_SECOND_NS)

typedef struct kvi_handoff {
    kvi_replica *replica;
    kvi_deliveries deliveries;
} kvi_handoff;

void kvi_handoff_init(kvi_handoff *h, kvi_replica *r);
/** Forgets the deliveries that wait for an answer. No effect may be pending. */
void kvi_handoff_deinit(kvi_handoff *h);

void kvi_handoff_tick(kvi_handoff *h);
/** The timer that calls kvi_handoff_tick(). Its module is a kvi_handoff. */
extern const kvi_timer kvi_handoff_timer;

#endif
