/*
 * Checks the reports that a member has failed (gossip.h, 11): pings the member, and keeps
 * the report until the answer is overdue. Any change of the member's record ends its check.
 */
#include "cluster/gossip/gossip_impl.h"

static kvi_gossip_check *find(kvi_gossip *g, uint64_t node)
{
    for (uint32_t i = 0; i < g->check_count; i++)
        if (g->checks[i].node == node)
            return &g->checks[i];
    return NULL;
}

/* A distant member has seldom been measured, so the neighbours' round trips stand for its own. */
static uint64_t timeout_ns(const kvi_gossip *g, const kvi_gossip_slot *s)
{
    uint64_t usual_ns = 1000 * g->neighbours_rtt_us;

    if (s->rtt_us > 0 || usual_ns == 0)
        return kvi_gossip_timeout_ns(g, s);
    return kvi_max_u64(usual_ns, KVI_GOSSIP_TIMEOUT_MIN(g->period_ns));
}

void kvi_gossip_begin_check(kvi_gossip *g, kvi_gossip_slot *s, kvi_gossip_check report,
                            const kvi_gossip_port *port)
{
    const kvi_gossip_outgoing ping = {
        .kind = KVI_GOSSIP_PING, .subject = s->node, .report = &report};
    uint32_t sent = kvi_gossip_is_distant(g, s) ? g->sent_distant : g->sent;

    if (find(g, s->node) || g->check_count == KVI_GOSSIP_CHECKS_MAX ||
        sent >= KVI_GOSSIP_PERIOD_MESSAGES / 2)
        return;
    report.node = s->node;
    report.began_ns = g->now_ns;
    report.due_ns = g->now_ns + timeout_ns(g, s);
    g->checks[g->check_count++] = report;
    kvi_gossip_send(g, s, s->node, s->address, &ping, port);
}

void kvi_gossip_cancel_check(kvi_gossip *g, uint64_t node)
{
    kvi_gossip_check *check = find(g, node);

    if (check)
        *check = g->checks[--g->check_count];
}

bool kvi_gossip_take_due_check(kvi_gossip *g, kvi_gossip_check *out)
{
    for (uint32_t i = 0; i < g->check_count; i++) {
        if (g->now_ns >= g->checks[i].due_ns) {
            *out = g->checks[i];
            g->checks[i] = g->checks[--g->check_count];
            return true;
        }
    }
    return false;
}

uint64_t kvi_gossip_checks_deadline(const kvi_gossip *g)
{
    uint64_t due_ns = UINT64_MAX;

    for (uint32_t i = 0; i < g->check_count; i++)
        due_ns = kvi_min_u64(due_ns, g->checks[i].due_ns);
    return due_ns;
}
