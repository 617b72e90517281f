/*
 * A replica (support/replica.h) that is node 1 of 16 in a ring with bounded preference lists, and
 * helpers for the tests of which nodes confirm a deletion.
 */
#ifndef KVT_UNIT_TOMBSTONES_BOUNDED_H
#define KVT_UNIT_TOMBSTONES_BOUNDED_H

#include "cluster/ring/preference.h"
#include "system/base/bytes.h"
#include "unit/cluster/replica/one_replica.h"

#define NODES 16u /* node i has index i - 1 in the document */

static inline const kvi_ring *ring(void)
{
    return t.fx.cluster.ring;
}

/** Adopts the document that `change` makes. The replica gets no step. */
static inline void adopt(int (*change)(const kvi_ring *ring, kvi_ring **out))
{
    kvi_ring *next = NULL;

    OK(change(ring(), &next));
    kvt_adopt(&t, next);
}

/** Closes the replica and opens it again. Writes that were not synced may be lost. */
static inline void restart(void)
{
    kvt_replica_close(&t);
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvt_effects_run(&t.fx);
}

/** Starts in a ring that was not split yet. */
static inline void begin_unbounded(void)
{
    kvt_replica_start(&t, 1);
    kvt_effects_ring(&t.fx, NODES, 8, 3);
    t.config.collects = true;
    restart();
}

static inline void begin(void)
{
    begin_unbounded();
    adopt(kvi_ring_split);
}

/** Begins a plan that gives a node this weight. */
static inline void begin_plan(uint64_t node, uint16_t weight)
{
    kvi_ring *target = NULL, *next = NULL;

    OK(kvi_ring_reweight(ring(), node, weight, &target));
    OK(kvi_ring_begin(ring(), target, NULL, 0, &next));
    kvi_ring_free(target);
    kvt_adopt(&t, next);
}

/** A change that moves nothing. */
static inline int add_space(const kvi_ring *before, kvi_ring **out)
{
    const kvi_ring_policy policy = {.n = 3, .r = 1, .w = 1, .mode = KV_AP, .conflict = 1};
    char name[32];

    (void)snprintf(name, sizeof name, "s%u", (unsigned)kvi_ring_epoch(before));
    return kvi_ring_add_space(before, name, &policy, out);
}

static inline uint32_t partition_of(kvi_slice key)
{
    return kvi_ring_partition(ring(), kvt_token(&t, key));
}

/** Returns the first key whose partition passes a test. It borrows from text. */
static inline kvi_slice key_with(bool (*test)(uint32_t partition), char text[16])
{
    for (unsigned i = 0; i < 100000; i++) {
        (void)snprintf(text, 16, "k%u", i);
        if (test(partition_of(kvt_text(text))))
            return kvt_text(text);
    }
    cr_assert_fail("no key has such a partition");
    return kvt_text(text);
}

static inline bool is_listed(uint32_t partition)
{
    return kvi_preference_names(ring(), partition, 1);
}

static inline bool is_unlisted(uint32_t partition)
{
    return !is_listed(partition);
}

/** Delivers a value of generation 0 for the key. Returns the error of the answer. */
static inline int apply_value(kvi_slice key, uint64_t hint_for)
{
    kvi_buf object = kvt_object(&t, false, 7, t.next_id, "value");
    int err = kvt_applied(&t, key, &object, hint_for)->err;

    kvi_buf_deinit(&object);
    return err;
}

/** Delivers the knowledge of node 2 that the nodes of a bit set have reported; bit 0 is node 1. */
static inline void hear_reports(uint16_t nodes, uint64_t generation)
{
    uint8_t known[2];
    kvi_wire_message m = {.kind = KVI_WIRE_HOLDERS};

    kvi_put_u16(known, nodes);
    m.u.holders = (kvi_wire_holders){.epoch = kvi_ring_epoch(ring()),
                                     .generation = generation,
                                     .known = kvi_slice_of(known, sizeof known)};
    kvt_receive(t.r, 2, &m);
}

#endif
