/*
 * Claims: asks the witnesses of a client's write what has become of it, when its coordinator is
 * slow or has failed; see origin.h.
 *
 * Each witness is asked whether it has taken the write. If one has, it is told to finish the write.
 * If all promise never to take it, nothing was written and nothing ever will be, so another node
 * gets the write, under a new number. That retry is skipped if the origin has promised the
 * coordinator not to make it (`kept`).
 */
#include "cluster/coordinator/origin/origin.h"
#include "cluster/port/background.h"

#define CLAIM_RESEND_NS (100 * KVI_MS_NS)

static const kvi_backoff FINISH = {.first_ns = KVI_ORIGIN_HEDGE_MAX_NS,
                                   .max_ns = KVI_BACKOFF_UNLIMITED_NS};

typedef kvi_origin_job origin;

/* --- claims --------------------------------------------------------------------------------- */

static size_t bytes_of(const origin *o)
{
    return o->request->value.len + o->request->items.bytes.len;
}

/* Returns true if the coordinator has answered other writes meanwhile, or is busy. Then it is slow
 * but alive, and gets more time. */
static bool answers_others(const origin *o)
{
    return o->to.known_peer->answered_ns > o->sent_ns ||
           kvi_cluster_is_busy(o->job.cluster, o->to.node);
}

/* Returns how long to wait for a coordinator that is slow but alive. If queues cause the delay,
 * another coordinator would be no faster, and a takeover would send the value again. */
static uint64_t slow_ns(const origin *o)
{
    uint64_t time_ns = o->deadline_ns - o->sent_ns;
    uint64_t busy_ns = time_ns / 2 + kvi_min_u64(time_ns / 4, bytes_of(o) * KVI_TAKEOVER_BYTE_NS);

    if (kvi_cluster_is_overloaded(o->job.cluster))
        return time_ns - time_ns / 4;
    return kvi_cluster_is_busy(o->job.cluster, o->to.node) ? busy_ns : KVI_ORIGIN_HEDGE_MAX_NS;
}

/* Returns true if the coordinator responds, and requests are queued at other nodes but not here.
 * The write may then be delayed on a link between two other nodes, invisibly to this node. */
static bool is_crowded_elsewhere(const origin *o)
{
    const kvi_cluster *c = o->job.cluster;

    return kvi_background_yields(c) && c->now_ns >= c->load.waiting_until_ns && c->responds &&
           c->responds(c->user, o->to.node);
}

/* Returns the size of the write, or of the whole burst that it belongs to. The writes of a burst
 * share network messages, so the coordinator answers none before all have reached a witness. */
static uint64_t burst_bytes(const origin *o)
{
    const kvi_lane *lane = o->request->place.lane;

    return lane && lane->count > 1 && lane->weight > KVI_LANE_START_BYTES / 4
               ? kvi_max_u64(lane->weight, bytes_of(o))
               : bytes_of(o);
}

/* Returns the time to transmit the write, and those sent with it, to the coordinator and on to a
 * witness. The result can be capped, because queued_ns() extends the wait while links have
 * queues. */
static uint64_t sending_ns(const origin *o)
{
    const kvi_cluster *c = o->job.cluster;

    if (!c->link_ns)
        return 0;
    return kvi_min_u64(4 * c->link_ns(c->user, o->to.node, (size_t)burst_bytes(o)),
                       KVI_ORIGIN_HEDGE_MAX_NS);
}

/* Returns when the coordinator's answer is due, allowing for its round trip to a witness. That path
 * is assumed to be no longer than the detour through this node. The wait doubles with each failed
 * coordinator, in case this node caused the failure by asking too early: a witness that is asked
 * about a write before it has received it refuses that write. */
