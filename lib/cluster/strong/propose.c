/*
 * The safety rules of the proposer, by the steps of CASPaxos (Rystsov, arXiv 1802.07000, 2.2). The
 * paper's acceptors are the voters, its state is a version, and its F + 1 are a quorum.
 *
 *   step 1  A client submits a change function f.               kvi_strong_decide() in decide.c
 *   step 2  The proposer sends PREPARE with a new ballot.       kvi_strong_begin_attempt()
 *   step 3  Each voter promises it and shows its version,       paxos/acceptor.c
 *           unless it knows a higher ballot.
 *   step 4  Of a quorum's promises, the proposer takes the      kvi_strong_tally(), which counts
 *           version with the highest ballot.                    by paxos/proposer.c
 *   step 5  It applies f, and sends ACCEPT with the result.     kvi_strong_change(), send_accept()
 *   step 6  Each voter accepts, unless it knows a higher one.   paxos/acceptor.c
 *   step 7  After a quorum has accepted, the proposer answers.  kvi_strong_take_answer()
 *
 * Each deviation from these steps is marked "Unlike in CASPaxos" below, with the reason why it is
 * safe. The deviations of the voters are in replica/answers/vote.h. Requests that share a proposal
 * (queued writes and bundles, see strong.h) form one change function. No other file of this folder
 * gives a ballot its version, or declares a version decided. The other files may delay or omit
 * messages, abandon an attempt, or raise the next ballot.
 */
#include "cluster/replica/acceptor/ballot_floor.h"
#include "cluster/replica/acceptor/removals.h"
#include "cluster/strong/bundle.h"
#include "system/base/error.h"

/* --- the quorum ------------------------------------------------------------------------------- */

/* Unlike in CASPaxos (section 2.3), the voters change by joint quorums (electorate.h). Suppose that
 * a write was proposed to the old voters. It continues only if every quorum of the new voters
 * intersects every quorum of the old ones. Otherwise no promise could keep the earlier proposal
 * from being decided. */
int kvi_strong_find_voters(kvi_strong *s)
{
    int err = kvi_electorate_find(s->job.cluster, s->space, s->token, &s->voters);

    if (!err && s->first && !kvi_electorate_overlap(&s->proposed, &s->voters))
        return kvi_error_set(KV_EUNCERTAIN, "all replicas of the key have moved to other nodes "
                                            "since the write was proposed");
    if (!err && s->needs_all)
        kvi_electorate_need_all(&s->voters);
    return err;
}

void kvi_strong_follow_voters(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    kvi_electorate now;

    if (s->voters.epoch != kvi_ring_epoch(c->ring)) {
        if (s->needs_all || kvi_electorate_find(c, s->space, s->token, &now) ||
            !kvi_electorate_equal(&now, &s->voters)) {
            /* Let the retry count as the first read again. In a first read only one voter sends the
             * value, but in later reads all voters do. Otherwise a ring change would make every get
             * in flight fetch its value from all voters. */
            if (s->request && s->state == KVI_STRONG_READING && s->reads == 1)
                s->reads = 0;
            kvi_strong_retry_at(s, 0);
            return;
        }
        s->voters.epoch = now.epoch;
        for (unsigned i = 0; i < s->voters.count; i++) /* resend now: voters refuse the old epoch */
            s->voter[i].resend.due_ns = 0;
    }
    /* A voter may have lost its promise because it was restored from a backup. */
    if (s->restarts != c->restarts)
        kvi_strong_retry_at(s, 0);
}

/* Unlike in CASPaxos, a voter may have forgotten its votes, if it was restored from a backup. The
 * vote of such a voter counts only if the attempt requires all voters as its quorum, because that
 * quorum includes any voter that has the decided version. */
bool kvi_strong_admit_vote(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a)
{
    s->removed = kvi_max_u64(s->removed, kvi_removals_reported(a->epoch));
    if (a->restored && !s->needs_all) {
        s->restored |= UINT32_C(1) << i;
        return false;
    }
    if (a->granted)
        s->durability = (uint8_t)kvi_min_size(s->durability, a->durability);
    return true;
}

