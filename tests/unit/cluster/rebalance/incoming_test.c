/*
 * A cluster whose ring changes while it serves, document by document. Each node adopts a document
 * at its own time. Acknowledged writes are found wherever reads go, and former owners delete their
 * data only when all other owners have it.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/antientropy/trees.h"
#include "cluster/rebalance/orphans.h"
#include "unit/cluster/rebalance/plant.h"

#define KEYS 40u

static unsigned written[KEYS]; /* number of writes to each key */

static void use(kvt_change *c, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        unsigned k = (unsigned)kvt_rng_below(&c->cl->rng, KEYS);
        unsigned node = (unsigned)kvt_rng_below(&c->cl->rng, c->cl->count);
        char key[16], value[16];
        cl_request q;

        if (!c->cl->nodes[node].up)
            continue;
        snprintf(key, sizeof key, "key%u", k);
        snprintf(value, sizeof value, "v%u", written[k]);
        if (written[k] > 0)
            cr_assert_eq(kvt_change_get(c, node, key, value, 0), 1, "%s has lost %s", key, value);
        snprintf(value, sizeof value, "v%u", ++written[k]);
        OK(kvt_change_put(c, (node + 1) % c->cl->count, key, value, KV_OVERWRITE, &q));
    }
}

/* The nodes adopt the next document one after the other, while clients use the cluster. */
static void change_to(kvt_change *c, enum kvt_stage stage)
{
    unsigned first = (unsigned)kvt_rng_below(&c->cl->rng, c->cl->count);

    for (unsigned i = 0; i < c->cl->count; i++) {
        kvt_change_adopt(c, (first + i) % c->cl->count, stage);
        use(c, 5);
    }
}

static bool all_moved(const kvt_change *c)
{
    for (unsigned i = 0; i < c->cl->count; i++) {
        kvi_rebalance_progress moved;

        kvi_replication_rebalance_progress(c->cl->nodes[i].r, &moved);
        if (!moved.complete)
            return false;
    }
    return true;
}

/* Runs until all incoming partitions are complete. uses: client requests between two checks. */
static void take_over(kvt_change *c, bool crashes, unsigned uses)
{
    cr_assert(!all_moved(c));
    for (unsigned i = 0; !all_moved(c); i++) {
        cr_assert_lt(i, 3000, "nobody takes over");
        for (unsigned k = 0; k < c->cl->count; k++)
            kvi_incoming_start(&c->cl->nodes[k].r->incoming);
        kvt_cluster_run_ns(c->cl, SECOND / 50);
        if (crashes && i == 3) {
            kvt_cluster_crash(c->cl, c->newcomer);
            kvt_cluster_reopen(c->cl, c->newcomer);
            for (unsigned k = 0; k < c->cl->count; k++)
                kvt_cluster_notice(c->cl, k);
        }
        use(c, uses);
    }
}

static unsigned orphans(const kvt_change *c)
{
    unsigned found = 0;

    for (unsigned k = 0; k < KEYS; k++) {
        char key[16];
        kvi_object o;

        snprintf(key, sizeof key, "key%u", k);
        for (unsigned i = 0; i < c->cl->count; i++) {
            kvi_object_init(&o, &c->cl->mem);
            found +=
                !kvt_change_owns(c, KVT_AFTER, key, i) &&
                cl_object(c->cl, i, KVI_RING_SPACE_DEFAULT, kvi_slice_of(key, strlen(key)), &o);
            kvi_object_deinit(&o);
        }
    }
    return found;
}

Test(rebalance_incoming, loses_nothing_and_leaves_nothing_behind)
{
    kvt_change c;

    for (uint64_t seed = 1; seed <= 12; seed++) {
        memset(written, 0, sizeof written);
        kvt_change_begin(&c, seed, 4 + (unsigned)(seed % 2), (uint8_t)(1 + seed % 3));
        use(&c, 100);
        change_to(&c, KVT_BEGUN);
        take_over(&c, seed % 4 == 0, 1);
        change_to(&c, KVT_TURNED);
        change_to(&c, KVT_AFTER);
        for (unsigned i = 0; i < 200 && orphans(&c) > 0; i++)
            kvt_cluster_run_ns(c.cl, SECOND);
        cr_assert_eq(orphans(&c), 0, "seed %u", (unsigned)seed);
        use(&c, 100);
        kvt_change_end(&c);
    }
}

