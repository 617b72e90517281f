/*
 * The executor without threads; see os/executor.h for the contract.
 *
 * 1. The lock protects the queues, `running` and `stopping`. notify and notify_user never change.
 * 2. A job is removed from its queue before its fn is called, and not accessed afterwards: fn may
 *    submit it again or free it.
 * 3. Once `stopping` is set, no job begins and submitted jobs are dropped. stop() sleeps on `idle`
 *    until the jobs that other threads run have ended. It is not called from inside a job.
 * 4. Submits from outside of jobs have returned before stop() begins, so notify_user is still valid
 *    when notify is called.
 * 5. Each change of a queue is followed by note_due(), before the lock is released and notify is
 *    called. So a caller that only asks whether there is work needs no lock.
 */
#include "system/os/executor.h"

#include <stdatomic.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/lock.h"
#include "system/os/timers.h"

typedef struct step_exec {
    kvi_os_executor base;
    const kvi_mem *mem;
    kvi_os_clock *clock;
    kvi_os_notify_fn *notify; /* or NULL */
    void *notify_user;
    kvi_os_mutex lock;
    kvi_os_cond idle;
    kvi_list urgent, ordinary, timers;
    _Atomic uint64_t due_ns; /* earliest due time of a job or timer, or KVI_OS_STEP_NONE */
    unsigned running;        /* jobs that have begun but not ended */
    bool stopping;
} step_exec;

static step_exec *step_exec_of(kvi_os_executor *e)
{
    return KVI_CONTAINER_OF(e, step_exec, base);
}

static uint64_t least_due(const kvi_list *queue, uint64_t least)
{
    for (kvi_list *n = queue->next; n != queue && least > 0; n = n->next)
        least = kvi_min_u64(least, KVI_CONTAINER_OF(n, kvi_os_job, link)->due_ns);
    return least;
}

/** Updates s->due_ns after a queue has changed. The caller holds the lock. */
static void note_due(step_exec *s)
{
    s->due_ns = least_due(&s->ordinary, least_due(&s->urgent, kvi_os_timers_next(&s->timers)));
}

/* Calls `notify` as its last step. By then another thread may have run and freed the job, so the
 * job is not accessed any more. */
static void step_submit(kvi_os_executor *e, kvi_os_job *job)
{
    step_exec *s = step_exec_of(e);
    bool queued;

    KVI_ASSERT(job->fn);
    kvi_os_mutex_lock(&s->lock);
    queued = !s->stopping;
    if (queued)
        kvi_list_push_back(job->urgent ? &s->urgent : &s->ordinary, &job->link);
    note_due(s);
    kvi_os_mutex_unlock(&s->lock);
    if (queued && s->notify)
        s->notify(s->notify_user);
}

static void step_submit_after(kvi_os_executor *e, kvi_os_job *timer, uint64_t delay_ns)
{
    step_exec *s = step_exec_of(e);
    bool queued;

    kvi_os_mutex_lock(&s->lock);
    queued = !s->stopping;
    if (queued)
        kvi_os_timers_add(&s->timers, timer, kvi_os_mono_ns(s->clock) + delay_ns);
    note_due(s);
    kvi_os_mutex_unlock(&s->lock);
    if (queued && s->notify)
        s->notify(s->notify_user); /* the owner may be sleeping until a later time */
}

static bool step_cancel(kvi_os_executor *e, kvi_os_job *timer)
{
    step_exec *s = step_exec_of(e);
    bool waiting;

    kvi_os_mutex_lock(&s->lock);
    waiting = kvi_os_timers_remove(timer);
    note_due(s);
    kvi_os_mutex_unlock(&s->lock);
    return waiting;
}

/** Returns the first job of queue that is due. If there is none, returns NULL and lowers *next to
 *  the earliest time at which one will be. The caller holds the lock. */
static kvi_os_job *first_due(const step_exec *s, const kvi_list *queue, uint64_t *next)
{
    KVI_LIST_EACH(n, queue) {
        kvi_os_job *job = KVI_CONTAINER_OF(n, kvi_os_job, link);

        if (job->due_ns == 0 || job->due_ns <= kvi_os_mono_ns(s->clock))
            return job;
        *next = kvi_min_u64(*next, job->due_ns);
    }
    return NULL;
}

/** Returns a job that is due from either queue or from the timers, as first_due() does for one
 *  queue. Timers do not lower *next. */
