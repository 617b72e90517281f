/*
 * Starts each request of this node once the earlier conflicting requests allow it; see the header
 * for the contract.
 */
#include "cluster/jobs/order.h"

#include <stdio.h>

#include "cluster/jobs/admission.h"
#include "cluster/jobs/context.h"
#include "system/base/error.h"

/* How often a blocking call checks whether undelivered results have reached their memory limit. */
#define POLL_NS             (25 * KVI_MS_NS)
/* The slow requests before a waiting one give way once it has waited this many eighths of its
 * timeout. */
#define GIVE_WAY_PATIENCES  3u
#define HALVINGS_MAX        6u /* of the time that such a request is allowed */
#define DEFAULT_PATIENCE_NS (KV_TIMEOUT_DEFAULT_MS * KVI_MS_NS / KVI_TURN_PATIENCE_PART)

void kvi_key_order_init(kvi_key_order *o, kvi_jobs *jobs, void (*begin)(kvi_jobs *, kvi_request *))
{
    *o = (kvi_key_order){.begin = begin};
    kvi_turns_init(&o->turns, jobs);
    kvi_list_init(&o->unlisted);
    kvi_list_init(&o->blocked);
}

void kvi_key_order_deinit(kvi_key_order *o)
{
    KVI_ASSERT(kvi_list_empty(&o->blocked) && kvi_list_empty(&o->unlisted));
    kvi_turns_deinit(&o->turns);
}

static kvi_key_order *order_of(const kvi_turn *t)
{
    return KVI_CONTAINER_OF(t->all, kvi_key_order, turns);
}

/* --- results that are full -------------------------------------------------------------------- */

/* Returns true if results may still be consumed while a blocking call waits. The thread that
 * consumes them may in turn wait for the caller, so the call does not rely on it for long. */
static bool awaits_consumer(const kvi_turn *call, const kvi_turn *head)
{
    return !call->request->blocks_results &&
           call->job.cluster->now_ns - kvi_max_u64(call->entered_ns, head->progress_ns) <
               GIVE_WAY_PATIENCES * DEFAULT_PATIENCE_NS;
}

/* A blocking call may wait for requests that cannot run because the memory for results is full.
 * This function lets one of those requests run anyway. Otherwise the call could deadlock, because
 * the blocked thread may be the one that consumes results. */
KVI_COLD static void hurry_one(kvi_key_order *o)
{
    kvi_jobs *jobs = o->turns.jobs;
    ptrdiff_t space = o->result_space ? *o->result_space : 1;
    bool exhausted = space <= -(ptrdiff_t)(jobs->budget->limit / KVI_RESULTS_BUDGET_DIVISOR);

    if (o->hurried || space > 0)
        return;
    KVI_LIST_EACH(n, &o->blocked) {
        kvi_turn *call = KVI_CONTAINER_OF(n, kvi_turn, blocked_link), *head = kvi_turn_head(call);

        if ((exhausted && awaits_consumer(call, head)) || !head->request ||
            !kvi_admission_may_hurry(head->request))
            continue;
        o->hurried = head;
        head->request->lacks_space = exhausted;
        head->started_ns = jobs->cluster->now_ns;
        kvi_admission_hurry(jobs, head->request);
        return;
    }
}

/* --- the end of a turn ------------------------------------------------------------------------ */

static void end_wait(kvi_turn *t)
{
    if (!t->waiting)
        return;
    t->waiting = false;
    t->blocker = t->replacer = NULL;
    if (kvi_turn_is_blocking(t))
        kvi_list_remove(&t->blocked_link);
    t->request->state = NULL;
    kvi_list_remove(&t->wait_link);
    kvi_job_end(&t->job);
}

void kvi_key_order_leave(kvi_turn **turn)
{
    if (*turn)
        kvi_turn_leave(*turn);
    *turn = NULL;
}

/* Ends the put of t, which was never sent because the later put `sent` replaced it. The put of t
 * gets the outcome of `sent`, and a context that names no version. */
static void share_outcome(kvi_turn *t, const kvi_request *sent)
{
    kvi_request *r = t->request;
    kvi_vv none;

    end_wait(t);
    r->acks = sent->acks;
    r->primaries = sent->primaries;
    r->fallbacks = sent->fallbacks;
    r->reached = sent->reached;
    kvi_vv_init(&none, t->all->jobs->mem);
    r->err = sent->err ? sent->err : kvi_seal(t->all->jobs, r->space, r->key, &none, &r->sealed);
    memcpy(r->detail, sent->detail, strlen(sent->detail) + 1);
    r->done(r);
}

