/*
 * lib/cluster/node/saved_state.c: a node that opens has the generations of its last session.
 */
#include "cluster/replica/stored/key.h"
#include "support/nodes.h"
#include "support/receive.h"

/* A read around damage finds an older record, or none. */
Test(node_saved_state, a_generation_outlives_its_record_or_its_copy)
{
    static const uint8_t older[1 + 8] = {KVI_GENERATION_FORMAT, 1};
    nodes *n = nodes_form(2);
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION};
    kvi_buf key;

    kvi_buf_init(&key, &n->mem);
    m.u.generation.range = kvi_ring_range(kvi_node_ring(n->m[0].node), 0);
    for (unsigned copy = 0; copy < 2; copy++) {
        m.u.generation.generation = 5 + copy;
        kvt_receive(n->m[0].node->replication, kvi_node_id(n->m[1].node), &m);
        nodes_run(n, 10);
        OK((copy ? kvi_key_generation_copy : kvi_key_generation)(&key, m.u.generation.range));
        nodes_put(&n->m[0], kvi_buf_slice(&key), kvi_slice_of(older, sizeof older));
        nodes_close(n, 0);
        nodes_open(n, 0);
        cr_assert_eq(kvi_generations_own(&n->m[0].node->replication->replica.generations, 0),
                     5 + copy);
    }
    kvi_buf_deinit(&key);
    nodes_end(n);
}
