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

#define KVI_API_SUBMITTED_MAX            65536u /* limit of requests in flight; then KV_EBUSY */
/* Submitted requests take at most 1/8 of the memory budget. Further ones get KV_EBUSY. */
#define KVI_API_SUBMITTED_BUDGET_DIVISOR 8u

/** Used by any thread, under `lock` unless stated otherwise. */
typedef struct kvi_api_submitted_state {
    kvi_os_mutex lock;       /* a node also protects its posts with this lock */
    kvi_api_tickets tickets; /* kvi_api_submitted.ticket, until the call is on `taken` */
    /* The calls in flight, and their memory, are the differences of these totals, which may wrap
     * around. The delivering thread raises the second pair without the lock. */
    size_t admitted, admitted_bytes;
    _Atomic size_t delivered, delivered_bytes;
    /* The bytes that undelivered results may still take (submitted.h, 5). Needs no lock. */
    _Atomic ptrdiff_t result_space;
    /* kvi_api_submitted.link: callback not yet run. If the owner thread of a node is the delivering
     * thread, no other thread uses this list, and it needs no lock. */
    kvi_list ended;
    kvi_list taken;        /* calls moved from `ended`; only the delivering thread uses this list */
    atomic_bool any_ended; /* a call waits on one of these lists; read without the lock */
    atomic_bool refusing;  /* the last request was refused; may be read without the lock */
    bool closing;          /* kv_close() has begun: refuse new requests */
    /** The thread that runs callbacks of this store now (kvi_thread_id()); 0: none. At most
     *  one thread does. */
    _Atomic uintptr_t inside;
    /** The last thread that has called kv_step() on a threaded store; 0: none has. */
    _Atomic uintptr_t stepper;
    /** Set while kv_step() has work. kv_pollfd() shows it, except in a stepped placed store, whose
     *  node has its own. Any thread. */
    kvi_os_notifier wake;
} kvi_api_submitted_state;

/** A wait that a later step of the runner completes, because a step never sleeps (wait.h). */
typedef struct kvi_api_deferred_wait {
    struct kvi_api_store *store;
    kvi_lsm_waiter waiter;
    atomic_bool pending; /* the engine or a job has the waiter, and clears this under calls.lock */
    /* Under calls.lock, while the wait is pending: */
    int result;          /* result of the last completed wait */
    kvi_os_event *ended; /* set at the end of the wait; NULL: no thread sleeps on it */
} kvi_api_deferred_wait;

/** A write that later steps try again, until there is space for it. */
typedef struct kvi_api_deferred_write {
    kvi_lsm_write write; /* keeps its progress between tries */
    kvi_api_deferred_wait space;
    uint64_t stalled_ns; /* monotonic time of the first failed try; 0: none failed */
} kvi_api_deferred_write;

/** The progress of the requests of an ordered store (step_runner.c). Used by the thread that
 *  owns the runner (step_worker.c), except for atomic fields and those under calls.lock. */
typedef struct kvi_api_step_runner {
    kvi_api_deferred_write attempt;
    uint64_t ticket;            /* the request that the attempt belongs to; 0: none */
    kvi_lsm_delay delay;        /* the last write's delay; no other write starts before its end */
    _Atomic uint64_t resume_ns; /* when to ask the engine about that delay again; 0: it is over */
    kvi_list *postponed;        /* during kvi_api_step_runner_run_up_to(); otherwise NULL */
    _Atomic uint64_t ran; /* all requests up to this ticket have run, except for their syncs */
} kvi_api_step_runner;

/** The requests of an ordered store that wait for a sync (step_sync.c). */
typedef struct kvi_api_step_syncs {
    kvi_list calls;      /* kvi_api_submitted.link; under calls.lock */
    atomic_bool wanted;  /* `calls` is not empty; set under calls.lock */
    atomic_bool running; /* a sync up to `seq` has begun, and its calls have not ended */
    uint64_t seq;
    kvi_os_job job;
    kvi_api_deferred_wait end;
} kvi_api_step_syncs;

/** The kinds of calls, by the submitted requests that they must not overtake (order.h). */
enum kvi_api_access {
    KVI_API_READS,  /* follows writes; so does a call that syncs or flushes */
    KVI_API_WRITES, /* follows reads and writes */
    KVI_API_ACCESSES
};

/** Runs the requests of an ordered store (runner.c). */
typedef struct kvi_api_runner {
    kvi_list waiting;     /* under calls.lock */
    atomic_bool started;  /* the thread is running; set under calls.lock */
    atomic_bool prepared; /* the filters have their memory; set under calls.lock */
    kvi_os_thread thread;
    kvi_os_notifier work; /* the thread sleeps on it */
    _Atomic bool stop;    /* tells the thread, or the job, to end */
    kvi_api_step_runner steps;
    kvi_api_step_syncs syncs;
    /* step_worker.c: */
    kvi_os_job job;
    kvi_api_deferred_wait job_end;
    bool at_worker;     /* the stepping thread has submitted the job, and has not seen its end */
    atomic_bool owned;  /* a thread, or the job, owns the runner */
    kvi_list followers; /* the blocking calls that wait for the owner; under calls.lock */
    _Atomic uint64_t wanted; /* the least ticket that one of them waits for; UINT64_MAX: none */
    kvi_list snapshots;      /* kv_snap.view.link: to be taken in their turn; under calls.lock */
    /* overtake.c, under calls.lock: */
    kvi_list candidates[2]; /* gets whose earlier writes have all run, and the other gets */
    kvi_api_write_filter writes, reads;
    kvi_os_event *try_ended; /* set after the try of a get; NULL: no thread sleeps on it */
    /* For each kind of call, the ticket of the newest request that it may have to follow. Read
     * without the lock. */
    _Atomic uint64_t newest[KVI_API_ACCESSES];
} kvi_api_runner;

#endif
