/*
 * The proposals of a request to a strong keyspace: what follows from the answers of the voters; see
 * strong.h.
 */
#include "cluster/replica/register_copy.h"
#include "cluster/replica/removals.h"
#include "cluster/strong/bundle.h"
#include "system/base/error.h"

#define BUSY_PART    3u /* of its time, for which a get waits for the version of a busy voter */
#define RIVAL_ROUNDS 4u /* as long as the lost one, for which a refresh may pause */

static const kvi_backoff BACKOFF = {.first_ns = KVI_STRONG_PAUSE_NS,
                                    .max_ns = KVI_STRONG_PAUSE_MAX_NS};

/* Returns true if the refused proposal has used a promise that was older than a round. Another node
 * may have finished a write since then, so the refusal is no sign of a rival. */
static bool had_old_promise(const kvi_strong *s)
{
    return s->recalled && s->turn &&
           s->round_ns - s->turn->decided_ns > kvi_strong_now(s) - s->round_ns;
}

/* Tries again because another proposer was faster, or the voters had different ballots. From the
 * second time on, after a random pause. There is also a pause if a version was refused: the voters
 * have then promised to accept that of another node, which needs the time of a round for it. */
static void back_off(kvi_strong *s)
{
    kvi_cluster *cluster = s->job.cluster;
    unsigned pauses = s->tries++;
    uint64_t longest = kvi_backoff_ns(BACKOFF, pauses);
    uint64_t crowd_ns = pauses > 0 || s->crowd_ns ? kvi_strong_crowd_meet(s) : 0;
    bool hurries = kvi_strong_crowd_hurries(s);

    KVI_STRONG_STORY(s, "no majority agrees: try again");
    if (s->state == KVI_STRONG_ACCEPTING && !had_old_promise(s))
        longest = kvi_max_u64(longest, 2 * kvi_strong_votes_ns(s));
    else if (pauses == 0)
        longest = 0;
    if (s->refresh && !s->refresh->moves) /* (23) */
        longest = kvi_max_u64(longest, RIVAL_ROUNDS * (cluster->now_ns - s->round_ns));
    if (s->first && cluster->now_ns < s->deadline_ns) /* it needs attempts to learn its outcome */
        longest = kvi_min_u64(longest, (s->deadline_ns - cluster->now_ns) / 4);
    s->reads_first = s->request && (pauses > 0 || crowd_ns) && s->reads >= KVI_STRONG_READS;
    s->state = KVI_STRONG_WAITING;
    s->resume_ns = 0;
    if (hurries)
        s->reads_first = false;
    else if (crowd_ns > 0 && cluster->now_ns < s->deadline_ns)
        s->resume_ns =
            cluster->now_ns + kvi_min_u64(crowd_ns, (s->deadline_ns - cluster->now_ns) / 3);
    else if (longest > 0)
        s->resume_ns = cluster->now_ns + 1 + kvi_rng_below(&cluster->rng, longest);
}

/* Goes on from the reads to the promises. The voters of `top` have promised the next ballot. */
static void end_reads(kvi_strong *s)
{
    if (s->reads_first)
        s->paxos.highest = kvi_max_u64(s->paxos.highest, s->top.counter + 1);
    s->reads_first = false;
    s->reads = KVI_STRONG_READS;
    s->state = KVI_STRONG_WAITING;
    s->resume_ns = 0;
}

/* Decides what to do with the version in `encoded`, and does it. proposing: a majority has promised
 * the ballot of s->paxos, whose value is `encoded`, so the request may propose a version. */