/* Stops after the plan has turned, before any data is deleted. */
static void begin_turned(kvt_change *c)
{
    memset(written, 0, sizeof written);
    kvt_change_begin(c, 3, 4, 3);
    use(c, 200);
    kvt_change_adopt_all(c, KVT_BEGUN);
    take_over(c, false, 0);
    kvt_change_adopt_all(c, KVT_TURNED);
}

/* Without new writes, sums are enough to show that all other nodes have the data. */
Test(rebalance_incoming, data_that_all_owners_have_is_deleted_without_a_key_scan)
{
    uint64_t before;
    kvt_change c;

    begin_turned(&c);
    kvt_cluster_run_ns(c.cl, 60 * SECOND); /* differences are repaired */
    before = c.cl->delivered[KVI_WIRE_DIGESTS];
    kvt_change_adopt_all(&c, KVT_AFTER);
    cr_assert_gt(orphans(&c), 0);
    kvt_cluster_run_ns(c.cl, 10 * SECOND);
    cr_assert_eq(orphans(&c), 0);
    cr_assert_eq(c.cl->delivered[KVI_WIRE_DIGESTS], before);
    kvt_change_end(&c);
}

/* In a ring that was split, a donor does not ask each member for its document. */
Test(rebalance_incoming, after_a_split_nothing_is_deleted_until_all_have_the_document)
{
    kvi_ring *split = NULL;
    unsigned before;
    kvt_change c;

    begin_turned(&c);
    kvt_cluster_run_ns(c.cl, 60 * SECOND); /* differences are repaired */
    OK(kvi_ring_split(c.docs[KVT_AFTER], &split));
    kvi_ring_free(c.docs[KVT_AFTER]);
    c.docs[KVT_AFTER] = split;
    kvt_change_adopt_all(&c, KVT_AFTER);
    before = orphans(&c);
    kvt_cluster_run_ns(c.cl, 10 * SECOND);
    cr_assert(before > 0 && orphans(&c) == before, "data was deleted too early");
    cr_assert(c.cl->nodes[0].fx.cluster.asks_adopted_by_all);
    for (unsigned i = 0; i < c.cl->count; i++)
        c.cl->nodes[i].fx.cluster.adopted_by_all = kvi_ring_epoch(split);
    kvt_cluster_run_ns(c.cl, 10 * SECOND);
    cr_assert_eq(orphans(&c), 0);
    kvt_change_end(&c);
}

/* The newcomer cannot reach the node that has the only copy of some writes. It asks other owners to
 * compare with that node, which they can reach only later. */
Test(rebalance_incoming, data_of_an_unreachable_owner_is_relayed)
{
    unsigned owner = 3;
    char key[KEYS][16]; /* in several partitions, which are not all fetched at once */
    kvt_change c;

    kvt_change_begin(&c, 6, 4, 3);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    owner -= owner == c.newcomer;
    for (unsigned i = 0; i < KEYS; i++) {
        kvt_change_moving_key(&c, i, key[i]);
        cr_assert(kvt_change_owns(&c, KVT_BEFORE, key[i], owner));
        plant(&c, key[i], 1u << owner);
    }
    for (unsigned i = 0; i < 4; i++)
        c.cl->cut[owner][i] = c.cl->cut[i][owner] = true;
    for (unsigned i = 0; c.cl->delivered[KVI_WIRE_COMPARE] == 0; i++) {
        cr_assert_lt(i, 30, "no other owner is asked");
        for (unsigned k = 0; k < 4; k++)
            kvi_incoming_start(&c.cl->nodes[k].r->incoming);
        kvt_cluster_run_ns(c.cl, SECOND);
    }
    for (unsigned i = 0; i < 4; i++)
        c.cl->cut[owner][i] = c.cl->cut[i][owner] = i == c.newcomer;
    if (!all_moved(&c))
        take_over(&c, false, 0);
    cr_assert_gt(c.cl->delivered[KVI_WIRE_COMPARED], 0);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert(has_key(&c, c.newcomer, key[i]), "the newcomer lacks a write");
    kvt_change_end(&c);
}