/* Ends the earlier puts that the put of t has replaced, with the outcome of t's put. If t has
 * failed with an error that may concern only t, the earlier puts are sent after all. */
static void end_replaced(kvi_turn *t)
{
    int err = t->request->err;

    while (!kvi_list_empty(&t->replaced)) {
        kvi_turn *put = KVI_LIST_FIRST(&t->replaced, kvi_turn, wait_link);

        kvi_list_remove(&put->wait_link);
        put->replacer = NULL;
        put->alone = true;
        if (err == KV_OK || err == KV_EUNCERTAIN || err == KV_EUNAVAILABLE)
            share_outcome(put, t->request);
        else
            kvi_job_wake(&put->job, put->job.cluster->now_ns);
    }
}

static void request_done(kvi_request *r)
{
    kvi_turn *t = r->ordered.turn;
    kvi_key_order *o = order_of(t);

    if (KVI_UNLIKELY(t->gives_way) && r->err == KV_ECANCELED) {
        r->err = KV_EUNAVAILABLE;
        (void)snprintf(r->detail, sizeof r->detail, "%s",
                       "too few replicas have answered before a later call on the key had to "
                       "begin; nothing was written");
    }
    /* A range delete is uncertain if only its last step has failed. */
    t->answered = r->err != KV_EUNAVAILABLE && r->err != KV_ECANCELED &&
                  (r->err != KV_EUNCERTAIN || t->is_range) && r->err != KV_EBUSY;
    end_replaced(t);
    r->done = r->ordered.done;
    if (o->hurried == t)
        o->hurried = NULL;
    if (r->kept_turn && t->obstacles == 0) {
        t->request = NULL;
        *r->kept_turn = t;
    } else {
        kvi_turn_leave(t);
    }
    r->done(r);
    if (KVI_UNLIKELY(!kvi_list_empty(&o->blocked)))
        hurry_one(o);
}

/* --- the beginning of a turn ------------------------------------------------------------------ */

static bool is_plain_put(const kvi_turn *t)
{
    const kvi_request *r = t->request;

    return r->call == KVI_REQUEST_PUT && r->context.len == 0 && r->condition == KV_ALWAYS &&
           t->waiting && !t->job.canceled && !t->alone && !kvi_turn_is_blocking(t);
}

/* Returns true if the put of t may be sent in place of the put of `first`: both have the same key
 * and options, and t waits for nothing else. */
static bool may_replace(const kvi_turn *t, const kvi_turn *first)
{
    const kvi_request *a = t->request, *b = first->request;

    return is_plain_put(t) && t->obstacles == 1 && a->space == b->space && a->flags == b->flags &&
           a->w == b->w && a->r == b->r && a->durability == b->durability &&
           a->timeout_ns == b->timeout_ns && kvi_slice_eq(a->key, b->key);
}

/* Returns the last of the waiting puts that can replace `first`, or `first` itself. Records the
 * puts before it as replaced. */
static kvi_turn *last_put(kvi_turn *first)
{
    const kvi_cluster *c = first->all->jobs->cluster;
    kvi_turn *last = first, *next;

    if (!is_plain_put(first) || !c->ring || kvi_cluster_is_strong(c, first->space))
        return first;
    while ((next = kvi_turn_next(last)) != NULL && may_replace(next, first))
        last = next;
    for (kvi_turn *t = first; t != last; t = kvi_turn_next(t)) {
        t->replacer = last;
        kvi_list_push_back(&last->replaced, &t->wait_link);
    }
    last->request->begun_ns = first->request->begun_ns;
    last->progress_ns = first->progress_ns;
    last->given_way = first->given_way;
    last->places->granted = true;
    last->obstacles = 0;
    return last;
}

static void start(kvi_turn *t)
{
    kvi_key_order *o = order_of(t);
    kvi_request *r = t->request;
    bool is_barrier = t->is_barrier;

    end_wait(t);
    t->started = true;
    t->started_ns = o->turns.jobs->cluster->now_ns;
    r->timeout_ns -= o->turns.jobs->cluster->now_ns - r->begun_ns;
    if (kvi_turn_is_blocking(t)) {
        r->done = r->ordered.done;
        r->ordered.turn = NULL;
        kvi_turn_leave(t);
    }
    if (is_barrier)
        kvi_request_finish(o->turns.jobs, r, KV_OK);
    else
        o->begin(o->turns.jobs, r);
}