static void decide(kvi_strong *s, kvi_slice encoded, bool settled, bool proposing)
{
    /* If nothing can be proposed yet, the new version is only a draft. */
    uint64_t counter = proposing ? s->paxos.ballot.counter : s->top.counter + 1;
    int err = KV_OK, next = 0;

    kvi_object_clear(&s->object);
    if (encoded.len > 0)
        err = kvi_object_decode(&s->object, encoded);
    if (!err)
        next = kvi_strong_decide(s, &s->object, settled, counter);
    if (!err && next == KVI_STRONG_WRITE && s->own)
        err = kvi_strong_check_time(s);
    if (!err && next > KVI_STRONG_ANSWER && proposing)
        err = kvi_strong_check_queue(s);
    if (err || next < 0) {
        kvi_strong_fail(s, err ? err : next);
    } else if (next == KVI_STRONG_ANSWER) {
        s->accepted = 0; /* the receipt counts the voters that have this version */
        kvi_strong_answer(s, encoded);
    } else if (!proposing) {
        if (s->turn)
            s->turn->epoch = 0; /* another node has written since this one */
        end_reads(s);           /* now it has to write */
    } else {
        if (next == KVI_STRONG_WRITE) { /* otherwise paxos.value is the version already */
            kvi_buf_clear(&s->paxos.value);
            err = kvi_object_encode(&s->object, &s->paxos.value);
        }
        if (err)
            kvi_strong_fail(s, err);
        else
            kvi_strong_advance(s, kvi_paxos_propose(&s->paxos));
    }
}

/* The proposal is decided. */
static void decided(kvi_strong *s)
{
    kvi_strong_remember(s, s->paxos.ballot, &s->object);
    if (s->refresh) {
        s->job.jobs->replica->stats.registers_decided +=
            !s->refresh->wrote && (s->refresh->moves || s->refresh->regains);
        s->refresh->wrote = true;
        s->state = KVI_STRONG_LINGERING;
        kvi_strong_leave(s);
    } else {
        kvi_strong_answer(s, kvi_buf_slice(&s->paxos.value));
    }
    s->resume_ns = kvi_strong_now(s) + KVI_STRONG_LINGER_NS;
    if (s->left_behind) /* (22) */
        back_off(s);
}

void kvi_strong_advance(kvi_strong *s, enum kvi_paxos_next next)
{
    switch (next) {
    case KVI_PAXOS_SEND:
        if (s->paxos.asked == KVI_PAXOS_ACCEPT) {
            s->accepted = 0;
            s->durability = KV_DISK;
            if (s->turn) /* nothing is known until the proposal is decided */
                s->turn->epoch = 0;
            if (s->own) {
                s->first_epoch = s->first ? s->first_epoch : s->voters.epoch;
                s->first = s->first ? s->first : s->paxos.ballot.counter;
                s->proposed = s->voters;
                if (s->bundled)
                    kvi_strong_bundle_sent(s);
            }
            s->last = s->paxos.ballot.counter;
            kvi_strong_begin_round(s, KVI_STRONG_ACCEPTING);
        } else {
            kvi_strong_crowd_guard(s);
            kvi_strong_begin_round(s, KVI_STRONG_PREPARING);
        }
        break;
    case KVI_PAXOS_CHANGE:
        s->top = s->paxos.top;
        s->agreed = s->paxos.agreed;
        decide(s, kvi_buf_slice(&s->paxos.value), s->paxos.settled, true);
        break;
    case KVI_PAXOS_DONE:
        decided(s);
        break;
    case KVI_PAXOS_RETRY:
    case KVI_PAXOS_UNCERTAIN:
        back_off(s);
        break;
    case KVI_PAXOS_WAIT:
    default:
        break;
    }
}

/* --- answers ---------------------------------------------------------------------------------- */

/* Gives the owner of a refresh the register that the voters of `top` have. */
static int give_copy(kvi_strong *s)
{
    const kvi_register ballots = {s->top, kvi_register_next(s->top)};
    kvi_object o;
    int err;

    kvi_object_init(&o, &s->arena.mem);
    err = kvi_object_decode(&o, kvi_buf_slice(&s->version));
    if (!err && !kvi_register_version(&o))
        err = kvi_error_set(KV_ECORRUPT, "a voter has sent a register without a version");
    if (!err)
        err = kvi_register_put(&o, &ballots);
    if (!err)
        err = kvi_object_encode(&o, s->refresh->copy);
    kvi_object_deinit(&o);
    return err;
}