/* Breaks or restores the link between the newcomer and another node. */
static void set_link(kvt_change *c, unsigned node, bool works)
{
    c->cl->cut[c->newcomer][node] = c->cl->cut[node][c->newcomer] = !works;
    kvt_cluster_notice(c->cl, c->newcomer);
}

/* Runs until another owner has compared with one that the newcomer does not reach. */
static void wait_for_relay(kvt_change *c)
{
    uint64_t before = c->cl->delivered[KVI_WIRE_COMPARED];

    for (unsigned i = 0; c->cl->delivered[KVI_WIRE_COMPARED] == before; i++) {
        cr_assert_lt(i, 3000, "no other owner has compared");
        kvi_incoming_start(&c->cl->nodes[c->newcomer].r->incoming);
        kvt_cluster_run_ns(c->cl, SECOND / 100);
    }
}

/* Node 1 compares with node 0, which the newcomer does not reach. Then the newcomer reaches node 0
 * instead of node 1, and node 0 compares with node 1. The newcomer must compare with one of
 * them. */
Test(rebalance_incoming, two_owners_do_not_replace_each_other)
{
    char key[KEYS][16];
    kvt_change c;

    kvt_change_begin(&c, 6, 4, 3);
    cr_assert_eq(c.newcomer, 3);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    for (unsigned i = 0; i < KEYS; i++) {
        kvt_change_moving_key(&c, i, key[i]);
        plant(&c, key[i], 1u << 0);
    }
    set_link(&c, 0, false);
    set_link(&c, 2, false);
    wait_for_relay(&c);
    set_link(&c, 0, true);
    set_link(&c, 1, false);
    if (!all_moved(&c))
        take_over(&c, false, 0);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert(has_key(&c, c.newcomer, key[i]), "the newcomer lacks a write");
    kvt_change_end(&c);
}

/* Data that no other node has is sent before it is deleted. */
Test(rebalance_incoming, a_donor_deletes_nothing_that_an_owner_lacks)
{
    unsigned donors = 0;
    char key[16];
    kvt_change c;

    kvt_change_begin(&c, 5, 4, 2);
    kvt_change_adopt_all(&c, KVT_AFTER);
    kvt_change_moving_key(&c, 0, key);
    for (unsigned i = 0; i < 4; i++)
        donors |= (unsigned)!kvt_change_owns(&c, KVT_AFTER, key, i) << i;
    plant(&c, key, donors);
    kvt_cluster_run_ns(c.cl, 200 * SECOND);
    cr_assert_eq(kvt_change_count(&c, KVT_AFTER, key, "only here"), 2);
    cr_assert_eq(cl_holders(c.cl, 1, kvi_slice_of(key, strlen(key)), "only here"), 2);
    kvt_change_end(&c);
}

/* The pause before the next scan depends on the cost of the last one for this node, not on the time
 * spent waiting for others. */
Test(rebalance_incoming, waiting_for_peers_does_not_delay_the_next_orphan_scan)
{
    uint64_t usual;
    kvt_change c;

    begin_turned(&c);
    usual = c.cl->delay_max_ns;
    c.cl->delay_max_ns = SECOND / 2;
    kvt_change_adopt_all(&c, KVT_AFTER);
    for (unsigned i = 0; i < 200 && orphans(&c) > 0; i++)
        kvt_cluster_run_ns(c.cl, SECOND);
    cr_assert_eq(orphans(&c), 0);
    c.cl->delay_max_ns = usual;
    plant(&c, "key1", nodes_of(&c, KVT_AFTER, "key1", false));
    cr_assert_gt(orphans(&c), 0);
    kvt_cluster_run_ns(c.cl, 2 * KVI_ORPHANS_PERIOD_NS);
    cr_assert_eq(orphans(&c), 0);
    kvt_change_end(&c);
}

