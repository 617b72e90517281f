/*
 * The witnesses of a client's write (replica/witness.h), and what follows from their answers when
 * its coordinator is slow or has failed; see origin.h.
 *
 * Each witness is asked whether it has taken the write. One that has is told to finish it. If all
 * promise never to take it, nothing was written and nothing ever will be, so another node gets the
 * write, under a new number. A write that was left to its coordinator (kept) is never given to
 * another node.
 */
#include "base/error.h"
#include "coordinator/origin.h"

#define HEDGE_MIN_NS    (20 * KVI_MS_NS)
#define HEDGE_MAX_NS    (250 * KVI_MS_NS)
#define CLAIM_RESEND_NS (100 * KVI_MS_NS)

typedef kvi_origin_job origin;

/* --- the witnesses -------------------------------------------------------------------------- */

/* Returns true if the write can have witnesses. A write that this node coordinates for its own
 * client has them only if other nodes must confirm it anyway. */
static bool may_have_witnesses(const origin *o, const kvi_preflist *plan, uint64_t node)
{
    const kvi_cluster *cluster = o->job.cluster;

    if (kvi_preflist_index(plan, node) >= plan->n)
        return false;
    if (node == cluster->self)
        return plan->w > 1;
    return cluster->outside || kvi_ring_member_of(cluster->ring, cluster->self);
}

static uint64_t least_of(const kvi_coordinator *c)
{
    if (kvi_list_empty(&c->numbered))
        return c->last_number;
    return KVI_LIST_FIRST(&c->numbered, origin, numbered)->write.number;
}

/* Returns true if the node knows this client as an origin. A client that is not a member must first
 * claim a write itself, before coordinators can name it to a witness. If it has not done so, this
 * sends a claim for a write that does not exist, and returns false. */
static bool is_introduced(const origin *o, uint64_t node, uint64_t session_id)
{
    kvi_coordinator *c = kvi_coordinator_of(&o->job);
    kvi_jobs_peer *p = kvi_jobs_peer_of(&c->jobs, node);
    kvi_wire_message m = {.kind = KVI_WIRE_CLAIM};

    if (!c->jobs.cluster->outside || !p || p->introduced == session_id)
        return p != NULL;
    if (c->jobs.cluster->now_ns < p->introduce_ns)
        return false;
    p->introduce_ns = c->jobs.cluster->now_ns + HEDGE_MAX_NS;
    m.u.claim.witness_session_id = session_id;
    m.u.claim.write = (kvi_wire_write_id){c->jobs.cluster->self, c->jobs.cluster->session_id,
                                          c->jobs.cluster->incarnation, ++c->last_number, 0};
    m.u.claim.write.least = least_of(c);
    c->jobs.effects->ops->send(c->jobs.effects, node, &m);
    return false;
}

void kvi_origin_introduced(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                           const kvi_wire_claim_answer *answer)
{
    kvi_jobs_peer *p = kvi_map_find(&c->jobs.peers, from);

    if (!p || p->introduced == from_session_id)
        return;
    if (answer->said == KVI_WIRE_VERDICT_NEVER)
        p->introduced = from_session_id;
    else /* a node knows nothing about a claim in the envelope that has opened the session */
        p->introduce_ns = 0;
    kvi_jobs_wake_all(&c->jobs);
}

/* Returns true if the node supports witnesses. A client that is not a member knows no features of a
 * node before their first contact. The answer to its introduction proves this one. */
static bool supports_witnesses(const origin *o, uint64_t node)
{
    const kvi_cluster *cluster = o->job.cluster;

    return kvi_cluster_has(cluster, node, KVI_FEATURE_WITNESSES) ||
           (cluster->outside &&
            is_introduced(o, node, cluster->session_id_of(cluster->user, node)));
}

/* Chooses reachable primaries. lost: also those that have recently lost a write. They may have
 * recovered, which nothing has tested since. Returns true if one does not know this client yet. */
