/*
 * Convergence in any number of keyspaces: all background work reaches every keyspace, whatever
 * the memory budget, and an empty keyspace costs next to nothing.
 *
 * A seed draws the number of keyspaces up to the limit, their policies and sizes, the ring and the
 * budget. The oracle reads all engines: each key is on its primaries with its last value, and
 * nowhere else. No key is ever read through the cluster, so read repair helps nowhere.
 *
 * SEED: the first seed. SEEDS / 400 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "api/options.h"
#include "api/store.h"
#include "cluster/antientropy/exchange.h"
#include "cluster/node/node.h"
#include "cluster/replica/stored/key.h"
#include "cluster/tombstones/gc.h"
#include "sim/cluster/swarm/plan.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/rot.h"
#include "support/sim_builder.h"

#define SEEDS       (KVT_STRIDE > 1 ? 1u : 3u)
#define WORTH       400u
#define MACHINES    6u
#define SPACES_MAX  (KVI_RING_SPACES_MAX - 1)
/* Keyspaces times partitions. A join and a table repair ask for each of them. */
#define JOIN_RANGES (KVI_RING_SPACES_MAX << 7)
#define WAIT_S      240u
#define HINT_AGE_MS (8 * KVI_DAY_MS)
#define TTL_MS      (4 * HINT_AGE_MS)
#define OK(call)    cr_assert_eq(call, KV_OK, "%s", kv_error_detail())

typedef struct fixture {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[MACHINES];
    unsigned machines, spaces; /* spaces: the named ones */
    unsigned tagged;           /* a strong keyspace whose keys have one hash tag; 0: none */
    size_t memory;
    unsigned keys[KVI_RING_SPACES_MAX]; /* 0 is the default keyspace */
    kv_policy policies[KVI_RING_SPACES_MAX];
    char value; /* of all keys; 0: they have expired */
} fixture;

static void open_machine(fixture *w, unsigned machine)
{
    const kvt_setup setup = {.seeds = 2,
                             .creator_asks = true,
                             .options = {.memory = w->memory, .compression = KV_COMPRESS_NONE}};

    OK(kvt_sim_open(w->sim, setup, machine, &w->db[machine]));
}

static kv *open_space(fixture *w, unsigned space)
{
    char name[16];
    kv *handle;

    if (space == 0)
        return w->db[0];
    (void)snprintf(name, sizeof name, "s%u", space);
    OK(kv_space(w->db[0], name, &w->policies[space], &handle));
    return handle;
}

static void begin(fixture *w, uint64_t seed, unsigned machines, unsigned bits, size_t memory)
{
    *w = (fixture){.seed = seed, .machines = machines, .memory = memory};
    kvt_rng_init(&w->rng, seed ^ 0x5ace);
    for (unsigned i = 0; i <= SPACES_MAX; i++) {
        w->policies[i] = (kv_policy)KV_POLICY_INIT;
        w->policies[i].n = 3;
    }
    w->sim = kvt_sim_new(seed, MACHINES, (uint8_t)bits);
    for (unsigned i = 0; i < machines; i++)
        open_machine(w, i);
    kv_sim_run(w->sim, 20 * SWARM_S);
    cr_assert_eq(kvi_ring_weighted(kvi_node_ring(w->db[0]->store->node)), machines);
}

static void end(fixture *w)
{
    for (unsigned i = 0; i < w->machines; i++)
        OK(kv_close(w->db[i]));
    kv_sim_free(w->sim);
}

static void create_spaces(fixture *w, unsigned count)
{
    while (w->spaces < count)
        OK(kv_close(open_space(w, ++w->spaces)));
}

/* Most keyspaces are empty or nearly so. The last one has a key, and a few have more than a summary
 * is meant for. */
static void draw_spaces(fixture *w, unsigned count)
{
    for (unsigned i = 0; i <= count; i++) {
        w->keys[i] = swarm_chance(&w->rng, 50) ? 0 : (unsigned)swarm_between(&w->rng, 1, 2);
        if (i > 0 && swarm_chance(&w->rng, 25))
            w->policies[i].mode = KV_STRONG;
        else if (i > 0 && swarm_chance(&w->rng, 25))
            w->policies[i].n = 2;
    }
    w->keys[count] = 1;
    w->tagged = 1 + (unsigned)kvt_rng_below(&w->rng, count);
    w->policies[w->tagged].n = 3;
    w->policies[w->tagged].mode = KV_STRONG;
    w->keys[w->tagged] = KVI_EXPIRY_REFRESHES_MAX + 1;
    for (unsigned i = 0; i < 3; i++) {
        unsigned space = (unsigned)kvt_rng_below(&w->rng, count);

        if (space == w->tagged)
            continue;
        w->policies[space].mode = w->policies[0].mode;
        w->keys[space] = (unsigned)swarm_between(&w->rng, KVI_TREES_SUMMARY_KEYS / 2,
                                                 2 * KVI_TREES_SUMMARY_KEYS);
    }
    create_spaces(w, count);
}

