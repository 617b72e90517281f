/* How a node without requests learns that its donor is overloaded (port/background.h, 4). */
#include "cluster/port/background.h"
#include "support/nodes.h"

static void repaired(kvi_repair *repair)
{
    cr_assert_eq(repair->err, KV_OK);
}

Test(node_crowd, congested_donor_makes_its_receiver_yield)
{
    nodes *n = nodes_form(3);
    kvi_node *donor = n->m[0].node, *receiver = n->m[1].node;
    kvi_repair repair = {.timeout_ns = KVI_SECOND_NS, .done = repaired};

    kvi_node_want_serving(donor);
    nodes_run(n, 3000);
    donor->cluster.load.used_until_ns = donor->cluster.load.crowded_until_ns = UINT64_MAX;
    donor->peers.long_queue_until_ns = donor->cluster.load.queued_until_ns = UINT64_MAX;
    cr_assert_not(kvi_background_yields(&receiver->cluster));
    OK(kvi_repair_begin(&receiver->replication->exchange, &repair));
    nodes_run(n, 2000);
    cr_assert(kvi_background_yields(&receiver->cluster), "it forgets that within a pause");
    nodes_end(n);
}
