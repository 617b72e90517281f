/*
 * lib/cluster/node/ballot_bound.c: a session refuses the ballots that the one before may have
 * promised without a sync, and the other nodes go on above them.
 */
#include "cluster/replica/acceptor/ballot_floor.h"
#include "support/nodes.h"

static void ended(kvi_request *r)
{
    r->done = NULL;
}

static void put(nodes *n, unsigned at)
{
    kvi_request r = {.call = KVI_REQUEST_PUT,
                     .space = KVI_RING_SPACE_DEFAULT,
                     .timeout_ns = 5000 * MS,
                     .key = {"key", 3},
                     .done = ended};

    kvi_buf_init(&r.object, &n->mem);
    kvi_buf_init(&r.sealed, &n->mem);
    kvi_node_begin(n->m[at].node, &r);
    while (r.done)
        nodes_run(n, 1);
    cr_assert_eq(r.err, KV_OK, "%s", r.detail);
    kvi_buf_deinit(&r.object);
    kvi_buf_deinit(&r.sealed);
    nodes_run(n, 50);
}

Test(node_ballot_bound, is_the_floor_of_the_next_session)
{
    nodes *n = nodes_begin(3);

    n->policy.mode = KV_STRONG;
    for (unsigned i = 0; i < 3; i++)
        nodes_open(n, i);
    nodes_run(n, 3000);
    for (uint32_t floor = 0; floor < 4 * KVI_BALLOT_FLOOR_STEP; floor += KVI_BALLOT_FLOOR_STEP) {
        unsigned i = floor / KVI_BALLOT_FLOOR_STEP % 3;

        put(n, i); /* the node may learn the floor only from the last answer */
        put(n, (i + 1) % 3);
        for (unsigned k = 0; k < 3; k++)
            cr_assert_eq(n->m[k].node->cluster.ballots.highest, floor, "node %u", k);
        put(n, i);
        cr_assert_eq(n->m[i].node->cluster.ballots.bound, floor + KVI_BALLOT_FLOOR_STEP);
        nodes_close(n, i);
        nodes_open(n, i);
        cr_assert_eq(n->m[i].node->cluster.ballots.own, floor + KVI_BALLOT_FLOOR_STEP,
                     "the floor is not the bound of the session before");
        nodes_run(n, 1000);
    }
    nodes_end(n);
}
