/*
 * A strong keyspace (KV_STRONG) moves in pages. A key on which all replicas agree needs no Paxos
 * round, so distance and lost messages add little time. No proposal in flight is lost by that.
 */
#define MACHINES 4

#include "api/store.h"
#include "cluster/node/node.h"
#include "cluster/node/replication.h"
#include "engine/manifest/file_names.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"
#include "support/awaited.h"
#include "unit/api/machines.h"

#define KEYS    300u
#define MS      KVI_MS_NS
#define STEP_NS (100 * MS)

/* Creates a cluster of the first machines. */
static void begin_with(unsigned members, uint8_t bits)
{
    machines_mode = KV_STRONG;
    sim = kvt_sim_new(0, MACHINES, bits);
    for (unsigned i = 0; i < members; i++)
        open_machine(i);
    kv_sim_run(sim, 3 * SECOND);
}

static const kvi_replica *replica_of(unsigned machine)
{
    return &kvi_node_replication(machines[machine]->store->node)->replica;
}

/* Runs until a condition holds at a machine. */
static void await(bool (*holds)(unsigned machine), unsigned machine)
{
    for (uint64_t ns = 0; !holds(machine); ns += STEP_NS) {
        cr_assert_lt(ns, 300 * SECOND, "the move does not end");
        kv_sim_run(sim, STEP_NS);
    }
}

/* --- the moves -------------------------------------------------------------------------------- */

static void truncate_table(kv_sim *of, unsigned machine, const char *dir, const char *name)
{
    uint64_t number;

    if (kvi_file_name_parse(name, &number) == KVI_FILE_NAME_IS_TABLE)
        OK(kvi_sim_fs_truncate(of->machines[machine].env.fs, dir, name, 0));
}

static bool is_repaired(unsigned machine)
{
    kv_statistics s = kvt_stats(machines[machine]);

    return s.damaged_mended > 0 && s.damaged_places == 0;
}

static void lose_tables_of(unsigned machine)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    OK(kv_flush(machines[machine]));
    kvt_each_file(sim, machine, KVT_STORE_DIR, truncate_table);
    cr_assert_eq(kv_verify(machines[machine], &report), KV_ECORRUPT);
    await(is_repaired, machine);
}

static void lose_tables(void)
{
    lose_tables_of(2);
}

/* Returns true if no plan is in progress, and each open machine has partitions. */
static bool is_settled(unsigned machine)
{
    const kvi_ring *ring = kvi_node_ring(machines[machine]->store->node);

    for (unsigned i = 0; i < MACHINES; i++) {
        const kvi_ring_member *member =
            machines[i] ? kvi_ring_member_of(ring, replica_of(i)->cluster->self) : NULL;

        if (machines[i] && (!member || member->weight == 0))
            return false;
    }
    return !kvi_ring_target(ring);
}

static void join(void)
{
    open_machine(3);
    await(is_settled, 1);
}

static void leave(void)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 300000;
    OK(kv_leave(machines[3], &op));
    OK(kv_close(machines[3]));
    machines[3] = NULL;
}

static void wipe(void)
{
    OK(kv_close(machines[2]));
    OK(kv_sim_wipe(sim, 2));
    open_machine(2);
    await(is_settled, 1);
}

static bool votes_again(unsigned machine)
{
    return !replica_of(machine)->cluster->restored;
}

static void restore(void)
{
    OK(kv_close(machines[2]));
    kvt_copy_dir(sim, 2, "backup", KVT_STORE_DIR);
    open_machine_as(2, KV_RESTORED);
    await(votes_again, 2);
    cr_assert_geq(replica_of(2)->cluster->ballots.own, replica_of(0)->cluster->ballots.bound,
                  "a forgotten promise is not covered");
}

/* --- their time ------------------------------------------------------------------------------- */

