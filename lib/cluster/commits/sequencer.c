/*
 * The proposer of commits (commit_log.h, "Order", "No election" and "Recovery"). maker.c makes the
 * commits.
 *
 * A node that takes over collects promises, and catches up with the most advanced member that has
 * promised. If the next commit may already have been decided, the node proposes that commit again.
 * From then on each commit takes one round.
 */
#include "cluster/commits/impl.h"

/* The ballot of a recovery exceeds all known ballots by this step, so that it also exceeds those
 * that a restored member has forgotten. The ballot also depends on the wall clock, which puts it
 * above the recovery ballots (eras) of abandoned histories. */
#define RECOVERY_STEP (UINT64_C(1) << 24)

static const kvi_backoff resend_backoff = {50 * KVI_MS_NS, KVI_SECOND_NS, false};
static const kvi_backoff pause_backoff = {60 * KVI_MS_NS, 2 * KVI_SECOND_NS, false};
/* How long a takeover as the sequencer, or a proposal, may take before it starts again with a new
 * ballot. */
static const kvi_backoff patience = {2 * KVI_SECOND_NS, 30 * KVI_SECOND_NS, false};

void kvi_sequencer_step_down(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;

    s->state = KVI_SEQUENCER_IDLE;
    s->round = 0;
    kvi_commit_hold(&s->trusted.accepted, NULL);
    kvi_commit_hold(&s->any.accepted, NULL);
    kvi_commit_hold(&s->proposal, NULL);
}

/* --- rounds ----------------------------------------------------------------------------------- */

static kvi_wire_message request(const kvi_commit_log *log, uint8_t what)
{
    const kvi_sequencer *s = &log->sequencer;
    kvi_wire_message m = {.kind = KVI_WIRE_HEAD};

    m.u.head = (kvi_wire_head){
        .id = s->round, .what = what, .epoch = log->voters.epoch, .counter = s->ballot.counter};
    if (s->proposal) {
        m.u.head.number = s->proposal->summary.number;
        m.u.head.commit_id = s->proposal->summary.id;
        m.u.head.recovers = s->recovers;
    }
    if (what == KVI_WIRE_HEAD_ACCEPT)
        m.u.head.commit = kvi_buf_slice(&s->proposal->bytes);
    return m;
}

static bool is_in_transit(const kvi_commit_log *log, uint64_t node)
{
    const kvi_cluster *c = log->cluster;

    return node != c->self && c->in_transit(c->user, node, log->sequencer.round);
}

/** Returns whether to send the current round's request to a member. The first transmission of a
 *  commit skips the members that could not vote in time. */
static bool is_asked(const kvi_commit_log *log, const kvi_commit_member *member)
{
    const kvi_cluster *c = log->cluster;

    if (member->granted || member->node == c->self)
        return !member->granted;
    if (log->sequencer.proposal && kvi_members_has_backlog(log, member->node, 0))
        return false;
    if (log->sequencer.resend.tries > 0)
        return !is_in_transit(log, member->node);
    if (!log->sequencer.proposal)
        return true;
    return c->reachable(c->user, member->node) && (!member->partial || log->sequencer.recovers);
}

/** Returns whether a large commit is in transit to or from a voter. If so, tells all members, so
 *  that they neither resend their requests nor try to become the sequencer. */
static bool announce_transit(kvi_commit_log *log)
{
    const kvi_wire_message m = request(log, KVI_WIRE_HEAD_BUSY);
    bool any = false;

    for (unsigned i = 0; i < log->voters.count; i++)
        any |= is_in_transit(log, log->voters.nodes[i]);
    for (uint32_t i = 0; any && i < log->member_count; i++)
        kvi_commits_send(log, log->members[i].node, &m);
    return any;
}

static void send_round(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;
    kvi_wire_message m = request(log, s->proposal ? KVI_WIRE_HEAD_ACCEPT : KVI_WIRE_HEAD_PREPARE);

    if (s->resend.tries > 0 && kvi_commits_reached(log, s->announce_ns)) {
        if (announce_transit(log))
            s->round_ns = log->cluster->now_ns;
        s->announce_ns = log->cluster->now_ns + resend_backoff.first_ns;
        kvi_commits_due(log, s->announce_ns);
    }
    if (!kvi_commits_reached(log, s->resend.due_ns))
        return;
    for (uint32_t i = 0; i < log->member_count; i++)
        if (is_asked(log, &log->members[i]))
            kvi_commits_send(log, log->members[i].node, &m);
    kvi_retry_tried(&s->resend, resend_backoff, log->cluster->now_ns);
    s->resend.due_ns += 2 * kvi_members_round_trip_ns(log);
    kvi_commits_due(log, s->resend.due_ns);
}

