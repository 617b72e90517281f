/*
 * Advances this node's queue of calls: serves reads, sends requests, validates the transactions
 * that the sequencer has sent back for a local check, and times calls out (commit_log.h, from
 * "Exactly once" to "Time"). calls.c ends the calls that a commit decides.
 */
#include <stdio.h>

#include "cluster/commits/impl.h"
#include "engine/lsm/condition.h"

#define WINDOW_BYTES     ((size_t)1 << 20) /* limit on the total size of unanswered requests */
#define REQUESTS_KEPT    ((size_t)64 << 10)
/* Bytes that a put grows by when it is written into a commit. */
#define OP_GROWTH        (KVI_KEYSPACE_VERSION_LEN + 1u)
#define SUMMARY_ROOM     ((size_t)128 << 10)
#define VALIDATIONS_MAX  16u
#define EXPIRY_SLACK_MS  10 /* how late a read may see an expiry whose exact time is not known */
/* Used instead of EXPIRY_SLACK_MS while no read is waiting. Other members wait this much longer
 * than the sequencer before they request a commit for an expiry. */
#define IDLE_SLACK_MS    1000
#define READ_PATIENCE_NS (30 * KVI_MS_NS)
#define BYTE_NS          50u /* a generous estimate of the time to store one byte of a commit */
#define POLL_NS          (20 * KVI_MS_NS)
#define PULSE_TIMEOUT_NS (5 * KVI_SECOND_NS)

static const kvi_backoff resend_backoff = {80 * KVI_MS_NS, KVI_SECOND_NS, false};
static const kvi_backoff takeover_backoff = {200 * KVI_MS_NS, 3 * KVI_SECOND_NS, false};

static bool serves(const kvi_commit_log *log)
{
    return kvi_members_ready(log) && kvi_commits_is_whole(log) && !log->acceptor.vote.restored;
}

/* --- giving up -------------------------------------------------------------------------------- */

/** Returns KV_EUNAVAILABLE, and sets the error detail to the reason why calls are stuck. */
static int unavailable(const kvi_commit_log *log)
{
    const kvi_cluster *c = log->cluster;
    const char *why = "no commit was decided in time";

    if (kvi_status_is_out(c->status) || !c->ring || kvi_ring_stage(c->ring) != KVI_RING_SERVING)
        return kvi_error_set(KV_EUNAVAILABLE, "%s", c->why);
    if (c->status != KVI_STATUS_SERVING)
        return kvi_cluster_starting_error(c);
    if (!kvi_members_quorum_is_reachable(log))
        why = "this node cannot reach a majority of the nodes that vote";
    else if (!kvi_commits_is_whole(log))
        why = "this node is still copying the data of another one";
    else if (log->acceptor.vote.restored)
        why = "this node was restored, and needs a majority that was not, or else all nodes";
    else if (kvi_commits_is_behind(log))
        why = "this node is still catching up with the others";
    return kvi_error_set(KV_EUNAVAILABLE, "%s%s", why, kvi_cluster_disk_advice(c));
}

/** Fails the calls that have timed out. If `fail` is not NULL, fails all calls with the error that
 *  `fail` returns. */
static void time_out(kvi_commit_log *log, int (*fail)(const kvi_commit_log *log))
{
    kvi_origin *o = &log->origin;
    uint64_t end = o->next_id - o->first_id;

    o->timeout_ns = UINT64_MAX;
    for (kvi_list *l = o->calls.next; l != &o->calls;) {
        kvi_commit_call *call = KVI_CONTAINER_OF(l, kvi_commit_call, link);
        uint64_t due_ns = kvi_max_u64(call->begun_ns, o->progress_ns) +
                          kvi_min_u64(call->timeout_ns, UINT64_MAX / 4);

        l = l->next;
        if (call == o->validating || call->id - o->first_id >= end)
            continue;
        if (!fail && due_ns > log->cluster->now_ns) {
            o->timeout_ns = kvi_min_u64(o->timeout_ns, due_ns);
            continue;
        }
        o->timeouts += !fail && call != &o->pulse;
        kvi_calls_give_up(log, call, fail ? fail(log) : unavailable(log));
        l = o->calls.next;
    }
    if (!kvi_list_empty(&o->calls))
        kvi_commits_due(log, o->timeout_ns);
}

