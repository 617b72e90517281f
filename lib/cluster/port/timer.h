/*
 * Timers: how a module gets called when time has passed.
 *
 * A module defines a constant kvi_timer, and its owner adds that to a set. The module does not arm
 * its timer. Instead it computes the due time from its state, so the due time is never stale. A
 * module may have thousands of jobs. It orders them in a heap (timer_heap.h), and reports the due
 * time of the first job.
 *
 * 1. The timers of a set run in the order in which they were added.
 * 2. A timer runs only when its own time has come, so `run` need not check that. The exception is a
 *    timer with `follows` set, which runs whenever its set runs.
 * 3. A set may be a timer of another set (kvi_timers_nested).
 * 4. kvi_timers_next() remembers its result until kvi_timers_invalidate() is called, so a request
 *    spends no time on the timers of idle modules. The node invalidates after each timer, and after
 *    each message, post and storage request that is not part of a client's request. A module calls
 *    kvi_timers_invalidate() itself only if a client's request changes the module's due time. The
 *    builds of the tests assert that the remembered result is right, after each phase that may
 *    change a time.
 * 5. If a `due_ns` function calls kvi_timers_invalidate(), the result is cached only until
 *    kvi_timers_expire(). The node calls that when it has read the clock or done any work. So the
 *    timers are asked only once, even if the application queries the deadline repeatedly in
 *    between.
 *
 * Times are monotonic, in nanoseconds; UINT64_MAX: never. Runs on the node's owner thread.
 */
#ifndef KVI_PORT_TIMER_H
#define KVI_PORT_TIMER_H

#include "cluster/port/cluster.h"

/** The most timers in one set. */
#define KVI_TIMERS_MAX 18u

typedef struct kvi_timer {
    /** Returns when `run` is due; a past time means now. If the result can change without an event,
     *  as with the wall clock, the function must call kvi_timers_invalidate(). */
    uint64_t (*due_ns)(const void *module);
    void (*run)(void *module);
    /* True if `run` also looks for changes that other modules have made, such as a new ring or a
     * member that has returned. `run` is then called whenever the timer's set runs, and must check
     * the time itself. */
    bool follows;
} kvi_timer;

/** A set of timers. All fields are private. */
typedef struct kvi_timers {
    kvi_cluster *cluster;
    uint64_t next_ns;
    unsigned count;
    bool short_lived; /* true if next_ns is valid only until kvi_timers_expire() */
    struct {
        const kvi_timer *timer;
        void *module;
    } entries[KVI_TIMERS_MAX];
} kvi_timers;

/** A timer whose `module` argument is a set of timers (kvi_timers), so that one set can be nested
 *  in another. It runs the inner set when any timer in it is due. */
extern const kvi_timer kvi_timers_nested;

/** Makes an empty set. It needs no deinit. cluster is borrowed. */
void kvi_timers_init(kvi_timers *t, kvi_cluster *cluster);

/** Adds a timer to the set. timer and module are borrowed for as long as the set is used. */
void kvi_timers_add(kvi_timers *t, const kvi_timer *timer, void *module);

uint64_t kvi_timers_due(const kvi_timers *t);

/** Returns the same as kvi_timers_due(), but caches the result until kvi_timers_invalidate(). Call
 *  it only for a node's top-level set of timers, not for a nested set. */
uint64_t kvi_timers_next(kvi_timers *t);

/** Asserts, in test builds only, that the time which kvi_timers_next() has cached is right. */
void kvi_timers_check(const kvi_timers *t);

/** Runs once each timer that is due or has `follows` set. Returns true if any has run. */
bool kvi_timers_run(kvi_timers *t);

/** Notes that the time of some timer may have changed. */
static inline void kvi_timers_invalidate(kvi_cluster *c)
{
    c->timers_known = false;
}

/** Drops the cached result of kvi_timers_next(), if a `due_ns` function called
 *  kvi_timers_invalidate() while that result was computed. Accepts a zeroed set. */
static inline void kvi_timers_expire(kvi_timers *t)
{
    if (t->short_lived)
        kvi_timers_invalidate(t->cluster);
}

#endif
