/*
 * A *job* is a state machine that executes one request, or this node's part of a request of another
 * node. The table of jobs runs them, and hands their results to the clients.
 *
 * 1. A job runs when it is due, when a message with its id arrives, or when an effect that it
 *    requested completes. It is due at once when it begins, and when the ring or the reachability
 *    of members changes. It then evaluates its whole situation again. These events only schedule
 *    the job, so a job never runs inside a call of another module, and beginning a job calls no
 *    callback.
 * 2. Ids are counted from a random start and never reused. An answer whose id is unknown is late,
 *    and is dropped.
 * 3. A job is freed when it has answered, has nothing more to do, and no pending effect points to
 *    it.
 * 4. A function that is called with the result of a job may begin other jobs, but frees none.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_JOBS_JOB_H
#define KVI_JOBS_JOB_H

#include "cluster/jobs/request.h"
#include "cluster/port/story.h"
#include "cluster/replica/replica.h"
#include "system/base/check.h"
#include "system/base/heap.h"
#include "system/base/map.h"

#define KVI_NEVER UINT64_MAX

/* The parameters of the memory estimates in kvi_jobs_cost() and kvi_jobs_share(). */
#define KVI_JOBS_REQUEST_BYTES  (7u << 10)
#define KVI_JOBS_COPIES         4u
#define KVI_JOBS_BUDGET_DIVISOR 6u

#define KVI_JOBS_QUEUES ((size_t)2 * KVI_LANE_KINDS)

typedef struct kvi_job kvi_job;
typedef struct kvi_jobs kvi_jobs;

typedef struct kvi_job_ops {
    /** Runs the job when its time has come. The job is due again only if it calls
     *  kvi_job_wake(). */
    void (*due)(kvi_job *job);
    /** Handles a message with the job's id. NULL if the job expects no messages. */
    void (*receive)(kvi_job *job, uint64_t from, const kvi_wire_message *m);
} kvi_job_ops;

struct kvi_job {
    kvi_jobs *jobs;
    kvi_cluster *cluster; /* jobs->cluster */
    const kvi_job_ops *ops;
    kvi_list link; /* in kvi_jobs.all */
    /* When the job is due; the heap key is KVI_NEVER while the job is not in kvi_jobs.timers. */
    kvi_heap_node timer;
    uint64_t id;
    bool counted;    /* the job counts towards the limit KVI_REQUESTS_MAX */
    bool canceled;   /* the job is to end when it is next due */
    bool background; /* if true, kvi_job_renew_id() sets KVI_BACKGROUND_ID in the id */
    /* The job has answered its request, and must stop waiting for other nodes so that its memory is
     * freed. */
    bool hurried;
    bool paused; /* the job is paused until its caller has consumed earlier results */
    kvi_list backlog_link;
    /* Memory that the job holds in the backlog; 0: it has not entered the backlog. */
    size_t backlog_bytes;
};

/** The jobs that keep running after they have answered their request, oldest first. A job is
 *  removed when it is told to stop waiting for other nodes (kvi_job.hurried, backlog.c). */
typedef struct kvi_backlog {
    kvi_list jobs;
    size_t count, bytes;
} kvi_backlog;

/** A request that waits for admission, because too many are in flight (admission.h). */
typedef struct kvi_waiter {
    kvi_job job;
    kvi_list *queue; /* the queue for its kind of request */
    kvi_list link;
    uint64_t full_ns; /* see kvi_admission_discount() */
    uint64_t turn;    /* arrival number, which orders the waiters of all queues */
    kvi_request *request;
} kvi_waiter;

/** The table of jobs, and the resources that all jobs share. */
struct kvi_jobs {
    /* Set by the owner before kvi_jobs_init(): */
    const kvi_mem *mem;
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_replica *replica; /* this node's replica */
    kvi_budget *budget;   /* limits the memory of jobs that continue after their answer */
    /** Starts a request that has waited, or that a job has created or handed back unfinished. */
    void (*restart)(kvi_jobs *jobs, kvi_request *request);

    /* During `restart`: the id of the job that ran the request before, for log messages. Otherwise
     * 0. */
    uint64_t former_id;
    kvi_list all;
    size_t count;    /* number of jobs in `all` */
    kvi_heap timers; /* the jobs that are scheduled; has capacity for all jobs */
    kvi_map by_id;   /* the jobs that receive messages */
    uint64_t last_id;
    uint32_t counted;
    kvi_backlog backlog;
    kvi_list finished; /* finished requests whose `done` callback is still to be called */
    kvi_list untimed;  /* finished requests, held until the wall clock is checked at startup */
    kvi_map peers;     /* kvi_jobs_peer by node id (peer.h) */
    uint32_t marked;   /* number of peers that have a KVI_PEER_… mark, such as late or silent */
    kvi_lane lane;
    /* The queues of kvi_waiter, the oldest first. Each kind of request has two: one for requests
     * whose result_space is set, and one for the others. */
    kvi_list queues[KVI_JOBS_QUEUES];
    uint32_t waiting; /* number of waiters in all queues */
    uint64_t last_turn;
    size_t answer_bytes;    /* the usual size of the object that a request returns */
    size_t touched_bytes;   /* the usual size of the value that kv_touch() rewrites */
    uint64_t stuck_poll_ns; /* the earliest time to search again for stuck requests */
    /* Requests that began before this time have had to wait because the cluster was not serving. */
    uint64_t unserved_until_ns;
    /* For how long in total requests have waited while the memory for results was full, and when it
     * was last found full; 0: it is not. */
    uint64_t full_ns, found_full_ns;
    bool closing;
    const char *gone; /* NULL, or why the node has stopped without being closed; borrowed */
    kvi_request_stats stats;
};