static void write_all(fixture *w)
{
    w->value++;
    for (unsigned i = 0; i <= w->spaces; i++) {
        kv *space = open_space(w, i);
        kv_op op = KV_OP_INIT;
        char key[16];

        op.ttl_ms = TTL_MS;
        op.flags = KV_OVERWRITE;
        op.w = w->policies[i].mode == KV_STRONG ? 0 : 1;
        for (unsigned k = 0; k < w->keys[i]; k++)
            OK(kv_put(space, key,
                      (size_t)snprintf(key, sizeof key, "%s%u/%u",
                                       i > 0 && i == w->tagged ? "{t}" : "", i, k),
                      &w->value, 1, &op, NULL));
        if (i > 0)
            OK(kv_close(space));
    }
}

static void age(fixture *w, int64_t ms)
{
    for (unsigned i = 0; i < MACHINES; i++)
        kv_sim_clock_jump(w->sim, i, ms);
}

/* --- the oracle ------------------------------------------------------------------------------- */

static bool has_last_value(const fixture *w, const kvi_mem *mem, kvi_slice encoded)
{
    kvi_object object;
    bool has = false;

    kvi_object_init(&object, mem);
    OK(kvi_object_decode(&object, encoded));
    for (uint32_t i = 0; i < object.count; i++)
        has = has || kvi_slice_eq(object.siblings[i].value, kvi_slice_of(&w->value, 1));
    kvi_object_deinit(&object);
    return has;
}

/* Adds the objects of a machine to *right or *wrong. Hints and damaged places count as wrong. */
static void count_objects(const fixture *w, kv *db, uint64_t *right, uint64_t *wrong)
{
    const kvi_ring *ring = kvi_node_ring(db->store->node);
    kvi_lsm_bounds all = {0};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    kv_statistics s = KV_STATISTICS_INIT;

    OK(kv_stats(db, &s));
    *wrong += s.hints + s.damaged_places;
    if (s.damaged_places > 0)
        return;
    OK(kvi_lsm_iter_open(db->store->lsm, &all, KVI_LSM_SEQ_LATEST, &it));
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        kvi_slice key;
        uint64_t token;
        uint32_t space;

        if (kvi_key_parse_data(e.key, &space, &token, &key))
            continue;
        if (kvi_ring_is_primary(ring, kvi_ring_partition(ring, token),
                                kvi_ring_space_of(ring, space)->policy.n,
                                kvi_node_id(db->store->node)) &&
            has_last_value(w, db->store->env.mem, e.value))
            ++*right;
        else
            ++*wrong;
    }
    kvi_lsm_iter_close(it);
}

/* Requires that each key gets to its primaries, and leaves all other nodes. at_once: the primaries
 * have it already. */
static void await(fixture *w, bool at_once, const char *after)
{
    uint64_t right, wrong, expected = 0;
    unsigned waited = 0;

    for (unsigned i = 0; i <= w->spaces && w->value != 0; i++)
        expected += (uint64_t)w->keys[i] * w->policies[i].n;
    for (;; waited += 5) {
        right = wrong = 0;
        for (unsigned i = 0; i < w->machines; i++)
            count_objects(w, w->db[i], &right, &wrong);
        if ((right == expected && wrong == 0) || waited >= WAIT_S || (at_once && right != expected))
            break;
        kv_sim_run(w->sim, 5 * SWARM_S);
    }
    fprintf(stderr, " %s %u s;", after, waited);
    cr_assert(right == expected && wrong == 0,
              "SEED=%llu: after %s, %llu of %llu replicas are right, and %llu objects "
              "are left over",
              (unsigned long long)w->seed, after, (unsigned long long)right,
              (unsigned long long)expected, (unsigned long long)wrong);
}

/* --- the life of a cluster -------------------------------------------------------------------- */