/* Ends the refresh of a key that moves, if its reads show that it needs no proposal (12). Returns
 * false if it needs one. */
static bool end_move(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    const kvi_paxos_group *old = &s->voters.groups[0];
    bool newcomer = kvi_register_is_incoming(c, s->space, s->token), behind = false;

    if (!s->refresh->moves || s->whole || s->voters.epoch != kvi_ring_epoch(c->ring))
        return false;
    for (unsigned i = 0; i < s->voters.count; i++) {
        if (!(s->heard >> i & 1) && !kvi_ring_is_lost(c->ring, s->voters.nodes[i]))
            return false;
        behind = behind || (s->voters.nodes[i] == c->self && !(s->agreed >> i & 1));
    }
    if (newcomer ? kvi_count_bits(s->agreed & old->members) < old->quorum
                 : !kvi_electorate_is_quorum(&s->voters, s->agreed))
        return false;
    if (newcomer && behind && !s->refresh->copy)
        return false;
    kvi_strong_fail(s, newcomer && behind ? give_copy(s) : KV_OK);
    return true;
}

/* Returns true if the one answer that has the version is only behind a long queue. Brief answers
 * overtake it. Another read would add the versions of all voters to that queue. No receipt shows a
 * long answer that waits at its voter behind others, so a busy voter gets a part of the time. */
static bool awaits_version(const kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    const kvi_strong_voter *voter = &s->voter[s->full];
    uint64_t node = s->voters.nodes[s->full];

    if (s->reads != 1 || kvi_strong_has_answered(s, s->full) || node == c->self ||
        !kvi_cluster_has_queue(c) || !kvi_node_reachable(c, node))
        return false;
    return c->in_transit(c->user, node, s->job.id) ||
           kvi_retry_queued_ns(&voter->resend, c, node) ||
           (kvi_cluster_is_busy(c, node) &&
            c->now_ns < s->round_ns + (s->deadline_ns - s->round_ns) / BUSY_PART);
}

/* Reads again if a majority agrees on a version that none of it has sent. */
static void fetch_version(kvi_strong *s)
{
    if (s->state == KVI_STRONG_READING && s->request && s->top.counter > 0 && s->version.len == 0 &&
        kvi_electorate_is_quorum(&s->voters, s->agreed) && !awaits_version(s))
        kvi_strong_begin_read(s); /* all voters send their versions */
}

/* Ends a round of reads if a majority has the same version, or if all answers have come. */
static void judge_read(kvi_strong *s)
{
    bool equal = kvi_electorate_is_quorum(&s->voters, s->agreed);
    bool known = s->top.counter == 0 || s->version.len > 0;

    if (s->refresh) { /* it writes, unless the key moves or is young */
        if (kvi_strong_heard_all(s) && kvi_electorate_is_quorum(&s->voters, s->heard) &&
            !end_move(s))
            decide(s, kvi_buf_slice(&s->version), false, false);
    } else if (equal && known) {
        decide(s, kvi_buf_slice(&s->version), true, false);
    } else {
        fetch_version(s);
    }
}

void kvi_strong_need_all(kvi_strong *s)
{
    bool in_round = s->state >= KVI_STRONG_READING && s->state <= KVI_STRONG_ACCEPTING;
    /* Looking at a voter also pings it if this node has not met it yet. The round does that for
     * those that it asks. */
    uint32_t others = 0, skipped = in_round && s->restored == 0 ? s->asked : s->restored;

    for (uint32_t i = 0, left = kvi_electorate_all(&s->voters) & ~skipped; left; i++, left >>= 1)
        if ((left & 1) && kvi_node_reachable(s->job.cluster, s->voters.nodes[i]))
            others |= UINT32_C(1) << i;
    if (!in_round || s->restored == 0 || kvi_electorate_is_quorum(&s->voters, others))
        return;
    s->whole = true;
    s->state = KVI_STRONG_WAITING;
    s->resume_ns = 0;
}

