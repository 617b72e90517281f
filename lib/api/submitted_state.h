/*
 * The state of submitted requests inside the struct of a store (store.h). Its functions are in
 * submitted.h.
 */
#ifndef KVI_API_SUBMITTED_STATE_H
#define KVI_API_SUBMITTED_STATE_H

#include <stdatomic.h>

#include "api/tickets.h"
#include "api/write_filter.h"
#include "engine/lsm/lsm.h"
#include "system/base/error.h"
#include "system/base/list.h"
#include "system/os/event.h"
#include "system/os/lock.h"
#include "system/os/notifier.h"
#include "system/os/thread.h"

/* Most requests in flight; further ones get KV_EBUSY. */
#define KVI_API_SUBMITTED_MAX            65536u
/* Submitted requests take at most 1/8 of the memory budget. Further ones get KV_EBUSY. */
#define KVI_API_SUBMITTED_BUDGET_DIVISOR 8u

/** The requests in flight. Any thread may use the fields, under `lock` unless stated otherwise. */
typedef struct kvi_api_submitted_state {
    kvi_os_mutex lock; /* also protects the queue of work for a node's thread */
    /* Finds a call by its kvi_api_submitted.ticket, until the call is on the list `taken`. */
    kvi_api_tickets tickets;
    /* admitted - delivered is the number of calls in flight, and the difference of the bytes is
     * their memory. The totals may wrap around. The delivering thread raises `delivered` and
     * `delivered_bytes` without the lock. */
    size_t admitted, admitted_bytes;
    _Atomic size_t delivered, delivered_bytes;
    /* The bytes that undelivered results may still take (submitted.h). Needs no lock. */
    _Atomic ptrdiff_t result_space;
    /* The calls whose callbacks have not run yet, by kvi_api_submitted.link. If a node's owner
     * thread is also the thread that runs the callbacks, no other thread uses this list, and it
     * needs no lock. */
    kvi_list ended;
    kvi_list taken;        /* calls moved from `ended`; only the delivering thread uses this list */
    atomic_bool any_ended; /* `ended` or `taken` has a call; read without the lock */
    atomic_bool refusing;  /* the last request was refused; may be read without the lock */
    bool closing;          /* kv_close() has begun: refuse new requests */
    /** The thread that runs callbacks of this store now (kvi_thread_id()); 0: none. At most
     *  one thread does. */
    _Atomic uintptr_t inside;
    /** The last thread that has called kv_step() on a store that has its own thread; 0: no thread
     *  has. */
    _Atomic uintptr_t stepper;
    /** Is set while kv_step() has work. kv_pollfd() returns its descriptor, except in a stepped
     *  cluster node, which has a descriptor of its own. Any thread. */
    kvi_os_notifier wake;
} kvi_api_submitted_state;

/** A wait that a later step of the runner completes, because a step never sleeps (wait.h). */
typedef struct kvi_api_deferred_wait {
    struct kvi_api_store *store;
    kvi_lsm_waiter waiter;
    atomic_bool pending; /* the wait has not ended; cleared under calls.lock */
    /* Under calls.lock, while the wait is pending: */
    int result;          /* result of the last completed wait */
    kvi_os_event *ended; /* set at the end of the wait; NULL: no thread sleeps on it */
} kvi_api_deferred_wait;

/** A write that later steps of the runner retry until the write stall has ended. */
typedef struct kvi_api_deferred_write {
    kvi_lsm_write write; /* keeps its progress between tries */
    kvi_api_deferred_wait space;
    uint64_t stalled_ns; /* monotonic time of the first failed try; 0: no try has failed */
} kvi_api_deferred_write;

/** The progress of the requests of a standalone store (step_runner.c). Used by the thread that owns
 *  the runner (step_worker.c), except for atomic fields and those under calls.lock. */
typedef struct kvi_api_step_runner {
    kvi_api_deferred_write attempt;
    uint64_t ticket;     /* the request that the attempt belongs to; 0: none */
    kvi_lsm_delay delay; /* throttling delay of the last write; the next write waits for it */
    _Atomic uint64_t resume_ns; /* when to check `delay` again; 0: the delay is over */
    /* Reads put off by kvi_api_step_runner_run_up_to(); NULL while that function is not running. */
    kvi_list *postponed;
    _Atomic uint64_t ran; /* all requests up to this ticket have run, except for their syncs */
} kvi_api_step_runner;

/** The requests of a standalone store that wait for a sync (step_sync.c). */
typedef struct kvi_api_step_syncs {
    kvi_list calls;     /* kvi_api_submitted.link; under calls.lock */
    atomic_bool wanted; /* `calls` is not empty; set under calls.lock */
    /* A sync up to `seq` has begun, and the calls that wait for it have not ended. */
    atomic_bool running;
    uint64_t seq;
    kvi_os_job job;
    kvi_api_deferred_wait end;
} kvi_api_step_syncs;

/** Classifies calls by which of the earlier submitted requests they must wait for (order.h). */
enum kvi_api_access {
    KVI_API_READS,  /* waits for earlier writes; syncs and flushes count as reads here */
    KVI_API_WRITES, /* waits for earlier reads and writes */
    KVI_API_ACCESSES
};

/** Runs the requests of a standalone store (runner.c). */
typedef struct kvi_api_runner {
    kvi_list waiting;     /* the requests that wait to run; protected by calls.lock */
    atomic_bool started;  /* the runner's thread is running; set under calls.lock */
    atomic_bool prepared; /* `writes` and `reads` are allocated; set under calls.lock */
    kvi_os_thread thread;
    kvi_os_notifier work; /* wakes the runner's thread */
    _Atomic bool stop;    /* tells the thread, or the job, to end */
    kvi_api_step_runner steps;
    kvi_api_step_syncs syncs;
    /* The state of step_worker.c: */
    kvi_os_job job;
    kvi_api_deferred_wait job_end;
    bool at_worker;    /* the stepping thread has submitted `job`, and has not seen it end yet */
    atomic_bool owned; /* a thread, or the job, owns the runner */
    /* The blocking calls that wait for the thread or job that owns the runner; under calls.lock. */
    kvi_list followers;
    /* The lowest request ticket that a blocking call waits for; UINT64_MAX: none. */
    _Atomic uint64_t wanted;
    kvi_list snapshots; /* reserved snapshots, by kv_snap.view.link; under calls.lock */
    /* The fields below belong to overtake.c, and require calls.lock. */
    /* Gets that may overtake the queue. candidates[0] has the gets that had no earlier write to
     * wait for, and candidates[1] has the others. */
    kvi_list candidates[2];
    kvi_api_write_filter writes, reads;
    /* Event to set when the attempt to answer a get from memory ends; NULL: no thread waits for
     * it. */
    kvi_os_event *try_ended;
    /* For each kind of call, the ticket (submission number) of the newest request that such a call
     * may have to wait for. Read without the lock. */
    _Atomic uint64_t newest[KVI_API_ACCESSES];
} kvi_api_runner;

#endif
