/*
 * A node gets data that its disk has lost back from the other replicas (repair/table_repair.h). The
 * tests damage the tables of nodes on simulated machines. All nodes must still answer correctly,
 * and the damaged one must soon have all its data again.
 */
#define MACHINES 3

#include "api/wait.h"
#include "cluster/node/impl.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/rot.h"
#include "unit/cluster/repair/tables.h"

#define KEYS 600u

#define WORTH 20u /* costs as much as this many seeds of the cluster swarm (sim/scale.h) */

#define REFETCH_TEST(name) \
    Test(repair_table_repair, name, .init = begin_cluster, .fini = end_cluster)

static unsigned now[KEYS]; /* number of the last write of each key; 0: the key is absent */

static int put_key(unsigned machine, unsigned i)
{
    char key[16], value[80];

    (void)snprintf(key, sizeof key, "key%u", i);
    if (now[i] == 0)
        return kv_delete(machines[machine], key, strlen(key), NULL, NULL);
    (void)snprintf(value, sizeof value, "%05u %060u", now[i], i);
    return kv_put(machines[machine], key, strlen(key), value, strlen(value), NULL, NULL);
}

static void put_all(unsigned edition)
{
    for (unsigned i = 0; i < KEYS; i++) {
        now[i] = edition;
        OK(put_key(i % MACHINES, i));
    }
}

/* Gets the key through this machine, and checks its value. */
static void check_key(unsigned machine, unsigned i)
{
    char key[16], value[80];
    kv_result r = KV_RESULT_INIT;
    int err;

    (void)snprintf(key, sizeof key, "key%u", i);
    (void)snprintf(value, sizeof value, "%05u %060u", now[i], i);
    err = kv_get(machines[machine], key, strlen(key), NULL, &r);
    if (now[i] == 0) {
        cr_assert_eq(err, KV_ENOTFOUND, "%s at %u: %s", key, machine, kv_error_detail());
    } else {
        cr_assert_eq(err, KV_OK, "%s at %u: %s", key, machine, kv_error_detail());
        cr_assert(r.count == 1 && r.values[0].len == strlen(value) &&
                      memcmp(r.values[0].data, value, strlen(value)) == 0,
                  "%s at %u is wrong", key, machine);
    }
    kv_result_free(&r);
}

static void check_all(void)
{
    for (unsigned i = 0; i < KEYS; i++)
        check_key(i % MACHINES, i);
}

/* --- damage ------------------------------------------------------------------------------- */

static void flip(unsigned machine, const char *name, uint64_t at)
{
    kvt_rot_flip(disk(machine), PATH, name, at);
}

/* Restarts the machine's store, so that none of its data is in memory. */
static void reopen(unsigned machine)
{
    OK(kv_close(machines[machine]));
    open_machine(machine);
    kv_sim_run(sim, 3 * SECOND);
}

static void expect_equal_versions(unsigned machine)
{
    for (unsigned i = 0; i < KEYS; i++) {
        kv_replica r[MACHINES] = {KV_REPLICA_INIT, KV_REPLICA_INIT, KV_REPLICA_INIT};
        size_t count = MACHINES;
        char key[16];

        (void)snprintf(key, sizeof key, "key%u", i);
        OK(kv_explain(machines[machine], key, strlen(key), NULL, r, &count));
        cr_assert(count > 1 && (r[0].answer == KV_OK || r[0].answer == KV_ENOTFOUND), "%s", key);
        for (size_t k = 1; k < count; k++)
            cr_assert(r[k].answer == r[0].answer && r[k].version == r[0].version, "%s", key);
    }
}

/* Checks the machine's own data: it is undamaged, and equal to that of the other replicas. */
static void expect_whole(unsigned machine)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_repair_report repair = KV_REPAIR_REPORT_INIT;

    OK(kv_verify(machines[machine], &report));
    cr_assert_eq(stats_of(machine).damaged_places, 0);
    OK(kv_repair(machines[machine], NULL, &repair));
    if (machines_mode == KV_STRONG)
        expect_equal_versions(machine);
    /* A promise that arrives late makes registers differ, also one that a repair has asked for. */
    for (unsigned i = 0; machines_mode == KV_STRONG && repair.keys_different > 0 && i < 3; i++)
        OK(kv_repair(machines[machine], NULL, &repair));
    cr_assert_eq(repair.keys_different, 0, "%llu keys", (unsigned long long)repair.keys_different);
}

