/*
 * Backup and restore of a cluster. Each node makes a checkpoint of its own replicas while it
 * serves. After all disks are lost, the checkpoints continue as the nodes that they were made from.
 */
#include <stdio.h>

#include "recipe.h"

#define NODES 3

static const char *const disks[NODES] = {"disk-0", "disk-1", "disk-2"};
static const char *const backups[NODES] = {"backup-0", "backup-1", "backup-2"};
static const char *addresses[NODES];
static kv *nodes[NODES];

static void open_all(const char *const paths[NODES], uint32_t flags)
{
    for (unsigned i = 0; i < NODES; i++) {
        kv_options o = recipe_node(addresses[i], i == 0 ? NULL : addresses);

        o.flags = flags;
        MUST(kv_open(paths[i], &o, &nodes[i]));
    }
    for (unsigned i = 0; i < NODES; i++)
        recipe_await_members(nodes[i], NODES);
}

int main(void)
{
    recipe_begin();
    for (unsigned i = 0; i < NODES; i++)
        addresses[i] = recipe_address();
    open_all(disks, 0);
    recipe_put_players(nodes[0], "in the backup");

    /* A checkpoint shares its files with the store. Copy it to another machine afterwards. */
    for (unsigned i = 0; i < NODES; i++)
        MUST(kv_checkpoint(nodes[i], backups[i]));
    recipe_put_players(nodes[0], "too late");

    for (unsigned i = 0; i < NODES; i++) {
        MUST(kv_close(nodes[i]));
        MUST(kv_remove(disks[i]));
    }

    open_all(backups, KV_RESTORED | KV_MUST_EXIST); /* KV_RESTORED only this once */
    recipe_expect_players(nodes[1], "in the backup");
    puts("the cluster continues from its backups");
    for (unsigned i = 0; i < NODES; i++)
        MUST(kv_close(nodes[i]));
    return 0;
}