static kvi_os_job *next_due(const step_exec *s, uint64_t *next)
{
    kvi_os_job *job;

    *next = KVI_OS_STEP_NONE;
    job = first_due(s, &s->urgent, next);
    if (!job)
        job = kvi_os_timers_due(&s->timers, s->clock);
    return job ? job : first_due(s, &s->ordinary, next);
}

/** Removes the next due job from its queue and counts it as running. Returns NULL if none is due,
 *  and sets *next as next_due() does. After stop() both queues stay empty. */
static kvi_os_job *begin_job(step_exec *s, uint64_t *next)
{
    kvi_os_job *job;

    kvi_os_mutex_lock(&s->lock);
    job = next_due(s, next);
    if (job) {
        kvi_list_remove(&job->link);
        s->running++;
        note_due(s);
    }
    kvi_os_mutex_unlock(&s->lock);
    return job;
}

/* Signals while holding the lock, because the stopping thread may free the executor as soon as the
 * lock is released. */
static void end_job(step_exec *s)
{
    kvi_os_mutex_lock(&s->lock);
    KVI_ASSERT(s->running > 0);
    s->running--;
    if (s->running == 0 && s->stopping)
        kvi_os_cond_broadcast(&s->idle);
    kvi_os_mutex_unlock(&s->lock);
}

static bool run_one(step_exec *s, uint64_t *next)
{
    kvi_os_job *job = begin_job(s, next);

    if (!job)
        return false;
    job->fn(job->user);
    end_job(s);
    return true;
}

bool kvi_os_step_executor_run(kvi_os_executor *e)
{
    uint64_t next;

    return kvi_os_step_executor_due(e) == 0 && run_one(step_exec_of(e), &next);
}

static bool step_help(kvi_os_executor *e)
{
    kvi_os_clock *clock = step_exec_of(e)->clock;
    uint64_t next, now;

    if (run_one(step_exec_of(e), &next))
        return true;
    if (next == KVI_OS_STEP_NONE || !clock->sleep_ns)
        return false;
    now = kvi_os_mono_ns(clock);
    if (next > now)
        clock->sleep_ns(clock, kvi_min_u64(next - now, KVI_OS_STEP_HELP_NS));
    return true;
}

static void drop_all(kvi_list *queue)
{
    while (!kvi_list_empty(queue))
        kvi_list_remove(queue->next);
}

static void step_stop(kvi_os_executor *e)
{
    step_exec *s = step_exec_of(e);

    kvi_os_mutex_lock(&s->lock);
    s->stopping = true;
    drop_all(&s->urgent);
    drop_all(&s->ordinary);
    drop_all(&s->timers);
    note_due(s);
    while (s->running > 0)
        kvi_os_cond_wait(&s->idle, &s->lock);
    kvi_os_mutex_unlock(&s->lock);
}

int kvi_os_step_executor_new(const kvi_mem *mem, kvi_os_clock *clock, kvi_os_notify_fn *notify,
                             void *user, kvi_os_executor **out)
{
    static const struct kvi_os_executor_ops ops = {
        step_submit, step_help, step_stop, NULL, step_submit_after, step_cancel,
    };
    step_exec *s = kvi_mem_zalloc(mem, 1, sizeof *s);

    if (!s)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the executor");
    s->base.ops = &ops;
    s->base.slice = KVI_OS_SLICE;
    s->base.delays = true;
    s->mem = mem;
    s->clock = clock;
    s->notify = notify;
    s->notify_user = user;
    kvi_os_mutex_init(&s->lock, KVI_RANK_EXEC, NULL);
    kvi_os_cond_init(&s->idle);
    kvi_list_init(&s->urgent);
    kvi_list_init(&s->ordinary);
    kvi_list_init(&s->timers);
    atomic_init(&s->due_ns, KVI_OS_STEP_NONE);
    *out = &s->base;
    return KV_OK;
}

void kvi_os_step_executor_free(kvi_os_executor *e)
{
    step_exec *s;

    if (!e)
        return;
    s = step_exec_of(e);
    step_stop(e);
    kvi_os_cond_deinit(&s->idle);
    kvi_os_mutex_deinit(&s->lock);
    kvi_mem_free(s->mem, s);
}

uint64_t kvi_os_step_executor_due(kvi_os_executor *e)
{
    const step_exec *s = step_exec_of(e);
    uint64_t due_ns = s->due_ns;

    if (due_ns == 0 || due_ns == KVI_OS_STEP_NONE)
        return due_ns;
    return due_ns <= kvi_os_mono_ns(s->clock) ? 0 : due_ns;
}