static int closed(const kvi_commit_log *log)
{
    (void)log;
    return kvi_error_set(KV_ECANCELED, "the store is being closed");
}

static int broken(const kvi_commit_log *log)
{
    return kvi_error_set(KV_EUNAVAILABLE, "this node cannot apply commits%s",
                         kvi_cluster_disk_advice(log->cluster));
}

int kvi_commit_log_check(const kvi_commit_log *log)
{
    if (kvi_lsm_is_broken(log->lsm))
        return broken(log);
    if (serves(log) && kvi_members_quorum_is_reachable(log) &&
        log->cluster->disk_wait_ns < KVI_DISK_HANGS_NS)
        return KV_OK;
    return unavailable(log);
}

void kvi_commit_log_stop(kvi_commit_log *log)
{
    log->stopped = true;
    time_out(log, closed);
    if (log->follower.mend.done && log->copy.writing != KVI_COPY_MEND) {
        void (*done)(void *, int) = log->follower.mend.done;

        log->follower.mend.done = NULL;
        done(log->follower.mend.user, KV_ECANCELED);
    }
}

/* --- reads ------------------------------------------------------------------------------------ */

/** Serves the reads at the front of the queue. Returns true if the first remaining read can be
 *  served only after a new commit. */
static bool serve_reads(kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_origin *o = &log->origin;
    uint64_t end = o->next_id - o->first_id;
    kvi_commit_view *view = NULL;
    kvi_commit_call *call;
    bool needs_commit = false;

    while ((call = kvi_calls_first(log)) && call->kind != KVI_COMMIT_WRITE &&
           call->id - o->first_id < end) {
        if (call->kind == KVI_COMMIT_FOLLOW) {
            kvi_calls_end(log, call, KV_OK);
            continue;
        }
        if (log->read_only && !kvi_commits_is_whole(log)) {
            kvi_calls_end(log, call,
                          kvi_error_set(KV_EUNAVAILABLE, "this node's copy is not complete"));
            continue;
        }
        if (!log->read_only) {
            if (call->target == 0 || log->copy.writing || !serves(log))
                break;
            if (head->number + 1 < call->target || head->era < log->copy.known_era) {
                /* The awaited commit may be accepted but undecided, and its sequencer gone. After a
                 * while, force a decision with a new commit. */
                o->blocked_ns = kvi_max_u64(o->blocked_ns ? o->blocked_ns : log->cluster->now_ns,
                                            log->copy.applied_ns);
                needs_commit = kvi_commits_reached(log, o->blocked_ns + READ_PATIENCE_NS +
                                                            2 * kvi_members_round_trip_ns(log));
                break;
            }
            /* A new commit is needed if a value may have expired, or if a write is uncertain. Once
             * a later request has committed, the outcome of the uncertain write can no longer
             * change. */
            needs_commit =
                o->uncertain_id != 0 ||
                call->begun_ms + head->offset_ms >= kvi_commit_outdated_ms(head, EXPIRY_SLACK_MS);
            if (needs_commit)
                break;
        }
        kvi_calls_end_read(log, call, &view);
    }
    kvi_commit_view_unref(view);
    return needs_commit;
}

/* --- empty requests --------------------------------------------------------------------------- */

static void pulse_done(kvi_commit_call *call)
{
    KVI_CONTAINER_OF(call, kvi_origin, pulse)->pulsing = false;
}

static void pulse(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;

    if (o->pulsing)
        return;
    o->pulsing = true;
    o->pulse = (kvi_commit_call){
        .kind = KVI_COMMIT_WRITE, .timeout_ns = PULSE_TIMEOUT_NS, .done = pulse_done};
    kvi_commit_log_begin(log, &o->pulse);
}

