/*
 * The job of a request to a strong keyspace: its states and its attempts; see strong.h for the
 * contract.
 */
#include "cluster/jobs/value_limits.h"
#include "cluster/strong/bundle.h"
#include "cluster/vclock/hlc.h"
#include "system/base/error.h"

/* Pause between checks whether this node has learnt the other members' time. */
#define CLOCK_POLL_NS (5 * KVI_MS_NS)

/* --- attempts --------------------------------------------------------------------------------- */

/* Keeps a wrong clock from expiring a value, such as a lock, too early or too late. KVI_PENDING:
 * this node has yet to learn the other members' time (node/cluster_time.h). If clocks disagree, an
 * expiry is set by the fastest clock and checked by the slowest, so the value lives longer. If the
 * clocks differ by more than KVI_HLC_DRIFT_MAX_MS, a put with a time to live is refused. */
static int check_clock(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;

    if (kvi_cluster_time_trust(c) == KVI_TIME_AWAITED) {
        for (unsigned i = 0; i < s->voters.count; i++) /* reachable() pings any unknown voter */
            (void)c->reachable(c->user, s->voters.nodes[i]);
        s->resume_ns = c->now_ns + CLOCK_POLL_NS;
        return KVI_PENDING;
    }
    if (c->apart_ms <= KVI_HLC_DRIFT_MAX_MS || s->first || !kvi_strong_puts(s) ||
        kvi_strong_ttl_ms(s) == 0)
        return KV_OK;
    return kvi_error_set(KV_EUNAVAILABLE,
                         "cannot set a time to live: no majority of the nodes' clocks agree, and "
                         "they are %lld s apart; set the wrong ones",
                         (long long)(c->apart_ms / 1000));
}

/* Refuses a put whose value is too large for a voter, unless the put was proposed already.
 * KVI_PENDING: this node has yet to learn the size limit of a voter. */
static int check_size(kvi_strong *s)
{
    int err;

    if (!s->request || KVI_LIKELY(!kvi_value_may_exceed(s->request)) || s->first)
        return KV_OK;
    err = kvi_value_check(s->job.cluster, s->request, s->voters.nodes, s->voters.count,
                          s->deadline_ns);
    if (err == KVI_PENDING)
        s->resume_ns = kvi_strong_now(s) + KVI_VALUE_POLL_NS;
    return err;
}

/* Returns true if the voters may omit an expired value. A refresh (a repair by Paxos) of a key that
 * moves to new owners needs the value, because it may copy the key's register. */
static bool omits_expired(const kvi_strong *s)
{
    return s->request ? (s->request->flags & KVI_STRONG_MAY_HAVE_EXPIRED) != 0 : !s->refresh->moves;
}

static void attempt(kvi_strong *s)
{
    kvi_jobs *jobs = s->job.jobs;
    int err = kvi_strong_find_voters(s);

    if (!err && !s->first)
        err = kvi_strong_check_alive(s);
    if (!err)
        err = kvi_strong_check_time(s);
    if (!err)
        err = check_clock(s);
    if (!err)
        err = check_size(s);
    if (err == KVI_PENDING || (!err && kvi_strong_awaits_jammed(s)))
        return;
    if (err) {
        kvi_strong_finish(s, err);
        return;
    }
    if (omits_expired(s) && s->expired_ms == 0 && s->last == 0 && jobs->cluster->wall_ms > 0)
        s->expired_ms = jobs->cluster->wall_ms;
    s->unreadable = s->outbid = 0;
    s->left_behind = s->recalled = false;
    kvi_strong_begin_attempt(s);
}

/* --- the job ---------------------------------------------------------------------------------- */

static size_t size_of(kvi_slice key)
{
    return sizeof(kvi_strong) + KVI_KEY_HEAD_MAX + key.len;
}

static void end(kvi_strong *s)
{
    KVI_ASSERT(!s->request && !s->refresh);
    if (s->bundled)
        kvi_strong_bundle_leave(s);
    kvi_strong_leave(s);
    kvi_job_end(&s->job);
    kvi_paxos_deinit(&s->paxos);
    kvi_object_deinit(&s->object);
    kvi_buf_deinit(&s->version);
    kvi_arena_deinit(&s->arena);
    kvi_mem_free_sized(s->job.jobs->mem, s, size_of(s->key));
}

static void give_up(kvi_strong *s)
{
    const kvi_cluster *cluster = s->job.cluster;
    const char *disk = kvi_cluster_disk_advice(cluster);

    if (s->first && kvi_strong_leads(s) && kvi_strong_bundle_pass_lead(s))
        return;
    if (!kvi_cluster_serves(cluster))
        KVI_STRONG_STORY(s, "stop waiting for the cluster: %s", cluster->why);
    if (s->first && s->job.canceled)
        kvi_strong_finish(s,
                          kvi_error_set(KV_EUNCERTAIN, "the request was canceled after the write "
                                                       "was proposed to the replicas"));
    else if (s->first)
        kvi_strong_finish(s, kvi_error_set(KV_EUNCERTAIN,
                                           "the write was proposed, but no majority of "
                                           "the replicas has confirmed it in time%s",
                                           disk));
    else if (s->job.canceled)
        kvi_strong_finish(s, kvi_error_set(KV_ECANCELED, "the request was canceled"));
    else if (!kvi_cluster_serves(cluster))
        kvi_strong_finish(s, kvi_preflist_not_serving_error(cluster));
    else if (kvi_strong_check_overload(s))
        kvi_strong_finish(s, KV_EBUSY);
    else
        kvi_strong_finish(s, kvi_error_set(KV_EUNAVAILABLE, "%s answered in time%s",
                                           s->needs_all
                                               ? "some of the key's replicas were restored from "
                                                 "backups, and not all have"
                                               : "no majority of the key's replicas has",
                                           disk));
}

