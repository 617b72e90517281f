/*
 * See fake_effects.h. This file makes the rings.
 */
#include "support/fake_effects.h"
#include "system/base/check.h"

void kvt_effects_set_ring(kvt_effects *e, kvi_ring *ring)
{
    kvi_ring_free((kvi_ring *)(uintptr_t)e->cluster.ring);
    e->cluster.ring = ring;
}

kvi_ring *kvt_ring_new(const kvi_mem *mem, uint32_t nodes, unsigned bits, kvi_ring_policy policy)
{
    kvi_ring_params params;
    kvi_ring *ring = NULL, *next = NULL;

    memset(&params, 0, sizeof params);
    params.uuid[0] = 1;
    params.token_seed = 7;
    params.secret[0] = 1;
    params.secret[1] = 2;
    params.bits = (uint8_t)bits;
    params.policy = policy;
    params.first.weight = 1;
    params.first.zone = "";
    params.first.address = "1";
    params.first.node_id = 1;
    KVI_ASSERT(kvi_ring_create(mem, &params, &ring) == KV_OK);
    for (uint32_t i = 2; i <= nodes; i++) {
        kvi_ring_member member = params.first;

        member.node_id = i;
        KVI_ASSERT(kvi_ring_join(ring, &member, &next) == KV_OK && next);
        kvi_ring_free(ring);
        ring = next;
    }
    return ring;
}

void kvt_effects_ring(kvt_effects *e, uint32_t nodes, unsigned bits, uint8_t n)
{
    const kvi_ring_policy policy = {.n = n, .r = 1, .w = 1, .mode = KV_AP, .conflict = 1};
    kvi_ring *ring = kvt_ring_new(&e->mem, nodes, bits, policy), *next = NULL;

    KVI_ASSERT(kvi_ring_serve(ring, &next) == KV_OK && next);
    kvi_ring_free(ring);
    kvt_effects_set_ring(e, next);
}
