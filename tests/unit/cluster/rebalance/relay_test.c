/* Requests for relayed comparisons (rebalance/relay.c). Whole plans: incoming_test.c. */
#include "cluster/rebalance/relay.h"

#include "cluster/node/replication.h"
#include "support/replica.h"

/* A node without links to very many owners needs more pairs than it remembers. */
Test(rebalance_relay, the_oldest_pair_gives_way_to_a_new_one)
{
    const uint64_t by = 2, first = 100, last = first + KVI_RELAY_PAIRS;
    kvt_replica t;
    kvi_relay *relay;

    kvt_replica_start(&t, 1);
    relay = &t.r->relay;
    for (uint64_t owner = first; owner <= last; owner++) {
        const kvt_sent *sent;

        kvi_relay_ask(relay, 1, owner, &by, 1);
        sent = kvt_effects_last(&t.fx, by, KVI_WIRE_COMPARE);
        cr_assert(sent && sent->m.u.compare.node == owner, "no other owner is asked");
        cr_assert(kvi_relay_answered(relay, by, &(kvi_wire_compared){sent->m.u.compare.id, KV_OK}));
        cr_assert(kvi_relay_has(relay, 1, owner, by));
    }
    cr_assert(!kvi_relay_has(relay, 1, first, by));
    cr_assert(kvi_relay_has(relay, 1, first + 1, by));
    kvt_replica_end(&t);
}