static void settle(unsigned machine)
{
    kvi_lsm *l = machines[machine]->store->lsm; /* a client refuses kv_verify() */
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    for (unsigned i = 0; i < 6; i++) {
        (void)!kvi_lsm_verify(l, &report);
        kv_sim_run(sim, 15 * SECOND);
        if (stats_of(machine).damaged_places == 0 && kvi_lsm_verify(l, &report) == KV_OK)
            return;
    }
    cr_assert_fail("what was lost does not come back: %s", kv_error_detail());
}

/* --- tests -------------------------------------------------------------------------------- */

REFETCH_TEST(a_flipped_byte_is_repaired_by_the_others)
{
    tables t = {.count = 0};
    kv_statistics s;

    put_all(1);
    OK(kv_flush(machines[1]));
    OK(kvi_sim_fs_each_file(disk(1), PATH, take_table, &t));
    cr_assert_gt(t.count, 0);
    flip(1, t.names[0], 20000);
    reopen(1);
    for (unsigned i = 0; i < KEYS; i++)
        check_key(1, i); /* answered at once, from the other replicas */
    kv_sim_run(sim, 15 * SECOND);
    s = stats_of(1);
    cr_assert(s.damaged_tables == 1 && s.damaged_mended == 1 && s.damaged_places == 0);
    cr_assert(s.damaged_files == 1 && s.damaged_bytes > 0);
    expect_whole(1);
    check_all();
}

/* The node does not wait until the disk can perhaps read the sector again. */
REFETCH_TEST(a_bad_sector_is_repaired_by_the_others)
{
    tables t = {.count = 0};

    put_all(1);
    OK(kv_flush(machines[1]));
    OK(kvi_sim_fs_each_file(disk(1), PATH, take_table, &t));
    cr_assert_gt(t.count, 0);
    OK(kvi_sim_fs_set_bad_range(disk(1), PATH, t.names[0], 20000, 512));
    reopen(1);
    settle(1);
    cr_assert_eq(stats_of(1).damaged_mended, 1);
    expect_whole(1);
    check_all();
}

/* The table has both copies of the node's own records. The node needs them to open its store,
 * so it must not give them up after one failed read. */
REFETCH_TEST(a_brief_read_fault_loses_nothing)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    tables t = {.count = 0};

    OK(kv_flush(machines[1]));
    OK(kvi_sim_fs_each_file(disk(1), PATH, take_table, &t));
    cr_assert_eq(t.count, 1);
    OK(kvi_sim_fs_set_bad_range(disk(1), PATH, t.names[0], 0, 1));
    cr_assert_neq(kv_verify(machines[1], &report), KV_OK);
    kv_sim_run(sim, 5 * SECOND);
    OK(kvi_sim_fs_set_bad_range(disk(1), PATH, t.names[0], 0, 0));
    kv_sim_run(sim, 70 * SECOND);
    cr_assert_eq(stats_of(1).damaged_tables, 0);
    reopen(1);
    OK(kv_verify(machines[1], &report));
}

REFETCH_TEST(an_idle_node_checks_a_bad_sector_again)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    tables t = {.count = 0};

    put_all(1);
    OK(kv_flush(machines[1]));
    kv_sim_run(sim, 120 * SECOND); /* the scrubber has finished */
    OK(kvi_sim_fs_each_file(disk(1), PATH, take_table, &t));
    OK(kvi_sim_fs_set_bad_range(disk(1), PATH, t.names[0], 20000, 512));
    cr_assert_neq(kv_verify(machines[1], &report), KV_OK);
    kv_sim_run(sim, 100 * SECOND);
    cr_assert_eq(stats_of(1).damaged_mended, 1);
    expect_whole(1);
}

/* The scrubber (repair/scrub.h) finds the damage before a client reads the lost keys. */
REFETCH_TEST(unread_damage_is_found_too)
{
    tables t = {.count = 0};

    put_all(1);
    OK(kv_flush(machines[1]));
    OK(kvi_sim_fs_each_file(disk(1), PATH, take_table, &t));
    for (size_t i = 0; i < t.count; i++)
        flip(1, t.names[i], 3000);
    kv_sim_run(sim, 60 * SECOND);
    cr_assert_eq(stats_of(1).damaged_tables, t.count);
    cr_assert_eq(stats_of(1).damaged_mended, t.count);
    expect_whole(1);
}