/** Returns whether an idle cluster needs a commit. There are three reasons: a new ring epoch must
 *  be recorded, an accepted commit is still undecided, or values are due to expire. Members other
 *  than the sequencer wait longer, so that the sequencer usually acts first. */
static bool needs_idle_commit(kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    const kvi_acceptor *a = &log->acceptor;
    const kvi_cluster *c = log->cluster;
    uint64_t sequencer = a->vote.promised.node, due_ns = UINT64_MAX;
    int64_t outdated_ms = kvi_commit_outdated_ms(head, IDLE_SLACK_MS);
    bool is_first = sequencer == c->self || !kvi_members_find(log, sequencer);

    if (kvi_commits_is_behind(log) || log->copy.writing)
        return false;
    if (head->epoch < log->voters.epoch)
        due_ns = log->epoch_ns + (is_first ? 0 : 100 * KVI_MS_NS);
    if (a->voted && a->voted->summary.previous == head->id)
        due_ns =
            kvi_min_u64(due_ns, kvi_max_u64(log->copy.applied_ns, a->voted_ns) + KVI_SECOND_NS);
    if (outdated_ms != INT64_MAX) {
        int64_t left_ms =
            outdated_ms - head->offset_ms - c->wall_ms + (is_first ? 0 : IDLE_SLACK_MS);
        uint64_t at_ns =
            c->now_ns + (left_ms > 0 ? kvi_min_u64((uint64_t)left_ms, 60000) * KVI_MS_NS : 0);

        /* Pause between the commits that make values expire. If this node's clock is ahead of the
         * sequencer's, the expiry still seems due after each commit. */
        due_ns = kvi_min_u64(due_ns, kvi_max_u64(at_ns, log->copy.applied_ns +
                                                            (is_first ? POLL_NS : KVI_SECOND_NS)));
    }
    return kvi_commits_reached(log, due_ns);
}

/* --- validation ------------------------------------------------------------------------------- */

static void validate(kvi_storage_job *job)
{
    kvi_commit_call *call = KVI_CONTAINER_OF(job, kvi_origin, job)->validating;

    call->err = call->validate(call);
    if (call->err)
        snprintf(call->detail, sizeof call->detail, "%s", kvi_error_detail());
}

static void validated(kvi_storage_job *job)
{
    kvi_commit_log *log = KVI_CONTAINER_OF(job, kvi_commit_log, origin.job);
    kvi_origin *o = &log->origin;
    kvi_commit_call *call = o->validating;

    o->validating = NULL;
    o->timeout_ns = 0;
    call->returned = false;
    kvi_commits_due(log, 0);
    if (log->stopped)
        kvi_calls_end(log, call, closed(log));
    else if (call->err)
        kvi_calls_end(log, call, kvi_error_set(call->err, "%s", call->detail));
    else if (o->validated_generation != atomic_load(&log->copy.generation))
        kvi_calls_end(log, call, kvi_condition_changed_error());
}

static void begin_validation(kvi_commit_log *log, kvi_commit_call *call)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_origin *o = &log->origin;

    if (!call->validate || ++call->validations > VALIDATIONS_MAX) {
        kvi_calls_end(log, call, kvi_condition_changed_error());
        kvi_commits_due(log, 0);
        return;
    }
    call->base = kvi_commit_position(head->era, head->end);
    o->validating = call;
    o->validated_generation = atomic_load(&log->copy.generation);
    kvi_storage_job_begin(log->storage, &o->job, validate, validated);
}

/* --- sending ---------------------------------------------------------------------------------- */

/** Checks that every member can receive a commit with this request. Returns KVI_AGAIN if the size
 *  limit of some member is not known yet. */
static int check_size(const kvi_commit_log *log, const kvi_commit_call *call)
{
    const kvi_cluster *c = log->cluster;
    size_t bytes = call->ops.len + (size_t)call->op_count * OP_GROWTH + SUMMARY_ROOM;

    for (uint32_t i = 0; bytes > kvi_commit_bytes_max(0) && i < log->member_count; i++) {
        uint64_t node = log->members[i].node;
        size_t most = node == c->self ? c->value_max : c->value_max_of(c->user, node);

        if (most == 0)
            return KVI_AGAIN;
        if (most != SIZE_MAX && bytes > kvi_commit_bytes_max(most))
            return kvi_error_set(KV_ETOOBIG,
                                 "a write of %zu bytes is too large for node %016llx; split it, or "
                                 "raise kv_options.memory there",
                                 call->ops.len, (unsigned long long)node);
    }
    return KV_OK;
}