/* Ends this job's part in the request, and dispatches the request again to another kind of job. */
static void hand_over(kvi_strong *s)
{
    kvi_request *r = s->request;

    s->request = NULL;
    r->state = NULL;
    r->timeout_ns = s->deadline_ns - kvi_strong_now(s);
    s->job.jobs->former_id = s->job.id;
    s->job.jobs->restart(s->job.jobs, r);
    s->job.jobs->former_id = 0;
}

/* Returns the time at which a waiting job continues. KVI_NEVER: it waits for a ring change, or to
 * reach the head of its key's queue. */
static uint64_t resumes_at(const kvi_strong *s)
{
    if (s->state == KVI_STRONG_LINGERING)
        return s->resume_ns;
    if (!kvi_cluster_serves(s->job.cluster) || (s->turn && s->turn->writer != s))
        return KVI_NEVER;
    return s->resume_ns;
}

/* Returns true if s should let the other due jobs run first. A counter addition or a touch (a
 * change of the expiry) does so once, when it reaches the head of its key's queue. Other writes of
 * the key can then share its Paxos proposal. */
static bool yields(kvi_strong *s)
{
    if (!s->updates || s->yielded)
        return false;
    s->yielded = true;
    s->resume_ns = kvi_strong_now(s);
    return true;
}

static void run_waiting(kvi_strong *s)
{
    const kvi_cluster *cluster = s->job.cluster;
    int err = KV_OK;

    if (!kvi_cluster_serves(cluster)) {
        KVI_STRONG_STORY(s, "wait until the cluster serves");
        cluster->want_serving(cluster->user);
        return;
    }
    if (kvi_ring_is_dropped(cluster->ring, s->space)) {
        kvi_strong_finish(s, kvi_cluster_no_space_error(cluster, s->space));
        return;
    }
    /* A request that began before this node had a ring may be for a keyspace that is not strong. */
    if (s->request && !kvi_cluster_is_strong(cluster, s->space)) {
        hand_over(s);
        return;
    }
    if (s->request && s->reads >= KVI_STRONG_READS && cluster->role == KV_ROLE_READER) {
        /* A read-only client may not run Paxos, so a replica must run the get. */
        s->request->needs_proxy = true;
        hand_over(s);
        return;
    }
    s->token = kvi_ring_token(cluster->ring, s->key);
    /* The options are checked only now that the keyspace is known to be strong. */
    if (s->request)
        err = kvi_strong_check(s->request);
    /* A request that needs a Paxos proposal, not just a read, joins the key's queue. */
    if (!err && s->reads >= KVI_STRONG_READS && !s->turn)
        err = kvi_strong_enter(s);
    if (err && err != KVI_PENDING)
        kvi_strong_finish(s, err);
    else if (!err && (!s->turn || s->turn->writer == s) && cluster->now_ns >= s->resume_ns &&
             !yields(s))
        attempt(s);
}

static bool has_ended(const kvi_strong *s)
{
    return !s->request && !s->refresh;
}

/* Answers a write that was superseded, while it was queued, by a later write of this node. The
 * answer has no version. */
static void answer_replaced(kvi_strong *s)
{
    KVI_STRONG_STORY(s, "a later write has replaced it");
    kvi_object_clear(&s->object);
    s->outcome = KV_OK;
    kvi_strong_answer(s, kvi_slice_of(NULL, 0));
}

static void step(kvi_strong *s)
{
    uint64_t next = KVI_NEVER;

    s->queued = s->queued || kvi_cluster_has_queue(s->job.cluster);
    if (!has_ended(s) && s->replaced)
        answer_replaced(s);
    if (!has_ended(s) && kvi_strong_in_round(s))
        kvi_strong_follow_voters(s);
    if (s->refresh)
        kvi_strong_await_pieces(s);
    if (!has_ended(s) && (s->job.canceled || kvi_strong_now(s) >= s->deadline_ns))
        give_up(s);
    if (kvi_strong_regains(s))
        kvi_strong_regain(s);
    if (!has_ended(s))
        kvi_strong_need_all(s);
    if (!has_ended(s))
        kvi_strong_end_lost_round(s);
    if (!has_ended(s) && s->state == KVI_STRONG_WAITING)
        run_waiting(s);
    if (!has_ended(s) && s->state == KVI_STRONG_LINGERING &&
        (kvi_strong_heard_all(s) || kvi_strong_now(s) >= s->resume_ns))
        kvi_strong_finish(s, KV_OK);
    if (has_ended(s)) {
        end(s);
        return;
    }
    if (s->state == KVI_STRONG_WAITING || s->state == KVI_STRONG_LINGERING)
        next = resumes_at(s);
    else
        next = kvi_min_u64(kvi_strong_ask_due(s),
                           kvi_strong_now(s) < s->late_ns ? s->late_ns : KVI_NEVER);
    kvi_job_wake(&s->job, kvi_min_u64(next, s->deadline_ns));
}