static bool choose_witnesses(origin *o, const kvi_preflist *plan, uint64_t node, bool lost)
{
    const kvi_cluster *cluster = o->job.cluster;
    bool unknown = false;

    for (unsigned i = 0; i < plan->n && o->witness_count < KVI_WIRE_WITNESSES; i++) {
        uint64_t other = plan->nodes[i], session_id = cluster->session_id_of(cluster->user, other);

        if (other == node || session_id == 0 || !kvi_node_reachable(cluster, other) ||
            (!lost && kvi_jobs_peer_loses_writes(o->job.jobs, other)))
            continue;
        if (supports_witnesses(o, other) && is_introduced(o, other, session_id))
            o->witnesses[o->witness_count++] =
                (kvi_origin_witness){.node = other, .session_id = session_id};
        else
            unknown = cluster->outside;
    }
    return unknown;
}

/* Returns true if the write is one of last-write-wins that other replicas must confirm. Without a
 * witness, concurrent writes may reach them first. Then it is unknown which write was the later
 * one, and this one ends as uncertain (write_replicate.h, 3). The keyspaces of a batch have one
 * policy. */
static bool needs_witness(const origin *o, const kvi_preflist *plan)
{
    kvi_wire_op op = {.space = o->request->space};
    const kvi_ring_space *space;
    kvi_wire_items_iter it;

    if (o->request->call == KVI_REQUEST_BATCH) {
        kvi_wire_items_begin(&it, o->request->items);
        if (!kvi_wire_ops_next(&it, &op))
            return false;
    }
    space = kvi_ring_space_of(o->job.cluster->ring, op.space);
    return plan->w > 1 && space && space->policy.conflict == KV_LAST_WRITE_WINS;
}

bool kvi_origin_choose_witnesses(origin *o, const kvi_preflist *plan, uint64_t node)
{
    uint64_t now_ns = o->job.cluster->now_ns;
    bool unknown = o->job.cluster->outside;

    KVI_ASSERT(o->witness_count == 0);
    if (!may_have_witnesses(o, plan, node))
        return true;
    if (supports_witnesses(o, node)) {
        (void)choose_witnesses(o, plan, node, false);
        unknown = o->witness_count == 0 && choose_witnesses(o, plan, node, true);
    }
    if (o->witness_count > 0 || !unknown || !needs_witness(o, plan))
        return true;
    if (o->meet_ns == 0)
        o->meet_ns = now_ns + kvi_min_u64(HEDGE_MAX_NS, (o->deadline_ns - now_ns) / 4);
    if (now_ns >= o->meet_ns)
        return true;
    kvi_job_wake(&o->job, o->meet_ns);
    return false;
}

/* Returns how long to wait for the coordinator before the witnesses are asked. */
static uint64_t hedge_ns(const origin *o)
{
    size_t bytes = o->request->value.len + o->request->items.bytes.len;
    uint64_t usual = 4 * o->to.known_peer->forwarding.p95_ns;

    return kvi_min_u64(kvi_max_u64(usual, HEDGE_MIN_NS), HEDGE_MAX_NS) +
           kvi_transmission_ns(o->job.cluster, o->to.node, bytes);
}

static void number(origin *o)
{
    kvi_coordinator *c = kvi_coordinator_of(&o->job);

    o->write.origin = c->jobs.cluster->self;
    o->write.session_id = c->jobs.cluster->session_id;
    o->write.incarnation = c->jobs.cluster->incarnation;
    o->write.number = ++c->last_number;
    kvi_list_push_back(&c->numbered, &o->numbered);
}

static kvi_wire_write_id write_of(const origin *o)
{
    kvi_wire_write_id write = o->write;

    write.least = least_of(kvi_coordinator_of(&o->job));
    return write;
}

void kvi_origin_add_witnesses(origin *o, kvi_wire_forward *f)
{
    if (o->witness_count == 0)
        return;
    if (o->write.number == 0) {
        number(o);
        if (o->to.seq != 0)
            o->claim_ns = o->job.cluster->now_ns + hedge_ns(o);
    }
    f->write = write_of(o);
    f->witness_count = (uint8_t)o->witness_count;
    for (unsigned i = 0; i < o->witness_count; i++)
        f->witnesses[i] = (kvi_wire_witness){o->witnesses[i].node, o->witnesses[i].session_id};
}

