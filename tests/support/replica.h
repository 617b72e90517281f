/*
 * A replica (node/replication.h) on a port that records its effects, and helpers for the
 * tests of its modules. It is node 1 of five, and each key has three replicas.
 */
#ifndef KVT_SUPPORT_REPLICA_H
#define KVT_SUPPORT_REPLICA_H

#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/node/replication.h"
#include "cluster/replica/stored/key.h"
#include "support/check.h"
#include "support/failmem.h"
#include "support/fake_effects.h"
#include "support/receive.h"

#define KVT_SECOND KVI_SECOND_NS

typedef struct kvt_replica {
    kvt_effects fx;
    kvt_failmem fail;
    kvi_mem mem;
    kvi_replication *r;
    kvi_replication_config config;
    uint64_t next_id;
} kvt_replica;

static inline kvi_slice kvt_text(const char *s)
{
    return kvi_slice_of_text(s);
}

static inline void kvt_replica_open(kvt_replica *t)
{
    OK(kvi_replication_new(&t->config, &t->r));
}

/** Cancels all pending effects, and frees the replica. */
static inline void kvt_replica_close(kvt_replica *t)
{
    kvi_replication_cancel(t->r);
    kvt_effects_cancel(&t->fx);
    kvi_replication_free(t->r);
    t->r = NULL;
}

static inline void kvt_replica_start(kvt_replica *t, uint64_t seed)
{
    memset(t, 0, sizeof *t);
    kvt_effects_init(&t->fx, seed);
    kvt_effects_ring(&t->fx, 5, 7, 3);
    kvt_failmem_init(&t->fail, &t->mem);
    t->config.mem = &t->mem;
    t->config.effects = &t->fx.port;
    t->config.cluster = &t->fx.cluster;
    t->config.sync_period_ns = UINT64_MAX; /* no regular anti-entropy, which has tests of its own */
    kvt_replica_open(t);
    kvt_effects_run(&t->fx);
    t->next_id = 1;
}

static inline void kvt_replica_end(kvt_replica *t)
{
    if (t->r)
        kvt_replica_close(t);
    cr_assert_eq(kvt_failmem_live(&t->fail), 0);
    kvt_effects_deinit(&t->fx);
}

static inline uint64_t kvt_token(kvt_replica *t, kvi_slice key)
{
    return kvi_ring_token(t->fx.cluster.ring, key);
}

static inline bool kvt_is_primary(kvt_replica *t, kvi_slice key, uint64_t node)
{
    const kvi_ring *ring = t->fx.cluster.ring;

    return kvi_ring_is_primary(ring, kvi_ring_partition(ring, kvt_token(t, key)), 3, node);
}

/** Returns the nth key of which node `other` is a primary, and of which node 1 is a primary or not,
 *  as `primary` says. The key borrows from text. */
static inline kvi_slice kvt_key_where(kvt_replica *t, bool primary, uint64_t other, unsigned nth,
                                      char text[16])
{
    for (unsigned i = 0;; i++) {
        kvi_slice key;

        snprintf(text, 16, "k%u", i);
        key = kvt_text(text);
        if (kvt_is_primary(t, key, 1) == primary && kvt_is_primary(t, key, other) && nth-- == 0)
            return key;
    }
}

/** Makes an encoded object with one sibling, written in the session session_id. lww: counter is the
 *  timestamp. The caller frees it. */
static inline kvi_buf kvt_object(kvt_replica *t, bool lww, uint64_t session_id, uint64_t counter,
                                 const char *value)
{
    kvi_object o;
    kvi_sibling s;
    kvi_buf b;

    memset(&s, 0, sizeof s);
    s.dot.actor.session_id = session_id;
    s.dot.actor.birth = lww ? 0 : 1;
    s.dot.counter = counter;
    s.value = kvt_text(value);
    kvi_object_init(&o, &t->fx.mem);
    kvi_buf_init(&b, &t->fx.mem);
    o.lww = lww;
    OK(kvi_object_put(&o, NULL, &s));
    OK(kvi_object_encode(&o, &b));
    kvi_object_deinit(&o);
    return b;
}

/** Merges b into a, and frees b. */
static inline void kvt_merge(kvt_replica *t, kvi_buf *a, kvi_buf b)
{
    kvi_object into, from;
    unsigned merged;
    kvi_buf out;

    kvi_object_init(&into, &t->fx.mem);
    kvi_object_init(&from, &t->fx.mem);
    kvi_buf_init(&out, &t->fx.mem);
    OK(kvi_object_decode(&into, kvi_buf_slice(a)));
    OK(kvi_object_decode(&from, kvi_buf_slice(&b)));
    OK(kvi_object_merge(&into, &from, &merged));
    OK(kvi_object_encode(&into, &out));
    kvi_object_deinit(&into);
    kvi_object_deinit(&from);
    kvi_buf_deinit(a);
    kvi_buf_deinit(&b);
    *a = out;
}

/** Delivers an APPLY with one object from node 2. Returns its id. */
static inline uint64_t kvt_apply(kvt_replica *t, kvi_slice key, const kvi_buf *object,
                                 uint64_t hint_for, uint8_t flags, uint8_t durability)
{
    kvi_wire_object item = {KVI_KEYSPACE_DEFAULT, key, kvi_buf_slice(object)};
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};
    kvi_buf items;

    kvi_buf_init(&items, &t->fx.mem);
    OK(kvi_wire_objects_put(&items, &item));
    m.u.apply.id = t->next_id++;
    m.u.apply.space = KVI_KEYSPACE_DEFAULT;
    m.u.apply.token = kvt_token(t, key);
    m.u.apply.durability = durability;
    m.u.apply.flags = flags;
    m.u.apply.hint_for = hint_for;
    m.u.apply.items.count = 1;
    m.u.apply.items.bytes = kvi_buf_slice(&items);
    kvt_receive(t->r, 2, &m);
    /* The items were borrowed for the call only. */
    memset(items.data, 0xa5, items.len);
    kvi_buf_deinit(&items);
    return m.u.apply.id;
}

