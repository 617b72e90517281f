/* See driver.h. */
#include "support/driver.h"

const kvi_ring *kvt_driver_ring(const kvt_driver *d)
{
    return d->count > 0 ? d->docs[d->count - 1] : d->cl->ring;
}

void kvt_driver_begin(kvt_driver *d, kvt_cluster *cl)
{
    *d = (kvt_driver){.cl = cl};
}

void kvt_driver_end(kvt_driver *d)
{
    for (unsigned i = 0; i < d->count; i++)
        kvi_ring_free(d->docs[i]);
}

static bool is_lost(const kvt_driver *d, unsigned node)
{
    return d->lost >> node & 1;
}

static bool all_know(const kvt_driver *d)
{
    for (unsigned i = 0; i < d->cl->count; i++)
        if (!is_lost(d, i) && d->adopted[i] < d->count)
            return false;
    return true;
}

bool kvt_driver_is_quiet(const kvt_driver *d)
{
    return all_know(d) && !kvi_ring_target(kvt_driver_ring(d));
}

static void adopt(kvt_driver *d, unsigned node)
{
    cl_node *n = &d->cl->nodes[node];

    if (!n->up || d->adopted[node] == d->count)
        return;
    d->adopted[node]++;
    KVI_ASSERT(d->adopted[node] == d->count);
    n->fx.cluster.ring = kvt_driver_ring(d);
    kvi_coordinator_ring_changed(n->c);
    kvi_replication_tick(n->r);
    cl_post(d->cl, node);
}

/* Returns whether every node that is not lost reports that the next stage may begin. */
static bool all_moved(const kvt_driver *d)
{
    for (unsigned i = 0; i < d->cl->count; i++) {
        kvi_rebalance_progress moved;

        if (is_lost(d, i))
            continue;
        if (!d->cl->nodes[i].up)
            return false;
        kvi_incoming_start(&d->cl->nodes[i].r->incoming);
        kvi_replication_rebalance_progress(d->cl->nodes[i].r, &moved);
        if (!moved.complete || moved.epoch != kvi_ring_epoch(kvt_driver_ring(d)))
            return false;
    }
    return true;
}

static void begin_to(kvt_driver *d, kvi_ring *target, const uint64_t *lost, uint32_t lost_count)
{
    if (!kvi_ring_begin(kvt_driver_ring(d), target, lost, lost_count, &d->docs[d->count])) {
        d->count++;
        d->plans++;
    }
    kvi_ring_free(target);
}

/* Loses a node for ever. If it is up, it crashes now. */
static void lose(kvt_driver *d, uint64_t node)
{
    unsigned before = d->count;
    kvi_ring *target;

    if (kvi_ring_leave(kvt_driver_ring(d), node, &target))
        return;
    begin_to(d, target, &node, 1);
    if (d->count == before)
        return;
    if (d->cl->nodes[node - 1].up)
        kvt_cluster_crash(d->cl, (unsigned)node - 1);
    d->lost |= 1u << (node - 1);
}

/* Begins a plan that gives a node weight or takes its weight away. At least two nodes keep
 * weight. */
static void begin_plan(kvt_driver *d)
{
    const kvi_ring *ring = kvt_driver_ring(d);
    uint64_t node = 1 + kvt_rng_below(&d->cl->rng, d->cl->count);
    const kvi_ring_member *member = kvi_ring_member_of(ring, node);
    uint16_t weight = member && member->weight > 0 ? 0 : 1;
    kvi_ring *target;

    if (!member || (weight == 0 && kvi_ring_weighted(ring) <= 2))
        return;
    if (weight == 0 && d->lost == 0 && kvt_rng_below(&d->cl->rng, 4) == 0) {
        lose(d, node);
        return;
    }
    if (kvi_ring_reweight(ring, node, weight, &target))
        return; /* no memory; try again later, here and below */
    begin_to(d, target, NULL, 0);
}

/* Returns whether the ring still has a lost member, so that the plan must go on to remove it. */
static bool replaces(const kvt_driver *d, const kvi_ring *ring)
{
    for (unsigned i = 0; i < d->cl->count; i++)
        if (is_lost(d, i) && kvi_ring_member_of(ring, i + 1))
            return true;
    return false;
}

static void decide(kvt_driver *d)
{
    const kvi_ring *ring = kvt_driver_ring(d);
    kvi_ring **next = &d->docs[d->count];
    bool aborts = false;
    int err;

    if (!all_know(d) || d->count == KVT_DRIVER_DOCS)
        return;
    if (!kvi_ring_target(ring)) {
        if (!d->stops && d->count + 3 < KVT_DRIVER_DOCS)
            begin_plan(d);
        return;
    }
    if (!kvi_ring_is_turned(ring) && !replaces(d, ring) && kvt_rng_below(&d->cl->rng, 1000) == 0)
        aborts = true;
    else if (!all_moved(d))
        return;
    err = aborts                     ? kvi_ring_abort(ring, next)
          : kvi_ring_is_turned(ring) ? kvi_ring_commit(ring, next)
                                     : kvi_ring_turn(ring, next);
    d->count += err == KV_OK;
    d->aborts += !err && aborts;
}

void kvt_driver_step(kvt_driver *d)
{
    unsigned node = (unsigned)kvt_rng_below(&d->cl->rng, d->cl->count);

    if (kvt_rng_below(&d->cl->rng, 3) == 0)
        decide(d);
    else
        adopt(d, node);
}
