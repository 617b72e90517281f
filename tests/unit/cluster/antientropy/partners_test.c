/* lib/cluster/antientropy/partners.c: the nodes with which node 1 compares its replicas. */
#include "cluster/antientropy/partners.h"

#include "unit/cluster/replica/one_replica.h"

#define LARGE 100u
#define BITS  11u

static void begin(uint32_t nodes)
{
    kvt_replica_start(&t, 1);
    kvt_replica_close(&t);
    kvt_effects_ring(&t.fx, nodes, BITS, 3);
    t.config.sync_period_ns = 3600 * KVT_SECOND; /* no exchange during the test */
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvi_replication_tick(t.r);
    kvt_effects_run(&t.fx);
    cr_assert_gt(t.r->trees.count, 0);
}

/* Returns in how many of KVI_PARTNERS_RARE_ROUNDS rounds a node is a partner. */
static unsigned rounds_with(uint64_t node)
{
    unsigned rounds = 0;

    for (uint64_t round = 0; round < KVI_PARTNERS_RARE_ROUNDS; round++)
        rounds += kvi_partners_next(&t.r->trees, node - 1, round) == node;
    return rounds;
}

Test(antientropy_partners, in_a_small_ring_all_replicas_meet_in_every_round, .fini = end)
{
    begin(KVI_PARTNERS_ALL_MAX);
    for (uint64_t node = 2; node <= KVI_PARTNERS_ALL_MAX; node++) {
        bool shares = kvi_trees_compares_any(&t.r->trees, node);

        cr_assert_eq(rounds_with(node), shares ? KVI_PARTNERS_RARE_ROUNDS : 0);
    }
}

Test(antientropy_partners, in_a_large_ring_the_reachable_replicas_form_a_chain, .fini = end)
{
    unsigned rare = 0;

    begin(LARGE);
    for (uint32_t p = 0; p < 1u << BITS; p++) {
        uint64_t list[3], far;

        cr_assert_eq(kvi_ring_walk(t.fx.cluster.ring, p, 3, list, 3), 3);
        if (list[0] != 1 && list[2] != 1)
            continue;
        far = list[0] == 1 ? list[2] : list[0];
        cr_assert_eq(rounds_with(list[1]), KVI_PARTNERS_RARE_ROUNDS);
        cr_assert_geq(rounds_with(far), 1, "two replicas are never compared");
        rare += rounds_with(far) == 1;
        kvt_effects_reachable(&t.fx, list[1], false);
        cr_assert_eq(rounds_with(list[1]), 0);
        cr_assert_eq(rounds_with(far), KVI_PARTNERS_RARE_ROUNDS, "the chain is broken");
        kvt_effects_reachable(&t.fx, list[1], true);
    }
    cr_assert_gt(rare, 0);
}
