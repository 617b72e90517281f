/* lib/cluster/membership/bootstrap.c: when a member of an unused cluster moves to another
 * cluster. */
#include "cluster/decisions/impl.h"
#include "cluster/membership/impl.h"
#include "cluster/replica/stored/key.h"
#include "support/nodes.h"

static const uint8_t FIRST[KVI_WIRE_UUID_LEN] = {0};
static const uint8_t LAST[KVI_WIRE_UUID_LEN] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff};

/* Offers a node the ring document of another cluster, which includes that node as a member. */
static void offer(nodes *n, unsigned i, const uint8_t uuid[KVI_WIRE_UUID_LEN])
{
    const kvi_ring_member member = {
        .node_id = n->m[i].identity.node_id, .weight = 100, .address = n->m[i].name, .zone = ""};
    kvi_ring_params p = {.token_seed = 1,
                         .bits = 7,
                         .first = {.node_id = 77, .weight = 100, .address = "m9", .zone = ""},
                         .policy = n->policy};
    kvi_ring *alone, *both;
    kvi_buf bytes;

    memcpy(p.uuid, uuid, sizeof p.uuid);
    OK(kvi_ring_create(&n->mem, &p, &alone));
    OK(kvi_ring_join(alone, &member, &both));
    kvi_buf_init(&bytes, &n->mem);
    OK(kvi_ring_encode(both, &bytes));
    kvi_adopt_encoded(&n->m[i].node->membership, kvi_buf_slice(&bytes));
    kvi_timers_invalidate(&n->m[i].node->cluster);
    nodes_run(n, 5);
    kvi_buf_deinit(&bytes);
    kvi_ring_free(both);
    kvi_ring_free(alone);
}

static bool is_of(const nodes *n, unsigned i, const uint8_t uuid[KVI_WIRE_UUID_LEN])
{
    return memcmp(kvi_ring_uuid(kvi_node_ring(n->m[i].node)), uuid, KVI_WIRE_UUID_LEN) == 0;
}

Test(membership_bootstrap, a_member_moves_to_a_cluster_that_comes_before_its_own)
{
    nodes *n = nodes_form(3);

    offer(n, 1, LAST);
    cr_assert_not(is_of(n, 1, LAST));
    offer(n, 1, FIRST);
    cr_assert(is_of(n, 1, FIRST));
    nodes_end(n);
}

Test(membership_bootstrap, a_cluster_that_was_used_is_never_left)
{
    nodes *n = nodes_form(3);

    kvi_node_want_serving(n->m[0].node);
    nodes_run(n, 500);
    offer(n, 1, FIRST);
    cr_assert_not(is_of(n, 1, FIRST));
    nodes_end(n);
}

/* The node has data, but has not learned yet that its cluster is in use. */
Test(membership_bootstrap, a_node_with_data_stays)
{
    nodes *n = nodes_form(3);
    kvi_buf key;

    kvi_buf_init(&key, &n->mem);
    OK(kvi_key_data(&key, KVI_RING_SPACE_DEFAULT, 5, kvi_slice_of("key", 3)));
    nodes_put(&n->m[1], kvi_buf_slice(&key), kvi_slice_of("value", 5));
    offer(n, 1, FIRST);
    cr_assert_not(is_of(n, 1, FIRST), "acknowledged data is left behind");
    kvi_buf_deinit(&key);
    nodes_end(n);
}

/* A node that moves to another cluster drops its vote. Otherwise it would propose the document that
 * it accepted last to the voters of the new cluster. */
Test(membership_bootstrap, votes_are_of_one_cluster)
{
    nodes *n = nodes_begin(4);
    unsigned voter = 0;

    for (unsigned i = 0; i < 4; i++) { /* three voters decide on the last one */
        nodes_open(n, i);
        nodes_run(n, 500);
    }
    while (n->m[voter].node->decisions.voted.len == 0)
        cr_assert_lt(++voter, 4, "nobody has voted");
    offer(n, voter, FIRST);
    cr_assert(is_of(n, voter, FIRST));
    cr_assert_eq(n->m[voter].node->decisions.voted.len, 0);
    nodes_close(n, voter);
    nodes_open(n, voter);
    cr_assert(is_of(n, voter, FIRST));
    cr_assert_eq(n->m[voter].node->decisions.voted.len, 0, "a vote came back from the disk");
    nodes_end(n);
}

