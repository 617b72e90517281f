/*
 * No read says that a key is absent while a disk that was not declared lost has it. Disks fail,
 * empty nodes take their addresses, and the operator declares members lost or starts their disks
 * again, also in the middle of a plan. All the time, each get, iterator and dump at each node
 * either fails or has every such key. In the end they all succeed.
 *
 * The seed determines the number of replicas and the kind of the keyspace. Writes go to all
 * replicas, and reads ask one. SEED: the first seed. SEEDS / 10 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/check.h"

#define NODES    7u /* so that a majority is left without all replicas of a key */
#define MACHINES (NODES + 1)
#define HEIR     NODES /* gets the address of the first victim */
#define KEYS     96u
#define SECOND   KVI_SECOND_NS

/* When the other replicas of the first victim's key fail, and are declared lost. */
enum others { OTHERS_STAY, OTHERS_BEFORE, OTHERS_DURING_PLAN, OTHERS_KINDS };

typedef struct fixture {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[MACHINES];
    kv_policy policy;
    uint64_t ids[NODES];
    unsigned holders[KEYS]; /* a bit for each machine */
    unsigned lost;          /* the same */
} fixture;

static void open_at(fixture *w, unsigned machine, const char *address)
{
    const kvt_setup setup = {.seeds = 4, .joins = address != NULL, .policy = &w->policy};

    OK(kv_sim_move(w->sim, machine, address));
    OK(kvt_sim_open(w->sim, setup, machine, &w->db[machine]));
}

static void crash(fixture *w, unsigned machine)
{
    OK(kv_sim_crash(w->sim, machine, KV_SIM_PROCESS_END));
    w->db[machine] = NULL;
}

/* Returns a machine that runs, and is not the heir. */
static kv *survivor(const fixture *w)
{
    unsigned i = 0;

    while (!w->db[i])
        i++;
    return w->db[i];
}

static const kvi_ring *ring_of(const fixture *w)
{
    return kvi_node_ring(survivor(w)->store->node);
}

static void write_key(fixture *w, uint8_t key)
{
    const kvi_ring *ring;
    uint32_t partition;
    kv_op op = KV_OP_INIT;

    op.flags = KV_PRIMARIES_ONLY;
    OK(kv_put(w->db[0], &key, 1, "v", 1, &op, NULL));
    ring = ring_of(w);
    partition = kvi_ring_partition(ring, kvi_ring_token(ring, kvi_slice_of(&key, 1)));
    for (unsigned i = 0; i < NODES; i++)
        if (kvi_ring_is_primary(ring, partition, w->policy.n, w->ids[i]))
            w->holders[key] |= 1u << i;
}

static void begin_fixture(fixture *w, uint64_t seed)
{
    *w = (fixture){.seed = seed, .policy = KV_POLICY_INIT};
    kvt_rng_init(&w->rng, seed);
    w->policy.n = (uint8_t)(1 + seed % 3);
    w->policy.r = 1;
    w->policy.w = KV_ALL;
    w->policy.conflict = kvt_rng_below(&w->rng, 2) ? KV_LAST_WRITE_WINS : 0;
    w->sim = kvt_sim_new(seed, MACHINES, 8);
    for (unsigned i = 0; i < NODES; i++)
        open_at(w, i, NULL);
    kv_sim_run(w->sim, 10 * SECOND);
    for (unsigned i = 0; i < NODES; i++)
        w->ids[i] = w->db[i]->store->node->cluster.self;
    for (unsigned key = 0; key < KEYS; key++)
        write_key(w, (uint8_t)key);
}

/* --- the reads -------------------------------------------------------------------------------- */

static bool must_exist(const fixture *w, unsigned key)
{
    return (w->holders[key] & ~w->lost) != 0;
}

static bool check_dump(const fixture *w, kv *db)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    unsigned wanted = 0;

    if (kv_dump(db, kvt_discard, NULL, &report))
        return false;
    for (unsigned key = 0; key < KEYS; key++)
        wanted += must_exist(w, key);
    cr_assert_geq(report.entries, wanted, "seed %llu: silently absent: a dump has %u of %u keys",
                  (unsigned long long)w->seed, (unsigned)report.entries, wanted);
    return true;
}

static bool check_iterator(const fixture *w, kv *db)
{
    kv_entry entry = KV_ENTRY_INIT;
    bool listed[KEYS] = {false};
    kv_iter *it;
    int err;

    OK(kv_iter_open(db, NULL, &it));
    while ((err = kv_iter_next(it, &entry)) == KV_OK)
        listed[*(const uint8_t *)entry.key.data] = true;
    kv_iter_close(it);
    for (unsigned key = 0; key < KEYS && err == KV_ENOTFOUND; key++)
        cr_assert(listed[key] || !must_exist(w, key),
                  "seed %llu: silently absent: an iterator lacks key %u",
                  (unsigned long long)w->seed, key);
    return err == KV_ENOTFOUND;
}

