/*
 * Nodes in containers, which get other addresses at each start. A node's identity is in its
 * directory, so each container needs a volume, and seeds that lead to the others. In a real cluster
 * the seed is one host name for all nodes.
 */
#include <stdio.h>

#include "recipe.h"

#define NODES 3

static void start_all(kv *nodes[NODES])
{
    static const char *const volumes[NODES] = {"volume-0", "volume-1", "volume-2"};
    const char *addresses[NODES];

    for (unsigned i = 0; i < NODES; i++)
        addresses[i] = recipe_address();
    for (unsigned i = 0; i < NODES; i++) {
        kv_options o = recipe_node(addresses[i], NULL);

        /* These options are right for every start. A node that has data ignores `start`, and one
         * that has lost it creates no second cluster as long as a seed answers. */
        o.start = i == 0 ? KV_CREATE : KV_JOIN;
        o.seeds = addresses;
        o.seed_count = NODES;
        MUST(kv_open(volumes[i], &o, &nodes[i]));
    }
    for (unsigned i = 0; i < NODES; i++)
        recipe_await_members(nodes[i], NODES);
}

static void stop_all(kv *nodes[NODES])
{
    for (unsigned i = 0; i < NODES; i++)
        MUST(kv_close(nodes[i]));
}

int main(void)
{
    kv *nodes[NODES];

    recipe_begin();
    start_all(nodes);
    recipe_put_players(nodes[0], "before the restart");
    stop_all(nodes);

    start_all(nodes);
    recipe_expect_players(nodes[2], "before the restart");
    puts("the same three nodes serve at new addresses");
    stop_all(nodes);
    return 0;
}
