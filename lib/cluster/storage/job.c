/*
 * Passes jobs to the executor and back; see the header for the contract.
 */
#include "cluster/storage/job.h"

static void job_run(void *user)
{
    kvi_storage_job *job = user;
    kvi_storage *s = job->storage;

    job->run(job);
    kvi_os_mutex_lock(&s->lock);
    kvi_list_push_back(&s->back, &job->link);
    s->any_back = true;
    /* Wake the owner under the lock, because the owner may free the storage after the unlock. */
    s->wake(s->user);
    kvi_os_mutex_unlock(&s->lock);
}

void kvi_storage_job_expect(kvi_storage *s, kvi_storage_job *job, void (*run)(kvi_storage_job *),
                            void (*back)(kvi_storage_job *))
{
    job->storage = s;
    job->run = run;
    job->back = back;
    kvi_list_init(&job->link);
    /* The job is urgent, because a request waits for it. */
    job->job = (kvi_os_job){.fn = job_run, .user = job, .urgent = true};
    s->jobs++;
}

void kvi_storage_job_submit(kvi_storage_job *job)
{
    kvi_os_executor *exec = job->storage->env->exec;

    exec->ops->submit(exec, &job->job);
}

void kvi_storage_job_begin(kvi_storage *s, kvi_storage_job *job, void (*run)(kvi_storage_job *),
                           void (*back)(kvi_storage_job *))
{
    kvi_storage_job_expect(s, job, run, back);
    kvi_storage_job_submit(job);
}
