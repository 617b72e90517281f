/*
 * The timers of an executor (executor.h): a list of jobs that ascends by due_ns. An executor has
 * few of them. The caller protects the list, and has initialized the link of each job.
 */
#ifndef KVI_OS_TIMERS_H
#define KVI_OS_TIMERS_H

#include "system/os/executor.h"

static inline void kvi_os_timers_add(kvi_list *timers, kvi_os_job *job, uint64_t due_ns)
{
    kvi_list *later = timers->next;

    while (later != timers && KVI_CONTAINER_OF(later, kvi_os_job, link)->due_ns <= due_ns)
        later = later->next;
    job->due_ns = due_ns;
    kvi_list_push_back(later, &job->link);
}

/** Returns false if the job was not in the list. */
static inline bool kvi_os_timers_remove(kvi_os_job *job)
{
    if (kvi_list_empty(&job->link))
        return false;
    kvi_list_remove(&job->link);
    return true;
}

/** Returns when the first timer is due, or KVI_OS_STEP_NONE. */
static inline uint64_t kvi_os_timers_next(const kvi_list *timers)
{
    return kvi_list_empty(timers) ? KVI_OS_STEP_NONE
                                  : KVI_LIST_FIRST(timers, kvi_os_job, link)->due_ns;
}

/** Returns the first timer if it is due, or NULL. It stays in the list. */
static inline kvi_os_job *kvi_os_timers_due(const kvi_list *timers, kvi_os_clock *clock)
{
    if (kvi_list_empty(timers) || kvi_os_timers_next(timers) > kvi_os_mono_ns(clock))
        return NULL;
    return KVI_LIST_FIRST(timers, kvi_os_job, link);
}

#endif
