/*
 * What a request to a strong keyspace gives up when it is late: rules 6 and 16 of strong.h.
 *
 * Admission (jobs/admission.h) expects a request to need what the last ones did. A change of the
 * ring makes all requests in flight dearer at once, and admission sees that only when they end. So
 * each request looks at the queue again before it sends a value, when refusing is still possible.
 */
#include "base/error.h"
#include "strong/impl.h"

/* The proposal may meet a new ring. It then takes three rounds: its own, promises, and a second
 * proposal. The fourth is a margin. With more, the queue that other lanes aim at (jobs/lane.h)
 * would keep all strong writes out. */
#define OUTCOME_ROUNDS 4u
#define COMPLETING_MAX 2u /* gets of this node that propose a version at once under overload */

static bool is_get(const kvi_strong *s)
{
    return s->request->call == KVI_REQUEST_GET;
}

/* Returns true if load explains that s is late. No member need have failed then. */
static bool is_busy(const kvi_strong *s)
{
    return s->crowd_ns || s->queued || kvi_cluster_has_queue(s->job.cluster);
}

int kvi_strong_check_time(const kvi_strong *s)
{
    if (!s->request || is_get(s) || s->first ||
        (kvi_strong_now(s) < s->reserve_ns && !(s->tries > 0 && kvi_strong_crowd_is_late(s))))
        return KV_OK;
    /* KV_EBUSY says that the value was not sent. */
    return kvi_error_set(s->last == 0 && is_busy(s) ? KV_EBUSY : KV_EUNAVAILABLE,
                         "cannot write the key in time: other writers of it were ahead, or its "
                         "replicas answered late; nothing was written");
}

static int refusal(void)
{
    return kvi_error_set(KV_EBUSY, "cannot complete the request in time: the replicas of the key "
                                   "are overloaded; nothing was written; keep fewer requests in "
                                   "progress, or try again");
}

/* Counts a get among those that propose a version. Returns false if there are too many. */
static bool begin_completing(kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;

    if (s->completes)
        return true;
    if (s->proposer->completing >= COMPLETING_MAX && kvi_cluster_has_queue(c) &&
        c->now_ns < c->load.waiting_until_ns)
        return false;
    s->completes = true;
    s->proposer->completing++;
    return true;
}

int kvi_strong_check_get(kvi_strong *s)
{
    if (!s->request || !is_get(s) || s->reads < KVI_STRONG_READS || begin_completing(s))
        return KV_OK;
    return refusal();
}

int kvi_strong_check_queue(kvi_strong *s)
{
    kvi_strong_proposer *p = s->proposer;
    uint64_t now_ns = kvi_strong_now(s), took_ns = now_ns - s->round_ns;
    kvi_lane_place *place;

    p->quickest_ns = kvi_min_u64(p->quickest_ns, took_ns);
    if (!s->request || s->last > 0 || !kvi_cluster_has_queue(s->job.cluster) ||
        took_ns <= p->quickest_ns + p->quickest_ns / 2 ||
        now_ns + OUTCOME_ROUNDS * took_ns <= s->deadline_ns)
        return KV_OK;
    /* The lane counts the round that is spared. Otherwise it could fill the links with promises. */
    place = &s->request->place;
    place->entered_ns -= kvi_min_u64(place->entered_ns, took_ns);
    return refusal();
}

int kvi_strong_check_overload(const kvi_strong *s)
{
    uint32_t reached = 0;

    if (!s->request || (!is_get(s) && s->last > 0) || !is_busy(s))
        return KV_OK;
    for (unsigned i = 0; i < s->voters.count; i++)
        reached |= kvi_node_reachable(s->job.cluster, s->voters.nodes[i]) ? UINT32_C(1) << i : 0;
    return kvi_electorate_is_quorum(&s->voters, reached & ~s->erring) ? refusal() : KV_OK;
}
