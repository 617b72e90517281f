/* See cluster.h. This file holds the nodes and their knowledge of each other. */
#include "support/cluster.h"

#include <stdlib.h>
#include <string.h>

#include "cluster/replica/stored/key.h"

#define WALL_START_MS (1000 * 1000 * KVI_SECOND_MS)

/* --- knowledge of other nodes ----------------------------------------------------------------- */

static bool cl_reachable(void *user, uint64_t node)
{
    const cl_node *n = user;

    return node >= 1 && node <= n->cluster->count && n->believes[node - 1];
}

static uint64_t cl_open_id_of(void *user, uint64_t node)
{
    const cl_node *n = user;

    return node >= 1 && node <= n->cluster->count ? n->known_session_ids[node - 1] : 0;
}

static void cl_want_serving(void *user)
{
    ((cl_node *)user)->cluster->wanted++;
}

static void cl_raise_ballot_bound(void *user, uint32_t bound)
{
    ((cl_node *)user)->fx.cluster.ballots.bound = bound;
}

void cl_set_view(cl_node *n, unsigned other, bool up, uint64_t session_id)
{
    if (n->believes[other] == up && n->known_session_ids[other] == session_id)
        return;
    n->believes[other] = up;
    n->known_session_ids[other] = session_id;
    if (n->up) {
        kvi_coordinator_peer_changed(n->c);
        kvi_replication_tick(n->r);
    }
}

void kvt_cluster_notice(kvt_cluster *cl, unsigned node)
{
    for (unsigned i = 0; i < cl->count; i++) {
        cl_node *n = &cl->nodes[node];
        bool up = cl->nodes[i].up && !cl->cut[node][i] && !cl->cut[i][node];

        cl_set_view(n, i, up, up ? cl->nodes[i].fx.cluster.session_id : n->known_session_ids[i]);
    }
}

void cl_time(kvt_cluster *cl)
{
    for (unsigned i = 0; i < cl->count; i++) {
        cl->nodes[i].fx.cluster.now_ns = cl->now_ns;
        cl->nodes[i].fx.cluster.wall_ms =
            WALL_START_MS + (int64_t)(cl->now_ns / KVI_MS_NS) + 7 * (int)i + cl->ahead_ms[i];
    }
}

void cl_isolate(kvt_cluster *cl, unsigned node, bool away)
{
    for (unsigned i = 0; i < cl->count; i++)
        if (i != node)
            cl->cut[i][node] = cl->cut[node][i] = away;
    for (unsigned i = 0; i < cl->count; i++)
        kvt_cluster_notice(cl, i);
}

void cl_set_generation(kvt_cluster *cl, unsigned node, const char *key, uint64_t generation)
{
    uint64_t token = kvi_ring_token(cl->ring, kvi_slice_of(key, strlen(key)));
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION};

    m.u.generation.range = kvi_ring_range(cl->ring, token);
    m.u.generation.generation = generation;
    kvt_receive(cl->nodes[node].r, cl->nodes[(node + 1) % cl->count].fx.cluster.self, &m);
}

/* --- nodes ------------------------------------------------------------------------------------ */

/* Restores the tombstone generations, as a node does when its store is opened. */
static void cl_restore_generations(cl_node *n)
{
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(n->cluster->ring);
    kvi_buf key;
    kvi_slice value;

    kvi_buf_init(&key, &n->fx.mem);
    for (uint32_t p = 0; p < partitions; p++) {
        kvi_buf_clear(&key);
        KVI_ASSERT(kvi_key_generation(&key, p) == KV_OK);
        if (kvt_effects_get(&n->fx, kvi_buf_slice(&key), &value))
            KVI_ASSERT(kvi_generations_restore(&n->r->replica.generations, kvi_buf_slice(&key),
                                               value) == KV_OK);
    }
    kvi_buf_deinit(&key);
}

static void cl_open(kvt_cluster *cl, unsigned node)
{
    cl_node *n = &cl->nodes[node];
    kvi_replication_config rc = {0};
    kvi_coordinator_config cc = {0};

    n->fx.cluster.session_id = 1000 + ++cl->opens;
    kvi_rng_init(&n->fx.cluster.rng, kvt_rng_next(&cl->rng));
    n->fx.cluster.next_birth = 0;
    memset(n->fx.cluster.min_births, 0, sizeof n->fx.cluster.min_births);
    n->fx.cluster.ballots.own = n->fx.cluster.ballots.highest = n->fx.cluster.ballots.bound;
    n->fx.cluster.raise_ballot_bound = cl_raise_ballot_bound;
    rc.mem = &cl->mem;
    rc.effects = &n->fx.port;
    rc.cluster = &n->fx.cluster;
    rc.collects = cl->collects;
    KVI_ASSERT(kvi_replication_new(&rc, &n->r) == KV_OK);
    cl_restore_generations(n);
    cc.mem = &cl->mem;
    cc.effects = &n->fx.port;
    cc.cluster = &n->fx.cluster;
    cc.replica = &n->r->replica;
    cc.budget = &n->budget;
    KVI_ASSERT(kvi_coordinator_new(&cc, &n->c) == KV_OK);
    n->up = true;
    n->known_session_ids[node] = n->fx.cluster.session_id;
    n->believes[node] = true;
}