/* Lets a machine miss a write of each key. With keeps_hints false, the hints expire meanwhile. */
static unsigned miss_writes(fixture *w, bool keeps_hints)
{
    unsigned machine = (unsigned)swarm_between(&w->rng, 1, w->machines - 1);

    if (swarm_chance(&w->rng, 50))
        OK(kv_close(w->db[machine]));
    else
        OK(kv_sim_crash(w->sim, machine, KV_SIM_PROCESS_END));
    kv_sim_run(w->sim, 10 * SWARM_S);
    write_all(w);
    kv_sim_run(w->sim, 5 * SWARM_S);
    if (!keeps_hints) {
        age(w, HINT_AGE_MS);
        kv_sim_run(w->sim, 30 * SWARM_S);
    }
    open_machine(w, machine);
    return machine;
}

static void repair(fixture *w, unsigned machine)
{
    uint64_t right = 0, wrong = 0;
    kv_op op = KV_OP_INIT;

    op.timeout_ms = WAIT_S * 1000;
    kv_sim_run(w->sim, 2 * SWARM_S);
    cr_assert_eq(kv_repair(w->db[machine], &op, NULL), KV_OK, "SEED=%llu: kv_repair: %s",
                 (unsigned long long)w->seed, kv_error_detail());
    count_objects(w, w->db[machine], &right, &wrong);
    cr_assert_eq(wrong, 0, "SEED=%llu: after kv_repair, the node has %llu old or foreign objects",
                 (unsigned long long)w->seed, (unsigned long long)wrong);
}

/* Flips bits in tables until the store has lost keys. One block has keys of many keyspaces. */
static void damage(fixture *w, unsigned machine)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_statistics s = KV_STATISTICS_INIT;

    OK(kv_flush(w->db[machine]));
    for (unsigned ms = 0; s.damaged_places == 0; ms++) {
        cr_assert_lt(ms, 2000, "SEED=%llu: no flipped bit costs a key",
                     (unsigned long long)w->seed);
        if (ms % 100 == 0 && kvt_rot_any(w->sim->machines[machine].env.fs, "store", &w->rng))
            (void)kv_verify(w->db[machine], &report);
        kv_sim_run(w->sim, SWARM_MS);
        OK(kv_stats(w->db[machine], &s));
    }
}

static void join(fixture *w)
{
    open_machine(w, w->machines++);
    for (unsigned i = 0; i < WAIT_S; i++) {
        const kvi_ring *ring = kvi_node_ring(w->db[0]->store->node);

        if (kvi_ring_weighted(ring) == w->machines && !kvi_ring_target(ring))
            return;
        kv_sim_run(w->sim, SWARM_S);
    }
    cr_assert_fail("SEED=%llu: the new node gets no partitions", (unsigned long long)w->seed);
}

static void expire(fixture *w)
{
    kv_sim_network far = KV_SIM_NETWORK_INIT;

    /* The scans outrun the requests that they start. */
    far.delay_min_ns = far.delay_max_ns = 20 * SWARM_MS;
    OK(kv_sim_set_network(w->sim, &far));
    w->value = 0;
    age(w, 2 * TTL_MS);
    kv_sim_run(w->sim, KVI_GC_SCAN_FIRST_NS + 4 * KVI_GC_PAUSE_NS);
    age(w, 2 * KVI_GC_GRACE_MS); /* strong keyspaces have tombstones now */
    await(w, false, "expiry");
}

static void live(uint64_t seed)
{
    static fixture w;
    unsigned machine, bits;
    kvt_rng r;

    kvt_rng_init(&r, seed);
    bits = seed % 4 < 2 ? 7 : (unsigned)swarm_between(&r, 8, 10);
    begin(&w, seed, (unsigned)swarm_between(&r, 3, MACHINES - 1), bits,
          seed % 2 ? KVI_API_MEMORY_DEFAULT : KVI_API_MEMORY_MIN);
    draw_spaces(&w, seed % 3 != 0
                        ? SPACES_MAX
                        : (unsigned)swarm_between(&r, 1, SPACES_MAX >> kvt_rng_below(&r, 8)));
    fprintf(stderr, "convergence: SEED=%llu: %u keyspaces, %u machines, 2^%u partitions, %zu MiB:",
            (unsigned long long)seed, w.spaces, w.machines, bits, w.memory >> 20);
    (void)miss_writes(&w, true);
    await(&w, false, "handoff");
    machine = miss_writes(&w, false);
    if (swarm_chance(&r, 50)) {
        repair(&w, machine);
        await(&w, true, "kv_repair");
    } else {
        await(&w, false, "anti-entropy");
    }
    if (w.spaces << bits <= JOIN_RANGES) {
        damage(&w, machine);
        await(&w, false, "table repair");
        join(&w);
        await(&w, false, "a join");
    }
    expire(&w);
    fprintf(stderr, "\n");
    end(&w);
}

