/*
 * The executor with threads; see os/executor.h for the contract.
 *
 * 1. The lock protects the queues and `stopping`. Threads sleep on `wake` while both queues are
 *    empty, at most until the first timer is due.
 * 2. A job is removed from its queue before its fn is called, and not accessed afterwards: fn may
 *    submit it again or free it.
 * 3. Once `stopping` is set, no job begins and submitted jobs are dropped.
 */
#include "system/os/executor.h"

#include <stdio.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/lock.h"
#include "system/os/thread.h"
#include "system/os/timers.h"

/* Limits of one spin wait: a few microseconds in total, about as long as one write to the log. */
#define PAUSES 100u
#define YIELDS 3u

typedef struct pool {
    kvi_os_executor base;
    const kvi_mem *mem;
    bool parallel; /* the process can run two threads at the same time */
    kvi_os_mutex lock;
    kvi_os_cond wake;
    kvi_list urgent, ordinary, timers;
    bool stopping;
    unsigned count; /* running threads */
    kvi_os_thread threads[KVI_OS_POOL_MAX];
} pool;

static void pool_submit(kvi_os_executor *e, kvi_os_job *job)
{
    pool *p = (pool *)(void *)e;
    bool taken;

    KVI_ASSERT(job->fn);
    kvi_os_mutex_lock(&p->lock);
    taken = !p->stopping;
    if (taken)
        kvi_list_push_back(job->urgent ? &p->urgent : &p->ordinary, &job->link);
    kvi_os_mutex_unlock(&p->lock);
    if (taken)
        /* Signals after unlocking; otherwise the woken thread would have to wait for the lock
         * first. */
        kvi_os_cond_signal(&p->wake);
}

static bool pool_help(kvi_os_executor *e)
{
    (void)e;
    return false;
}

static void pool_submit_after(kvi_os_executor *e, kvi_os_job *timer, uint64_t delay_ns)
{
    pool *p = (pool *)(void *)e;

    kvi_os_mutex_lock(&p->lock);
    if (!p->stopping)
        kvi_os_timers_add(&p->timers, timer, kvi_os_mono_ns(kvi_os_clock_real()) + delay_ns);
    /* Wakes all threads, because any of them may be the only idle one when the timer is due. */
    kvi_os_cond_broadcast(&p->wake);
    kvi_os_mutex_unlock(&p->lock);
}

static bool pool_cancel(kvi_os_executor *e, kvi_os_job *timer)
{
    pool *p = (pool *)(void *)e;
    bool waiting;

    kvi_os_mutex_lock(&p->lock);
    waiting = kvi_os_timers_remove(timer);
    kvi_os_mutex_unlock(&p->lock);
    return waiting;
}

/* Returns the job to run now, or NULL. The caller holds the lock. */
static kvi_os_job *first_job(const pool *p)
{
    kvi_os_job *timer;

    if (!kvi_list_empty(&p->urgent))
        return KVI_LIST_FIRST(&p->urgent, kvi_os_job, link);
    timer = kvi_os_timers_due(&p->timers, kvi_os_clock_real());
    if (timer || kvi_list_empty(&p->ordinary))
        return timer;
    return KVI_LIST_FIRST(&p->ordinary, kvi_os_job, link);
}

/* Waits for a job and removes it from its queue. Returns NULL if the pool stops. */
static kvi_os_job *next_job(pool *p)
{
    kvi_os_job *job = NULL;

    kvi_os_mutex_lock(&p->lock);
    while (!p->stopping && (job = first_job(p)) == NULL) {
        if (kvi_list_empty(&p->timers))
            kvi_os_cond_wait(&p->wake, &p->lock);
        else
            kvi_os_cond_wait_until(&p->wake, &p->lock, kvi_os_timers_next(&p->timers));
    }
    if (job)
        kvi_list_remove(&job->link);
    kvi_os_mutex_unlock(&p->lock);
    return job;
}

static void run_thread(void *user)
{
    pool *p = user;
    kvi_os_job *job;

    while ((job = next_job(p)) != NULL)
        job->fn(job->user);
}

static void drop_all(kvi_list *queue)
{
    while (!kvi_list_empty(queue))
        kvi_list_remove(queue->next);
}

static void pool_stop(kvi_os_executor *e)
{
    pool *p = (pool *)(void *)e;

    kvi_os_mutex_lock(&p->lock);
    p->stopping = true;
    drop_all(&p->urgent);
    drop_all(&p->ordinary);
    drop_all(&p->timers);
    kvi_os_cond_broadcast(&p->wake);
    kvi_os_mutex_unlock(&p->lock);
    for (; p->count > 0; p->count--)
        kvi_os_thread_join(&p->threads[p->count - 1]);
}

static int start_threads(pool *p, unsigned threads)
{
    int err = KV_OK;

    while (!err && p->count < threads) {
        char name[24];

        (void)snprintf(name, sizeof name, "kv-worker-%u", p->count);
        err = kvi_os_thread_create(&p->threads[p->count], name, run_thread, p);
        p->count += !err;
    }
    return err;
}

static void pause_processor(void)
{
#if defined __x86_64__ || defined __i386__
    __builtin_ia32_pause();
#elif defined __aarch64__
    __asm__ volatile("isb");
#endif
}

/** Spins briefly. The thread that the caller waits for may have been preempted, so the last
 *  iterations yield the processor. */
static bool pool_linger(kvi_os_executor *e, uint32_t iteration)
{
    const pool *p = (const pool *)(const void *)e;

    if (!p->parallel || iteration >= PAUSES + YIELDS)
        return false;
    if (iteration < PAUSES)
        pause_processor();
    else
        kvi_os_yield();
    return true;
}

int kvi_os_pool_new(const kvi_mem *mem, unsigned threads, kvi_os_executor **out)
{
    static const struct kvi_os_executor_ops ops = {
        pool_submit, pool_help, pool_stop, pool_linger, pool_submit_after, pool_cancel,
    };
    pool *p;
    int err;

    KVI_ASSERT(threads >= 1 && threads <= KVI_OS_POOL_MAX);
    p = kvi_mem_zalloc(mem, 1, sizeof *p);
    if (!p)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the worker pool");
    p->base.ops = &ops;
    p->mem = mem;
    p->parallel = kvi_os_thread_is_parallel();
    kvi_os_mutex_init(&p->lock, KVI_RANK_EXEC, NULL);
    kvi_os_cond_init(&p->wake);
    kvi_list_init(&p->urgent);
    kvi_list_init(&p->ordinary);
    kvi_list_init(&p->timers);
    err = start_threads(p, threads);
    if (err) {
        unsigned started = p->count;

        kvi_os_pool_free(&p->base);
        return kvi_error_set(err, "%s (worker %u of %u)", kvi_error_detail(), started + 1, threads);
    }
    *out = &p->base;
    return KV_OK;
}

void kvi_os_pool_wait_ready(kvi_os_executor *e)
{
    pool *p = (pool *)(void *)e;

    for (unsigned i = 0; i < p->count; i++)
        kvi_os_thread_wait_ready(&p->threads[i]);
}

void kvi_os_pool_free(kvi_os_executor *e)
{
    pool *p = (pool *)(void *)e;

    if (!p)
        return;
    pool_stop(e);
    kvi_os_cond_deinit(&p->wake);
    kvi_os_mutex_deinit(&p->lock);
    kvi_mem_free(p->mem, p);
}