static void begin_round(kvi_commit_log *log, enum kvi_sequencer_state state)
{
    kvi_sequencer *s = &log->sequencer;

    s->state = state;
    s->round = kvi_commits_new_id(log);
    s->round_ns = log->cluster->now_ns;
    s->announce_ns = s->round_ns + resend_backoff.first_ns;
    kvi_retry_reset(&s->resend);
    for (uint32_t i = 0; i < log->member_count; i++) {
        log->members[i].granted = log->members[i].trusted = false;
        log->members[i].promised &= state != KVI_SEQUENCER_PREPARING;
    }
    send_round(log);
}

static void prepare(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;
    kvi_cluster *c = log->cluster;
    uint64_t counter = log->acceptor.vote.promised.counter + 1;

    kvi_sequencer_step_down(log);
    s->begins_era = s->leaderless || log->acceptor.vote.restored || !kvi_members_have_majority(log);
    if (s->begins_era)
        counter =
            kvi_max_u64(counter + RECOVERY_STEP, (uint64_t)c->wall_ms % (UINT64_C(1) << 45) << 16) +
            kvi_rng_next(&c->rng) % (1u << 16);
    s->ballot = (kvi_paxos_ballot){counter, c->self};
    s->recovers = s->leaderless = false;
    s->trusted = s->any = (struct kvi_furthest){.node = 0};
    begin_round(log, KVI_SEQUENCER_PREPARING);
}

static void propose(kvi_commit_log *log, kvi_commit *c)
{
    kvi_commit_hold(&log->sequencer.proposal, c);
    kvi_copy_add_proposed(log, c);
    begin_round(log, KVI_SEQUENCER_PROPOSING);
}

/* --- answers ---------------------------------------------------------------------------------- */

static void note_furthest(struct kvi_furthest *f, uint64_t node, const kvi_wire_head_answer *m,
                          kvi_commit *accepted)
{
    const kvi_paxos_ballot ballot = {m->accepted_counter, m->accepted_node};
    const kvi_wire_copy_state *state = &m->state;

    if (!f->node ||
        kvi_commits_precedes(f->state.era, f->state.number, state->era, state->number)) {
        kvi_commit_hold(&f->accepted, NULL);
        *f = (struct kvi_furthest){.node = node, .state = *state};
    }
    if (accepted && state->commit_id == f->state.commit_id &&
        kvi_paxos_compare(f->ballot, ballot) < 0) {
        kvi_commit_hold(&f->accepted, accepted);
        f->ballot = ballot;
    }
}

/** Records a member's Paxos promise. Returns false if there is no memory for the accepted commit
 *  that comes with the promise. */
static bool note_promise(kvi_commit_log *log, uint64_t from, const kvi_wire_head_answer *m)
{
    kvi_commit *c = NULL;

    if (m->commit.len > 0 && kvi_commit_new(log->mem, log->budget, m->commit, &c) != KV_OK)
        return false;
    if (!m->state.restored)
        note_furthest(&log->sequencer.trusted, from, m, c);
    if (m->state.whole)
        note_furthest(&log->sequencer.any, from, m, c);
    kvi_commit_hold(&c, NULL);
    return true;
}

void kvi_sequencer_answered(kvi_commit_log *log, uint64_t from, const kvi_wire_head_answer *m)
{
    kvi_commit_member *member = kvi_members_find(log, from);
    kvi_sequencer *s = &log->sequencer;

    if (!member)
        return;
    member->synced_end = m->synced_end;
    member->full = m->full;
    member->unlogged = !m->logged;
    member->partial = !m->state.whole;
    member->heard_ns = log->cluster->now_ns;
    if (member->untold && m->granted && m->id == s->notice.id) {
        member->untold = false;
        kvi_commits_send(log, from, &(kvi_wire_message){KVI_WIRE_HEAD, .u.head = s->notice});
    }
    if (m->id != s->round || !m->granted || member->granted)
        return;
    if (s->state == KVI_SEQUENCER_PREPARING) {
        if (!note_promise(log, from, m))
            return;
        member->promised = m->state.restored;
    }
    member->granted = true;
    member->trusted = !m->state.restored;
}

