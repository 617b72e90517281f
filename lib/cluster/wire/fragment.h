/*
 * An envelope that exceeds the transport's message limit is cut into fragments. Each fragment is
 * sent in an envelope of its own, and retransmitted until it is acknowledged. The receiver
 * reassembles the envelope.
 *
 * The sender has one fragmenter for each long envelope in flight:
 *
 *     kvi_wire_fragmenter_init(&s, id, &envelope, tail, max_message, resend_ns);
 *     each step: while (!kvi_wire_fragmenter_next(&s, &header, now_ns, &b, parts)) send parts;
 *                a FRAGMENT_ACK with this id: kvi_wire_fragmenter_ack(&s, index);
 *                then kvi_wire_fragmenter_state(&s), and kvi_wire_fragmenter_due(&s) for the next
 *                timer
 *
 * The receiver has one reassembler for each session of a peer:
 *
 *     err = kvi_wire_reassembler_add(&g, &fragment, now_ns, &whole);
 *     if err >= 0: answer FRAGMENT_ACK; if err == KV_OK: kvi_wire_open(whole)
 *
 * 1. Fragments may be lost, duplicated and reordered. An envelope is delivered complete and
 *    unchanged, or not at all. kvi_wire_open() checks its own checksum as usual.
 * 2. At most KVI_WIRE_WINDOW fragments of one envelope are in flight, or fewer if the sender lowers
 *    kvi_wire_fragmenter.window.
 * 3. A reassembler limits the bytes, the number and the age of the envelopes that a peer can make
 *    it hold. A fragment over these limits is not acknowledged, so it is sent again.
 * 4. A fragment of an envelope that was delivered recently is acknowledged and dropped. The
 *    reassembler forgets deliveries after a while: then an envelope may be delivered twice, like
 *    any message.
 * 5. The sender chooses the ids, and never uses one twice in a session.
 *
 * Fragments are never nested: the caller refuses a FRAGMENT inside a reassembled envelope.
 *
 * The functions do no I/O, and the caller passes the time. They run on the node's owner thread.
 */
#ifndef KVI_WIRE_FRAGMENT_H
#define KVI_WIRE_FRAGMENT_H

#include "cluster/wire/parts.h"

/* The most bytes that an envelope adds to the payload of one fragment: the header, the message's
 * length and kind, five varints. */
#define KVI_WIRE_FRAGMENT_OVERHEAD (KVI_WIRE_HEADER_LEN + 5u + 1u + 10u + 4u * 5u)
/* A transport whose maximum message size is lower is refused. */
#define KVI_WIRE_MAX_MESSAGE_MIN   1024u

#define KVI_WIRE_FRAGMENT_PARTS (1u + KVI_WIRE_TAIL_PARTS_MAX)

#define KVI_WIRE_WINDOW              64u
#define KVI_WIRE_RESENDS_MAX         16u /* most retransmissions of one fragment */
#define KVI_WIRE_RESEND_SHIFT        4u  /* most doublings of the retransmission timeout */
#define KVI_WIRE_REASSEMBLIES_MAX    16u /* envelopes of one peer that are reassembled at a time */
#define KVI_WIRE_REASSEMBLED_IDS_MAX 64u /* delivered envelopes remembered, to drop duplicates */

/* ---- sending ----------------------------------------------------------------------------- */

enum kvi_wire_fragmenter_state {
    KVI_WIRE_FRAGMENTER_SENDING,
    KVI_WIRE_FRAGMENTER_DONE,
    KVI_WIRE_FRAGMENTER_FAILED /* a fragment was sent too often without an acknowledgement */
};

typedef struct kvi_wire_fragment_in_flight {
    bool used;
    uint32_t index;
    uint32_t resends;
    uint64_t sent_ns; /* when the fragment was first sent */
    uint64_t due_ns;  /* when the fragment is sent again */
} kvi_wire_fragment_in_flight;

typedef struct kvi_wire_fragmenter {
    kvi_buf head;       /* owned: the envelope without its tail */
    kvi_wire_tail tail; /* the envelope's last field, if it was not copied; holds a reference */
    size_t len;         /* total length of head and tail */
    uint64_t id;
    uint64_t first_ns;  /* timeout of a fragment that was sent once */
    uint64_t resend_ns; /* timeout after the first repetition; doubles with each further one */
    uint32_t window;    /* limit of the fragments in flight, not counting retransmitted ones */
    uint32_t count;
    uint32_t unsent;  /* index of the first fragment that was never sent */
    uint32_t flights; /* fragments in flight */
    uint32_t fresh;   /* fragments in flight that were sent only once */
    bool failed;
    uint64_t retry_ns; /* when to retry after a failed allocation; 0: no retry is planned */
    kvi_wire_fragment_in_flight flight[KVI_WIRE_WINDOW];
} kvi_wire_fragmenter;

/** Prepares to send a long envelope in fragments. Takes the content of envelope, and leaves an
 *  empty buf there. Takes a reference to the tail, if there is one (parts.h). Envelope and tail
 *  together must form a finished envelope of more than max_message bytes. Release with
 *  kvi_wire_fragmenter_deinit().
 *
 *  An unacknowledged fragment is sent again after resend_ns (not 0), then after twice that time,
 *  and so on. The caller may change first_ns, resend_ns and window at any time. KV_EINVAL:
 *  max_message is below KVI_WIRE_MAX_MESSAGE_MIN, or the envelope needs no fragments; then envelope
 *  is unchanged. */
