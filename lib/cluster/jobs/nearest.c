/*
 * The order in which reads ask replicas; see the header for the contract.
 */
#include "cluster/jobs/nearest.h"

#include "cluster/jobs/peer.h"
#include "cluster/jobs/preflist.h"
#include "cluster/jobs/request.h"

#define MARGIN_NS      (5 * KVI_MS_NS)
#define ZONE_MARGIN_NS (20 * KVI_MS_NS)

/* Returns this node's zone, or "" if it has none. A member reads its zone from the ring, because a
 * ring change may alter the zone. */
static inline const char *own_zone(const kvi_cluster *c)
{
    const kvi_ring_member *self = kvi_ring_member_of(c->ring, c->self);

    if (self)
        return self->zone;
    return c->zone ? c->zone : "";
}

static bool is_in_zone(const kvi_cluster *c, uint64_t node, const char *zone)
{
    const kvi_ring_member *member = kvi_ring_member_of(c->ring, node);

    return member && strcmp(member->zone, zone) == 0;
}

static inline uint64_t delay_ns(const kvi_jobs *jobs, uint64_t node)
{
    const kvi_cluster *c = jobs->cluster;
    const kvi_jobs_peer *p = kvi_map_find(&jobs->peers, node);
    uint64_t ns = p ? kvi_recent_greatest(&p->latency, c->now_ns, 0) : 0;

    if (node == c->self)
        return kvi_cluster_is_stalled(c) ? kvi_max_u64(ns, c->disk_wait_ns) : ns;
    return ns > 0 ? ns : c->round_trip_ns(c->user, node);
}

static uint64_t margin_ns(const kvi_cluster *c, uint64_t node)
{
    const char *zone = own_zone(c);

    return node == c->self || (zone[0] && is_in_zone(c, node, zone)) ? ZONE_MARGIN_NS : MARGIN_NS;
}

static inline unsigned first_by_rank(const kvi_cluster *c, const uint64_t *nodes, uint32_t among)
{
    unsigned first = KVI_NEAREST_NONE;
    const char *zone;

    for (uint32_t i = 0, left = among; left; i++, left >>= 1)
        if ((left & 1) && nodes[i] == c->self)
            return i;
    zone = own_zone(c);
    for (uint32_t i = 0, left = among; left; i++, left >>= 1) {
        if (!(left & 1) || !kvi_node_reachable(c, nodes[i]))
            continue;
        if (!zone[0] || is_in_zone(c, nodes[i], zone))
            return i;
        if (first == KVI_NEAREST_NONE)
            first = i;
    }
    return first;
}

KVI_NOINLINE static uint32_t without_slow(const kvi_jobs *jobs, const uint64_t *nodes,
                                          uint32_t among)
{
    uint64_t delays[KVI_NEAREST_NONE] = {0}, least_ns = UINT64_MAX;
    uint32_t kept = 0;

    for (uint32_t i = 0, left = among; left; i++, left >>= 1) {
        if (!(left & 1) || !kvi_node_reachable(jobs->cluster, nodes[i]))
            continue;
        kept |= UINT32_C(1) << i;
        delays[i] = delay_ns(jobs, nodes[i]);
        least_ns = kvi_min_u64(least_ns, delays[i]);
    }
    for (uint32_t i = 0, left = kept; left; i++, left >>= 1)
        if ((left & 1) && delays[i] > 2 * least_ns + margin_ns(jobs->cluster, nodes[i]))
            kept &= ~(UINT32_C(1) << i);
    return kept;
}

unsigned kvi_nearest(const kvi_jobs *jobs, const uint64_t *nodes, uint32_t among)
{
    unsigned first = first_by_rank(jobs->cluster, nodes, among);

    if (first == KVI_NEAREST_NONE || delay_ns(jobs, nodes[first]) <= MARGIN_NS)
        return first;
    return first_by_rank(jobs->cluster, nodes, without_slow(jobs, nodes, among));
}

uint64_t kvi_nearest_patience_ns(const kvi_cluster *c, uint64_t node, uint64_t usual_ns)
{
    uint64_t ns = kvi_max_u64(usual_ns, KVI_REQUEST_HEDGE_MIN_NS);
    const char *zone = own_zone(c);

    if (node != c->self)
        ns = kvi_max_u64(ns, c->round_trip_ns(c->user, node));
    if (zone[0] && (node == c->self || is_in_zone(c, node, zone)))
        ns = kvi_max_u64(ns, ZONE_MARGIN_NS);
    return kvi_min_u64(ns, KVI_LATENCY_MAX_NS);
}
