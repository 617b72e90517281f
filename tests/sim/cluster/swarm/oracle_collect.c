/*
 * Learns from the messages of tombstone collection what replicas may forget, and which values must
 * never return; see oracle.h.
 */
#include "api/store.h"
#include "cluster/node/node.h"
#include "cluster/replica/answers/digests.h"
#include "cluster/replica/stored/sum.h"
#include "sim/cluster/swarm/oracle.h"
#include "system/base/check.h"

/* --- what may be forgotten -------------------------------------------------------------------- */

/* Returns true if the dot is one of these, or one of these has replaced it. */
static bool is_among(const swarm_oracle *o, const kvi_vv *dots, const kvi_dot *dot)
{
    if (!o->cluster->plan->lww)
        return kvi_vv_covers(dots, dot);
    for (uint32_t i = 0; i < dots->count; i++)
        if (!swarm_is_older(&dots->entries[i], dot))
            return true;
    return false;
}

bool oracle_may_forget(const swarm_oracle *o, unsigned key, const kvi_dot *dot)
{
    return o->collected[key].unknown || is_among(o, &o->collected[key].dead, dot);
}

bool oracle_has_dot(const swarm_oracle *o, unsigned key, const kvi_object *object,
                    const kvi_dot *dot)
{
    if (object->lww ? object->count > 0 && !swarm_is_older(&object->siblings[0].dot, dot)
                    : kvi_vv_covers(&object->seen, dot))
        return true;
    return oracle_may_forget(o, key, dot);
}

bool oracle_has(const swarm_oracle *o, unsigned key, const kvi_object *object, const kvi_vv *clock)
{
    for (uint32_t i = 0; i < clock->count; i++)
        if (!oracle_has_dot(o, key, object, &clock->entries[i]))
            return false;
    return true;
}

static bool has_value_of(const kvi_object *object, const kvi_actor *actor)
{
    for (uint32_t i = 0; i < object->count; i++)
        if (!(object->siblings[i].flags & KVI_SIBLING_TOMBSTONE) &&
            kvi_actor_cmp(&object->siblings[i].dot.actor, actor) == 0)
            return true;
    return false;
}

/* Adds the dots of the actors that have no value left in the object. */
static void add_dead(const kvi_object *object, kvi_vv *dead)
{
    uint32_t count = object->lww ? object->count : object->seen.count;

    for (uint32_t i = 0; i < count; i++) {
        const kvi_dot *dot = object->lww ? &object->siblings[i].dot : &object->seen.entries[i];
        int err = has_value_of(object, &dot->actor) ? KV_OK : kvi_vv_add_dot(dead, dot);

        KVI_ASSERT(err == KV_OK);
    }
}

/* --- messages --------------------------------------------------------------------------------- */

/* Reads the object with this digest to o->look. Returns false if no machine has it. */
static bool find_object(swarm_oracle *o, unsigned key, uint64_t digest)
{
    swarm_cluster *c = o->cluster;

    for (unsigned i = 0; i < c->plan->machines; i++)
        if (c->machines[i].db && !c->machines[i].ailing && oracle_look(o, i, key) &&
            kvi_sum_of(kvi_digests_seed(c->formed), kvi_buf_slice(&c->physical),
                       kvi_buf_slice(&o->look))
                    .low == digest)
            return true;
    return false;
}

static void saw_question(swarm_oracle *o, unsigned key, uint64_t digest)
{
    swarm_collected *k = &o->collected[key];
    kvi_object object;

    if (k->digest == digest || !find_object(o, key, digest))
        return;
    kvi_object_init(&object, &o->cluster->mem);
    if (kvi_object_decode(&object, kvi_buf_slice(&o->look)) == KV_OK) {
        k->digest = digest;
        k->removed = false;
        kvi_vv_clear(&k->asked);
        add_dead(&object, &k->asked);
        add_dead(&object, &k->dead);
    }
    kvi_object_deinit(&object);
}