/** Returns a bit for each voter that has granted the current Paxos round's request, and whose vote
 *  counts. */
static uint32_t votes(const kvi_commit_log *log)
{
    uint32_t voters = 0;

    for (uint32_t i = 0; i < log->member_count; i++) {
        const kvi_commit_member *m = &log->members[i];

        if (m->granted && (m->trusted || (m->promised && log->sequencer.recovers)))
            voters |= kvi_members_bit(log, m->node);
    }
    return voters;
}

static bool has_own_vote(const kvi_commit_log *log)
{
    const kvi_commit_member *own = kvi_members_find(log, log->cluster->self);

    return own && own->granted;
}

/* --- states ----------------------------------------------------------------------------------- */

/* Waits for a quorum of promises. This node's own promise must be on disk. Otherwise the node could
 * reuse the ballot after a crash. */
static void await_promises(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;
    bool all = true;

    for (uint32_t i = 0; i < log->member_count; i++)
        all &=
            log->members[i].granted || kvi_ring_is_missed(log->cluster->ring, log->members[i].node);
    if (!has_own_vote(log) || (!all && !kvi_members_are_majority(log, votes(log)))) {
        send_round(log);
        return;
    }
    s->recovers = !kvi_members_are_majority(log, votes(log));
    if (s->recovers && !s->begins_era) {
        s->leaderless = true;
        prepare(log);
        return;
    }
    if (s->recovers)
        kvi_effects_log(log->effects, KV_LOG_WARN, "commits-recovering",
                        kvi_log_id("from", s->any.node),
                        kvi_log_number("commit", s->any.state.number));
    s->state = KVI_SEQUENCER_PREPARED;
    s->round = 0;
    kvi_commits_due(log, 0);
}

static void catch_up(kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_sequencer *s = &log->sequencer;
    const struct kvi_furthest *base = s->recovers ? &s->any : &s->trusted;
    bool sure = !s->recovers && (!log->acceptor.vote.restored || log->copy.verified);
    kvi_commit *c = base->accepted;

    s->round_ns = kvi_max_u64(s->round_ns, log->copy.applied_ns);
    if (log->copy.writing || !base->node)
        return;
    if (!kvi_commits_is_whole(log) ||
        (head->id != base->state.commit_id && !(c && c->summary.id == head->id) &&
         (!sure ||
          kvi_commits_precedes(head->era, head->number, base->state.era, base->state.number)))) {
        log->follower.source = base->node;
        log->follower.insists = !sure && base->node != log->cluster->self;
        kvi_copy_learn(log, base->node, base->state.era, base->state.number, base->state.commit_id);
        return;
    }
    log->follower.insists = false;
    log->copy.verified = true;
    s->state = KVI_SEQUENCER_LEADING;
    s->has_work = true;
    if (c && c->summary.previous == head->id)
        propose(log, kvi_copy_find(log, c->summary.id) ? kvi_copy_find(log, c->summary.id) : c);
    kvi_commit_hold(&s->trusted.accepted, NULL);
    kvi_commit_hold(&s->any.accepted, NULL);
    kvi_commits_due(log, 0);
}

/* Tells the members that the proposal is decided. A member that is still receiving the commit is
 * told later, because a notice that overtook the commit would make the member fetch the commit a
 * second time. */
static void announce_decision(kvi_commit_log *log)
{
    const kvi_wire_message m = request(log, KVI_WIRE_HEAD_DECIDED);

    log->sequencer.notice = m.u.head;
    for (kvi_commit_member *to = log->members; to < log->members + log->member_count; to++) {
        to->untold = !to->granted && is_in_transit(log, to->node);
        if (to->node != log->cluster->self && !to->partial && !to->untold &&
            kvi_members_is_reachable(log, to->node))
            kvi_commits_send(log, to->node, &m);
    }
}

static void await_votes(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;
    const kvi_commit_summary *made = &s->proposal->summary;
    uint32_t voters = votes(log);

    if (!s->proposal->decided && kvi_commits_head(log)->number < made->number) {
        /* If all voters were declared lost, even zero votes count as a quorum. Still wait for this
         * node's own vote, so that one disk has the commit. */
        if (!kvi_electorate_is_quorum(&log->voters, voters) || (!voters && !has_own_vote(log))) {
            send_round(log);
            return;
        }
        kvi_copy_add_proposed(log, s->proposal);
        kvi_copy_learn(log, log->cluster->self, made->era, made->number, made->id);
        announce_decision(log);
    }
    kvi_commit_hold(&s->proposal, NULL);
    s->state = KVI_SEQUENCER_LEADING;
    s->round = 0;
    s->failures = 0;
    kvi_commits_due(log, 0);
}