static uint64_t way_ns(const origin *o)
{
    const kvi_cluster *c = o->job.cluster;
    uint64_t longest_ns = 0;

    for (unsigned i = 0; i < o->witness_count; i++)
        if (o->witnesses[i].node != c->self)
            longest_ns = kvi_max_u64(longest_ns, c->round_trip_ns(c->user, o->witnesses[i].node));
    longest_ns += longest_ns / 2 + 2 * c->round_trip_ns(c->user, o->to.node) + sending_ns(o);
    return kvi_max_u64(o->sent_ns + (longest_ns << o->failures),
                       kvi_jobs_peer_answer_ns(o->job.jobs, o->to.node, o->sent_ns));
}

/* Returns when to check again if the link to the coordinator or to a witness has a queue; otherwise
 * returns the current time. The coordinator's answer may have entered a queue just before it became
 * overdue, so only a link probe that was sent after that moment can rule this out. */
static uint64_t queued_ns(origin *o)
{
    const kvi_cluster *c = o->job.cluster;
    kvi_retry answer = {0};
    uint64_t until_ns;

    if (o->overdue_ns < o->sent_ns)
        o->overdue_ns = c->now_ns - 1;
    answer.sent_ns = o->overdue_ns;
    until_ns = kvi_max_u64(c->now_ns, kvi_retry_queued_ns(&answer, c, o->to.node));
    for (unsigned i = 0; i < o->witness_count; i++)
        until_ns = kvi_max_u64(until_ns, kvi_retry_queued_ns(&o->resend, c, o->witnesses[i].node));
    return until_ns;
}

bool kvi_origin_must_claim(origin *o)
{
    const kvi_jobs *jobs = o->job.jobs;
    uint64_t now_ns = jobs->cluster->now_ns;
    uint64_t limit_ns =
        kvi_takeover_limit_ns(jobs->cluster, o->sent_ns, o->deadline_ns, bytes_of(o));

    if (!kvi_node_reachable(jobs->cluster, o->to.node) ||
        jobs->cluster->session_id_of(jobs->cluster->user, o->to.node) != o->to.session_id) {
        o->claim_ns = now_ns;
        return true;
    }
    if (now_ns >= o->claim_ns)
        o->claim_ns = way_ns(o);
    if (now_ns >= o->claim_ns &&
        jobs->cluster->in_transit(jobs->cluster->user, o->to.node, o->to.seq))
        o->claim_ns = kvi_origin_after_transit(o, KVI_ORIGIN_HEDGE_MIN_NS);
    if (now_ns >= o->claim_ns && answers_others(o))
        o->claim_ns = kvi_max_u64(o->claim_ns, o->sent_ns + slow_ns(o));
    if (now_ns >= o->claim_ns && (o->is_last_resort || is_crowded_elsewhere(o)))
        o->claim_ns = kvi_max_u64(o->claim_ns, o->sent_ns + KVI_ORIGIN_HEDGE_MAX_NS);
    if (now_ns >= o->claim_ns)
        o->claim_ns = queued_ns(o);
    /* A busy coordinator is slow, but its connection is not blocked, so allow it more time. */
    if (kvi_cluster_is_busy(jobs->cluster, o->to.node))
        limit_ns = kvi_max_u64(limit_ns, o->sent_ns + slow_ns(o));
    o->claim_ns = kvi_min_u64(o->claim_ns, limit_ns);
    if (now_ns < o->claim_ns)
        kvi_job_wake(&o->job, o->claim_ns);
    if (now_ns < o->claim_ns)
        return false;
    if (!answers_others(o))
        kvi_jobs_peer_lost_write(o->job.jobs, o->to.node);
    return true;
}

static void ask(origin *o, kvi_origin_witness *w)
{
    kvi_jobs *jobs = o->job.jobs;
    kvi_wire_message m = {.kind = KVI_WIRE_CLAIM};

    m.u.claim = (kvi_wire_claim){o->job.id, kvi_origin_write_id(o), w->session_id};
    if (w->node == jobs->cluster->self)
        w->verdict = (uint8_t)kvi_offer_claim(jobs->replica, &m.u.claim);
    else if (jobs->cluster->session_id_of(jobs->cluster->user, w->node) != w->session_id)
        w->verdict = KVI_WIRE_VERDICT_UNKNOWN;
    else
        jobs->effects->ops->send(jobs->effects, w->node, &m);
}