/* Opens a node that creates a cluster unless its seed is in one. seed NULL: it has none. */
static void open_creator_with(nodes *n, unsigned i, const char *seed)
{
    kvi_node_config config;

    nodes_open_engine(&n->m[i]);
    nodes_identify(&n->m[i]);
    config = nodes_config(n, i);
    config.create = true;
    config.seeds = &seed;
    config.seed_count = seed ? 1 : 0;
    OK(kvi_node_open(&config, &n->m[i].node));
}

static void open_creator(nodes *n, unsigned i)
{
    open_creator_with(n, i, i == 0 ? NULL : "m0");
}

/* Node 0 has no seeds, so it never asks the others by itself. The cluster of the node with the
 * smallest id remains, which is another node in some of the draws. */
Test(membership_bootstrap, a_creator_joins_one_that_has_no_seeds)
{
    for (uint64_t draw = 1; draw <= 4; draw++) {
        nodes *n = nodes_begin_drawn(3, draw);

        for (unsigned i = 0; i < n->count; i++)
            open_creator(n, i);
        nodes_run(n, 20000);
        for (unsigned i = 0; i < n->count; i++)
            cr_assert_eq(kvi_ring_weighted(kvi_node_ring(n->m[i].node)), n->count,
                         "draw %u: node %u is in another cluster", (unsigned)draw, i);
        nodes_end(n);
    }
}

/* The node is due to ask its seeds, but waits for the document of a cluster that has let it in. */
Test(membership_bootstrap, a_creator_rests_while_it_writes_a_document)
{
    nodes *n = nodes_begin(2);
    kvi_ring_member member = {.weight = 100, .zone = "", .address = "m1"};
    kvi_node *node;
    kvi_ring *ring;

    open_creator(n, 0);
    nodes_run(n, 100);
    open_creator(n, 1);
    node = n->m[1].node;
    kvi_node_update_time(node);
    member.node_id = node->cluster.self;
    OK(kvi_ring_join(kvi_node_ring(n->m[0].node), &member, &ring));
    cr_assert(kvi_document_write(&node->membership, ring));
    kvi_timers_invalidate(&node->cluster);
    kvi_node_step(node, 0, 1);
    cr_assert_not_null(node->local.next);
    cr_assert_gt(kvi_timers_due(&node->membership.timers), node->cluster.now_ns);
    nodes_close(n, 1); /* its document uses the memory of node 0 */
    nodes_end(n);
}

/* Node 3 is a client of node 0, which may switch to the cluster of node 1 or 2. */
Test(membership_bootstrap, a_client_follows_its_node_to_another_cluster)
{
    for (uint64_t draw = 1; draw <= 4; draw++) {
        nodes *n = nodes_begin_drawn(4, draw);

        open_creator(n, 0);
        OK(nodes_open_as(n, 3, 0));
        nodes_run(n, 1000);
        cr_assert(n->m[3].node->cluster.outside);
        n->net.cuts[1 * 4 + 0] = n->net.cuts[2 * 4 + 0] = true; /* so they create clusters */
        open_creator(n, 1);
        open_creator(n, 2);
        nodes_run(n, 4000);
        n->net.cuts[1 * 4 + 0] = n->net.cuts[2 * 4 + 0] = false;
        nodes_run(n, 20000);
        cr_assert(is_of(n, 3, kvi_ring_uuid(kvi_node_ring(n->m[0].node))),
                  "draw %u: the client has lost its cluster", (unsigned)draw);
        nodes_end(n);
    }
}

/* Nodes 2 and 3 create clusters, and ask node 1 again and again. So node 1 would wait forever. */
Test(membership_bootstrap, a_node_that_waits_for_creators_joins_them)
{
    nodes *n = nodes_begin_drawn(4, 4);

    open_creator_with(n, 0, NULL);
    open_creator_with(n, 1, "m0");
    nodes_run(n, 1500);
    open_creator_with(n, 2, "m1");
    nodes_run(n, 1500);
    open_creator_with(n, 3, "m1");
    for (unsigned i = 1; i < n->count; i++)
        cr_assert_lt(n->m[i].identity.node_id, n->m[i - 1].identity.node_id, "choose another draw");
    nodes_run(n, 20000);
    for (unsigned i = 0; i < n->count; i++)
        cr_assert(kvi_node_ring(n->m[i].node) &&
                      kvi_ring_weighted(kvi_node_ring(n->m[i].node)) == n->count,
                  "node %u is not in the cluster of the others", i);
    nodes_end(n);
}
