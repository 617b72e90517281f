/*
 * The repair of a Paxos register, called a refresh; see strong.h. A refresh proposes the newest
 * version unchanged, by the steps of propose.c, and then waits for the remaining voters too, not
 * only for a quorum.
 */
#include "cluster/replica/register_copy.h"
#include "cluster/strong/impl.h"
#include "system/base/error.h"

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

/* Ends the refresh (repair) of a key that changes owners, if the reads show that a quorum has the
 * newest version. No proposal is needed then. Returns whether the refresh has ended. */
static bool end_move(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    const kvi_paxos_group *old = &s->voters.groups[0];
    bool newcomer = kvi_register_is_incoming(c, s->space, s->token), behind = false;

    if (!s->refresh->moves || s->needs_all || s->voters.epoch != kvi_ring_epoch(c->ring))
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
    kvi_strong_finish(s, newcomer && behind ? give_copy(s) : KV_OK);
    return true;
}

static void linger(kvi_strong *s)
{
    s->job.jobs->replica->stats.registers_decided +=
        !s->refresh->wrote && (s->refresh->moves || s->refresh->regains);
    s->refresh->wrote = true;
    s->state = KVI_STRONG_LINGERING;
    kvi_strong_leave(s);
    s->resume_ns = kvi_strong_now(s) + KVI_STRONG_LINGER_NS;
    if (s->left_behind) /* only a higher ballot can update the voter that has refused */
        kvi_strong_back_off(s);
}

static void take_vote(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a)
{
    uint32_t bit = UINT32_C(1) << i;

    if (!a->granted && s->state == KVI_STRONG_ACCEPTING && !s->refresh->moves &&
        /* Choose a higher ballot even if a restored voter, whose vote does not count, has
         * refused. */
        !s->refresh->regains) {
        s->paxos.highest = kvi_max_u64(s->paxos.highest, a->seen_counter);
        s->left_behind = true;
    }
    if (!kvi_strong_admit_vote(s, i, a))
        return;
    if (!a->granted && s->state == KVI_STRONG_PREPARING)
        s->outbid |= bit;
    if (!a->granted && s->asked == bit && kvi_strong_proposes_here_first(s)) {
        if (s->outbid & bit) /* the higher ballot predates our PREPARE: its proposer may be dead */
            kvi_strong_back_off(s);
        else
            kvi_strong_finish(s, KV_OK); /* the other proposer sends the version to all voters */
    } else if (kvi_strong_tally(s, i, a)) {
        linger(s);
    }
}

void kvi_strong_refresh_take_answer(kvi_strong *s, unsigned i, const kvi_wire_register_answer *a)
{
    if (s->state == KVI_STRONG_READING) {
        if (kvi_strong_admit_vote(s, i, a) && kvi_strong_take_read(s, i, a) != KV_OK)
            return;
        if (kvi_strong_heard_all(s) && kvi_electorate_is_quorum(&s->voters, s->heard) &&
            !end_move(s))
            kvi_strong_change(s, kvi_buf_slice(&s->version), false);
    } else if (s->state != KVI_STRONG_LINGERING) {
        take_vote(s, i, a);
    } else if (!a->granted) { /* the voter has meanwhile promised a higher ballot */
        s->paxos.highest = kvi_max_u64(s->paxos.highest, a->seen_counter);
        kvi_strong_back_off(s);
    }
}

void kvi_strong_await_pieces(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;

    if (s->state == KVI_STRONG_WAITING || (s->turn && !kvi_list_empty(&s->turn->waiting)))
        return;
    for (unsigned i = 0; i < s->voters.count; i++) {
        if (s->voters.nodes[i] == c->self || !c->in_transit(c->user, s->voters.nodes[i], s->job.id))
            continue;
        s->deadline_ns = kvi_max_u64(s->deadline_ns, c->now_ns + KVI_STRONG_REFRESH_NS);
        if (s->state == KVI_STRONG_LINGERING)
            s->resume_ns = c->now_ns + KVI_STRONG_LINGER_NS;
    }
}