/** Initializes the table of jobs. The fields that the caller has not set must be 0. */
void kvi_jobs_init(kvi_jobs *jobs);
/** Frees the memory of the job table, which must be idle. */
void kvi_jobs_deinit(kvi_jobs *jobs);
/** Returns true if there is no job, and done was called for all requests. */
bool kvi_jobs_idle(const kvi_jobs *jobs);
/** Runs the jobs that are due, then calls the `done` callbacks of the requests that have
 *  finished. */
void kvi_jobs_tick(kvi_jobs *jobs);
uint64_t kvi_jobs_deadline(const kvi_jobs *jobs);

/** Adds a new job, which is due at once. KV_ENOMEM. KV_EBUSY: `counted` is set, and
 *  KVI_REQUESTS_MAX counted jobs are already running. */
int kvi_job_begin(kvi_jobs *jobs, kvi_job *job, const kvi_job_ops *ops, bool counted) KVI_NODISCARD;
int kvi_jobs_full_error(void) KVI_NODISCARD;
/** Removes the job, so that nothing finds it any more. The caller frees its memory. */
void kvi_job_end(kvi_job *job);
/** Sets the time at which the job is due. Use kvi_job_wake() instead. */
void kvi_job_set_timer(kvi_job *job, uint64_t at_ns);
/** Makes the job due at at_ns, unless it is already due earlier. */
static inline void kvi_job_wake(kvi_job *job, uint64_t at_ns)
{
    if (at_ns < job->timer.key)
        kvi_job_set_timer(job, at_ns);
}
/** Returns true if a link of this node has had a long queue lately. */
static inline bool kvi_cluster_has_queue(const kvi_cluster *c)
{
    return c->now_ns < c->load.queued_until_ns;
}
/** Estimates the memory that requests take at the node where they were called: the structs of their
 *  jobs, and the copies of their values. bytes: the size of all these requests. */
static inline uint64_t kvi_jobs_cost(uint64_t requests, uint64_t bytes)
{
    return requests * KVI_JOBS_REQUEST_BYTES + KVI_JOBS_COPIES * bytes;
}
/** Returns the share of the memory budget for running requests. */
static inline size_t kvi_jobs_share(const kvi_jobs *jobs)
{
    return jobs->budget->limit / KVI_JOBS_BUDGET_DIVISOR;
}
/** If unconsumed results have used up *result_space, pauses the job and returns true. A paused job
 *  must read nothing until kvi_coordinator_resume() wakes it. result_space may be NULL. */
static inline bool kvi_job_pauses(kvi_job *job, const _Atomic ptrdiff_t *result_space)
{
    return job->paused = result_space && *result_space <= 0;
}
static inline void kvi_jobs_wake_waiters(kvi_jobs *jobs)
{
    for (kvi_list *q = jobs->queues; q < jobs->queues + KVI_JOBS_QUEUES && jobs->waiting > 0; q++)
        if (!kvi_list_empty(q))
            kvi_job_wake(&KVI_LIST_FIRST(q, kvi_waiter, link)->job, jobs->cluster->now_ns);
}
/** Runs the job now, because an effect that it requested has completed. Running the job may free
 *  the job. */
static inline void kvi_job_run(kvi_job *job)
{
    job->ops->due(job);
}
static inline kvi_story_subject kvi_job_subject(const kvi_job *job, const char *role,
                                                uint32_t space, kvi_slice key)
{
    return (kvi_story_subject){job->jobs->effects, job->cluster, role, job->id, space, key};
}
static inline const char *kvi_job_name(const kvi_job *job, uint64_t node)
{
    return kvi_story_name(job->cluster, node);
}
/** Counts the job towards KVI_REQUESTS_MAX from now on, even if that exceeds the limit. Called for
 *  a job that continues after its answer. */
void kvi_job_count(kvi_job *job);
/** Gives the job a new id. Only for jobs that receive messages. KV_ENOMEM. */
int kvi_job_renew_id(kvi_job *job) KVI_NODISCARD;
/** Gives a job an additional id for its messages. The job must drop that id before it ends.
 *  KV_ENOMEM. */
int kvi_job_add_id(kvi_job *job, uint64_t *id) KVI_NODISCARD;
void kvi_job_drop_id(kvi_job *job, uint64_t id);
/** Returns the job's id without KVI_BACKGROUND_ID. A later id gives a higher result. */
static inline uint64_t kvi_job_order(const kvi_job *job)
{
    return job->id & ~KVI_BACKGROUND_ID;
}
void kvi_jobs_wake_all(kvi_jobs *jobs);

/** Adds a job to the backlog, the list of jobs that continue after they have answered their client.
 *  `bytes` is the memory that the job holds. Called once for a job. */
void kvi_backlog_enter(kvi_job *job, size_t bytes);
/** Removes a job from the backlog, if it is still there. kvi_job_end() calls this. */
void kvi_backlog_leave(kvi_job *job);

/** Ends a request with err, copies this thread's error detail into it on failure, and schedules the
 *  call of `done`. */
void kvi_request_finish(kvi_jobs *jobs, kvi_request *request, int err);

#endif
