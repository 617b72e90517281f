/*
 * The functions by which the API starts requests at an open node and reads its state; see node.h
 * for the contract.
 */
#include <stdio.h>
#include <string.h>

#include "cluster/node/impl.h"
#include "cluster/peers/features.h"
#include "system/base/hash.h"

kvi_coordinator *kvi_node_coordinator(kvi_node *n)
{
    return n->coordinator;
}

kvi_remote *kvi_node_remote(kvi_node *n)
{
    return &n->remote;
}

kvi_commit_log *kvi_node_commit_log(kvi_node *n)
{
    return n->commit_log;
}

const kvi_ring *kvi_node_ring(const kvi_node *n)
{
    return n->cluster.ring;
}

const char *kvi_node_handshake_failure(const kvi_node *n)
{
    return n->cluster.refusal ? n->cluster.refusal + strlen("; ") : NULL;
}

bool kvi_node_refuses(const kvi_node *n, uint64_t node)
{
    return kvi_features_is_too_old(&n->local, node);
}

uint64_t kvi_node_id(const kvi_node *n)
{
    return n->cluster.self;
}

const char *kvi_node_joining_detail(const kvi_node *n)
{
    return n->local.why;
}

const kvi_replication *kvi_node_replication(const kvi_node *n)
{
    return n->replication;
}

int kvi_node_repair(kvi_node *n, kvi_repair *repair)
{
    kvi_timers_invalidate(&n->cluster);
    return kvi_repair_begin(&n->replication->exchange, repair);
}

void kvi_node_begin(kvi_node *n, kvi_request *request)
{
    if (!kvi_local_is_out(&n->local)) {
        kvi_coordinator_begin(n->coordinator, request);
        return;
    }
    request->err = KV_EUNAVAILABLE;
    (void)snprintf(request->detail, sizeof request->detail, "%s", n->local.why);
    request->done(request);
}

void kvi_node_ask_plan(kvi_node *n, kvi_plan_request *ask)
{
    kvi_timers_invalidate(&n->cluster);
    kvi_plans_request(&n->membership, ask);
}

void kvi_node_plan_state(const kvi_node *n, kvi_plan_state *out)
{
    kvi_progress_state(&n->decisions, out);
    out->rate = n->cluster.transfer.rate;
}

void kvi_node_ask_space(kvi_node *n, kvi_space_request *ask)
{
    kvi_timers_invalidate(&n->cluster);
    kvi_spaces_request(&n->membership, ask);
}

uint64_t kvi_node_digest(const kvi_node *n)
{
    uint64_t digest = kvi_mix64(n->cluster.self);
    kvi_buf bytes;

    kvi_buf_init(&bytes, n->env->mem);
    if (n->cluster.ring && !kvi_ring_encode(n->cluster.ring, &bytes))
        digest = kvi_hash64(bytes.data, bytes.len, digest);
    for (uint32_t i = 0; i < kvi_gossip_count(n->gossip); i++) {
        kvi_gossip_member member;

        kvi_gossip_at(n->gossip, i, &member);
        digest = kvi_mix64(digest ^ member.node);
        digest = kvi_mix64(digest ^ member.session_id ^ member.incarnation);
        digest = kvi_mix64(digest ^ (uint64_t)member.state);
    }
    kvi_buf_deinit(&bytes);
    if (n->decisions.voted.len > 0)
        digest = kvi_hash64(n->decisions.voted.data, n->decisions.voted.len, digest);
    return digest;
}