/* Damages all tables of a node, twice: first their first blocks, then another byte of each. */
REFETCH_TEST(whole_tables_and_records_come_back)
{
    tables t = {.count = 0};

    put_all(1);
    OK(kv_flush(machines[2]));
    OK(kvi_sim_fs_each_file(disk(2), PATH, take_table, &t));
    for (size_t i = 0; i < t.count; i++)
        flip(2, t.names[i], 1); /* in the first block, which may have the node's own records */
    kv_sim_run(sim, SECOND);
    settle(2);
    t.count = 0;
    OK(kvi_sim_fs_each_file(disk(2), PATH, take_table, &t));
    cr_assert_gt(t.count, 0);
    for (size_t i = 0; i < t.count; i++)
        flip(2, t.names[i], UINT64_MAX - 40);
    settle(2);
    expect_whole(2);
    reopen(2);
    check_all();
}

/* A client keeps its ring document in another record than a member does. */
REFETCH_TEST(a_client_keeps_its_records)
{
    tables t = {.count = 0};

    OK(kv_close(machines[2]));
    OK(kv_sim_wipe(sim, 2));
    open_machine_as(2, KV_CLIENT);
    kv_sim_run(sim, 5 * SECOND);
    put_all(1);
    OK(kvi_api_flush(machines[2]->store));
    OK(kvi_sim_fs_each_file(disk(2), PATH, take_table, &t));
    cr_assert_gt(t.count, 0);
    for (size_t i = 0; i < t.count; i++)
        flip(2, t.names[i], 1);
    settle(2);
    OK(kv_close(machines[2]));
    open_machine_as(2, KV_CLIENT);
    kv_sim_run(sim, 5 * SECOND);
    check_key(2, 0);
}

/* One of the nodes that may have the lost data is offline. Until it is back, a read of a lost key
 * must return neither a wrong value nor KV_ENOTFOUND. */
REFETCH_TEST(all_others_are_asked_before_anything_is_written)
{
    kv_op one = KV_OP_INIT;
    tables t = {.count = 0};
    unsigned unread = 0;

    put_all(1);
    kv_sim_run(sim, 12 * SECOND);
    OK(kv_flush(machines[0]));
    OK(kvi_sim_fs_each_file(disk(0), PATH, take_table, &t));
    OK(kv_close(machines[2]));
    machines[2] = NULL;
    flip(0, t.names[0], 20000);
    reopen(0);
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "key%u", i);
        (void)kv_get(machines[0], key, strlen(key), NULL, NULL);
    }
    kv_sim_run(sim, 30 * SECOND);
    cr_assert_eq(stats_of(0).damaged_places, 1);
    OK(kv_close(machines[1])); /* only the damaged node is left */
    machines[1] = NULL;
    kv_sim_run(sim, 5 * SECOND);
    one.r = 1;
    one.flags = KV_PRIMARIES_ONLY;
    one.timeout_ms = 100;
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        int err;

        (void)snprintf(key, sizeof key, "key%u", i);
        err = kv_get(machines[0], key, strlen(key), &one, NULL);
        cr_assert(err == KV_OK || err == KV_ECORRUPT || err == KV_EUNAVAILABLE, "%s: %s", key,
                  kv_error_detail());
        unread += err != KV_OK;
    }
    cr_assert(unread > 0 && unread < KEYS / 4, "%u keys", unread);
    open_machine(1);
    open_machine(2);
    kv_sim_run(sim, 5 * SECOND);
    settle(0);
    expect_whole(0);
    check_all();
}

/* Truncates all tables of this machine to 0 bytes. */
REFETCH_TEST(two_that_have_lost_the_same_do_not_wait_for_each_other)
{
    put_all(1);
    kv_sim_run(sim, 12 * SECOND);
    lose_tables(0);
    lose_tables(2);
    settle(0);
    settle(2);
    expect_whole(0);
    expect_whole(2);
    check_all();
}

/* A lost member leaves the ring only after this node has its data again. So this node must not wait
 * for the lost one. */