static unsigned count_verdicts(const origin *o, enum kvi_wire_verdict verdict)
{
    unsigned n = 0;

    for (unsigned i = 0; i < o->witness_count; i++)
        n += o->witnesses[i].verdict == verdict;
    return n;
}

void kvi_origin_claimed(origin *o, uint64_t from, const kvi_wire_claim_answer *answer)
{
    if (o->state != KVI_ORIGIN_CLAIMING || answer->number != o->write.number)
        return;
    KVI_ORIGIN_STORY(o, "%s %s", kvi_job_name(&o->job, from), kvi_story_verdict(answer->said));
    for (unsigned i = 0; i < o->witness_count; i++)
        if (o->witnesses[i].node == from && o->witnesses[i].verdict == 0)
            o->witnesses[i].verdict = answer->said;
    kvi_job_wake(&o->job, o->job.cluster->now_ns);
}

bool kvi_origin_keep(kvi_job *job, uint64_t from, uint64_t from_session_id, uint64_t seq)
{
    origin *o = KVI_CONTAINER_OF(job, origin, job);

    if (o->to.node != from || o->to.seq != seq || o->to.session_id != from_session_id)
        return false;
    KVI_ORIGIN_STORY(o, "leave it to %s for good", kvi_job_name(&o->job, from));
    o->kept = true;
    /* The coordinator has reached no witness, perhaps because the witnesses have forgotten this
     * client. Make the next write introduce the client to them again. */
    for (unsigned i = 0; i < o->witness_count; i++) {
        kvi_jobs_peer *p = kvi_map_find(&o->job.jobs->peers, o->witnesses[i].node);

        if (p && p->introduced)
            p->introduce_ns = 0;
    }
    return true;
}

/* --- finishing through a witness ------------------------------------------------------------ */

void kvi_origin_finish_later(origin *o)
{
    o->finish.due_ns = o->job.cluster->now_ns + CLAIM_RESEND_NS;
    kvi_job_wake(&o->job, o->finish.due_ns);
}

static kvi_origin_witness *pick_finisher(origin *o)
{
    for (unsigned i = 0; i < o->witness_count; i++) {
        kvi_origin_witness *w = &o->witnesses[o->finishers++ % o->witness_count];

        if (w->verdict == KVI_WIRE_VERDICT_TAKEN &&
            !kvi_origin_is_lost(o, w->node, w->session_id, &w->lost_ns))
            return w;
    }
    return NULL;
}

static void describe_finish(origin *o, kvi_wire_forward *f)
{
    kvi_origin_fill_forward(o, f);
    f->timeout_ns -= kvi_request_margin(f->timeout_ns);
    f->value = kvi_slice_of(NULL, 0); /* the witness has the value */
    f->write = kvi_origin_write_id(o);
}

static void finish_at(origin *o, const kvi_origin_witness *w, kvi_write_outcome_fn *finished_here)
{
    kvi_coordinator *c = kvi_coordinator_of(&o->job);
    kvi_wire_message m = {.kind = KVI_WIRE_FINISH};

    describe_finish(o, &m.u.forward);
    if (w->node == c->jobs.cluster->self) {
        kvi_write_ask ask = {.kind = KVI_WRITE_FINISH,
                             .message = &m.u.forward,
                             .origin = w->node,
                             .link = o->job.id,
                             .on_outcome = finished_here,
                             .user = o};

        if (kvi_writer_begin(c, &ask, &o->finishes))
            o->finishes = NULL;
        return;
    }
    o->finisher = (kvi_route){.node = w->node, .session_id = w->session_id};
    o->finisher.known_peer = kvi_jobs_peer_of(&c->jobs, w->node);
    if (!o->finisher.known_peer || kvi_route_open(o, &o->finisher))
        return;
    m.u.forward.seq = o->finisher.seq;
    KVI_STORY(o->job.cluster, kvi_origin_subject, o, o->finisher.seq, "ask %s to finish it",
              kvi_job_name(&o->job, w->node));
    c->jobs.effects->ops->send(c->jobs.effects, w->node, &m);
}

