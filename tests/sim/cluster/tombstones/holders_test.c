/*
 * Tombstone collection in a ring with bounded preference lists: deletions are confirmed only by the
 * nodes that may
 *    hold
 * the key, and deleted keys still never return (tombstones/holders.h).
 *
 * SEED: the first seed. SEEDS / 200 seeds of random faults run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/ring/preference.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/tombstones/holders_cluster.h"
#include "sim/scale.h"
#include "support/check.h"

#define WORTH       200u
#define ROUNDS      4u
#define KEYS        80u  /* put at a time */
#define COLLECT_S   100u /* in which a leader that has just started scans all its partitions */
#define STRONG_KEYS 40u
#define AWAY        5u

static holders_cluster w;

static void expect_all(enum holders_state state)
{
    for (unsigned key = 0; key < w.key_count; key++)
        cr_assert_eq(w.keys[key].state, state, "a request for key %u has failed", key);
}

static void begin_with_keys(void)
{
    holders_begin(&w, kvt_env_u64("SEED", 1));
    holders_put(&w, KEYS, 0);
    holders_run(&w, 5);
    expect_all(HOLDERS_PUT);
}

/* Has db start a plan that changes the weight of a running member. */
static int reweight(kv *db, unsigned machine, uint16_t weight)
{
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;
    kv_op op = KV_OP_INIT;
    int err;

    change.what = KV_RING_WEIGHT;
    change.node = holders_node(&w, machine);
    change.weight = weight;
    plan.changes = &change;
    plan.change_count = 1;
    op.timeout_ms = 3000;
    err = kv_ring_plan(db, &plan, &op);
    return err ? err : kv_ring_commit(db, &plan, &op);
}

/* The plan may be refused. No weight is 0, because the voters would remove such a member when it is
 * down. */
static void reweight_any(void)
{
    static const uint16_t WEIGHTS[] = {1, 1, 50, 300};
    kv *db = w.db[holders_any(&w)];
    unsigned machine = holders_any(&w);

    (void)reweight(db, machine, WEIGHTS[kvt_rng_below(&w.rng, sizeof WEIGHTS / sizeof *WEIGHTS)]);
}

/* Replaces the directory of a machine by its backup, and starts it as a new node. */
static void restore(unsigned machine)
{
    if (w.db[machine])
        holders_crash(&w, machine);
    kvt_copy_dir(w.sim, machine, "backup", KVT_STORE_DIR);
    holders_open(&w, machine);
}

/* Requires that exactly the keys marked in `blocked` have tombstones, and that some have none. */
static void expect_blocked(const bool blocked[HOLDERS_KEYS])
{
    bool left[HOLDERS_KEYS];

    cr_assert_lt(holders_tombstones(&w, left), w.key_count,
                 "an offline member blocks all partitions");
    for (unsigned key = 0; key < w.key_count; key++)
        cr_assert_eq(left[key], blocked[key], "the tombstone of key %u is %s", key,
                     left[key] ? "blocked by a member that cannot hold it" : "removed too early");
}

/* Another machine gets the address and the place of the member, and all others restart. */
Test(tombstone_holders, a_missed_member_blocks_only_the_partitions_that_it_had)
{
    bool blocked[HOLDERS_KEYS];
    uint64_t node;

    begin_with_keys();
    node = holders_node(&w, AWAY);
    for (unsigned key = 0; key < w.key_count; key++)
        blocked[key] =
            kvi_preference_names(holders_ring(&w), holders_partition(holders_ring(&w), key), node);
    holders_crash(&w, AWAY);
    OK(kv_sim_move(w.sim, AWAY, "elsewhere"));
    OK(kv_sim_move(w.sim, HOLDERS_FOUNDERS, "m5"));
    holders_open(&w, HOLDERS_FOUNDERS);
    holders_settle(&w);
    cr_assert(kvi_ring_is_missed(holders_ring(&w), node));
    holders_delete(&w, 100);
    holders_run(&w, 20);
    expect_all(HOLDERS_DELETED);
    for (unsigned i = 0; i <= HOLDERS_FOUNDERS; i++)
        if (i != AWAY)
            holders_crash(&w, i);
    holders_ripen(&w);
    for (unsigned i = 0; i <= HOLDERS_FOUNDERS; i++)
        if (i != AWAY)
            holders_open(&w, i);
    holders_run(&w, COLLECT_S);
    expect_blocked(blocked);
    cr_assert(w.asked_listed > 0 && w.asked_unlisted == 0, "a leader asks nodes of other lists");
    holders_open(&w, AWAY);
    holders_settle(&w);
    holders_judge(&w);
    holders_end(&w);
}

Test(tombstone_holders, a_copy_learns_of_collections_from_the_lists)
{
    begin_with_keys();
    OK(kv_checkpoint(w.db[AWAY], "backup"));
    holders_delete(&w, 70);
    holders_run(&w, 5);
    holders_ripen(&w);
    holders_judge(&w);
    restore(AWAY);
    holders_settle(&w);
    holders_run(&w, 20);
    holders_judge(&w);
    holders_end(&w);
}

/* With the lowest weight, the member leads no partition with garbage, so its collection rests. */
Test(tombstone_holders, an_idle_leader_collects_its_new_partitions)
{
    begin_with_keys();
    OK(reweight(w.db[0], AWAY, 1));
    holders_settle(&w);
    holders_delete(&w, 100);
    holders_run(&w, 2 * COLLECT_S);
    expect_all(HOLDERS_DELETED);
    OK(reweight(w.db[0], AWAY, 300));
    holders_settle(&w);
    holders_ripen(&w);
    holders_judge(&w);
    holders_end(&w);
}