/* Returns when the requests before t last advanced; `head` is the first of them. Each step of a
 * range delete has a timeout of its own, so a running one advances unless it may give way. */
static uint64_t progress_ns(const kvi_turn *t, const kvi_turn *head)
{
    if (!head->started || !head->is_range || !head->writes)
        return kvi_max_u64(t->progress_ns, head->progress_ns);
    return head->request->asking_ns ? head->request->asking_ns : t->job.cluster->now_ns;
}

/* Sets when t's request is refused. That time is never brought forward. A member that returns looks
 * like congestion, for which admission keeps more time in reserve. That would refuse the requests
 * that have waited for this member, just when they can begin. */
static void set_limit(kvi_turn *t, const kvi_turn *head)
{
    const kvi_request *r = t->request;

    t->limit_ns = kvi_max_u64(t->limit_ns, kvi_admission_limit_ns(t->job.jobs, r));
    if (head->given_way > 0 && !kvi_cluster_has_queue(t->job.cluster))
        t->limit_ns = kvi_max_u64(
            t->limit_ns,
            r->begun_ns + kvi_min_u64(r->timeout_ns - kvi_turn_patience_ns(t), KVI_NEVER / 2));
}

static uint64_t give_way_ns(const kvi_turn *t)
{
    return t->entered_ns + GIVE_WAY_PATIENCES * kvi_turn_patience_ns(t);
}

/* Returns how long the running request of `earlier` may keep t waiting. If t has a short timeout,
 * that does not make the earlier request slow. */
static uint64_t allowance_ns(const kvi_turn *t, const kvi_turn *earlier)
{
    uint64_t own_ns = earlier->request ? kvi_turn_patience_ns(earlier) : 0;
    uint64_t most_ns =
        kvi_max_u64(kvi_turn_patience_ns(t), kvi_min_u64(own_ns, DEFAULT_PATIENCE_NS));

    return kvi_min_u64(most_ns, (most_ns >> kvi_min_u64(earlier->given_way, HALVINGS_MAX)) +
                                    2 * t->job.cluster->load.distance_ns);
}

/* Cancels the slow requests that t waits for: that of `earlier`, and the gets beside it. */
KVI_COLD static void end_slow(kvi_turn *t, kvi_turn *earlier)
{
    uint64_t now_ns = t->job.cluster->now_ns;

    for (; earlier && earlier->started && earlier->request;
         earlier = earlier->writes || earlier->is_range ? NULL : kvi_turn_next(earlier)) {
        const kvi_request *r = earlier->request;
        uint64_t since_ns = kvi_max_u64(r->asking_ns, t->job.jobs->unserved_until_ns);
        kvi_job *job = r->state;

        if (job && !job->canceled && r->asking_ns &&
            now_ns >= since_ns + allowance_ns(t, earlier)) {
            earlier->gives_way = job->canceled = true;
            kvi_job_wake(job, now_ns);
        }
    }
}

static void make_way(kvi_turn *t, kvi_turn *head)
{
    end_slow(t, head);
    for (uint32_t i = 0; t->count > 1 && i < t->count; i++)
        if (!t->places[i].granted)
            end_slow(t, kvi_turn_first(t, i));
}

/* Returns when a waiting request must be checked again, unless the requests before it end
 * sooner. */
static uint64_t next_ns(const kvi_turn *t, const kvi_turn *head)
{
    uint64_t now_ns = t->job.cluster->now_ns, patient_ns = t->entered_ns + kvi_turn_patience_ns(t);
    uint64_t next = kvi_min_u64(
        t->limit_ns, kvi_max_u64(give_way_ns(t), now_ns + allowance_ns(t, head) / 4 + 1));

    if (t->blocker && now_ns < patient_ns)
        next = kvi_min_u64(next, patient_ns);
    return kvi_turn_is_blocking(t) ? kvi_min_u64(next, now_ns + POLL_NS) : next;
}

