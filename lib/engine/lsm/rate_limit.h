/*
 * Rate limit for flushes and compactions: kv_options.write_rate, in bytes per second.
 *
 * 1. Bytes written ahead of the limit are a debt that time pays off. No step of a compaction begins
 *    while there is a debt. A flush, for which writers wait, pauses only for a debt of more than a
 *    second. So flushes go before compactions, and both together keep the limit.
 * 2. A task waits by sleeping on the environment's clock, in short slices. So a single worker
 *    thread can run flushes in between, and a close waits for one slice at most. If the executor
 *    delays jobs (os/executor.h), nothing sleeps; the task is postponed instead.
 *
 * Any thread may call this; the caller holds no lock.
 */
#ifndef KVI_LSM_RATE_LIMIT_H
#define KVI_LSM_RATE_LIMIT_H

#include <stdatomic.h>

#include "system/base/base.h"

#define KVI_LSM_RATE_LIMIT_FLUSH_DEBT_NS KVI_SECOND_NS /* a flush pauses only above this debt */

typedef struct kvi_lsm kvi_lsm;
struct kvi_lsm_task;

typedef struct kvi_lsm_rate_limit {
    uint64_t rate;              /* bytes per second; 0: no limit. Fixed after open */
    _Atomic uint64_t paid_ns;   /* monotonic time from which the rate limit allows writing again */
    _Atomic uint64_t waited_ns; /* total time that tasks have waited for the limit */
} kvi_lsm_rate_limit;

/** Charges bytes that were or will be written. They add to the debt, which is the amount written in
 *  excess of the rate limit. */
void kvi_lsm_rate_limit_charge(kvi_lsm *l, uint64_t bytes);

/** Sleeps briefly if background writes are more than debt_ns ahead of the rate limit. Returns
 *  whether they still are. */
bool kvi_lsm_rate_limit_wait(kvi_lsm *l, uint64_t debt_ns);

/** If the executor can delay jobs, and background writes are more than debt_ns ahead of the rate
 *  limit, postpones the running task t and returns true. t runs again when the writes are only
 *  debt_ns ahead. */
bool kvi_lsm_rate_limit_postpone(kvi_lsm *l, uint64_t debt_ns, struct kvi_lsm_task *t);

#endif
