/*
 * The timers of a node (port/timer.h), in the order in which they run. A new module adds its timer
 * here, or to the set of the folder that owns it.
 */
#include "cluster/node/impl.h"
#include "cluster/peers/features.h"

/** Returns when gossip is due; never for a client, which takes no part in it. */
static uint64_t gossip_due_ns(const void *module)
{
    const kvi_node *n = module;
    bool takes_part = n->cluster.ring && !kvi_local_is_out(&n->local) && !n->cluster.outside;

    return takes_part ? kvi_gossip_deadline(n->gossip) : UINT64_MAX;
}

static void run_gossip(void *module)
{
    kvi_node *n = module;

    kvi_gossip_tick(n->gossip, n->cluster.now_ns, &n->gossip_port);
    kvi_features_poll(&n->local);
}

static uint64_t replication_due_ns(const void *module)
{
    return kvi_replication_deadline(module);
}

static void run_replication(void *module)
{
    kvi_replication_tick(module);
}

void kvi_node_timers_init(kvi_node *n)
{
    static const kvi_timer GOSSIP = {.due_ns = gossip_due_ns, .run = run_gossip};
    static const kvi_timer REPLICATION = {.due_ns = replication_due_ns, .run = run_replication};
    kvi_timers *t = &n->timers;

    kvi_timers_init(t, &n->cluster);
    kvi_timers_add(t, &GOSSIP, n);
    kvi_timers_add(t, &kvi_client_timer, &n->client);
    kvi_timers_add(t, &kvi_client_session_timer, &n->local);
    kvi_timers_add(t, &kvi_timers_nested, &n->membership.timers);
    kvi_timers_add(t, &REPLICATION, n->replication);
    kvi_timers_add(t, &kvi_table_repair_timer, &n->table_repair);
    kvi_timers_add(t, &kvi_cluster_time_timer, n);
    kvi_timers_add(t, &kvi_restored_timer, &n->restored);
    kvi_timers_add(t, &kvi_scrub_timer, &n->scrub);
    kvi_timers_add(t, &kvi_sweep_timer, &n->replication->gc.sweep);
    kvi_timers_add(t, &kvi_reclaim_timer, &n->reclaim);
    kvi_timers_add(t, &kvi_remote_timer, &n->remote);
    n->awake_ns = UINT64_MAX;
    kvi_timers_add(t, &kvi_node_awake_timer, n);
}

uint64_t kvi_node_timers_next(kvi_node *n)
{
    if (n->storage.background_done) {
        n->storage.background_done = false;
        kvi_timers_invalidate(&n->cluster);
    }
    kvi_table_repair_poll(&n->table_repair);
    return kvi_timers_next(&n->timers);
}

void kvi_node_timers_check(const kvi_node *n)
{
    if (!n->storage.background_done && kvi_status_allows(n->cluster.status, KVI_RUNS_TIMERS))
        kvi_timers_check(&n->timers);
}
