/*
 * Chooses which neighbour a node of a large cluster probes next, and pings its wards: the
 * neighbours that it checks in every period. See gossip.h for the contract.
 *
 * With probes in random order alone, one member in twenty would go unprobed for more than three
 * periods. Pinging each ward in every period bounds that time.
 */
#include "cluster/gossip/gossip_impl.h"
#include "system/base/error.h"

static kvi_gossip_slot *slot_of(const kvi_gossip *g, uint32_t i)
{
    return kvi_gossip_table_find(&g->table, g->neighbours[i].node);
}

static void shuffle(kvi_gossip *g)
{
    for (uint32_t i = g->neighbour_count; i > 1; i--) {
        uint32_t other = (uint32_t)kvi_rng_below(&g->rng, i);
        kvi_gossip_near kept = g->neighbours[i - 1];

        g->neighbours[i - 1] = g->neighbours[other];
        g->neighbours[other] = kept;
    }
    g->neighbour_cursor = 0;
}

static void mark(const kvi_gossip *g, bool neighbour)
{
    for (uint32_t i = 0; i < g->neighbour_count; i++) {
        kvi_gossip_slot *s = slot_of(g, i);

        if (s)
            s->neighbour = neighbour;
    }
}

static uint64_t pinged_ns(const kvi_gossip *g, uint64_t node)
{
    for (uint32_t i = 0; i < g->neighbour_count; i++)
        if (g->neighbours[i].node == node)
            return g->neighbours[i].pinged_ns;
    return 0;
}

int kvi_gossip_set_neighbours(kvi_gossip *g, const kvi_gossip_neighbour *neighbours, uint32_t count)
{
    kvi_gossip_near *list = count > 0 ? kvi_mem_zalloc(g->mem, count, sizeof *list) : NULL;
    uint32_t wards = 0;

    if (count > 0 && !list)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a list of %u neighbours",
                             (unsigned)count);
    for (uint32_t i = 0; i < count; i++) {
        list[i].node = neighbours[i].node;
        list[i].ward = neighbours[i].ward && wards++ < KVI_GOSSIP_WARDS_MAX;
        if (list[i].ward)
            list[i].pinged_ns = pinged_ns(g, list[i].node);
    }
    mark(g, false);
    kvi_mem_free(g->mem, g->neighbours);
    g->neighbours = list;
    g->neighbour_count = count;
    mark(g, true);
    shuffle(g);
    return KV_OK;
}

void kvi_gossip_measure_neighbours(kvi_gossip *g)
{
    uint64_t sum_us = 0, measured = 0;

    g->neighbours_away = 0;
    for (uint32_t i = 0; i < g->neighbour_count; i++) {
        const kvi_gossip_slot *s = slot_of(g, i);

        if (!s || s->state != KVI_GOSSIP_ALIVE) {
            g->neighbours_away++;
        } else if (s->rtt_us > 0) {
            sum_us += kvi_gossip_rtt_bound_us(s);
            measured++;
        }
    }
    g->neighbours_rtt_us = measured > 0 ? sum_us / measured : 0;
}

static kvi_gossip_slot *silent_ward(const kvi_gossip *g)
{
    for (uint32_t i = 0; i < g->neighbour_count; i++) {
        kvi_gossip_slot *s = g->neighbours[i].pinged_ns > 0 ? slot_of(g, i) : NULL;

        if (s && s->state == KVI_GOSSIP_ALIVE && s->heard_ns < g->neighbours[i].pinged_ns)
            return s;
    }
    return NULL;
}

kvi_gossip_slot *kvi_gossip_next_neighbour(kvi_gossip *g, kvi_gossip_slot *any)
{
    kvi_gossip_slot *s = silent_ward(g);

    if (s)
        return s;
    /* No member has a neighbour outside the ring, so probe that node. Otherwise it would never be
     * found dead, and so never forgotten. */
    if (any && (!any->in_ring || any->state == KVI_GOSSIP_UNKNOWN))
        return any;
    if (g->neighbour_cursor == g->neighbour_count)
        shuffle(g);
    s = slot_of(g, g->neighbour_cursor++);
    return s && s->state != KVI_GOSSIP_DEAD && s->address ? s : any;
}

void kvi_gossip_ping_wards(kvi_gossip *g, const kvi_gossip_port *port)
{
    for (uint32_t i = 0; i < g->neighbour_count; i++) {
        kvi_gossip_slot *s = g->neighbours[i].ward ? slot_of(g, i) : NULL;

        g->neighbours[i].pinged_ns = 0;
        if (!s || s->state != KVI_GOSSIP_ALIVE || s->node == g->probe.node)
            continue;
        g->neighbours[i].pinged_ns = g->now_ns;
        kvi_gossip_ping_now(g, s, port);
    }
}
