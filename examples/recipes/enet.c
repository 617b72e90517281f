/*
 * Checks the transport of enet_transport.c, then runs a cluster over it. The check needs libkvsim
 * instead of libkv.
 */
#include <kv_sim.h>
#include <stdio.h>

#include "enet_transport.h"
#include "recipe.h"

#define NODES KV_TRANSPORT_CHECK_ENDPOINTS

static enet_end ends[NODES];
static const char *addresses[NODES];

static int make(void *user, unsigned index, kv_transport *out)
{
    (void)user;
    enet_end_transport(&ends[index], out);
    return KV_OK;
}

static void check_transport(void)
{
    kv_transport_check_config config = KV_TRANSPORT_CHECK_CONFIG_INIT;

    config.make = make;
    config.invalid = "no port";
    config.slack_ms = 1000; /* for a busy machine */
    for (unsigned i = 0; i < NODES; i++)
        config.addresses[i] = addresses[i];
    MUST(kv_transport_check(&config));
}

int main(void)
{
    kv *nodes[NODES];

    EXPECT(enet_initialize() == 0);
    for (unsigned i = 0; i < NODES; i++)
        addresses[i] = recipe_address();
    check_transport();

    for (unsigned i = 0; i < NODES; i++) {
        kv_options o = recipe_node(addresses[i], i == 0 ? NULL : addresses);
        kv_transport transport = KV_TRANSPORT_INIT;

        enet_end_transport(&ends[i], &transport);
        o.transport = &transport;
        o.flags = KV_TRUSTED_NETWORK;
        o.cluster_key = (kv_slice){NULL, 0}; /* only the default transport has one */
        MUST(kv_open(NULL, &o, &nodes[i]));
    }
    recipe_put_players(nodes[0], "sent by ENet");
    recipe_expect_players(nodes[2], "sent by ENet");
    puts("three nodes replicate over ENet");
    for (unsigned i = 0; i < NODES; i++)
        MUST(kv_close(nodes[i]));
    enet_deinitialize();
    return 0;
}
