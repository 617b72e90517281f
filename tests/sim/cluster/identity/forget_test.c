/*
 * What the watermarks of the members (lib/cluster/identity/watermarks.h) cost an ordinary restart,
 * and the cases of old directories that the swarm (swarm/backups.h) does not draw.
 */
#define MACHINES 3

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/wire/envelope.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/sim_cluster.h"
#include "support/sim_builder.h"
#include "unit/api/machines.h"

#define KEYS        20u
#define MILLISECOND (SECOND / 1000)

#define FORGET_TEST(name) Test(forget, name, .init = begin_cluster, .fini = end_cluster)

/* Stops a machine, and gives it the snapshot as its disk. */
static void reset_to(unsigned machine, kvi_sim_fs *snapshot)
{
    close_machine(machine);
    OK(kv_sim_wipe(sim, machine));
    kvi_sim_fs_free(sim->machines[machine].env.fs);
    sim->machines[machine].env.fs = snapshot;
    kvi_sim_env_restart(&sim->machines[machine].env);
}

static bool has_stopped(unsigned machine)
{
    return machines[machine]->store->node->cluster.status == KVI_STATUS_DUPLICATE;
}

/* Gets a key at machine 1. Returns the result, and sets *took_ns. */
static int get(uint8_t r, uint32_t timeout_ms, uint64_t *took_ns)
{
    kv_result result = KV_RESULT_INIT;
    kv_op how = KV_OP_INIT;
    uint64_t begin = kv_sim_now(sim);
    int err;

    how.r = r;
    how.timeout_ms = timeout_ms;
    err = kv_get(machines[1], "key0", 4, &how, &result);
    kv_result_free(&result);
    *took_ns = kv_sim_now(sim) - begin;
    return err;
}

/* Makes a backup of machine 1, which then takes further writes. */
static void back_up_and_go_on(void)
{
    put_edition(0, KEYS, 1);
    kv_sim_run(sim, SECOND);
    kvt_copy_dir(sim, 1, KVT_STORE_DIR, "backup");
    put_edition(0, KEYS, 2);
    kv_sim_run(sim, 3 * SECOND);
}

static void restore(uint32_t flags)
{
    close_machine(1);
    kvt_copy_dir(sim, 1, "backup", KVT_STORE_DIR);
    open_machine_as(1, flags);
}

/* No message overtakes another here, as on a connection. */
FORGET_TEST(a_restart_waits_for_one_round_trip)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;
    uint64_t took_ns;

    network.delay_min_ns = network.delay_max_ns = MILLISECOND;
    OK(kv_sim_set_network(sim, &network));
    put_edition(0, KEYS, 1);
    close_machine(1);
    open_machine(1);
    OK(get(KV_ALL, 0, &took_ns));
    cr_assert_lt(took_ns, 20 * MILLISECOND, "%llu ns", (unsigned long long)took_ns);
}

FORGET_TEST(a_restart_waits_a_second_for_a_silent_member)
{
    uint64_t took_ns;

    put_edition(0, KEYS, 1);
    close_machine(1);
    isolate_machine(2);
    open_machine(1);
    OK(get(KV_QUORUM, 0, &took_ns));
    cr_assert_lt(took_ns, KVI_WATERMARKS_WAIT_NS + 50 * MILLISECOND);
}

FORGET_TEST(a_node_that_reaches_no_member_serves_within_any_timeout)
{
    uint64_t took_ns;

    put_edition(1, KEYS, 1);
    close_machine(1);
    isolate_machine(1);
    open_machine(1);
    OK(get(1, 10, &took_ns));
    OK(get(1, 0, &took_ns));
    cr_assert_leq(took_ns, KVI_WATERMARKS_WAIT_NS);
}

FORGET_TEST(the_first_get_at_an_old_directory_is_refused)
{
    uint64_t took_ns;

    back_up_and_go_on();
    restore(0);
    FAILS(get(1, 0, &took_ns), KV_EUNAVAILABLE, "older copy");
}

