/*
 * Fast paths. A fast path is a cheaper way to the result of the general code, for a usual case.
 *
 * 1. A fast path leaves exactly the state that the general code leaves: the same messages, writes,
 *    timers and random numbers. Only the use of memory may differ.
 * 2. A fast path calls kvi_shortcut() as its last condition, when all others hold. So a test can
 *    switch the fast path off and compare simulations of the same seed with and without it, and can
 *    count how often the fast path was taken (tests/sim/cluster/swarm/swarm.h).
 *
 * Used on the simulator's thread. A store on a real machine has no kvi_shortcuts.
 */
#ifndef KVI_BASE_SHORTCUT_H
#define KVI_BASE_SHORTCUT_H

#include "system/base/base.h"

#define KVI_SHORTCUT_TABLE(X)                           \
    X(ASCENDING_KEYS)    /* memtable/memtable_list.c */ \
    X(STEP_IN_BLOCK)     /* lsm/iter/iter_span.h */     \
    X(STORE_AS_RECEIVED) /* replica/update_items.c */   \
    X(SHOW_AS_STORED)    /* replica/answers/vote.c */   \
    X(STORE_AS_PROPOSED) /* replica/answers/vote.c */   \
    X(NO_TURN)           /* jobs/order.c */             \
    X(RESUME_SEARCH)     /* memtable/memtable_list.c */

#define KVI_SHORTCUT_ENUMERATOR(name) KVI_SHORTCUT_##name,
enum kvi_shortcut { KVI_SHORTCUT_TABLE(KVI_SHORTCUT_ENUMERATOR) KVI_SHORTCUTS };

typedef struct kvi_shortcuts {
    bool off;
    uint64_t applied[KVI_SHORTCUTS];
} kvi_shortcuts;

/** Called where the fast path `which` is possible. Returns true unless a test has switched the fast
 *  paths off. s is kvi_os_env.shortcuts or kvi_cluster.shortcuts. */
static inline bool kvi_shortcut(kvi_shortcuts *s, enum kvi_shortcut which)
{
    if (KVI_LIKELY(!s))
        return true;
    s->applied[which]++;
    return !s->off;
}

#endif
