/*
 * The timers of a module that has many, in a heap whose keys are their due times. Such a module
 * sets and runs its timers only through these functions. They ensure that no timer can keep a tick
 * from ending, or keep other timers from running. The node's time stands still during a tick, so a
 * timer that is set to the present or the past would otherwise be due for ever.
 *
 * 1. A timer that is set during a tick, and is due at once, normally runs in the same tick.
 * 2. A tick runs a limited number of timers. The others stay due, and run in the next iteration of
 *    the node's loop, after the node has read its clock and its messages.
 * 3. A time in the past counts as the present. So a timer that is set runs after all timers that
 *    are due already.
 *
 * A set of timers (timer.h) needs no such limit, because its tick runs each timer once.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_PORT_TIMER_HEAP_H
#define KVI_PORT_TIMER_HEAP_H

#include "cluster/port/cluster.h"
#include "system/base/heap.h"

/** A tick runs at most this many timers more than the heap had when the tick began. */
#define KVI_TIMER_HEAP_EXTRA_RUNS 64u

/** Makes a timer due at at_ns, and adds it to the heap if necessary. KV_ENOMEM: the heap cannot
 *  grow. */
KVI_NODISCARD static inline int kvi_timer_heap_set(kvi_heap *h, const kvi_cluster *c,
                                                   kvi_heap_node *timer, uint64_t at_ns)
{
    at_ns = kvi_max_u64(at_ns, c->now_ns);
    if (!kvi_heap_queued(timer))
        return kvi_heap_push(h, timer, at_ns);
    kvi_heap_change(h, timer, at_ns);
    return KV_OK;
}

/** Removes the timers that are due from the heap, the earliest first, and calls `run` for each.
 *  `run` may set and remove any timer. */
static inline void kvi_timer_heap_tick(kvi_heap *h, const kvi_cluster *c,
                                       void (*run)(kvi_heap_node *timer))
{
    for (size_t left = kvi_heap_count(h) + KVI_TIMER_HEAP_EXTRA_RUNS; left > 0; left--) {
        kvi_heap_node *first = kvi_heap_peek(h);

        if (!first || first->key > c->now_ns)
            return;
        kvi_heap_remove(h, first);
        run(first);
    }
}

#endif