static void due(kvi_job *job)
{
    kvi_turn *t = KVI_CONTAINER_OF(job, kvi_turn, job), *head;
    kvi_key_order *o = order_of(t);
    kvi_request *r = t->request;
    int err;

    if (t->replacer && !job->canceled)
        return;
    kvi_turn_pass_pages(t);
    head = kvi_turn_head(t);
    kvi_admission_discount(job->jobs, r, &t->full_ns);
    set_limit(t, head);
    if (job->cluster->now_ns >= t->limit_ns && kvi_cluster_serves(job->cluster)) {
        r->begun_ns = kvi_max_u64(r->begun_ns, progress_ns(t, head));
        set_limit(t, head);
    }
    err = kvi_admission_refusal(job, r, t->limit_ns);
    if (err) {
        end_wait(t);
        kvi_request_finish(o->turns.jobs, r, err);
    } else if (t->obstacles == 0) {
        start(last_put(t));
    } else {
        if (job->cluster->now_ns >= give_way_ns(t))
            make_way(t, head);
        kvi_job_wake(job, next_ns(t, head));
    }
    if (!kvi_list_empty(&o->blocked))
        hurry_one(o);
}

static const kvi_job_ops turn_ops = {due, NULL};

KVI_NOINLINE static void begin_wait(kvi_turn *t)
{
    kvi_jobs *jobs = t->all->jobs;
    int err = jobs->closing ? kvi_error_set(KV_ECANCELED, "the store is being closed")
                            : kvi_job_begin(jobs, &t->job, &turn_ops, false);

    if (err) {
        kvi_request_finish(jobs, t->request, err);
        return;
    }
    t->waiting = true;
    t->full_ns = jobs->full_ns;
    if (kvi_turn_is_blocking(t))
        kvi_list_push_back(&order_of(t)->blocked, &t->blocked_link);
    t->request->state = &t->job;
}

/* --- requests that arrive --------------------------------------------------------------------- */

static kvi_turn *enter(kvi_key_order *o, kvi_request *r)
{
    kvi_turn *t = kvi_turn_enter(&o->turns, r);

    if (!t)
        return NULL;
    r->ordered.turn = t;
    r->done = request_done;
    if (r->result_space)
        o->result_space = r->result_space;
    return t;
}

/* Gives each running request in o->unlisted its place in the queues of its keys. Returns false if
 * there is no memory. */
KVI_NOINLINE static bool list_all(kvi_key_order *o)
{
    while (!kvi_list_empty(&o->unlisted)) {
        kvi_request *r = KVI_LIST_FIRST(&o->unlisted, kvi_request, ordered.link);
        kvi_turn *t = enter(o, r);

        if (!t)
            return false;
        kvi_list_remove(&r->ordered.link);
        t->started = true;
        t->started_ns = r->ordered.started_ns;
        t->proposed = r->ordered.proposed;
    }
    return true;
}

KVI_NOINLINE KVI_FLATTEN static void begin_listed(kvi_key_order *o, kvi_request *r)
{
    kvi_turn *t = kvi_list_empty(&o->unlisted) || list_all(o) ? enter(o, r) : NULL;

    r->begun_ns = o->turns.jobs->cluster->now_ns;
    if (!t)
        kvi_request_finish(o->turns.jobs, r,
                           kvi_error_set(KV_ENOMEM, "cannot allocate memory for a request"));
    else if (t->obstacles == 0)
        start(t);
    else
        begin_wait(t);
}

static void unlisted_done(kvi_request *r)
{
    kvi_list_remove(&r->ordered.link);
    r->done = r->ordered.done;
    r->done(r);
}

static bool may_stay_unlisted(const kvi_key_order *o, const kvi_request *r)
{
    if (r->order != KVI_ORDER_SUBMITTED || !kvi_list_empty(&o->turns.submitted) ||
        !kvi_list_empty(&o->blocked))
        return false;
    return kvi_list_empty(&o->unlisted) ||
           (r->call == KVI_REQUEST_GET &&
            KVI_LIST_FIRST(&o->unlisted, kvi_request, ordered.link)->call == KVI_REQUEST_GET);
}

void kvi_key_order_begin(kvi_key_order *o, kvi_request *request)
{
    kvi_jobs *jobs = o->turns.jobs;

    request->ordered.done = request->done;
    if (!may_stay_unlisted(o, request) ||
        !kvi_shortcut(jobs->cluster->shortcuts, KVI_SHORTCUT_NO_TURN)) {
        begin_listed(o, request);
        return;
    }
    request->ordered.started_ns = jobs->cluster->now_ns;
    request->done = unlisted_done;
    kvi_list_push_back(&o->unlisted, &request->ordered.link);
    o->begin(jobs, request);
}
