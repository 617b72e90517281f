/*
 * The event that an idle store waits for: in step through a condition variable, in a host's event
 * loop through a file descriptor. A part of loop.c, in a file of its own because every transport
 * needs something like it.
 *
 * 1. All functions except init and deinit are called under the network's lock.
 * 2. The descriptor is one end of a pipe that holds a byte exactly while the event is set (`rung`).
 *    So it is readable during that time, and neither writing nor reading it can block.
 * 3. The pipe is created when the descriptor is first requested. A store with a thread of its own
 *    waits in step and needs none.
 */
#ifndef KVI_LOOP_EVENT_H
#define KVI_LOOP_EVENT_H

#include <stdatomic.h>
#include <stdint.h>

#include "transport_native.h"

/** In the caller's memory. Private, except that rung may be read, also without the lock. */
struct kvi_loop_event {
    kvi_transport_cond was_rung;
    atomic_bool rung;
    int fd, fill_fd; /* the two ends; -1: none */
};

/** Returns false if the system has no more resources. The event is not set. */
bool kvi_loop_event_init(struct kvi_loop_event *b);
/** No thread may be waiting. */
void kvi_loop_event_deinit(struct kvi_loop_event *b);

/** Sets whether there is work to do. If there is, wakes the waiting thread. */
void kvi_loop_event_set(struct kvi_loop_event *b, bool rung);

/** Waits until the event is set or the time is over. Releases the lock meanwhile. One thread at a
 *  time. */
void kvi_loop_event_wait(struct kvi_loop_event *b, kvi_transport_mutex *lock, uint64_t timeout_ns);

/** Returns the same descriptor at each call until kvi_loop_event_reset(); -1: the system has no
 *  more. */
int kvi_loop_event_fd(struct kvi_loop_event *b);

/** Resets the event to its state after init: not set, without a descriptor. */
void kvi_loop_event_reset(struct kvi_loop_event *b);

#endif