/** Appends a request to the next SUBMIT message. Returns false if the call has to wait, or has
 *  failed. */
static bool chain(kvi_commit_log *log, kvi_commit_call *call)
{
    const kvi_commit_request request = {call->id, call->base, call->ops};
    kvi_origin *o = &log->origin;
    int err = call->sent ? KV_OK : check_size(log, call);

    if (!err)
        err = kvi_commit_request_append(&o->requests, &request);
    if (err == KV_ETOOBIG) {
        kvi_calls_end(log, call, err);
        kvi_commits_due(log, 0);
    } else if (err) {
        kvi_commits_due(log, log->cluster->now_ns + POLL_NS);
    }
    if (err)
        return false;
    call->after = o->tail;
    call->chained = call->sent = true;
    o->tail = call->id;
    if (call->id - o->first_id > o->sent_id - o->first_id)
        o->sent_id = call->id;
    o->chained++;
    o->chained_bytes += call->ops.len;
    return true;
}

static void send_requests(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;
    kvi_wire_message m = {.kind = KVI_WIRE_SUBMIT};
    size_t window = kvi_min_size(WINDOW_BYTES, log->budget->limit / 32);

    if (o->chained == 0)
        o->tail = kvi_commit_slot(kvi_commits_head(log)->slots, log->cluster->self);
    m.u.submit.after = o->tail;
    m.u.submit.replaces = o->chained == 0;
    while (o->unsent != &o->calls) {
        kvi_commit_call *call = KVI_CONTAINER_OF(o->unsent, kvi_commit_call, link);

        if (call->kind == KVI_COMMIT_WRITE &&
            (call->returned || (o->chained > 0 && o->chained_bytes + call->ops.len > window) ||
             !chain(log, call)))
            break;
        o->unsent = o->unsent->next;
    }
    if (o->requests.len == 0)
        return;
    m.u.submit.id = o->submit_id = kvi_commits_new_id(log);
    m.u.submit.requests = kvi_buf_slice(&o->requests);
    kvi_commits_send(log, o->sent_to.node, &m);
    kvi_buf_clear(&o->requests);
    if (o->requests.cap > REQUESTS_KEPT)
        kvi_buf_deinit(&o->requests);
}

/** Resends the requests if none is applied for a while. If resending does not help, makes this node
 *  take over as the sequencer. */
static void watch_sequencer(kvi_commit_log *log)
{
    const kvi_cluster *c = log->cluster;
    kvi_origin *o = &log->origin;
    uint64_t usual_ns =
        2 * kvi_members_round_trip_ns(log) + 2 * o->latency_ns + BYTE_NS * o->chained_bytes;
    bool is_own = o->sent_to.node == c->self;

    if (!o->waits_ns) {
        o->waits_ns = o->stalled_ns = c->now_ns;
        o->resend = (kvi_retry){.due_ns = c->now_ns + resend_backoff.first_ns + usual_ns};
    }
    /* A delay does not count towards the timeout for replacing the sequencer if its cause is this
     * node's own backlog, disk or link. */
    if (log->follower.lags)
        o->stalled_ns = kvi_max_u64(o->stalled_ns, log->copy.applied_ns);
    if (c->disk_wait_ns >= resend_backoff.first_ns ||
        (o->busy_ns && c->now_ns < o->busy_ns + resend_backoff.first_ns) ||
        (!is_own && c->in_transit(c->user, o->sent_to.node, o->submit_id))) {
        kvi_commits_due(log, c->now_ns + resend_backoff.first_ns);
        o->stalled_ns = c->now_ns;
        o->resend.due_ns =
            kvi_max_u64(o->resend.due_ns, c->now_ns + resend_backoff.first_ns + usual_ns);
        return;
    }
    if (!is_own && kvi_commits_reached(log, o->stalled_ns + 2 * usual_ns +
                                                kvi_backoff_ns(takeover_backoff, o->takeovers))) {
        log->sequencer.wanted = true;
        o->takeovers++;
        o->stalled_ns = c->now_ns;
    }
    if (kvi_commits_reached(log, o->resend.due_ns)) {
        kvi_retry_tried(&o->resend, resend_backoff, c->now_ns);
        o->resend.due_ns += usual_ns;
        /* Also fetch commits, in case the request was committed and only the notice was lost. */
        log->follower.poll_ns = 0;
        if (is_own || !kvi_members_has_backlog(log, o->sent_to.node, 0))
            kvi_calls_unchain(log);
        kvi_commits_due(log, o->resend.due_ns);
    }
}

