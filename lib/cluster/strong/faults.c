/*
 * What a proposer does if voters are dead, restored from a backup, out of disk space, or cannot
 * send their version: it asks again, or fails with the reason; see strong.h.
 */
#include "cluster/strong/impl.h"
#include "system/base/error.h"

int kvi_strong_check_alive(const kvi_strong *s)
{
    const kvi_cluster *cluster = s->job.cluster;
    unsigned dead = 0;
    uint32_t living = 0;
    const char *first = "";

    for (unsigned i = 0; i < s->voters.count; i++)
        living |= kvi_node_dead(cluster, s->voters.nodes[i]) ? 0 : UINT32_C(1) << i;
    if (kvi_electorate_is_quorum(&s->voters, living))
        return KV_OK;
    for (unsigned i = 0; i < s->voters.count; i++) {
        const kvi_ring_member *member;

        if (!kvi_node_dead(cluster, s->voters.nodes[i]))
            continue;
        cluster->want_member(cluster->user, s->voters.nodes[i]);
        member = kvi_ring_member_of(cluster->ring, s->voters.nodes[i]);
        if (dead++ == 0 && member)
            first = member->address;
    }
    return kvi_error_set(KV_EUNAVAILABLE,
                         "a strong keyspace needs %s of the key's replicas%s: %u of %u are dead, "
                         "such as %s",
                         s->needs_all ? "all" : "a majority",
                         s->needs_all ? " until those that were restored from backups are compared"
                                      : "",
                         dead, s->voters.count, first);
}

void kvi_strong_need_all(kvi_strong *s)
{
    bool in_round = kvi_strong_in_round(s);
    /* kvi_node_reachable() pings an unknown voter as a side effect. Skip the voters that the
     * current Paxos round has asked, because that round pings them itself. */
    uint32_t others = 0, skipped = in_round && s->restored == 0 ? s->asked : s->restored;

    for (uint32_t i = 0, left = kvi_electorate_all(&s->voters) & ~skipped; left; i++, left >>= 1)
        if ((left & 1) && kvi_node_reachable(s->job.cluster, s->voters.nodes[i]))
            others |= UINT32_C(1) << i;
    if (!in_round || s->restored == 0 || kvi_electorate_is_quorum(&s->voters, others))
        return;
    s->needs_all = true;
    kvi_strong_retry_at(s, 0);
}

/* Returns true if the voters with disk space are too few for a quorum. Dead voters count as having
 * no space. With `suspects`, unreachable voters count as having no space too. */
static bool lacks_space(const kvi_strong *s, bool suspects)
{
    const kvi_cluster *c = s->job.cluster;
    uint32_t able = 0;

    for (unsigned i = 0; i < s->voters.count; i++) {
        uint64_t node = s->voters.nodes[i];

        if (kvi_strong_has_answered(s, i) ||
            (suspects ? kvi_node_reachable(c, node) : !kvi_node_dead(c, node)))
            able |= UINT32_C(1) << i;
    }
    return !kvi_electorate_is_quorum(&s->voters, able & ~s->no_space);
}

/* Returns true if voters with a full disk may use their disk reserve for the current proposal. That
 * is allowed for a refresh (a new Paxos decision) of a key that moves to new owners, and for a get
 * or delete that is not proposing its own write. */
static bool may_insist(const kvi_strong *s)
{
    if (s->state != KVI_STRONG_ACCEPTING)
        return false;
    return s->refresh ? s->refresh->moves : !kvi_strong_puts(s) && !s->own;
}

static int unconfirmed(const kvi_strong *s, unsigned i)
{
    const kvi_ring_member *member = kvi_ring_member_of(s->job.cluster->ring, s->voters.nodes[i]);

    return kvi_error_set(
        KV_EUNAVAILABLE,
        "a majority of the key's replicas must store its newest version, but the "
        "disk of %s is full: free space there, or start the replicas that are down",
        member ? member->address : "a replica");
}

/* Handles KV_ENOSPC from voter i. If no quorum is left, asks the voters to use their disk reserve,
 * or ends the job. A delete that proposes its tombstone keeps trying, because the delete frees
 * space. */
static void take_full_disk(kvi_strong *s, unsigned i)
{
    if (may_insist(s) && !s->insists && lacks_space(s, true)) {
        s->insists = true;
        /* Resend the ACCEPTs, and forget the refusals. */
        kvi_strong_begin_round(s, KVI_STRONG_ACCEPTING);
        return;
    }
    if (!lacks_space(s, false))
        return;
    if (s->request && !kvi_strong_puts(s)) {
        if (s->request->call == KVI_REQUEST_GET || may_insist(s))
            kvi_strong_finish(s, unconfirmed(s, i));
        return;
    }
    if (s->refresh)
        s->refresh->full = s->voters.nodes[i];
    kvi_strong_finish(
        s,
        kvi_error_set(KV_ENOSPC,
                      "%u of the key's %u replicas have no disk space: delete keys, or add nodes",
                      kvi_count_bits(s->no_space), s->voters.count));
}

/* Handles KV_ETOOBIG from voter i, whose version is too long to be sent to this node. Asking again
 * would not help, so the job ends unless the other voters are a quorum. */
static void take_too_long(kvi_strong *s, unsigned i)
{
    s->too_long |= UINT32_C(1) << i;
    s->voter[i].resend.due_ns = kvi_strong_now(s) + KVI_STRONG_RESEND_MAX_NS;
    if (!kvi_electorate_is_quorum(&s->voters, kvi_electorate_all(&s->voters) & ~s->too_long))
        kvi_strong_finish(s, kvi_error_set(KV_ETOOBIG,
                                           "cannot read the key: its value is too large to be sent "
                                           "to this store; raise kv_options.memory"));
}

void kvi_strong_take_error(kvi_strong *s, unsigned i, int err)
{
    uint32_t bit = UINT32_C(1) << i;

    KVI_STRONG_STORY(s, "%s cannot vote: %s", kvi_job_name(&s->job, s->voters.nodes[i]),
                     kvi_error_name(err));
    s->unreadable |= err == KV_ECORRUPT ? bit : 0;
    s->erring |= err == KV_EBUSY ? 0 : bit;
    s->no_space |= err == KV_ENOSPC ? bit : 0;
    s->voter[i].resend.due_ns = kvi_strong_now(s) + KVI_STRONG_REFUSED_NS;
    s->ask_all_ns = 0;
    if (err == KV_ENOSPC)
        take_full_disk(s, i);
    else if (err == KV_ETOOBIG)
        take_too_long(s, i);
}