/* Stops the node's coordinator and replica. Messages that they still send are lost. */
static void cl_down(kvt_cluster *cl, unsigned node, bool crash)
{
    cl_node *n = &cl->nodes[node];

    n->dying = crash;
    if (crash)
        kvt_effects_cancel(&n->fx);
    kvi_coordinator_cancel_all(n->c);
    kvi_replication_cancel(n->r); /* as a node does: it may compare for another one */
    for (unsigned i = 0; i < 3 || !kvi_coordinator_idle(n->c); i++) {
        KVI_ASSERT(i < 1000);
        kvi_coordinator_tick(n->c);
        kvt_effects_run(&n->fx);
        kvi_coordinator_cancel_all(n->c); /* as kvi_node_drain() does: no time passes */
    }
    if (!crash)
        kvt_effects_cancel(&n->fx);
    kvt_effects_run(&n->fx);
    kvi_coordinator_free(n->c);
    kvi_replication_free(n->r);
    kvt_effects_forget_sent(&n->fx);
    n->up = n->dying = false;
}

void kvt_cluster_crash(kvt_cluster *cl, unsigned node)
{
    cl_down(cl, node, true);
}

void kvt_cluster_reopen(kvt_cluster *cl, unsigned node)
{
    kvt_effects_reopen(&cl->nodes[node].fx);
    cl_open(cl, node);
    kvt_cluster_notice(cl, node);
}

/* --- starting and stopping -------------------------------------------------------------------- */

kvi_ring *cl_ring(kvt_cluster *cl, uint8_t n, bool serve)
{
    kvi_ring_policy policy = {.n = n, .r = KV_QUORUM, .w = KV_QUORUM};
    kvi_ring *ring = kvt_ring_new(&cl->mem, cl->count, 7, policy), *next = NULL;

    policy.conflict = KV_LAST_WRITE_WINS;
    KVI_ASSERT(kvi_ring_add_space(ring, "lww", &policy, &next) == KV_OK && next);
    kvi_ring_free(ring);
    ring = next;
    if (serve) {
        KVI_ASSERT(kvi_ring_serve(ring, &next) == KV_OK && next);
        kvi_ring_free(ring);
        ring = next;
    }
    return ring;
}

void cl_set_ring(kvt_cluster *cl, kvi_ring *ring)
{
    kvi_ring *old = cl->ring;

    cl->ring = ring;
    for (unsigned i = 0; i < cl->count; i++) {
        cl->nodes[i].fx.cluster.ring = ring;
        if (cl->nodes[i].up)
            kvi_coordinator_ring_changed(cl->nodes[i].c);
    }
    kvi_ring_free(old);
}

kvt_cluster *kvt_cluster_new(uint64_t seed, unsigned count, uint8_t n, const kvi_mem *mem)
{
    kvt_cluster *cl = calloc(1, sizeof *cl);

    KVI_ASSERT(cl && count <= CL_NODES_MAX);
    kvt_rng_init(&cl->rng, seed);
    if (mem)
        cl->mem = *mem;
    else
        kvi_mem_init(&cl->mem, NULL);
    cl->count = count;
    cl->now_ns = KVI_SECOND_NS;
    cl->delay_max_ns = KVI_MS_NS;
    for (unsigned i = 0; i < count; i++) {
        cl_node *node = &cl->nodes[i];

        node->cluster = cl;
        node->index = i;
        kvi_budget_init(&node->budget, SIZE_MAX);
        kvt_effects_init(&node->fx, kvt_rng_next(&cl->rng));
        node->fx.cluster.self = i + 1;
        node->fx.cluster.user = node;
        node->fx.cluster.reachable = cl_reachable;
        node->fx.cluster.session_id_of = cl_open_id_of;
        node->fx.cluster.want_serving = cl_want_serving;
    }
    cl_time(cl);
    cl_set_ring(cl, cl_ring(cl, n, true));
    for (unsigned i = 0; i < count; i++)
        cl_open(cl, i);
    for (unsigned i = 0; i < count; i++)
        kvt_cluster_notice(cl, i);
    return cl;
}

void kvt_cluster_stop(kvt_cluster *cl)
{
    for (unsigned i = 0; i < cl->count; i++) {
        if (cl->nodes[i].up)
            cl_down(cl, i, false);
        cl->nodes[i].fx.cluster.ring = NULL;
    }
}

void kvt_cluster_free(kvt_cluster *cl)
{
    kvt_cluster_stop(cl);
    for (size_t i = 0; i < cl->parcel_count; i++)
        kvi_buf_deinit(&cl->parcels[i].sent.bytes);
    kvi_ring_free(cl->ring);
    for (unsigned i = 0; i < cl->count; i++)
        kvt_effects_deinit(&cl->nodes[i].fx);
    free(cl->parcels);
    free(cl);
}
