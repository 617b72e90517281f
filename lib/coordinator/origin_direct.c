/*
 * A direct write is one that its origin coordinates although another primary comes first. That
 * saves the two messages of forwarding, and half of the time. The first primary is its only
 * witness, and is called its arbiter.
 *
 * Writes without a context must replace each other, also if they are concurrent. Forwarding
 * achieves that because one node decides them all. Here the same node checks them all:
 *
 * 1. The arbiter takes a version only if it covers all that the arbiter has stored, and if the
 *    arbiter is not offering a version of the token itself (replica/offer.c). So the version is one
 *    that the arbiter could have decided at that moment. No other node gets it before.
 * 2. Otherwise the arbiter promises never to take it. The write then gives way: it is refused, and
 *    its origin forwards it. So do the direct writes that are queued after it, in their order.
 * 3. If the arbiter does not answer, the version is written without it, as after any silence of
 *    witnesses (write_offer.h). It may then become the sibling of a concurrent write, as if two
 *    nodes had taken over from a failed coordinator. Later writes avoid the arbiter.
 *
 * This file decides whether a write is direct:
 *
 * 4. The origin is a primary, w is more than 1, the ring is not changing, and no node has refused
 *    the write so far.
 * 5. A direct write that fails before anything was written is forwarded, whatever the error. So the
 *    client gets the answer of the first primary, also if the replica here is stale or damaged.
 * 6. Its token is then contended, until no forwarded write of it is left here. Further writes of
 *    such a token are forwarded at once. So they do not overtake it, and a key that several nodes
 *    write all the time costs no refused offers.
 */
#include "coordinator/origin.h"

typedef kvi_origin_job origin;

/* The map has the number of forwarded writes of each contended token, as a pointer. Without memory
 * a write is not counted, which costs only time. */
static void count_in(origin *o)
{
    kvi_map *contended = &kvi_coordinator_of(&o->job)->contended;
    uintptr_t count = (uintptr_t)kvi_map_remove(contended, o->token);

    o->contends = kvi_map_insert(contended, o->token, (void *)(count + 1)) == KV_OK;
    KVI_ASSERT(o->contends || count == 0); /* the removed entry has left a free slot */
}

void kvi_origin_end_contention(origin *o)
{
    kvi_map *contended = &kvi_coordinator_of(&o->job)->contended;
    uintptr_t count = o->contends ? (uintptr_t)kvi_map_remove(contended, o->token) : 0;
    int err = count > 1 ? kvi_map_insert(contended, o->token, (void *)(count - 1)) : KV_OK;

    KVI_ASSERT(err == KV_OK);
    o->contends = false;
}

bool kvi_origin_go_direct(origin *o, const kvi_preflist *preflist, uint64_t first)
{
    kvi_coordinator *c = kvi_coordinator_of(&o->job);
    const kvi_cluster *cluster = c->jobs.cluster;

    if (o->way != KVI_ORIGIN_UNDECIDED)
        return false;
    o->way = KVI_ORIGIN_INDIRECT;
    o->token = preflist->token;
    if (kvi_map_find(&c->contended, o->token)) {
        count_in(o);
        return false;
    }
    if (first == cluster->self || preflist->w < 2 || kvi_ring_target(cluster->ring) ||
        kvi_preflist_index(preflist, cluster->self) >= preflist->n ||
        kvi_preflist_index(preflist, first) >= preflist->n ||
        !kvi_cluster_has(cluster, first, KVI_FEATURE_ARBITER) ||
        !kvi_jobs_peer_of(&c->jobs, first) || kvi_jobs_peer_loses_writes(&c->jobs, first))
        return false;
    o->way = KVI_ORIGIN_DIRECT;
    o->witnesses[o->witness_count++] = (kvi_origin_witness){
        .node = first, .session_id = cluster->session_id_of(cluster->user, first)};
    return true;
}

void kvi_origin_end_direct(origin *o)
{
    KVI_ASSERT(o->way == KVI_ORIGIN_DIRECT);
    o->way = KVI_ORIGIN_INDIRECT;
    count_in(o);
}
