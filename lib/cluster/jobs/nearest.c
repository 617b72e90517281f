/*
 * The order in which reads ask replicas; see the header for the contract.
 */
#include "cluster/jobs/nearest.h"

#include "cluster/jobs/latency.h"
#include "cluster/jobs/preflist.h"
#include "cluster/jobs/request.h"

#define ZONE_PATIENCE 4u /* times the usual time */

/* Returns this node's zone; "": none. That of a member is in the ring, where a plan may change
 * it. */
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

unsigned kvi_nearest(const kvi_cluster *c, const uint64_t *nodes, uint32_t among)
{
    unsigned best = KVI_NEAREST_NONE;
    uint64_t best_ns = 0;
    const char *zone;

    for (uint32_t i = 0, left = among; left; i++, left >>= 1)
        if ((left & 1) && nodes[i] == c->self)
            return i;
    zone = own_zone(c);
    for (uint32_t i = 0, left = among; left; i++, left >>= 1) {
        uint64_t ns;

        if (!(left & 1) || !kvi_node_reachable(c, nodes[i]))
            continue;
        if (!zone[0] || is_in_zone(c, nodes[i], zone))
            return i;
        ns = c->round_trip_ns(c->user, nodes[i]);
        if (best == KVI_NEAREST_NONE || (ns > 0 && ns < best_ns / 2)) {
            best = i;
            best_ns = ns;
        }
    }
    return best;
}

uint64_t kvi_nearest_patience_ns(const kvi_cluster *c, uint64_t node, uint64_t usual_ns)
{
    uint64_t ns = kvi_max_u64(usual_ns, KVI_REQUEST_HEDGE_MIN_NS);
    const char *zone = own_zone(c);

    if (node != c->self)
        ns = kvi_max_u64(ns, c->round_trip_ns(c->user, node));
    if (zone[0] && (node == c->self || is_in_zone(c, node, zone)))
        ns *= ZONE_PATIENCE;
    return kvi_min_u64(ns, KVI_LATENCY_MAX_NS);
}
