/*
 * The steps of tasks; see the header for the contract.
 */
#include "cluster/remote/task.h"

#include <stdio.h>

#include "engine/lsm/conversion.h"
#include "system/base/check.h"

const char *kvi_task_name(uint8_t what)
{
    switch (what) {
    case KVI_WIRE_CALL_REPAIR:
        return "repair";
    case KVI_WIRE_CALL_VERIFY:
        return "verify";
    case KVI_WIRE_CALL_COMPACT:
        return "compact";
    case KVI_WIRE_CALL_CHECKPOINT:
        return "checkpoint";
    default:
        return NULL;
    }
}

void kvi_task_result_set(kvi_task_result *result, int err)
{
    result->err = err;
    (void)snprintf(result->detail, sizeof result->detail, "%s", err < 0 ? kvi_error_detail() : "");
}

static void set_numbers(kvi_task *t, const uint64_t *numbers, size_t bytes)
{
    KVI_ASSERT(bytes <= sizeof t->result.numbers);
    memcpy(t->result.numbers, numbers, bytes);
    t->result.count = (uint32_t)(bytes / sizeof *numbers);
}

static void repaired(kvi_repair *repair)
{
    kvi_task *t = KVI_CONTAINER_OF(repair, kvi_task, repair);
    const kvi_exchange_counts *keys = &repair->counts;
    const uint64_t numbers[] = {repair->nodes,  repair->nodes_done, keys->compared, keys->different,
                                keys->received, keys->sent,         keys->failed,   repair->root};

    set_numbers(t, numbers, sizeof numbers);
    kvi_task_result_set(&t->result,
                        repair->err ? kvi_error_set(repair->err, "%s", repair->detail) : KV_OK);
    t->done(t);
}

/* --- steps that handle one table -------------------------------------------------------------- */

static int verify_table(kvi_task *t)
{
    kv_verify_report r = KV_VERIFY_REPORT_INIT;
    int err = kvi_lsm_verify_step(t->storage->lsm, &t->verification, t->canceled, &r);
    const uint64_t numbers[] = {r.tables, r.damaged_tables, r.blocks,
                                r.bytes,  r.entries,        r.problems};

    if (err == KV_OK || err == KV_ECORRUPT)
        set_numbers(t, numbers, sizeof numbers);
    return err;
}

static void handle_table(kvi_storage_job *job)
{
    kvi_task *t = KVI_CONTAINER_OF(job, kvi_task, job);

    kvi_task_result_set(&t->result, t->what == KVI_WIRE_CALL_VERIFY
                                        ? verify_table(t)
                                        : kvi_lsm_checkpoint_step(t->storage->lsm, t->path,
                                                                  &t->copying, t->canceled));
}

static void next_table(kvi_task *t);

static void table_handled(kvi_storage_job *job)
{
    kvi_task *t = KVI_CONTAINER_OF(job, kvi_task, job);

    if (t->result.err == KVI_AGAIN)
        next_table(t);
    else
        t->done(t);
}

static void next_table(kvi_task *t)
{
    t->canceled = t->storage->closing;
    kvi_storage_job_begin(t->storage, &t->job, handle_table, table_handled);
}

/* --- steps that the engine runs --------------------------------------------------------------- */

/* Runs as t->job, and asks the engine for the next flush or compaction, which may need the disk.
 * The job t->woken is submitted when the flush or compaction has ended. The two jobs may complete
 * in either order. */

static void ask_engine(kvi_storage_job *job)
{
    kvi_task *t = KVI_CONTAINER_OF(job, kvi_task, job);
    kvi_lsm *lsm = t->storage->lsm;
    int err = t->flushed ? kvi_lsm_request_step(lsm, &t->request, &t->waiter)
                         : kvi_lsm_flush(lsm, &t->waiter);

    if (err == KVI_PENDING)
        return;
    kvi_task_result_set(&t->result, err);
    kvi_storage_job_submit(&t->woken);
}

static void wake(kvi_lsm_waiter *waiter, int result)
{
    kvi_task *t = KVI_CONTAINER_OF(waiter, kvi_task, waiter);

    t->woken_with = result;
    kvi_storage_job_submit(&t->woken);
}

static void note_result(kvi_storage_job *job)
{
    kvi_task *t = KVI_CONTAINER_OF(job, kvi_task, woken);
    int err = t->woken_with;

    if (err != KVI_PENDING)
        kvi_task_result_set(&t->result,
                            err < 0 ? kvi_lsm_restore_failure_detail(t->storage->lsm, err) : err);
}

/** Allows background compactions again, which this task has held back (lsm/policy/requested.h). */
static void release(kvi_task *t)
{
    if (t->holds)
        kvi_lsm_request_release(t->storage->lsm);
    t->holds = false;
}

static void end_engine_steps(kvi_task *t)
{
    const uint64_t numbers[] = {t->request.read, t->request.written, t->request.left};

    release(t);
    if (t->what == KVI_WIRE_CALL_COMPACT)
        set_numbers(t, numbers, sizeof numbers);
    t->done(t);
}

static void next_engine_step(kvi_task *t);

static void job_returned(kvi_task *t)
{
    if (--t->jobs > 0)
        return;
    if (t->flushed)
        release(t);
    if (t->result.err >= 0 && t->storage->closing)
        kvi_task_result_set(&t->result, kvi_error_set(KV_ECANCELED, "the store is being closed"));
    t->flushed = t->flushed || t->result.err == KV_OK;
    if (t->result.err < 0 || (t->what == KVI_WIRE_CALL_COMPACT && t->request.done))
        end_engine_steps(t);
    else if (t->flushed && t->what == KVI_WIRE_CALL_CHECKPOINT &&
             !kvi_lsm_conversion_next_request(t->storage->lsm, &t->request))
        next_table(t);
    else
        next_engine_step(t);
}

static void engine_asked(kvi_storage_job *job)
{
    job_returned(KVI_CONTAINER_OF(job, kvi_task, job));
}

static void result_noted(kvi_storage_job *job)
{
    job_returned(KVI_CONTAINER_OF(job, kvi_task, woken));
}

static void next_engine_step(kvi_task *t)
{
    t->jobs = 2;
    t->woken_with = KVI_PENDING;
    t->waiter = (kvi_lsm_waiter){.wake = wake};
    kvi_list_init(&t->waiter.link);
    kvi_storage_job_expect(t->storage, &t->woken, note_result, result_noted);
    kvi_storage_job_begin(t->storage, &t->job, ask_engine, engine_asked);
}

int kvi_task_start(kvi_task *t)
{
    kvi_lsm *lsm = t->storage->lsm;
    int err = KV_OK;

    switch (t->what) {
    case KVI_WIRE_CALL_REPAIR:
        t->repair.timeout_ns = t->timeout_ns;
        t->repair.done = repaired;
        return kvi_repair_begin(t->exchanges, &t->repair);
    case KVI_WIRE_CALL_VERIFY:
        next_table(t);
        return KV_OK;
    case KVI_WIRE_CALL_COMPACT:
        t->request.seq = kvi_lsm_last_seq(lsm);
        t->holds = true;
        kvi_lsm_request_hold(lsm);
        break;
    default:
        KVI_ASSERT(t->what == KVI_WIRE_CALL_CHECKPOINT);
        err = kvi_lsm_checkpoint_check(lsm);
    }
    if (!err)
        next_engine_step(t);
    return err;
}