/* Returns how long a move takes, and checks that it has copied the keys. */
static uint64_t time_move(unsigned members, void (*move)(void), uint64_t delay_ns,
                          uint32_t loss_ppm)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT, near = KV_SIM_NETWORK_INIT;
    uint64_t took, copied = 0, decided = 0;

    begin_with(members, 9);
    put_edition(0, 1, 1);
    OK(kv_checkpoint(machines[2], "backup"));
    put_edition(0, KEYS, 2);
    kv_sim_run(sim, SECOND);
    network.delay_min_ns = network.delay_max_ns = delay_ns;
    network.loss_ppm = loss_ppm;
    OK(kv_sim_set_network(sim, &network));
    took = kv_sim_now(sim);
    move();
    took = kv_sim_now(sim) - took;
    for (unsigned i = 0; i < MACHINES; i++) {
        copied += machines[i] ? replica_of(i)->stats.registers_copied : 0;
        decided += machines[i] ? replica_of(i)->stats.registers_decided : 0;
    }
    cr_assert(copied > KEYS / 2 && decided == 0, "%llu keys were copied, %llu needed a round",
              (unsigned long long)copied, (unsigned long long)decided);
    OK(kv_sim_set_network(sim, &near));
    isolate_machine(0);
    kv_sim_run(sim, 3 * SECOND);
    cr_assert_eq(count_edition(1, KEYS, 2), KEYS);
    end_cluster();
    return took;
}

static void check_move(unsigned members, void (*move)(void))
{
    uint64_t near = time_move(members, move, 0, 0), far = time_move(members, move, 40 * MS, 0);
    uint64_t lossy = time_move(members, move, 0, 100000);

    fprintf(stderr, "%.1f s; %.1f s at 80 ms; %.1f s with 10 %% loss\n", (double)near / SECOND,
            (double)far / SECOND, (double)lossy / SECOND);
    cr_assert_leq(kvi_max_u64(far, lossy), 3 * near + 20 * SECOND,
                  "the move waits for the network");
}

Test(strong_moves, a_table_is_repaired_in_pages)
{
    check_move(3, lose_tables);
}

Test(strong_moves, a_node_joins_in_pages)
{
    check_move(3, join);
}

Test(strong_moves, a_node_leaves_in_pages)
{
    check_move(4, leave);
}

Test(strong_moves, a_wiped_node_is_filled_in_pages)
{
    check_move(3, wipe);
}

Test(strong_moves, a_restored_node_catches_up_in_pages)
{
    check_move(3, restore);
}

/* --- replicas that differ --------------------------------------------------------------------- */

static uint64_t count_decided(void)
{
    return replica_of(3)->stats.registers_decided;
}

/* The newcomer copies some partitions from the replica that has missed the writes. */
Test(strong_moves, a_replica_that_is_behind_costs_no_round)
{
    begin_with(3, 6);
    put_edition(0, KEYS / 4, 1);
    kv_sim_cut(sim, 0, 2, 1);
    put_edition(0, KEYS / 4, 2);
    kv_sim_heal(sim);
    join();
    cr_assert_eq(count_decided(), 0);
    isolate_machine(0);
    cr_assert_eq(count_edition(3, KEYS / 4, 2), KEYS / 4, "an acknowledged put is lost");
    end_cluster();
}

/* Leaves the first write of each key accepted by machine 0 alone. */
static void leave_undecided(unsigned keys)
{
    kv_sim_network slow = KV_SIM_NETWORK_INIT;
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    char key[16];
    int err = 1;

    slow.delay_min_ns = slow.delay_max_ns = 10 * MS;
    OK(kv_sim_set_network(sim, &slow));
    op.timeout_ms = 200;
    q.call = KV_REQUEST_PUT;
    q.op = &op;
    for (unsigned i = 0; i < keys; i++) {
        q.key = kvi_slice_of(key, (size_t)snprintf(key, sizeof key, "new%u", i));
        OK(kv_submit(machines[0], &q, kvt_keep_code, &err, NULL));
    }
    kv_sim_run(sim, 15 * MS); /* the promises are on their way back */
    kv_sim_cut(sim, 0, 1, 1);
    kv_sim_cut(sim, 0, 2, 1);
    kv_sim_run(sim, 300 * MS);
    cr_assert_eq(err, KV_EUNCERTAIN);
    kv_sim_heal(sim);
}

