/*
 * See equal_replicas.h.
 */
#include "sim/cluster/equal_replicas.h"

#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/antientropy/trees.h"
#include "cluster/node/node.h"
#include "cluster/replica/stored/key.h"
#include "cluster/vclock/object.h"
#include "system/base/check.h"

#define REMOVAL_MAX_NS (KVI_GC_RESEND_NS << KVI_GC_SENDS) /* a leader has given up by then */

typedef struct look {
    swarm_cluster *cluster;
    unsigned differences;
    unsigned stripped; /* of these, by values that one replica has stripped, and the other not */
    char *why;
    size_t size;
} look;

static void note(look *l, const char *what, unsigned a, unsigned b, kvi_slice key)
{
    if (l->differences++ == 0 && l->why)
        (void)snprintf(l->why, l->size, "machines %u and %u: %s %.*s", a, b, what, (int)key.len,
                       (const char *)key.data);
}

/* Returns true if `whole` becomes `bare` when values with an expiry are stripped from it. */
static bool strips_to(const kvi_mem *mem, kvi_slice whole, kvi_slice bare)
{
    kvi_object o;
    kvi_buf bytes;
    bool same;

    kvi_object_init(&o, mem);
    kvi_buf_init(&bytes, mem);
    same = whole.len > 0 && kvi_object_decode(&o, whole) == KV_OK &&
           kvi_object_strip(&o, INT64_MAX, INT64_MAX) && kvi_object_encode(&o, &bytes) == KV_OK &&
           kvi_slice_eq(kvi_buf_slice(&bytes), bare);
    kvi_buf_deinit(&bytes);
    kvi_object_deinit(&o);
    return same;
}

/* Compares an object of one machine with the versions at all primaries of its key. */
static void look_at_key(look *l, unsigned machine, uint32_t space, kvi_slice key, kvi_slice object)
{
    unsigned machines[SWARM_MACHINES_MAX], n;
    kvi_buf other;

    (void)swarm_cluster_preflist_in(l->cluster, space, key, machines, &n);
    kvi_buf_init(&other, &l->cluster->mem);
    for (unsigned i = 0; i < n; i++) {
        kvi_buf_clear(&other);
        (void)swarm_cluster_object(l->cluster, machines[i], space, key, &other);
        if (machines[i] == machine || kvi_slice_eq(object, kvi_buf_slice(&other)))
            continue;
        note(l, "have differently", machine, machines[i], key);
        l->stripped += strips_to(&l->cluster->mem, object, kvi_buf_slice(&other));
    }
    kvi_buf_deinit(&other);
}

/* The scans for garbage read only where the trees have counted transient objects. */
static void look_at_index(look *l, unsigned machine, uint32_t space, uint64_t token, kvi_slice key)
{
    const kvi_transient_index *index =
        &kvi_node_replication(l->cluster->machines[machine].db->store->node)->gc.garbage.index;
    uint64_t last = token;

    if (!index->find(index->user, space, &token, &last))
        note(l, "no scan for garbage would find", machine, machine, key);
}

static void look_at_machine(look *l, unsigned machine)
{
    kvi_lsm *lsm = l->cluster->machines[machine].db->store->lsm;
    kvi_lsm_bounds all = {0};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = kvi_lsm_iter_open(lsm, &all, KVI_LSM_SEQ_LATEST, &it);

    KVI_ASSERT(err == KV_OK);
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        kvi_slice key;
        uint64_t token;
        uint32_t space;

        if (kvi_key_parse_data(e.key, &space, &token, &key) != KV_OK)
            continue;
        look_at_key(l, machine, space, key, e.value);
        if (l->why && kvi_transient_is(e.value))
            look_at_index(l, machine, space, token, key);
    }
    kvi_lsm_iter_close(it);
}

