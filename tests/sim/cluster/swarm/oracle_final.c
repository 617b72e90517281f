/*
 * Checks the final state of a run of the swarm; see oracle.h.
 */
#include <stdlib.h>

#include "sim/cluster/swarm/oracle.h"

/* Returns true if another write did not end before this one began. It may have replaced this one,
 * with or without having seen it. */
static bool has_rival(const swarm_oracle *o, const swarm_op *op)
{
    for (unsigned i = 0; i < o->count; i++) {
        const swarm_op *w = &o->ops[i];

        if (w != op && w->key == op->key && w->call != KV_REQUEST_GET && !w->forbidden &&
            (w->end_ns == 0 || w->err != KV_OK || w->end_ns >= op->begin_ns))
            return true;
    }
    return false;
}

static bool is_sibling(const kvi_object *object, const kvi_dot *dot)
{
    for (uint32_t i = 0; i < object->count; i++)
        if (kvi_dot_eq(&object->siblings[i].dot, dot))
            return true;
    return false;
}

/* --- the properties `durable` and `replaced` -------------------------------------------------- */

bool oracle_keeps_stamp(const swarm_oracle *o, const swarm_op *write, const kvi_object *object)
{
    const kvi_dot *stamp = oracle_dot_of(o, write);

    return oracle_has(o, write->key, object, &write->made) &&
           (!stamp || oracle_has_dot(o, write->key, object, stamp));
}

static void check_acknowledged(swarm_oracle *o, const swarm_op *op, const kvi_object *object)
{
    bool contexts = swarm_class_of(op->key) == SWARM_CONTEXTS, lww = o->cluster->plan->lww;
    bool forgotten = op->dot_known && oracle_may_forget(o, op->key, &op->dot);
    const char *name = swarm_key_name(op->key);

    o->cluster->judged[SWARM_COUNT_FINAL_WRITES] += !forgotten;
    if (lww ? !oracle_keeps_stamp(o, op, object) : !oracle_has(o, op->key, object, &op->made)) {
        oracle_report(o,
                      "durable: request %u of %s was acknowledged (%u primaries, %u fallbacks), "
                      "and its replicas know nothing of it",
                      op->id, name, op->primaries, op->fallbacks);
        return;
    }
    if (lww)
        return; /* the stamps decide, and not the order of the calls */
    if (op->call == KV_REQUEST_PUT && !forgotten) {
        /* The next write may have replaced it before any client saw it. */
        if (op->dot_known ? !kvi_vv_covers(&object->seen, &op->dot) : !has_rival(o, op))
            oracle_report(o,
                          "durable: request %u (put %s) was acknowledged (%u primaries, %u "
                          "fallbacks) and is lost",
                          op->id, name, op->primaries, op->fallbacks);
        else if (!contexts && !has_rival(o, op) && !is_sibling(object, &op->dot))
            oracle_report(o,
                          "durable: request %u (put %s) is gone, and nobody can have replaced it",
                          op->id, name);
    }
    for (uint32_t i = 0; contexts && i < object->count; i++)
        if (kvi_vv_covers(&op->given, &object->siblings[i].dot))
            oracle_report(o,
                          "replaced: request %u replaced a sibling of %s, and it is there in the "
                          "end",
                          op->id, name);
}

/* Checks all values that the final object has seen. */
static void check_contents(swarm_oracle *o, unsigned key, const kvi_object *object)
{
    const swarm_contents *k = &o->contents[key];

    for (unsigned i = 0; i < k->count; i++) {
        const swarm_content *c = &k->items[i];
        const swarm_op *op = c->id ? &o->ops[c->id - 1] : NULL;

        if (!kvi_vv_covers(&object->seen, &c->dot))
            continue;
        if (op && !is_sibling(object, &c->dot) && !oracle_covered(o, key, &c->dot, &object->seen))
            oracle_report(o,
                          "durable: request %u (put %s) has vanished, and nothing that is there "
                          "has replaced it",
                          op->id, swarm_key_name(key));
        for (uint32_t s = 0; op && op->has_given && s < object->count; s++)
            if (kvi_vv_covers(&op->given, &object->siblings[s].dot))
                oracle_report(o, "replaced: %s has request %u, and a sibling that it replaced",
                              swarm_key_name(key), op->id);
    }
}

static void check_state(swarm_oracle *o, unsigned key, const kvi_object *object)
{
    bool any = false;

    for (unsigned i = 0; i < o->count; i++) {
        const swarm_op *op = &o->ops[i];

        if (op->key != key || op->call == KV_REQUEST_GET || op->err != KV_OK || op->end_ns == 0)
            continue;
        any = any || op->call == KV_REQUEST_PUT;
        check_acknowledged(o, op, object);
    }
    for (uint32_t i = 0; i < object->count; i++) {
        const swarm_op *put = swarm_op_by_value(o, object->siblings[i].value);

        if (put)
            oracle_check_buried(o, put, kv_sim_now(o->cluster->sim));
    }
    if (swarm_class_of(key) == SWARM_CONTEXTS && !object->lww)
        check_contents(o, key, object);
    if (any && swarm_class_of(key) == SWARM_NEVER_DELETED && object->count == 0)
        oracle_report(o, "durable: %s, which nobody deletes, has no value", swarm_key_name(key));
}

/* --- replicas --------------------------------------------------------------------------------- */

typedef struct lacking {
    unsigned unkept, others;
} lacking;

