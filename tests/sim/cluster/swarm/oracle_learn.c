/*
 * Learns from objects in messages and engines which dot belongs to which request.
 */
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/swarm/oracle.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define VALUE_HEAD 8u

size_t swarm_value_of(const swarm_plan *p, uint32_t id, uint8_t out[SWARM_VALUE_MAX])
{
    uint64_t h = kvi_mix64(id);
    size_t len = VALUE_HEAD + h % 100;
    char head[VALUE_HEAD + 1];

    if (id % 50 == 0) /* longer than the values that a result copies */
        len = 5000;
    if (p->large && id % 20 == 7) /* longer than a message of the network */
        len = SWARM_VALUE_MAX;
    (void)snprintf(head, sizeof head, "%08x", (unsigned)id);
    memcpy(out, head, VALUE_HEAD);
    memset(out + VALUE_HEAD, 'a' + (int)(h % 26), len - VALUE_HEAD);
    return len;
}

swarm_op *swarm_op_by_value(swarm_oracle *o, kvi_slice value)
{
    char head[VALUE_HEAD + 1] = {0};
    unsigned long id;

    if (value.len >= VALUE_HEAD)
        memcpy(head, value.data, VALUE_HEAD);
    id = strtoul(head, NULL, 16);
    return id > 0 && id <= o->count ? &o->ops[id - 1] : NULL;
}

swarm_op *oracle_op_of(swarm_oracle *o, unsigned key, kvi_slice value)
{
    uint8_t expected[SWARM_VALUE_MAX];
    swarm_op *op = swarm_op_by_value(o, value);

    if (!op) {
        oracle_report(o, "read: %s has a value that nobody has put", swarm_key_name(key));
        return NULL;
    }
    if (op->key != key || op->call != KV_REQUEST_PUT ||
        swarm_value_of(o->cluster->plan, op->id, expected) != value.len ||
        memcmp(expected, value.data, value.len) != 0) {
        oracle_report(o, "read: the value of request %u, to %s, is at %s, or is damaged", op->id,
                      swarm_key_name(op->key), swarm_key_name(key));
        return NULL;
    }
    if (op->forbidden)
        oracle_report(o, "refusal: request %u (put %s) ended as %s, and its value is there", op->id,
                      swarm_key_name(key), kv_strerror(op->err));
    return op;
}

swarm_content *oracle_content(const swarm_oracle *o, unsigned key, const kvi_dot *dot)
{
    const swarm_contents *k = &o->contents[key];

    for (unsigned i = k->count; i-- > 0;)
        if (kvi_dot_eq(&k->items[i].dot, dot))
            return &k->items[i];
    return NULL;
}

static swarm_content *add_content(swarm_oracle *o, unsigned key, const kvi_dot *dot, swarm_op *op)
{
    swarm_contents *k = &o->contents[key];

    if (k->count == k->cap) {
        k->cap = k->cap ? 2 * k->cap : 32;
        k->items = realloc(k->items, k->cap * sizeof *k->items);
        KVI_ASSERT(k->items);
    }
    k->items[k->count] = (swarm_content){.dot = *dot, .id = op ? op->id : 0};
    if (op && op->dot_known)
        oracle_content(o, key, &op->dot)->dropped = true;
    if (op) {
        op->dot = *dot;
        op->dot_known = true;
    }
    return &k->items[k->count++];
}

/* An origin may give a write another dot only if no replica has stored the first, or ever will. */
static void note(swarm_oracle *o, unsigned key, const kvi_dot *dot, swarm_op *op, bool stored)
{
    swarm_content *c = oracle_content(o, key, dot);
    uint32_t id = op ? op->id : 0;
    bool twice = !c && op && op->stored;

    if (!c)
        c = add_content(o, key, dot, op);
    if (c->id != id)
        oracle_report(o, "twice: a dot of %s stands for request %u and for %u (0: delete)",
                      swarm_key_name(key), c->id, id);
    if (twice || (stored && c->dropped))
        oracle_report(o, "twice: request %u (put %s) has two dots: it was applied twice", id,
                      swarm_key_name(key));
    if (op)
        op->stored |= stored;
}

/* Returns true if the same bytes were seen before. */
static bool is_known(swarm_oracle *o, unsigned key, kvi_slice encoded)
{
    uint64_t digest = kvi_hash64(encoded.data, encoded.len, key + 1) | 1;
    uint64_t *slot = &o->known[digest / 2 % SWARM_KNOWN_LIMIT];

    if (*slot == digest)
        return true;
    *slot = digest;
    return false;
}

/* Hashes a version vector. `without` is left out if it is the last dot of its actor. */
static uint64_t state_of(unsigned key, const kvi_vv *seen, const kvi_dot *without)
{
    uint64_t h = key + 1;

    for (uint32_t i = 0; i < seen->count; i++) {
        const kvi_dot *e = &seen->entries[i];
        uint64_t counter = e->counter - (without && kvi_dot_eq(e, without));

        if (counter > 0)
            h = kvi_mix64(kvi_mix64(kvi_mix64(h + e->actor.session_id) + e->actor.birth) + counter);
    }
    return h | 1;
}

