/*
 * The state of watches inside the struct of a store (store.h). Its functions are in watch.h.
 */
#ifndef KVI_API_WATCH_STATE_H
#define KVI_API_WATCH_STATE_H

#include "engine/lsm/observer.h"
#include "engine/lsm/task.h"
#include "system/base/error.h"
#include "watch/index.h"
#include "watch/rounds.h"

/* Limits of the memory of watches, as divisors of the budget. */
#define KVI_API_WATCH_DIVISOR           16u /* the default of kv_watch_options.memory */
/* For all watches together, including the keys that they remember. */
#define KVI_API_WATCHES_DIVISOR         4u
/* The changed keys that wait to be read may take 1 / this of the budget. */
#define KVI_API_WATCHES_CHANGED_DIVISOR 16u

typedef struct kvi_api_watches {
    kvi_watch_memory memory;

    /* Unused in a sharded cluster. These fields belong to watch_feed.h, and are under the engine's
     * lock. */
    kvi_watch_index feeds;     /* the feeds, indexed by kvi_api_feed.range */
    kvi_lsm_observer observer; /* registered while there are feeds */
    /* These fields belong to ordered_watch.h, and are under calls.lock. */
    size_t count;             /* number of watches that are not freed */
    _Atomic size_t requests;  /* requests in flight; may be read without the lock */
    size_t served;            /* requests whose event is being read, or is not delivered yet */
    kvi_list ready, retrying; /* lists of requests, linked by kvi_api_submitted.link */
    kvi_list cold;            /* ready requests that may need the disk, left to a worker */
    kvi_heap expiries;        /* watches by the next expiry of a key; has a slot for each watch */
    /* KV_OK, or the error that keeps all watches from reading; may be read without the lock. */
    _Atomic int outage;
    char outage_detail[KVI_ERROR_DETAIL_MAX];
    /* These fields belong to watch_snapshot.h, and are under calls.lock. */
    /* The snapshots of idle watches, which wait for the application to ask for the next event.
     * Those in `paused` have become idle since the last run of the task `revoke`; those in
     * `overdue` were idle before that run. */
    kvi_list paused, overdue;
    bool revoking; /* the task `revoke` is scheduled */
    kvi_lsm_task_group tasks;
    kvi_lsm_task revoke;
} kvi_api_watches;

/** Initializes the state of watches. seed: the store's secret seed for hash tables. */
static inline void kvi_api_watches_init(kvi_api_watches *ws, const kvi_mem *mem, kvi_budget *budget,
                                        uint64_t seed)
{
    kvi_watch_pool_init(&ws->memory.kept, mem, budget, budget->limit / KVI_API_WATCHES_DIVISOR);
    kvi_watch_pool_init(&ws->memory.changed, mem, budget,
                        budget->limit / KVI_API_WATCHES_CHANGED_DIVISOR);
    ws->memory.seed = seed;
}

#endif
