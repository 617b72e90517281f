/* See receive.h. */
#include "support/receive.h"

#include "cluster/node/handlers.h"
#include "cluster/node/impl.h"

void kvt_receive(kvi_replication *r, uint64_t from, const kvi_wire_message *m)
{
    /* A node that has only these modules, no peers, and no watermarks to save. */
    static thread_local kvi_node n;
    kvi_sender sender = {.node = from, .address = "", .standing = KVI_WIRE_FROM_MEMBER};

    n.replication = r;
    n.local.cluster = r->replica.cluster;
    n.local.peers = &n.peers;
    n.watermarks.save_ns = UINT64_MAX;
    kvi_node_handle(&n, &sender, m);
}