/* --- step 5: the change ----------------------------------------------------------------------- */

/* Returns true if the history of o has every write since the job's first proposal, even though a
 * tombstone collection may have run. This relies on what the voters report about removed registers.
 * These reports are valid only while the ring stays the same. */
static bool is_complete(const kvi_strong *s, const kvi_object *o)
{
    return s->removed < s->first && s->first_epoch == s->voters.epoch && kvi_register_is_uncut(o);
}

/* Applies the request to the version in s->object. Returns enum kvi_strong_next, or an error.
 *
 * Unlike in CASPaxos, the proposer retries after a refused ACCEPT, although another proposer may
 * have built on that version. Each version carries its history (replica/stored/register.h), and the
 * request is applied again only if the history proves that the write has not taken effect. So a
 * write takes effect at most once.
 *
 * Unlike in CASPaxos, a request that changes nothing sends no ACCEPT if a quorum has accepted the
 * version with one ballot, because that version is decided. The exception is a refused write whose
 * earlier proposal is pending: it must decide a higher ballot, so that no proposer can complete
 * that proposal later. */
static int apply_once(kvi_strong *s, bool settled, uint64_t counter)
{
    kvi_object *o = &s->object;
    enum kvi_register_found found = KVI_REGISTER_ABSENT;
    int next = KVI_STRONG_CONFIRM;

    s->own = false;
    s->outcome = KV_OK;
    /* A read that shows only ballots below s->first, the first ballot of this job's write, tells
     * nothing about that write's outcome. */
    if (s->first && counter > s->first)
        found = kvi_register_find(o, s->writer, s->first, counter);
    if (found == KVI_REGISTER_FORGOTTEN && !is_complete(s, o))
        return kvi_error_set(KV_EUNCERTAIN, "the write was proposed, and so many others have "
                                            "written the key since that its outcome is lost");
    if (found != KVI_REGISTER_INCLUDED) {
        if (settled && s->top.counter > s->last)
            s->first = 0; /* the write has failed: a higher ballot was decided without it */
        settled = settled && !s->first;
        next = kvi_strong_decide(s, o, counter);
    } else if (s->updates && !kvi_strong_bundle_recall(s, o)) {
        return kvi_error_set(KV_EUNCERTAIN,
                             "the write was proposed so often that its answer is lost");
    }
    if (next == KVI_STRONG_CONFIRM && (settled || !kvi_register_version(o)))
        return KVI_STRONG_ANSWER;
    return next;
}

/* Proposes paxos.value. If that is the job's own write, any later error is reported as
 * KV_EUNCERTAIN, because the write may still take effect. */
static void send_accept(kvi_strong *s)
{
    (void)!kvi_paxos_propose(&s->paxos); /* cannot fail: this is the attempt's first ACCEPT */
    s->accepted = 0;
    s->durability = KV_DISK;
    /* Invalidate the cached Paxos promise, because only one version may be proposed with a
     * ballot. */
    if (s->turn)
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
}

void kvi_strong_change(kvi_strong *s, kvi_slice encoded, bool settled)
{
    bool promised = s->state == KVI_STRONG_PREPARING;
    int err, next;

    kvi_object_clear(&s->object);
    err = encoded.len > 0 ? kvi_object_decode(&s->object, encoded) : KV_OK;
    next =
        err ? err : apply_once(s, settled, promised ? s->paxos.ballot.counter : s->top.counter + 1);
    err = next < 0 ? next : KV_OK;
    if (next == KVI_STRONG_WRITE && s->own)
        err = kvi_strong_check_time(s);
    if (!err && promised && next != KVI_STRONG_ANSWER)
        err = kvi_strong_check_queue(s);
    if (!err && promised && next == KVI_STRONG_WRITE) { /* propose the new version, not the old */
        kvi_buf_clear(&s->paxos.value);
        err = kvi_object_encode(&s->object, &s->paxos.value);
    }
    if (err) {
        kvi_strong_finish(s, err);
    } else if (next == KVI_STRONG_ANSWER) {
        /* The result then counts the voters in s->agreed, which have this version. */
        s->accepted = 0;
        kvi_strong_answer(s, encoded);
    } else if (promised) {
        send_accept(s);
    } else { /* the round was only a read, so discard the new version and go on to PREPARE */
        if (s->turn)
            s->turn->epoch = 0; /* invalidate the cached write: another node has written since */
        kvi_strong_end_reads(s);
    }
}

