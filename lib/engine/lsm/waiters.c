/*
 * Wakes writers and other callers that wait for space, a flush or a result. A waiter is in its
 * caller's memory. It is linked into a list under a lock and woken with no lock held, because its
 * callback may call the engine. Also stores the details of background failures for the callers that
 * are woken with an error.
 */
#include <stdio.h>

#include "engine/lsm/engine.h"
#include "system/base/check.h"

#define SLICES_A_TRY 64u

enum { GRACE_NONE, GRACE_RUNNING, GRACE_OVER }; /* the values of kvi_lsm.grace_state */

void kvi_lsm_waiters_take(kvi_list *from, kvi_list *to)
{
    kvi_list_init(to);
    while (!kvi_list_empty(from)) {
        kvi_list *n = from->next;

        kvi_list_remove(n);
        kvi_list_push_back(to, n);
    }
}

void kvi_lsm_waiters_take_upto(kvi_list *from, uint64_t seq, kvi_list *to)
{
    KVI_LIST_EACH_SAFE(n, from) {
        if (KVI_CONTAINER_OF(n, kvi_lsm_waiter, link)->seq > seq)
            continue;
        kvi_list_remove(n);
        kvi_list_push_back(to, n);
    }
}

void kvi_lsm_waiters_wake(kvi_list *waiters, int result)
{
    while (!kvi_list_empty(waiters)) {
        kvi_lsm_waiter *w = KVI_LIST_FIRST(waiters, kvi_lsm_waiter, link);

        kvi_list_remove(&w->link);
        w->wake(w, result);
    }
}

void kvi_lsm_save_failure_detail(kvi_lsm *l)
{
    (void)snprintf(l->failure, sizeof l->failure, "%s", kvi_error_detail());
}

static void wake_list(kvi_lsm *l, kvi_list *list, int result)
{
    kvi_list woken;

    kvi_os_mutex_lock(&l->write_lock);
    if (result < 0)
        kvi_lsm_save_failure_detail(l);
    kvi_lsm_waiters_take(list, &woken);
    kvi_os_mutex_unlock(&l->write_lock);
    kvi_lsm_waiters_wake(&woken, result);
}

int kvi_lsm_await_write(kvi_lsm *l, uint64_t seq, kvi_lsm_waiter *waiter)
{
    bool in_flight;

    if (seq <= atomic_load(&l->published))
        return KV_OK;
    waiter->seq = seq;
    kvi_os_mutex_lock(&l->write_lock);
    /* A failed write releases its sequence numbers, so seq may not be reserved any more. */
    in_flight = seq > atomic_load(&l->published) && seq < l->next_seq;
    if (in_flight)
        kvi_list_push_back(&l->write_waiters, &waiter->link);
    kvi_os_mutex_unlock(&l->write_lock);
    return in_flight ? KVI_PENDING : KV_OK;
}

/** Returns whether the task `helper` can do nothing until another thread has made progress. That
 *  thread then wakes the stalled writers or requests the task. Requires `write_lock`. */
static bool is_blocked(kvi_lsm *l, const kvi_lsm_task *helper)
{
    if (helper == &l->segment_task)
        return l->preparing;
    if (helper == &l->flush_task)
        return l->imm_count > 0 && l->imm_last_seq[l->imm_count - 1] > atomic_load(&l->published);
    /* A flush or compaction wakes the stalled writers when it ends. */
    return helper == &l->clean_task && kvi_lsm_background_is_busy(l);
}

/* Schedules the task `helper` only if that task can make progress now. A futile run would wake the
 * stalled writers when it ends, as every task does, so the writer would spin. */
int kvi_lsm_stall(kvi_lsm *l, kvi_lsm_waiter *waiter, kvi_lsm_task *helper)
{
    waiter->goes_on = false;
    kvi_list_push_back(&l->stalled, &waiter->link);
    if (helper && !is_blocked(l, helper))
        kvi_lsm_task_request(helper);
    return KVI_PENDING;
}

static void end_grace(kvi_retired *grace)
{
    kvi_lsm *l = KVI_CONTAINER_OF(grace, kvi_lsm, grace);

    atomic_store(&l->grace_state, GRACE_OVER);
    kvi_lsm_task_request(&l->clean_task); /* no direct wakeup: `write_lock` may be held here */
}

/* Waits for one grace period, not until all retired memory is freed, because readers may keep
 * evicting more blocks. */
