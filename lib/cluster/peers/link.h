/*
 * The link to a peer: estimates its round trip, its capacity and the bytes in flight.
 *
 * A transport does not say how long its queue is, and no node sees the queues of the network. So a
 * busy sender queues a RECEIPT behind its messages, and the peer echoes it through its own queue.
 * Receipts and the acknowledgements of fragments are the samples of all estimates (base/recent.h).
 *
 * 1. The *distance* is the round trip without queueing: it is measured by the last urgent receipt,
 *    which overtakes the queues. Any shorter round trip since then replaces the measurement. The
 *    rest of a round trip is the *queue*.
 * 2. The *window* is the bytes that the link carries in its least round trip plus a short target
 *    queue. Until a queue appears, the window is doubled, so that a sender discovers the capacity.
 *    The window shrinks while the queue exceeds the target, whichever traffic is the cause, as in
 *    LEDBAT (Shalunov et al., RFC 6817).
 * 3. On a link that keeps the order, a returned receipt shows that all earlier messages, and the
 *    peer's immediate answers to them, have arrived or are lost. On a link that reorders, a request
 *    may be repeated too early, which only wastes bytes.
 * 4. If an answer is overdue and no later receipt has returned, the node *probes*: it sends a
 *    receipt through the queues, and an urgent one past them. If only the urgent one returns, there
 *    is a queue. If none returns, the peer or the link may have failed. While slow receipts keep
 *    returning, the queue is known and no probes are sent; they would use a fifth of a slow link.
 * 5. Some queues, such as a socket's, let no urgent message overtake. So the wait for a receipt
 *    also includes twice the transmission time of the bytes ahead of it, in both directions. Bytes
 *    that arrive during the wait extend the wait by only their transmission time, not twice that
 *    time. Otherwise a peer that can send but not receive could postpone the deadline faster than
 *    time passes.
 *
 * Pure. Times are monotonic. known_ns: the round trip as gossip has measured it; 0: unknown.
 */
#ifndef KVI_PEERS_LINK_H
#define KVI_PEERS_LINK_H

#include "cluster/wire/node_format.h"
#include "system/base/recent.h"

/* The queueing delay that the link's send window aims for. */
#define KVI_LINK_QUEUE_NS      (50 * KVI_MS_NS)
/** A queueing delay of this length counts as long. A busy link is also probed with a request for a
 *  receipt at this interval. */
#define KVI_LINK_LONG_QUEUE_NS (2 * KVI_LINK_QUEUE_NS)
#define KVI_LINK_STALLED_NS    (3 * KVI_SECOND_NS) /* the longest wait for a probe to return */
#define KVI_LINK_MIN_BYTES     UINT64_C(4096)      /* the least window and capacity of a link */
/** After this many bytes without a probe of the link (a receipt), a probe is sent at once. */
#define KVI_LINK_MANY_BYTES    (UINT64_C(128) << 10)

/** The estimates for one link. A zeroed link has sent and received nothing. */
typedef struct kvi_link {
    kvi_recent least_ns, longest_ns; /* the shortest and the longest recent round trip */
    kvi_recent distance_ns;
    /* The link's capacity: the most bytes that were lately delivered within its shortest round trip
     * plus the target queueing delay. */
    kvi_recent carried;
    /* Bytes delivered since the time counted_ns; the next sample for `carried`. */
    uint64_t counted, counted_ns;
    uint64_t took_ns, sampled_ns; /* the last round trip, and when it ended */

    uint64_t sent;    /* total bytes of the unfragmented envelopes sent */
    uint64_t flying;  /* bytes of unacknowledged fragments; fragments.c sets it */
    uint64_t unasked; /* bytes sent and received since the last probe (receipt) was sent */
    /* When the last probe was sent, and the value of `sent` at that time. */
    uint64_t asked_ns, asked_bytes;
    /** The send time of the last probe that was echoed, and the value of `sent` at that time. */
    uint64_t confirmed_ns, confirmed_bytes;
    uint64_t returned_ns; /* when the echo of the last probe arrived */
    uint64_t busy_ns;     /* when all bytes sent so far are expected to have arrived */
    /** awaited_ns is the deadline for the next probe to return. The deadline may be extended up to
     *  stalled_ns. */
    uint64_t awaited_ns, stalled_ns;
    /* When the last urgent receipt was sent, and when the last probe was. */
    uint64_t urgent_ns, probed_ns;
    bool alive; /* the peer has echoed the urgent receipt of the last probe */
} kvi_link;

