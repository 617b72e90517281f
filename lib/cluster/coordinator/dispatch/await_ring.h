/*
 * Implements kv_wait_cluster(): waits until this node has a ring document. A client also waits
 * until it knows the states of the members.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_COORDINATOR_AWAIT_RING_H
#define KVI_COORDINATOR_AWAIT_RING_H

#include "cluster/coordinator/coordinator.h"
#include "cluster/jobs/job.h"
#include "system/base/error.h"

/** A wait for the ring. It belongs to the coordinator from kvi_await_ring_begin() until done has
 *  begun. */
typedef struct kvi_await_ring {
    uint64_t timeout_ns; /* set by the caller */
    /** The caller sets this callback. It is called once, never inside kvi_await_ring_begin(). */
    void (*done)(struct kvi_await_ring *a);
    int err; /* KV_OK, KV_EUNAVAILABLE, KV_ECANCELED */
    char detail[KVI_ERROR_DETAIL_MAX + 1];
    kvi_job job;
    uint64_t deadline_ns;
} kvi_await_ring;

/** Starts the wait. If it fails with KV_ECANCELED or KV_ENOMEM, done is not called. */
int kvi_await_ring_begin(kvi_coordinator *c, kvi_await_ring *a) KVI_NODISCARD;
/** Wakes all jobs. Call it when a client has learned the states of the members, which clears
 *  kvi_cluster.awaits_states. */
void kvi_await_ring_wake(kvi_coordinator *c);

#endif