static const char *describe_vote(const kvi_strong *s, const kvi_wire_register_answer *a)
{
    if (s->state == KVI_STRONG_READING)
        return a->seen_counter ? "has a version" : "has nothing";
    if (!a->granted)
        return "knows a higher ballot";
    return s->state == KVI_STRONG_PREPARING ? "has promised" : "has accepted it";
}

static void receive(kvi_job *job, uint64_t from, const kvi_wire_message *m)
{
    kvi_strong *s = KVI_CONTAINER_OF(job, kvi_strong, job);
    const kvi_wire_register_answer *a = &m->u.reg_answer;

    if (m->kind != KVI_WIRE_REGISTER_ANSWER || s->state == KVI_STRONG_WAITING)
        return;
    for (unsigned i = 0; i < s->voters.count; i++) {
        if (s->voters.nodes[i] != from || kvi_strong_has_answered(s, i))
            continue;
        if (a->err) {
            kvi_strong_take_error(s, i, a->err);
            break;
        }
        KVI_STRONG_STORY(s, "%s %s", kvi_job_name(job, from), describe_vote(s, a));
        kvi_strong_hear(s, i);
        if (s->refresh)
            kvi_strong_refresh_take_answer(s, i, a);
        else
            kvi_strong_take_answer(s, i, a);
        break;
    }
    step(s);
}

static void due(kvi_job *job)
{
    step(KVI_CONTAINER_OF(job, kvi_strong, job));
}

static const kvi_job_ops strong_ops = {due, receive};

static int begin(kvi_strong_proposer *proposer, uint32_t space, kvi_slice key, uint64_t timeout_ns,
                 bool counted, kvi_strong **out)
{
    kvi_jobs *jobs = proposer->jobs;
    kvi_strong *s;
    int err;

    if (jobs->closing) /* a job that began now would never be canceled */
        return kvi_error_set(KV_ECANCELED, "the store is closing");
    s = kvi_mem_alloc(jobs->mem, size_of(key));
    if (!s)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a request");
    memset(s, 0, sizeof *s);
    kvi_arena_init(&s->arena, jobs->mem, s->region, sizeof s->region);
    s->proposer = proposer;
    s->space = space;
    s->writer = jobs->cluster->session_id;
    s->deadline_ns = jobs->cluster->now_ns + kvi_min_u64(timeout_ns, KVI_NEVER / 2);
    s->since_ns = jobs->cluster->now_ns;
    s->reserve_ns = s->deadline_ns - kvi_min_u64(timeout_ns / 4, KVI_STRONG_RESERVE_NS);
    kvi_list_init(&s->waits);
    s->key = kvi_slice_of(s->bytes + KVI_KEY_HEAD_MAX, key.len);
    if (key.len > 0)
        memcpy(s->bytes + KVI_KEY_HEAD_MAX, key.data, key.len);
    kvi_buf_init(&s->version, jobs->mem); /* allocated once, so the arena would only add cost */
    kvi_object_init_in(&s->object, &s->arena.mem, &s->room);
    kvi_paxos_init(&s->paxos, &s->arena.mem, jobs->cluster->session_id, 0, s->voters.nodes, 1);
    err = kvi_job_begin(jobs, &s->job, &strong_ops, counted);
    if (err) {
        kvi_arena_deinit(&s->arena);
        kvi_mem_free(jobs->mem, s);
        return err;
    }
    s->begun = s->job.id;
    *out = s;
    return KV_OK;
}

int kvi_strong_begin(kvi_strong_proposer *proposer, kvi_request *request)
{
    kvi_strong *s = NULL;
    int err = begin(proposer, request->space, request->key, request->timeout_ns, true, &s);

    if (err)
        return err;
    s->request = request;
    s->updates = kvi_strong_is_update(request);
    s->reads = request->call == KVI_REQUEST_GET ? 0 : KVI_STRONG_READS;
    request->state = &s->job;
    KVI_STRONG_STORY(s, "%s", kvi_request_call_name(request->call));
    return KV_OK;
}

int kvi_strong_refresh(kvi_strong_proposer *proposer, kvi_refresh *refresh)
{
    kvi_strong *s = NULL;
    int err = begin(proposer, refresh->space, refresh->key, KVI_STRONG_REFRESH_NS, false, &s);

    if (err)
        return err;
    refresh->wrote = false;
    s->refresh = refresh;
    s->job.background = true;
    KVI_STRONG_STORY(s, "bring the replicas up to date");
    s->reads = refresh->regains ? KVI_STRONG_READS : 0;
    return KV_OK;
}