/** Returns the answer to the APPLY with this id, NULL: there is none yet. Fails if there are
 *  two. */
static inline const kvi_wire_apply_ack *kvt_ack(kvt_replica *t, uint64_t id)
{
    const kvi_wire_apply_ack *found = NULL;

    for (size_t i = 0; i < t->fx.sent_count; i++) {
        const kvi_wire_message *m = &t->fx.sent[i].m;

        if (m->kind == KVI_WIRE_APPLY_ACK && m->u.apply_ack.id == id) {
            cr_assert_null(found);
            found = &m->u.apply_ack;
        }
    }
    return found;
}

/** Delivers an APPLY, completes all effects, and returns the answer. */
static inline const kvi_wire_apply_ack *kvt_applied(kvt_replica *t, kvi_slice key,
                                                    const kvi_buf *object, uint64_t hint_for)
{
    uint64_t id = kvt_apply(t, key, object, hint_for, 0, KV_DISK);
    const kvi_wire_apply_ack *ack;

    kvt_effects_run(&t->fx);
    ack = kvt_ack(t, id);
    cr_assert_not_null(ack);
    return ack;
}

/** Finds the stored object of a key. Returns false if there is none. */
static inline bool kvt_stored(kvt_replica *t, kvi_slice key, kvi_slice *object)
{
    kvi_buf physical;
    bool found;

    kvi_buf_init(&physical, &t->fx.mem);
    OK(kvi_key_data(&physical, KVI_KEYSPACE_DEFAULT, kvt_token(t, key), key));
    found = kvt_effects_get(&t->fx, kvi_buf_slice(&physical), object);
    kvi_buf_deinit(&physical);
    return found;
}

static inline bool kvt_holds(kvt_replica *t, kvi_slice key, const kvi_buf *object)
{
    kvi_slice found;

    return kvt_stored(t, key, &found) && kvi_slice_eq(found, kvi_buf_slice(object));
}

static inline bool kvt_hinted(kvt_replica *t, kvi_slice key, uint64_t owner)
{
    kvi_slice value;
    kvi_buf physical;
    bool found;

    kvi_buf_init(&physical, &t->fx.mem);
    OK(kvi_key_hint(&physical, owner, KVI_KEYSPACE_DEFAULT, kvt_token(t, key), key));
    found = kvt_effects_get(&t->fx, kvi_buf_slice(&physical), &value);
    kvi_buf_deinit(&physical);
    return found;
}

/** Advances the time by ns, and does all work that becomes due meanwhile. */
static inline void kvt_pass(kvt_replica *t, uint64_t ns)
{
    uint64_t end = t->fx.cluster.now_ns + ns;

    for (unsigned i = 0;; i++) {
        uint64_t due = kvi_replication_deadline(t->r);

        cr_assert_lt(i, 100000, "it is due again and again at one time");
        if (due > end)
            break;
        if (due > t->fx.cluster.now_ns) {
            t->fx.cluster.wall_ms += (int64_t)((due - t->fx.cluster.now_ns) / KVI_MS_NS);
            t->fx.cluster.now_ns = due;
        }
        kvi_replication_tick(t->r);
        kvt_effects_run(&t->fx);
    }
    t->fx.cluster.wall_ms += (int64_t)((end - t->fx.cluster.now_ns) / KVI_MS_NS);
    t->fx.cluster.now_ns = end;
}

/** Makes a node reachable or unreachable, and lets the replica notice. */
static inline void kvt_turn(kvt_replica *t, uint64_t node, bool reachable)
{
    kvt_effects_reachable(&t->fx, node, reachable);
    kvi_replication_tick(t->r);
    kvt_effects_run(&t->fx);
}

/** Replaces the ring document by next, which it takes over. */
static inline void kvt_adopt(kvt_replica *t, kvi_ring *next)
{
    cr_assert_not_null(next);
    kvi_ring_free((kvi_ring *)(uintptr_t)t->fx.cluster.ring);
    t->fx.cluster.ring = next;
}

/** Begins a plan that gives node 2 a larger share. */
static inline void kvt_begin_plan(kvt_replica *t)
{
    kvi_ring *target = NULL, *next = NULL;

    OK(kvi_ring_reweight(t->fx.cluster.ring, 2, 3, &target));
    OK(kvi_ring_begin(t->fx.cluster.ring, target, NULL, 0, &next));
    kvi_ring_free(target);
    kvt_adopt(t, next);
}

static inline void kvt_abort_plan(kvt_replica *t)
{
    kvi_ring *next = NULL;

    OK(kvi_ring_abort(t->fx.cluster.ring, &next));
    kvt_adopt(t, next);
}

/** Returns the last APPLY that was sent to this node; NULL: none. */
static inline const kvi_wire_apply *kvt_replayed(kvt_replica *t, uint64_t owner)
{
    const kvt_sent *sent = kvt_effects_last(&t->fx, owner, KVI_WIRE_APPLY);

    return sent ? &sent->m.u.apply : NULL;
}

/** Delivers an APPLY_ACK from this node. */
static inline void kvt_answer(kvt_replica *t, uint64_t from, uint64_t id, int err,
                              uint8_t durability)
{
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY_ACK};

    m.u.apply_ack.id = id;
    m.u.apply_ack.err = err;
    m.u.apply_ack.durability = durability;
    kvt_receive(t->r, from, &m);
}

#endif
