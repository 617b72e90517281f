/*
 * Virtual time. Events run in the order of their times, and in the order of scheduling if the times
 * are equal. `trace` is a running hash of everything that has happened.
 *
 * 1. Time advances only in kvi_sim_world_run(), to the next event or to the requested end.
 * 2. An event is in its owner's memory and is queued at most once. Its fn may schedule, cancel and
 *    run: if a call of a store waits, the simulation continues inside it, so runs may be nested.
 * 3. No behaviour depends on a memory address.
 *
 * One thread.
 */
#ifndef KVI_SIM_WORLD_H
#define KVI_SIM_WORLD_H

#include "sim/sim_rand.h"
#include "system/base/hash.h"
#include "system/base/heap.h"

/** Limit of nested runs; exceeding it is treated as endless recursion. */
#define KVI_SIM_NESTED_MAX 32u

typedef struct kvi_sim_event {
    kvi_heap_node node;
    void (*fn)(struct kvi_sim_event *event);
} kvi_sim_event;

typedef struct kvi_sim_world {
    kvi_heap events;
    uint64_t now_ns;
    uint64_t ran, trace;
    unsigned nested;
    kvi_sim_rng rng;
} kvi_sim_world;

void kvi_sim_world_init(kvi_sim_world *w, const kvi_mem *mem, uint64_t seed);
void kvi_sim_world_deinit(kvi_sim_world *w);

/** Schedules the event at this time, or now if the time has passed. If the event is queued already,
 *  it is moved only if the new time is earlier. Asserts that there is memory for it. */
void kvi_sim_schedule(kvi_sim_world *w, kvi_sim_event *event, uint64_t at_ns);
void kvi_sim_cancel(kvi_sim_world *w, kvi_sim_event *event);

/** Runs the events due up to end_ns and advances the time to it. Ends earlier if stop, called
 *  before each event, returns true. stop may be NULL. */
void kvi_sim_world_run(kvi_sim_world *w, uint64_t end_ns, bool (*stop)(void *user), void *user);

/** Adds a value to the trace. */
static inline void kvi_sim_trace_add(kvi_sim_world *w, uint64_t what)
{
    w->trace = kvi_mix64(w->trace ^ what) + w->now_ns;
}

#endif
