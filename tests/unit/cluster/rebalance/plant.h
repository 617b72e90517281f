/*
 * Objects on chosen nodes of a cluster whose ring changes (support/change.h), as if their writes
 * had reached no others.
 */
#ifndef KVT_UNIT_REBALANCE_PLANT_H
#define KVT_UNIT_REBALANCE_PLANT_H

#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "support/change.h"
#include "support/check.h"

#define SECOND KVI_SECOND_NS

/* Stores an object on these nodes only, a bit for each. hint_for: also a hint for this node. */
static inline void plant_sibling(kvt_change *c, const char *key, unsigned nodes,
                                 const kvi_sibling *s, uint64_t hint_for)
{
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};
    kvi_slice k = kvi_slice_of(key, strlen(key));
    kvi_buf bytes, items;
    kvi_object o;

    kvi_object_init(&o, &c->cl->mem);
    kvi_buf_init(&bytes, &c->cl->mem);
    kvi_buf_init(&items, &c->cl->mem);
    OK(kvi_object_put(&o, NULL, s));
    OK(kvi_object_encode(&o, &bytes));
    OK(kvi_wire_objects_put(&items,
                            &(kvi_wire_object){KVI_RING_SPACE_DEFAULT, k, kvi_buf_slice(&bytes)}));
    m.u.apply.space = KVI_RING_SPACE_DEFAULT;
    m.u.apply.hint_for = hint_for;
    m.u.apply.token = kvi_ring_token(c->docs[KVT_BEFORE], k);
    m.u.apply.items = (kvi_wire_items){1, kvi_buf_slice(&items)};
    for (unsigned i = 0; i < c->cl->count; i++)
        if (nodes >> i & 1)
            kvt_receive(c->cl->nodes[i].r, (i + 1) % c->cl->count + 1, &m);
    kvt_cluster_run_ns(c->cl, SECOND / 100);
    kvi_object_deinit(&o);
    kvi_buf_deinit(&bytes);
    kvi_buf_deinit(&items);
}

static inline void plant(kvt_change *c, const char *key, unsigned nodes)
{
    const kvi_sibling s = {.dot = {{77, 1}, 1}, .value = {"only here", 9}};

    plant_sibling(c, key, nodes, &s, 0);
}

/* Stores the tombstone of a key that was deleted long enough ago to be collected. */
static inline void plant_tombstone(kvt_change *c, const char *key, unsigned nodes)
{
    const kvi_sibling s = {.dot = {{77, 1}, 1}, .flags = KVI_SIBLING_TOMBSTONE, .written_ms = 1};

    plant_sibling(c, key, nodes, &s, 0);
}

static inline bool has_tombstone(const kvt_change *c, const char *key, unsigned node)
{
    kvi_object o;
    bool found;

    kvi_object_init(&o, &c->cl->mem);
    found = cl_object(c->cl, node, KVI_RING_SPACE_DEFAULT, kvi_slice_of(key, strlen(key)), &o) &&
            o.count == 1 && (o.siblings[0].flags & KVI_SIBLING_TOMBSTONE);
    kvi_object_deinit(&o);
    return found;
}

/* Returns the owners of a key in a stage, or the other nodes, a bit for each. */
static inline unsigned nodes_of(const kvt_change *c, enum kvt_stage stage, const char *key,
                                bool owners)
{
    unsigned nodes = 0;

    for (unsigned i = 0; i < c->cl->count; i++)
        nodes |= (unsigned)(kvt_change_owns(c, stage, key, i) == owners) << i;
    return nodes;
}

/* Returns true if a node has an object of this key. */
static inline bool has_key(const kvt_change *c, unsigned node, const char *key)
{
    kvi_object o;
    bool has;

    kvi_object_init(&o, &c->cl->mem);
    has = cl_object(c->cl, node, KVI_RING_SPACE_DEFAULT, kvi_slice_of(key, strlen(key)), &o);
    kvi_object_deinit(&o);
    return has;
}

/* Finds the nth other key of the same partition. */
static inline void neighbour(const kvt_change *c, const char *key, unsigned nth, char other[16])
{
    const kvi_ring *ring = c->docs[KVT_BEFORE];
    uint32_t partition =
        kvi_ring_partition(ring, kvi_ring_token(ring, kvi_slice_of(key, strlen(key))));

    for (unsigned i = 0;; i++) {
        uint64_t token;

        snprintf(other, 16, "other%u", i);
        token = kvi_ring_token(ring, kvi_slice_of(other, strlen(other)));
        if (kvi_ring_partition(ring, token) == partition && nth-- == 0)
            return;
    }
}

#endif