/* --- step 2: the ballot ----------------------------------------------------------------------- */

/* Returns true if the version is a tombstone or never expires, so no clock affects it. */
static bool is_timeless(const kvi_object *o)
{
    const kvi_sibling *version = kvi_register_version(o);

    return version && (version->flags & KVI_SIBLING_TOMBSTONE || version->expires_ms == 0);
}

/* Skips PREPARE, as section 2.2.1 of the CASPaxos paper allows: by accepting the last version that
 * this node proposed, a quorum has promised this node the next ballot. Returns false if the voters
 * have to be asked.
 *
 * Unlike in CASPaxos, a failed condition is answered from the cached version without a message,
 * provided that the version was proposed after the request began. Such a version was current at
 * some time during the request. */
static bool use_last_write(kvi_strong *s, kvi_paxos_ballot promised)
{
    int next = apply_once(s, false, promised.counter);

    if (next == KVI_STRONG_CONFIRM && is_timeless(&s->object) && kvi_strong_is_fresh(s) &&
        s->request->call != KVI_REQUEST_GET && !kvi_strong_wants_current(s)) {
        s->accepted = s->turn->accepted;
        s->durability = s->turn->durability;
        kvi_strong_answer(s, kvi_slice_of(NULL, 0));
        return true;
    }
    if (next != KVI_STRONG_WRITE) {
        s->reads = 0; /* read from the voters: the cached version may be stale, or lack its value */
        return false;
    }
    if (kvi_strong_now(s) - s->turn->round_ns >= KVI_STRONG_PROMISE_NS)
        /* The promise is too old: its ballot could leave the register's history before the outcome
         * is known. */
        return false;
    (void)!kvi_paxos_begin_promised(&s->paxos, promised);
    s->recalled = kvi_object_encode(&s->object, &s->paxos.value) == KV_OK;
    if (s->recalled)
        send_accept(s);
    return s->recalled;
}

/* Unlike in CASPaxos, the proposer does not persist its ballot counter. If the proposer knows no
 * ballot, the voters choose one (paxos/proposer.h). No ballot gets two versions, because a voter
 * promises each ballot once. A restored voter could repeat a promise, so the proposer id s->writer
 * changes whenever a member restarts. A write that was already proposed keeps its proposer id and
 * only raises its counter, because that id identifies the write in the register's history. */
void kvi_strong_begin_attempt(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    uint64_t generation = kvi_generations_own(&s->job.jobs->replica->generations, s->token);
    uint64_t least = kvi_ballot_floor_highest(c, generation);
    uint64_t counter = kvi_max_u64(s->paxos.ballot.counter, s->paxos.highest);
    kvi_paxos_ballot promised;

    counter = kvi_strong_skip_ballots(s, kvi_max_u64(counter, kvi_strong_regains(s) ? least : 0));
    s->restarts = c->restarts;
    if (!s->first)
        s->writer = c->session_id + s->restarts;
    kvi_paxos_deinit(&s->paxos);
    kvi_paxos_init(&s->paxos, &s->arena.mem, s->writer, counter, s->voters.nodes, s->voters.count);
    kvi_paxos_set_groups(&s->paxos, s->voters.groups);
    if (!s->first && kvi_strong_recall(s, &promised, &s->object) && promised.counter >= least &&
        use_last_write(s, promised))
        return;
    if (kvi_strong_try_read(s))
        return;
    (void)!(counter ? kvi_paxos_begin(&s->paxos, false) : kvi_paxos_begin_open(&s->paxos));
    kvi_strong_begin_round(s, KVI_STRONG_PREPARING);
}

/* --- steps 4 and 7: the answers --------------------------------------------------------------- */