static void lead(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;
    kvi_commit *c;

    if (log->copy.writing || kvi_copy_next(log))
        return;
    /* The recovery's first commit is applied. It is later than any vote that this node may have
     * forgotten, so the node no longer counts as restored. */
    if (s->begins_era && kvi_commits_head(log)->era == s->ballot.counter) {
        kvi_acceptor_set_restored(log, false);
        /* The recovery is over; a member restored after it may have forgotten its promise. */
        s->recovers = false;
    }
    c = kvi_maker_tick(log);
    if (c)
        propose(log, c);
    kvi_commit_hold(&c, NULL);
}

static bool can_lead(const kvi_commit_log *log)
{
    return kvi_members_ready(log) && kvi_members_find(log, log->cluster->self) &&
           !kvi_lsm_is_broken(log->lsm) && kvi_members_quorum_is_reachable(log);
}

/** Returns whether this node is several commits behind, and catching up. If it took over as the
 *  sequencer now, it would only stall the cluster until this node's copy is current. */
static bool is_catching_up(const kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);

    return log->copy.known_era == head->era && log->copy.known > head->number + 1 &&
           !kvi_commits_is_stuck(log);
}

static void consider_takeover(kvi_commit_log *log)
{
    const kvi_acceptor *a = &log->acceptor;
    kvi_sequencer *s = &log->sequencer;
    bool is_own = a->vote.promised.node == log->cluster->self;
    bool has_requests = !kvi_list_empty(&s->arrived) ||
                        (!s->building && !kvi_list_empty(&s->admission.submissions));

    if (!is_own)
        kvi_maker_clear(log);
    if (!s->wanted && !a->vote.restored && !(is_own && has_requests))
        return;
    if (!can_lead(log) || !kvi_commits_is_whole(log) || is_catching_up(log) ||
        kvi_cluster_is_stalled(log->cluster)) {
        kvi_commits_due(log, log->cluster->now_ns + resend_backoff.first_ns);
        kvi_maker_clear(log);
        return;
    }
    /* Draw a new random pause each time this node hears of a new ballot. If the node kept one long
     * pause, other nodes could preempt it forever. */
    if (s->pause_ns == 0 || s->paused_at_ns != a->promised_ns)
        s->pause_ns = kvi_backoff_jittered_ns(pause_backoff, s->failures, &log->cluster->rng) +
                      4 * kvi_members_round_trip_ns(log);
    s->paused_at_ns = a->promised_ns;
    if (!is_own && a->promised_ns && !kvi_commits_reached(log, a->promised_ns + s->pause_ns))
        return;
    s->pause_ns = 0;
    prepare(log);
}

/** Returns whether the sequencer (the Paxos leader that orders commits) has to give up its
 *  ballot. */
static bool has_failed(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;

    if (kvi_paxos_compare(log->acceptor.vote.promised, s->ballot) > 0 || !kvi_members_ready(log) ||
        kvi_lsm_is_broken(log->lsm))
        return true;
    if ((s->state > KVI_SEQUENCER_PREPARED && !kvi_commits_is_whole(log)) ||
        (log->acceptor.vote.restored && !s->begins_era))
        return true;
    return s->state != KVI_SEQUENCER_LEADING &&
           kvi_commits_reached(log, s->round_ns + kvi_backoff_ns(patience, s->failures));
}

void kvi_sequencer_tick(kvi_commit_log *log)
{
    kvi_sequencer *s = &log->sequencer;

    if (s->state != KVI_SEQUENCER_IDLE && has_failed(log)) {
        kvi_sequencer_step_down(log);
        s->failures++;
        s->wanted = false;
        kvi_commits_due(log, 0);
    }
    switch (s->state) {
    case KVI_SEQUENCER_IDLE:
        consider_takeover(log);
        break;
    case KVI_SEQUENCER_PREPARING:
        await_promises(log);
        break;
    case KVI_SEQUENCER_PREPARED:
        catch_up(log);
        break;
    case KVI_SEQUENCER_LEADING:
        lead(log);
        break;
    case KVI_SEQUENCER_PROPOSING:
        await_votes(log);
        break;
    }
}
