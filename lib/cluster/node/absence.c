/*
 * Notices that this node may have been out of contact with the other members. That has two
 * consequences. First, its replica may lack writes (replica/answers/behind.h). Second, the node
 * must not judge the others as silent just because it has not heard them meanwhile (jobs/peer.h).
 *
 * Origins replace a silent primary sooner than gossip suspects it. A node can tell such a short
 * suspension from an idle time only by a timer that is late. So a node that can be replaced wakes
 * up at least every AWAKE_NS. These wakeups also drive its poll for hints.
 *
 * Runs on the owner thread.
 */
#include "cluster/jobs/peer.h"
#include "cluster/node/impl.h"
#include "cluster/replica/answers/behind.h"

/* Through gossip, a member hears from some other member in each period. A node that has heard from
 * no member for this long was suspended, or is cut off. */
#define ISOLATED_NS (5 * KVI_GOSSIP_PERIOD_NS / 2)
/* A shorter sleep would exceed the wakeups at rest of kv_production(7). */
#define AWAKE_NS    (150 * KVI_MS_NS)
/* Fallback replicas count after a silence of KVI_DISK_STALLED_NS and then KVI_PEER_LAST_NS. Such a
 * suspension makes the timer this late, even if it begins just after a wakeup. */
#define LATE_NS     (KVI_DISK_STALLED_NS + KVI_PEER_LAST_NS - AWAKE_NS)

static bool can_be_replaced(const kvi_cluster *c)
{
    uint32_t count = 0;
    const kvi_ring_space *spaces = c->ring && !c->outside ? kvi_ring_spaces(c->ring, &count) : NULL;

    for (uint32_t i = 0; i < count; i++)
        if (kvi_behind_has_fallbacks(c, spaces[i].id))
            return true;
    return false;
}

static uint64_t awake_due_ns(const void *module)
{
    return ((const kvi_node *)module)->awake_ns;
}

static void stay_awake(void *module)
{
    kvi_node *n = module;

    n->awake_ns = can_be_replaced(&n->cluster) ? n->cluster.now_ns + AWAKE_NS : UINT64_MAX;
    kvi_hint_poll_step(&n->replication->hint_poll, n->awake_ns != UINT64_MAX);
}

const kvi_timer kvi_node_awake_timer = {.due_ns = awake_due_ns, .run = stay_awake, .follows = true};

void kvi_node_check_suspension(kvi_node *n)
{
    if (KVI_UNLIKELY(n->cluster.now_ns > n->awake_ns) && n->cluster.now_ns - n->awake_ns >= LATE_NS)
        kvi_replica_note_absence(&n->cluster);
}

static void note_return(kvi_node *n)
{
    kvi_replica_note_absence(&n->cluster);
    n->cluster.returned_ns = n->cluster.now_ns;
}

void kvi_node_check_absence(kvi_node *n)
{
    kvi_cluster *c = &n->cluster;

    if (KVI_UNLIKELY(c->now_ns >= n->isolated_ns) || kvi_cluster_is_stalled(c))
        kvi_replica_note_absence(c);
    /* A cluster that is still forming has had no write, so this replica cannot have missed one. */
    if (KVI_UNLIKELY(c->now_ns < c->behind_until_ns) && c->ring &&
        kvi_ring_stage(c->ring) != KVI_RING_SERVING)
        c->behind_until_ns = 0;
}

void kvi_node_note_contact(kvi_node *n)
{
    if (KVI_UNLIKELY(n->cluster.now_ns >= n->isolated_ns))
        note_return(n);
    n->isolated_ns = n->cluster.now_ns + ISOLATED_NS;
}

void kvi_node_note_member_alive(kvi_node *n)
{
    uint32_t count = 0, away = 1; /* the 1 counts the member that has just come back */
    const kvi_ring_member *members =
        n->cluster.ring ? kvi_ring_members(n->cluster.ring, &count) : NULL;

    for (uint32_t i = 0; i < count; i++) {
        enum kvi_gossip_state state = kvi_gossip_state(n->gossip, members[i].node_id);

        away += members[i].node_id != n->cluster.self && !members[i].lost &&
                (state == KVI_GOSSIP_SUSPECT || state == KVI_GOSSIP_DEAD);
    }
    if (away > 1 && 2 * away >= count)
        note_return(n);
}