FORGET_TEST(a_member_tells_a_node_at_another_address)
{
    uint64_t took_ns;
    kvi_sim_fs *snapshot;

    put_edition(0, KEYS, 1);
    OK(kvi_sim_fs_crash_copy(sim->machines[1].env.fs, KVI_SIM_KEEP, 0, &snapshot));
    put_edition(0, KEYS, 2);
    reset_to(1, snapshot);
    OK(kv_sim_move(sim, 1, "elsewhere"));
    open_machine(1);
    FAILS(get(1, 0, &took_ns), KV_EUNAVAILABLE, "older copy");
}

/* Starts a cluster of machines 0 and 1, and returns a snapshot of machine 1 with all keys. The ring
 * has too many partitions to be split. */
static kvi_sim_fs *begin_pair(uint64_t seed)
{
    kvi_sim_fs *snapshot;

    sim = kvt_sim_new(seed, MACHINES + 1, 8);
    machines_n = 2;
    open_machine(0);
    open_machine(1);
    kv_sim_run(sim, 10 * SECOND);
    put_edition(0, KEYS, 1);
    OK(kvi_sim_fs_crash_copy(sim->machines[1].env.fs, KVI_SIM_KEEP, 0, &snapshot));
    return snapshot;
}

static void restart(unsigned machine, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        close_machine(machine);
        open_machine(machine);
    }
}

static void end_pair(void)
{
    end_cluster();
    machines_n = 0;
}

/* The snapshot of machine 1 knows only machine 0, which has left. Machine 2 has joined since. Its
 * ring document would make the snapshot look younger than it is (identity/copied_audit.h). */
Test(forget, a_node_learns_it_from_a_member_that_it_does_not_know, .fini = end_pair)
{
    kvi_sim_fs *snapshot = begin_pair(0);

    open_machine(2);
    kv_sim_run(sim, 20 * SECOND);
    OK(kv_leave(machines[0], NULL));
    close_machine(0);
    put_edition(2, KEYS, 2);
    reset_to(1, snapshot);
    open_machine(1);
    kv_sim_run(sim, 30 * SECOND);
    cr_assert(has_stopped(1));
    cr_assert_null(kvi_ring_member_of(machines[1]->store->node->cluster.ring,
                                      kvi_node_id(machines[2]->store->node)),
                   "the node has adopted a newer ring document");
}

/* Machine 2 has not heard from machine 1 since the snapshot, so its watermark does not stop that.
 * Machine 1 adopts its ring document, and then stops because of the watermark of machine 0. */
FORGET_TEST(a_copy_joins_with_the_ring_document_of_its_data)
{
    kvi_sim_fs *snapshot;
    uint64_t epoch;
    kv *space;

    put_edition(0, KEYS, 1);
    kv_sim_cut(sim, 1, 2, true);
    OK(kvi_sim_fs_crash_copy(sim->machines[1].env.fs, KVI_SIM_KEEP, 0, &snapshot));
    put_edition(1, KEYS, 2);
    reset_to(1, snapshot);
    OK(kv_space(machines[0], "later", NULL, &space));
    OK(kv_close(space));
    kv_sim_heal(sim);
    kv_sim_cut(sim, 0, 1, true);
    open_machine(1);
    epoch = kvi_ring_epoch(machines[1]->store->node->cluster.ring);
    kv_sim_run(sim, 30 * SECOND);
    cr_assert_gt(kvi_ring_epoch(machines[1]->store->node->cluster.ring), epoch);
    cr_assert_not(has_stopped(1));
    kv_sim_heal(sim);
    kv_sim_run(sim, 30 * SECOND);
    restart(1, 1);
    cr_assert_not_null(machines[1]->store->node->identity.copy.ring);
    cr_assert_eq(kvi_ring_epoch(machines[1]->store->node->identity.copy.ring), epoch);
}

