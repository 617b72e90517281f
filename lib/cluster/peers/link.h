/*
 * What is still on its way between this node and a peer, in envelopes without fragments.
 *
 * A transport does not say how long its queue is, and no node sees the queues of the network. So a
 * node that sends much puts a RECEIPT among its messages, and the peer returns it among its own.
 *
 * 1. If a link keeps the order, a receipt that has returned shows that all earlier messages have
 *    arrived or are lost, and so have the answers that the peer gave at once. If it does not, a
 *    request may be repeated too early, which costs only bytes.
 * 2. If an answer is overdue and no receipt has settled it, the node *probes*: it sends a receipt
 *    through the queues, and an urgent one past them. If only the urgent one returns, there is a
 *    queue, whichever traffic has caused it. If none returns, the peer or the link may have failed.
 * 3. An urgent message cannot overtake in all queues, such as that of a socket. So a receipt is
 *    also awaited for as long as the bytes before it need, at half of a rate that the link has
 *    reached. The bytes of both directions count, because the answer waits, too.
 * 4. A link with few bytes and no overdue answer gets no receipts.
 * 5. Gossip needs several seconds to see that a round trip has risen. So a slow receipt shows no
 *    queue if a recent urgent one was as slow.
 * 6. While slow receipts keep returning, the queue is known. The node then sends no probes, which
 *    would take a fifth of a narrow link. It only sees to it that a receipt follows each message.
 *
 * Pure. Times are monotonic.
 */
#ifndef KVI_PEERS_LINK_H
#define KVI_PEERS_LINK_H

#include "cluster/wire/node_format.h"

/* A receipt follows after KVI_LINK_FEW_BYTES once in a period, and after KVI_LINK_MANY_BYTES. */
#define KVI_LINK_FEW_BYTES  (8u << 10)
#define KVI_LINK_MANY_BYTES (UINT64_C(128) << 10)
#define KVI_LINK_PERIOD_NS  (100 * KVI_MS_NS)
/* While requests wait, a receipt follows any bytes after this time. */
#define KVI_LINK_EAGER_NS   (2 * KVI_LINK_PERIOD_NS)

/* The time for 1 KiB on a link that has not shown that it is faster. */
#define KVI_LINK_SLOWEST_NS (60 * KVI_MS_NS)
/* The longest wait for the next receipt. */
#define KVI_LINK_STALLED_NS (3 * KVI_SECOND_NS)
/* A queue that is shorter than this is ignored. */
#define KVI_LINK_QUEUE_NS   (20 * KVI_MS_NS)

/** Zeroed: nothing was sent or received yet. */
typedef struct kvi_link {
    uint64_t bytes;                         /* sent and received */
    uint64_t ns_per_kib;                    /* (3); 0: KVI_LINK_SLOWEST_NS */
    uint64_t busy_ns;                       /* when all bytes have arrived at that rate */
    uint64_t asked_ns, asked_bytes;         /* the last receipt that was sent */
    uint64_t confirmed_ns, confirmed_bytes; /* the last one of those that have returned */
    uint64_t returned_ns;                   /* when it has returned */
    uint64_t awaited_ns;                    /* until when the next one is awaited (3) */
    uint64_t stalled_ns;                    /* the limit of awaited_ns */
    uint64_t probed_ns;                     /* when the last probe was sent (2) */
    bool alive;                             /* its urgent receipt has returned */
    uint64_t doubted_ns;                    /* when the last urgent receipt of (5) was sent */
    uint64_t urgent_ns, urgent_until_ns;    /* how long the last urgent one took; it is recent */
    uint64_t idle_ns;                       /* the round trip of an urgent receipt; 0: unknown */
} kvi_link;

enum kvi_link_verdict {
    KVI_LINK_GONE,   /* the message has arrived or is lost, or the link is silent */
    KVI_LINK_QUEUED, /* it may be in a queue */
    KVI_LINK_ASK,    /* the same, and a receipt is to be sent now (6) */
    KVI_LINK_PROBE   /* the same, and a probe is to be sent now */
};

static inline uint64_t kvi_link_time_ns(const kvi_link *l, uint64_t bytes)
{
    return bytes * (l->ns_per_kib ? l->ns_per_kib : KVI_LINK_SLOWEST_NS) / 1024;
}

