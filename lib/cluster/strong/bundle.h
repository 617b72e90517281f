/*
 * A bundle: the writes of one key that this node proposes as one version (see strong.h). The
 * addition or touch at the head of the key's queue *leads* the bundle, and sends all messages. The
 * other *members* stay in the queue of the key. decide.c applies the writes, and answers them.
 *
 * 1. Members join only while no proposal of the bundle is pending. Otherwise an earlier proposal
 *    could be found in the history, and a new member would be acknowledged although that proposal
 *    lacks its write.
 * 2. While a proposal is pending, no member returns to the queue, because it would be applied
 *    twice. A member ends with the bundle, or earlier with KV_EUNCERTAIN. If it ends earlier, later
 *    proposals omit its write, and supersede the proposals that contained the write (see strong.h).
 * 3. Each proposal may start from a different version, so the members' results (*verdicts*) are
 *    kept for each proposal. The ballot counter in the history tells which proposal has taken
 *    effect.
 * 4. If a member is canceled or times out, the others continue. If that member was the leader, its
 *    job continues with the request of another member.
 * 5. Members join in the order of the queue. The first write that cannot join ends the bundle, so
 *    no write overtakes another one.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_STRONG_BUNDLE_H
#define KVI_STRONG_BUNDLE_H

#include "cluster/strong/impl.h"

#define KVI_STRONG_BUNDLE_MAX    512u /* most writes that share one proposal */
/* The results of the bundled writes are kept for this many proposals. */
#define KVI_STRONG_PROPOSALS_MAX 32u

/** The result that one write of the bundle gets if one particular proposal is decided. */
typedef struct kvi_strong_verdict {
    uint64_t counter; /* the proposal's ballot counter, once it was sent */
    int64_t sum;      /* the result of an addition */
    const char *why;  /* the error detail of a refusal */
    int outcome;
    bool last; /* true if this is the last write that the proposed version contains */
} kvi_strong_verdict;

typedef struct kvi_strong_seat {
    kvi_strong *member; /* the request in this seat of the bundle; NULL: it has ended */
    kvi_strong_verdict verdict;
} kvi_strong_seat;

typedef struct kvi_strong_bundle {
    kvi_strong *leader;
    /* A kvi_strong_seat for each write of the bundle, in the order in which the writes are
     * applied. */
    kvi_buf seats;
    kvi_buf sent; /* for each pending proposal, one kvi_strong_verdict for each entry of `seats` */
    /** The new version's value; copied because a bundled request may end before the proposal
     *  does. */
    kvi_buf value;
} kvi_strong_bundle;

static inline bool kvi_strong_leads(const kvi_strong *s)
{
    return s->bundled && s->bundle->leader == s;
}

static inline size_t kvi_strong_bundle_count(const kvi_strong_bundle *b)
{
    return b->seats.len / sizeof(kvi_strong_seat);
}

/** Returns the entry (seat) of the bundle's i-th write. The pointer is valid until another write
 *  joins the bundle. */
static inline kvi_strong_seat *kvi_strong_bundle_seat(const kvi_strong_bundle *b, size_t i)
{
    return (kvi_strong_seat *)(void *)b->seats.data + i;
}

/** Starts a bundle (writes that are proposed together) with s as its only member. No proposal may
 *  be pending. KV_ENOMEM. */
int kvi_strong_bundle_begin(kvi_strong *s) KVI_NODISCARD;
/** Adds the writes that are queued after s to the bundle that s leads. Adds them in order, and
 *  stops at the first write that cannot join. No proposal may be pending. If memory runs out, it
 *  adds fewer. */
void kvi_strong_bundle_gather(kvi_strong *s);
/** Reserves memory in b->sent for the results that the next proposal gives to the requests in the
 *  bundle. KV_ENOMEM. */
int kvi_strong_bundle_reserve(kvi_strong_bundle *b) KVI_NODISCARD;
/** Saves the results of the bundled writes, keyed by the ballot with which s, the bundle's leader,
 *  is now proposing them. */
void kvi_strong_bundle_sent(kvi_strong *s);
/** Looks up in the history of o which proposal of the bundle took effect, and restores the results
 *  (verdicts) that this proposal gives the bundled writes. Returns false if those results are no
 *  longer kept. */
bool kvi_strong_bundle_recall(kvi_strong *s, const kvi_object *o) KVI_NODISCARD;
/** Takes a member other than the leader out of the bundle and the queue. The caller ends its
 *  request. */
void kvi_strong_bundle_dismiss(kvi_strong *member);
/** Called when the request that leads a bundle of writes must end. The leader's job swaps requests
 *  with another job of the bundle, and so keeps the proposal going. Returns false if no request of
 *  the bundle can continue. */
bool kvi_strong_bundle_pass_lead(kvi_strong *s);
/** Removes s from its bundle. If s leads the bundle, the other writes return to the key's queue. */
void kvi_strong_bundle_leave(kvi_strong *s);

#endif
