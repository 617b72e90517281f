/*
 * Finds out what time it is, from the wall clocks of this node and of other nodes.
 *
 * Each clock has a vote: how far it is ahead of a local clock that is never set. So a vote remains
 * valid until the next one of the same node, even if other clocks are set meanwhile.
 *
 * 1. A clock is right if it agrees with more than half of all clocks, itself included. This node's
 *    own clock goes before the others.
 * 2. If there is no such clock, those are right that agree with the last known time. This node
 *    knows it from an earlier verdict, or from another node.
 * 3. Otherwise the time is disputed. It is between the earliest and the latest clock of the largest
 *    groups that agree, and the caller uses the limit that does no harm.
 *
 * Pure. Each kvi_clock_select has one owner.
 */
#ifndef KVI_VCLOCK_CLOCK_SELECT_H
#define KVI_VCLOCK_CLOCK_SELECT_H

#include "system/base/base.h"

/* Clocks that differ by at most this much agree. A clock of this node that was wrong must come
 * within half of it to count as right again. */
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
    /* The bounds of the true time as offsets; equal unless DISPUTED. */
    int64_t earliest_ms, latest_ms;
    bool known;       /* true if two or more clocks have agreed on known_ms */
    int64_t known_ms; /* the last agreed time, as an offset like a vote */
} kvi_clock_select;

/** Decides which clocks are right, and updates w, which holds the previous verdict or zeros.
 *  votes[0] is this node's own vote. count is 1 to KVI_CLOCK_SELECT_VOTES_MAX. */
void kvi_clock_select_judge(kvi_clock_select *w, const kvi_clock_vote *votes, unsigned count);

#endif