static bool check_gets(const fixture *w, kv *db)
{
    kv_op op = KV_OP_INIT;
    bool answered = true;

    op.timeout_ms = 100;
    for (uint8_t key = 0; key < KEYS; key++) {
        int err = kv_get(db, &key, 1, &op, NULL);

        cr_assert(err != KV_ENOTFOUND || !must_exist(w, key),
                  "seed %llu: silently absent: a get does not find key %u",
                  (unsigned long long)w->seed, key);
        answered = answered && (err == KV_OK || err == KV_ENOTFOUND);
    }
    return answered;
}

/* Reads at random nodes for this time. Returns true if all the last reads have succeeded. */
static bool watch(fixture *w, uint64_t ns)
{
    uint64_t end = kv_sim_now(w->sim) + ns;
    bool dumped = false, listed = false, got = false;

    for (uint64_t pause = SECOND / 50; kv_sim_now(w->sim) < end; pause *= 4) {
        kv *db = w->db[kvt_rng_below(&w->rng, MACHINES)];

        kv_sim_run(w->sim, pause);
        db = db ? db : w->db[HEIR];
        dumped = check_dump(w, db);
        listed = check_iterator(w, db);
        got = check_gets(w, db);
    }
    return dumped && listed && got;
}

/* --- the operator ----------------------------------------------------------------------------- */

static void lose(fixture *w, unsigned machine)
{
    int err = KV_EUNAVAILABLE;

    w->lost |= 1u << machine;
    for (unsigned i = 0; i < 30 && err; i++) {
        kv_sim_run(w->sim, SECOND);
        err = kv_ring_lose(survivor(w), w->ids[machine], NULL);
    }
    OK(err);
}

static void lose_all(fixture *w, unsigned machines)
{
    for (unsigned i = 0; i < NODES; i++)
        if (machines >> i & 1)
            crash(w, i);
    for (unsigned i = 0; i < NODES; i++)
        if (machines >> i & 1)
            lose(w, i);
}

/* Removes the lost members that no node has replaced. */
static void remove_all(fixture *w, unsigned machines)
{
    kv_ring_change changes[NODES];
    kv_plan plan = KV_PLAN_INIT;

    plan.changes = changes;
    for (unsigned i = 0; i < NODES; i++)
        if (machines >> i & 1) {
            kv_ring_change *change = &changes[plan.change_count++];

            *change = (kv_ring_change)KV_RING_CHANGE_INIT;
            change->what = KV_RING_REMOVE;
            change->node = w->ids[i];
        }
    if (plan.change_count == 0)
        return;
    OK(kv_ring_plan(survivor(w), &plan, NULL));
    OK(kv_ring_commit(survivor(w), &plan, NULL));
}

/* While reads fail, the cluster names the member that the operator has to start or declare lost. */
static void check_advice(const fixture *w, unsigned victim)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    OK(kv_ring_progress(survivor(w), NULL, &status));
    cr_assert(status.waits_for == w->ids[victim] && strstr(status.why, "declare it lost"),
              "seed %llu: the advice is \"%s\"", (unsigned long long)w->seed, status.why);
}

static void run_seed(uint64_t seed)
{
    enum others when = (enum others)(seed / 3 % OTHERS_KINDS);
    unsigned victim = 0, others;
    char address[8];
    fixture w;

    begin_fixture(&w, seed);
    while (!(w.holders[0] >> victim & 1))
        victim++;
    others = when == OTHERS_STAY ? 0 : w.holders[0] & ~(1u << victim);
    if (when == OTHERS_BEFORE)
        lose_all(&w, others);
    crash(&w, victim);
    (void)snprintf(address, sizeof address, "m%u", victim);
    open_at(&w, HEIR, address);
    if (when == OTHERS_DURING_PLAN && others) {
        for (unsigned i = 0; !kvi_ring_target(ring_of(&w)); i++) {
            cr_assert_lt(i, 60000, "seed %llu: no plan begins", (unsigned long long)seed);
            kv_sim_run(w.sim, KVI_MS_NS);
        }
        lose_all(&w, others);
    }
    if (!watch(&w, 40 * SECOND))
        check_advice(&w, victim);
    if (seed % 2)
        lose(&w, victim);
    else
        open_at(&w, victim, "spare");
    (void)watch(&w, 25 * SECOND);
    remove_all(&w, others);
    cr_assert(watch(&w, 25 * SECOND), "seed %llu: reads fail in the end", (unsigned long long)seed);
    cr_assert_gt(kvi_ring_member_of(ring_of(&w), w.db[HEIR]->store->node->cluster.self)->weight, 0);
    kvt_sim_end(w.sim, w.db, MACHINES);
}

Test(absence, no_read_lacks_a_key_of_a_disk_that_was_not_declared_lost)
{
    uint64_t first = kvt_env_u64("SEED", 0), count = kvt_seeds(10, KVT_SCALED(9));

    for (uint64_t seed = first; seed < first + count; seed++)
        run_seed(seed);
}
