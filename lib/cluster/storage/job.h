/*
 * A job that does a node's disk work. `run` is called on the executor, and then `back` on the owner
 * thread, in kvi_storage_complete(). The job is part of a struct of the submitter, which may free
 * it in `back`.
 */
#ifndef KVI_STORAGE_JOB_H
#define KVI_STORAGE_JOB_H

#include "cluster/storage/storage.h"

typedef struct kvi_storage_job {
    kvi_list link;
    kvi_os_job job;
    kvi_storage *storage;
    void (*run)(struct kvi_storage_job *job);
    void (*back)(struct kvi_storage_job *job);
} kvi_storage_job;

void kvi_storage_job_begin(kvi_storage *s, kvi_storage_job *job, void (*run)(kvi_storage_job *),
                           void (*back)(kvi_storage_job *));

/** The two halves of kvi_storage_job_begin(), for a job that must wait for an event before it runs.
 *  After kvi_storage_job_expect(), the storage is not idle. Any thread may then call
 *  kvi_storage_job_submit(), once. */
void kvi_storage_job_expect(kvi_storage *s, kvi_storage_job *job, void (*run)(kvi_storage_job *),
                            void (*back)(kvi_storage_job *));
void kvi_storage_job_submit(kvi_storage_job *job);

/** Like kvi_storage_job_begin(), for a job that no request waits for. */
static inline void kvi_storage_job_begin_background(kvi_storage *s, kvi_storage_job *job,
                                                    void (*run)(kvi_storage_job *),
                                                    void (*back)(kvi_storage_job *))
{
    kvi_storage_job_expect(s, job, run, back);
    job->job.urgent = false;
    kvi_storage_job_submit(job);
}

#endif