/* Machine 2 joins after a collection, and machine 3 after the reset. Machine 3 loses its power as
 * soon as it is a member, and is then the only one that machine 1 reaches. Its ring document would
 * make machine 2, which knows of no collection, look older than the snapshot. Machine 0 answers
 * the audit late. The seeds vary the order of the node ids. */
Test(forget, a_member_that_has_joined_since_the_reset_can_tell)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        kvi_sim_fs *snapshot = begin_pair(seed);
        kv *newest;

        delete_keys(0, KEYS);
        kv_sim_run(sim, 1500 * SECOND);
        open_machine(2);
        kv_sim_run(sim, 10 * SECOND);
        reset_to(1, snapshot);
        OK(kvt_sim_open(sim, (kvt_setup){}, MACHINES, &newest));
        while (!newest->store->node->cluster.ring)
            kv_sim_run(sim, MILLISECOND / 100);
        OK(kv_sim_crash(sim, MACHINES, KV_SIM_POWER_LOSS));
        OK(kvt_sim_open(sim, (kvt_setup){}, MACHINES, &newest));
        isolate_machine(1);
        open_machine(1);
        restart(1, 20); /* gossip cannot tell its age by the incarnation any more */
        kv_sim_run(sim, 60 * SECOND);
        cr_assert(has_stopped(1), "seed %u", (unsigned)seed);
        restart(1, 1);
        kv_sim_heal(sim);
        kv_sim_cut(sim, 0, 1, true);
        kv_sim_run(sim, 30 * SECOND);
        kv_sim_heal(sim);
        kv_sim_run(sim, 300 * SECOND);
        cr_assert_eq(count_edition(0, KEYS, 1), 0, "seed %u", (unsigned)seed);
        OK(kv_close(newest));
        end_pair();
    }
}

/* Machine 2 is down during the session with KV_RESTORED, so it still has the watermark from
 * before. */
FORGET_TEST(the_loss_is_accepted_for_good_with_kv_restored)
{
    back_up_and_go_on();
    close_machine(2);
    restore(KV_RESTORED);
    kv_sim_run(sim, 5 * SECOND);
    restart(1, 1);
    open_machine(2);
    kv_sim_run(sim, 5 * SECOND);
    cr_assert_not(has_stopped(1));
    cr_assert_eq(count_edition(1, KEYS, 2), KEYS);
    restore(0);
    kv_sim_run(sim, SECOND);
    cr_assert(has_stopped(1), "the backup is from before the new era");
}

FORGET_TEST(a_member_that_has_missed_many_sessions_stops_no_node)
{
    put_edition(0, KEYS, 1);
    close_machine(2);
    for (unsigned i = 0; i < 2 * KVI_LINEAGE_SESSIONS; i++) {
        restart(1, 1);
        put_edition(1, 1, 1);
    }
    open_machine(2);
    kv_sim_run(sim, 5 * SECOND);
    cr_assert_not(has_stopped(1));
    cr_assert(kvi_watermarks_of(&machines[1]->store->node->watermarks,
                                kvi_peers_find(&machines[1]->store->node->peers,
                                               kvi_node_id(machines[2]->store->node)))
                  ->judged);
}

static void count_watermarks(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    (void)from;
    (void)to;
    OK(kvi_wire_open(envelope, &header, &reader));
    while (kvi_wire_next(&reader, &m) == KV_OK)
        *(unsigned *)user += m.kind == KVI_WIRE_WATERMARKS;
}

FORGET_TEST(an_idle_cluster_sends_no_watermarks)
{
    static unsigned sent;

    kvi_sim_net_tap(&sim->net, count_watermarks, &sent);
    put_edition(0, KEYS, 1);
    kv_sim_run(sim, 5 * SECOND);
    cr_assert_gt(sent, 0);
    sent = 0;
    kv_sim_run(sim, 120 * SECOND);
    cr_assert_eq(sent, 0);
}

