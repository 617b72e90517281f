/*
 * See fake_effects.h. This file answers questions about other nodes.
 */
#include "support/fake_effects.h"
#include "system/base/check.h"

static bool reachable(void *user, uint64_t node)
{
    const kvt_effects *e = user;

    for (uint32_t i = 0; i < e->unreachable_count; i++) {
        if (e->unreachable[i] == node)
            return false;
    }
    return true;
}

void kvt_effects_reachable(kvt_effects *e, uint64_t node, bool is)
{
    if (reachable(e, node) == is)
        return;
    if (!is) {
        KVI_ASSERT(e->unreachable_count < KVT_NODES_MAX);
        e->unreachable[e->unreachable_count++] = node;
        return;
    }
    for (uint32_t i = 0; i < e->unreachable_count; i++) {
        if (e->unreachable[i] == node)
            e->unreachable[i] = e->unreachable[--e->unreachable_count];
    }
}

static bool dead(void *user, uint64_t node)
{
    (void)user, (void)node;
    return false;
}

static uint64_t round_trip_ns(void *user, uint64_t node)
{
    (void)user, (void)node;
    return 0;
}

static bool in_transit(void *user, uint64_t node, uint64_t id)
{
    (void)user, (void)node, (void)id;
    return false;
}

static void want_member(void *user, uint64_t node)
{
    (void)user, (void)node;
}

static uint64_t session_id_of(void *user, uint64_t node)
{
    (void)user;
    return 100 + node;
}

static void want_serving(void *user)
{
    (void)user;
}

void kvt_effects_know(kvt_effects *e)
{
    kvi_cluster *c = &e->cluster;

    c->user = e;
    c->reachable = reachable;
    c->dead = dead;
    c->round_trip_ns = round_trip_ns;
    c->in_transit = in_transit;
    c->want_member = want_member;
    c->session_id_of = session_id_of;
    c->want_serving = want_serving;
}