enum kvi_link_traffic { KVI_LINK_ENVELOPE, KVI_LINK_FRAGMENT, KVI_LINK_RECEIVED };

enum kvi_link_verdict {
    KVI_LINK_GONE,   /* the message is not queued: it has arrived or is lost, or the link is down */
    KVI_LINK_QUEUED, /* the message may still be queued on the link */
    KVI_LINK_ASK,    /* the message may be queued; the caller sends a probe (RECEIPT) to find out */
    /* The message may be queued; the caller sends a normal and an urgent probe. */
    KVI_LINK_PROBE
};

static inline uint64_t kvi_link_distance_ns(const kvi_link *l, uint64_t known_ns, uint64_t now_ns)
{
    return kvi_max_u64(known_ns, kvi_recent_least(&l->distance_ns, now_ns, 0));
}

/** Returns the round trip of the last probe (receipt), including the time in queues; 0: no probe
 *  was answered in the last second. */
static inline uint64_t kvi_link_round_trip_ns(const kvi_link *l, uint64_t now_ns)
{
    return now_ns - l->returned_ns < KVI_SECOND_NS ? l->returned_ns - l->confirmed_ns : 0;
}

/** Returns how long the link's last probe has waited in queues. */
static inline uint64_t kvi_link_queue_ns(const kvi_link *l, uint64_t known_ns, uint64_t now_ns)
{
    uint64_t took_ns = kvi_link_round_trip_ns(l, now_ns);

    return took_ns - kvi_min_u64(took_ns, kvi_link_distance_ns(l, known_ns, now_ns));
}

/** Returns true if a probe (receipt) should follow the bytes sent so far. With `eager`, a probe is
 *  also due after some time, however few bytes were sent. */
static inline bool kvi_link_needs_receipt(const kvi_link *l, uint64_t now_ns, bool eager)
{
    uint64_t age_ns = now_ns - l->asked_ns;

    return l->unasked >= KVI_LINK_MANY_BYTES || (eager && age_ns >= 2 * KVI_LINK_LONG_QUEUE_NS) ||
           (l->unasked >= KVI_LINK_MIN_BYTES && age_ns >= KVI_LINK_LONG_QUEUE_NS);
}

/** Returns true if the link has recently had a long queue, which shows that it was saturated. */
bool kvi_link_is_narrow(const kvi_link *l, uint64_t now_ns);
uint64_t kvi_link_window(const kvi_link *l, uint64_t now_ns);
/** Returns the longest time that the link is expected to need for these bytes. */
uint64_t kvi_link_time_ns(const kvi_link *l, uint64_t bytes, uint64_t known_ns, uint64_t now_ns);

void kvi_link_count(kvi_link *l, size_t bytes, enum kvi_link_traffic traffic, uint64_t known_ns,
                    uint64_t now_ns);
/** Updates the estimates when the peer has confirmed `bytes`, the last of which was sent at
 *  sent_ns. */
void kvi_link_sample(kvi_link *l, uint64_t sent_ns, uint64_t bytes, uint64_t now_ns);

/** Returns a probe (receipt) that the caller must queue now, behind all envelopes that
 *  kvi_link_count() has counted. */
kvi_wire_receipt kvi_link_ask(kvi_link *l, uint64_t now_ns);
/** A receipt is a message that the peer echoes. Returns an urgent one, which bypasses the queues.
 *  If `probe` is set, the urgent receipt directly follows a queued receipt from kvi_link_ask(). If
 *  only the urgent receipt then returns, the link has a queue. If neither returns, the link has
 *  failed. */
kvi_wire_receipt kvi_link_ask_urgently(kvi_link *l, bool probe, uint64_t now_ns);
/** Handles the echo of a probe of the link (a receipt). Ignores a receipt that is older than the
 *  last confirmed one, or that this node cannot have sent. */
void kvi_link_confirm(kvi_link *l, const kvi_wire_receipt *receipt, uint64_t known_ns,
                      uint64_t now_ns);

/** Decides whether a message that was sent at sent_ns, and whose answer is overdue, may still be in
 *  a queue. */
enum kvi_link_verdict kvi_link_judge(const kvi_link *l, uint64_t sent_ns, uint64_t known_ns,
                                     uint64_t now_ns);

#endif