bool kvi_lsm_await_readers(kvi_lsm *l)
{
    bool retired = kvi_epoch_poll(l->epoch);
    int state = atomic_load(&l->grace_state);

    if (state == GRACE_OVER)
        atomic_store(&l->grace_state, GRACE_NONE);
    if (state != GRACE_NONE || !retired)
        return state == GRACE_RUNNING;
    atomic_store(&l->grace_state, GRACE_RUNNING);
    kvi_epoch_retire(l->epoch, &l->grace, end_grace);
    return true;
}

bool kvi_lsm_withdraw(kvi_lsm *l, kvi_lsm_waiter *waiter)
{
    bool found = false;

    kvi_os_mutex_lock(&l->write_lock);
    KVI_LIST_EACH(n, &l->stalled) {
        found = n == &waiter->link;
        if (found)
            break;
    }
    if (found)
        kvi_list_remove(&waiter->link);
    kvi_os_mutex_unlock(&l->write_lock);
    return found;
}

void kvi_lsm_unstall(kvi_lsm *l)
{
    wake_list(l, &l->stalled, KVI_AGAIN);
}

void kvi_lsm_unstall_idle(void *lsm)
{
    kvi_lsm *l = lsm;

    if (atomic_load(&l->task_group.running) > 0)
        return;
    /* One short step of a flush or compaction frees little memory, so writers retry only after
     * every SLICES_A_TRY steps. */
    if (kvi_lsm_sliced(l) && atomic_load(&l->unfinished) > 0 &&
        atomic_fetch_add(&l->slices, 1) % SLICES_A_TRY != 0)
        return;
    kvi_lsm_unstall(l);
}

/** Fails the stalled writers for lack of disk space. Deletes on a small disk are told to retry
 *  instead, because they may still fill the last memtable (disk_space.h, rule 14). */
static void fail_stalled_on_full_disk(kvi_lsm *l)
{
    kvi_list woken;

    kvi_os_mutex_lock(&l->write_lock);
    kvi_lsm_save_failure_detail(l);
    kvi_lsm_waiters_take(&l->stalled, &woken);
    kvi_os_mutex_unlock(&l->write_lock);
    while (!kvi_list_empty(&woken)) {
        kvi_lsm_waiter *w = KVI_LIST_FIRST(&woken, kvi_lsm_waiter, link);

        kvi_list_remove(&w->link);
        w->wake(w, w->goes_on ? KVI_AGAIN : KV_ENOSPC);
    }
}

void kvi_lsm_fail_stalled(kvi_lsm *l, int err)
{
    KVI_ASSERT(err < 0);
    /* If a store in memory is full, deletes may go on although background work has failed. So all
     * writers retry, and the admission check refuses those that do not delete (rules 3 and 6 in
     * disk_space.h). */
    if (err != KV_ENOSPC || atomic_load(&l->broken) != KV_OK)
        wake_list(l, &l->stalled, err);
    else if (l->ephemeral)
        kvi_lsm_unstall(l);
    else
        fail_stalled_on_full_disk(l);
}

void kvi_lsm_fail_flushes(kvi_lsm *l, int err)
{
    KVI_ASSERT(err < 0);
    wake_list(l, &l->flush_waiters, err);
}

void kvi_lsm_note_broken(kvi_lsm *l, int err)
{
    KVI_ASSERT(err < 0);
    kvi_os_mutex_lock(&l->write_lock);
    if (atomic_load(&l->broken) == KV_OK) {
        (void)snprintf(l->broken_why, sizeof l->broken_why, "%s", kvi_error_detail());
        atomic_store(&l->broken, err);
    }
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_break(kvi_lsm *l, int err)
{
    kvi_lsm_note_broken(l, err);
    kvi_os_log(&l->env, KV_LOG_ERROR, "writes-stopped",
               kvi_log_text("until", "the store is reopened"),
               kvi_log_text("error", kvi_error_detail()));
    kvi_lsm_fail_stalled(l, err);
    kvi_lsm_fail_flushes(l, err);
}

bool kvi_lsm_is_broken(kvi_lsm *l)
{
    return atomic_load_explicit(&l->broken, memory_order_acquire) != KV_OK;
}

int kvi_lsm_check_broken(kvi_lsm *l)
{
    int err = atomic_load_explicit(&l->broken, memory_order_acquire);

    if (KVI_LIKELY(err == KV_OK))
        return KV_OK;
    /* KV_EIO for every cause: KV_ENOSPC would suggest that writes work again when there is
     * space. */
    return kvi_error_set(KV_EIO, "%s; the store accepts no writes until it is reopened",
                         l->broken_why);
}