int kvi_wire_fragmenter_init(kvi_wire_fragmenter *s, uint64_t id, kvi_buf *envelope,
                             kvi_wire_tail tail, size_t max_message, uint64_t resend_ns)
    KVI_NODISCARD;
void kvi_wire_fragmenter_deinit(kvi_wire_fragmenter *s);

/** Sets parts to the next fragment that is due at now_ns, as a finished envelope of at most
 *  max_message bytes, and counts it as sent. The parts point into b and s, and a part may be empty.
 *  KV_ENOTFOUND: none is due; KV_ENOMEM: nothing was sent, and the next attempt is due after
 *  resend_ns. */
int kvi_wire_fragmenter_next(kvi_wire_fragmenter *s, const kvi_wire_header *header, uint64_t now_ns,
                             kvi_buf *b, kvi_slice parts[KVI_WIRE_FRAGMENT_PARTS]) KVI_NODISCARD;

/** Marks the last new fragment as unsent again. Call it if that fragment could not be handed to the
 *  transport. */
void kvi_wire_fragmenter_take_back(kvi_wire_fragmenter *s);

/** Handles the acknowledgement of a fragment; ignores it if the fragment is not in flight. Returns
 *  when the fragment was sent; 0 if it was sent more than once, or is not in flight. */
uint64_t kvi_wire_fragmenter_ack(kvi_wire_fragmenter *s, uint32_t index);

enum kvi_wire_fragmenter_state kvi_wire_fragmenter_state(const kvi_wire_fragmenter *s);

/** Returns when kvi_wire_fragmenter_next() next has a fragment to send. A time in the past: now;
 *  UINT64_MAX: never. */
uint64_t kvi_wire_fragmenter_due(const kvi_wire_fragmenter *s);

/* ---- receiving --------------------------------------------------------------------------- */

/** The memory that several reassemblers share. They borrow it, so it must outlive them. */
typedef struct kvi_wire_reassembly_pool {
    size_t bytes; /* the limit of `held` */
    size_t held;  /* bytes of the incomplete envelopes of all reassemblers that share the pool */
    bool refused; /* an envelope did not fit; the pool's owner clears this flag */
} kvi_wire_reassembly_pool;

typedef struct kvi_wire_reassembler_limits {
    size_t bytes;       /* limit for all incomplete envelopes together */
    uint32_t envelopes; /* 1 to KVI_WIRE_REASSEMBLIES_MAX */
    uint64_t age_ns;    /* an envelope that has received no new fragment for this time is dropped */
    kvi_wire_reassembly_pool *pool; /* the shared memory, or NULL */
} kvi_wire_reassembler_limits;

typedef struct kvi_wire_reassembly {
    bool used;
    uint64_t id;
    uint32_t count, total_len, have;
    uint64_t touched_ns; /* when the last new fragment arrived */
    /** The label of the envelope's first message. It is set when the first fragment arrives. */
    kvi_wire_label label;
    uint8_t *bytes; /* owned: the envelope's total_len bytes, then one bit per fragment */
    size_t bytes_len;
} kvi_wire_reassembly;

typedef struct kvi_wire_reassembler {
    const kvi_mem *mem; /* borrowed; outlives the reassembler */
    kvi_wire_reassembler_limits limits;
    size_t held; /* total bytes held in all slots */
    uint32_t slots_used;
    kvi_wire_reassembly slot[KVI_WIRE_REASSEMBLIES_MAX];
    uint64_t done[KVI_WIRE_REASSEMBLED_IDS_MAX]; /* ids of delivered envelopes, a ring buffer */
    uint32_t done_count, done_next;
} kvi_wire_reassembler;

void kvi_wire_reassembler_init(kvi_wire_reassembler *g, const kvi_mem *mem,
                               const kvi_wire_reassembler_limits *limits);
void kvi_wire_reassembler_deinit(kvi_wire_reassembler *g);

/** Drops all incomplete envelopes and forgets the ids of the delivered envelopes. Call it when the
 *  peer restarts. */
void kvi_wire_reassembler_reset(kvi_wire_reassembler *g);

/** Takes a decoded fragment. The caller acknowledges it if the result is not negative:
 *  KV_OK: the envelope is complete, and replaces the content of whole (an initialized buf);
 *  KVI_PENDING: the fragment was stored, or is a duplicate.
 *  Errors: KV_EBUSY: a limit is reached for now; KV_ETOOBIG: the envelope alone exceeds the limit;
 *  KV_ECORRUPT: the fragment contradicts an earlier one; KV_ENOMEM. */
int kvi_wire_reassembler_add(kvi_wire_reassembler *g, const kvi_wire_fragment *fragment,
                             uint64_t now_ns, kvi_buf *whole) KVI_NODISCARD;

/** Drops the envelopes that are too old at now_ns, and returns their number.
 *  kvi_wire_reassembler_add() does the same. */
uint32_t kvi_wire_reassembler_expire(kvi_wire_reassembler *g, uint64_t now_ns);

#endif