/* Otherwise the newcomer and one old owner would be a majority for it. */
Test(strong_moves, an_undecided_version_does_not_stay_a_mere_copy)
{
    enum { UNDECIDED = 24 };
    unsigned moves = 0;

    begin_with(3, 6);
    put_edition(0, 8, 1);
    leave_undecided(UNDECIDED);
    join();
    cr_assert_gt(count_decided(), 0);
    for (unsigned i = 0; i < UNDECIDED; i++) {
        kv_replica replicas[3] = {KV_REPLICA_INIT, KV_REPLICA_INIT, KV_REPLICA_INIT};
        size_t count = 3;
        unsigned have = 0;
        bool moved = false;
        char key[16];

        OK(kv_explain(machines[3], key, (size_t)snprintf(key, sizeof key, "new%u", i), NULL,
                      replicas, &count));
        for (unsigned k = 0; k < 3; k++) {
            have += replicas[k].answer == KV_OK && replicas[k].values == 1;
            moved = moved || strcmp(replicas[k].address, "m3") == 0;
        }
        cr_assert(!moved || have == 0 || have == 3, "%s has moved without a decision", key);
        moves += moved;
    }
    cr_assert_leq(count_decided(), moves, "%u keys have moved, and were decided %u times", moves,
                  (unsigned)count_decided());
    end_cluster();
}

/* --- proposals in flight ---------------------------------------------------------------------- */

/* Each restart raises the floor of a node, and so the ballots that it promises in memory. */
Test(strong_moves, a_restored_node_refuses_what_it_may_have_promised)
{
    begin_with(3, 6);
    put_edition(0, 1, 1);
    OK(kv_checkpoint(machines[2], "backup"));
    for (unsigned edition = 2; edition < 6; edition++) {
        OK(kv_close(machines[0]));
        open_machine(0);
        put_edition(0, 1, edition);
    }
    kv_sim_run(sim, SECOND);
    restore();
    end_cluster();
}

/* Lists the three replicas of "key0", then the other machine. */
static void find_replicas(unsigned at[MACHINES])
{
    kv_replica replicas[MACHINES];
    size_t count = MACHINES;

    for (unsigned i = 0; i < MACHINES; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    OK(kv_explain(machines[0], "key0", 4, NULL, replicas, &count));
    for (unsigned i = 0; i < 3; i++)
        at[i] = (unsigned)(replicas[i].address[1] - '0');
    at[3] = 0 + 1 + 2 + 3 - at[0] - at[1] - at[2];
}

/* One replica accepts a put, and loses it with its tables. The proposer still counts that vote when
 * the put reaches the second replica. The third one never hears of it. */
Test(strong_moves, a_lost_vote_decides_nothing)
{
    const unsigned edition = 2;
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    unsigned at[MACHINES];
    int err = 1;

    begin_with(MACHINES, 6);
    put_edition(0, 1, 1);
    find_replicas(at);
    put_edition(at[3], 1, 1);
    kv_sim_run(sim, 100 * MS);
    kv_sim_cut(sim, at[3], at[1], 1);
    kv_sim_cut(sim, at[3], at[2], 1);
    op.timeout_ms = 60000;
    q.call = KV_REQUEST_PUT;
    q.key = kvi_slice_of("key0", 4);
    q.value = kvi_slice_of(&edition, sizeof edition);
    q.op = &op;
    OK(kv_submit(machines[at[3]], &q, kvt_keep_code, &err, NULL));
    kv_sim_run(sim, 100 * MS);
    lose_tables_of(at[0]);
    kv_sim_cut(sim, at[3], at[1], 0);
    while (err == 1)
        kv_sim_run(sim, MS);
    OK(err);
    isolate_machine(at[1]);
    cr_assert_eq(count_edition(at[0], 1, edition), 1, "an acknowledged put is lost");
    end_cluster();
}

/* Two replicas acknowledge a put. One continues from a backup that has it, and the other loses its
 * tables. Until then the third replica is cut off. */
Test(strong_moves, a_repair_keeps_the_version_that_only_a_restored_node_has)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    begin_with(3, 6);
    put_edition(0, 1, 1);
    kv_sim_run(sim, SECOND);
    isolate_machine(1);
    put_edition(0, 1, 2);
    OK(kv_checkpoint(machines[2], "backup"));
    OK(kv_close(machines[2]));
    kvt_copy_dir(sim, 2, "backup", KVT_STORE_DIR);
    open_machine_as(2, KV_RESTORED);
    kv_sim_run(sim, 10 * SECOND);
    OK(kv_flush(machines[0]));
    kvt_each_file(sim, 0, KVT_STORE_DIR, truncate_table);
    cr_assert_eq(kv_verify(machines[0], &report), KV_ECORRUPT);
    kv_sim_heal(sim);
    await(is_repaired, 0);
    await(votes_again, 2);
    cr_assert_eq(count_edition(1, 1, 2), 1, "an acknowledged put is lost");
    end_cluster();
}