Test(rebalance_incoming, data_that_had_to_stay_is_soon_sent_again)
{
    unsigned donor = 0;
    kvt_change c;

    kvt_change_begin(&c, 5, 4, 2);
    while (kvt_change_owns(&c, KVT_AFTER, "key1", donor))
        donor++;
    plant(&c, "key1", 1u << donor); /* so that the donor learns that all have the ring */
    kvt_change_adopt_all(&c, KVT_AFTER);
    kvt_cluster_run_ns(c.cl, KVI_ORPHANS_PERIOD_NS / 2);
    cr_assert(!has_key(&c, donor, "key1"));
    plant(&c, "key1", 1u << donor);
    for (unsigned i = 0; i < c.cl->count; i++)
        c.cl->cut[donor][i] = c.cl->cut[i][donor] = i != donor;
    kvt_cluster_notice(c.cl, donor);
    kvt_cluster_run_ns(c.cl, KVI_ORPHANS_PERIOD_NS / 2 + 5 * SECOND);
    cr_assert(has_key(&c, donor, "key1"));
    memset(c.cl->cut, 0, sizeof c.cl->cut);
    kvt_cluster_notice(c.cl, donor);
    kvt_cluster_run_ns(c.cl, 15 * SECOND);
    cr_assert(!has_key(&c, donor, "key1"));
    cr_assert_eq(cl_holders(c.cl, 1, kvi_slice_of("key1", 4), "only here"), 2);
    kvt_change_end(&c);
}

/* All old owners are asked, because an object may be on only one of them. */
Test(rebalance_incoming, fetches_the_data_of_every_old_owner)
{
    unsigned taken = 0;
    kvt_change c;

    kvt_change_begin(&c, 6, 5, 3);
    for (unsigned i = 0; i < 24; i++) {
        char key[16];
        unsigned owner = i % 4;

        snprintf(key, sizeof key, "key%u", i);
        while (!kvt_change_owns(&c, KVT_BEFORE, key, owner))
            owner = (owner + 1) % 4;
        plant(&c, key, 1u << owner);
    }
    kvt_change_adopt_all(&c, KVT_BEGUN);
    take_over(&c, false, 0);
    for (unsigned i = 0; i < 24; i++) {
        char key[16];
        kvi_object o;

        snprintf(key, sizeof key, "key%u", i);
        if (!kvt_change_owns(&c, KVT_AFTER, key, c.newcomer))
            continue;
        kvi_object_init(&o, &c.cl->mem);
        cr_assert(
            cl_object(c.cl, c.newcomer, KVI_RING_SPACE_DEFAULT, kvi_slice_of(key, strlen(key)), &o),
            "%s", key);
        kvi_object_deinit(&o);
        taken++;
    }
    cr_assert_gt(taken, 5);
    kvt_change_end(&c);
}

/* A leaving node has nothing that the remaining nodes lack, even if none of them gets partitions
 * from it. */
Test(rebalance_incoming, leaving_member_holds_no_only_copy)
{
    kvt_change c;
    cl_request q;

    for (unsigned nodes = 3; nodes <= 5; nodes++) {
        char key[16];

        kvt_change_begin_leave(&c, nodes, nodes, 3);
        for (unsigned i = 0; i < 10; i++) {
            snprintf(key, sizeof key, "key%u", i);
            if (i % 2)
                plant(&c, key, 1u << c.newcomer);
            else
                OK(kvt_change_put(&c, i % nodes, key, "only here", 0, &q));
        }
        kvt_change_adopt_all(&c, KVT_BEGUN);
        take_over(&c, false, 0);
        kvt_change_adopt_all(&c, KVT_TURNED);
        for (unsigned i = 0; i < c.newcomer; i++)
            kvt_change_adopt(&c, i, KVT_AFTER);
        kvt_cluster_crash(c.cl, c.newcomer);
        for (unsigned i = 0; i < c.newcomer; i++)
            kvt_cluster_notice(c.cl, i);
        for (unsigned i = 0; i < 10; i++) {
            snprintf(key, sizeof key, "key%u", i);
            cr_assert_eq(kvt_change_get(&c, i % c.newcomer, key, "only here", 0), 1, "%s of %u",
                         key, nodes);
        }
        kvt_change_end(&c);
    }
}

/* A new owner learns the generation only now. It must not take that for a collection in progress,
 * because an old owner may still have the deleted value. */
