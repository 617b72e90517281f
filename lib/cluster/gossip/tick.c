/*
 * The work of each gossip period: evaluates the last probe, starts the next one, and does the other
 * work that is due. See gossip_impl.h.
 */
#include "cluster/gossip/gossip_impl.h"
#include "system/base/check.h"
#include "system/base/retry.h"

static void be_worse(kvi_gossip *g, uint32_t by)
{
    g->health = g->health + by > KVI_GOSSIP_HEALTH_MAX ? KVI_GOSSIP_HEALTH_MAX : g->health + by;
}

void kvi_gossip_set_time(kvi_gossip *g, uint64_t now_ns)
{
    if (now_ns <= g->now_ns)
        return;
    g->now_ns = now_ns;
    if (now_ns <= g->tick_ns + KVI_GOSSIP_SUSPENDED_PERIODS * g->period_ns)
        return;
    /* While this node was suspended, it may have missed the answers to its probes. */
    kvi_gossip_restart_suspicions(g);
    g->probe.node = 0;
    g->check_count = 0;
    memset(g->relays, 0, sizeof g->relays);
    g->tick_ns = now_ns;
    be_worse(g, 1);
}

uint32_t kvi_gossip_next_seq(kvi_gossip *g)
{
    if (++g->seq == 0)
        g->seq = 1;
    return g->seq;
}

/* Handles a missing pong: pings the target again, in case a message was lost, and asks relays to
 * ping it, in case only this node's path to it is broken. */
static void probe_again(kvi_gossip *g, const kvi_gossip_port *port)
{
    kvi_gossip_outgoing request = {.kind = KVI_GOSSIP_PING_REQUEST};
    kvi_gossip_outgoing ping = {.kind = KVI_GOSSIP_PING};
    kvi_gossip_slot *target = kvi_gossip_table_find(&g->table, g->probe.node);
    uint64_t asked[KVI_GOSSIP_RELAYS] = {0};

    g->probe.indirect = true;
    request.seq = g->probe.seq;
    request.subject = g->probe.node;
    ping.seq = g->probe.seq;
    ping.subject = g->probe.node;
    if (target)
        kvi_gossip_send(g, target, target->node, target->address, &ping, port);
    for (uint32_t i = 0; i < KVI_GOSSIP_PICK_DRAWS && g->probe.asked < KVI_GOSSIP_RELAYS; i++) {
        kvi_gossip_slot *s = kvi_gossip_pick(g, g->probe.node);

        if (!s || s->node == asked[0] || s->node == asked[1])
            continue;
        asked[g->probe.asked++] = s->node;
        kvi_gossip_send(g, s, s->node, s->address, &request, port);
    }
}

static void conclude_probe(kvi_gossip *g, const kvi_gossip_port *port)
{
    kvi_gossip_probe *p = &g->probe;
    kvi_gossip_slot *s = p->node ? kvi_gossip_table_find(&g->table, p->node) : NULL;

    p->node = 0;
    if (!s)
        return;
    if (s->probe_seq != 0 && s->misses < KVI_GOSSIP_MISSES_MAX && s->state != KVI_GOSSIP_DEAD)
        s->misses++;
    if (p->answered || s->heard_ns > p->start_ns) {
        g->health -= g->health > 0;
        s->spared = false;
        return;
    }
    /* If no other node could be asked to ping the target, or an asked node is silent too, the fault
     * probably lies with this node. */
    if (p->asked == 0)
        be_worse(g, s->state == KVI_GOSSIP_ALIVE);
    else if (p->nacks < p->asked)
        be_worse(g, 1);
    /* If other nodes have heard from the target since the probe began, do not suspect it. This
     * exception does not apply to a second failed probe in a row. */
    if (s->reported_beat > p->reported_beat && !s->spared) {
        s->spared = true;
        return;
    }
    s->spared = false;
    kvi_gossip_suspect_slot(g, s, port);
}

static void shuffle(kvi_gossip *g)
{
    kvi_gossip_table *t = &g->table;

    for (uint32_t i = t->count; i > 1; i--) {
        uint32_t other = (uint32_t)kvi_rng_below(&g->rng, i), kept = t->order[i - 1];

        t->order[i - 1] = t->order[other];
        t->order[other] = kept;
    }
    t->cursor = 0;
}

/* Returns the next member to probe, round-robin over a shuffled order, so each is probed within two
 * rounds. */
static kvi_gossip_slot *next_target(kvi_gossip *g)
{
    kvi_gossip_table *t = &g->table;

    for (uint32_t n = 0; n < t->count; n++) {
        kvi_gossip_slot *s;

        if (t->cursor >= t->count)
            shuffle(g);
        s = &t->slots[t->order[t->cursor++]];
        if (s->state != KVI_GOSSIP_DEAD && s->address)
            return s;
    }
    return NULL;
}

