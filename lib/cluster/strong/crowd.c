/*
 * Resolves contention among many distant proposers of one key (see strong.h).
 *
 * A proposer needs one undisturbed round trip between its promises and its proposal. Among many
 * distant proposers (a *crowd*), random pauses that fit into the timeout rarely achieve that. So
 * ballot counters are divided into ranges, the *levels*. A proposer that has lost in one level
 * picks a random ballot in the next level. The age of its request only selects the part of the
 * level, a *class*, from which that ballot is drawn. As a result, only a few PREPAREs outbid all
 * earlier ones, and the highest ballot stays undisturbed until the next level.
 *
 * A request that does not know of the crowd can still interrupt the winner. So writes that must
 * learn their outcome also ask the voters for a guard, which briefly blocks other proposers.
 */
#include "cluster/strong/impl.h"

/* Ballots per priority class; CLASSES such classes form one LEVEL. */
#define RANKS         UINT64_C(256)
/* Older requests take ballots from higher classes; the top class is for late writes. */
#define CLASSES       4u
#define LEVEL         (RANKS * CLASSES)
#define CLASS_ROUNDS  8u /* a request's priority class rises by one after this many round trips */
#define PAUSE_ROUNDS  2u /* least backoff in round trips, so that the highest ballot can finish */
/* Round trips reserved to learn a write's outcome: three levels of competing ballots and a read. */
#define LEARN_ROUNDS  14u
/* For this many round trips, later requests for the key also assume that it is contended. */
#define MEMORY_ROUNDS 16u

/* Returns the longest round trip to a voter that can be reached. */
static uint64_t distance_ns(const kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    uint64_t longest = 0;

    for (unsigned i = 0; i < s->voters.count; i++)
        if (s->voters.nodes[i] != c->self && kvi_node_reachable(c, s->voters.nodes[i]))
            longest = kvi_max_u64(longest, c->round_trip_ns(c->user, s->voters.nodes[i]));
    return longest;
}

uint64_t kvi_strong_crowd_join(kvi_strong *s)
{
    uint64_t round_ns = s->request && s->turn ? distance_ns(s) : 0;

    if (round_ns < KVI_STRONG_FAR_NS)
        return 0;
    s->crowd_ns = round_ns = kvi_max_u64(round_ns, s->quorum_ns);
    s->turn->crowd_ns = round_ns;
    s->turn->crowd_until_ns = kvi_strong_now(s) + MEMORY_ROUNDS * round_ns;
    return PAUSE_ROUNDS * round_ns + kvi_rng_below(&s->job.cluster->rng, round_ns);
}

void kvi_strong_crowd_guard(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    uint64_t round_ns = s->first ? distance_ns(s) : 0;

    s->guard_ms = 0;
    if (round_ns < KVI_STRONG_FAR_NS)
        return;
    round_ns = kvi_max_u64(round_ns, s->quorum_ns);
    s->guard_ms = (uint32_t)(kvi_min_u64(round_ns + round_ns / 2, KVI_GUARD_MAX_NS) / KVI_MS_NS);
    if (s->rank == 0) /* rank by deadline: voters favour the write whose deadline is earliest */
        s->rank = (c->wall_ms > 0 ? (uint64_t)c->wall_ms : 1) +
                  (s->deadline_ns - kvi_min_u64(c->now_ns, s->deadline_ns)) / KVI_MS_NS;
}

bool kvi_strong_crowd_hurries(kvi_strong *s)
{
    s->hurried = s->state == KVI_STRONG_PREPARING && s->guard_ms > 0 && !s->hurried;
    return s->hurried;
}

void kvi_strong_crowd_expect(kvi_strong *s)
{
    if (s->crowd_ns || !s->request || !s->turn || kvi_strong_now(s) >= s->turn->crowd_until_ns)
        return;
    s->crowd_ns = s->turn->crowd_ns;
    s->reads_first = s->reads >= KVI_STRONG_READS;
}

/* The time reserved for learning an outcome is capped at two thirds of the timeout, in case the
 * round time is overestimated. */
bool kvi_strong_crowd_is_late(const kvi_strong *s)
{
    uint64_t needed_ns =
        kvi_min_u64(LEARN_ROUNDS * s->crowd_ns, (s->deadline_ns - s->since_ns) / 3 * 2);

    return s->crowd_ns && kvi_strong_now(s) + needed_ns >= s->deadline_ns;
}

uint64_t kvi_strong_crowd_bid(kvi_strong *s, uint64_t counter)
{
    uint64_t age = (kvi_strong_now(s) - s->since_ns) / (CLASS_ROUNDS * s->crowd_ns);
    uint64_t class =
        s->first && kvi_strong_crowd_is_late(s) ? CLASSES - 1 : kvi_min_u64(age, CLASSES - 2);

    /* The caller adds 1 to the result, and a voter that accepts that ballot implicitly promises the
     * next one. The limit RANKS - 2 keeps both ballots within the same level of counters. */
    return (counter / LEVEL + 1) * LEVEL + class * RANKS +
           kvi_rng_below(&s->job.cluster->rng, RANKS - 2);
}