/* Returns the sum of the objects that two machines share, computed from the store of the first. */
static kvi_sum sum_of_store(look *l, unsigned a, unsigned b)
{
    const kvi_ring *ring = swarm_cluster_ring(l->cluster);
    const swarm_machine *m = l->cluster->machines;
    kvi_lsm_bounds all = {0};
    kvi_sum sum = {0, 0};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = kvi_lsm_iter_open(m[a].db->store->lsm, &all, KVI_LSM_SEQ_LATEST, &it);

    KVI_ASSERT(err == KV_OK);
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        unsigned n;
        kvi_slice key;
        uint64_t token;
        uint32_t space;

        if (kvi_key_parse_data(e.key, &space, &token, &key) != KV_OK)
            continue;
        n = swarm_cluster_n(l->cluster, space);
        if (kvi_ring_is_primary(ring, kvi_ring_partition(ring, token), n, m[a].node) &&
            kvi_ring_is_primary(ring, kvi_ring_partition(ring, token), n, m[b].node))
            sum = kvi_sum_add(sum, kvi_sum_of(kvi_digests_seed(ring), e.key, e.value));
    }
    kvi_lsm_iter_close(it);
    return sum;
}

static void look_at_trees(look *l, unsigned a, unsigned b)
{
    const swarm_machine *m = l->cluster->machines;
    const kvi_trees *of_a = &kvi_node_replication(m[a].db->store->node)->trees;
    const kvi_trees *of_b = &kvi_node_replication(m[b].db->store->node)->trees;
    kvi_sum sum_a, sum_b;
    kvi_slice none = {"", 0};

    if (kvi_trees_sum(of_a, m[b].node, 0, 0, 0, &sum_a) != KVI_TREES_KNOWN ||
        kvi_trees_sum(of_b, m[a].node, 0, 0, 0, &sum_b) != KVI_TREES_KNOWN)
        note(l, "a tree is unknown", a, b, none);
    else if (!kvi_sum_eq(sum_a, sum_b))
        note(l, "their trees differ", a, b, none);
    else if (!kvi_sum_eq(sum_a, sum_of_store(l, a, b)))
        note(l, "the first has a tree that is not what it holds", a, b, none);
    if (of_a->stats.wrong > 0)
        note(l, "the first had a tree that was wrong", a, b, none);
}

static look look_at_all(swarm_cluster *c)
{
    look l = {.cluster = c};

    for (unsigned i = 0; i < c->plan->machines; i++)
        look_at_machine(&l, i);
    return l;
}

unsigned replicas_count_differences(swarm_cluster *c)
{
    return look_at_all(c).differences;
}

bool replicas_is_stripping(swarm_cluster *c)
{
    return look_at_all(c).stripped > 0;
}

static bool is_removing(const swarm_cluster *c)
{
    for (unsigned i = 0; i < c->plan->machines; i++) {
        const kv *db = c->machines[i].db;

        if (db && kvi_node_replication(db->store->node)->gc.state == KVI_GC_REMOVING)
            return true;
    }
    return false;
}

void replicas_await_removals(swarm_cluster *c)
{
    for (uint64_t ns = 0; ns < REMOVAL_MAX_NS && is_removing(c); ns += SWARM_MS)
        kv_sim_run(c->sim, SWARM_MS);
}

bool replicas_are_equal(swarm_cluster *c, char *why, size_t size)
{
    look l = {.cluster = c, .why = why, .size = size};
    uint64_t hints = 0;

    replicas_await_removals(c);
    for (unsigned i = 0; i < c->plan->machines; i++)
        look_at_machine(&l, i);
    for (unsigned a = 0; a < c->plan->machines; a++)
        for (unsigned b = 0; b < c->plan->machines; b++)
            if (a != b)
                look_at_trees(&l, a, b);
    if (l.differences == 0 && (!swarm_cluster_quiet(c, &hints) || hints > 0)) {
        (void)snprintf(why, size, "%llu hints are left, or somebody is not taken for alive",
                       (unsigned long long)hints);
        return false;
    }
    return l.differences == 0;
}
