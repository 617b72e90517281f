/*
 * Decides whether the answers of some replicas show every acknowledged write of a key. Gets, the
 * pages of iterators and the first phase of writes all use this rule.
 *
 * Fallback replicas acknowledge a write only if every primary that lacks it is away
 * (coordinator/write/write.h). Afterwards such a primary reports that it is *behind*, which means
 * that it may lack writes (replica/answers/behind.h). A primary that is not behind is *current*.
 *
 * 1. The answers of r primaries suffice if one of them is current.
 * 2. The answers also suffice if fewer than w nodes of the preference list are missing.
 * 3. Otherwise every node is asked, and awaited until it is silent (peer.h).
 * 4. A fallback replica drops its copy when the primary has the write. That may happen after the
 *    primary has answered, and before the fallback replica answers. So if no primary is current,
 *    the primaries are asked again after the others.
 * 5. After that, the answers are *doubtful* if only primaries that are behind have the key, and
 *    another primary is missing. In all other cases the answers are the best that the origin can
 *    get: the missing nodes may be beyond a network partition, or have crashed without a write.
 * 6. A node that has just returned takes healthy members for dead. So before it relies on the copy
 *    of a fallback replica, it asks every primary, and waits briefly (peer.h).
 *
 * Pure: any thread.
 */
#ifndef KVI_JOBS_CERTAINTY_H
#define KVI_JOBS_CERTAINTY_H

#include "system/base/base.h"
#include "system/base/compiler.h"

/** Sets of nodes, with a bit for each index in the preference list. */
typedef struct kvi_answers {
    uint32_t all, primaries; /* `all` has no fallback replicas if the request must not use them */
    uint32_t answered;       /* these nodes have reported what they store */
    uint32_t behind;
    uint32_t copies; /* the fallback replicas that have the key */
    uint32_t open;   /* these nodes have not answered, but may still do so */
} kvi_answers;

enum kvi_certainty { KVI_ANSWERS_OPEN, KVI_ANSWERS_DOUBTFUL, KVI_ANSWERS_SUFFICE };

static inline uint32_t kvi_answers_current(const kvi_answers *a)
{
    return a->answered & a->primaries & ~a->behind;
}

/** Returns true if `nodes` includes r primaries, of which at least one is not marked as possibly
 *  lacking writes (`behind`). */
static inline bool kvi_answers_are_quorum(const kvi_answers *a, uint32_t nodes, unsigned r)
{
    return kvi_count_bits(nodes & a->primaries) >= r && (nodes & a->primaries & ~a->behind) != 0;
}

/** Returns true if the answers are certain to include every acknowledged write. That holds if they
 *  form a quorum that has an up-to-date primary, or if fewer than w nodes have not answered. */
static inline bool kvi_answers_are_certain(const kvi_answers *a, unsigned r, unsigned w)
{
    return kvi_answers_are_quorum(a, a->answered, r) || kvi_count_bits(a->all & ~a->answered) < w;
}

static inline enum kvi_certainty kvi_answers_judge(const kvi_answers *a, unsigned r, unsigned w)
{
    if (kvi_answers_are_certain(a, r, w))
        return KVI_ANSWERS_SUFFICE;
    if (a->open & a->all)
        return KVI_ANSWERS_OPEN;
    /* If r + w is at most the number of primaries, quorums need not overlap. Such a read promises
     * no current value, so it is never doubtful. */
    return kvi_answers_current(a) || a->copies || !(a->primaries & ~a->answered) ||
                   a->all == a->primaries || r + w <= kvi_count_bits(a->primaries)
               ? KVI_ANSWERS_SUFFICE
               : KVI_ANSWERS_DOUBTFUL;
}

/** If all primaries that have answered may lack writes, returns those that must be asked again.
 *  After such a primary answered, a fallback replica may have delivered its copy to that primary,
 *  and dropped the copy before answering itself. */
static inline uint32_t kvi_answers_to_repeat(const kvi_answers *a)
{
    return kvi_answers_current(a) || !(a->answered & ~a->primaries) ? 0
                                                                    : a->answered & a->primaries;
}

#endif