static void await_finisher(origin *o)
{
    const kvi_route *to = &o->finisher;

    o->finish.due_ns =
        kvi_jobs_peer_answer_ns(o->job.jobs, to->node, o->finish.sent_ns) + o->finish.pause_ns;
    if (kvi_retry_is_due(&o->finish, o->job.cluster->now_ns))
        (void)kvi_retry_awaits_transit(&o->finish, o->job.cluster, to->node, to->seq);
}

static void run_finisher(origin *o, kvi_write_outcome_fn *finished_here)
{
    uint64_t now_ns = o->job.cluster->now_ns;
    const kvi_origin_witness *w;

    if (o->finishes)
        return;
    if (o->finisher.seq != 0 &&
        kvi_origin_is_lost(o, o->finisher.node, o->finisher.session_id, &o->finisher.lost_ns)) {
        kvi_route_close(&o->finisher);
        o->finish.due_ns = now_ns;
    }
    if (kvi_retry_is_due(&o->finish, now_ns) && o->finisher.seq != 0)
        await_finisher(o);
    if (kvi_retry_is_due(&o->finish, now_ns)) {
        w = pick_finisher(o);
        if (w) {
            kvi_route_close(&o->finisher);
            finish_at(o, w, finished_here);
        }
        if (w || o->finish.tries == 0)
            kvi_retry_tried(&o->finish, FINISH, now_ns);
        else
            kvi_retry_postpone(&o->finish, now_ns);
    }
    kvi_job_wake(&o->job, o->finish.due_ns);
}

/* --- CLAIMING ------------------------------------------------------------------------------- */

/* Returns true if no answer can be expected: neither from the coordinator nor from a witness that
 * may have taken the write. */
static bool is_hopeless(origin *o)
{
    if (o->to.seq != 0 && !kvi_origin_is_lost(o, o->to.node, o->to.session_id, &o->to.lost_ns))
        return false;
    for (unsigned i = 0; i < o->witness_count; i++) {
        kvi_origin_witness *w = &o->witnesses[i];

        if ((w->verdict == 0 || w->verdict == KVI_WIRE_VERDICT_TAKEN) &&
            !kvi_origin_is_lost(o, w->node, w->session_id, &w->lost_ns))
            return false;
    }
    return true;
}

enum kvi_claim_result kvi_origin_claim(origin *o, kvi_write_outcome_fn *finished_here)
{
    uint64_t now_ns = o->job.cluster->now_ns;

    if (now_ns >= o->claim_ns) {
        uint64_t answer_ns = now_ns;

        for (unsigned i = 0; i < o->witness_count; i++) {
            if (o->witnesses[i].verdict != 0)
                continue;
            ask(o, &o->witnesses[i]);
            answer_ns =
                kvi_max_u64(answer_ns, kvi_resend_answer_ns(o->job.cluster, o->witnesses[i].node));
        }
        o->claim_ns = answer_ns + CLAIM_RESEND_NS;
    }
    if (count_verdicts(o, KVI_WIRE_VERDICT_NEVER) == o->witness_count && !o->kept)
        return KVI_CLAIM_BARRED;
    if (is_hopeless(o))
        return KVI_CLAIM_HOPELESS;
    if (count_verdicts(o, KVI_WIRE_VERDICT_TAKEN) > 0)
        run_finisher(o, finished_here);
    kvi_job_wake(&o->job, kvi_min_u64(o->claim_ns, now_ns + KVI_ORIGIN_LOST_NS));
    return KVI_CLAIM_OPEN;
}