static kvi_node *node_at(unsigned machine)
{
    return machines[machine]->store->node;
}

/* Returns the watermark of machine `of` that machine `at` remembers. */
static uint64_t known_seq(unsigned at, unsigned of)
{
    const kvi_peer *peer = kvi_peers_find(&node_at(at)->peers, kvi_node_id(node_at(of)));

    return kvi_watermarks_of(&node_at(at)->watermarks, peer)->known.seq;
}

static void put_to_all(unsigned machine)
{
    kv_op how = KV_OP_INIT;

    how.w = KV_ALL;
    how.durability = KV_DISK;
    how.flags = KV_OVERWRITE;
    OK(kv_put(machines[machine], "key", 3, "", 0, &how, NULL));
}

/* Machine 0 coordinates all puts, so machines 1 and 2 exchange nothing for them. */
static void count_between_replicas(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    if (from != 0 && to != 0)
        count_watermarks(user, from, to, envelope);
}

FORGET_TEST(a_member_learns_of_a_sync_with_the_acknowledgement)
{
    put_to_all(0);
    kv_sim_run(sim, 3 * SECOND);
    for (unsigned i = 0; i < 4 * MACHINES; i++) {
        unsigned origin = i % MACHINES, replica = (i + 1) % MACHINES;
        uint64_t before = node_at(replica)->storage.synced_seq;

        put_to_all(origin);
        cr_assert_gt(known_seq(origin, replica), before, "put %u", i);
    }
}

FORGET_TEST(steady_writes_cost_few_watermarks_of_their_own)
{
    static unsigned sent;

    put_to_all(0);
    kv_sim_run(sim, 3 * SECOND);
    sent = 0;
    kvi_sim_net_tap(&sim->net, count_between_replicas, &sent);
    for (unsigned i = 0; i < 60; i++) {
        put_to_all(0);
        kv_sim_run(sim, 50 * MILLISECOND);
    }
    cr_assert_leq(sent, 30, "%u in three seconds", sent);
    kv_sim_run(sim, 600 * MILLISECOND);
    for (unsigned i = 0; i < MACHINES * MACHINES; i++)
        if (i / MACHINES != i % MACHINES)
            cr_assert_eq(known_seq(i / MACHINES, i % MACHINES),
                         node_at(i % MACHINES)->storage.synced_seq);
}

FORGET_TEST(watermarks_wait_longer_while_a_link_has_a_queue)
{
    put_to_all(0);
    kv_sim_run(sim, 3 * SECOND);
    for (unsigned i = 0; i < MACHINES; i++)
        node_at(i)->peers.long_queue_until_ns = UINT64_MAX;
    kv_sim_run(sim, SECOND);
    put_to_all(0);
    kv_sim_run(sim, 800 * MILLISECOND);
    cr_assert_lt(known_seq(2, 1), node_at(1)->storage.synced_seq);
    kv_sim_run(sim, 400 * MILLISECOND);
    cr_assert_eq(known_seq(2, 1), node_at(1)->storage.synced_seq);
}

/* Opens machine 1 without a log. Returns true if its votes do not count at first. */
static bool doubts_without_log(void)
{
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "anything";
    o.durability = KV_MEMORY;
    OK(kv_sim_open(sim, 1, &o, &machines[1]));
    return machines[1]->store->node->cluster.restored;
}

FORGET_TEST(a_node_without_a_log_doubts_its_votes_only_after_a_crash)
{
    close_machine(1);
    cr_assert_not(doubts_without_log());
    put_edition(1, KEYS, 1);
    close_machine(1);
    cr_assert_not(doubts_without_log());
    OK(kv_sim_crash(sim, 1, KV_SIM_PROCESS_END));
    cr_assert(doubts_without_log());
    close_machine(1);
    cr_assert(doubts_without_log(), "it has not compared its data yet");
}
