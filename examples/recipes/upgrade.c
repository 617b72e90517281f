/*
 * A rolling upgrade: the nodes restart one after the other, and no request fails. The next node
 * stops only when the last one is back and has the writes that it missed. In a real upgrade, the
 * host restarts with the new library between kv_close() and kv_open().
 */
#include <stdio.h>

#include "recipe.h"

#define NODES 3

static const char *const disks[NODES] = {"disk-0", "disk-1", "disk-2"};
static const char *addresses[NODES];
static kv *nodes[NODES];

static void start(unsigned i)
{
    kv_options o = recipe_node(addresses[i], i == 0 ? NULL : addresses);

    MUST(kv_open(disks[i], &o, &nodes[i]));
}

/* Every node must see all members alive, and must have delivered its hints. */
static void await_all(void)
{
    for (unsigned i = 0; i < NODES; i++)
        recipe_await_members(nodes[i], NODES);
}

int main(void)
{
    recipe_begin();
    for (unsigned i = 0; i < NODES; i++) {
        addresses[i] = recipe_address();
        start(i);
    }
    await_all();
    for (unsigned i = 0; i < NODES; i++) {
        MUST(kv_close(nodes[i])); /* not kv_leave(): the node keeps its place and its data */
        recipe_put_players(nodes[(i + 1) % NODES], disks[i]);
        start(i);
        await_all();
        recipe_expect_players(nodes[i], disks[i]);
        printf("node %u is back with libkv %s\n", i, kv_version());
    }
    for (unsigned i = 0; i < NODES; i++)
        MUST(kv_close(nodes[i]));
    return 0;
}