/* Runs a call for each key of a strong keyspace, each at another machine. */
static void for_strong_keys(unsigned call, int expected)
{
    kv_policy policy = KV_POLICY_INIT;
    kv_op absent = KV_OP_INIT;

    policy.mode = KV_STRONG;
    absent.condition = KV_IF_ABSENT;
    for (unsigned key = 0; key < STRONG_KEYS; key++) {
        char name[16];
        size_t len = (size_t)snprintf(name, sizeof name, "%u", HOLDERS_KEYS - 1 - key);
        kv *space;
        int err;

        OK(kv_space(w.db[holders_any(&w)], "strong", &policy, &space));
        if (call == KV_REQUEST_PUT)
            err = kv_put(space, name, len, name, len, &absent, NULL);
        else if (call == KV_REQUEST_DELETE)
            err = kv_delete(space, name, len, NULL, NULL);
        else
            err = kv_get(space, name, len, NULL, NULL);
        cr_assert_eq(err, expected, "key %s: %s", name, kv_strerror(err));
        OK(kv_close(space));
    }
}

/* The proposers have not taken part in the collections, and some replicas have entered their lists
 * afterwards. */
Test(tombstone_holders, strong_keys_are_written_again_at_once_after_a_collection)
{
    uint64_t began;

    holders_begin(&w, kvt_env_u64("SEED", 1));
    for_strong_keys(KV_REQUEST_PUT, KV_OK);
    for_strong_keys(KV_REQUEST_DELETE, KV_OK);
    holders_run(&w, 1);
    holders_ripen(&w);
    holders_judge(&w);
    for (unsigned i = HOLDERS_FOUNDERS; i < HOLDERS_MACHINES; i++)
        holders_open(&w, i);
    holders_settle(&w);
    began = kv_sim_now(w.sim);
    for_strong_keys(KV_REQUEST_GET, KV_ENOTFOUND);
    for_strong_keys(KV_REQUEST_PUT, KV_OK);
    for_strong_keys(KV_REQUEST_GET, KV_OK);
    cr_assert_lt(kv_sim_now(w.sim) - began, STRONG_KEYS * HOLDERS_S / 20,
                 "requests wait for generations");
    holders_end(&w);
}

/* --- random faults ---------------------------------------------------------------------------- */

static bool chance(unsigned percent)
{
    return kvt_rng_below(&w.rng, 100) < percent;
}

static void set_weather(bool bad)
{
    kv_sim_network net = KV_SIM_NETWORK_INIT;

    if (bad) {
        net.loss_ppm = 5000;
        net.duplicate_ppm = 50000;
        net.slow_ppm = 10000;
        net.slow_ns = 120 * HOLDERS_S;
    }
    OK(kv_sim_set_network(w.sim, &net));
}

/* Separates about this percentage of the machines from the others. */
static void cut_network(unsigned percent)
{
    bool apart[HOLDERS_MACHINES];

    for (unsigned i = 0; i < HOLDERS_MACHINES; i++)
        apart[i] = chance(percent);
    for (unsigned i = 0; i < HOLDERS_MACHINES; i++)
        for (unsigned k = 0; k < HOLDERS_MACHINES; k++)
            kv_sim_cut(w.sim, i, k, apart[i] != apart[k]);
}

/* Fallback replicas take writes during a network partition, the ring changes, and a node crashes at
 * some moment of that. While it is down, keys are deleted and collected. */
static void round_of_faults(unsigned *machines)
{
    unsigned down;

    cut_network(chance(70) ? 25 : 0);
    holders_run(&w, 8);
    holders_put(&w, KEYS, chance(50) ? 1 : 2);
    holders_run(&w, 4);
    kv_sim_heal(w.sim);
    if (chance(30) && *machines < HOLDERS_MACHINES)
        holders_open(&w, (*machines)++);
    else
        reweight_any();
    if (chance(70))
        holders_settle(&w);
    kv_sim_run(w.sim, kvt_rng_below(&w.rng, chance(50) ? HOLDERS_S : 10 * HOLDERS_S));
    down = holders_any(&w);
    holders_crash(&w, down);
    holders_delete(&w, 60);
    holders_run(&w, 5);
    holders_ripen(&w);
    holders_run(&w, 30 + (unsigned)kvt_rng_below(&w.rng, 60));
    holders_open(&w, down);
    holders_run(&w, (unsigned)kvt_rng_below(&w.rng, 20));
}

static void run_seed(uint64_t seed)
{
    unsigned machines = HOLDERS_FOUNDERS, copied, backup_round;

    holders_begin(&w, seed);
    copied = holders_any(&w);
    backup_round = (unsigned)kvt_rng_below(&w.rng, ROUNDS);
    set_weather(true);
    for (unsigned round = 0; round < ROUNDS; round++) {
        round_of_faults(&machines);
        if (round == backup_round)
            OK(kv_checkpoint(w.db[copied], "backup"));
    }
    set_weather(false);
    holders_settle(&w);
    holders_judge(&w);
    if (chance(50)) {
        uint64_t former = holders_node(&w, copied);

        holders_run(&w, 60); /* no key is left that only this machine has */
        restore(copied);
        holders_settle(&w);
        OK(kv_ring_lose(w.db[holders_any(&w)], former, NULL));
        holders_settle(&w);
    }
    holders_run(&w, 60);
    holders_judge(&w);
    printf("tombstone_holders: SEED=%llu: %u machines, %llu requests to listed nodes, %llu to "
           "others\n",
           (unsigned long long)seed, machines, (unsigned long long)w.asked_listed,
           (unsigned long long)w.asked_unlisted);
    holders_end(&w);
}

Test(tombstone_holders, no_fault_brings_a_deleted_key_back)
{
    kvt_each_seed(WORTH, 1, run_seed);
}