Test(rebalance_incoming, old_tombstones_are_fetched_too)
{
    char key[16], other[16];
    unsigned owners;
    kvt_change c;

    kvt_change_begin(&c, 7, 4, 3);
    kvt_change_moving_key(&c, 0, key);
    neighbour(&c, key, 0, other);
    owners = nodes_of(&c, KVT_BEFORE, key, true);
    plant_tombstone(&c, key, owners);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    plant(&c, other, 1u << c.newcomer); /* so that keys are compared, and no pages are fetched */
    for (unsigned i = 0; i < c.cl->count; i++)
        if (owners >> i & 1)
            cl_set_generation(c.cl, i, key, 5);
    take_over(&c, false, 0);
    cr_assert(has_tombstone(&c, key, c.newcomer));
    kvt_change_end(&c);
}

/* An old owner learns the generation while it compares with another one for the newcomer. */
Test(rebalance_incoming, old_tombstones_are_relayed)
{
    char key[16], other[16];
    kvt_change c;

    kvt_change_begin(&c, 7, 4, 3);
    kvt_change_moving_key(&c, 0, key);
    neighbour(&c, key, 0, other);
    plant(&c, other, 7); /* so that keys are compared, and no pages are fetched */
    plant_tombstone(&c, key, 1u << 0);
    cl_set_generation(c.cl, 0, key, 5);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    set_link(&c, 0, false);
    take_over(&c, false, 0);
    cr_assert_gt(c.cl->delivered[KVI_WIRE_COMPARED], 0);
    cr_assert(has_tombstone(&c, key, c.newcomer), "the newcomer lacks a deletion");
    kvt_change_end(&c);
}

/* Also while a tombstone collection begins: all owners have what a donor deletes. */
Test(rebalance_incoming, a_donor_sends_old_tombstones)
{
    char key[16];
    unsigned donors;
    kvt_change c;

    kvt_change_begin(&c, 5, 4, 2);
    kvt_change_adopt_all(&c, KVT_AFTER);
    kvt_change_moving_key(&c, 0, key);
    donors = nodes_of(&c, KVT_AFTER, key, false);
    plant_tombstone(&c, key, donors);
    for (unsigned at = 1; at <= 100; at++) {
        for (unsigned i = 0; i < c.cl->count; i++)
            cl_set_generation(c.cl, i, key, at);
        kvt_cluster_run_ns(c.cl, 2 * SECOND);
    }
    for (unsigned i = 0; i < c.cl->count; i++)
        cr_assert_eq(has_tombstone(&c, key, i), kvt_change_owns(&c, KVT_AFTER, key, i), "%u", i);
    kvt_change_end(&c);
}

/* A plan has begun before all members have reached the generation of a collection. There are no
 * writes, so no other node would tell the old owners. */
Test(rebalance_incoming, member_that_missed_a_generation_blocks_no_plan)
{
    char key[16];
    kvt_change c;
    cl_request q;

    kvt_change_begin(&c, 8, 4, 2);
    kvt_change_moving_key(&c, 0, key);
    OK(kvt_change_put(&c, 0, key, "value", 0, &q));
    kvt_cluster_run_ns(c.cl, SECOND);
    cl_set_generation(c.cl, c.newcomer, key, 5);
    kvt_cluster_run_ns(c.cl, SECOND);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    take_over(&c, false, 0);
    cr_assert_eq(kvt_change_count(&c, KVT_AFTER, key, "value"), 2);
    kvt_change_end(&c);
}

/* As if there were no memory for them. */
Test(rebalance_incoming, old_owners_need_no_trees)
{
    char key[16], other[16];
    kvt_change c;
    cl_request q;

    kvt_change_begin(&c, 9, 4, 2);
    for (unsigned i = 0; i < 10; i++) {
        kvt_change_moving_key(&c, i, key);
        OK(kvt_change_put(&c, 0, key, "value", 0, &q));
    }
    kvt_cluster_run_ns(c.cl, SECOND);
    for (unsigned i = 0; i < c.newcomer; i++)
        kvi_trees_stop(&c.cl->nodes[i].r->trees);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    neighbour(&c, key, 0, other);
    plant(&c, other, 1u << c.newcomer); /* there keys are compared */
    take_over(&c, false, 0);
    for (unsigned i = 0; i < 10; i++) {
        kvt_change_moving_key(&c, i, key);
        cr_assert_eq(kvt_change_count(&c, KVT_AFTER, key, "value"), 2);
    }
    kvt_change_end(&c);
}