/* Unlike in CASPaxos, deleted registers are removed when a new tombstone generation begins
 * (tombstones/gc.h). A voter that is still in the earlier generation may show an old version, which
 * would win because the others show none. So the promise and the version of such a voter are
 * ignored. */
static void drop_older_generation(kvi_strong *s, kvi_paxos_answer *answer)
{
    uint64_t theirs = answer->ballot.counter >> KVI_REGISTER_GENERATION_BITS;
    uint64_t chosen = s->paxos.ballot.counter >> KVI_REGISTER_GENERATION_BITS;

    if (s->state != KVI_STRONG_PREPARING || !s->paxos.open || !answer->granted)
        return;
    if (theirs > chosen) {
        /* Discard the versions that voters have reported so far. Discard these voters' promises
         * too, because a promise must not count without its version. */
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

bool kvi_strong_tally(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a)
{
    kvi_paxos_answer answer = {.kind = s->paxos.asked,
                               .ballot = {a->counter, s->paxos.ballot.node},
                               .granted = a->granted,
                               .seen = {a->seen_counter, a->seen_node},
                               .value = a->version};
    enum kvi_paxos_next next;

    if (s->state == KVI_STRONG_ACCEPTING && a->granted)
        s->accepted |= UINT32_C(1) << i;
    drop_older_generation(s, &answer);
    next = kvi_paxos_receive(&s->paxos, s->voters.nodes[i], &answer);
    if (next == KVI_PAXOS_CHANGE) { /* a quorum has promised; a refresh never skips its ACCEPT */
        s->top = s->paxos.top;
        s->agreed = s->paxos.agreed;
        kvi_strong_change(s, kvi_buf_slice(&s->paxos.value), s->paxos.settled && s->request);
    } else if (next == KVI_PAXOS_DONE) { /* a quorum has accepted */
        kvi_strong_remember(s, s->paxos.ballot, &s->object);
    } else if (next != KVI_PAXOS_WAIT) {
        /* The voters that have not refused are too few for a quorum. */
        kvi_strong_back_off(s);
    }
    return next == KVI_PAXOS_DONE;
}

/* Unlike in CASPaxos, a read asks for no promise. A version that a quorum has accepted with the
 * same ballot is decided. Because quorums overlap, no newer version can have been decided before
 * the read. */
void kvi_strong_take_answer(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a)
{
    if (!kvi_strong_admit_vote(s, i, a))
        return;
    if (s->state != KVI_STRONG_READING) {
        if (kvi_strong_tally(s, i, a))
            kvi_strong_answer(s, kvi_buf_slice(&s->paxos.value));
    } else if (!kvi_strong_take_read(s, i, a) && kvi_electorate_is_quorum(&s->voters, s->agreed)) {
        if (s->top.counter == 0 || s->version.len > 0)
            kvi_strong_change(s, kvi_buf_slice(&s->version), true);
        else
            kvi_strong_fetch_version(s);
    }
}

/* Unlike in CASPaxos, a voter that has lost its register counts as an empty promise, but only after
 * all other voters have promised. Their promises show every version that still exists, and the
 * ballot is above any that this node can have promised (repair/table_repair_registers.h). */
void kvi_strong_regain(kvi_strong *s)
{
    const kvi_wire_register_answer promise = {.counter = s->paxos.ballot.counter, .granted = true};
    unsigned own = 0;
    uint32_t others;

    while (own < s->voters.count && s->voters.nodes[own] != s->job.cluster->self)
        own++;
    others = kvi_electorate_all(&s->voters) & ~(UINT32_C(1) << own);
    if (s->state != KVI_STRONG_PREPARING || own == s->voters.count || s->answered != others)
        return;
    if (s->paxos.granted == others) {
        s->answered |= UINT32_C(1) << own;
        (void)kvi_strong_tally(s, own, &promise);
    } else if (s->restored) {
        /* Retry with all voters as the quorum, so that voters restored from a backup count. No
         * voter can be left out: one that refused may have the only copy of the decided version. */
        s->needs_all = true;
        kvi_strong_retry_at(s, 0);
    }
}