/** Takes the first rate from the round trip of a ping, which has 256 bytes with its answer. */
static inline void kvi_link_guess_rate(kvi_link *l, uint64_t round_trip_ns)
{
    l->ns_per_kib = kvi_min_u64(round_trip_ns * 2 * 4, KVI_LINK_SLOWEST_NS);
}

/** Counts an envelope that was sent or received. */
static inline void kvi_link_count(kvi_link *l, size_t bytes, uint64_t now_ns)
{
    l->bytes += bytes;
    l->busy_ns = kvi_min_u64(kvi_max_u64(l->busy_ns, now_ns) + kvi_link_time_ns(l, bytes),
                             now_ns + KVI_LINK_STALLED_NS);
}

/** Counts an envelope that was received. A receipt that is awaited may be behind it. */
static inline void kvi_link_received(kvi_link *l, size_t bytes, uint64_t now_ns)
{
    kvi_link_count(l, bytes, now_ns);
    l->awaited_ns = kvi_min_u64(l->awaited_ns + kvi_link_time_ns(l, bytes), l->stalled_ns);
}

/** Returns true if a receipt is to follow the bytes so far. eager: even if they are few. */
static inline bool kvi_link_needs_receipt(const kvi_link *l, uint64_t now_ns, bool eager)
{
    uint64_t bytes = l->bytes - l->asked_bytes, age_ns = now_ns - l->asked_ns;

    return bytes >= KVI_LINK_MANY_BYTES || (eager && age_ns >= KVI_LINK_EAGER_NS) ||
           (bytes >= KVI_LINK_FEW_BYTES && age_ns >= KVI_LINK_PERIOD_NS);
}

/** Returns the receipt to send now, at the end of an envelope of this length that is counted. */
kvi_wire_receipt kvi_link_ask(kvi_link *l, size_t envelope_bytes, uint64_t now_ns);

/** Takes a receipt that has returned. Ignores one that is overtaken, or that cannot have been
 *  sent. */
void kvi_link_confirm(kvi_link *l, const kvi_wire_receipt *receipt, uint64_t now_ns);

/** Returns the urgent receipt of a probe that is sent now. */
kvi_wire_receipt kvi_link_probe(kvi_link *l, uint64_t now_ns);

/** Judges a message that was sent at sent_ns, and whose answer is overdue. idle_ns: the round trip
 *  without queues. */
enum kvi_link_verdict kvi_link_judge(const kvi_link *l, uint64_t sent_ns, uint64_t idle_ns,
                                     uint64_t now_ns);

/** Returns the round trip without queues (5). known_ns: as it was measured by other means. */
static inline uint64_t kvi_link_distance_ns(const kvi_link *l, uint64_t known_ns, uint64_t now_ns)
{
    return kvi_max_u64(known_ns, now_ns < l->urgent_until_ns ? l->urgent_ns : 0);
}

/** Returns true if an urgent receipt is to check a slow one now (5), and takes note of it. That is
 *  seldom done again if the last one has confirmed known_ns, because the link is then narrow. */
bool kvi_link_doubt(kvi_link *l, uint64_t known_ns, uint64_t now_ns);

/** Returns the bytes that the link has shown to carry in two round trips and a period. That is
 *  more than it has carried, so a sender that follows it finds a higher rate. */
static inline uint64_t kvi_link_window(const kvi_link *l, uint64_t idle_ns)
{
    uint64_t ns_per_kib = l->ns_per_kib ? l->ns_per_kib : KVI_LINK_SLOWEST_NS;

    return kvi_max_u64((2 * idle_ns + KVI_LINK_PERIOD_NS) * 2 * 1024 / ns_per_kib,
                       KVI_LINK_FEW_BYTES);
}

/** Returns how long the last receipt took, including the queues; 0: none has returned lately. */
static inline uint64_t kvi_link_round_trip_ns(const kvi_link *l, uint64_t now_ns)
{
    return now_ns - l->returned_ns < KVI_SECOND_NS ? l->returned_ns - l->confirmed_ns : 0;
}

/** Returns how long that receipt has waited in queues. known_ns: see kvi_link_distance_ns(). */
static inline uint64_t kvi_link_queue_ns(const kvi_link *l, uint64_t known_ns, uint64_t now_ns)
{
    uint64_t took_ns = kvi_link_round_trip_ns(l, now_ns);

    return took_ns - kvi_min_u64(took_ns, kvi_link_distance_ns(l, known_ns, now_ns));
}

#endif