/* Returns when to look again if a missing answer may be in a long queue; 0: none is. The next round
 * would wait in the same queue, and its proposal would make it longer. */
static uint64_t queued_ns(const kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    uint64_t next = 0;

    for (unsigned i = 0; i < s->voters.count && kvi_cluster_has_queue(c); i++) {
        uint64_t node = s->voters.nodes[i];

        if (kvi_strong_has_answered(s, i) || !kvi_node_reachable(c, node))
            continue;
        next = kvi_max_u64(next, kvi_retry_queued_ns(&s->voter[i].resend, c, node));
        if (node != c->self && c->in_transit(c->user, node, s->job.id))
            next = kvi_max_u64(next, c->now_ns + KVI_RESEND_POLL_NS);
    }
    return next;
}

/* Returns until when a refresh waits for the missing promises of a round that was refused. They
 * bring a long version, which the next round would ask for again. No client waits for it. */
static uint64_t promises_ns(const kvi_strong *s)
{
    uint64_t until_ns = 0;

    if (!s->refresh || s->state != KVI_STRONG_PREPARING ||
        s->paxos.value.len < KVI_STRONG_LONG_BYTES)
        return 0;
    for (unsigned i = 0; i < s->voters.count; i++)
        if (!kvi_strong_has_answered(s, i) && s->voter[i].resend.tries == 1 &&
            kvi_node_reachable(s->job.cluster, s->voters.nodes[i]))
            until_ns = kvi_max_u64(until_ns, s->voter[i].resend.due_ns);
    return until_ns;
}

/* (1) Further reads would make a long queue longer. */
static bool is_patient(const kvi_strong *s)
{
    return s->request && s->request->flags & KVI_STRONG_PATIENT &&
           !kvi_cluster_has_queue(s->job.cluster);
}

void kvi_strong_end_lost_round(kvi_strong *s)
{
    bool reading = s->state == KVI_STRONG_READING;
    bool differ = reading ? !s->refresh && s->heard != s->agreed : kvi_paxos_is_refused(&s->paxos);
    bool late = kvi_strong_now(s) >= s->late_ns;

    if (reading && !differ)
        fetch_version(s);
    if (s->state < KVI_STRONG_READING || s->state > KVI_STRONG_ACCEPTING || !differ ||
        !(late || kvi_strong_heard_all(s)))
        return;
    if (late && reading && !s->reads_first) {
        s->late_ns = kvi_max_u64(s->late_ns, queued_ns(s));
        if (kvi_strong_now(s) < s->late_ns)
            return;
    }
    if (late && kvi_strong_now(s) < promises_ns(s)) {
        s->late_ns = promises_ns(s);
        return;
    }
    if (reading && s->reads_first) {
        end_reads(s);
        return;
    }
    if (reading && late && is_patient(s)) {
        back_off(s);
        return;
    }
    if (reading && (late || !(s->heard & ~s->agreed & s->voters.groups[0].members))) {
        /* Another read would find the same: a voter is late, or only newcomers are behind. The
         * voters of `top` have promised the next ballot. */
        s->reads = KVI_STRONG_READS;
        s->paxos.highest = kvi_max_u64(s->paxos.highest, s->top.counter + 1);
    }
    back_off(s);
}

/* Drops the versions that come with promises of an earlier generation than the one of the ballot.
 * Since such a promise, the key may have been deleted and its tombstone removed. The quorum then
 * shows no version, and the old one would be the highest (tombstones/gc.h, 7). */
static void drop_older_generation(kvi_strong *s, kvi_paxos_answer *answer)
{
    uint64_t theirs = answer->ballot.counter >> KVI_REGISTER_GENERATION_BITS;
    uint64_t chosen = s->paxos.ballot.counter >> KVI_REGISTER_GENERATION_BITS;

    if (s->state != KVI_STRONG_PREPARING || !s->paxos.open || !answer->granted)
        return;
    if (theirs > chosen) { /* a promise must not count without its version */
        s->paxos.refused |= s->paxos.granted;
        s->paxos.granted = 0;
        s->paxos.top = (kvi_paxos_ballot){0, 0};
        s->paxos.agreed = 0;
        kvi_buf_clear(&s->paxos.value);
    } else if (theirs < chosen) {
        answer->seen = (kvi_paxos_ballot){0, 0};
        answer->value = kvi_slice_of(NULL, 0);
    }
}