/* A last-write-wins put that has not succeeded may still be stamped again, and is a new version
 * then. */
static void bury(swarm_oracle *o, unsigned key)
{
    for (unsigned i = 0; i < o->count; i++) {
        swarm_op *op = &o->ops[i];

        if (op->key == key && op->dot_known && op->buried_ns == 0 &&
            is_among(o, &o->collected[key].asked, &op->dot) &&
            (!o->cluster->plan->lww || (op->end_ns != 0 && op->err == KV_OK)))
            op->buried_ns = kv_sim_now(o->cluster->sim);
    }
}

static void saw_removal(swarm_oracle *o, unsigned key, const kvi_wire_digest *item)
{
    swarm_collected *k = &o->collected[key];

    saw_question(o, key, item->digest);
    if (k->digest != item->digest)
        k->unknown = true;
    if (k->unknown || k->removed)
        return;
    k->removed = true;
    o->removals += item->bytes > 0;
    bury(o, key);
}

/* Returns true if the oracle can see neither the object that a leader asks about, nor its removal.
 * It reads no failing disk, and the only replica removes the object without a message. */
static bool collects_unseen(const swarm_oracle *o, unsigned leader)
{
    const swarm_machine *m = &o->cluster->machines[leader];
    const kvi_ring *ring = m->db && m->ailing ? kvi_node_ring(m->db->store->node) : NULL;

    return ring && kvi_ring_space_of(ring, KVI_RING_SPACE_DEFAULT)->policy.n == 1;
}

void oracle_saw_collect(swarm_oracle *o, unsigned from, const kvi_wire_collect *m)
{
    kvi_wire_items_iter it;
    kvi_wire_digest item;

    kvi_wire_items_begin(&it, m->items);
    while (m->space == KVI_RING_SPACE_DEFAULT && kvi_wire_digests_next(&it, &item)) {
        unsigned key = swarm_key_named(item.key);

        if (key < SWARM_KEYS && m->remove)
            saw_removal(o, key, &item);
        else if (key < SWARM_KEYS)
            saw_question(o, key, item.digest);
        if (key < SWARM_KEYS && o->collected[key].digest != item.digest &&
            from < o->cluster->plan->machines && collects_unseen(o, from))
            o->collected[key].unknown = true;
    }
}

/* Returns the node id of the only member that is not lost; 0: there are several. */
static uint64_t only_member(const kvi_ring *ring)
{
    uint32_t count, left = 0;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);
    uint64_t node = 0;

    for (uint32_t i = 0; i < count; i++)
        if (!members[i].lost) {
            node = members[i].node_id;
            left++;
        }
    return left == 1 ? node : 0;
}

static void learn_dead_at(swarm_oracle *o, unsigned machine)
{
    kvi_object object;

    kvi_object_init(&object, &o->cluster->mem);
    for (unsigned key = 0; key < SWARM_KEYS; key++)
        if (oracle_look(o, machine, key) && o->look.len > 0 &&
            kvi_object_decode(&object, kvi_buf_slice(&o->look)) == KV_OK)
            add_dead(&object, &o->collected[key].dead);
    kvi_object_deinit(&object);
}

void oracle_watch_only_member(swarm_oracle *o)
{
    const swarm_cluster *c = o->cluster;
    const kvi_ring *ring = swarm_cluster_ring(c);
    uint64_t node = ring ? only_member(ring) : 0;

    for (unsigned i = 0; node != 0 && i < c->plan->machines; i++)
        if (c->machines[i].db && !c->machines[i].ailing && c->machines[i].node == node)
            learn_dead_at(o, i);
}

void oracle_check_buried(swarm_oracle *o, const swarm_op *put, uint64_t since_ns)
{
    if (put->buried_ns != 0 && put->buried_ns < since_ns)
        oracle_report(o, "buried: request %u (put %s) is back after its tombstone was collected",
                      put->id, swarm_key_name(put->key));
}