void kvi_origin_drop_coordinator(origin *o)
{
    if (o->finishes)
        kvi_writer_detach(o->finishes);
    o->finishes = NULL;
    kvi_route_close(&o->to);
    kvi_route_close(&o->finisher);
    kvi_list_remove(&o->numbered);
    o->write = (kvi_wire_write_id){0};
    o->witness_count = o->finishers = 0;
    o->finish_ns = o->finish_pause_ns = 0;
    o->kept = false;
}

/* --- claims --------------------------------------------------------------------------------- */

/* Returns true if the coordinator has answered other writes meanwhile. Then it is slow but alive,
 * and gets more time. */
static bool answers_others(const origin *o)
{
    return o->to.known_peer->answered_ns > o->sent_ns;
}

bool kvi_origin_must_claim(origin *o)
{
    const kvi_jobs *jobs = o->job.jobs;
    uint64_t now_ns = jobs->cluster->now_ns;

    if (!kvi_node_reachable(jobs->cluster, o->to.node) ||
        jobs->cluster->session_id_of(jobs->cluster->user, o->to.node) != o->to.session_id) {
        o->claim_ns = now_ns;
        return true;
    }
    if (now_ns >= o->claim_ns &&
        jobs->cluster->in_transit(jobs->cluster->user, o->to.node, o->to.seq))
        o->claim_ns = kvi_origin_after_transit(o, HEDGE_MIN_NS);
    if (now_ns >= o->claim_ns && answers_others(o))
        o->claim_ns = kvi_max_u64(o->claim_ns, o->sent_ns + HEDGE_MAX_NS);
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

    m.u.claim = (kvi_wire_claim){o->job.id, write_of(o), w->session_id};
    if (w->node == jobs->cluster->self)
        w->said = (uint8_t)kvi_replication_claim(jobs->replication, &m.u.claim);
    else if (jobs->cluster->session_id_of(jobs->cluster->user, w->node) != w->session_id)
        w->said = KVI_WIRE_VERDICT_UNKNOWN;
    else
        jobs->effects->ops->send(jobs->effects, w->node, &m);
}

static unsigned count_said(const origin *o, enum kvi_wire_verdict said)
{
    unsigned n = 0;

    for (unsigned i = 0; i < o->witness_count; i++)
        n += o->witnesses[i].said == said;
    return n;
}

void kvi_origin_claimed(origin *o, uint64_t from, const kvi_wire_claim_answer *answer)
{
    if (o->state != KVI_ORIGIN_CLAIMING || answer->number != o->write.number)
        return;
    for (unsigned i = 0; i < o->witness_count; i++)
        if (o->witnesses[i].node == from && o->witnesses[i].said == 0)
            o->witnesses[i].said = answer->said;
    kvi_job_wake(&o->job, o->job.cluster->now_ns);
}

bool kvi_origin_keep(kvi_job *job, uint64_t from, uint64_t from_session_id, uint64_t seq)
{
    origin *o = KVI_CONTAINER_OF(job, origin, job);

    if (o->to.node != from || o->to.seq != seq || o->to.session_id != from_session_id)
        return false;
    o->kept = true;
    for (unsigned i = 0; i < o->witness_count; i++) { /* the witnesses may have forgotten this
                                                         client */
        kvi_jobs_peer *p = kvi_map_find(&o->job.jobs->peers, o->witnesses[i].node);

        if (p)
            p->introduced = 0;
    }
    return true;
}

void kvi_coordinator_forgotten(kvi_coordinator *c)
{
    KVI_LIST_EACH(l, &c->numbered)
        KVI_CONTAINER_OF(l, origin, numbered)->kept = true;
}

/* --- finishing through a witness ------------------------------------------------------------ */

static void finished_here(void *user, const kvi_write_outcome *outcome)
{
    origin *o = user;

    o->finishes = NULL;
    kvi_origin_finished(o, outcome);
}

void kvi_origin_finished(origin *o, const kvi_write_outcome *outcome)
{
    kvi_route_close(&o->finisher);
    if (!outcome->err || !outcome->definitive) {
        kvi_origin_ended(o, outcome);
        return;
    }
    /* The witness cannot finish the write now. But the write exists, so try again. */
    o->finish_ns = o->job.cluster->now_ns + CLAIM_RESEND_NS;
    kvi_job_wake(&o->job, o->finish_ns);
}