static void begin_probe(kvi_gossip *g, const kvi_gossip_port *port)
{
    kvi_gossip_slot *s = next_target(g);
    kvi_gossip_outgoing ping = {.kind = KVI_GOSSIP_PING};

    if (g->neighbour_count > 0)
        s = kvi_gossip_next_neighbour(g, s);
    if (!s)
        return;
    memset(&g->probe, 0, sizeof g->probe);
    g->probe.node = s->node;
    g->probe.seq = kvi_gossip_next_seq(g);
    g->probe.start_ns = g->now_ns;
    g->probe.indirect_ns = g->now_ns + kvi_gossip_timeout_ns(g, s);
    g->probe.reported_beat = kvi_max_u64(s->beat, s->reported_beat);
    s->probe_seq = g->probe.seq;
    s->probe_ns = g->now_ns;
    ping.seq = g->probe.seq;
    ping.subject = s->node;
    kvi_gossip_send(g, s, s->node, s->address, &ping, port);
}

static void probe_dead(kvi_gossip *g, const kvi_gossip_port *port)
{
    const kvi_backoff backoff = {.first_ns = kvi_min_u64(g->period_ns, KVI_GOSSIP_DEAD_PROBE_NS),
                                 .max_ns = KVI_GOSSIP_DEAD_PROBE_NS};
    kvi_gossip_table *t = &g->table;

    for (uint32_t n = 0; n < KVI_GOSSIP_DEAD_SCAN && t->dead.first != KVI_GOSSIP_NONE; n++) {
        kvi_gossip_slot *s = &t->slots[t->dead.first];
        uint64_t wait_ns;

        kvi_gossip_table_to_back(t, s);
        if (g->now_ns < s->due_ns || (kvi_gossip_is_distant(g, s) && g->neighbours_away == 0))
            continue;
        wait_ns = kvi_backoff_ns(backoff, s->back_off);
        if (wait_ns < backoff.max_ns)
            s->back_off++;
        s->due_ns = g->now_ns + wait_ns;
        kvi_gossip_ping_now(g, s, port);
        return;
    }
}

static void compare_with_one(kvi_gossip *g, const kvi_gossip_port *port)
{
    kvi_gossip_outgoing sync = {.kind = KVI_GOSSIP_SYNC};
    kvi_gossip_slot *s = kvi_gossip_pick(g, 0);

    if (s)
        kvi_gossip_send(g, s, s->node, s->address, &sync, port);
}

/* Returns true if some member is not alive. In a large cluster, only this node's gossip neighbours
 * are checked. */
static bool misses_member(const kvi_gossip *g)
{
    const kvi_gossip_table *t = &g->table;

    if (g->neighbour_count > 0)
        return g->neighbours_away > 0;
    for (uint32_t i = 0; i < t->count; i++)
        if (t->slots[t->by_id[i]].in_ring && t->slots[t->by_id[i]].state != KVI_GOSSIP_ALIVE)
            return true;
    return false;
}

/* Returns true if a seed is to be pinged in this period. A missing member may have changed its
 * address, and then only a seed may know its address. All nodes have the same few seeds. So the
 * nodes that can reach each other take turns, and together send about one ping per period. */
static bool seed_is_due(const kvi_gossip *g)
{
    if (g->table.alive == 0 || misses_member(g))
        return (g->node_id + g->period) % (g->table.alive + 1) == 0;
    return g->neighbour_count == 0 && g->period % KVI_GOSSIP_SEED_PERIODS == 0;
}

static void knock_at_seed(kvi_gossip *g, const kvi_gossip_port *port)
{
    kvi_gossip_outgoing ping = {.kind = KVI_GOSSIP_PING};

    if (g->seed_count == 0 || !seed_is_due(g))
        return;
    kvi_gossip_send(g, NULL, 0, g->seeds[g->seed_cursor++ % g->seed_count], &ping, port);
}

void kvi_gossip_ping_needed(kvi_gossip *g, uint64_t now_ns, uint64_t node,
                            const kvi_gossip_port *port)
{
    kvi_gossip_slot *s = kvi_gossip_table_find(&g->table, node);
    kvi_gossip_outgoing ping = {.kind = KVI_GOSSIP_PING, .subject = node, .answer = true};

    kvi_gossip_set_time(g, now_ns);
    if (!s || s->state == KVI_GOSSIP_ALIVE || s->contacted == g->period)
        return;
    s->contacted = g->period;
    kvi_gossip_send(g, s, node, s->address, &ping, port);
}

