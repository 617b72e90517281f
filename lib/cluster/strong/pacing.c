/*
 * When a proposer abandons a round, how long it backs off, and how many ballots it skips; see
 * strong.h. Only progress depends on this file: Paxos allows any delay, and any higher ballot.
 */
#include "cluster/strong/impl.h"

#define BUSY_PART    3u /* a get waits for a busy voter for a third of its remaining time */
/* After a failed Paxos round, a refresh waits up to this many times the round's duration. */
#define RIVAL_ROUNDS 4u

static const kvi_backoff BACKOFF = {.first_ns = KVI_STRONG_PAUSE_NS,
                                    .max_ns = KVI_STRONG_PAUSE_MAX_NS};

/* Returns true if the refused ACCEPT relied on a cached promise that was over one round trip old.
 * Another node may have finished a write since then, so the refusal does not imply contention. */
static bool had_old_promise(const kvi_strong *s)
{
    return s->recalled && s->turn &&
           s->round_ns - s->turn->decided_ns > kvi_strong_now(s) - s->round_ns;
}

void kvi_strong_back_off(kvi_strong *s)
{
    kvi_cluster *cluster = s->job.cluster;
    unsigned pauses = s->tries++;
    uint64_t longest = kvi_backoff_ns(BACKOFF, pauses);
    uint64_t crowd_ns = pauses > 0 || s->crowd_ns ? kvi_strong_crowd_join(s) : 0;
    bool hurries = kvi_strong_crowd_hurries(s);

    KVI_STRONG_STORY(s, "no majority agrees: try again");
    if (s->state == KVI_STRONG_ACCEPTING && !had_old_promise(s))
        longest = kvi_max_u64(longest, 2 * kvi_strong_votes_ns(s));
    else if (pauses == 0)
        longest = 0;
    /* Keeps two repairs of one register from outbidding each other. */
    if (s->refresh && !s->refresh->moves)
        longest = kvi_max_u64(longest, RIVAL_ROUNDS * (cluster->now_ns - s->round_ns));
    /* A proposal was sent: leave time to learn its outcome. */
    if (s->first && cluster->now_ns < s->deadline_ns)
        longest = kvi_min_u64(longest, (s->deadline_ns - cluster->now_ns) / 4);
    s->reads_first = s->request && (pauses > 0 || crowd_ns) && s->reads >= KVI_STRONG_READS;
    kvi_strong_retry_at(s, 0);
    if (hurries)
        s->reads_first = false;
    else if (crowd_ns > 0 && cluster->now_ns < s->deadline_ns)
        s->resume_ns =
            cluster->now_ns + kvi_min_u64(crowd_ns, (s->deadline_ns - cluster->now_ns) / 3);
    else if (longest > 0)
        s->resume_ns = cluster->now_ns + 1 + kvi_rng_below(&cluster->rng, longest);
}

uint64_t kvi_strong_skip_ballots(kvi_strong *s, uint64_t counter)
{
    uint64_t age_ms = (kvi_strong_now(s) - s->since_ns) / KVI_MS_NS;

    /* Voters that accepted the last proposal have also promised the next ballot, so skip that
     * ballot. */
    if (s->last > 0 && s->tries == 0)
        counter = kvi_max_u64(counter, s->last + 1);
    if (s->crowd_ns && !s->reads_first && s->reads >= KVI_STRONG_READS)
        return kvi_strong_crowd_bid(s, kvi_max_u64(counter, s->top.counter + 1));
    if (counter > 0 && s->tries > 0 && !s->reads_first)
        counter += kvi_min_u64(UINT64_C(2) * s->tries + age_ms, KVI_STRONG_SKIP_MAX);
    return counter;
}

bool kvi_strong_try_read(kvi_strong *s)
{
    kvi_strong_crowd_expect(s);
    if (s->reads >= KVI_STRONG_READS && !s->reads_first)
        return false;
    kvi_strong_begin_read(s);
    return true;
}

void kvi_strong_end_reads(kvi_strong *s)
{
    if (s->reads_first)
        s->paxos.highest = kvi_max_u64(s->paxos.highest, s->top.counter + 1);
    s->reads_first = false;
    s->reads = KVI_STRONG_READS;
    kvi_strong_retry_at(s, 0);
}

/* In a first read, one voter sends the version and the others only their ballots. Returns true if
 * the long answer with the version is probably still queued, so that reading again would only
 * lengthen the queue. The internal queue of a busy voter cannot be seen, so such a voter is awaited
 * for 1 / BUSY_PART of the time left. */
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

void kvi_strong_fetch_version(kvi_strong *s)
{
    if (s->state == KVI_STRONG_READING && s->request && s->top.counter > 0 && s->version.len == 0 &&
        kvi_electorate_is_quorum(&s->voters, s->agreed) && !awaits_version(s))
        kvi_strong_begin_read(s); /* read again; this time all voters send their versions */
}

/* If a missing answer may be waiting in a long queue, returns when to check again; otherwise 0. A
 * new round would wait in the same queue, and its proposal would lengthen the queue. */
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

/* A refresh repairs a key by deciding its newest version again. After its PREPARE was refused, it
 * waits for the outstanding answers. Returns when that wait ends; 0: no wait. A refresh is not
 * urgent, and those answers carry a large version, which a retry would request again. */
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

/* Returns true if a get should read again instead of starting a Paxos round, which would interrupt
 * a writer. Returns false while a link has a long queue, which more reads would lengthen. */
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
        kvi_strong_fetch_version(s);
    if (!kvi_strong_in_round(s) || !differ || !(late || kvi_strong_heard_all(s)))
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
        kvi_strong_end_reads(s);
        return;
    }
    if (reading && late && is_patient(s)) {
        kvi_strong_back_off(s);
        return;
    }
    if (reading && (late || !(s->heard & ~s->agreed & s->voters.groups[0].members))) {
        /* Reading again would not help: a voter is late, or the only voters without the newest
         * version are new owners of the key. Go on to PREPARE, with a ballot above `top` + 1, which
         * the voters implicitly promised when they accepted `top`. */
        s->reads = KVI_STRONG_READS;
        s->paxos.highest = kvi_max_u64(s->paxos.highest, s->top.counter + 1);
    }
    kvi_strong_back_off(s);
}