/* Nodes are often added because the disks of the others are full. */
Test(rebalance_incoming, donors_need_no_disk_space)
{
    char key[16], other[16];
    kvt_change c;
    cl_request q;

    kvt_change_begin(&c, 9, 4, 2);
    kvt_change_moving_key(&c, 0, key);
    neighbour(&c, key, 0, other);
    OK(kvt_change_put(&c, 0, key, "value", 0, &q));
    kvt_cluster_run_ns(c.cl, SECOND);
    kvt_change_adopt_all(&c, KVT_BEGUN);
    plant(&c, other, 1u << c.newcomer); /* a write that the old owners have refused */
    for (unsigned i = 0; i < c.newcomer; i++)
        kvt_effects_fail(&c.cl->nodes[i].fx, KVT_WRITE, 0, SIZE_MAX, KV_ENOSPC);
    take_over(&c, false, 0);
    cr_assert(has_key(&c, c.newcomer, key));
    kvt_change_end(&c);
}

/* No other node is blamed for it. by_keys: the newcomer has some objects of the partition. */
static void expect_full_disk_is_reported(bool by_keys)
{
    char key[16], other[16];
    kvi_rebalance_progress moved;
    kvt_change c;

    kvt_change_begin(&c, 9, 4, 2);
    kvt_change_moving_key(&c, 0, key);
    for (unsigned i = 0; i < 4; i++) {
        neighbour(&c, key, i, other);
        plant(&c, other, nodes_of(&c, KVT_BEFORE, key, true));
    }
    kvt_change_adopt_all(&c, KVT_BEGUN);
    if (by_keys)
        plant(&c, key, 1u << c.newcomer);
    kvt_effects_fail(&c.cl->nodes[c.newcomer].fx, KVT_WRITE, 0, SIZE_MAX, KV_ENOSPC);
    kvi_incoming_start(&c.cl->nodes[c.newcomer].r->incoming);
    kvt_cluster_run_ns(c.cl, 10 * SECOND);
    kvi_replication_rebalance_progress(c.cl->nodes[c.newcomer].r, &moved);
    cr_assert(!moved.complete && moved.err == KV_ENOSPC && moved.unreached == 0, "%d, node %u",
              moved.err, (unsigned)moved.unreached);
    kvt_change_end(&c);
}

Test(rebalance_incoming, a_full_disk_of_the_newcomer_is_reported)
{
    expect_full_disk_is_reported(false);
    expect_full_disk_is_reported(true);
}

/* A node that has sent all its data and leaves would take the object with it, after the fallback
 * replica has deleted its own copy. */
Test(rebalance_incoming, no_hint_is_delivered_to_a_leaving_member)
{
    const kvi_sibling s = {.dot = {{77, 1}, 1}, .value = {"only here", 9}};
    unsigned leaver = 3, fallback_holder = 0;
    char key[16];
    kvt_change c;

    kvt_change_begin_leave(&c, 10, 4, 1);
    for (unsigned i = 0; i == 0 || !kvt_change_owns(&c, KVT_BEFORE, key, leaver); i++)
        snprintf(key, sizeof key, "key%u", i);
    while (kvt_change_owns(&c, KVT_AFTER, key, fallback_holder))
        fallback_holder++;
    kvt_change_adopt_all(&c, KVT_BEGUN);
    take_over(&c, false, 0);
    kvt_change_adopt_all(&c, KVT_TURNED);
    take_over(&c, false, 0);
    plant_sibling(&c, key, 1u << fallback_holder, &s, leaver + 1); /* kept until now */
    kvt_cluster_run_ns(c.cl, 5 * SECOND);
    for (unsigned i = 0; i < leaver; i++)
        kvt_change_adopt(&c, i, KVT_AFTER);
    kvt_cluster_crash(c.cl, leaver);
    for (unsigned i = 0; i < leaver; i++)
        kvt_cluster_notice(c.cl, i);
    kvt_cluster_run_ns(c.cl, 200 * SECOND);
    cr_assert_eq(kvt_change_count(&c, KVT_AFTER, key, "only here"), 1);
    kvt_change_end(&c);
}
