/*
 * A task: a repair, verification, compaction or checkpoint that a node runs in steps, so that no
 * thread blocks until it ends.
 *
 * 1. A step on the executor handles one table, so syncs and reads of the node run in between.
 * 2. A step that the engine runs, a flush or a compaction, occupies no thread while it waits.
 * 3. Each step counts as a job of the storage. If the node closes, the task ends with KV_ECANCELED
 *    after its current step, and deletes an incomplete checkpoint.
 *
 * Runs on the node's owner thread, which does not touch the task during a step.
 */
#ifndef KVI_REMOTE_TASK_H
#define KVI_REMOTE_TASK_H

#include "cluster/antientropy/exchange.h"
#include "cluster/storage/job.h"
#include "engine/lsm/policy/requested.h"

#define KVI_TASK_NUMBERS_MAX 8u
#define KVI_TASK_DIR_MAX     1024u /* longest kv_options.checkpoint_dir */

typedef struct kvi_task_result {
    int err;
    uint32_t count; /* how many `numbers` are set (wire/remote_format.h) */
    uint64_t numbers[KVI_TASK_NUMBERS_MAX];
    char detail[KVI_ERROR_DETAIL_MAX + 1];
} kvi_task_result;

/** A task. The owner sets the fields that are declared above `result`, and zeroes the others. */
typedef struct kvi_task {
    uint8_t what;                                             /* KVI_WIRE_CALL_… */
    uint64_t timeout_ns;                                      /* only for a repair */
    char path[KVI_TASK_DIR_MAX + KVI_WIRE_CALL_NAME_MAX + 2]; /* only for a checkpoint */
    kvi_storage *storage;
    kvi_exchanges *exchanges;
    void (*done)(struct kvi_task *task);
    kvi_task_result result; /* out; while the task runs, the result of its last step */
    /* private */
    kvi_repair repair;
    kvi_lsm_request request;
    kvi_lsm_verification *verification;
    kvi_lsm_copying *copying;
    kvi_lsm_waiter waiter;
    kvi_storage_job job, woken;
    unsigned jobs;  /* how many of `job` and `woken` have not returned */
    int woken_with; /* the engine's result for `waiter`; KVI_PENDING until it arrives */
    bool flushed, holds, canceled;
} kvi_task;

/** Returns the name of a task, or NULL if `what` is no task. */
const char *kvi_task_name(uint8_t what);

/** Starts a task. After KV_OK `done` is called once, but not from inside this function. */
int kvi_task_start(kvi_task *t) KVI_NODISCARD;

/** Stores err in the result, together with this thread's error message. */
void kvi_task_result_set(kvi_task_result *result, int err);

#endif
