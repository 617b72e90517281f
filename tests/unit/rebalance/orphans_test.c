/*
 * The cost of the search for orphaned data. That it loses nothing: incoming_test.c.
 */
#include "rebalance/orphans.h"

#include <criterion/criterion.h>

#include "unit/rebalance/plant.h"

Test(rebalance_orphans, waiting_for_a_member_costs_no_scans)
{
    unsigned donor = 0, away;
    uint64_t read_ns;
    kvt_change c;

    kvt_change_begin(&c, 5, 4, 2);
    while (kvt_change_owns(&c, KVT_AFTER, "key1", donor))
        donor++;
    away = (donor + 1) % 4;
    plant(&c, "key1", 1u << donor);
    kvt_cluster_crash(c.cl, away);
    kvt_cluster_notice(c.cl, donor);
    for (unsigned i = 0; i < 4; i++)
        if (i != away)
            kvt_change_adopt(&c, i, KVT_AFTER);
    kvt_cluster_run_ns(c.cl, 5 * SECOND);
    read_ns = c.cl->nodes[donor].r->orphans.read_began_ns;
    kvt_cluster_run_ns(c.cl, 20 * SECOND);
    cr_assert(has_key(&c, donor, "key1"));
    cr_assert_eq(c.cl->nodes[donor].r->orphans.read_began_ns, read_ns, "the scan has begun again");
    kvt_change_end(&c);
}
