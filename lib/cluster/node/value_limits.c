/*
 * Learns the largest value that each member accepts, for jobs/value_limits.h.
 *
 * 1. The limit follows from the member's memory budget, which is one of its statistics
 *    (remote/remote.h). So it needs no message of its own.
 * 2. A member is asked when a write first needs its limit. The answer holds for the member's
 *    session, because only a restart changes a budget.
 * 3. Writes wait for the answer for at most PATIENCE_NS after the member was asked. So a stopped
 *    member delays writes only once, instead of until the failure detector suspects the member.
 *
 * Runs on the owner thread.
 */
#include "cluster/node/impl.h"

#define BUDGET_DIVISOR 8u /* a value may take at most 1/8 of a node's memory budget */
#define PATIENCE_NS    (2 * KVI_PEERS_UNKNOWN_TRIP_NS)
#define TIMEOUT_NS     (10 * KVI_SECOND_NS)

/* The index of memory_limit among the statistics that a member reports. */
#define MEMORY_AT ((offsetof(kv_statistics, memory_limit) - KVI_REMOTE_STATS_AT) / sizeof(uint64_t))

typedef struct inquiry {
    kvi_remote_call call;
    uint64_t numbers[MEMORY_AT + 1];
} inquiry;

static void answered(kvi_remote_call *call)
{
    inquiry *q = KVI_CONTAINER_OF(call, inquiry, call);
    kvi_node *n = call->user;
    const kvi_peer *peer = kvi_peers_find(&n->peers, call->node);
    kvi_peer_limit *limit = peer ? kvi_peer_part_of(peer, n->limits) : NULL;

    if (limit)
        limit->asking = false;
    if (limit && !call->err) {
        limit->session_id = peer->session_id;
        limit->value_max = (size_t)kvi_min_u64(q->numbers[MEMORY_AT] / BUDGET_DIVISOR, SIZE_MAX);
    }
    kvi_mem_free(n->env->mem, q);
}

static void ask(kvi_node *n, uint64_t node, kvi_peer_limit *limit)
{
    inquiry *q = kvi_mem_zalloc(n->env->mem, 1, sizeof *q);

    if (!q)
        return;
    q->call = (kvi_remote_call){.node = node,
                                .what = KVI_WIRE_CALL_STATS,
                                .timeout_ns = TIMEOUT_NS,
                                .numbers = q->numbers,
                                .capacity = MEMORY_AT + 1,
                                .done = answered,
                                .user = n};
    limit->asking = true;
    limit->asked_ns = n->cluster.now_ns;
    kvi_remote_begin(&n->remote, &q->call);
}

size_t kvi_node_value_max_of(void *user, uint64_t node)
{
    kvi_node *n = user;
    const kvi_peer *peer = kvi_peers_find(&n->peers, node);
    uint64_t now = n->cluster.now_ns;
    kvi_peer_limit *limit;

    /* This node's own size limit was already checked by the API. */
    if (node == n->cluster.self || !peer)
        return SIZE_MAX;
    limit = kvi_peer_part_of(peer, n->limits);
    if (limit->session_id != peer->session_id)
        *limit = (kvi_peer_limit){.session_id = peer->session_id,
                                  .asked_ns = limit->asking ? now : 0,
                                  .asking = limit->asking};
    if (limit->value_max > 0)
        return limit->value_max;
    if (n->closing || kvi_node_dead_member(n, node))
        return SIZE_MAX;
    if (!limit->asking && (limit->asked_ns == 0 || now >= limit->asked_ns + TIMEOUT_NS))
        ask(n, node, limit);
    return limit->asking && now < limit->asked_ns + PATIENCE_NS ? 0 : SIZE_MAX;
}