/* Counts the versions of `from` that `at` has not seen. */
static void count_lacking(const swarm_oracle *o, unsigned key, const kvi_object *from,
                          const kvi_object *at, lacking *count)
{
    for (uint32_t i = 0; i < from->count; i++) {
        const kvi_sibling *s = &from->siblings[i];
        const swarm_content *c = oracle_content(o, key, &s->dot);

        if (!oracle_has_dot(o, key, at, &s->dot))
            ++*(c && c->unkept ? &count->unkept : &count->others);
    }
}

/* Returns true if two different objects differ only by what a collection has removed from one of
 * them, or by writes for which no node could keep a hint. The schedule of such a write is:
 *
 * 1. A primary accepts the write, and queues it for its disk.
 * 2. The disks of all machines hang. So the other primary refuses each transmission, and no node
 *    can store a hint for it.
 * 3. The origin answers KV_EUNCERTAIN. It gives up later, because its memory is limited, and the
 *    disks may hang for any time.
 * 4. The disks recover, and the first primary stores the write.
 *
 * Only anti-entropy can then bring the write to the other primary. check_acknowledged_at() accepts
 * this for no acknowledged write. */
static bool may_differ(swarm_oracle *o, unsigned key, kvi_slice first, kvi_slice second)
{
    lacking count = {0};
    kvi_object a, b;

    kvi_object_init(&a, &o->cluster->mem);
    kvi_object_init(&b, &o->cluster->mem);
    if ((first.len == 0 || kvi_object_decode(&a, first) == KV_OK) &&
        (second.len == 0 || kvi_object_decode(&b, second) == KV_OK)) {
        count_lacking(o, key, &a, &b, &count);
        count_lacking(o, key, &b, &a, &count);
    }
    kvi_object_deinit(&a);
    kvi_object_deinit(&b);
    return count.others == 0 && (count.unkept > 0 || o->collected[key].dead.count > 0);
}

static bool lacks_write(const swarm_oracle *o, const swarm_op *op, const kvi_object *object)
{
    for (uint32_t i = 0; i < op->made.count; i++)
        if (!oracle_has_dot(o, op->key, object, &op->made.entries[i]))
            return true;
    return false;
}

/* Checks that a primary has every acknowledged write, whatever the receipts say. */
static void check_acknowledged_at(swarm_oracle *o, unsigned key, unsigned machine)
{
    kvi_object object;

    kvi_object_init(&object, &o->cluster->mem);
    if (o->look.len == 0 || kvi_object_decode(&object, kvi_buf_slice(&o->look)) == KV_OK)
        for (unsigned i = 0; i < o->count; i++)
            if (o->ops[i].key == key && o->ops[i].call != KV_REQUEST_GET && o->ops[i].end_ns != 0 &&
                o->ops[i].err == KV_OK && lacks_write(o, &o->ops[i], &object))
                oracle_report(o, "spread: machine %u lacks request %u of %s, acknowledged before",
                              machine, o->ops[i].id, swarm_key_name(key));
    kvi_object_deinit(&object);
}

static void check_key(swarm_oracle *o, unsigned key, bool state)
{
    bool rests = false;
    unsigned machines[SWARM_MACHINES_MAX], n;
    kvi_object object;
    kvi_buf first;

    (void)swarm_cluster_preflist(o->cluster, swarm_key_slice(key), machines, &n);
    kvi_buf_init(&first, &o->cluster->mem);
    kvi_object_init(&object, &o->cluster->mem);
    for (unsigned i = 0; i < n; i++) {
        kvi_buf_clear(&o->look);
        (void)swarm_cluster_object(o->cluster, machines[i], KVI_RING_SPACE_DEFAULT,
                                   swarm_key_slice(key), &o->look);
        if (o->look.len > 0)
            (void)oracle_learn(o, key, kvi_buf_slice(&o->look));
        if (!state)
            check_acknowledged_at(o, key, machines[i]);
        if (i == 0)
            (void)!kvi_buf_set(&first, o->look.data, o->look.len);
        if (kvi_slice_eq(kvi_buf_slice(&first), kvi_buf_slice(&o->look)))
            continue;
        rests = !state && may_differ(o, key, kvi_buf_slice(&first), kvi_buf_slice(&o->look));
        if (!rests)
            oracle_report(o, "%s: the primaries of %s, machines %u and %u, differ",
                          state ? "the end" : "spread", swarm_key_name(key), machines[0],
                          machines[i]);
    }
    o->cluster->judged[SWARM_COUNT_SPREAD_KEYS] += !state && !rests;
    if (state && (first.len == 0 || kvi_object_decode(&object, kvi_buf_slice(&first)) == KV_OK))
        check_state(o, key, &object);
    o->digest = kvi_hash64(first.data, first.len, o->digest);
    kvi_object_deinit(&object);
    kvi_buf_deinit(&first);
}

void oracle_final(swarm_oracle *o)
{
    uint64_t hints;

    o->final = true;
    if (!swarm_cluster_quiet(o->cluster, &hints))
        oracle_report(o, "the end: not everybody takes everybody for alive");
    if (hints > 0)
        oracle_report(o, "the end: %llu hints are left", (unsigned long long)hints);
    for (unsigned i = 0; i < o->count; i++)
        if (o->ops[i].end_ns == 0)
            oracle_report(o, "live: request %u at machine %u has not ended", i + 1,
                          o->ops[i].machine);
    for (unsigned key = 0; key < SWARM_KEYS; key++)
        check_key(o, key, true);
}

void oracle_spread(swarm_oracle *o)
{
    for (unsigned key = 0; key < SWARM_KEYS; key++)
        check_key(o, key, false);
}