/* Returns true if the version vector of a put does not show what its origin has found, because
 * another write with the same issuer has overlapped with it. If that write has a later dot, the
 * origin may have found only its value, and leaves that dot out (write_version.c). If it has the
 * previous dot, the put replaces it even unseen. */
static bool overlaps_at_issuer(const swarm_oracle *o, const swarm_op *put, const kvi_dot *dot)
{
    const swarm_contents *k = &o->contents[put->key];

    for (const swarm_content *c = k->items; c < k->items + k->count; c++) {
        const swarm_op *other = c->id ? &o->ops[c->id - 1] : NULL;

        if (!kvi_actor_eq(&c->dot.actor, &dot->actor))
            continue;
        if (c->dot.counter > dot->counter)
            return true;
        if (c->dot.counter + 1 == dot->counter && other &&
            (other->end_ns == 0 || other->end_ns > put->begin_ns || other->err != KV_OK))
            return true;
    }
    return false;
}

/* Checks `unseen` of oracle.h. No write of these keys has a context that a client has assembled:
 * each replaces everything that some complete object had seen. So objects that have seen the same
 * also have the same siblings. A single sibling has replaced, directly or indirectly, everything
 * else that its object has seen. So exactly that was there when it was put. */
static void check_unseen(swarm_oracle *o, unsigned key, const kvi_object *object)
{
    const kvi_sibling *s = object->siblings;
    uint64_t state, *slot;
    const swarm_op *op;

    if (object->lww || swarm_class_of(key) == SWARM_CONTEXTS)
        return;
    /* A dot replaces the earlier ones of its issuer unseen. A state that was also found with one
     * sibling therefore proves nothing, and is noted without its lowest bit. */
    state = state_of(key, &object->seen, NULL);
    slot = &o->crowded[state / 2 % SWARM_CROWDED_MAX];
    if (kvi_object_values(object, 0) >= 2 && *slot != state - 1)
        *slot = state;
    else if (object->count == 1 && (*slot == state || *slot % 2 == 0))
        *slot = state - 1;
    if (object->count != 1 || (s->flags & KVI_SIBLING_TOMBSTONE) ||
        kvi_vv_get(&object->seen, &s->dot.actor) != s->dot.counter)
        return;
    op = swarm_op_by_value(o, s->value);
    state = state_of(key, &object->seen, &s->dot);
    if (op && !op->overwrite && !op->has_given &&
        o->crowded[state / 2 % SWARM_CROWDED_MAX] == state && !overlaps_at_issuer(o, op, &s->dot))
        oracle_report(o,
                      "unseen: request %u (put %s), without a context and KV_OVERWRITE, has "
                      "replaced several values",
                      op->id, swarm_key_name(key));
}

static bool learn(swarm_oracle *o, unsigned key, kvi_slice encoded, bool stored)
{
    kvi_object object;
    bool good;

    if (!o->final && is_known(o, stored ? key : SWARM_KEYS + key, encoded))
        return true;
    kvi_object_init(&object, &o->cluster->mem);
    good = kvi_object_decode(&object, encoded) == KV_OK;
    if (!good)
        oracle_report(o, "read: an object of %s does not decode", swarm_key_name(key));
    for (uint32_t i = 0; i < object.count; i++) {
        const kvi_sibling *s = &object.siblings[i];
        bool tombstone = s->flags & KVI_SIBLING_TOMBSTONE;
        swarm_op *op = tombstone ? NULL : oracle_op_of(o, key, s->value);

        if (tombstone || op)
            note(o, key, &s->dot, op, stored);
    }
    if (good)
        check_unseen(o, key, &object);
    if (object.count > o->most_siblings)
        o->most_siblings = object.count;
    kvi_object_deinit(&object);
    return good;
}

bool oracle_learn(swarm_oracle *o, unsigned key, kvi_slice encoded)
{
    return learn(o, key, encoded, true);
}

static bool all_disks_hang(const swarm_cluster *c)
{
    for (const swarm_machine *m = c->machines; m < c->machines + c->plan->machines; m++)
        if (!m->db || !m->db->store->node || !kvi_cluster_is_stalled(&m->db->store->node->cluster))
            return false;
    return true;
}

void oracle_learn_sent(swarm_oracle *o, unsigned key, kvi_slice encoded)
{
    kvi_object object;

    if (!learn(o, key, encoded, false))
        return;
    kvi_object_init(&object, &o->cluster->mem);
    if (kvi_object_decode(&object, encoded) == KV_OK && object.count == 1) {
        swarm_content *c = oracle_content(o, key, &object.siblings[0].dot);

        if (c)
            c->unkept = all_disks_hang(o->cluster);
    }
    kvi_object_deinit(&object);
}

bool oracle_look(swarm_oracle *o, unsigned machine, unsigned key)
{
    o->looks++;
    if (swarm_cluster_object(o->cluster, machine, KVI_RING_SPACE_DEFAULT, swarm_key_slice(key),
                             &o->look))
        return false;
    (void)oracle_learn(o, key, kvi_buf_slice(&o->look));
    return true;
}