Test(many_keyspaces, every_keyspace_is_reached)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);

    for (uint64_t seed = first; seed < first + seeds; seed++)
        live(seed);
}

static bool has_slots(const fixture *w, unsigned space)
{
    const kvi_trees *trees = &kvi_node_replication(w->db[0]->store->node)->trees;

    return !trees->spaces[space].summarized;
}

/* The smallest budget has slots for five keyspaces of this ring. */
Test(many_keyspaces, large_keyspaces_without_memory_are_compared)
{
    enum { LAST = 6 };
    static fixture w;

    begin(&w, kvt_env_u64("SEED", 1), 3, 10, KVI_API_MEMORY_MIN);
    create_spaces(&w, LAST);
    for (unsigned i = 1; i <= LAST; i++)
        w.keys[i] = (i == LAST ? 3 : 1) * KVI_TREES_SUMMARY_KEYS + 1;
    write_all(&w);
    cr_assert(has_slots(&w, 1) && !has_slots(&w, LAST - 1) && !has_slots(&w, LAST));
    (void)miss_writes(&w, false);
    await(&w, false, "anti-entropy");
    kv_sim_run(w.sim, 2 * KVI_TREES_BALANCE_NS);
    cr_assert(has_slots(&w, 0) && has_slots(&w, LAST), "the largest keyspace displaces another");
    expire(&w);
    kv_sim_run(w.sim, 2 * KVI_TREES_BALANCE_NS);
    for (unsigned i = 1; i <= LAST; i++)
        cr_assert_not(has_slots(&w, i), "an empty keyspace keeps its slots");
    end(&w);
}

/* --- costs ------------------------------------------------------------------------------------ */

typedef struct cost {
    uint64_t events, bytes, memory;
} cost;

/* Returns what an idle cluster costs in two minutes, which include all periodic scans. */
static cost idle_cost(fixture *w)
{
    kv_statistics before = KV_STATISTICS_INIT, after = KV_STATISTICS_INIT;
    uint64_t events;

    kv_sim_run(w->sim, 10 * SWARM_S);
    events = kv_sim_events(w->sim);
    OK(kv_stats(w->db[0], &before));
    kv_sim_run(w->sim, 120 * SWARM_S);
    OK(kv_stats(w->db[0], &after));
    return (cost){kv_sim_events(w->sim) - events, after.bytes_sent - before.bytes_sent,
                  kvi_budget_held(&w->db[0]->store->budget, KVI_BUDGET_TREE)};
}

static void judge_empty_keyspaces(uint64_t seed)
{
    static fixture w;
    cost none, all;
    uint64_t took_ns;

    begin(&w, seed, 5, 10, KVI_API_MEMORY_DEFAULT);
    w.keys[0] = 100;
    write_all(&w);
    none = idle_cost(&w);
    took_ns = kv_sim_now(w.sim);
    create_spaces(&w, SPACES_MAX);
    took_ns = kv_sim_now(w.sim) - took_ns;
    all = idle_cost(&w);
    fprintf(stderr,
            "convergence: %u keyspaces created in %.1f s; idle without and with them: %llu and "
            "%llu events, "
            "%llu and %llu bytes sent, %llu and %llu bytes of trees\n",
            SPACES_MAX, (double)took_ns / 1e9, (unsigned long long)none.events,
            (unsigned long long)all.events, (unsigned long long)none.bytes,
            (unsigned long long)all.bytes, (unsigned long long)none.memory,
            (unsigned long long)all.memory);
    cr_assert_lt(took_ns, 30 * SWARM_S, "creating keyspaces is slow");
    cr_assert_leq(all.events, none.events * 5 / 4, "empty keyspaces cause work");
    cr_assert_leq(all.bytes, none.bytes * 5 / 4, "empty keyspaces cause traffic");
    cr_assert_leq(all.memory, none.memory, "empty keyspaces take memory");
    end(&w);
}

Test(many_keyspaces, empty_keyspaces_cost_next_to_nothing)
{
    judge_empty_keyspaces(kvt_env_u64("SEED", 1));
}

/* The node that creates the keyspaces is the first voter. So its next proposal overtakes the last
 * ring document (decisions/vote.c, 3). */
Test(many_keyspaces, first_voter_creates_keyspaces_as_fast)
{
    judge_empty_keyspaces(5);
}