REFETCH_TEST(lost_member_is_not_waited_for)
{
    uint64_t gone = machines[2]->store->node->cluster.self;

    put_all(1);
    kv_sim_run(sim, 12 * SECOND);
    OK(kv_close(machines[2]));
    machines[2] = NULL;
    kv_sim_run(sim, 20 * SECOND);
    OK(kv_ring_lose(machines[0], gone, NULL));
    lose_tables(0);
    settle(0);
    for (unsigned i = 0; i < KEYS; i++)
        check_key(0, i);
}

/* The lost data may be missing for as long as another node is offline. The store must open
 * nevertheless. */
REFETCH_TEST(a_store_opens_before_it_has_all_back)
{
    kv *other;

    OK(kv_space(machines[0], "other", NULL, &other)); /* the range of lost keys reaches into it */
    OK(kv_put(other, "key", 3, "value", 5, NULL, NULL));
    OK(kv_close(other));
    put_all(1);
    kv_sim_run(sim, 12 * SECOND);
    OK(kv_close(machines[2]));
    machines[2] = NULL;
    lose_tables(0);
    kv_sim_run(sim, 5 * SECOND);
    cr_assert_gt(stats_of(0).damaged_places, 0);
    reopen(0);
    open_machine(2);
    kv_sim_run(sim, 5 * SECOND);
    settle(0);
    expect_whole(0);
    check_all();
}

REFETCH_TEST(key_lost_by_all_replicas_is_not_absent)
{
    unsigned unread = 0;

    put_all(1);
    kv_sim_run(sim, 12 * SECOND);
    for (unsigned i = 0; i < MACHINES; i++)
        lose_tables(i);
    kv_sim_run(sim, 60 * SECOND);
    for (unsigned i = 0; i < KEYS; i++) {
        kv_op op = KV_OP_INIT;
        char key[16];
        int err;

        op.timeout_ms = 100;
        (void)snprintf(key, sizeof key, "key%u", i);
        err = kv_get(machines[0], key, strlen(key), &op, NULL);
        cr_assert(err == KV_OK || err == KV_ECORRUPT || err == KV_EUNAVAILABLE, "%s: %s", key,
                  kv_strerror(err));
        unread += err != KV_OK;
    }
    cr_assert_eq(unread, KEYS);
    for (unsigned i = 0; i < MACHINES; i++)
        cr_assert_gt(stats_of(i).damaged_places, 0);
}

/* --- random damage, one machine at a time ------------------------------------------------- */

static void write_some(kvt_rng *rng, unsigned edition)
{
    int err;

    for (unsigned i = 0; i < KEYS; i++) {
        if (kvt_rng_below(rng, 4) > 0)
            continue;
        now[i] = kvt_rng_below(rng, 4) == 0 ? 0 : edition;
        do /* a repair of a register may hide whether a write in progress has taken effect */
            err = put_key((unsigned)kvt_rng_below(rng, MACHINES), i);
        while (err == KV_EUNCERTAIN && machines_mode == KV_STRONG);
        OK(err);
    }
}

static void damage_some(kvt_rng *rng, unsigned machine)
{
    OK(kv_flush(machines[machine]));
    for (uint64_t hits = 1 + kvt_rng_below(rng, 4); hits > 0; hits--)
        (void)kvt_rot_any(disk(machine), PATH, rng);
}

static void live(uint64_t seed)
{
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    memset(now, 0, sizeof now);
    put_all(1);
    for (unsigned round = 2; round < 6; round++) {
        unsigned machine = (unsigned)kvt_rng_below(&rng, MACHINES);

        damage_some(&rng, machine);
        write_some(&rng, round);
        for (unsigned i = 0; i < 100; i++)
            check_key((unsigned)kvt_rng_below(&rng, MACHINES), (unsigned)kvt_rng_below(&rng, KEYS));
        settle(machine);
        expect_whole(machine);
        if (kvt_rng_below(&rng, 3) == 0)
            reopen(machine);
    }
    check_all();
}

static void live_often(void)
{
    for (uint64_t seed = 1; seed <= kvt_seeds(WORTH, 3); seed++) {
        live(seed);
        end_cluster();
        begin_cluster();
    }
}

REFETCH_TEST(nothing_is_ever_wrong)
{
    live_often();
}

static void begin_strong_cluster(void)
{
    machines_mode = KV_STRONG;
    begin_cluster();
}

