/* lib/cluster/peers/neighbours.c: the neighbours that a ring document gives to each member. */
#include "cluster/peers/neighbours.h"

#include <criterion/criterion.h>
#include <stdlib.h>

#include "support/check.h"

#define MEMBERS 120u /* their ids are 1 to MEMBERS */

typedef struct graph {
    bool linked[MEMBERS + 1][MEMBERS + 1];
    unsigned watchers[MEMBERS + 1], wards[MEMBERS + 2];
    bool reached[MEMBERS + 1];
} graph;

static void replace(kvi_ring **ring, kvi_ring *next)
{
    kvi_ring_free(*ring);
    *ring = next;
}

/* Makes a ring in which the first `owners` members have weight, and every `lost`-th one is lost. */
static kvi_ring *ring_of(const kvi_mem *mem, unsigned owners, unsigned lost)
{
    const kvi_ring_params params = {
        .bits = 11,
        .first = {.node_id = 1, .weight = 1, .zone = "", .address = "a"},
        .policy = {.n = 3, .r = 2, .w = 2}};
    kvi_ring *ring, *next;

    OK(kvi_ring_create(mem, &params, &ring));
    for (unsigned id = 2; id <= MEMBERS; id++) {
        const kvi_ring_member member = {
            .node_id = id, .weight = id <= owners, .zone = "", .address = "a"};

        OK(kvi_ring_join(ring, &member, &next));
        replace(&ring, next);
    }
    for (unsigned id = lost; id <= MEMBERS; id += lost) {
        OK(kvi_ring_mark_lost(ring, id, &next));
        replace(&ring, next);
    }
    return ring;
}

static void reach(graph *g, unsigned id)
{
    g->reached[id] = true;
    for (unsigned other = 1; other <= MEMBERS; other++)
        if (g->linked[id][other] && !g->reached[other])
            reach(g, other);
}

static void check(unsigned owners, unsigned lost)
{
    graph *g = calloc(1, sizeof *g);
    kvi_mem mem;
    kvi_ring *ring;

    cr_assert(g != NULL);
    kvi_mem_init(&mem, NULL);
    ring = ring_of(&mem, owners, lost);
    for (unsigned id = 1; id <= MEMBERS + 1; id++) { /* the last one is no member */
        kvi_gossip_neighbour *list;
        uint32_t count;

        OK(kvi_neighbours_find(&mem, ring, id, &list, &count));
        cr_assert_leq(count, id > MEMBERS ? 0 : 48, "node %u has %u neighbours", id, count);
        for (uint32_t i = 0; i < count; i++) {
            g->linked[id][list[i].node] = true;
            g->watchers[list[i].node] += list[i].ward;
            g->wards[id] += list[i].ward;
        }
        kvi_mem_free(&mem, list);
    }
    reach(g, 1);
    for (unsigned id = 1; id <= MEMBERS; id++) {
        bool takes_part = id % lost != 0;

        cr_assert_eq(g->watchers[id], takes_part, "node %u is the ward of %u", id, g->watchers[id]);
        cr_assert_eq(g->reached[id], takes_part, "node %u", id);
        cr_assert_leq(g->wards[id], 3, "node %u has %u wards", id, g->wards[id]);
        cr_assert_not(g->linked[id][id]);
        for (unsigned other = 1; other <= MEMBERS; other++)
            cr_assert_eq(g->linked[id][other], g->linked[other][id], "%u and %u", id, other);
    }
    kvi_ring_free(ring);
    free(g);
}

Test(peers_neighbours, they_are_mutual_few_and_connect_all_members)
{
    static const unsigned owners[] = {1, 2, 3, MEMBERS / 2, MEMBERS};

    for (size_t i = 0; i < sizeof owners / sizeof *owners; i++) {
        check(owners[i], MEMBERS + 1);
        check(owners[i], 3);
    }
}