void kvi_gossip_ping_address(kvi_gossip *g, uint64_t now_ns, const char *address,
                             const kvi_gossip_port *port)
{
    kvi_gossip_outgoing ping = {.kind = KVI_GOSSIP_PING, .answer = true};

    kvi_gossip_set_time(g, now_ns);
    kvi_gossip_send(g, NULL, 0, address, &ping, port);
}

void kvi_gossip_ping_all(kvi_gossip *g, uint64_t now_ns, const kvi_gossip_port *port)
{
    kvi_gossip_table *t = &g->table;

    kvi_gossip_set_time(g, now_ns);
    for (uint32_t i = 0; i < t->count; i++) {
        kvi_gossip_slot *s = &t->slots[t->by_id[i]];

        if (!kvi_gossip_is_distant(g, s))
            kvi_gossip_ping_now(g, s, port);
    }
}

static void begin_period(kvi_gossip *g, const kvi_gossip_port *port)
{
    uint64_t length;

    g->period++;
    g->sent = g->sent_distant = g->pushes = g->fetches = 0;
    conclude_probe(g, port);
    kvi_gossip_expire_suspicions(g, port);
    kvi_gossip_measure_neighbours(g);
    begin_probe(g, port);
    kvi_gossip_ping_wards(g, port);
    probe_dead(g, port);
    compare_with_one(g, port);
    knock_at_seed(g, port);
    length = kvi_gossip_scaled(g, g->period_ns);
    g->tick_ns += length;
    if (g->tick_ns <= g->now_ns)
        g->tick_ns = g->now_ns + length;
}

static void give_up_relays(kvi_gossip *g, const kvi_gossip_port *port)
{
    for (uint32_t i = 0; i < KVI_GOSSIP_RELAYS_MAX; i++) {
        kvi_gossip_relay *relay = &g->relays[i];
        kvi_gossip_slot *s;

        KVI_ASSERT(relay->for_node == 0 || i < g->relays_end);
        if (relay->for_node == 0 || g->now_ns < relay->due_ns)
            continue;
        s = kvi_gossip_table_find(&g->table, relay->for_node);
        if (s) {
            kvi_gossip_outgoing nack = {.kind = KVI_GOSSIP_NACK, .answer = true};

            nack.seq = relay->for_seq;
            nack.subject = relay->target;
            kvi_gossip_send(g, s, s->node, s->address, &nack, port);
        }
        relay->for_node = 0;
    }
    while (g->relays_end > 0 && g->relays[g->relays_end - 1].for_node == 0)
        g->relays_end--;
}

static void spread_news(kvi_gossip *g, const kvi_gossip_port *port)
{
    kvi_gossip_outgoing tell = {.kind = KVI_GOSSIP_TELL};

    g->urgent = false;
    for (uint32_t i = 0; i < KVI_GOSSIP_RELAYS; i++) {
        kvi_gossip_slot *s = kvi_gossip_pick(g, 0);

        if (s)
            kvi_gossip_send(g, s, s->node, s->address, &tell, port);
    }
}

static bool indirect_pending(const kvi_gossip *g)
{
    return g->probe.node != 0 && !g->probe.answered && !g->probe.indirect;
}

void kvi_gossip_tick(kvi_gossip *g, uint64_t now_ns, const kvi_gossip_port *port)
{
    kvi_gossip_set_time(g, now_ns);
    give_up_relays(g, port);
    kvi_gossip_end_checks(g, now_ns, port);
    if (indirect_pending(g) && g->now_ns >= g->probe.indirect_ns)
        probe_again(g, port);
    if (g->urgent)
        spread_news(g, port);
    if (g->now_ns >= g->tick_ns)
        begin_period(g, port);
}

void kvi_gossip_advance(kvi_gossip *g, uint64_t now_ns)
{
    g->now_ns = kvi_max_u64(g->now_ns, now_ns);
    g->tick_ns = now_ns + g->period_ns;
    g->period++;
    g->sent = 0;
}

uint64_t kvi_gossip_deadline(const kvi_gossip *g)
{
    uint64_t due = g->urgent ? g->now_ns : g->tick_ns;

    due = kvi_min_u64(due, kvi_gossip_checks_deadline(g));
    if (indirect_pending(g))
        due = kvi_min_u64(due, g->probe.indirect_ns);
    for (uint32_t i = 0; i < g->relays_end; i++) {
        if (g->relays[i].for_node != 0)
            due = kvi_min_u64(due, g->relays[i].due_ns);
    }
    return due;
}
