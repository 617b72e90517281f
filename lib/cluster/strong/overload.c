/*
 * Refuses or delays requests to strong keyspaces under overload; see strong.h.
 *
 * Admission control (jobs/admission.h) estimates a request's cost from recent ones. A ring change
 * raises the cost of all requests in flight at once, but admission control notices that only when
 * the requests end. So each request checks the queues again before it sends a value, while it can
 * still be refused.
 */
#include "cluster/strong/impl.h"
#include "system/base/error.h"

/* A proposal needs enough time left for this many rounds of messages. If the ring changes, it takes
 * three rounds: ACCEPT, PREPARE and a second ACCEPT. The fourth is a margin. */
#define OUTCOME_ROUNDS 4u
#define GIVE_WAY_PART  4u /* a write waits for a congested link for a quarter of its timeout */

static bool is_get(const kvi_strong *s)
{
    return s->request->call == KVI_REQUEST_GET;
}

/* Returns true if contention or queueing explains why s is late, without any failed member. */
static bool is_busy(const kvi_strong *s)
{
    return s->crowd_ns || s->queued || kvi_cluster_has_queue(s->job.cluster);
}

int kvi_strong_check_time(const kvi_strong *s)
{
    if (!s->request || is_get(s) || s->first ||
        (kvi_strong_now(s) < s->reserve_ns && !kvi_strong_crowd_is_late(s)))
        return KV_OK;
    /* KV_EBUSY promises that the write was never sent. So return it only if no Paxos ACCEPT was
     * sent (s->last == 0). */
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

int kvi_strong_check_queue(const kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    uint64_t took_ns = c->now_ns - s->round_ns;

    if (!s->request || s->last > 0 || !kvi_cluster_has_queue(c) ||
        took_ns <= c->load.distance_ns + c->load.distance_ns / 2 ||
        c->now_ns + OUTCOME_ROUNDS * took_ns <= s->deadline_ns)
        return KV_OK;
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

static bool has_jammed_voter(const kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    const uint64_t *nodes = s->voters.nodes;

    for (unsigned i = 0; i < s->voters.count; i++)
        for (unsigned k = 0; k < s->voters.count; k++)
            if (i != k && nodes[i] != c->self && nodes[k] != c->self &&
                kvi_link_is_jammed(c, nodes[i], nodes[k], 0) && kvi_node_reachable(c, nodes[i]) &&
                kvi_node_reachable(c, nodes[k]))
                return true;
    return false;
}

bool kvi_strong_awaits_jammed(kvi_strong *s)
{
    if (!s->request || is_get(s) || s->last > 0 || !kvi_cluster_has_queue(s->job.cluster) ||
        kvi_strong_now(s) >= s->since_ns + (s->deadline_ns - s->since_ns) / GIVE_WAY_PART ||
        !has_jammed_voter(s))
        return false;
    kvi_strong_retry_at(s, kvi_strong_now(s) + KVI_REQUEST_POLL_NS);
    return true;
}
