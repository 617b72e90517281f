/*
 * Estimates the true time from the wall clocks of this node and of other nodes.
 *
 * Each clock's vote is its offset from a local clock that is never set. A node's vote therefore
 * stays valid until that node votes again, even if other clocks are set meanwhile.
 *
 * 1. A clock is right if it agrees with more than half of all clocks, itself included. If several
 *    clocks are right, this node's own is preferred.
 * 2. If no clock has a majority, the clocks that agree with the last known time are right. That
 *    time comes from an earlier verdict, or from another node.
 * 3. Otherwise the time is disputed. It is between the earliest and the latest clock of the largest
 *    groups that agree, and the caller uses the limit that does no harm.
 *
 * The module does no I/O. Each kvi_clock_select has one owner.
 */
#ifndef KVI_VCLOCK_CLOCK_SELECT_H
#define KVI_VCLOCK_CLOCK_SELECT_H

#include "system/base/base.h"

/* Two clocks agree if they differ by at most this much. Once this node's clock was judged wrong, it
 * must come within half of this tolerance to count as right again. */
#define KVI_CLOCK_SELECT_TOLERANCE_MS INT64_C(2000)

#define KVI_CLOCK_SELECT_VOTES_MAX 64u

typedef struct kvi_clock_vote {
    int64_t ms;
    int64_t error_ms; /* the measurement's error, in either direction */
} kvi_clock_vote;

enum kvi_clock_select_state {
    KVI_CLOCK_SELECT_RIGHT,   /* this node's clock is right, as far as is known */
    KVI_CLOCK_SELECT_WRONG,   /* this node's clock is wrong, and others are right */
    KVI_CLOCK_SELECT_DISPUTED /* it is unknown which clock is right */
};

typedef struct kvi_clock_select {
    enum kvi_clock_select_state state;
    /* The bounds of the true time, as offsets like kvi_clock_vote.ms; equal unless DISPUTED. */
    int64_t earliest_ms, latest_ms;
    bool known;       /* true if two or more clocks have agreed on known_ms */
    int64_t known_ms; /* the last agreed time, as an offset like kvi_clock_vote.ms */
} kvi_clock_select;

/** Decides which clocks are right, and updates w, which holds the previous verdict or zeros.
 *  votes[0] is this node's own vote. count is 1 to KVI_CLOCK_SELECT_VOTES_MAX. */
void kvi_clock_select_judge(kvi_clock_select *w, const kvi_clock_vote *votes, unsigned count);

#endif