static void submit(kvi_commit_log *log)
{
    const kvi_paxos_ballot ballot = log->acceptor.vote.promised;
    kvi_origin *o = &log->origin;

    if (kvi_paxos_compare(ballot, o->sent_to) != 0) {
        o->sent_to = ballot;
        o->waits_ns = 0;
        o->unanswered = log->sequencer.wanted = false;
        kvi_calls_unchain(log);
    }
    while (o->unsent != &o->calls &&
           KVI_CONTAINER_OF(o->unsent, kvi_commit_call, link)->kind != KVI_COMMIT_WRITE)
        o->unsent = o->unsent->next;
    if (o->unsent == &o->calls && o->chained == 0) {
        /* If a call has timed out unanswered, keep counting the time spent waiting for the
         * sequencer. Otherwise calls with short timeouts would never make this node take over as
         * the sequencer. */
        o->waits_ns = o->unanswered ? o->waits_ns : 0;
        log->sequencer.wanted = false;
    } else if (!kvi_members_quorum_is_reachable(log)) {
        for (unsigned i = 0; i < log->voters.count; i++)
            if (!kvi_members_is_reachable(log, log->voters.nodes[i]))
                log->cluster->want_member(log->cluster->user, log->voters.nodes[i]);
        kvi_commits_due(log, log->cluster->now_ns + POLL_NS);
    } else if (!kvi_members_is_reachable(log, ballot.node)) {
        log->sequencer.wanted = true;
        kvi_commits_due(log, log->cluster->now_ns + POLL_NS);
    } else {
        send_requests(log);
        if (o->chained > 0)
            watch_sequencer(log);
    }
}

void kvi_origin_tick(kvi_commit_log *log)
{
    kvi_cluster *c = log->cluster;
    kvi_origin *o = &log->origin;
    kvi_commit_call *first;
    bool needs_commit;

    if (log->read_only) {
        (void)serve_reads(log);
        return;
    }
    if (!kvi_list_empty(&o->calls)) {
        if (kvi_status_is_out(c->status))
            time_out(log, unavailable);
        else if (kvi_lsm_is_broken(log->lsm))
            time_out(log, broken);
        else if (kvi_commits_reached(log, o->timeout_ns))
            time_out(log, NULL);
    }
    if (o->cancels_wait && kvi_calls_are_late(log))
        kvi_commit_log_cancel_due(log);
    if (!serves(log) || kvi_lsm_is_broken(log->lsm)) {
        (void)serve_reads(log);
        if (kvi_list_empty(&o->calls))
            return;
        if (c->ring && kvi_ring_stage(c->ring) != KVI_RING_SERVING)
            c->want_serving(c->user);
        kvi_commits_due(log, c->now_ns + POLL_NS);
        return;
    }
    needs_commit = kvi_barrier_tick(log);
    needs_commit |= serve_reads(log);
    if (needs_commit || (o->chained == 0 && !o->pulsing && needs_idle_commit(log)))
        pulse(log);
    first = kvi_calls_first(log);
    if (first && first->returned && !o->validating && !log->copy.writing)
        begin_validation(log, first);
    submit(log);
}