/* Returns what the story says of a voter that has answered. */
static const char *standing(const kvi_strong *s, const kvi_wire_register_answer *a)
{
    if (s->state == KVI_STRONG_READING)
        return a->seen_counter ? "has a version" : "has nothing";
    if (!a->granted)
        return "knows a higher ballot";
    return s->state == KVI_STRONG_PREPARING ? "has promised" : "has accepted it";
}

void kvi_strong_take_vote(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a)
{
    uint32_t bit = UINT32_C(1) << i;
    kvi_paxos_answer answer = {.kind = s->paxos.asked,
                               .ballot = {a->counter, s->paxos.ballot.node},
                               .granted = a->granted,
                               .seen = {a->seen_counter, a->seen_node},
                               .value = a->version};

    KVI_STRONG_STORY(s, "%s %s", kvi_job_name(&s->job, s->voters.nodes[i]), standing(s, a));
    kvi_strong_hear(s, i);
    s->removed = kvi_max_u64(s->removed, kvi_removals_reported(a->epoch));
    if (!a->granted && s->state == KVI_STRONG_ACCEPTING && s->refresh && !s->refresh->moves &&
        !s->refresh->regains) { /* (22) */
        s->paxos.highest = kvi_max_u64(s->paxos.highest, a->seen_counter);
        s->left_behind = true;
    }
    if (a->restored && !s->whole && s->state != KVI_STRONG_LINGERING) {
        s->restored |= bit;
        if (s->refresh && s->state == KVI_STRONG_READING) /* it waits for every answer */
            judge_read(s);
        return;
    }
    if (a->granted)
        s->durability = (uint8_t)kvi_min_size(s->durability, a->durability);
    if (s->state == KVI_STRONG_READING) {
        if (kvi_strong_take_read(s, bit, &answer) == KV_OK)
            judge_read(s);
        return;
    }
    if (!a->granted && s->state == KVI_STRONG_PREPARING)
        s->outbid |= bit;
    if (!a->granted && s->asked == bit && kvi_strong_proposes_here_first(s)) {
        if (s->outbid & bit) /* (22) */
            back_off(s);
        else
            kvi_strong_fail(s, KV_OK); /* the other proposer sends the version to all voters */
        return;
    }
    if (s->state != KVI_STRONG_PREPARING && a->granted)
        s->accepted |= bit;
    drop_older_generation(s, &answer);
    if (s->state != KVI_STRONG_LINGERING) {
        kvi_strong_advance(s, kvi_paxos_receive(&s->paxos, s->voters.nodes[i], &answer));
    } else if (!a->granted) { /* it has promised a higher ballot to others meanwhile */
        s->paxos.highest = kvi_max_u64(s->paxos.highest, a->seen_counter);
        back_off(s);
    }
}

void kvi_strong_regain(kvi_strong *s)
{
    kvi_paxos_answer promise;
    unsigned own = s->voters.count;

    if (s->state != KVI_STRONG_PREPARING || !kvi_strong_regains(s) ||
        kvi_paxos_is_refused(&s->paxos))
        return;
    for (unsigned i = 0; i < s->voters.count; i++) {
        if (s->voters.nodes[i] == s->job.cluster->self)
            own = i;
        else if (!kvi_strong_has_answered(s, i))
            return;
    }
    if (own == s->voters.count || kvi_strong_has_answered(s, own))
        return;
    s->answered |= UINT32_C(1) << own;
    promise =
        (kvi_paxos_answer){.kind = KVI_PAXOS_PREPARE, .ballot = s->paxos.ballot, .granted = true};
    kvi_strong_advance(s, kvi_paxos_receive(&s->paxos, s->voters.nodes[own], &promise));
}