/* The next test may run in the same process. */
static void end_strong_cluster(void)
{
    end_cluster();
    machines_mode = KV_AP;
    machines_n = 0;
    machines_rate = 0;
}

/* The replicas of a strong keyspace have registers, which are not merged. */
Test(repair_table_repair, registers_are_decided_again, .init = begin_strong_cluster,
     .fini = end_strong_cluster)
{
    live_often();
}

static void begin_cluster_of_pairs(void)
{
    machines_n = 2;
    begin_strong_cluster();
}

/* A majority of two replicas is both of them, so the damaged one has to vote on its own repair. */
Test(repair_table_repair, one_of_two_registers_is_enough, .init = begin_cluster_of_pairs,
     .fini = end_strong_cluster)
{
    put_all(1);
    kv_sim_run(sim, 12 * SECOND);
    lose_tables(0);
    settle(0);
    expect_whole(0);
    check_all();
}

/* After the first repair, this node requires a newer generation than the other nodes have, because
 * of the strong keyspace. */
REFETCH_TEST(objects_come_back_beside_registers)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *strong;

    policy.mode = KV_STRONG;
    OK(kv_space(machines[0], "strong", &policy, &strong));
    OK(kv_put(strong, "key", 3, "value", 5, NULL, NULL));
    OK(kv_close(strong));
    put_all(1);
    kv_sim_run(sim, 12 * SECOND);
    for (unsigned i = 0; i < 2; i++) {
        lose_tables(0);
        settle(0);
    }
    expect_whole(0);
    check_all();
}

static void begin_cluster_with_rate(void)
{
    machines_rate = 64 << 10;
    begin_cluster();
}

/* Two replicas send each lost value. No second brings much more than the rate allows. */
Test(repair_table_repair, a_repair_keeps_to_the_transfer_rate, .init = begin_cluster_with_rate,
     .fini = end_strong_cluster)
{
    static const char value[2000];
    const unsigned keys = 200;
    uint64_t seconds = 0, total = 0;

    for (unsigned i = 0; i < keys; i++)
        OK(kv_put(machines[0], &i, sizeof i, value, sizeof value, NULL, NULL));
    kv_sim_run(sim, 12 * SECOND);
    lose_tables(0);
    for (; !is_mended(0) && seconds < 200; seconds++) {
        uint64_t before = stats_of(0).bytes_received, bytes;

        kv_sim_run(sim, SECOND);
        bytes = stats_of(0).bytes_received - before;
        total += bytes;
        cr_assert_leq(bytes, 3 * machines_rate / 2, "a second has brought %llu bytes",
                      (unsigned long long)bytes);
    }
    cr_assert_geq(total, 2 * keys * sizeof value);
    cr_assert_geq(total, seconds * machines_rate * 3 / 4, "the repair does not use its rate");
    expect_whole(0);
}

/* A replica stalls for a while when most of the values have arrived. */
Test(repair_table_repair, a_slow_replica_costs_no_progress, .init = begin_cluster_with_rate,
     .fini = end_strong_cluster)
{
    static const char value[2000];
    const unsigned keys = 200;
    const uint64_t needed = 2 * keys * sizeof value;
    uint64_t before, bytes;

    for (unsigned i = 0; i < keys; i++)
        OK(kv_put(machines[0], &i, sizeof i, value, sizeof value, NULL, NULL));
    kv_sim_run(sim, 12 * SECOND);
    OK(kv_compact(machines[0], NULL, NULL, NULL, NULL));
    lose_tables(0);
    before = stats_of(0).bytes_received;
    for (unsigned i = 0; i < 200 && stats_of(0).bytes_received - before < needed * 3 / 4; i++)
        kv_sim_run(sim, SECOND);
    cr_assert_not(is_mended(0));
    kv_sim_pause(sim, 1, true);
    kv_sim_run(sim, 25 * SECOND);
    kv_sim_pause(sim, 1, false);
    for (unsigned i = 0; i < 200 && !is_mended(0); i++)
        kv_sim_run(sim, SECOND);
    bytes = stats_of(0).bytes_received - before;
    cr_assert_lt(bytes, needed * 3 / 2, "the repair has begun again: %llu bytes",
                 (unsigned long long)bytes);
    expect_whole(0);
}