/* Returns the next reachable witness that has taken the write; NULL: none. */
static kvi_origin_witness *pick_finisher(origin *o)
{
    for (unsigned i = 0; i < o->witness_count; i++) {
        kvi_origin_witness *w = &o->witnesses[o->finishers++ % o->witness_count];

        if (w->said == KVI_WIRE_VERDICT_TAKEN &&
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
    f->write = write_of(o);
}

static void finish_at(origin *o, const kvi_origin_witness *w)
{
    kvi_coordinator *c = kvi_coordinator_of(&o->job);
    kvi_wire_message m = {.kind = KVI_WIRE_FINISH};

    describe_finish(o, &m.u.forward);
    if (w->node == c->jobs.cluster->self) {
        kvi_write_ask ask = {.kind = KVI_WRITE_FINISH,
                             .message = &m.u.forward,
                             .on_outcome = finished_here,
                             .user = o};

        if (kvi_writer_begin(c, &ask, &o->finishes))
            o->finishes = NULL;
        return;
    }
    o->finisher = (kvi_route){.node = w->node, .session_id = w->session_id};
    o->finisher.known_peer = kvi_jobs_peer_of(&c->jobs, w->node);
    if (!o->finisher.known_peer || kvi_route_open(o, &o->finisher))
        return; /* try again later */
    m.u.forward.seq = o->finisher.seq;
    c->jobs.effects->ops->send(c->jobs.effects, w->node, &m);
}

static void run_finisher(origin *o)
{
    uint64_t now_ns = o->job.cluster->now_ns;
    const kvi_origin_witness *w;

    if (o->finishes)
        return;
    if (o->finisher.seq != 0 &&
        kvi_origin_is_lost(o, o->finisher.node, o->finisher.session_id, &o->finisher.lost_ns)) {
        kvi_route_close(&o->finisher);
        o->finish_ns = now_ns;
    }
    if (now_ns >= o->finish_ns) {
        w = pick_finisher(o);
        if (w) {
            kvi_route_close(&o->finisher);
            finish_at(o, w);
            o->finish_pause_ns *= 2;
        }
        o->finish_pause_ns = kvi_max_u64(o->finish_pause_ns, HEDGE_MAX_NS);
        o->finish_ns = now_ns + o->finish_pause_ns;
    }
    kvi_job_wake(&o->job, o->finish_ns);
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

        if ((w->said == 0 || w->said == KVI_WIRE_VERDICT_TAKEN) &&
            !kvi_origin_is_lost(o, w->node, w->session_id, &w->lost_ns))
            return false;
    }
    return true;
}

static void hand_over(origin *o)
{
    static const char why[] =
        "the node that coordinates the write did not answer, and nothing was written";

    o->job.jobs->stats.forwards_moved++;
    kvi_origin_try_next(o, KV_EUNAVAILABLE, kvi_slice_of(why, sizeof why - 1));
}

void kvi_origin_run_claiming(origin *o)
{
    uint64_t now_ns = o->job.cluster->now_ns;

    if (now_ns >= o->claim_ns) {
        for (unsigned i = 0; i < o->witness_count; i++)
            if (o->witnesses[i].said == 0)
                ask(o, &o->witnesses[i]);
        o->claim_ns = now_ns + CLAIM_RESEND_NS;
    }
    if (count_said(o, KVI_WIRE_VERDICT_NEVER) == o->witness_count && !o->kept) {
        hand_over(o);
        return;
    }
    if (is_hopeless(o)) {
        kvi_origin_finish(o, kvi_error_set(KV_EUNCERTAIN,
                                           "the node that coordinates the write and one that may "
                                           "have taken it over can no longer be reached"));
        return;
    }
    if (count_said(o, KVI_WIRE_VERDICT_TAKEN) > 0)
        run_finisher(o);
    kvi_job_wake(&o->job, kvi_min_u64(o->claim_ns, now_ns + KVI_ORIGIN_LOST_NS));
}
